"""Reads the Markdown manual that is installed with the package, and finds references to it in messages."""

import pathlib
import re
from collections.abc import Iterator
from typing import Final, NamedTuple
lazy import importlib.resources

_CITATION: Final = r"(?<![\w/.-])docs/(?:[\w-]+/)?[\w-]+\.md(?:#[\w-]+)?"


class Heading(NamedTuple):
    """A Markdown heading. `line` counts from 0."""

    line: int
    level: int
    title: str

    @property
    def anchor(self) -> str:
        """The part of a link after `#`."""
        return re.sub(r"[^\w -]", "", self.title.lower()).replace(" ", "-")


def pages() -> dict[str, pathlib.Path]:
    """Returns the file of each page, by its lowercase name without `.md`, such as `commands/topics`."""
    directory = pathlib.Path(str(importlib.resources.files("quorate"))) / "docs.d"
    names = {path: path.relative_to(directory).with_suffix("") for path in directory.rglob("*.md")}
    return dict(sorted((name.as_posix().lower(), path) for path, name in names.items()))


def headings(text: str) -> Iterator[Heading]:
    """Yields the headings of a page, skipping comments in code blocks."""
    in_code = False
    for number, line in enumerate(text.splitlines()):
        if line.lstrip().startswith("```"):
            in_code = not in_code
        elif not in_code and (match := re.fullmatch(r"(#+) (.+)", line)):
            yield Heading(number, len(match[1]), match[2])


def anchors(text: str) -> dict[str, Heading]:
    """Returns the headings of a page by anchor. A repeated anchor is numbered, as on GitHub."""
    by_anchor: dict[str, Heading] = {}
    for heading in headings(text):
        anchor, repeats = heading.anchor, 0
        while anchor in by_anchor:
            repeats += 1
            anchor = f"{heading.anchor}-{repeats}"
        by_anchor[anchor] = heading
    return by_anchor


def section(text: str, anchor: str) -> str | None:
    """Returns a section with its subsections, or None if no heading has the anchor."""
    start = anchors(text).get(anchor)
    if start is None:
        return None
    remaining = (heading for heading in headings(text) if heading.line > start.line)
    end = next((heading.line for heading in remaining if heading.level <= start.level), None)
    return "\n".join(text.splitlines()[start.line : end]).rstrip() + "\n"


def citations(message: str) -> list[str]:
    """Returns the distinct references in a message, such as `docs/recovery.md#new-addresses`."""
    return list(dict.fromkeys(re.findall(_CITATION, message)))


def with_reading_hints(message: str) -> str:
    """Appends to an error message the command that prints each page that it cites."""
    hints = (f"read more: `quorate docs {citation}`" for citation in citations(message))
    # A message that quotes the output of a child process may have the hint already.
    return message + "".join(f"\n  {hint}" for hint in hints if hint not in message)
