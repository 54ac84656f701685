"""Copies selected partitions out of the image's partition table, in a given order, so that they can be encoded in
bulk (pure).

The copies are *pages*: blocks of bounded size that have a row for each partition and are stored by column.
"""

from array import array
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from typing import Final

from quorate.metadata.image.table import Page, Span, Table, columns, in_pages

MAX_GATHERED_PAGE_SIZE: Final = 2_048
"""The maximum number of rows plus replicas in a new page, unless it has a single row."""


def gathered(table: Table, row_lists: Iterable[Sequence[int]]) -> Iterator[Page]:
    """Yields new pages that contain the given rows, skipping NO_ROW."""
    spans: list[Span] = []
    room = MAX_GATHERED_PAGE_SIZE
    for size, span in _spans(table, _join_adjacent_ranges(row_lists)):
        if size > room and spans:
            yield _page_of(spans)
            spans = []
            room = MAX_GATHERED_PAGE_SIZE
        spans.append(span)
        room -= size
    if spans:
        yield _page_of(spans)


def _join_adjacent_ranges(row_lists: Iterable[Sequence[int]]) -> Iterator[Sequence[int]]:
    """Joins ranges that touch. After a snapshot was loaded, all topics lie side by side in the order of their names."""
    start = stop = 0
    for rows in row_lists:
        if type(rows) is not range:
            yield range(start, stop)
            yield rows
            start = stop
        elif rows.start == stop:
            stop = rows.stop
        else:
            yield range(start, stop)
            start, stop = rows.start, rows.stop
    yield range(start, stop)


def _spans(table: Table, row_lists: Iterable[Sequence[int]]) -> Iterator[tuple[int, Span]]:
    """Yields spans of consecutive rows, each with its count of rows plus replicas. A large span is split into rows."""
    for rows in row_lists:
        for page_number, begin, end in in_pages(rows):
            page = table.pages[page_number]
            size = end - begin + page.starts[end] - page.starts[begin]
            if size <= MAX_GATHERED_PAGE_SIZE:
                yield size, (page, begin, end)
            else:
                for slot in range(begin, end):
                    yield 1 + page.patterns[slot].size, (page, slot, slot + 1)


def _page_of(spans: list[Span]) -> Page:
    patterns, epochs, brokers, directories = columns(spans)
    starts = array("i", [*accumulate([pattern.size for pattern in patterns], initial=0)])
    new_page = Page(starts=starts, brokers=brokers, directories=directories, patterns=patterns, epochs=epochs)
    for page, begin, end in spans:
        new_page.topic_ids += page.topic_ids[begin:end]
        new_page.indexes += page.indexes[begin:end]
    return new_page
