"""Reads the Markdown manual that is installed with the package, and finds references to it in messages."""

import pathlib
import re
from collections.abc import Iterator
from typing import Final, NamedTuple

_CITATION: Final = r"(?<![\w/.-])docs/[\w-]+\.md(?:#[\w-]+)?"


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
    """Returns the file of each page, by its lowercase name without `.md`."""
    import importlib.resources  # slow, and every failed command imports this module

    directory = pathlib.Path(str(importlib.resources.files("quorate"))) / "docs.d"
    return dict(sorted((path.stem.lower(), path) for path in directory.glob("*.md")))


def headings(text: str) -> Iterator[Heading]:
    """Yields the headings of a page, skipping comments in code blocks."""
    in_code = False
    for number, line in enumerate(text.splitlines()):
        if line.lstrip().startswith("```"):
            in_code = not in_code
        elif not in_code and (match := re.fullmatch(r"(#+) (.+)", line)):
            yield Heading(number, len(match[1]), match[2])


def section(text: str, anchor: str) -> str | None:
    """Returns a section with its subsections, or None if no heading has the anchor."""
    remaining = headings(text)
    start = next((heading for heading in remaining if heading.anchor == anchor), None)
    if start is None:
        return None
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
