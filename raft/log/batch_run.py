"""Keeps consecutive record batches in memory, and reads, truncates and evicts them by offset (pure).

`MemoryLog` stores its whole log this way. `SegmentedLog` caches its newest batches here, because followers nearly
always fetch those. If the leader reads them from its files instead, a single client's writes take three to six
times as long.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Self

from quorate.metadata.errors import check
from quorate.metadata.ids import Offset
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.log_interface import ANY_COUNT


class BatchRun:
    """A mutable sequence of contiguous batches, indexed by offset. Batches are immutable, so copies share them."""

    __slots__ = ("_bases", "_batches", "byte_count")

    def __init__(self) -> None:
        self._batches: list[RecordBatch] = []
        self._bases: list[int] = []
        self.byte_count = 0

    def __len__(self) -> int:
        return len(self._batches)

    @property
    def batches(self) -> Sequence[RecordBatch]:
        return self._batches

    @property
    def start(self) -> Offset | None:
        """The first offset, or None if there are no batches."""
        return self._batches[0].base_offset if self._batches else None

    def copy(self) -> Self:
        clone = type(self)()
        clone._batches = list(self._batches)
        clone._bases = list(self._bases)
        clone.byte_count = self.byte_count
        return clone

    def append(self, batch: RecordBatch) -> None:
        self._batches.append(batch)
        self._bases.append(batch.base_offset)
        self.byte_count += len(batch.data)

    def at(self, base: Offset) -> RecordBatch | None:
        """Returns the batch whose base offset is `base`, or None."""
        index = bisect_left(self._bases, base)
        exists = index < len(self._bases) and self._bases[index] == base
        return self._batches[index] if exists else None

    def count_below(self, offset: Offset) -> int:
        """Returns the number of batches that start below `offset`."""
        return bisect_left(self._bases, offset)

    def read(
        self, start: Offset, end: Offset, max_bytes: int, max_batches: int = ANY_COUNT
    ) -> list[RecordBatch]:
        """Returns whole batches below `end`, from the one that contains `start`: at least one, then as many as fit.

        Raises:
            ValueError: `start` is before the first batch or after the last.
        """
        first = bisect_right(self._bases, start) - 1
        if first < 0 or self._batches[first].end_offset <= start:
            raise ValueError(f"no batch holds offset {start}")
        batches: list[RecordBatch] = []
        size = 0
        for index in range(first, min(len(self._batches), first + max_batches)):
            batch = self._batches[index]
            size += len(batch.data)
            if batch.end_offset > end or (batches and size > max_bytes):
                break
            batches.append(batch)
        return batches

    def truncate_to(self, end: Offset) -> None:
        """Removes the batches at or after `end`, a batch boundary."""
        keep = bisect_left(self._bases, end)
        check(
            keep == 0 or self._batches[keep - 1].end_offset <= end,
            f"offset {end} lies inside a batch",
        )
        self._forget(keep, len(self._batches))

    def drop_below(self, start: Offset) -> None:
        """Removes the batches that are entirely below `start`."""
        keep = bisect_right(self._bases, start)
        if keep and self._batches[keep - 1].end_offset > start:
            keep -= 1
        self._forget(0, keep)

    def shrink(self, max_bytes: int, max_batches: int) -> None:
        """Removes the oldest batches once the limits are exceeded by a quarter, down to the limits.

        The slack makes it cheap: removing the front of a list moves the rest.
        """
        if (
            self.byte_count <= max_bytes + max_bytes // 4
            and len(self._batches) <= max_batches + max_batches // 4
        ):
            return
        size = self.byte_count
        evicted = 0
        while evicted < len(self._batches) - 1 and (
            size > max_bytes or len(self._batches) - evicted > max_batches
        ):
            size -= len(self._batches[evicted].data)
            evicted += 1
        self._forget(0, evicted)

    def clear(self) -> None:
        self._forget(0, len(self._batches))

    def _forget(self, first: int, last: int) -> None:
        self.byte_count -= sum(len(batch.data) for batch in self._batches[first:last])
        del self._batches[first:last]
        del self._bases[first:last]
