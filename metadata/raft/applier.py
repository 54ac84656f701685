"""Brings a node's state machine up to the high watermark: the image cache or a snapshot first, then the log (shell).

The work is done in slices of a few milliseconds, whatever the size of the image or of a batch.
"""

import gc
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, Protocol

import structlog

from quorate.metadata.errors import check
from quorate.metadata.ids import FIRST_OFFSET, LOG_START, Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.raft.core.core import RaftCore
from quorate.metadata.raft.core.log_interface import MAX_BATCHES_PER_READ, Log
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.raft.image_cache import ImageCache
from quorate.metadata.raft.snapshot_writer import SnapshotSchedule, SnapshotSource
from quorate.metadata.records.batch import RecordBatch

_BYTES_PER_READ: Final = 256 * 1024
_RECORDS_AT_ONCE: Final = 64
"""The state machine gets this many in one call, or one larger batch that it has prepared in steps."""
_SLICE_MS: Final = 2
"""How long a turn may apply committed records before the inbox is checked again."""

_log = structlog.get_logger("raft")


class StateMachine(Protocol):
    """The user of the log. The node's task calls all methods; they must not block."""

    def prepare(self, batch: RecordBatch) -> Iterator[None]:
        """Does the work of `on_committed` for the next batch ahead, without a visible change; yields between steps."""
        ...

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        """These batches, contiguous with the previous ones, are committed.

        `high_watermark`: the highest that a leader has reported. It may lie beyond this node's log.
        """
        ...

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        """Replaces the whole state; yields between slices. Until it is exhausted, `on_committed` and `on_claimed` are
        not called; all other methods may be."""
        ...

    def load_image(self, end: OffsetAndEpoch, image: MetadataImage) -> None:
        """Replaces the whole state by a committed image that ends there."""
        ...

    def on_leader_change(self, leader: LeaderAndEpoch) -> None:
        """The leader or epoch changed. Only `on_claimed` announces this node's own leadership."""
        ...

    def on_claimed(self, epoch: Epoch, next_offset: Offset) -> None:
        """This node is the leader, a record of its epoch is committed, and all committed records are applied."""
        ...

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        """Batches to append, sealed for `log_end`. Called at the end of each turn; only the leader returns any."""
        ...

    def next_deadline(self) -> int | None:
        """When it needs a turn, even without events."""
        ...

    def snapshot_source(self) -> SnapshotSource | None:
        """The current state; None if there is none yet, or inside a transaction."""
        ...


class Applier:
    """See the module's docstring."""

    def __init__(
        self,
        core: RaftCore,
        log: Log,
        machine: StateMachine,
        schedule: SnapshotSchedule,
        cache: ImageCache | None,
        now_ms: Callable[[], int],
    ) -> None:
        self.applied = FIRST_OFFSET
        """The offset after the last applied record."""
        self.committed: Offset | None = None
        """The high watermark; the node sets it."""
        self._core = core
        self._log = log
        self._machine = machine
        self._schedule = schedule
        self._now_ms = now_ms
        self._loading: Iterator[None] | None = self._load_at_start(cache)
        self._loading_end = self.snapshot_end
        self._applying: Iterator[None] | None = None

    @property
    def is_loading(self) -> bool:
        """Whether the image cache or a snapshot is not loaded completely yet."""
        return self._loading is not None

    @property
    def is_current(self) -> bool:
        return self.applied == self.committed and self._loading is None

    @property
    def snapshot_end(self) -> Offset:
        """Of the newest snapshot."""
        return (self._core.log.newest_snapshot or LOG_START).offset

    def run_slice(self) -> bool:
        """True if more is left."""
        if self.applied == self.committed and self._loading is None:
            return False
        until = self._now_ms() + _SLICE_MS
        start = self._core.log.start
        if self.applied < start and self._loading_end < start:
            newest = self._core.log.newest_snapshot
            check(newest is not None, "the log starts after the applied offset, and there is no snapshot")
            if newest is not None:
                self._loading = self._load(newest)
        if self._loading is not None:
            for _ in self._loading:
                if self._now_ms() >= until:
                    gc.freeze()
                    return True
            self._loading = None
            self.applied = self._loading_end
            if self.applied:  # the loaded state is permanent: full garbage collections must not traverse it
                gc.freeze()
        target = self.committed
        while target is not None and self.applied < target:
            if self._applying is None:
                batches = self._log.read(self.applied, target, _BYTES_PER_READ, MAX_BATCHES_PER_READ)
                self._applying = self._apply(batches)
            for _ in self._applying:
                if self.applied < target and self._now_ms() >= until:
                    return True
            self._applying = None
        return False

    def _load_at_start(self, cache: ImageCache | None) -> Iterator[None]:
        cached = None if cache is None else (yield from cache.load(self._core.log))
        if cached is not None:
            self._loading_end = Offset(cached.image.offset + 1)
            end = OffsetAndEpoch(self._loading_end, Epoch(cached.image.provenance.epoch))
            self._machine.load_image(end, cached.image)
            self._schedule.applied(cached.bytes_since(self.snapshot_end))
            _log.info(f"has loaded its image cache, which ends at {end}", node=self._core.id)
        elif (newest := self._core.log.newest_snapshot) is not None:
            yield from self._load(newest)

    def _load(self, snapshot_id: OffsetAndEpoch) -> Iterator[None]:
        self._applying, self._loading_end = None, snapshot_id.offset
        return self._machine.load_snapshot(snapshot_id, self._log.snapshot_records(snapshot_id))

    def _apply(self, batches: Sequence[RecordBatch]) -> Iterator[None]:
        for group in _in_groups(batches):
            if group[0].record_count > _RECORDS_AT_ONCE:
                yield from self._machine.prepare(group[0])
            self.applied = group[-1].end_offset
            high_watermark = max(self.committed or self.applied, self._core.leader_high_watermark)
            self._machine.on_committed(group, high_watermark)  # first: requests wait for it
            self._schedule.applied(sum([len(batch.data) for batch in group]))
            yield


def _in_groups(batches: Sequence[RecordBatch]) -> Iterator[Sequence[RecordBatch]]:
    """Consecutive batches with at most `_RECORDS_AT_ONCE` records; a larger batch is alone."""
    first = 0
    for at in range(1, len(batches)):
        if batches[at].end_offset - batches[first].base_offset > _RECORDS_AT_ONCE:
            yield batches[first:at]
            first = at
    yield batches[first:]
