"""Simulates the closed connections and port probes from which a controller detects a crashed broker, and checks
that each early fence (one before the broker's session expires) is safe.

When a process is killed, its kernel closes the connections and refuses new ones. When a host loses power, the
controller notices nothing: the connections stay open, and probes time out. A firewall may reject or drop the probes
of a live broker. A transparent proxy accepts for its broker; while it restarts, that broker looks like a killed one.
The invariants compare each early fence with what has really happened to the processes.
"""

import math
import random
from functools import partial
from typing import Final
from uuid import UUID

import attrs

from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.events import (
    PROBE_TIMEOUT_MS,
    BrokerFetched,
    ConnectionClosed,
    ControllerEffects,
    ControllerEvent,
    PortsProbed,
    PortState,
    Probe,
)
from quorate.controller.engine.operations import Outcome
from quorate.metadata.errors import check
from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest, BrokerRegistrationRequest
from quorate.raft.core.messages import FetchRequest
from quorate.sim.brokers import SimBroker
from quorate.sim.controllers import SimController
from quorate.sim.network import FIRST_PORT, Call
from quorate.sim.node import SimNode
from quorate.sim.simulation import Simulation
from quorate.sim.wires import Connected, Exchange

_FIREWALL_WINDOW_MS: Final = 15_000
"""The manual's limit on how long a new firewall rule can make a live broker look crashed."""


@attrs.define(eq=False)
class _Connection:
    """A controller's end of a broker's connection."""

    is_open: bool = True

    def __call__(self) -> bool:
        return self.is_open


@attrs.frozen
class _Route:
    broker_id: NodeId
    incarnation: int
    controller_id: NodeId
    is_for_fetches: bool


@attrs.frozen
class FirewallRule:
    """A rule that rejects or drops the controllers' probes of one broker, and no other traffic."""

    rejects: bool
    since_ms: int


class _CheckedEngine(ActiveController):
    """The real engine, which shows each early fence to the invariants."""

    hosts: Hosts

    def step(self, event: ControllerEvent, now_ms: int) -> ControllerEffects:
        if isinstance(event, BrokerFetched):
            self.hosts.on_fetch(self._config.node_id, event.broker_id)
        return super().step(event, now_ms)

    def _detect_crashes(self, outcome: Outcome) -> None:
        before = self.newest_image
        super()._detect_crashes(outcome)
        for broker_id in sorted(before.cluster.brokers):
            if before.cluster.is_active(broker_id) and not self.newest_image.cluster.is_active(broker_id):
                self.hosts.check_early_fence(before, self._config.node_id, broker_id)


class ProbingController(SimController):
    """A controller whose early fences are checked. `Hosts.attach` connects it."""

    engine_class = _CheckedEngine


class Hosts:
    """Gives the controllers the evidence that their listeners and probes would."""

    def __init__(self, world: Simulation) -> None:
        self.firewall: dict[int, FirewallRule] = {}
        """The rules that are in force, by broker id."""
        self.proxied: set[int] = set()
        """The brokers behind a transparent proxy."""
        self._stopped_proxies: set[int] = set()
        self.fenced_behind_firewall: set[int] = set()
        """The brokers that were fenced within the window of a new rule, and may have been alive."""
        # The keys of these two are a controller's id and a broker's id.
        self._last_rejection: dict[tuple[int, int], FirewallRule] = {}
        self._last_fetch_ms: dict[tuple[int, int], int] = {}
        self._world = world
        self._rng = random.Random(f"hosts {world.seed}")
        self._connections: dict[_Route, _Connection] = {}
        self._exited_ms: dict[UUID, int] = {}
        """When each broker process exited, by its incarnation id."""
        self._has_power: dict[NodeId, bool] = {}
        """Whether a broker's host kept running when its last process exited."""
        self._planned_power: dict[NodeId, bool] = {}
        world.network.on_arrival = self._on_raft_request
        world.network.on_reset = self._on_reset
        world.network.on_node_exit = self._on_exit
        self._other_connection = world.rpcs.connection_of
        world.rpcs.connection_of = self._connection_of

    def attach(self, node: SimNode, controller: SimController) -> None:
        assert isinstance(controller.active, _CheckedEngine)
        controller.active.hosts = self
        controller.start_probe = partial(self._probe, node, controller)

    def crash(self, broker: SimNode, *, loses_power: bool) -> None:
        if broker.up:
            self._planned_power[broker.id] = not loses_power
            broker.crash()

    def restart_proxy(self, broker: SimNode) -> None:
        """Stops the broker's proxy for a while. Its connections close before its first refusal arrives."""
        world = self._world
        if broker.id in self._stopped_proxies or not world.nemesis.active:
            return
        world.marks["broker fault: proxy restarts"] += 1
        world.trace.fault(broker.name, "proxy restarts")
        down_ms = self._rng.choice([300, 1_000, 3_000])
        self._stopped_proxies.add(broker.id)
        world.schedule.after(down_ms, partial(self._stopped_proxies.discard, broker.id))
        for route, connection in self._connections.items():
            if route.broker_id == broker.id:
                connection.is_open = False
        self.disconnect(broker, down_ms)

    def disconnect(self, broker: SimNode, duration_ms: int = 1_000) -> None:
        """Resets the connections of a live broker, which then cannot reconnect for a while."""
        network = self._world.network
        for controller in self._world.nodes:
            if not controller.is_broker:
                link = broker.id, controller.id
                network.reset(*link)
                network.undialable.add(link)
                self._world.schedule.after(duration_ms, partial(network.undialable.discard, link))

    def _node(self, node_id: int) -> SimNode:
        return self._world.network.nodes[FIRST_PORT + node_id]

    # ---- connections ---------------------------------------------------------------------------------------

    def _on_raft_request(self, call: Call) -> None:
        source, machine = call.source, call.target.machine
        if source.is_broker and isinstance(call.request, FetchRequest) and isinstance(machine, SimController):
            route = _Route(source.id, call.source_incarnation, call.target.id, is_for_fetches=True)
            connection = self._connections.setdefault(route, _Connection())
            report = partial(machine.on_fetch, call.request, connection, is_kafka_format=source.is_kafka)
            call.target.when_running(report)

    def _connection_of(self, exchange: Exchange) -> Connected:
        if not isinstance(exchange.request, BrokerHeartbeatRequest | BrokerRegistrationRequest):
            return self._other_connection(exchange)
        if exchange.source.id in self._stopped_proxies:
            return _Connection(is_open=False)  # the request has waited for a paused controller
        route = _Route(
            exchange.source.id, exchange.source_incarnation, exchange.target.id, is_for_fetches=False
        )
        if exchange.source.incarnation != exchange.source_incarnation:
            # A broker reconnects after a timeout, so one connection never has two heartbeats in flight.
            return self._connections.pop(route, _Connection(is_open=False))
        return self._connections.setdefault(route, _Connection())

    def _on_reset(self, source: NodeId, target: NodeId) -> None:
        self._world.rpcs.reset(source, target)
        for route in list(self._connections):
            if (route.broker_id, route.controller_id) == (source, target):
                self._close(route, self._connections.pop(route))

    def _on_exit(self, node_id: NodeId) -> None:
        world, node = self._world, self._node(node_id)
        world.rpcs.died(node_id)
        if not isinstance(node.machine, SimBroker):
            return
        self._exited_ms[node.machine.incarnation_id] = world.schedule.now_ms
        has_power = self._has_power[node_id] = self._planned_power.pop(node_id, self._rng.random() < 0.5)
        world.marks["a broker process exits" if has_power else "a broker host loses power"] += 1
        for route, connection in self._connections.items():
            if has_power and (route.broker_id, route.incarnation) == (node_id, node.incarnation - 1):
                self._close(route, connection)

    def _close(self, route: _Route, connection: _Connection) -> None:
        network, controller = self._world.network, self._node(route.controller_id)

        def notice() -> None:
            connection.is_open = False
            assert isinstance(controller.machine, SimController)
            controller.machine.observe(ConnectionClosed())

        if network.lets_through(route.broker_id, controller.id):
            arrival_ms = network.arrival(route.broker_id, controller.id)
            self._world.schedule.at(arrival_ms, partial(controller.when_running, notice))

    # ---- ports ---------------------------------------------------------------------------------------------

    def _probe(self, node: SimNode, controller: SimController, probe: Probe) -> None:
        network, schedule, broker = self._world.network, self._world.schedule, self._node(probe.broker_id)

        def report(state: PortState) -> None:
            if node.machine is controller:
                event = PortsProbed(probe, dict.fromkeys(probe.ports, state))
                node.act(partial(controller.observe, event), f"probe of {broker.name}: {state.name.lower()}")

        def arrive() -> None:
            is_reachable = network.lets_through(node.id, broker.id) and network.lets_through(
                broker.id, node.id
            )
            rule = self.firewall.get(broker.id)
            if is_reachable and rule is not None and rule.rejects:
                self._last_rejection[node.id, broker.id] = rule
                schedule.at(network.arrival(broker.id, node.id), partial(report, PortState.REFUSED))
            elif is_reachable and rule is None and (broker.up or self._has_power[broker.id]):
                state = PortState.ACCEPTED if self._is_port_open(broker) else PortState.REFUSED
                schedule.at(network.arrival(broker.id, node.id), partial(report, state))
            else:
                schedule.after(PROBE_TIMEOUT_MS, partial(report, PortState.UNKNOWN))

        if broker.id in self.proxied and self._rng.random() < 0.3:
            self.restart_proxy(broker)  # the worst moment: a registration is waiting for this probe
        schedule.at(network.arrival(node.id, broker.id), arrive)

    def _is_port_open(self, broker: SimNode) -> bool:
        if broker.id in self.proxied:
            return broker.id not in self._stopped_proxies
        return broker.up and isinstance(broker.machine, SimBroker) and broker.machine.is_listening

    # ---- invariants ----------------------------------------------------------------------------------------

    def on_fetch(self, controller_id: int, broker_id: int) -> None:
        self._last_fetch_ms[controller_id, broker_id] = self._world.schedule.now_ms

    def _is_in_firewall_window(self, controller_id: int, broker_id: int) -> bool:
        """Tells whether a rule has rejected a probe, and was still new when the broker last reached the controller."""
        link = controller_id, broker_id
        rule = self._last_rejection.get(link)
        return rule is not None and self._last_fetch_ms[link] <= rule.since_ms + _FIREWALL_WINDOW_MS

    def check_early_fence(self, image: MetadataImage, controller_id: int, broker_id: int) -> None:
        """Checks a decision against the image on which it was made."""
        self._world.marks["a broker is fenced early"] += 1
        exited_ms: dict[int, float] = {
            broker.id: self._exited_ms.get(broker.incarnation_id, math.inf)
            for broker in image.cluster.brokers.values()
        }
        fenced = f"broker {broker_id} is fenced early"
        is_excused = self._is_in_firewall_window(controller_id, broker_id)
        if is_excused:
            self.fenced_behind_firewall.add(broker_id)
        check(is_excused or exited_ms[broker_id] < math.inf, f"{fenced}, although its process is alive")
        partitions = [partition for topic in image.topics for _, partition in topic.partitions()]
        for partition in partitions:
            if broker_id not in partition.isr:
                continue
            remaining = [member for member in partition.isr if member != broker_id]
            check(
                is_excused or all(exited_ms[member] > exited_ms[broker_id] for member in remaining),
                f"{fenced}, although one of {remaining} did not outlive it, and may have lost unflushed messages",
            )
            check(
                len(remaining) >= 2 or len(partition.isr) == len(partition.replicas),
                f"{fenced}, although that leaves only {remaining} of the replicas {partition.replicas}",
            )
