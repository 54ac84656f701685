"""Asks other controllers for their settings, and remembers the last answer of each (shell).

A voter asks the other voters, and a standby asks Kafka's leader. A controller's file counts until its next start, which
shows in its registration. An answer stays while its controller is silent, and goes when that leaves the voters.
"""

import math
from collections.abc import Callable
from typing import Final, NamedTuple

import attrs
import structlog
import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.compared_settings import (
    OBSERVED_REPORT,
    ComparedSettings,
    NodeReport,
    Standing,
    described_texts,
    settings_request,
)
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, ReplicaKey
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import CallFailed, ClientSecurity, ConnectFailed, Connection, connect
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResult

_RETRY_INTERVAL_S: Final = 5.0
_DIFFERENT_INTERVAL_S: Final = 2.0
"""No controller can register while none is active, so a voter whose settings differ keeps asking."""

_log = structlog.get_logger("controller")


class Answer(NamedTuple):
    is_kafka: bool
    settings: ComparedSettings | None = None
    standing: Standing = Standing.OPEN
    is_denied: bool = False


@attrs.define(eq=False)
class _Peer:
    key: ReplicaKey
    answer: Answer | None = None
    occasion: object = None
    """The address, registration and leadership of the last question. A change calls for the next one."""
    is_asked_now: bool = False
    has_failed: bool = False
    ended_at: float = -math.inf
    asked_as_leader_of: Epoch | None = None


class PeerSettings:
    """At most one question to each controller is open."""

    def __init__(self, config: ControllerConfig, machine: ControllerMachine) -> None:
        self._config = config
        self._machine = machine
        self._peers: dict[ReplicaKey, _Peer] = {}

    @property
    def answers(self) -> dict[NodeId, Answer]:
        return {key.id: peer.answer for key, peer in self._peers.items() if peer.answer is not None}

    def settings(self) -> dict[int, ComparedSettings]:
        return {id: answer.settings for id, answer in self.answers.items() if answer.settings is not None}

    def has_asked_enough(self, *, differs: bool) -> bool:
        """Tells whether a majority agrees, all voters are known, or this leader has tried each since it won."""
        node = self._machine.node
        if not node.is_voter:
            return False
        if len(self.answers) + 1 >= (len(node.voters.last) if differs else node.voters.last.majority):
            return True
        epochs = {peer.asked_as_leader_of for peer in self._peers.values()}
        return epochs == {node.leader.epoch}

    def ask(
        self,
        nursery: trio.Nursery,
        login: ClientSecurity,
        on_end: Callable[[], None],
        *,
        is_decided: bool,
        differs: bool,
    ) -> None:
        """Starts the questions that are due. `on_end` is called after each."""
        node = self._machine.node
        if not node.is_voter and node.leader.leader_id is None:
            return  # an election must not make the findings of a standby come and go
        endpoints = self._endpoints()
        self._peers = {key: self._peers.get(key) or _Peer(key) for key in endpoints}
        led = node.leader.epoch if node.leads else None
        for key, peer in self._peers.items():
            registration = self._machine.image.cluster.controllers.get(key.id)
            occasion = (endpoints[key], registration, None if is_decided else node.leader)
            pause_s = _RETRY_INTERVAL_S if peer.has_failed else math.inf
            if differs:
                pause_s = _DIFFERENT_INTERVAL_S
            is_due = occasion != peer.occasion or trio.current_time() >= peer.ended_at + pause_s
            if is_due and not peer.is_asked_now:
                peer.occasion = occasion
                peer.is_asked_now = True
                nursery.start_soon(self._update, peer, endpoints[key], login, led, on_end)

    def _endpoints(self) -> dict[ReplicaKey, Endpoint | None]:
        node = self._machine.node
        voters = node.voters.last
        if node.is_voter:
            listener = self._config.controller_listener_names[0]
            others = [key for key in voters.keys.values() if key.id != self._config.node_id]
            return {key: voters.endpoint(key.id, listener) for key in others}
        image = self._machine.caught_up_image
        leader_id = node.leader.leader_id
        if image is None or leader_id is None or leader_id == self._config.node_id:
            return {}
        registered = image.cluster.registered_controllers.values()
        is_beside_kafka = node.voters.kraft_version == 0 or not all(one.is_quorate for one in registered)
        return {ReplicaKey(leader_id): node.leader.endpoint} if is_beside_kafka else {}

    async def _update(
        self,
        peer: _Peer,
        endpoint: Endpoint | None,
        login: ClientSecurity,
        led: Epoch | None,
        on_end: Callable[[], None],
    ) -> None:
        answer = None
        try:
            answer = (
                None if endpoint is None else await ask_controller(self._config, endpoint, peer.key, login)
            )
        finally:  # a fault here must not keep a leader undecided
            peer.is_asked_now = False
            peer.has_failed = answer is None
            peer.ended_at = trio.current_time()
            peer.asked_as_leader_of = led
        if answer is not None and (answer.settings is not None or peer.answer is None):
            peer.answer = answer
            if answer.is_denied:
                kind = "Kafka's" if answer.is_kafka else "Quorate's"
                _log.warning(
                    f"{kind} controller {peer.key.id} does not describe its settings to this controller, so they are "
                    "not compared",
                    what_to_do="allow this node DescribeConfigs on the cluster, or run `quorate quorum "
                    "check-controller` with --kafka-config",
                )
        on_end()


async def ask_controller(
    config: ControllerConfig, endpoint: Endpoint, key: ReplicaKey, login: ClientSecurity
) -> Answer | None:
    """Returns None if that controller does not answer there now."""
    try:
        connection = await connect(
            Address(endpoint.host, endpoint.port),
            timeout_ms=config.request_timeout_ms,
            client_id=f"controller-{config.node_id}",
            security=login,
        )
    except ConnectFailed:
        return None
    answer = None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(connection.run)
        if connection.replica is None or connection.replica.matches(key):
            answer = await _ask_on(config, connection, key.id)
        connection.close()
    return answer


async def _ask_on(config: ControllerConfig, connection: Connection, node_id: NodeId) -> Answer | None:
    is_kafka = connection.is_to_kafkas_controller
    if connection.version_of(DescribeConfigsRequest.api_key) is None:
        return Answer(is_kafka)
    request = settings_request(node_id, None if is_kafka else (OBSERVED_REPORT,))
    try:
        response = await connection.call(request, config.request_timeout_ms)
    except CallFailed:
        return None
    for result in response.results:
        if result.error_code is ErrorCode.none:
            return _described(node_id, result, is_kafka=is_kafka)
        if result.error_code is ErrorCode.cluster_authorization_failed:
            return Answer(is_kafka, is_denied=True)
    return None


def _described(node_id: NodeId, result: DescribeConfigsResult, *, is_kafka: bool) -> Answer:
    """Releases before 0.4.0 report nothing."""
    if is_kafka:
        return Answer(is_kafka, ComparedSettings.of(node_id, described_texts(result)))
    reports = [config.value for config in result.configs if config.name == OBSERVED_REPORT and config.value]
    if not reports:
        return Answer(is_kafka)
    report = NodeReport.parse(reports[0])
    return Answer(is_kafka, report.settings, report.standing)
