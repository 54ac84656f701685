"""A simulated controller: the real `ControllerMachine` on a simulated node.

This module replaces the tasks and sockets of `quorate.controller`.
"""

import random
import uuid
from collections.abc import Callable, Sequence
from typing import Any, Final

import attrs

from quorate.controller.config import ControllerConfig
from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.limits import EngineLimits
from quorate.controller.engine.long_request import LongRequest
from quorate.controller.engine.requests import PendingRequest
from quorate.controller.handlers.table import HANDLERS
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.errors import ErrorCode, InvariantViolated, check
from quorate.metadata.ids import FIRST_OFFSET, Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import brokers, envelope
from quorate.metadata.protocol.error_responses import error_response
from quorate.metadata.protocol.table import has_error, timeout_of
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import BatchLimit
from quorate.metadata.records.features import supported_ranges
from quorate.raft.replica import Replica
from quorate.server.image_machine import SNAPSHOT_FORMATS
from quorate.server.startup import registered_features
from quorate.sim.images import ImageInvariants
from quorate.sim.network import CLUSTER_ID
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.payloads import EnvelopePayloads, Pipelined, ReadTopic, as_received, read_topic
from quorate.sim.wires import Connected, Respond

TIMEOUT_MS: Final = 30_000
HEARTBEAT_TIMEOUT_MS: Final = 1_000
CLIENT_HOST: Final = "192.0.2.1"
WALL_CLOCKS_APART_MS: Final = 60_000
_NEWEST_VERSION: Final = 99


def controller_config(node_id: NodeId, options: WorldOptions) -> ControllerConfig:
    return ControllerConfig(
        node_id=node_id,
        controller_listener_names=("CONTROLLER",),
        bootstrap_servers=(),
        broker_session_timeout_ms=options.session_ms,
        max_idle_interval_ms=options.idle_ms,
    )


@attrs.frozen
class _Call:
    """The token of a request."""

    respond: Respond


@attrs.frozen
class _TraceLogger:
    """A logger that writes a controller's log lines to the trace. An unexpected error fails the seed."""

    node: SimNode

    def info(self, event: str) -> None:
        self.node.marks["a broker's partitions are changed in slices"] += event.startswith("move the leaders")
        self.node.note(event)

    warning = info

    def error(self, event: str, *, operation: str, exc_info: BaseException) -> None:
        raise InvariantViolated(f"{self.node.name}, {operation}: {exc_info!r}") from exc_info


class SimController(ControllerMachine):
    """The state machine of one incarnation of a controller. Each of its images is checked."""

    engine_class: type[ActiveController] = ActiveController

    def __init__(
        self,
        node: SimNode,
        config: ControllerConfig,
        images: ImageInvariants,
        payloads: EnvelopePayloads,
        rng: random.Random,
    ) -> None:
        self._node, self._images, self._payloads, self._rng = node, images, payloads, rng
        wall_offset_ms = rng.randint(0, WALL_CLOCKS_APART_MS)
        active = self.engine_class(
            config=config,
            cluster_id=CLUSTER_ID,
            rng=random.Random(rng.getrandbits(64)),
            has_worker=True,
            limits=_engine_limits(node.options),
        )
        super().__init__(active, wall_ms=lambda: node.clock_ms + wall_offset_ms, log=_TraceLogger(node))
        self.applied = FIRST_OFFSET
        self.authorize_heartbeat: Callable[[int], bool] = lambda broker_id: True

    def attach(self, replica: Replica) -> None:
        self.node = replica

    def on_active(self, epoch: Epoch, next_offset: Offset) -> None:
        super().on_active(epoch, next_offset)
        self._node.replica.after(0, self._register_voters)

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        if self._node.core.handover.move is not None and self._node.replica.is_draining:
            is_settled = self.active.active_epoch is None or self.active.is_settled
            check(is_settled, f"{self._node.name} hands over on request while it is changing partitions")
        return super().take_turn(log_end, now_ms)

    def _register_voters(self) -> None:
        """Registers the voters, in place of each controller's own task."""
        for voter in sorted(set(self.node.voters.last.ids) - set(self.image.cluster.controllers)):
            request = brokers.ControllerRegistrationRequest(
                controller_id=voter,
                incarnation_id=uuid.UUID(int=1_000 + voter),
                zk_migration_ready=False,
                listeners=(),
                features=registered_features((*supported_ranges(), SNAPSHOT_FORMATS)),
            )
            self._submit(request, lambda _: None, lambda: True)

    def load_image(self, end: OffsetAndEpoch, image: MetadataImage) -> None:
        super().load_image(end, image)
        self._on_applied(end.offset)

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        super().on_committed(batches, high_watermark)
        self._on_applied(batches[-1].end_offset)

    def _on_applied(self, end: Offset) -> None:
        self.applied = end
        self._images.on_image(self._node.name, self.image, end)

    def run_in_worker(self, request: LongRequest) -> None:
        def run() -> None:
            request.run()
            self.node.request_turn()

        self._node.marks["request runs in a worker"] += 1
        self._node.replica.after(self._rng.choice([0, 1, 5, 50]), run)

    def stop(self) -> None:
        """Does nothing: the Raft core transfers leadership."""

    # ---- requests ----------------------------------------------------------------------------------------

    def serve(self, request: Any, respond: Respond, connected: Connected) -> None:
        if isinstance(request, envelope.EnvelopeRequest):
            self.serve(self._payloads.open(request.request_data), self._into_envelope(respond), connected)
        elif isinstance(request, ReadTopic):
            self._read(request, respond)
        elif isinstance(request, brokers.BrokerHeartbeatRequest) and self._denies(request):
            respond(error_response(request, ErrorCode.cluster_authorization_failed, None))
        elif isinstance(request, Pipelined):
            for earlier in request.requests[:-1]:
                self.serve(earlier, lambda _: None, connected)
            self.serve(request.requests[-1], respond, connected)
        elif type(request) in HANDLERS:
            self._submit(request, respond, connected)
        else:
            raise InvariantViolated(f"{self._node.name} received an unexpected request: {request}")

    def _denies(self, heartbeat: brokers.BrokerHeartbeatRequest) -> bool:
        return self.active.active_epoch is not None and not self.authorize_heartbeat(heartbeat.broker_id)

    def _read(self, request: ReadTopic, respond: Respond) -> None:
        """Serves a read. A leader confirms its leadership first; other nodes use a possibly stale image."""
        if self._node.replica.leads:
            self.node.confirm_read(lambda leads: respond(read_topic(self.image, request, confirmed=leads)))
        else:
            respond(read_topic(self.image, request))

    def _submit(self, request: Any, respond: Respond, connected: Connected) -> None:
        is_heartbeat = isinstance(request, brokers.BrokerHeartbeatRequest)
        timeout_ms = HEARTBEAT_TIMEOUT_MS if is_heartbeat else timeout_of(request) or TIMEOUT_MS
        deadline_ms = self._node.clock_ms + timeout_ms
        size_bytes = 0
        if isinstance(request, brokers.AlterPartitionRequest):  # its handler reads the bytes
            request, size_bytes = as_received(request, _NEWEST_VERSION)
        pending = PendingRequest(
            request=request,
            token=_Call(respond),
            deadline_ms=deadline_ms,
            api_version=_NEWEST_VERSION,
            client_host=CLIENT_HOST,
            direct=is_heartbeat or isinstance(request, brokers.BrokerRegistrationRequest),
            connected=connected,
            size_bytes=size_bytes,
        )
        self.submit(pending)

    def _into_envelope(self, respond: Respond) -> Respond:
        """Wraps the response. NOT_CONTROLLER goes on the envelope, so that the broker retries."""

        def put(response: Any) -> None:
            if has_error(response, ErrorCode.not_controller):
                respond(envelope.EnvelopeResponse(error_code=ErrorCode.not_controller))
            else:
                respond(
                    envelope.EnvelopeResponse(
                        response_data=self._payloads.wrap(response), required_offset=self.image.offset
                    )
                )

        return put


def _engine_limits(options: WorldOptions) -> EngineLimits:
    if not options.small_batches:
        return EngineLimits()
    return EngineLimits(
        operations_per_turn=2,
        records_per_turn=3,
        partitions_per_slice=options.partitions_per_slice,
        long_cost=options.long_request_cost,
        large_isr_bytes=90,  # a change to an ISR of three is large
        record_group=BatchLimit(2, 2_000),
        batch_records=2,
    )
