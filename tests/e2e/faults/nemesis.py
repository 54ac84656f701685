"""Injects faults from a seed into a cluster of real processes, heals them, and records their times.

Two faults are active at once: one of processes, disks or hosts, and one of the network. A node that exits without a
fault of its disk is a violation. The `*_faults` modules define the faults.
"""

import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Final

import attrs
import trio

from quorate.cluster.node_client import API_VERSIONS, RequestOptions, call_node, failure_text
from quorate.local.cluster import Cluster
from quorate.local.proxy import CLIENTS, Network, Party, Rule
from quorate.local.readiness import poll_readiness
from tests.e2e.disks import FaultyFsync, empty
from tests.e2e.faults.archive import Archive
from tests.e2e.faults.clients import Record
from tests.e2e.faults.kafka_broker import PARTY as KAFKA_BROKER
from tests.e2e.faults.nodes import PipedNode
from tests.rigs.firewall import (
    Recoveries,
    firewall_if_possible,
)

STALLS: Final = Rule(stalled=True)
SWALLOWS: Final = Rule(swallows=True)
_TERMINATES_WITHIN_S: Final = 40.0
_ANSWERS_WITHIN_S: Final = 60.0
_ACKNOWLEDGES_WITHIN_S: Final = 120.0
"""Long, because network faults may follow each other meanwhile."""
_MORE_WRITES: Final = 5


class Stuck(Exception):
    """A fault cannot be healed, so no other may follow."""


@attrs.define
class Fault:
    """One injected fault. Seconds are monotonic."""

    what: str
    whom: tuple[str, ...]
    """Names of nodes."""
    began_s: float
    ended_s: float | None = None
    """None while the fault is active."""

    def __str__(self) -> str:
        return f"{self.what} ({', '.join(self.whom)})"


@attrs.frozen(kw_only=True)
class Durations:
    """The ranges, in seconds, of a fault's duration and of the pause after it."""

    short_s: tuple[float, float] = (0.2, 3.0)
    long_s: tuple[float, float] = (4.0, 15.0)
    """Beyond every timeout of the quorum and of clients."""
    long_share: float = 0.35
    calm_s: tuple[float, float] = (0.5, 6.0)


@attrs.frozen(kw_only=True)
class Disks:
    """The disk faults that this machine supports."""

    fsync: FaultyFsync | None
    small: tuple[PipedNode, ...]
    """Nodes whose directory is on a small file system."""
    floor_bytes: int
    archive: Archive


Victims = Sequence[PipedNode]
Deed = Callable[["Nemesis", float], Awaitable[None]]


class Nemesis:
    """Chooses the faults of one run, and injects and heals each of them."""

    def __init__(
        self,
        cluster: Cluster[PipedNode],
        network: Network,
        disks: Disks,
        record: Record,
        *,
        holding: Durations,
        rng: random.Random,
        say: Callable[[str], None],
    ) -> None:
        self.faults: list[Fault] = []
        self.problems: list[str] = []
        self.cluster, self.network, self.disks = cluster, network, disks
        self.firewall = firewall_if_possible()
        self.recoveries = Recoveries()
        self.network_turn = trio.Lock()
        """Held during a fault of the proxies or of the firewall."""
        self.rng, self.say = rng, say
        self._holding, self._record = holding, record
        self._last_leader: PipedNode | None = None
        self._may_end: set[PipedNode] = set()

    async def run(self, deeds: Sequence[Deed], until_s: float, schedule: random.Random) -> None:
        """Injects one fault after the other; the last begins before `until_s` of trio's clock.

        Nothing else draws from `schedule`, so the order of the faults does not depend on what they meet.
        """
        while trio.current_time() < until_s:
            await self.once(schedule.choice(deeds), schedule)
            await trio.sleep(schedule.uniform(*self._holding.calm_s))

    async def play(self, deeds: Sequence[Deed], schedule: random.Random) -> None:
        """Injects each fault once, without pauses."""
        for deed in deeds:
            await self.once(deed, schedule)

    async def once(self, deed: Deed, schedule: random.Random) -> None:
        """Injects one fault for a random time."""
        is_long = schedule.random() < self._holding.long_share
        hold = self._holding.long_s if is_long else self._holding.short_s
        await deed(self, schedule.uniform(*hold))

    async def heal(self) -> None:
        """Restarts all nodes and repairs the network and the disks."""
        self.network.heal()
        for node in self.cluster.nodes.values():
            node.resume()
            self.heal_disk(node)
        for node in self.cluster.nodes.values():
            await self.restart(node)
        now_s = time.monotonic()
        for fault in self.faults:
            fault.ended_s = fault.ended_s or now_s

    async def watch(self) -> None:
        """Records and restarts each node that exits, until cancelled."""
        while True:
            await trio.sleep(0.5)
            for node in self.cluster.nodes.values():
                if node.exited_unexpectedly and node not in self._may_end:
                    code = await node.wait()
                    self.problems.append(
                        f"{node.name} ended by itself (exit code {code}): {node.last_output()}"
                    )
                    self.say(self.problems[-1])
                    await node.start()

    # ---- what must hold during a fault

    async def answers(self, node: PipedNode, when: str) -> bool:
        """Waits until the node responds at its own port, which network faults do not affect."""
        options = RequestOptions(timeout_ms=5_000, security=self.cluster.files.client_security())
        with trio.move_on_after(_ANSWERS_WITHIN_S):
            while failure_text(await call_node(node.address, API_VERSIONS, options)) is not None:  # noqa: ASYNC110
                await trio.sleep(0.1)
            return True
        self.problems.append(f"{node.name} did not answer within {_ANSWERS_WITHIN_S:g} s {when}")
        return False

    async def listens(self, node: PipedNode) -> None:
        """Waits until the node has read its settings and opened its port."""
        with trio.move_on_after(_ANSWERS_WITHIN_S):
            while not await node.has_open_port():  # noqa: ASYNC110  another process opens it
                await trio.sleep(0.1)
            return
        self.problems.append(f"{node.name} did not listen within {_ANSWERS_WITHIN_S:g} s")

    async def acknowledges(self, when: str) -> None:
        """Waits until some more writes are acknowledged."""
        if not await self._record.acknowledges(_MORE_WRITES, _ACKNOWLEDGES_WITHIN_S):
            self.problems.append(f"writes were not acknowledged within {_ACKNOWLEDGES_WITHIN_S:g} s {when}")

    async def acknowledges_new_write(self, when: str) -> None:
        """Waits until a write that begins from now on is acknowledged."""
        if not await self._record.acknowledges_new_write(_ACKNOWLEDGES_WITHIN_S):
            raise Stuck(f"no write was acknowledged within {_ACKNOWLEDGES_WITHIN_S:g} s {when}")

    # ---- what the deeds are made of

    @asynccontextmanager
    async def doing(self, what: str, victims: Sequence[str]) -> AsyncIterator[None]:
        """Records the fault as active within the block."""
        fault = Fault(what, tuple(victims), time.monotonic())
        self.faults.append(fault)
        self.say(f"{fault}")
        try:
            yield
        finally:
            fault.ended_s = time.monotonic()

    async def leader(self) -> PipedNode:
        """The current leader if it is found quickly; otherwise the last leader, or any controller."""
        with trio.move_on_after(0.5):
            running = [node.files for node in self.cluster.controllers if node.running]
            found = await poll_readiness(running, [], self.cluster.files.client_security())
            if found.active is not None:
                self._last_leader = self.cluster.node(found.active)
        return self._last_leader or self.rng.choice(self.cluster.controllers)

    async def some(self) -> list[PipedNode]:
        """The leader, one other, a minority, or a majority of the controllers."""
        rng, leader = self.rng, await self.leader()
        others = [node for node in self.cluster.controllers if node is not leader]
        match rng.randrange(5):
            case 0 | 1:
                return [leader]
            case 2:
                return [rng.choice(others)]
            case 3:
                return rng.sample(others, len(others) // 2)
            case _:
                return [leader, *rng.sample(others, len(self.cluster.controllers) // 2)]

    async def restart(self, node: PipedNode) -> None:
        """Starts a node unless it runs. A node that is stopping is awaited first, and killed after a timeout."""
        if node.pid is not None and self.disks.fsync is not None:
            self.disks.fsync.heal(node.pid)
        if not node.running:
            await node.wait()
            await node.start()

    async def terminate(self, victims: Victims) -> None:
        """SIGTERM, and waits until they have ended."""
        for node in victims:
            node.terminate()
        for node in victims:
            with trio.move_on_after(_TERMINATES_WITHIN_S) as waiting:
                await node.wait()
            if waiting.cancelled_caught:
                self.problems.append(f"{node.name} did not end within {_TERMINATES_WITHIN_S:g} s of SIGTERM")
                node.kill()
                await node.wait()

    def heal_disk(self, node: PipedNode) -> None:
        if self.disks.fsync is not None and node.pid is not None:
            self.disks.fsync.heal(node.pid)
        if node in self.disks.small:
            empty(node.files.data)

    @asynccontextmanager
    async def allowed_to_end(self, node: PipedNode, *, restart: bool = True) -> AsyncIterator[None]:
        """Within the block the node may exit."""
        self._may_end.add(node)
        try:
            yield
        finally:
            self.heal_disk(node)
            if restart and not node.running:
                with trio.CancelScope(shield=True):
                    await self.restart(node)
            self._may_end.discard(node)

    def parties(self, nodes: Victims) -> list[Party]:
        return [Party(node.name) for node in nodes]

    def everybody(self) -> list[Party]:
        return [*self.parties([*self.cluster.nodes.values()]), KAFKA_BROKER, CLIENTS]

    def other_nodes(self, nodes: Victims) -> list[Party]:
        others = [node for node in self.cluster.nodes.values() if node not in nodes]
        return [*self.parties(others), KAFKA_BROKER]

    def broken(self) -> Rule:
        return self.rng.choice((STALLS, SWALLOWS))


def names(nodes: Victims) -> list[str]:
    return [node.name for node in nodes]
