"""Finds partitions in the table, a slice at a time, so that no search blocks a turn.

A slice has row numbers. Other operations run between two slices, and a row may have another partition by then. So
whoever takes a slice checks each row again, on the newest image.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.patterns import Pattern, Trait
from quorate.metadata.image.table import PAGE_ROWS

Slice: TypeAlias = Sequence[int]
Newest: TypeAlias = Callable[[], MetadataImage]
Wanted: TypeAlias = Callable[[int, Pattern, int], object]
"""Takes a row, its pattern and the position of a broker in it."""

WORK_PER_SLICE: Final = 20_000
"""A slice ends after this much searching, even if it is empty. The unit is one replica found: about 0.5 µs."""
_WORK_PER_PAGE: Final = 8
_WIDE_PAGE_BYTES: Final = 2_048
"""Searching so many bytes of brokers counts as a further page."""


def replicas_on(newest: Newest, broker_id: int, wanted: Wanted, size: int) -> Iterator[Slice]:
    """The wanted rows with a replica on the broker. Each page comes from the newest image, so that none is kept."""

    def by_page() -> Iterator[tuple[list[int], int]]:
        place = 0
        while place < len(pages := newest().topics.table.pages):
            first, found = place * PAGE_ROWS, pages[place].replicas_on(broker_id)
            work = len(found) + len(pages[place].brokers) // _WIDE_PAGE_BYTES * _WORK_PER_PAGE
            del pages
            yield [first + slot for slot, pattern, at in found if wanted(first + slot, pattern, at)], work
            place += 1

    return _limited(by_page(), size)


def partitions_with(trait: Trait, image: MetadataImage, size: int) -> Iterator[Slice]:
    table = image.topics.table
    pages = enumerate(table.pages if table.count(trait) else ())
    found = ([place * PAGE_ROWS + slot for slot in page.slots_with(trait)] for place, page in pages)
    return _limited(((rows, _WORK_PER_PAGE if rows else 0) for rows in found), size)


def in_slices(rows: Sequence[int], size: int) -> Iterator[Slice]:
    """It reads `rows` only from the first slice on."""
    for at in range(0, len(rows), size):
        yield rows[at : at + size]


def _limited(pages: Iterable[tuple[list[int], int]], size: int) -> Iterator[Slice]:
    """`pages`: the rows found in each, and the work of finding them."""
    rows: list[int] = []
    work = 0
    for found, more in pages:
        rows += found
        work += more + _WORK_PER_PAGE
        while len(rows) >= size or work >= WORK_PER_SLICE:
            yield rows[:size]
            rows, work = rows[size:], 0
    if rows:
        yield rows
