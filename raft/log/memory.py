"""MemoryLog: the metadata log without files, for simulated nodes and for tests (pure).

It implements `log_interface.Log`, and has methods for simulators: `flush_to` ends a flush that started earlier, `crash`
drops unflushed data, `copy` is cheap because batches are immutable and shared. A crash always leaves a prefix: on files
too, recovery truncates at the first torn batch.
"""

import random
from collections.abc import Callable, Iterator, Sequence
from typing import Final, Self

from quorate.metadata.errors import InvariantViolated, check
from quorate.metadata.ids import LOG_START, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import CorruptBatch, RecordBatch, decode_batches
from quorate.metadata.records.control import KRaftVersionRecord, VotersRecord
from quorate.raft.core.damage import KnownDamage
from quorate.raft.core.log_interface import (
    ANY_COUNT,
    LogPart,
    LogSummary,
    LogUse,
    SnapshotNotFound,
    SnapshotWriter,
    no_callback,
)
from quorate.raft.log.batch_run import BatchRun
from quorate.raft.log.history import LogHistory, StoredSnapshot
from quorate.raft.log.snapshot_format import (
    BadSnapshot,
    CheckedSnapshot,
    SnapshotChecker,
    SnapshotComposer,
)

_DEFAULT_FREE_BYTES: Final = 1 << 40


class MemoryLog:
    """An in-memory implementation of `log_interface.Log`, which documents the shared methods."""

    def __init__(self) -> None:
        self._history = LogHistory()
        self._batches = BatchRun()
        self._snapshots: dict[OffsetAndEpoch, bytes] = {}
        self._fetched: tuple[OffsetAndEpoch, bytearray] | None = None
        self._flushed_end = Offset(0)
        self.damage = KnownDamage()
        self.room = _DEFAULT_FREE_BYTES
        """The result of `free_bytes`."""

    def copy(self) -> Self:
        """An independent log with the same content. Unfinished snapshots are not copied."""
        clone = type(self)()
        clone._history = self._history.copy()
        clone._batches = self._batches.copy()
        clone._snapshots = dict(self._snapshots)
        if self._fetched is not None:
            clone._fetched = (self._fetched[0], bytearray(self._fetched[1]))
        clone._flushed_end = self._flushed_end
        clone.room = self.room
        return clone

    # The contract

    def summary(self) -> LogSummary:
        return self._history.summary()

    def append(self, batches: Sequence[RecordBatch], flushed_to: Offset) -> None:
        check(flushed_to <= self.end_offset, f"the flushed offset {flushed_to} is beyond the log end")
        for batch in batches:
            self._history.on_append(batch)
            self._batches.append(batch)

    def flush(self, durable: Callable[[], None] = no_callback) -> None:
        self._flushed_end = self.end_offset
        durable()

    def mark_committed(self, high_watermark: Offset) -> None:
        self._history.on_commit(high_watermark)

    def truncate_to(self, end: Offset) -> None:
        if end == self.end_offset:
            return
        self._history.on_truncate(end)
        self._batches.truncate_to(end)
        self._flushed_end = min(self._flushed_end, end)

    def read(
        self, start: Offset, end: Offset, max_bytes: int, max_batches: int = ANY_COUNT
    ) -> list[RecordBatch]:
        return self._batches.read(start, end, max_bytes, max_batches)

    def new_snapshot(self, snapshot_id: OffsetAndEpoch) -> SnapshotWriter:
        return _MemorySnapshotWriter(self, snapshot_id)

    def read_snapshot_chunk(
        self, snapshot_id: OffsetAndEpoch, position: int, max_bytes: int
    ) -> tuple[int, bytes]:
        data = self._snapshot(snapshot_id)
        if not 0 <= position < len(data):
            raise ValueError(f"position {position} is not inside snapshot {snapshot_id} of {len(data)} bytes")
        return len(data), data[position : position + max_bytes]

    def snapshot_records(self, snapshot_id: OffsetAndEpoch) -> Iterator[RecordBatch]:
        return decode_batches(self._snapshot(snapshot_id))

    def write_snapshot_chunk(self, snapshot_id: OffsetAndEpoch, position: int, data: bytes) -> None:
        if position == 0:
            self._fetched = (snapshot_id, bytearray())
        fetched = self._fetched_of(snapshot_id)
        check(
            position == len(fetched),
            f"snapshot {snapshot_id} has {len(fetched)} bytes so far, not {position}",
        )
        fetched += data

    def install_snapshot(self, snapshot_id: OffsetAndEpoch) -> None:
        data = bytes(self._fetched_of(snapshot_id))
        self._fetched = None
        checker = SnapshotChecker(snapshot_id)
        try:
            for batch in decode_batches(data):
                checker.add(batch)
            checked = checker.finish()
        except BadSnapshot as error:
            raise CorruptBatch(f"fetched snapshot {snapshot_id}: {error}") from error
        self._store_snapshot(checked, data)
        self._restart_at(snapshot_id.offset)

    def drop_prefix(self, start: Offset, snapshots: Sequence[OffsetAndEpoch]) -> None:
        newest = self._history.newest_snapshot
        check(newest is not None and newest.offset >= start, "the log would start after its newest snapshot")
        check(newest not in snapshots, "the newest snapshot must not be deleted")
        self._batches.drop_below(start)
        self._history.remove_snapshots(snapshots)
        self._history.on_drop(max(start, self._history.start))
        for snapshot_id in snapshots:
            self._snapshots.pop(snapshot_id, None)

    def set_aside_damaged(self) -> None:
        self.damage.at_start = ()

    def use(self) -> LogUse:
        return LogUse(
            start=self.start,
            parts=tuple(LogPart(batch.end_offset, len(batch.data)) for batch in self._batches.batches),
            snapshots=self._history.snapshot_use(),
        )

    def free_bytes(self) -> int:
        return self.room

    def close(self) -> None:
        """Nothing to close."""

    # For simulators

    @property
    def start(self) -> Offset:
        return self._history.start

    @property
    def end_offset(self) -> Offset:
        return self._history.end_offset

    @property
    def flushed_end(self) -> Offset:
        """The offset below which all records survive a crash."""
        return self._flushed_end

    def format(self, version: KRaftVersionRecord, voters: VotersRecord) -> None:
        """Writes the bootstrap snapshot (0-0), as `storage format` does for an initial voter."""
        composer = SnapshotComposer(LOG_START, wall_ms=0)
        header = composer.header(last_contained_log_timestamp=0, kraft_version=version, voters=voters)
        checked = CheckedSnapshot(
            id=LOG_START, control=(version, voters), last_contained_log_timestamp=0, data_records=0
        )
        self._store_snapshot(checked, header.data + composer.footer().data)

    def flush_to(self, end: Offset) -> None:
        """Ends a flush that started when the log ended at `end`; truncated batches stay truncated."""
        self._flushed_end = max(self._flushed_end, min(end, self.end_offset))

    def at(self, base: Offset) -> RecordBatch | None:
        """Returns the batch whose base offset is `base`, or None."""
        return self._batches.at(base)

    def crash(self, rng: random.Random) -> None:
        """Simulates a power failure: all, some or no unflushed batches are left. Unfinished snapshots are lost."""
        self._fetched = None
        batches = self._batches.batches
        flushed = self._batches.count_below(self._flushed_end)
        keep = rng.choice([flushed, len(batches), rng.randint(flushed, len(batches))])
        end = batches[keep - 1].end_offset if keep else self.start
        newest = self._history.newest_snapshot
        if end < self.end_offset:
            if newest is not None and newest.offset > end:
                self._restart_at(newest.offset)  # like recovery: the log ends before its newest snapshot
            else:
                self.truncate_to(end)
        self._flushed_end = self.end_offset

    def _store_snapshot(self, checked: CheckedSnapshot, data: bytes) -> None:
        self._snapshots[checked.id] = data
        self._history.add_snapshot(StoredSnapshot.of(checked, len(data)))

    def _restart_at(self, offset: Offset) -> None:
        self._batches.clear()
        self._history.on_reset(offset)
        self._flushed_end = offset

    def _snapshot(self, snapshot_id: OffsetAndEpoch) -> bytes:
        try:
            return self._snapshots[snapshot_id]
        except KeyError:
            raise SnapshotNotFound(f"there is no snapshot {snapshot_id}") from None

    def _fetched_of(self, snapshot_id: OffsetAndEpoch) -> bytearray:
        if self._fetched is None or self._fetched[0] != snapshot_id:
            raise InvariantViolated(f"snapshot {snapshot_id} is not being fetched")
        return self._fetched[1]


class _MemorySnapshotWriter:
    """An in-memory implementation of `log_interface.SnapshotWriter`."""

    def __init__(self, log: MemoryLog, snapshot_id: OffsetAndEpoch) -> None:
        self._log = log
        self._id = snapshot_id
        self._checker = SnapshotChecker(snapshot_id)
        self._data: bytearray | None = bytearray()

    def append(self, batch: RecordBatch) -> None:
        if self._data is None:
            raise InvariantViolated("a batch for a snapshot that is finished")
        try:
            self._checker.add(batch)
        except BadSnapshot as error:
            raise InvariantViolated(f"snapshot {self._id} is malformed: {error}") from error
        self._data += batch.data

    def flush(self) -> None:
        """Does nothing, since a crash loses an unfinished snapshot anyway."""

    def finish(self) -> None:
        if self._data is None:
            raise InvariantViolated("a snapshot is finished once")
        try:
            checked = self._checker.finish()
        except BadSnapshot as error:
            raise InvariantViolated(f"snapshot {self._id} is malformed: {error}") from error
        self._log._store_snapshot(checked, bytes(self._data))
        self._data = None

    def abort(self) -> None:
        self._data = None
