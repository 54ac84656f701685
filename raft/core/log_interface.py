"""Defines the storage interface of the Raft log and its snapshots, with its result types and errors.

Two implementations share one contract suite (`tests/contracts`): `memory.MemoryLog`, which can simulate a crash and
then loses unflushed data, and `segments.SegmentedLog` on files. All methods are synchronous. Only `flush` may be called
from a worker thread; it may run while the owner appends, never while it truncates.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final, Protocol

import attrs

from quorate.metadata.errors import StorageFailed as StorageFailed
from quorate.metadata.ids import FIRST_OFFSET, Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.declare import Record
from quorate.raft.core.damage import KnownDamage

ANY_COUNT: Final = 2**63
MAX_BATCHES_PER_READ: Final = 1_000
"""The batch limit of a read on the event loop. Each batch has a cost, and a megabyte may have ten thousand."""


class SnapshotNotFound(LookupError):
    """There is no complete snapshot with this id."""


@attrs.frozen
class EpochStart:
    """The first offset written in an epoch."""

    epoch: Epoch
    offset: Offset
    time_ms: int | None = attrs.field(default=None, eq=False, repr=False)
    """The append time of the batch there; None if it is deleted."""


@attrs.frozen
class LogSummary:
    """The result of recovery: all that the core knows of the log, which it never reads itself.

    Invariant: start ≤ end; epochs and offsets in `epochs` increase strictly; so does `snapshots`;
    start > 0 implies a snapshot that ends at or after `start`.
    """

    start: Offset
    """The first offset that can be read."""
    end: OffsetAndEpoch
    """Log end offset, with the epoch of the last record (of the newest snapshot if no record follows it)."""
    epochs: tuple[EpochStart, ...]
    """The start of each epoch, back to `start` or the oldest snapshot."""
    snapshots: tuple[OffsetAndEpoch, ...]
    """Ids of the complete snapshots, oldest first, including the bootstrap snapshot 0-0 if there is one."""
    control: tuple[tuple[Offset, Record], ...]
    """KRaftVersion and Voters records: those of the newest snapshot (at its end offset - 1), then the log's."""
    high_watermark: Offset = attrs.field(default=FIRST_OFFSET, eq=False)
    """A lower bound of the committed end. Comparisons ignore it, because a restart may lower it."""


@attrs.frozen
class SnapshotUse:
    """The disk usage of a snapshot. `time_ms`: wall clock, of its last record."""

    id: OffsetAndEpoch
    byte_count: int
    time_ms: int
    is_time_exact: bool = False
    """Whether `time_ms` is the append time of its last batch (`snapshot_format`)."""


@attrs.frozen
class LogPart:
    """The smallest part of the log that can be deleted: a segment, for a log on files."""

    end: Offset
    byte_count: int


@attrs.frozen(kw_only=True)
class LogUse:
    """The disk usage of log and snapshots, oldest first: the input of retention."""

    start: Offset
    parts: tuple[LogPart, ...]
    snapshots: tuple[SnapshotUse, ...]

    @property
    def byte_count(self) -> int:
        return sum(stored.byte_count for stored in self.parts) + sum(
            stored.byte_count for stored in self.snapshots
        )


class SnapshotWriter(Protocol):
    """Writes a snapshot to a temporary file. The caller supplies all batches, header first, footer last."""

    def append(self, batch: RecordBatch) -> None:
        """Adds a batch; offsets are those of the snapshot and start at 0."""
        ...

    def flush(self) -> None:
        """Flushes the batches so far, so that little is left for `finish`. Runs in a worker thread."""
        ...

    def finish(self) -> None:
        """Completes the snapshot: flushes and renames the file, then flushes the directory. Runs in a worker
        thread.
        """
        ...

    def abort(self) -> None:
        """Removes the temporary file. Harmless after `finish`."""
        ...


def no_callback() -> None:
    """The callback for callers that only wait for `flush` to return."""


class Log(Protocol):
    """The metadata log of one node, with its snapshots."""

    damage: KnownDamage

    def summary(self) -> LogSummary:
        """Returns the log's current offsets, epochs and snapshots, which reflect every earlier call."""
        ...

    def append(self, batches: Sequence[RecordBatch], flushed_to: Offset) -> None:
        """Appends batches that start exactly at the log end offset. The next `flush` makes them durable.

        flushed_to: the end offset known to be durable; written before each batch as a lower bound.
        """
        ...

    def flush(self, durable: Callable[[], None] = no_callback) -> None:
        """Makes everything durable that was appended before the call. Runs in a worker thread.

        `durable` is called as soon as it is; the rest of the call only serves the next start.

        Raises:
            StorageFailed: a failed fsync. Never retried: the pages may be marked clean.
        """
        ...

    def mark_committed(self, high_watermark: Offset) -> None:
        """Notes that the records below this offset are committed. The next flush of new batches stores that."""
        ...

    def truncate_to(self, end: Offset) -> None:
        """Removes every batch at or after `end`, durably. `end` must be a batch boundary."""
        ...

    def read(
        self, start: Offset, end: Offset, max_bytes: int, max_batches: int = ANY_COUNT
    ) -> list[RecordBatch]:
        """Reads whole batches below `end`, from the one that contains `start`: at least one, then as many as fit.

        Replicas fetch from a batch boundary. Other offsets return the whole batch, as in Kafka: an unusual Fetch must
        not crash the leader.

        Raises:
            ValueError: no batch contains `start`.
            DamagedRecords: that batch is damaged on disk, which is also noted in `damage`.
        """
        ...

    def new_snapshot(self, snapshot_id: OffsetAndEpoch) -> SnapshotWriter:
        """Starts a snapshot by this node; it does not exist before its `finish`."""
        ...

    def read_snapshot_chunk(
        self, snapshot_id: OffsetAndEpoch, position: int, max_bytes: int
    ) -> tuple[int, bytes]:
        """Returns the size of the whole snapshot, and its bytes at `position`.

        Raises:
            SnapshotNotFound: there is no such snapshot, or it is damaged, which is then noted in `damage`.
            ValueError: the position is negative or not inside the snapshot.
        """
        ...

    def snapshot_records(self, snapshot_id: OffsetAndEpoch) -> Iterable[RecordBatch]:
        """The batches of a snapshot including header and footer, each validated.

        Raises:
            SnapshotNotFound: there is no such snapshot.
        """
        ...

    def write_snapshot_chunk(self, snapshot_id: OffsetAndEpoch, position: int, data: bytes) -> None:
        """Appends to a snapshot that is being fetched; position 0 restarts it."""
        ...

    def install_snapshot(self, snapshot_id: OffsetAndEpoch) -> None:
        """Validates the fetched snapshot, makes it durable under its name, and restarts the log at its end.

        Raises:
            CorruptBatch: the fetched bytes are not a snapshot; they are removed, the log is unchanged.
        """
        ...

    def drop_prefix(self, start: Offset, snapshots: Sequence[OffsetAndEpoch]) -> None:
        """Deletes these snapshots, and segments entirely below `start`."""
        ...

    def set_aside_damaged(self) -> None:
        """Sets aside the files that recovery has left out because of damage. The newest snapshot must have loaded."""
        ...

    def use(self) -> LogUse:
        """The disk usage, in bytes."""
        ...

    def free_bytes(self) -> int:
        """Free disk space for this directory."""
        ...

    def close(self) -> None: ...
