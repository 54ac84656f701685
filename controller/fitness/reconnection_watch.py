"""Collects the brokers' handshakes and the voters' certificates, and reports what `reconnection` concludes (shell)."""

from collections.abc import Iterator
from typing import NamedTuple

from quorate.controller.config import ControllerConfig
from quorate.controller.findings import HealthProblem
from quorate.controller.fitness import reconnection, refused_stores
from quorate.controller.fitness.broker_connections import BrokerConnections
from quorate.controller.fitness.established_cas import EstablishedCas
from quorate.controller.fitness.reconnection import BrokerHandshake, Evidence
from quorate.controller.mixed.peer_watch import MixedQuorumWatch
from quorate.controller.state_machine import ControllerMachine
from quorate.network.certificate_reports import CertificateReport, Handshake
from quorate.raft.replica import Replica


class _Start(NamedTuple):
    """The CA that a broker has accepted while it was still fenced."""

    broker_epoch: int
    ca: str


class ReconnectionWatch:
    """Does nothing on a controller without TLS. A follower reports only that its leader gives no evidence."""

    def __init__(
        self,
        config: ControllerConfig,
        machine: ControllerMachine,
        node: Replica,
        mixed: MixedQuorumWatch,
        connections: BrokerConnections,
    ) -> None:
        self._voter_listener = config.controller_listener_names[0]
        self._machine = machine
        self._node = node
        self._mixed = mixed
        self._connections = connections
        self._established = EstablishedCas()
        self._starts: dict[int, _Start] = {}
        """The registered brokers that have started during this leadership."""

    def on_heartbeat(self, broker_id: int, handshake: Handshake | None) -> None:
        broker = self._machine.image.cluster.broker(broker_id)
        if handshake is None or broker is None or not broker.fenced:
            return
        start = self._starts.get(broker_id)
        if start is None or start.broker_epoch != broker.epoch:
            self._starts[broker_id] = _Start(broker.epoch, handshake.ca)

    def update(self) -> None:
        """Takes note of the voters' latest reports, and of this controller's CAs that all brokers have accepted."""
        own, node = self._mixed.certificates(), self._node
        if not own.listeners:
            return
        registered = self._machine.image.cluster.brokers if node.leads else {}
        self._starts = {id: start for id, start in self._starts.items() if id in registered}
        if node.is_voter:
            answers = self._mixed.peers.answers
            self._established.update(self._voters(), {id: answers[id].certificates for id in answers})
        current = frozenset(listener.current.ca for listener in own.listeners.values())
        tried = self._mixed.tried_cas & current
        if node.leads and tried != current and not self._unconnected_brokers():
            accepted = {broker.handshake.ca for broker in self._handshakes()}
            tried |= accepted if accepted <= current else frozenset()
        self._mixed.tried_cas = tried

    def findings(self) -> Iterator[HealthProblem]:
        own, node, peers = self._mixed.certificates(), self._node, self._mixed.peers
        if not own.listeners:
            return
        if node.leads:
            evidence = self._evidence(own)
            yield from reconnection.findings(evidence, node.wall_ms() / 1000)
            yield from refused_stores.findings(evidence.reports)
        for id, answer in sorted(peers.answers.items()):
            is_relevant = id in self._voters() if node.leads else id == node.leader.leader_id
            if is_relevant and not answer.certificates.digest and not peers.lacks_certificates_of(id):
                yield reconnection.without_report(id, is_kafka=answer.is_kafka)

    def _evidence(self, own: CertificateReport) -> Evidence:
        peers, voters = self._mixed.peers, self._voters()
        unchecked = {*filter(peers.lacks_certificates_of, voters)}
        reports = {
            int(id): answer.certificates for id, answer in peers.answers.items() if id in voters - unchecked
        }
        return Evidence(
            leader_id=self._node.id,
            voters=voters,
            reports=reports | {self._node.id: own},
            voter_listener=self._voter_listener,
            handshakes=self._handshakes(),
            established=self._established.pairs(),
            refusals=peers.refusals(),
            unchecked_voters=unchecked,
            unconnected_brokers=self._unconnected_brokers(),
        )

    def _voters(self) -> frozenset[int]:
        return frozenset(self._node.voters.last.ids)

    def _handshakes(self) -> list[BrokerHandshake]:
        brokers, handshakes = self._machine.image.cluster.brokers, list[BrokerHandshake]()
        for id, connection in self._connections.of_unfenced_brokers():
            if (handshake := connection.handshake) is None:
                continue
            if brokers[id].is_lightweight:  # it may have reloaded its certificate since the handshake
                handshake = handshake._replace(client=None)
            start = self._starts.get(id)
            handshakes.append(BrokerHandshake(id, connection.listener_name, handshake, start and start.ca))
        return handshakes

    def _unconnected_brokers(self) -> set[int]:
        brokers = self._machine.image.cluster.brokers.values()
        unfenced: set[int] = {broker.id for broker in brokers if not broker.fenced}
        return unfenced - {id for id, _ in self._connections.of_unfenced_brokers()}
