"""A simulated broker: the real state machine, lifecycle and forwarder on a Raft observer.

This module replaces the tasks and sockets of `quorate.broker`.
"""

import random
from collections.abc import Callable, Sequence
from typing import Any

from quorate.broker import forwarding, lifecycle
from quorate.broker.forwarding import Controller, Forwarding
from quorate.broker.forwarding_channels import Ticket
from quorate.broker.lifecycle import BrokerLifecycle, LifecycleSettings
from quorate.broker.loader import Cause, Publication
from quorate.broker.state_machine import BrokerMachine
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Offset, OffsetAndEpoch, random_uuid
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.packed import PACKED_FORMAT
from quorate.metadata.protocol import brokers, envelope
from quorate.metadata.protocol.error_responses import error_response
from quorate.metadata.protocol.table import timeout_of
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.features import ELR_VERSION, LIGHTWEIGHT, SNAPSHOT_FORMAT
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.replica import Replica
from quorate.sim.images import ImageInvariants
from quorate.sim.network import CLUSTER_ID, FIRST_PORT
from quorate.sim.node import Exit, SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.payloads import EnvelopePayloads, ReadTopic, code_of, read_topic
from quorate.sim.wires import Connected, NoResponse, Respond, RpcConnections


class SimBroker(BrokerMachine):
    """The state machine of one incarnation of a broker."""

    def __init__(
        self,
        node: SimNode,
        options: WorldOptions,
        images: ImageInvariants,
        payloads: EnvelopePayloads,
        rpcs: RpcConnections,
        rng: random.Random,
    ) -> None:
        self._node, self._images, self._payloads, self._rpcs = node, images, payloads, rpcs
        self.incarnation_id = random_uuid(rng)
        directory_id = node.key.directory_id
        self._directories = () if directory_id is None else (directory_id,)
        super().__init__(publish=self._on_published, leader_changed=self._on_leader)
        self.lifecycle = BrokerLifecycle(
            LifecycleSettings(
                heartbeat_interval_ms=options.heartbeat_ms, session_timeout_ms=options.session_ms
            ),
            incarnation_id=self.incarnation_id,
            rng=random.Random(rng.getrandbits(64)),
        )
        self._forwarder = Forwarding()
        self._controller: Endpoint | None = None
        self._waiting: dict[Ticket, tuple[Any, Respond]] = {}
        self._events: list[lifecycle.Event] = [lifecycle.Started()]
        self._stepping = False
        self._recovered = False
        self._tickets = 0
        self.is_listening = not node.is_kafka
        """Whether its port is open. A Kafka broker opens it when it is first unfenced."""

    @property
    def applied(self) -> Offset:
        return self.loader.end

    # ---- Raft callbacks ----------------------------------------------------------------------------------

    def attach(self, replica: Replica) -> None:
        """Needs nothing of its replica."""

    def load_image(self, end: OffsetAndEpoch, image: MetadataImage) -> None:
        super().load_image(end, image)
        self._images.on_image(self._node.name, self.loader.image, self.loader.end)

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        super().on_committed(batches, high_watermark)
        if self.loader.published is None:
            self._images.on_image(self._node.name, self.loader.image, self.loader.end)

    def _on_leader(self, leader: LeaderAndEpoch) -> None:
        has_leader = leader.leader_id is not None and leader.endpoint is not None
        self._controller = leader.endpoint if has_leader else None
        if leader.leader_id is not None and leader.endpoint is not None:
            controller = Controller(leader.leader_id, leader.epoch, leader.endpoint)
            self._forward(forwarding.ControllerChanged(controller))
            self._step_lifecycle(lifecycle.ControllerChanged())
        else:
            self._forward(forwarding.ControllerChanged(None))

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        """Runs the timers that are due. A broker proposes no records."""
        if self._events:
            self._step_lifecycle(self._events.pop())
        deadline = self.lifecycle.next_deadline()
        if deadline is not None and deadline <= now_ms:
            self._step_lifecycle(lifecycle.TimePassed())
        deadline = self._forwarder.next_deadline()
        if deadline is not None and deadline <= now_ms:
            self._forward(forwarding.TimePassed())
        return ()

    def next_deadline(self) -> int | None:
        if self._events:
            return self._node.clock_ms
        deadlines = (self.lifecycle.next_deadline(), self._forwarder.next_deadline())
        return min((deadline for deadline in deadlines if deadline is not None), default=None)

    def stop(self) -> None:
        self._step_lifecycle(lifecycle.ShutdownRequested())

    # ---- publishing images -------------------------------------------------------------------------------

    def _on_published(self, publication: Publication) -> None:
        """Notifies the invariant checks, the forwarder and, last, the lifecycle."""
        self._images.on_published(self._node.name, self._node.incarnation, publication)
        self._forward(forwarding.ImagePublished(Offset(publication.image.offset)))
        own_registration = publication.image.cluster.brokers.get(self._node.id)
        registration = None
        if own_registration is not None:
            registration = lifecycle.SeenRegistration(
                own_registration.incarnation_id, own_registration.epoch, own_registration.fenced
            )
        self._step_lifecycle(lifecycle.Published(Offset(publication.image.offset), registration))
        if publication.cause is Cause.LOG and any(
            broker is not None and broker.is_stopping and broker_id != self._node.id
            for broker_id, broker in publication.changes.changed_brokers.items()
        ):
            self._step_lifecycle(lifecycle.OtherBrokerStopping())
        if not self._recovered:
            self._recovered = True
            self._step_lifecycle(lifecycle.RecoveryFinished())

    # ---- lifecycle ---------------------------------------------------------------------------------------

    def _step_lifecycle(self, event: lifecycle.Event) -> None:
        """Handles events in order. An event raised by an effect is queued behind the current one."""
        self._events.append(event)
        if self._stepping:
            return
        self._stepping = True
        while self._events and self._node.up:
            for effect in self.lifecycle.step(self._events.pop(0), self._node.clock_ms):
                self._execute(effect)
        self._stepping = False

    def _execute(self, effect: lifecycle.Effect) -> None:
        match effect:
            case lifecycle.SendRegistration():
                self._send_to_controller(effect.attempt, self._registration())
            case lifecycle.SendHeartbeat():
                heartbeat = brokers.BrokerHeartbeatRequest(
                    broker_id=self._node.id,
                    broker_epoch=effect.broker_epoch,
                    current_metadata_offset=effect.current_metadata_offset,
                    want_fence=effect.want_fence,
                    want_shut_down=effect.want_shut_down,
                )
                self._send_to_controller(effect.attempt, heartbeat)
            case lifecycle.Entered():
                self._node.note(f"is {effect.state.name}: {effect.why.value}")
            case lifecycle.ShutDown():
                self._node.note(f"ends: {effect.reason}")
                raise Exit
            case lifecycle.Note():
                self._node.note(effect.text)

    def _registration(self) -> brokers.BrokerRegistrationRequest:
        quorate_features = (
            brokers.Feature(name=LIGHTWEIGHT, min_supported_version=1, max_supported_version=1),
            brokers.Feature(
                name=SNAPSHOT_FORMAT, min_supported_version=0, max_supported_version=PACKED_FORMAT
            ),
        )
        listener = brokers.Listener(
            name="PLAINTEXT", host="host", port=FIRST_PORT + self._node.id, security_protocol=0
        )
        return brokers.BrokerRegistrationRequest(
            broker_id=self._node.id,
            cluster_id=CLUSTER_ID,
            incarnation_id=self.incarnation_id,
            features=(
                brokers.Feature(name=ELR_VERSION, min_supported_version=0, max_supported_version=1),
                brokers.Feature(name="metadata.version", min_supported_version=1, max_supported_version=25),
                *(() if self._node.is_kafka else quorate_features),
            ),
            listeners=(listener,) if self._node.options.has_early_fencing else (),
            log_dirs=self._directories,
        )

    def _send_to_controller(self, attempt: int, request: Any) -> None:
        def on_response(response: Any) -> None:
            if isinstance(response, NoResponse):
                self._step_lifecycle(lifecycle.RequestFailed(attempt, response.value))
            elif response.error_code is not ErrorCode.none:
                self._step_lifecycle(lifecycle.RequestFailed(attempt, "refused", response.error_code))
            else:
                if isinstance(response, brokers.BrokerHeartbeatResponse) and not response.is_fenced:
                    self.is_listening = True
                self._step_lifecycle(_accepted(attempt, response))

        if self._controller is None:
            self._step_lifecycle(lifecycle.RequestFailed(attempt, "no active controller is known"))
            return
        self._rpcs.ask(self._node, self._node.network.nodes[self._controller.port], request, on_response)

    # ---- client requests ---------------------------------------------------------------------------------

    def serve(self, request: Any, respond: Respond, connected: Connected) -> None:
        """Serves reads from the published image and forwards writes to the active controller."""
        if isinstance(request, ReadTopic):
            respond(read_topic(self.image, request))
            return
        self._tickets += 1
        ticket = Ticket(self._tickets)
        self._waiting[ticket] = (request, respond)
        now_ms = self._node.clock_ms
        wrapped = envelope.EnvelopeRequest(request_data=self._payloads.wrap(request), client_host_address=b"")
        unsent_timeout_ms = forwarding.unsent_timeout_ms(timeout_of(request))
        self._forward(
            forwarding.Submitted(
                ticket=ticket,
                envelope=wrapped,
                deadline_ms=now_ms + forwarding.FORWARD_TIMEOUT_MS,
                unsent_deadline_ms=now_ms + unsent_timeout_ms,
                is_read=False,
            )
        )

    def _forward(self, event: forwarding.Event) -> None:
        for effect in self._forwarder.step(event, self._node.clock_ms):
            match effect:
                case forwarding.Send():
                    target = self._node.network.nodes[effect.controller.endpoint.port]
                    self._rpcs.ask(
                        self._node, target, effect.envelope, self._response_handler(effect.attempt)
                    )
                case forwarding.Deliver():
                    request, respond = self._waiting.pop(effect.ticket)
                    response = self._payloads.open(effect.response_data)
                    if code_of(response) is ErrorCode.none:
                        self._images.on_acknowledged(self._node.name, self.image, request)
                    respond(response)
                case forwarding.Reject():
                    request, respond = self._waiting.pop(effect.ticket)
                    respond(error_response(request, effect.code, effect.message))

    def _response_handler(self, attempt: forwarding.Attempt) -> Callable[[Any], None]:
        def on_response(response: Any) -> None:
            match response:
                case NoResponse.NOT_WRITTEN:
                    self._forward(forwarding.Failed(attempt, forwarding.ForwardFailure.NOT_WRITTEN))
                case NoResponse.LOST:
                    self._forward(forwarding.Failed(attempt, forwarding.ForwardFailure.LOST))
                case _:
                    self._forward(forwarding.ResponseReceived(attempt, response))

        return on_response


def _accepted(attempt: int, response: Any) -> lifecycle.Event:
    if isinstance(response, brokers.BrokerRegistrationResponse):
        return lifecycle.Registered(attempt, response.broker_epoch)
    return lifecycle.HeartbeatAccepted(
        attempt=attempt,
        is_caught_up=response.is_caught_up,
        is_fenced=response.is_fenced,
        should_shut_down=response.should_shut_down,
    )
