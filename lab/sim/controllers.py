"""A simulated controller: the real `ActiveController` on a simulated node.

This module replaces the tasks and sockets of `quorate.controller`.
"""

import random
from collections.abc import Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from quorate.controller.config import ControllerConfig
from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.events import (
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
from quorate.controller.handlers.table import HANDLERS
from quorate.lab.sim.images import ImageLaws
from quorate.lab.sim.network import CLUSTER_ID
from quorate.lab.sim.options import WorldOptions
from quorate.lab.sim.parcels import Parcels, ReadTopic, read_topic
from quorate.lab.sim.wires import Connected, Reply
from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import FIRST_OFFSET, Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.writer import snapshot_records
from quorate.metadata.protocol import brokers, envelope
from quorate.metadata.protocol.error_responses import error_response
from quorate.metadata.protocol.table import holds_error
from quorate.metadata.raft.core.core import RaftCore
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.raft.snapshot_writer import SnapshotSource, snapshot_batches
from quorate.metadata.records.batch import RecordBatch

if TYPE_CHECKING:
    from quorate.lab.sim.node import SimNode

TIMEOUT_MS: Final = 30_000
HEARTBEAT_TIMEOUT_MS: Final = 1_000
WALL_CLOCKS_APART_MS: Final = 60_000


def controller_config(node_id: NodeId, options: WorldOptions) -> ControllerConfig:
    return ControllerConfig(
        node_id=node_id,
        controller_listener_names=("CONTROLLER",),
        bootstrap_servers=(),
        broker_session_timeout_ms=options.session_ms,
        max_idle_interval_ms=options.idle_ms,
    )


class SimController:
    """The state machine of one incarnation of a controller."""

    eager = False

    def __init__(
        self,
        node: "SimNode",
        config: ControllerConfig,
        images: ImageLaws,
        parcels: Parcels,
        rng: random.Random,
    ) -> None:
        self._node, self._images, self._parcels = node, images, parcels
        self._wall_offset_ms = rng.randint(0, WALL_CLOCKS_APART_MS)
        self._epoch = Epoch(0)
        self._end = FIRST_OFFSET
        core_rng = random.Random(rng.getrandbits(64))
        self.active = ActiveController(config=config, cluster_id=CLUSTER_ID, rng=core_rng)

    @property
    def image(self) -> MetadataImage:
        return self.active.committed_image

    @property
    def applied(self) -> Offset:
        return self._end

    # ---- Raft callbacks ----------------------------------------------------------------------------------

    def load(self, snapshot_id: OffsetAndEpoch, batches: Iterator[RecordBatch]) -> None:
        load = SnapshotLoad(snapshot_id)
        for _ in load.steps(batches):
            pass
        self._end = snapshot_id.offset
        self._step(SnapshotLoaded(snapshot_id, load.image()))
        self._images.on_image(self._node.name, self.image, self._end)

    def committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        self._end = batches[-1].end_offset
        self._step(Committed(tuple(batches)))
        self._images.on_image(self._node.name, self.image, self._end)

    def leader_changed(self, leader: LeaderAndEpoch) -> None:
        self._epoch = leader.epoch
        self._step(LeaderChanged(leader))

    def claimed(self, epoch: Epoch, next_offset: Offset) -> None:
        self._step(BecameActive(epoch, next_offset))

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        return self._step(Turn(log_end, now_ms + self._wall_offset_ms)).append

    def next_deadline(self) -> int | None:
        return self.active.next_deadline()

    def snapshot(self, core: RaftCore, wall_ms: int) -> tuple[OffsetAndEpoch, Iterator[RecordBatch]] | None:
        if self.active.transaction_open:
            return None
        return snapshot_of(core, self.image)

    def stop(self) -> None:
        """Does nothing: the Raft core transfers leadership."""

    def _step(self, event: ControllerEvent) -> ControllerEffects:
        effects = self.active.step(event, self._node.clock_ms)
        for fault in effects.faults:
            raise InvariantViolated(f"{self._node.name}, {fault.what}: {fault.error!r}") from fault.error
        for note in (*effects.notes, *effects.warnings):
            self._node.note(note)
        if effects.resign is not None:
            self._node.resign(self._epoch, effects.resign)
        for answer in effects.responses:
            if answer.unless_replaced is None:
                answer.token(answer.response)
            else:
                self._node.confirm_read(partial(_notify, answer))
        return effects

    # ---- requests ----------------------------------------------------------------------------------------

    def serve(self, request: Any, reply: Reply, connected: Connected) -> None:
        if isinstance(request, envelope.EnvelopeRequest):
            self.serve(self._parcels.open(request.request_data), self._into_envelope(reply), connected)
        elif isinstance(request, ReadTopic):
            self._read(request, reply)
        elif type(request) in HANDLERS:
            self._submit(request, reply, connected)
        else:
            raise InvariantViolated(f"{self._node.name} was asked {request}")

    def _read(self, request: ReadTopic, reply: Reply) -> None:
        """A leader confirms its leadership first. Other nodes answer from a possibly stale image."""
        if self._node.core.leads:
            self._node.confirm_read(lambda leads: reply(read_topic(self.image, request, confirmed=leads)))
        else:
            reply(read_topic(self.image, request))

    def _submit(self, request: Any, reply: Reply, connected: Connected) -> None:
        is_heartbeat = isinstance(request, brokers.BrokerHeartbeatRequest)
        if self._node.core.disk_low and not is_heartbeat:
            reply(error_response(request, ErrorCode.kafka_storage_error, "no room"))
            return
        timeout_ms = HEARTBEAT_TIMEOUT_MS if is_heartbeat else getattr(request, "timeout_ms", TIMEOUT_MS)
        deadline_ms = self._node.clock_ms + timeout_ms
        pending = PendingRequest(
            request=request, token=reply, deadline_ms=deadline_ms, api_version=99, connected=connected
        )
        self._step(Submitted(pending))

    def _into_envelope(self, reply: Reply) -> Reply:
        """Wraps the response. NOT_CONTROLLER goes on the envelope, so that the broker retries."""

        def put(response: Any) -> None:
            if holds_error(response, ErrorCode.not_controller):
                reply(envelope.EnvelopeResponse(error_code=ErrorCode.not_controller))
            else:
                reply(
                    envelope.EnvelopeResponse(
                        response_data=self._parcels.wrap(response), rests_on=self.image.offset
                    )
                )

        return put


def _notify(answer: OutboundResponse, leads: bool) -> None:
    answer.token(answer.response if leads else answer.unless_replaced)


def snapshot_of(core: RaftCore, image: MetadataImage) -> tuple[OffsetAndEpoch, Iterator[RecordBatch]] | None:
    """Encodes the image as snapshot batches with the production code."""
    at = image.provenance
    if at.offset < 0:
        return None
    point = OffsetAndEpoch(Offset(at.offset + 1), Epoch(at.epoch))
    return point, snapshot_batches(core, SnapshotSource(point, at.append_time_ms, snapshot_records(image)))
