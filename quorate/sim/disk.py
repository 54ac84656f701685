"""A simulated disk: the log and the quorum state. `MemoryLog.crash` models a power failure.

The disk can fill up, flip a bit or misdirect a write. Nodes share immutable batches, so corruption replaces a
batch with a copy and affects one node only.
"""

import random
from collections.abc import Callable, Sequence
from typing import Final, Self

import attrs

from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.log_interface import (
    LogPart,
    LogUse,
    SnapshotWriter,
    StorageFailed,
    no_callback,
)
from quorate.raft.log.history import LogHistory
from quorate.raft.log.memory import MemoryLog

NO_SPACE: Final = "no space left on the disk"


class SimLog(MemoryLog):
    """The log of a simulated node."""

    def __init__(self, segment_bytes: int = 1) -> None:
        super().__init__()
        self.full = False
        self.segment_bytes = segment_bytes
        self.before_append: Callable[[], None] = no_callback
        self.before_snapshot_batch: Callable[[RecordBatch], None] = lambda batch: None
        self._before_start: list[RecordBatch] = []
        """Batches below the log start that share a segment with later ones, and so are still on disk."""

    def copy(self) -> Self:
        clone = super().copy()
        clone.segment_bytes, clone._before_start = self.segment_bytes, list(self._before_start)
        return clone

    def append(self, batches: Sequence[RecordBatch], flushed_to: Offset) -> None:
        self.before_append()
        if self.full:
            raise StorageFailed(NO_SPACE)
        super().append(batches, flushed_to)

    def new_snapshot(self, snapshot_id: OffsetAndEpoch) -> SnapshotWriter:
        return _SnapshotWriter(self, super().new_snapshot(snapshot_id))

    # ---- segments ----------------------------------------------------------------------------------------

    def _segments(self) -> list[list[RecordBatch]]:
        segments: list[list[RecordBatch]] = []
        size = self.segment_bytes
        for batch in (*self._before_start, *self._batches.batches):
            if size >= self.segment_bytes:
                segments.append([])
                size = 0
            segments[-1].append(batch)
            size += len(batch.data)
        return segments

    def use(self) -> LogUse:
        parts = [
            LogPart(segment[-1].end_offset, sum(len(batch.data) for batch in segment))
            for segment in self._segments()
        ]
        return attrs.evolve(super().use(), parts=tuple(parts))

    def drop_prefix(self, start: Offset, snapshots: Sequence[OffsetAndEpoch]) -> None:
        """Advances the log start. Only whole segments are deleted from the disk."""
        first = next((segment for segment in self._segments() if segment[-1].end_offset > start), [])
        super().drop_prefix(start, snapshots)
        self._before_start = [batch for batch in first if batch.end_offset <= self.start]

    def _restart_at(self, offset: Offset) -> None:
        self._before_start = []
        super()._restart_at(offset)

    def reopen(self) -> None:
        """Moves the log start back to the oldest segment, as log recovery does."""
        if not self._before_start:
            return
        batches, flushed_end = [*self._before_start, *self._batches.batches], self.flushed_end
        snapshots = self._history.stored_snapshots
        self._history = LogHistory()
        self._restart_at(batches[0].base_offset)
        MemoryLog.append(self, batches, batches[0].base_offset)
        self.flush_to(flushed_end)
        for snapshot in snapshots:
            self._history.add_snapshot(snapshot)

    # ---- corruption --------------------------------------------------------------------------------------

    def rot(self, rng: random.Random, *, misdirected: bool) -> bool:
        """Corrupts one flushed batch: flips a bit, or substitutes the bytes of another batch."""
        batches = self._batches.batches
        if len(batches) < (2 if misdirected else 1):
            return False
        index = rng.randrange(len(batches))
        victim = batches[index]
        if misdirected:
            other = batches[(index + rng.randrange(1, len(batches))) % len(batches)]
            data = other.data
        else:
            data = flip_a_bit(victim.data, rng)
        self._batches._batches[index] = attrs.evolve(victim, data=data)
        return True

    def find_corruption(self) -> str | None:
        """Describes the first corrupt or misplaced batch, as log recovery would."""
        for batch in self._batches.batches:
            try:
                decoded = RecordBatch.decode(batch.data)
            except CorruptBatch as problem:
                return str(problem)
            if (decoded.base_offset, decoded.epoch) != (batch.base_offset, batch.epoch):
                return f"a batch of offset {decoded.base_offset} lies where {batch.base_offset} belongs"
        return None


@attrs.frozen
class _SnapshotWriter:
    """A snapshot writer that fails when the disk is full."""

    log: SimLog
    writer: SnapshotWriter

    def append(self, batch: RecordBatch) -> None:
        self.log.before_snapshot_batch(batch)
        if self.log.full:
            raise StorageFailed(NO_SPACE)
        self.writer.append(batch)

    def flush(self) -> None:
        self.writer.flush()

    def finish(self) -> None:
        self.writer.finish()

    def abort(self) -> None:
        self.writer.abort()


def flip_a_bit(data: bytes, rng: random.Random) -> bytes:
    damaged = bytearray(data)
    damaged[rng.randrange(len(damaged))] ^= 1 << rng.randrange(8)
    return bytes(damaged)


class Disk:
    """The state that survives a restart."""

    def __init__(self, election: ElectionState, log: SimLog) -> None:
        self.election = election
        self.log = log

    def copy(self) -> Disk:
        """Returns a backup, including unflushed writes."""
        return Disk(self.election, self.log.copy())
