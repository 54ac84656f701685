"""Applies the committed Raft log to a state machine, after loading a snapshot if one is needed (pure).

The work is done in slices of a few milliseconds, whatever the size of the state or of a batch.
"""

from collections.abc import Callable, Iterator, Sequence

from quorate.metadata.errors import CannotReplay, check
from quorate.metadata.ids import FIRST_OFFSET, LOG_START, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.log_interface import Log
from quorate.raft.core.state import CoreState
from quorate.raft.limits import ReplicaLimits
from quorate.raft.snapshot_writer import SnapshotSchedule
from quorate.raft.state_machine import StateMachine


class Applier:
    """Applies the committed log to a state machine in time slices, and tracks the applied offset."""

    def __init__(
        self,
        core: CoreState,
        log: Log,
        machine: StateMachine,
        schedule: SnapshotSchedule,
        limits: ReplicaLimits,
        now_ms: Callable[[], int],
        *,
        on_loaded_slice: Callable[[], None] = lambda: None,
    ) -> None:
        """`on_loaded_slice` is called after each slice of loading."""
        self.applied = FIRST_OFFSET
        """The offset after the last applied record."""
        self.committed: Offset | None = None
        """The high watermark; the replica sets it."""
        self.halted_by: CannotReplay | None = None
        """The replay error that has halted this observer, if any. Its state stays as it was before that record."""
        self._core = core
        self._log = log
        self._machine = machine
        self._schedule = schedule
        self._limits = limits
        self._now_ms = now_ms
        self._on_loaded_slice = on_loaded_slice
        self._loading: Iterator[None] | None = self._load_at_start()
        self._loading_end = self.snapshot_end
        self._applying: Iterator[None] | None = None
        self._has_only_snapshot = False
        """Whether the state machine has loaded a snapshot and has received no call since."""

    @property
    def is_loading(self) -> bool:
        """Whether a snapshot is not loaded completely yet."""
        return self._loading is not None

    @property
    def is_current(self) -> bool:
        return self.applied == self.committed and self._loading is None

    @property
    def snapshot_end(self) -> Offset:
        """The end offset of the newest snapshot."""
        return (self._core.log.newest_snapshot or LOG_START).offset

    def run_slice(self) -> bool:
        """Loads or applies records for one time slice. Returns whether work remains.

        Raises:
            CannotReplay: a record cannot be replayed, and this replica is a voter or cannot work without its state.
        """
        if self.applied == self.committed and self._loading is None:
            if self._has_only_snapshot:
                self._report_current_snapshot()
            return False
        if self.halted_by is None:
            try:
                return self._apply_slice()
            except CannotReplay as error:
                self.halted_by = error
        if self._core.is_voter or not self._limits.observer_outlives_replay:
            raise self.halted_by
        return False

    def _apply_slice(self) -> bool:
        limits = self._limits
        until = self._now_ms() + limits.apply_ms
        start = self._core.log.start
        if self.applied < start and self._loading_end < start:
            newest = self._core.log.newest_snapshot
            check(newest is not None, "the log starts after the applied offset, and there is no snapshot")
            if newest is not None:
                self._loading = self._load(newest)
        if self._loading is not None:
            for _ in self._loading:
                if self._now_ms() >= until:
                    self._on_loaded_slice()
                    return True
            self._end_loading()
        target = self.committed
        while target is not None and self.applied < target:
            if self._applying is None:
                batches = self._log.read(self.applied, target, limits.bytes_per_read, limits.batches_per_read)
                self._applying = self._apply(batches)
            for _ in self._applying:
                if self.applied < target and self._now_ms() >= until:
                    return True
            self._applying = None
        return False

    def _end_loading(self) -> None:
        self._loading = None
        self.applied = self._loading_end
        if not self.applied:
            return
        self._on_loaded_slice()
        self._has_only_snapshot = True
        self._report_current_snapshot()

    def _report_current_snapshot(self) -> None:
        """Tells the state machine that its snapshot is up to date, if the leader's high watermark confirms that.

        `committed` alone is not enough: it starts at the end of the local snapshot, however old that is.
        """
        if self.applied == self.committed == self._core.leader_high_watermark:
            self._has_only_snapshot = False
            self._machine.on_snapshot_current()

    def _high_watermark(self) -> Offset:
        """Returns the highest known high watermark, which may lie beyond this replica's log."""
        return max(self.committed or self.applied, self._core.leader_high_watermark)

    def _load_at_start(self) -> Iterator[None]:
        if (newest := self._core.log.newest_snapshot) is not None:
            yield from self._load(newest)

    def _load(self, snapshot_id: OffsetAndEpoch) -> Iterator[None]:
        self._applying, self._loading_end = None, snapshot_id.offset
        return self._machine.load_snapshot(snapshot_id, self._log.snapshot_records(snapshot_id))

    def _apply(self, batches: Sequence[RecordBatch]) -> Iterator[None]:
        self._has_only_snapshot = False
        at_once = self._limits.records_at_once
        for group in _in_groups(batches, at_once):
            if group[0].record_count > at_once:
                yield from self._machine.prepare(group[0])
            self.applied = group[-1].end_offset
            try:
                self._machine.on_committed(group, self._high_watermark())  # first: requests wait for it
            except CannotReplay:
                self.applied = group[0].base_offset
                raise
            self._schedule.applied(sum([len(batch.data) for batch in group]))
            yield


def _in_groups(batches: Sequence[RecordBatch], max_records: int) -> Iterator[Sequence[RecordBatch]]:
    """Yields groups of consecutive batches with at most `max_records` records. A larger batch is its own group."""
    first = 0
    for at in range(1, len(batches)):
        if batches[at].end_offset - batches[first].base_offset > max_records:
            yield batches[first:at]
            first = at
    yield batches[first:]
