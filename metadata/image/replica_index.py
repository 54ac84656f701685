"""An index of the chunks that have a replica on a broker or need an election, with one bit per chunk and key.

Fencing or stopping a broker needs its replicas. Scanning two million partitions would stop the loop for
seconds. Every chunk of rows has a number, and each key (`rows.index_keys`) a set of chunk numbers, kept as pages of
1,024 bits. The bits are exact: a chunk's bit is cleared when its last row with that key changes. Numbers follow the
order in which this node got the topics, so the index takes no part in comparing images.
"""

import uuid
from collections.abc import Iterable, Iterator
from typing import ClassVar, Final

import attrs
from immutables import Map

_PAGE_BITS: Final = 1024


@attrs.frozen(eq=False)
class ReplicaIndex:
    """An immutable index; `ReplicaIndexEdit` makes the next one."""

    EMPTY: ClassVar["ReplicaIndex"]

    pages: Map[int, Map[int, int]] = attrs.field(repr=False)
    """key -> page -> bits of chunk numbers."""
    topics: Map[int, uuid.UUID] = attrs.field(repr=False)
    """chunk number -> topic."""
    next_number: int

    def chunks_of(self, keys: Iterable[int]) -> "ChunkSet":
        """The chunks that have any of these keys."""
        found: dict[int, int] = {}
        for key in keys:
            if key in self.pages:
                for page, bits in self.pages[key].items():
                    found[page] = found.get(page, 0) | bits
        return ChunkSet(found)


@attrs.frozen
class ChunkSet:
    """A set of chunk numbers, iterated in ascending order."""

    _pages: dict[int, int]

    def __and__(self, other: "ChunkSet") -> "ChunkSet":
        return ChunkSet({page: bits & other._pages.get(page, 0) for page, bits in self._pages.items()})

    def __contains__(self, number: int) -> bool:
        page, bit = divmod(number, _PAGE_BITS)
        return bool(self._pages.get(page, 0) >> bit & 1)

    def __iter__(self) -> Iterator[int]:
        for page, bits in sorted(self._pages.items()):
            while bits:
                lowest = bits & -bits
                yield page * _PAGE_BITS + lowest.bit_length() - 1
                bits ^= lowest


ReplicaIndex.EMPTY = ReplicaIndex(Map(), Map(), 0)


class ReplicaIndexEdit:
    """Collects changes, so that each page is written once for any number of topics."""

    __slots__ = ("_add", "_base", "_drop", "_forgotten", "_new", "_next_number")

    def __init__(self, base: ReplicaIndex) -> None:
        self._base = base
        self._next_number = base.next_number
        self._new: dict[int, uuid.UUID] = {}
        self._forgotten: list[int] = []
        self._add: dict[tuple[int, int], int] = {}
        self._drop: dict[tuple[int, int], int] = {}

    def new_chunk(self, topic_id: uuid.UUID) -> int:
        """Allocates the number of a new chunk."""
        number = self._next_number
        self._next_number += 1
        self._new[number] = topic_id
        return number

    def forget_chunk(self, number: int) -> None:
        """Removes a chunk without reading its rows: `finish` clears its bit under every key."""
        self._forgotten.append(number)

    def add(self, number: int, keys: Iterable[int]) -> None:
        """Adds these keys to the chunk."""
        page, bit = divmod(number, _PAGE_BITS)
        for key in keys:
            self._add[key, page] = self._add.get((key, page), 0) | 1 << bit

    def drop(self, number: int, keys: Iterable[int]) -> None:
        """Removes these keys from the chunk, even if they were added before."""
        page, bit = divmod(number, _PAGE_BITS)
        for key in keys:
            self._drop[key, page] = self._drop.get((key, page), 0) | 1 << bit
            if (key, page) in self._add:
                self._add[key, page] &= ~(1 << bit)

    def _drop_forgotten(self) -> None:
        gone: dict[int, int] = {}
        for number in self._forgotten:
            page, bit = divmod(number, _PAGE_BITS)
            gone[page] = gone.get(page, 0) | 1 << bit
        for key, pages in self._base.pages.items():
            for page, bits in gone.items():
                if pages.get(page, 0) & bits:
                    self._drop[key, page] = self._drop.get((key, page), 0) | bits

    def finish(self) -> ReplicaIndex:
        if self._forgotten:
            self._drop_forgotten()
        return ReplicaIndex(self._pages(), self._topics(), self._next_number)

    def _pages(self) -> Map[int, Map[int, int]]:
        if not self._add and not self._drop:
            return self._base.pages
        by_key = self._base.pages.mutate()
        for key, page in self._add | self._drop:
            mine: Map[int, int] = by_key.get(key, Map())
            dropped, added = self._drop.get((key, page), 0), self._add.get((key, page), 0)
            bits = (mine.get(page, 0) & ~dropped) | added
            if bits:
                mine = mine.set(page, bits)
            elif page in mine:
                mine = mine.delete(page)
            if mine:
                by_key[key] = mine
            elif key in by_key:
                del by_key[key]
        return by_key.finish()

    def _topics(self) -> Map[int, uuid.UUID]:
        if not self._new and not self._forgotten:
            return self._base.topics
        by_number = self._base.topics.mutate()
        for number in self._forgotten:
            del by_number[number]
        by_number.update(self._new)
        return by_number.finish()
