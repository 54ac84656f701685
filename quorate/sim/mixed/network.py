"""Simulates the Raft network between Quorate and Apache Kafka nodes. It imitates Kafka's protocol differences, such
as missing pre-vote support, and converts the messages that a simulated Kafka node sends or receives.

Such a message loses Quorate's extra fields, and its batches travel in Kafka's record format. The responses of
Quorate nodes pass through the same functions as on a real connection.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.raft import service
from quorate.raft.core import messages
from quorate.raft.core.effects import SendRequest
from quorate.raft.core.events import PeerFailure, ResponseReceived, Token
from quorate.raft.core.messages import LeaderAndEpoch, Request, Response
from quorate.server.kafka_brokers.fetch import (
    KafkaBatches,
    fetched_to_kafka,
    in_kafka_format,
    snapshot_to_kafka,
)
from quorate.server.kafka_controllers.dialect import KafkaDialect, wrapped_batches
from quorate.sim.mixed.controllers import MixedController
from quorate.sim.mixed.safety_checks import check_harmless, check_names_endpoints
from quorate.sim.network import LISTENER, Call, Network
from quorate.sim.node import SimNode

_QUORATE_ONLY_FIELDS: Final[dict[type, tuple[str, ...]]] = {
    messages.VoteRequest: ("endpoint", "history_id", "participants"),
    messages.BeginQuorumEpochRequest: ("new_endpoint", "leader_directory_id", "history_id", "participants"),
    messages.BeginQuorumEpochResponse: (
        "new_endpoint_works",
        "replaying",
        "receiving",
        "short_of_space",
        "unfit",
        "recently_stalled",
    ),
    messages.EndQuorumEpochRequest: ("history_id", "is_handover", "is_inconclusive"),
    messages.FetchRequest: (
        "history_id",
        "accepted_by",
        "last_append_ms",
        "objects",
        "read_round",
        "is_static_voter",
    ),
    messages.FetchResponse: ("recovery_id", "history_id", "began_ms", "read_round", "is_participant"),
    messages.UpdateVoterRequest: ("history_id",),
    messages.VersionsResponse: ("replica", "incarnation_id", "leader"),
}
_DIALECT: Final = KafkaDialect(lambda: True)
_FOR_OPERATORS: Final = (messages.VersionsResponse, messages.AddVoterResponse, messages.RemoveVoterResponse)
"""The responses that cannot crash Kafka's Raft client, whatever they contain."""


class MixedNetwork(Network):
    """A network that converts messages to and from Kafka nodes. Those between Quorate nodes are unchanged."""

    def request(self, source: SimNode, message: SendRequest) -> None:
        request = message.request
        if _is_pre_vote(request) and _lacks_pre_vote(source):
            # Such a node becomes a candidate without a pre-vote. To simulate that, it gets a local response.
            leader = LeaderAndEpoch(source.core.election.epoch)
            response = messages.VoteResponse(leader=leader, granted=not _is_removed(source))
            source.replica.after(0, partial(source.deliver, ResponseReceived(message.correlation, response)))
            return
        target = self.nodes.get(message.peer.endpoint.port)
        if source.is_kafka or (target is not None and target.is_kafka):
            request = _without_quorate_fields(request)
        if target is not None and target.is_kafka:
            check_names_endpoints(source.name, target.id, request)
        if source.is_kafka and isinstance(request, messages.UpdateVoterRequest):
            request = attrs.evolve(request, is_from_kafka=True)
        super().request(source, attrs.evolve(message, request=request))

    def _delivery_failure(self, call: Call) -> PeerFailure | None:
        target = call.target
        if not _sender_accepts_target(call):
            return PeerFailure.WRONG_REPLICA
        if _is_pre_vote(call.request) and _lacks_pre_vote(target):
            target.marks["pre-vote is unsupported"] += 1
            return PeerFailure.UNSUPPORTED
        is_fetch = isinstance(call.request, messages.FetchRequest | messages.FetchSnapshotRequest)
        if is_fetch and call.source.is_kafka and isinstance(target.machine, MixedController):
            return None if target.machine.admit_fetch(call.source.key) else PeerFailure.RESET
        return None

    def ask(self, target: SimNode, request: Request, callback: Callable[[Response], None]) -> None:
        """Delivers a local request.

        A Quorate controller checks an AddVoter request before Raft does, as in its server.
        """
        pass_on = partial(super().ask, target, request, callback)
        machine = target.machine
        if not isinstance(request, messages.AddVoterRequest) or not isinstance(machine, MixedController):
            pass_on()
            return

        def decide() -> None:
            rejection = None if target.is_kafka else machine.on_add_voter(request.voter, request.timeout_ms)
            if rejection is None:
                pass_on()
                return
            target.marks["voter of Kafka has to wait"] += 1
            leader = target.core.leader_and_epoch
            callback(
                messages.AddVoterResponse(leader=leader, error=rejection.code, message=rejection.message)
            )

        target.when_running(decide)

    def respond(self, token: Token, response: Response | None) -> None:
        call = self.calls.get(token)
        if call is not None and response is not None:
            if call.target.is_kafka:
                response = _from_kafka(call, _without_quorate_fields(response))
            elif call.source.is_kafka:
                response = _to_kafka(call, _without_quorate_fields(response))
        super().respond(token, response)


def _sender_accepts_target(call: Call) -> bool:
    """Whether the sender accepts the process that listens at the address.

    Kafka nodes neither report nor check an identity. They guess no address, and get no request at a guessed one.
    """
    peer = call.peer
    if peer is None:
        return True
    if call.source.is_kafka:
        return not peer.is_guess
    if call.target.is_kafka:
        return not peer.is_guess and peer.accepts(None)
    return peer.accepts(call.target.key)


def _is_pre_vote(request: Request) -> bool:
    return isinstance(request, messages.VoteRequest) and request.pre_vote


def _lacks_pre_vote(node: SimNode) -> bool:
    return node.is_kafka and not node.options.kafka_has_pre_vote


def _is_removed(node: SimNode) -> bool:
    """Whether the node is a voter neither in its own log nor in the committed log.

    A Kafka voter never stands for election once its log has the record that removes it. The Quorate core that simulates
    it still does, until it learns that the record is committed (`is_electable`). The simulation allows that only while
    the quorum may need this voter to elect a leader.
    """
    return not node.core.is_voter and not node.is_voter


def _without_quorate_fields[Message](message: Message) -> Message:
    old: Any = message
    fields = attrs.fields_dict(type(old))
    changes = {name: fields[name].default for name in _QUORATE_ONLY_FIELDS.get(type(old), ())}
    if "leader" in fields:
        changes.setdefault("leader", attrs.evolve(old.leader, directory_id=None))
    new: Message = attrs.evolve(old, **changes)
    return new


def _to_kafka(call: Call, response: Response) -> Response:
    """Converts a core's response as Quorate's server does for a Kafka node, and checks that it is harmless."""
    request = call.request
    if isinstance(response, _FOR_OPERATORS):
        return response
    if isinstance(request, messages.FetchRequest) and isinstance(response, messages.FetchResponse):
        sent = _DIALECT.response_from_wire(fetched_to_kafka(response, request, KafkaBatches()), LISTENER)
    elif isinstance(response, messages.FetchSnapshotResponse):
        sent = _DIALECT.response_from_wire(snapshot_to_kafka(response, call.source.id), LISTENER)
    else:
        sent = service.harmless_to_kafka(request, response)
    check_harmless(call.target.name, call.source.id, sent)
    return sent


def _from_kafka(call: Call, response: Response) -> Response:
    """Converts a response's batches to Kafka's record format. A Kafka leader sends observers uncommitted ones too.

    Here only controllers get uncommitted batches. A simulated broker runs the Raft code of a lightweight broker,
    which treats every fetched record as committed. That is why a real mixed quorum rejects lightweight brokers.
    """
    request = call.request
    if not isinstance(request, messages.FetchRequest) or not isinstance(response, messages.FetchResponse):
        return response
    batches = response.batches
    core = call.target.core
    continues_log = (
        response.error is ErrorCode.none and response.diverging is None and response.snapshot_id is None
    )
    is_observed = (
        core.leads and request.epoch == core.election.epoch and not core.voters.contains(request.replica)
    )
    log = call.target.disk.log
    has_more = log.start <= request.offset < log.end_offset
    if continues_log and is_observed and has_more and not call.source.is_broker:
        batches = tuple(log.read(request.offset, log.end_offset, request.max_bytes))
        call.target.marks["observer gets uncommitted records"] += batches[-1].end_offset > (
            core.high_watermark or 0
        )
    return attrs.evolve(response, batches=tuple(wrapped_batches(b"".join(map(in_kafka_format, batches)))))
