"""Searches the metadata image's partition table, for example for a broker's replicas or for leaderless partitions.
Results come in bounded batches, called slices, so that a search does not stall the controller.

A slice has row numbers. Other operations run between two slices, and a row may have another partition by then. So
whoever takes a slice checks each row again, on the newest image.
"""

from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final
from uuid import UUID

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import Pattern, Trait
from quorate.metadata.image.table import PAGE_ROWS, Table

type Slice = Sequence[int]
type ImageSource = Callable[[], MetadataImage]
"""A function that returns the newest image. A search calls it at each page, so that it keeps no old image alive."""
type ReplicaFilter = Callable[[Pattern, int], bool]
"""A predicate on a row's pattern and the position of a broker in it."""
type _Replica = tuple[int, Pattern, int]
"""A row, its pattern, and the position of a broker in it."""

WORK_PER_SLICE: Final = 20_000
"""A slice ends after this much searching, even if it is empty. The unit is one replica found: about 0.5 µs."""
_WORK_PER_PAGE: Final = 8
"""Reading a page once costs as much as finding this many replicas, even if it has none."""
_WIDE_PAGE_BYTES: Final = 2_048
"""Searching this many bytes of brokers counts as a further page."""


def replicas_on(newest: ImageSource, broker_id: int, matches: ReplicaFilter, size: int) -> Iterator[Slice]:
    """Finds the matching rows with a replica on the broker, in slices of at most `size`."""
    pages = (
        ([row for row, pattern, position in replicas if matches(pattern, position)], work)
        for replicas, work in _search(newest, broker_id)
    )
    return _into_slices(pages, size)


def first_replicas_on(image: MetadataImage, broker_id: int, size: int) -> tuple[Slice, Slice]:
    """Returns the first slice of the rows with a replica on the broker, and those among them that it leads."""
    replicas = next(_into_slices(_search(lambda: image, broker_id), size), [])
    rows = [row for row, _, _ in replicas]
    led = [row for row, pattern, position in replicas if position == pattern.leader]
    return rows, led


class InSyncSearch:
    """Finds the partitions that a broker leads, and those that it follows in their ISRs.

    `led` has to visit all replicas of the broker, so it notes the followed ones too, which saves `followed` a second
    search. Nothing else depends on the order of the two: without complete notes, `followed` searches for itself.
    """

    def __init__(self, newest: ImageSource, broker_id: int, size: int) -> None:
        self._newest = newest
        self._broker_id = broker_id
        self._size = size
        self._followed_rows: Sequence[int] | None = None
        """All followed rows, once `led` has searched the whole table."""

    def led(self) -> Iterator[Slice]:
        """Yields the rows that the broker leads."""
        return _into_slices(self._led_by_page(), self._size)

    def followed(self) -> Iterator[Slice]:
        """Yields the rows that have the broker in their ISR, and another leader or none."""
        if self._followed_rows is None:
            yield from replicas_on(self._newest, self._broker_id, _follows_in_sync, self._size)
        else:
            yield from in_slices(self._followed_rows, self._size)

    def _led_by_page(self) -> Iterator[tuple[list[int], int]]:
        followed_rows = array("i")
        for replicas, work in _search(self._newest, self._broker_id):
            led_rows = []
            for row, pattern, position in replicas:
                if position == pattern.leader:
                    led_rows.append(row)
                elif _follows_in_sync(pattern, position):
                    followed_rows.append(row)
            yield led_rows, work
        self._followed_rows = followed_rows


def _follows_in_sync(pattern: Pattern, position: int) -> bool:
    return position != pattern.leader and position in pattern.isr


def partitions_with(trait: Trait, image: MetadataImage, size: int) -> Iterator[Slice]:
    """Finds the partitions that have a trait in this image, in slices of at most `size`."""
    table = image.topics.table
    if table.count(trait) == 0:
        return iter(())
    return _into_slices(_with_trait_by_page(table, trait), size)


def partitions_in(
    image: MetadataImage, rows: Iterable[int]
) -> Iterator[tuple[UUID, int, PartitionRegistration]]:
    """Yields the topic id, the index and the state of each of these rows that has a partition."""
    table = image.topics.table
    for row in rows:
        partition = table.partition(row)
        if partition is not None:
            page, slot = table.pages[row // PAGE_ROWS], row % PAGE_ROWS
            yield uuid_from_bytes(page.topic_ids[slot]), page.indexes[slot], partition


def in_slices(rows: Sequence[int], size: int) -> Iterator[Slice]:
    """Splits a known list of rows into slices."""
    for begin in range(0, len(rows), size):
        yield rows[begin : begin + size]


def _search(newest: ImageSource, broker_id: int) -> Iterator[tuple[list[_Replica], int]]:
    """Yields the broker's replicas in each page, with the work of finding them."""
    page_number = 0
    while page_number < len(newest().topics.table.pages):
        yield _search_page(newest().topics.table, page_number, broker_id)
        page_number += 1


def _search_page(table: Table, page_number: int, broker_id: int) -> tuple[list[_Replica], int]:
    page = table.pages[page_number]
    first_row = page_number * PAGE_ROWS
    replicas = [
        (first_row + slot, pattern, position) for slot, pattern, position in page.replicas_on(broker_id)
    ]
    further_pages = len(page.brokers) // _WIDE_PAGE_BYTES
    return replicas, len(replicas) + further_pages * _WORK_PER_PAGE


def _with_trait_by_page(table: Table, trait: Trait) -> Iterator[tuple[list[int], int]]:
    for page_number, page in enumerate(table.pages):
        rows = [page_number * PAGE_ROWS + slot for slot in page.slots_with(trait)]
        work = _WORK_PER_PAGE if rows else 0  # a page with such a row is read a second time
        yield rows, work


def _into_slices[Match](pages: Iterable[tuple[list[Match], int]], size: int) -> Iterator[list[Match]]:
    """Regroups each page's matches, which come with the cost of finding them, into slices.

    A slice ends when it has `size` entries, or after `WORK_PER_SLICE`. It reads no page before it needs it.
    """
    pending: list[Match] = []
    work = 0
    for matches, page_work in pages:
        pending += matches
        work += page_work + _WORK_PER_PAGE
        while len(pending) >= size or work >= WORK_PER_SLICE:
            yield pending[:size]
            pending = pending[size:]
            work = 0
    if pending:
        yield pending
