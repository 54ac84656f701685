"""Holds a table of command output, and formats it as plain text with aligned columns."""

from collections.abc import Iterator, Sequence
from typing import Final

import attrs

_GAP: Final = "  "
_NOTHING: Final = "-"


@attrs.frozen
class Table:
    """Columns with titles. None is shown as a dash."""

    titles: tuple[str, ...]
    rows: Sequence[Sequence[object]]

    def cells(self) -> list[list[str]]:
        return [[_NOTHING if cell is None else str(cell) for cell in row] for row in self.rows]

    def lines(self) -> Iterator[str]:
        """Yields the table as plain text for pipes and files. Cells are never truncated."""
        cells = [list(self.titles), *self.cells()]
        widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
        for row in cells:
            yield _GAP.join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
