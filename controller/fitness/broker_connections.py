"""Records the connections on which the brokers reach the leader, and reports the brokers that do not fetch (shell).

A Kafka broker has separate clients for heartbeats and for fetches of the metadata log. One can fail while the other
works, for example because Kafka reloads the certificates of only the first. Such a broker stays unfenced, but learns of
no change in the cluster.
"""

from collections.abc import Callable, Iterator
from typing import Final

import attrs

from quorate.controller.findings import HealthProblem
from quorate.controller.state_machine import ControllerMachine
from quorate.controller.wording import listed, one_line
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.network.call import Call
from quorate.network.certificate_reports import Handshake
from quorate.raft.node import RaftNode
from quorate.server.conditions import Condition, ConditionKind

NO_FETCH_MS: Final = 6_000
"""It is two heartbeats shorter than the metadata lag at which `cluster health` suspects a disk."""
_MAX_FAILURES_SHOWN: Final = 3
_MAX_CONDITIONS: Final = 1_000
"""The conditions of all findings must fit into one string of DescribeQuorum."""


@attrs.frozen(eq=False)
class BrokerConnection:
    """The latest connection of one of a broker's clients. The same object stands for it until it is replaced."""

    host: str
    listener_name: str
    handshake: Handshake | None
    is_open: Callable[[], bool]

    @classmethod
    def of(cls, call: Call, known: BrokerConnection | None) -> BrokerConnection:
        if known is not None and known.is_open == call.connected:
            return known
        return cls(call.client_host, call.listener_name, call.handshake, call.connected)


@attrs.define
class _Broker:
    heartbeats: BrokerConnection | None = None
    fetches: BrokerConnection | None = None
    last_heartbeat_ms: int = 0
    metadata_offset: int = -1
    unconnected_since_ms: int | None = None
    """Since when its heartbeats have found no open connection for fetches, and have shown the same offset."""


@attrs.define
class _Failure:
    text: str = ""
    at_ms: int = -1


class BrokerConnections:
    """Has entries only for registered brokers, from authorized requests, and while this controller leads."""

    def __init__(self, machine: ControllerMachine, node: RaftNode) -> None:
        self._machine = machine
        self._node = node
        self._brokers: dict[NodeId, _Broker] = {}
        self._failures: dict[str, _Failure] = {}
        """The last failure from each address that sends heartbeats."""

    def on_heartbeat(self, request: BrokerHeartbeatRequest, call: Call) -> None:
        if (broker := self._entry(request.broker_id)) is None:
            return
        broker.heartbeats = BrokerConnection.of(call, broker.heartbeats)
        broker.last_heartbeat_ms = self._node.now_ms()
        if call.client_host not in self._failures:
            self._failures[call.client_host] = _Failure()
        registration = self._machine.image.cluster.brokers.get(NodeId(request.broker_id))
        # A fenced broker may be starting, and one in ZooKeeper mode needs no log.
        must_fetch = registration and not registration.fenced and not registration.is_migrating_zk_broker
        # A broker whose disk hangs stops fetching too, but it keeps its connection.
        is_connected = broker.fetches is not None and broker.fetches.is_open()
        if is_connected or not must_fetch:
            broker.unconnected_since_ms = None
        elif broker.unconnected_since_ms is None or request.current_metadata_offset > broker.metadata_offset:
            broker.unconnected_since_ms = broker.last_heartbeat_ms
        broker.metadata_offset = request.current_metadata_offset

    def on_fetch(self, replica_id: int, call: Call) -> None:
        """Records a fetch of the log or of a snapshot."""
        if (broker := self._entry(replica_id)) is not None:
            broker.fetches = BrokerConnection.of(call, broker.fetches)
            broker.unconnected_since_ms = None

    def on_client_error(self, host: str, why: str) -> None:
        """Records a failed handshake, authentication or request. Anybody at that address can cause one, so it is only
        shown, and decides nothing.
        """
        if (failure := self._failures.get(host)) is not None:
            failure.text, failure.at_ms = one_line(why), self._node.now_ms()

    def update(self) -> None:
        """Forgets the brokers that are no longer registered, and all of them after the leadership has ended."""
        registered = self._machine.image.cluster.brokers if self._node.leads else {}
        self._brokers = {id: broker for id, broker in self._brokers.items() if id in registered}
        hosts = {broker.heartbeats.host for broker in self._brokers.values() if broker.heartbeats}
        self._failures = {host: failure for host, failure in self._failures.items() if host in hosts}

    def of_unfenced_brokers(self) -> Iterator[tuple[NodeId, BrokerConnection]]:
        """Yields the connections for heartbeats and for fetches, with the broker's id. They may have closed since."""
        for id, broker in self._unfenced():
            for connection in (broker.heartbeats, broker.fetches):
                if connection is not None:
                    yield id, connection

    def findings(self) -> Iterator[HealthProblem]:
        failures: dict[int, str] = {}
        for id, broker in self._unfenced():
            since_ms = broker.unconnected_since_ms
            if (
                broker.heartbeats
                and since_ms is not None
                and broker.last_heartbeat_ms - since_ms >= NO_FETCH_MS
            ):
                failure = self._failures[broker.heartbeats.host]
                failures[id] = failure.text if failure.at_ms >= since_ms else ""
        if failures:
            yield _no_fetch(self._node.id, dict(sorted(failures.items())))

    def _entry(self, broker_id: int) -> _Broker | None:
        broker = self._brokers.get(NodeId(broker_id))
        if broker is None and self._node.leads and broker_id in self._machine.image.cluster.brokers:
            broker = self._brokers[NodeId(broker_id)] = _Broker()
        return broker

    def _unfenced(self) -> Iterator[tuple[NodeId, _Broker]]:
        registered = self._machine.image.cluster.brokers if self._node.leads else {}
        for id, broker in self._brokers.items():
            if id in registered and not registered[id].fenced:
                yield id, broker


def _no_fetch(leader_id: int, failures: dict[int, str]) -> HealthProblem:
    """Describes the brokers that do not fetch. `failures` has the last failure from each one's address, if any."""
    ids = [*failures]
    brokers_by_failure: dict[str, list[int]] = {}
    for id in filter(failures.get, ids):
        brokers_by_failure.setdefault(failures[id], []).append(id)
    subject = (
        f"Broker {ids[0]} sends heartbeats, but does"
        if len(ids) == 1
        else (f"Brokers {listed(ids)} send heartbeats, but do")
    )
    return HealthProblem(
        "no fetch",
        f"{subject} not fetch the metadata log from controller {leader_id}. Look for the error in the broker's log. "
        "After a change of certificates, restart a Kafka broker, because its fetches keep the old ones.",
        is_outage=True,
        for_administrators="".join(
            f" The last failure from the address of broker {listed(brokers)}: {failure.rstrip('.')}."
            for failure, brokers in [*brokers_by_failure.items()][:_MAX_FAILURES_SHOWN]
        ),
        conditions=tuple(Condition(ConditionKind.NO_FETCH, id) for id in ids[:_MAX_CONDITIONS]),
    )
