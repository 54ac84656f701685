"""Simulates controllers whose configurations differ, for example in `super.users` or the authorizer.

Each voter gets random settings and requests its peers' settings over the simulated network. It then runs the
production logic that decides whether a voter with conflicting settings declines the quorum's leadership, or hands
it over because brokers do not reach it. This module replaces the tasks and sockets of
`quorate.controller.fitness.watch`.
"""

import functools
import random
import uuid
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

from quorate.controller.config import LEADS_WHEN_UNFIT, ControllerConfig
from quorate.controller.engine.events import BootstrapRead
from quorate.controller.fitness.preference import LeaderPreference
from quorate.controller.mixed.compared_settings import (
    AUTHORIZER,
    SUPER_USERS,
    ComparedSettings,
    NodeReport,
)
from quorate.controller.mixed.peer_settings import SettingsQuery, SettingsReply
from quorate.controller.mixed.peer_watch import MixedQuorumWatch
from quorate.metadata.ids import Epoch, NodeId
from quorate.metadata.records import AccessControlEntryRecord
from quorate.metadata.records.features import ELR_SINCE, format_records
from quorate.raft.core.messages import VoteRequest
from quorate.raft.messages_codec import request_to_wire
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.config.files import parse_properties
from quorate.server.observations import NODE_REPORT
from quorate.sim.controllers import SimController
from quorate.sim.network import CLUSTER_ID
from quorate.sim.node import SimNode
from quorate.sim.simulation import Simulation
from quorate.sim.wires import Connected, Respond

Settings = Mapping[str, str]

_CHOICES: Final = {
    SUPER_USERS: ("User:node", "User:node;User:ops", "User:node;User:ops;User:backup", "User:node;User:app"),
    AUTHORIZER: (STANDARD_AUTHORIZER, ""),
    "allow.everyone.if.no.acl.found": ("false", "true"),
    "default.replication.factor": ("1", "2", "3"),
    "delete.topic.enable": ("false", "true"),
    LEADS_WHEN_UNFIT: ("false", "false", "false", "true"),
}
_FIXED: Final = {
    "process.roles": "controller",
    "controller.listener.names": "CONTROLLER",
    "listeners": "CONTROLLER://host:9093",
    "controller.quorum.bootstrap.servers": "host:9093",
    "metadata.log.dir": "/data",
}
_ACL: Final = AccessControlEntryRecord(
    id=uuid.UUID(int=1_000),
    resource_type=2,
    resource_name="orders",
    pattern_type=3,
    principal="User:app",
    host="*",
    operation=3,
    permission_type=3,
)
_UPDATE_EVERY_MS: Final = 500
_REQUEST_TIMEOUT_MS: Final = 2_000


class Configurations:
    """The configuration of each voter. A change takes effect when that voter next starts."""

    def __init__(self, world: Simulation) -> None:
        self._world = world
        self._rng = random.Random(f"configurations {world.seed}")
        self.has_acls = self._rng.random() < 0.5
        self.voters = [node for node in world.nodes if node.is_voter]
        common = {key: values[0] for key, values in _CHOICES.items()}
        self.settings: dict[NodeId, Settings] = {
            node.id: common | (self.random_change() if self._rng.random() < 0.5 else {})
            for node in self.voters
        }
        self.denying: set[NodeId] = set()
        """The voters that deny the brokers' heartbeats from their next start, for a reason that no peer can see."""
        self.processes: dict[NodeId, ConfiguredProcess] = {}
        for node in self.voters:
            node.on_start = self._on_start

    def random_change(self) -> dict[str, str]:
        keys = self._rng.sample(list(_CHOICES), self._rng.randint(1, 3))
        return {key: self._rng.choice(_CHOICES[key]) for key in keys}

    def _on_start(self, node: SimNode) -> None:
        assert isinstance(node.machine, SimController)
        if self.has_acls:
            node.machine.active.step(BootstrapRead((*format_records(ELR_SINCE, {}), _ACL)), 0)
        settings = {**self.settings[node.id], "broker.session.timeout.ms": str(node.options.session_ms)}
        self.processes[node.id] = ConfiguredProcess(
            node,
            node.machine,
            settings,
            self._request_settings,
            self._probe_brokers,
            denies_brokers=node.id in self.denying,
        )

    def _probe_brokers(self, source: SimNode) -> dict[int, bool]:
        """Returns whether each broker runs, except for those at which a probe would time out."""
        cut = self._world.network.cut
        return {
            broker.id: broker.up
            for broker in self._world.brokers
            if not broker.paused and cut.isdisjoint([(source.id, broker.id), (broker.id, source.id)])
        }

    def _request_settings(self, source: SimNode, question: SettingsQuery, respond: Respond) -> None:
        target = self.processes.get(question.key.id)
        if target is not None:
            self._world.rpcs.ask(source, target, question, respond)


class ConfiguredProcess:
    """One incarnation of a voter. It reports its settings to peers and, unless it is a Kafka voter, requests
    theirs.
    """

    def __init__(
        self,
        node: SimNode,
        machine: SimController,
        settings: Settings,
        ask: Callable[[SimNode, SettingsQuery, Respond], None],
        probe_brokers: Callable[[SimNode], Mapping[int, bool]],
        *,
        denies_brokers: bool,
    ) -> None:
        self._machine, self._probe_brokers, self._denies_brokers = machine, probe_brokers, denies_brokers
        self._node, self._request_settings = node, ask
        self.id, self.incarnation, self.act = node.id, node.incarnation, node.act
        properties = {**_FIXED, "node.id": node.id, **settings}
        self.config = _parsed("".join(f"{key}={value}\n" for key, value in properties.items()))
        self._mixed = MixedQuorumWatch(self.config, machine, is_recovered=False)
        self.settings: ComparedSettings = attrs.evolve(self._mixed.settings, is_kafka=node.is_kafka)
        self.preference = LeaderPreference(self.config, machine, node.replica, self._mixed)
        machine.authorize_heartbeat = self._authorize_heartbeat
        if not node.is_kafka:
            self._update()

    @property
    def up(self) -> bool:
        return self._node.incarnation == self.incarnation

    def serve(self, request: Any, respond: Respond, connected: Connected) -> None:
        if self._node.is_kafka:
            respond(SettingsReply(is_kafka=True, settings=self.settings))
        else:
            report = NodeReport.parse(NODE_REPORT.read(self._mixed.observed()))
            respond(SettingsReply(is_kafka=False, settings=report.settings, is_yielding=report.is_yielding))

    def deny_vote(self, candidate: SimNode) -> None:
        """Denies a Vote request that a client without any ACL has sent in the name of a voter."""
        node = self._node
        request = VoteRequest(
            epoch=Epoch(0), candidate=candidate.key, voter=node.key, last=node.core.log.end, pre_vote=False
        )
        self._mixed.denied.on_denied(request_to_wire(request, CLUSTER_ID), "User:stranger", "10.0.0.1")
        self._mixed.update()

    def _authorize_heartbeat(self, broker_id: int) -> bool:
        if not self._denies_brokers:
            self.preference.lockouts.on_heartbeat(broker_id, self._machine.image.cluster)
        return not self._denies_brokers

    def _update(self) -> None:
        for question in self._mixed.peers.take_due_questions():
            end = functools.partial(self._on_response, question)
            self._request_settings(self._node, question, end)
            self._node.replica.after(_REQUEST_TIMEOUT_MS, functools.partial(end, None))
        if suspects := {broker.id for broker in self.preference.check_lockouts()}:
            is_running = {id: runs for id, runs in self._probe_brokers(self._node).items() if id in suspects}
            self.preference.on_probed(self._node.replica.leader.epoch, is_running)
        self.preference.update()
        self._node.replica.after(_UPDATE_EVERY_MS, self._update)

    def _on_response(self, question: SettingsQuery, response: object) -> None:
        if question.ended_ms is None:
            self._mixed.peers.on_answer(question, response if isinstance(response, SettingsReply) else None)
            self.preference.update()


@functools.lru_cache(maxsize=1_000)
def _parsed(properties: str) -> ControllerConfig:
    return ControllerConfig.from_raw(parse_properties(properties, "simulated.properties"))[0]
