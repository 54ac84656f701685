"""Probes this voter's changed addresses, and tells Raft which endpoints to publish in the voter set (shell)."""

from collections.abc import Iterator, Sequence
from typing import Final

import trio

from quorate.controller.findings import HealthProblem
from quorate.controller.fitness import probes
from quorate.controller.fitness.drift import Drift
from quorate.controller.fitness.entry import OwnEntry
from quorate.controller.mixed.peer_settings import PeerSettings
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.ids import Endpoint
from quorate.network.connection import ClientSecurity
from quorate.network.listener import Listener
from quorate.raft.core.events import EndpointsApproved, Fitness
from quorate.raft.node import RaftNode
from quorate.server.voter_kinds import registered_as_kafka

_PROBE_INTERVAL_S: Final = 1.0
_DEAD_INTERVAL_S: Final = 10.0


class EntryWatch:
    """Applies the rules of `OwnEntry` to the running node."""

    def __init__(self, machine: ControllerMachine, node: RaftNode, peers: PeerSettings) -> None:
        self._machine = machine
        self._node = node
        self._peers = peers
        self._entry = OwnEntry(node.config.endpoints)
        self._approved = node.config.endpoints

    def on_contacted_by_kafka(self) -> None:
        """Marks the logged address as working, even if this host cannot reach it: Kafka voters connect only to that
        address.
        """
        logged = self._node.voters.last.endpoint(self._node.id, self._node.config.listener)
        if logged is not None:
            self._entry.on_endpoint_probed(logged, is_reached=True)

    def approve_endpoints(self, drift: Drift, fitness: Fitness) -> None:
        """Passes the approved endpoints to Raft. None are approved while this voter declines leadership and has
        conflicting listeners.
        """
        codes = {conflict.code for conflict in drift.conflicts}
        is_doubtful = fitness is not Fitness.FIT and not codes.isdisjoint(
            ("listener-name", "security-protocol")
        )
        if self._node.is_voter and len(self._node.voters.last) == 1:
            approved = self._entry.advertised
        elif is_doubtful or not self._node.is_voter or self._machine.caught_up_image is None:
            approved = ()
        else:
            approved = self._entry.approved(
                self._logged_endpoints(), self._may_be_in_use, is_mixed=self._is_mixed()
            )
        if approved != self._approved:
            self._approved = approved
            self._node.submit(EndpointsApproved(approved))

    def withheld(self) -> dict[Endpoint, Endpoint]:
        """Returns the advertised addresses that stay out of the log, each with the one that the log keeps."""
        return self._entry.withheld(self._logged_endpoints(), is_mixed=self._is_mixed())

    def findings(self) -> Iterator[HealthProblem]:
        remedy = (
            "Give advertised.listeners and controller.quorum.voters the same address."
            if self._node.voters.is_static
            else "Correct its advertised.listeners. If they are right and this lasts, "
            "remove the voter and add it again."
        )
        for new, old in self.withheld().items():
            yield HealthProblem(
                new,
                f"Controller {self._node.id} keeps {old} as its address among the voters, because no other host has "
                f"reached it at the advertised {new}. {remedy}",
            )

    async def run(self, client_security: ClientSecurity, listeners: Sequence[Listener]) -> None:
        """Probes the untested addresses until cancelled."""
        config = self._node.config
        by_name = {listener.name: listener for listener in listeners}
        while True:
            endpoints = self._entry.endpoints_to_probe(self._logged_endpoints(), is_mixed=self._is_mixed())
            for endpoint in endpoints:
                if endpoint.name == config.listener:
                    is_reached = await probes.leads_to_process(
                        endpoint, config.incarnation_id, client_security, config.request_timeout_ms
                    )
                else:
                    is_reached = await probes.leads_to_listener(
                        endpoint, by_name[endpoint.name], config.request_timeout_ms
                    )
                self._entry.on_endpoint_probed(endpoint, is_reached=is_reached)
            are_dead = bool(endpoints) and all(map(self._entry.is_dead, endpoints))
            await trio.sleep(_DEAD_INTERVAL_S if are_dead else _PROBE_INTERVAL_S)

    def _logged_endpoints(self) -> Sequence[Endpoint]:
        voters = self._node.voters.last
        return voters.voters[self._node.id].endpoints if self._node.is_voter and len(voters) > 1 else ()

    def _is_mixed(self) -> bool:
        """Whether another voter is a Kafka controller. A voter's response overrides its registration, which may be
        its predecessor's. In a static quorum, no leader tests addresses either.
        """
        if self._node.voters.is_static:
            return True
        kafka_voters = registered_as_kafka(self._machine.image.cluster, self._node.voters.last)
        kinds = dict.fromkeys(kafka_voters, True) | {
            id: response.is_kafka for id, response in self._peers.answers.items()
        }
        return any(is_kafka for id, is_kafka in kinds.items() if id != self._node.id)

    def _may_be_in_use(self, listener: str) -> bool:
        settings = self._peers.settings()
        others = [id for id in self._node.voters.last.ids if id != self._node.id]
        return any(id not in settings or listener in settings[id].listeners for id in others)
