"""Reads the JSON examples of the command reference."""

import pathlib
import re
from typing import Any

_EXAMPLE = re.compile(r"^### (.+?)\n.*?^```json\n(.+?)^```", re.MULTILINE | re.DOTALL)


def members(value: Any, path: str = "") -> set[str]:
    """The paths of all members; of a list, those of its first item."""
    match value:
        case dict():
            inner = [members(below, f"{path}.{key}") for key, below in value.items()]
            return {f"{path}.{key}" for key in value}.union(*inner)
        case [first, *_]:
            return members(first, f"{path}[]")
        case _:
            return set()


def reference_text(root: pathlib.Path) -> str:
    """The pages with the JSON of a release's commands. Each example's heading is reduced to its title."""
    pages = sorted(root.glob("docs/commands/*.md"))
    return re.sub(r"(?m)^#+ JSON of ", "### ", "".join(page.read_text() for page in pages))


def examples(page: str) -> dict[str, str]:
    """The JSON examples of a page, by heading. `"…": "HEADING"` is replaced by the members of that example."""
    texts = dict(_EXAMPLE.findall(page))
    return {
        heading: re.sub(r'"…": "(.+?)"', lambda match: texts[match[1]].strip()[1:-1], text)
        for heading, text in texts.items()
    }
