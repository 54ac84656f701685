"""A second quorum of the same cluster id, and with the same node ids: three controllers formatted anew by mistake.

It lives by itself, writes its own records and raises its own epochs. Everybody's file names the nodes of both as
bootstrap servers. Nothing of it may ever reach the quorum of the world, nor the other way round.
"""

import random
from collections.abc import Callable

from quorate.lab.sim.clients import Clients
from quorate.lab.sim.node import SimNode
from quorate.lab.sim.schedule import Schedule
from quorate.metadata.raft.core.events import ResignRequested

_ACT_EVERY_MS = 300


class Rivals:
    """Its nodes, and those who write to it."""

    def __init__(
        self, nodes: list[SimNode], clients: Clients, schedule: Schedule, rng: random.Random
    ) -> None:
        self.nodes = nodes
        self._clients, self._schedule, self._rng = clients, schedule, rng
        for node in nodes:
            node.when_committed = clients.resolve
            node.when_cut = node.when_ended = self._start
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
    node.handle(ResignRequested(node.core.election.epoch, "the simulation wants it"))
