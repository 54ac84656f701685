"""Simulates a second quorum that was formatted by mistake with the same cluster id and node ids as the quorum under
test.

It has its own records and epochs. Every node lists both quorums as bootstrap servers, yet neither quorum may
affect the other.
"""

import random
from collections.abc import Callable

from quorate.raft.core.events import ResignRequested
from quorate.sim.clients import Clients
from quorate.sim.node import SimNode
from quorate.sim.schedule import Schedule

_ACT_EVERY_MS = 300


class Rivals:
    """The nodes and clients of the second quorum."""

    def __init__(
        self, nodes: list[SimNode], clients: Clients, schedule: Schedule, rng: random.Random
    ) -> None:
        self.nodes = nodes
        self._clients, self._schedule, self._rng = clients, schedule, rng
        for node in nodes:
            node.on_commit = clients.resolve
            node.on_power_cut = node.on_exit = self._start
            self._start(node)
        self._schedule.after(_ACT_EVERY_MS, self._act)

    def _start(self, node: SimNode) -> None:
        self._schedule.after(self._rng.randint(0, 100), node.start_unless_up)

    def _act(self) -> None:
        for node in self.nodes:
            if not node.up:
                self._start(node)
            elif node.core.leads:
                choice: Callable[[SimNode], None] = self._rng.choice([self._clients.propose, _resign])
                choice(node)
        self._schedule.after(_ACT_EVERY_MS, self._act)


def _resign(node: SimNode) -> None:
    node.deliver(ResignRequested(node.core.election.epoch, "the simulation wants it"))
