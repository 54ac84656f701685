"""Reads the commands of the manual's pages, and lists how a test deviates from them."""

import functools
from typing import NamedTuple

from markdown_it import MarkdownIt

from tests import ROOT


class Change(NamedTuple):
    """A replacement in the commands of a page. Its reason is one of the listed deviations."""

    old: str
    new: str
    why: str


@functools.cache
def blocks_of(page: str) -> list[str]:
    """Returns the blocks of commands of a page in docs/."""
    tokens = MarkdownIt().parse((ROOT / "docs" / page).read_text())
    return [token.content for token in tokens if token.type == "code_block" or token.info == "sh"]


class Manual:
    """The pages that one test follows."""

    def __init__(self) -> None:
        self._used: set[tuple[str, str]] = set()
        self._deviations: list[str] = []

    def commands(self, page: str, text: str, *changes: Change) -> str:
        """Returns the page's only block that contains this text, with the changes."""
        blocks = [block for block in blocks_of(page) if text in block]
        assert len(blocks) == 1, f"{page} has {len(blocks)} blocks with {text!r}"
        self._used.add((page, blocks[0]))
        return self.changed(page, blocks[0], *changes)

    def changed(self, page: str, commands: str, *changes: Change) -> str:
        for change in changes:
            assert change.old in commands, f"{page} no longer has {change.old!r} in:\n{commands}"
            commands = commands.replace(change.old, change.new)
            self.note(page, change.why)
        return commands

    def note(self, page: str, deviation: str) -> None:
        self._deviations.append(f"{page}: {deviation}")

    def deviations(self, *whole_pages: str) -> list[str]:
        """Returns the changes and the notes, and the start of each block of these pages that nobody has asked for."""
        unused = [
            f"{page}: The block that begins with `{block.splitlines()[0]}` is not run."
            for page in whole_pages
            for block in blocks_of(page)
            if (page, block) not in self._used
        ]
        return sorted(dict.fromkeys([*self._deviations, *unused]), key=lambda line: line.partition(":")[0])
