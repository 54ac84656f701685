"""The state machine of a controller's Raft node (shell).

It passes the node's events to `ActiveController.step` and executes the effects: answers go to the waiting calls,
publications to the followers of the committed image, a resignation to the node, a long request to a thread.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Protocol

import structlog

from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.events import (
    NOTHING,
    BecameActive,
    Committed,
    ControllerEffects,
    ControllerEvent,
    LeaderChanged,
    SnapshotLoaded,
    Submitted,
    Turn,
)
from quorate.controller.engine.requests import OutboundResponse, PendingRequest
from quorate.metadata.acls.hosts import unmatched_host_warnings
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.network.workers import Worker
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.raft.core.voters import VoterHistory
from quorate.metadata.raft.snapshot_writer import SnapshotSource
from quorate.metadata.records.batch import RecordBatch

_log = structlog.get_logger("controller")


class Node(Protocol):
    """The part of a RaftNode that a controller uses."""

    @property
    def voters(self) -> VoterHistory: ...

    @property
    def leader(self) -> LeaderAndEpoch: ...

    def now_ms(self) -> int: ...

    def request_turn(self) -> None: ...

    def resign(self, epoch: Epoch, reason: str) -> None: ...

    def confirm_read(self, tell: Callable[[bool], None]) -> None: ...


class ControllerMachine:
    """See the module's docstring. `node` must be set before the node runs; the two refer to each other."""

    node: Node

    def __init__(self, active: ActiveController, *, wall_ms: Callable[[], int]) -> None:
        self.active = active
        self._wall_ms = wall_ms
        self._moved: Callable[[], None] = lambda: None
        self._caught_up = False

    def follow(self, moved: Callable[[], None]) -> None:
        """`moved` is called when the committed image or the active controller changes."""
        self._moved = moved

    @property
    def image(self) -> MetadataImage:
        """The committed image."""
        return self.active.committed_image

    @property
    def caught_up_image(self) -> MetadataImage | None:
        """The committed image; None until it has first reached the high watermark. Before that it may have ACLs that
        were removed long ago."""
        return self.image if self._caught_up else None

    def submit(self, pending: PendingRequest) -> None:
        """Submits a request to the active controller; its token is the call that gets the response."""
        self._step(Submitted(pending), self.node.now_ms())
        self.node.request_turn()

    # ---- applier.StateMachine ------------------------------------------------------------------------

    def prepare(self, batch: RecordBatch) -> Iterator[None]:
        return self.active.prepare(batch)

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        self._step(Committed(tuple(batches)), self.node.now_ms())
        if not self._caught_up:
            self._caught_up = self.image.offset >= 0 and self.active.committed_end >= high_watermark
            if self._caught_up:
                for text in unmatched_host_warnings(self.image.acls.ids):
                    _log.warning(text)

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        load = SnapshotLoad(snapshot_id)
        yield from load.steps(batches)
        self.load_image(snapshot_id, load.image())

    def load_image(self, end: OffsetAndEpoch, image: MetadataImage) -> None:
        self._step(SnapshotLoaded(end, image), self.node.now_ms())

    def on_leader_change(self, leader: LeaderAndEpoch) -> None:
        self._step(LeaderChanged(leader), self.node.now_ms())
        self._moved()

    def on_claimed(self, epoch: Epoch, next_offset: Offset) -> None:
        self._step(BecameActive(epoch, next_offset), self.node.now_ms())
        self._moved()

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        return self._step(Turn(log_end, self._wall_ms(), self.node.voters), now_ms).append

    def next_deadline(self) -> int | None:
        return self.active.next_deadline()

    def snapshot_source(self) -> SnapshotSource | None:
        return None if self.active.transaction_open else SnapshotSource.of(self.image)

    # ---- effects -------------------------------------------------------------------------------------

    def _step(self, event: ControllerEvent, now_ms: int) -> ControllerEffects:
        effects = self.active.step(event, now_ms)
        if effects is NOTHING:
            return effects
        for fault in effects.faults:
            _log.error("unexpected error", operation=fault.what, exc_info=fault.error)
        for note in effects.notes:
            _log.info(note)
        for warning in effects.warnings:
            _log.warning(warning)
        if effects.resign is not None:
            self.node.resign(self.node.leader.epoch, effects.resign)
        if effects.publications:
            self._moved()
        if effects.run is not None:
            Worker.WRITES.submit(effects.run.run, lambda _: self.node.request_turn())
        for answer in effects.responses:
            if answer.unless_replaced is None:
                answer.token.respond(answer.response)
            else:
                self.node.confirm_read(partial(_tell, answer))
        return effects


def _tell(answer: OutboundResponse, leads: bool) -> None:
    answer.token.respond(answer.response if leads else answer.unless_replaced)
