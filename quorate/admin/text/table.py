"""Holds a table of command output, and formats it as plain text with aligned columns."""

import re
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final

import attrs

from quorate.metadata.printable import printable

_GAP: Final = "  "
_NOTHING: Final = "-"
_CONFIG_KEY: Final = re.compile(r"(?<![\w./-])(?![\w.-]+:\d)[a-z][a-z0-9-]*[._][a-z0-9]")
"""A name such as `retention.ms` or `producer_byte_rate`, but no address."""
_LINE_BREAK: Final = re.compile(r"(?<=[ ,])|(?<=[A-Z]{4}_)")


@attrs.frozen
class Table:
    """Columns with titles. None is shown as a dash."""

    titles: tuple[str, ...]
    rows: Sequence[Sequence[object]]

    def cells(self) -> list[list[str]]:
        """Returns the text of each cell, as one printable line."""
        cells = [[_NOTHING if cell is None else str(cell) for cell in row] for row in self.rows]
        if all(map(str.isprintable, chain.from_iterable(cells))):
            return cells
        return [list(map(printable, row)) for row in cells]

    def lines(self) -> Iterator[str]:
        """Yields the table as plain text for pipes and files. Cells are never truncated."""
        cells = [list(self.titles), *self.cells()]
        widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
        for row in cells:
            yield _GAP.join(map(str.ljust, row, widths, strict=False)).rstrip()

    def has_config_keys(self) -> bool:
        return any(_CONFIG_KEY.search(cell) for row in self.cells() for cell in row)

    def wrapped(self, width: int) -> list[list[str]] | None:
        """Returns the titles and the rows, wrapped between words to a total of `width`. None if that is impossible."""
        rows = [list(self.titles), *self.cells()]
        columns = ["\n".join(column) for column in zip(*rows, strict=True)]
        widths = [max(map(len, column.split("\n"))) for column in columns]
        floors = [max(map(len, _wrapped(column, 0).split("\n"))) for column in columns]
        if sum(floors) > width:
            return None
        for _ in range(sum(widths) - width):
            spare = [current - floor for current, floor in zip(widths, floors, strict=True)]
            widths[spare.index(max(spare))] -= 1
        return [list(map(_wrapped, row, widths, strict=False)) for row in rows]

    def stacked_lines(self) -> Iterator[str]:
        """Yields the first cell of each row, and below it the others with their titles."""
        for first, *others in self.cells():
            yield first
            yield from (f"  {title}: {cell}" for title, cell in zip(self.titles[1:], others, strict=True))


def _wrapped(text: str, width: int) -> str:
    lines: list[str] = []
    for paragraph in text.split("\n"):
        lines.append("")
        for word in filter(None, _LINE_BREAK.split(paragraph)):
            if lines[-1] and len(lines[-1] + word.rstrip()) > width:
                lines.append("")
            lines[-1] += word
    return "\n".join(line.rstrip() for line in lines)
