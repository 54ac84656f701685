"""What a replica needs of the state that it replicates (pure). Raft knows nothing else of that state."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol

import attrs

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.raft.core.log_interface import nothing_more
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import EncodedRecords
from quorate.metadata.records.declare import Record


@attrs.frozen
class SnapshotSource:
    """The state at an offset of the log, as records. They are read in slices, while later records are applied."""

    snapshot_id: OffsetAndEpoch
    append_time_ms: int
    """Wall clock, of the last batch in the state."""
    records: Iterator[Record | EncodedRecords]
    close: Callable[[], None] = nothing_more
    """Called once, whether the records were read or not. A mutable state copies on write until then."""


class StateMachine(Protocol):
    """The user of the log. A turn of the replica calls all methods; they must not block."""

    def prepare(self, batch: RecordBatch) -> Iterator[None]:
        """Does the work of `on_committed` for the next batch ahead, without a visible change; yields between steps."""
        return iter(())

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        """These batches, contiguous with the previous ones, are committed. Control batches are among them.

        `high_watermark`: the highest that a leader has reported. It may lie beyond this replica's log.
        """
        ...

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        """Replaces the whole state; yields between slices. Until it is exhausted, `on_committed` and `on_active` are
        not called; all other methods may be. A newer snapshot may take its place before that."""
        ...

    def on_leader_change(self, leader: LeaderAndEpoch) -> None:
        """The leader or epoch changed. Only `on_active` announces this replica's own leadership."""
        ...

    def on_active(self, epoch: Epoch, next_offset: Offset) -> None:
        """This replica is the leader, a record of its epoch is committed, and all committed records are applied."""
        ...

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        """Batches to append, sealed for `log_end`. Called at the end of each turn; only the leader returns any."""
        ...

    def next_deadline(self) -> int | None:
        """When it needs a turn, even without events."""
        return None

    def snapshot_source(self) -> SnapshotSource | None:
        """The current state; None if there is none yet, or inside a transaction."""
        ...
