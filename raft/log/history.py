"""Tracks a Raft log's start and end offsets, leader epochs, voter records and snapshots in memory (pure).

Both log implementations keep one, and recovery creates one. A log has the same summary before and after a restart.
Therefore epochs are reported as recovery can read them: an epoch that started before the log start is reported from the
log start, and a snapshot at or before the log start says which epoch ended there.
"""

from collections.abc import Iterable
from typing import Self

import attrs

from quorate.metadata.errors import InvariantViolated, check
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import KRaftVersionRecord, VotersRecord
from quorate.metadata.records.declare import Record
from quorate.raft.core.epochs import EpochHistory
from quorate.raft.core.log_interface import EpochStart, LogSummary, SnapshotUse
from quorate.raft.log.snapshot_format import CheckedSnapshot


@attrs.frozen
class StoredSnapshot:
    """The metadata of a complete snapshot that the log stores, including its KRaftVersion and Voters records."""

    id: OffsetAndEpoch
    control: tuple[Record, ...]
    byte_count: int
    time_ms: int
    """The wall-clock time of the snapshot's last record."""
    is_time_exact: bool

    @classmethod
    def of(cls, checked: CheckedSnapshot, byte_count: int) -> Self:
        return cls(
            checked.id,
            checked.control,
            byte_count,
            checked.last_contained_log_timestamp,
            checked.is_time_exact,
        )


def quorum_records(batch: RecordBatch) -> list[tuple[Offset, Record]]:
    """The KRaftVersion and Voters records of a control batch, with their offsets."""
    return [
        (Offset(batch.base_offset + index), record)
        for index, record in enumerate(batch.records())
        if isinstance(record, KRaftVersionRecord | VotersRecord)
    ]


class LogHistory:
    """A log's offsets, epochs, voters and snapshots, kept in memory.

    It is mutable, and one log owns it. Another thread may call only `add_snapshot` and `remove_snapshots`.
    """

    __slots__ = ("_control", "_epochs", "_snapshots", "_summary", "end_offset", "high_watermark", "start")

    def __init__(self) -> None:
        self.start = Offset(0)
        self.end_offset = Offset(0)
        self.high_watermark = Offset(0)
        self._epochs = EpochHistory()
        self._control: list[tuple[Offset, Record]] = []
        self._snapshots: tuple[StoredSnapshot, ...] = ()
        # Cached with its snapshots: a worker thread may add a snapshot, which makes it stale.
        self._summary: tuple[tuple[StoredSnapshot, ...], LogSummary] | None = None

    def copy(self) -> Self:
        clone = type(self)()
        clone.start = self.start
        clone.end_offset = self.end_offset
        clone.high_watermark = self.high_watermark
        clone._epochs = self._epochs
        clone._control = list(self._control)
        clone._snapshots = self._snapshots
        clone._summary = self._summary
        return clone

    @property
    def newest_snapshot(self) -> OffsetAndEpoch | None:
        snapshots = self._snapshots
        return snapshots[-1].id if snapshots else None

    @property
    def end_epoch(self) -> Epoch:
        if self.start < self.end_offset:
            return self._epochs.last_epoch
        newest = self.newest_snapshot
        return newest.epoch if newest else Epoch(0)

    @property
    def stored_snapshots(self) -> tuple[StoredSnapshot, ...]:
        return self._snapshots

    def snapshot_use(self) -> tuple[SnapshotUse, ...]:
        return tuple(
            SnapshotUse(snapshot.id, snapshot.byte_count, snapshot.time_ms, snapshot.is_time_exact)
            for snapshot in self._snapshots
        )

    def agrees_with(self, point: OffsetAndEpoch) -> bool:
        """Whether the readable log reaches `point`, and the record before it has that epoch.

        A log that starts exactly there has no such record; then its first epoch must not be older.
        """
        if not self.start <= point.offset <= self.end_offset:
            return False
        if point.offset > self.start:
            return self._epochs.epoch_before(point.offset) == point.epoch
        return self.start == self.end_offset or self._epochs.starts[0].epoch >= point.epoch

    def on_append(self, batch: RecordBatch) -> None:
        if batch.base_offset != self.end_offset:
            raise InvariantViolated(
                f"a batch at offset {batch.base_offset} does not continue a log that ends at {self.end_offset}"
            )
        if batch.epoch < self.end_epoch:
            raise InvariantViolated(
                f"a batch of epoch {batch.epoch} cannot follow one of epoch {self.end_epoch}"
            )
        self._epochs = self._epochs.with_append(batch.epoch, batch.base_offset, batch.append_time_ms)
        if batch.is_control:
            self._control.extend(quorum_records(batch))
        self.end_offset = batch.end_offset
        self._summary = None

    def on_commit(self, high_watermark: Offset) -> None:
        """Raises the high watermark. A restarted replica first reports a lower one, that of its snapshot."""
        if high_watermark > self.high_watermark:
            self.high_watermark = high_watermark
            self._summary = None

    def on_truncate(self, end: Offset) -> None:
        check(
            self.start <= end <= self.end_offset,
            f"a log from {self.start} to {self.end_offset} cannot end at {end}",
        )
        newest = self.newest_snapshot
        check(newest is None or newest.offset <= end, f"a log with snapshot {newest} cannot end at {end}")
        self._epochs = self._epochs.truncated_to(end)
        self._control = [entry for entry in self._control if entry[0] < end]
        self.end_offset = end
        self.high_watermark = min(self.high_watermark, end)
        self._summary = None

    def on_reset(self, offset: Offset) -> None:
        """Empties the log; it restarts at `offset`, where the newest snapshot ends."""
        self.start = self.end_offset = offset
        self.high_watermark = min(self.high_watermark, offset)
        self._epochs = EpochHistory()
        self._control = []
        self._summary = None

    def on_drop(self, start: Offset) -> None:
        """Moves the log start to `start`, and forgets the epochs and control records before it."""
        self.start = start
        self._epochs = self._epochs.from_start(start, self.end_offset)
        self._control = [entry for entry in self._control if entry[0] >= start]
        self._summary = None

    def add_snapshot(self, snapshot: StoredSnapshot) -> None:
        others = [other for other in self._snapshots if other.id != snapshot.id]
        self._snapshots = tuple(
            sorted((*others, snapshot), key=lambda entry: (entry.id.offset, entry.id.epoch))
        )

    def remove_snapshots(self, snapshot_ids: Iterable[OffsetAndEpoch]) -> None:
        unwanted = frozenset(snapshot_ids)
        self._snapshots = tuple(snapshot for snapshot in self._snapshots if snapshot.id not in unwanted)

    def summary(self) -> LogSummary:
        cached = self._summary
        snapshots = self._snapshots
        if cached is not None and cached[0] is snapshots:
            return cached[1]
        summary = LogSummary(
            start=self.start,
            end=OffsetAndEpoch(self.end_offset, self.end_epoch),
            epochs=self._all_epochs(snapshots),
            snapshots=tuple(snapshot.id for snapshot in snapshots),
            control=self._all_control(snapshots),
            high_watermark=self.high_watermark,
        )
        self._summary = (snapshots, summary)
        return summary

    def _all_epochs(self, snapshots: tuple[StoredSnapshot, ...]) -> tuple[EpochStart, ...]:
        """Adds, from snapshots at or before the log start, the epoch of the record before their end."""
        before = [
            EpochStart(snapshot.id.epoch, Offset(snapshot.id.offset - 1))
            for snapshot in snapshots
            if 0 < snapshot.id.offset <= self.start
        ]
        epoch_starts: list[EpochStart] = []
        for entry in (*before, *self._epochs.starts):
            if not epoch_starts or entry.epoch > epoch_starts[-1].epoch:
                epoch_starts.append(entry)
        return tuple(epoch_starts)

    def _all_control(self, snapshots: tuple[StoredSnapshot, ...]) -> tuple[tuple[Offset, Record], ...]:
        if not snapshots:
            return tuple(self._control)
        newest = snapshots[-1]
        inside = Offset(newest.id.offset - 1)
        later = [entry for entry in self._control if entry[0] >= newest.id.offset]
        return (*((inside, record) for record in newest.control), *later)
