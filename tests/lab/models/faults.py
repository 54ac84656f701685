"""Applies the faults of a simulator's world (`WorldOptions`) to a cluster of small cores."""

from collections.abc import Callable
from functools import partial
from typing import Any

import attrs

from quorate.lab.model import Click
from quorate.lab.models.cluster import Cluster, Host


class Faults:
    """Crashes, pauses and cuts. The cluster itself takes delay, loss, duplication and order from the world."""

    def __init__(self, cluster: Cluster[Any]) -> None:
        cluster.narrates = False
        self._cluster, self._world, self._rng = cluster, cluster.world, cluster.rng
        self._active = True
        self.every(self._world.crash_every_ms, self._crash)
        self.every(self._world.pause_every_ms, self._pause)
        self.every(self._world.partition_every_ms, self._cut)

    def every(self, mean_ms: int | None, action: Callable[[], None]) -> None:
        def again() -> None:
            if self._active:
                action()
                self.every(mean_ms, action)

        if mean_ms is not None:
            self._cluster.schedule.after(self._rng.randint(1, 2 * mean_ms), again)

    def request(self, action: str, name: str) -> None:
        now_ms = self._cluster.schedule.now_ms
        if self._cluster.host(name).status == "up":
            self._cluster.apply(Click(now_ms, action, (name,), f"{name}@{now_ms}"))

    def run(self, events: int) -> None:
        """Runs so many events of the cores, and then heals everything."""
        cluster = self._cluster
        while cluster.events < events and cluster.schedule.now_ms < 60_000 and cluster.schedule.run_next():
            pass
        self._active = False
        cluster.network.heal()
        cluster.world = attrs.evolve(self._world, flush_ms=(1, 5))
        for host in cluster.hosts:
            cluster.resume(host)
            cluster.restart(host)

    def _later(self, range_ms: tuple[int, int], action: Callable[[], None]) -> None:
        self._cluster.schedule.after(self._rng.randint(*range_ms), action)

    def _victims(self) -> list[Host[Any]]:
        hosts = self._cluster.hosts
        if self._rng.random() < self._world.crash_all:
            return hosts
        flushing = [host for host in hosts if host.unflushed]
        return [
            self._rng.choice(
                flushing if flushing and self._rng.random() < self._world.crash_inside else hosts
            )
        ]

    def _crash(self) -> None:
        for host in self._victims():
            if host.status != "down":
                self._cluster.crash(host)
                self._later(self._world.down_ms, partial(self._cluster.restart, host))

    def _pause(self) -> None:
        host = self._rng.choice(self._cluster.hosts)
        if host.status == "up":
            self._cluster.pause(host)
            self._later(self._world.pause_ms, partial(self._cluster.resume, host))

    def _cut(self) -> None:
        network = self._cluster.network
        side = frozenset(one for one in self._cluster.ids if self._rng.random() < 0.5)
        inward, outward = self._rng.choice([(True, True), (True, True), (True, False), (False, True)])
        cut = network.split(side, inward=inward, outward=outward)
        self._later(self._world.partition_ms, partial(network.reconnect, cut))
