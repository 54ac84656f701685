"""Injects address faults into a simulated quorum: voters restart at new addresses or advertise a wrong one, or a
second process starts on a copy of a voter's disk.

A node listens on one port. A move updates the bootstrap servers in every configuration, but a node reads
those only at startup, and the log keeps the old endpoints. Observers are restarted when all voters move at
once, and at the end of the run if they know no current address.
"""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

import attrs

from quorate.metadata.ids import Endpoint
from quorate.sim.network import LISTENER, Network
from quorate.sim.node import SimNode
from quorate.sim.trace import Trace

_FIRST_FREE_PORT: Final = 20_000


class Moves:
    """Moves the voters of one quorum. `foreign_nodes`, from another quorum, may take their old addresses."""

    def __init__(
        self,
        nodes: Sequence[SimNode],
        observers: Sequence[SimNode],
        foreign_nodes: Sequence[SimNode],
        *,
        network: Network,
        trace: Trace,
        marks: Counter[str],
        rng: random.Random,
    ) -> None:
        self._nodes, self._observers, self._foreign_nodes = nodes, observers, foreign_nodes
        self._network, self._trace, self._marks, self._rng = network, trace, marks, rng
        self._ports = itertools.count(_FIRST_FREE_PORT)

    def move(self, start_later: Callable[[SimNode], None]) -> None:
        """Restarts one voter, or all voters, with a changed configuration."""
        all_move = self._rng.random() < 0.4
        moving = list(self._nodes) if all_move else [self._rng.choice(self._nodes)]
        restarted = [*moving, *(self._observers if len(moving) == len(self._nodes) else ())]
        act = self._rng.choice([self._relocate, self._relocate, self._advertise_wrong_port])
        self._marks["everybody moves" if all_move else "a node moves"] += 1
        for node in restarted:
            node.crash()
        for node in moving:
            act(node)
        self.update_bootstrap_servers()
        for node in restarted:
            start_later(node)

    def clone(self, copy: Callable[[SimNode], SimNode]) -> None:
        """Starts a second process on a copy of a running voter's disk."""
        running = [voter for voter in self._nodes if voter.up]
        if not running:
            return
        node = self._rng.choice(running)
        other = copy(node)
        other.disk = node.disk.copy()
        other.disk.log.flush()
        self._assign_port(other, next(self._ports))
        self._marks["a voter is cloned"] += 1
        self._trace.fault(node.name, f"is cloned: the copy listens at {other.config.endpoints[0]}")
        other.start()

    def _relocate(self, node: SimNode) -> None:
        """Moves the node to a new port, or swaps ports with a node of another quorum."""
        old_port, new_port = self._port_of(node), next(self._ports)
        if self._foreign_nodes and self._rng.random() < 0.5 and all(map(_knows_voters, self._observers)):
            foreign_node = self._rng.choice(self._foreign_nodes)
            new_port = self._port_of(foreign_node)
            foreign_node.crash()
            self._assign_port(foreign_node, old_port)
            self._marks["a stranger takes an address over"] += 1
        else:
            del self._network.nodes[old_port]
        self._assign_port(node, new_port)
        self._trace.fault(node.name, f"moves from port {old_port} to {new_port}")

    def _assign_port(self, node: SimNode, port: int) -> None:
        self._network.nodes[port] = node
        node.config = attrs.evolve(node.config, endpoints=(Endpoint(LISTENER, "host", port),))

    def _advertise_wrong_port(self, node: SimNode) -> None:
        """Makes the node advertise an unused port."""
        wrong = next(self._ports)
        node.config = attrs.evolve(node.config, endpoints=(Endpoint(LISTENER, "host", wrong),))
        self._marks["a node advertises a wrong address"] += 1
        self._trace.fault(node.name, f"advertises the unused port {wrong}")

    def correct(self) -> None:
        """Corrects a wrong advertised address if some running node does not know the real one."""
        for node in self._nodes:
            port = self._port_of(node)
            others = [other for other in (*self._nodes, *self._observers) if other is not node and other.up]
            is_known = all(
                port in [endpoint.port for endpoint in other.core.config.bootstrap] for other in others
            )
            if not is_known and any(endpoint.port != port for endpoint in node.config.endpoints):
                self._marks["a wrong address is corrected"] += 1
                node.crash()
                self._assign_port(node, port)
                node.start()

    def check_quorum(self, node: SimNode) -> None:
        """Models a broker's startup check: without known voters it may bootstrap from one quorum only."""
        if not _knows_voters(node):
            ports = [self._port_of(voter) for voter in self._nodes]
            node.config = attrs.evolve(
                node.config, bootstrap=tuple([Endpoint(LISTENER, "host", port) for port in ports])
            )

    def _port_of(self, node: SimNode) -> int:
        return next(port for port, other in self._network.nodes.items() if other is node)

    def update_bootstrap_servers(self) -> None:
        """Lists the voters of both quorums, shuffled, as every node's bootstrap servers."""
        endpoints = [
            Endpoint(LISTENER, "host", self._port_of(voter)) for voter in (*self._nodes, *self._foreign_nodes)
        ]
        for node in self._network.nodes.values():
            servers = [endpoint for endpoint in endpoints if endpoint.port != self._port_of(node)]
            node.config = attrs.evolve(node.config, bootstrap=tuple(self._rng.sample(servers, len(servers))))


def _knows_voters(node: SimNode) -> bool:
    return bool(node.disk.log.summary().control)
