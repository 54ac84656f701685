"""Where nodes listen, and what is written about it: addresses that are wrong, change, and are put right again.

A node is at one port at a time, and the bootstrap servers in everybody's file are right, as from the moment it was
edited; a node reads its file when it starts. What stands in the log, and in the memory of those that run, is old.
Observers that run are started anew when all voters have moved, since nobody whom they know is left then; and at the
end, if they have lost sight of them all.
"""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

import attrs

from quorate.lab.sim.network import LISTENER, Network
from quorate.lab.sim.trace import Trace
from quorate.metadata.ids import Endpoint

if TYPE_CHECKING:
    from quorate.lab.sim.node import SimNode

_FIRST_FREE_PORT: Final = 20_000


class Moves:
    """Of the voters of one quorum; `strangers` are nodes of another one, who may turn up at their old addresses."""

    def __init__(
        self,
        nodes: Sequence["SimNode"],
        observers: Sequence["SimNode"],
        strangers: Sequence["SimNode"],
        *,
        network: Network,
        trace: Trace,
        marks: Counter[str],
        rng: random.Random,
    ) -> None:
        self._nodes, self._observers, self._strangers = nodes, observers, strangers
        self._network, self._trace, self._marks, self._rng = network, trace, marks, rng
        self._ports = itertools.count(_FIRST_FREE_PORT)

    def move(self, start_later: Callable[["SimNode"], None]) -> None:
        """One node, or all at once, is stopped, gets another file, and is started again."""
        everybody = self._rng.random() < 0.4
        moving = list(self._nodes) if everybody else [self._rng.choice(self._nodes)]
        started_anew = [*moving, *(self._observers if len(moving) == len(self._nodes) else ())]
        act = self._rng.choice([self._settle, self._settle, self._err])
        self._marks["everybody moves" if everybody else "a node moves"] += 1
        for node in started_anew:
            node.crash()
        for node in moving:
            act(node)
        self.tell_everybody()
        for node in started_anew:
            start_later(node)

    def clone(self, copy: Callable[["SimNode"], "SimNode"]) -> None:
        """A machine is copied as it runs, and the copy is started beside it."""
        running = [one for one in self._nodes if one.up]
        if not running:
            return
        node = self._rng.choice(running)
        other = copy(node)
        other.disk = node.disk.copy()
        other.disk.log.flush()
        self._put(other, next(self._ports))
        self._marks["a voter is cloned"] += 1
        self._trace.trouble(node.name, f"is cloned: the copy listens at {other.config.endpoints[0]}")
        other.start()

    def _settle(self, node: "SimNode") -> None:
        """At another address; or a stranger takes over the old one, and this node the stranger's."""
        at, new = self._port_of(node), next(self._ports)
        if self._strangers and self._rng.random() < 0.5 and all(map(_knows_voters, self._observers)):
            stranger = self._rng.choice(self._strangers)
            new = self._port_of(stranger)
            stranger.crash()
            self._put(stranger, at)
            self._marks["a stranger takes an address over"] += 1
        else:
            del self._network.nodes[at]
        self._put(node, new)
        self._trace.trouble(node.name, f"moves from port {at} to {new}")

    def _put(self, node: "SimNode", port: int) -> None:
        self._network.nodes[port] = node
        node.config = attrs.evolve(node.config, endpoints=(Endpoint(LISTENER, "host", port),))

    def _err(self, node: "SimNode") -> None:
        """It stays, and says that it is somewhere else, where nobody is."""
        wrong = next(self._ports)
        node.config = attrs.evolve(node.config, endpoints=(Endpoint(LISTENER, "host", wrong),))
        self._marks["a node advertises a wrong address"] += 1
        self._trace.trouble(node.name, f"says that it is at port {wrong}, where nobody is")

    def correct(self) -> None:
        """A wrong advertised address is corrected if a node cannot know the right one: it started before the move."""
        for node in self._nodes:
            port = self._port_of(node)
            others = [one for one in (*self._nodes, *self._observers) if one is not node and one.up]
            is_known = all(port in [at.port for at in one.core.config.bootstrap] for one in others)
            if not is_known and any(at.port != port for at in node.config.endpoints):
                self._marks["a wrong address is corrected"] += 1
                node.crash()
                self._put(node, port)
                node.start()

    def check_quorum(self, node: "SimNode") -> None:
        """As a broker that starts: servers of two quorums are no choice for one whose log names no voters yet."""
        if not _knows_voters(node):
            at = [self._port_of(one) for one in self._nodes]
            node.config = attrs.evolve(
                node.config, bootstrap=tuple([Endpoint(LISTENER, "host", port) for port in at])
            )

    def _port_of(self, node: "SimNode") -> int:
        return next(port for port, one in self._network.nodes.items() if one is node)

    def tell_everybody(self) -> None:
        """All files name all nodes, those of the other quorum too, in an order of their own."""
        known = [Endpoint(LISTENER, "host", self._port_of(one)) for one in (*self._nodes, *self._strangers)]
        for node in self._network.nodes.values():
            mine = [one for one in known if one.port != self._port_of(node)]
            node.config = attrs.evolve(node.config, bootstrap=tuple(self._rng.sample(mine, len(mine))))


def _knows_voters(node: "SimNode") -> bool:
    return bool(node.disk.log.summary().control)
