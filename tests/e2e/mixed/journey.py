"""An operator's way from Kafka's controllers to Quorate's and back, under writes. The judge checks each stage."""

import collections
import contextlib
import pathlib
import time
from collections.abc import AsyncIterator
from typing import Final

import attrs

from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import STANDBY_ID, Cell, MixedCluster, mixed_cluster
from tests.e2e.mixed.elections import hand_over
from tests.e2e.mixed.judge import Judge, image_of
from tests.e2e.mixed.traffic import Traffic
from tests.e2e.mixed.writes import Writes
from tests.rigs.nodes import Kind, Node

MOVE_ATTEMPTS: Final = 10
"""On a busy machine, another voter can win."""
_FREQUENT_SNAPSHOTS: Final = {"metadata.log.max.record.bytes.between.snapshots": "8192"}
"""Every new directory then begins with a snapshot of the leader, whichever kind that is."""


class Journey:
    def __init__(self, cluster: MixedCluster) -> None:
        self.cluster = cluster
        self.writes = Writes(cluster)
        self.judge = Judge(cluster, self.writes)
        self.traffic = Traffic(cluster) if cluster.brokers else None
        self._began = time.monotonic()

    async def attach_standby(self) -> None:
        leader = await self.cluster.leader()
        await self.cluster.until(lambda: _has_snapshot(leader), f"{leader} has a snapshot")
        standby = await manual.attach_standby(self.cluster)
        await self.check("a standby follows")
        assert standby.has_logged("installs snapshot")
        if self.cluster.is_static:
            await manual.make_dynamic(self.cluster)
            await self.check("the voters are dynamic")

    async def replace_one(self) -> None:
        """Replaces a voter, and lets each kind lead in turn."""
        ours = await self._replace_next()
        await self.check(f"{ours} votes")
        for successor in (ours, self.cluster.of_kind(Kind.KAFKA)[0]):
            await hand_over(self.cluster, self.writes, successor)
            await self.check(f"{successor} has won an election")

    async def move_leader(self, target: Node) -> int:
        """Repeats `quorum move-leader` until it succeeds, and returns the number of attempts."""
        for attempt in range(1, MOVE_ATTEMPTS + 1):
            ran = await manual.move_leader(self.cluster, target)
            if ran.code == 0:
                assert await self.cluster.leader() is target
                return attempt
            if "both run Kafka" in ran.checked(1).err:
                await self.move_to_quorate()
        raise AssertionError(f"{target} does not lead:\n{ran.transcript}")

    async def move_to_quorate(self) -> int:
        return await self.move_leader(self.cluster.of_kind(Kind.QUORATE)[0])

    async def move_there_and_back(self) -> None:
        """Needs a Kafka leader. Each direction must have been the command's work, and not a lucky election."""
        ours = self.cluster.of_kind(Kind.QUORATE)[0]
        assert f"move-leader {ours.id}" in await self.cluster.quorate(
            "quorum", "status", *manual.reach(self.cluster)
        )
        await self.move_to_quorate()
        await self.writes.settle()
        await self.move_leader(self.cluster.of_kind(Kind.KAFKA)[-1])
        assert ours.has_logged("an operator asked it to lead")
        assert ours.has_logged("an operator asked for controller")
        await self.check("the leadership has moved to Quorate and back")

    async def detach_standby(self) -> None:
        """A registration is all that a controller writes by itself, and Kafka's log must have none of the standby."""
        await self.cluster.nodes[STANDBY_ID].stop()
        image = await image_of(self.cluster.of_kind(Kind.KAFKA)[0])
        assert set(image.cluster.controllers) == {voter.id for voter in self.cluster.voters}

    async def replace_all(self) -> None:
        while self.cluster.of_kind(Kind.KAFKA):
            ours = await self._replace_next()
            await self.check(f"{ours} votes")

    async def roll_back(self) -> None:
        while self.cluster.of_kind(Kind.QUORATE):
            kafkas = await manual.roll_back(self.cluster, await self.next_voter(Kind.QUORATE))
            await self.check(f"{kafkas} votes again")

    async def swap_all(self, kind: Kind) -> None:
        """Swaps each voter of this kind. A follower stops gracefully, and the leader is killed."""
        while self.cluster.of_kind(kind):
            old = await self.next_voter(kind)
            new = await manual.swap(self.cluster, old, crashes=old is await self.cluster.leader())
            await manual.wait_until_healthy(self.cluster)
            await self.check(f"{new} has succeeded {old}")

    async def restart_voters(self) -> None:
        for voter in self.cluster.voters:
            voter.kill()
        for voter in self.cluster.voters:
            await voter.crash()
        for voter in self.cluster.voters:
            await voter.start()
        await self.writes.settle()
        await self.check("all voters have restarted together")

    async def _replace_next(self) -> Node:
        old = await self.next_voter(Kind.KAFKA)
        return await manual.replace(self.cluster, old, await manual.configured_from(self.cluster, old))

    async def next_voter(self, kind: Kind) -> Node:
        """Returns a voter of this kind, the leader last."""
        leader = await self.cluster.leader()
        return min(self.cluster.of_kind(kind), key=lambda voter: voter is leader)

    async def check(self, stage: str) -> None:
        if self.traffic is not None:
            await self.traffic.exercise()
        await self.judge.check()
        self.say(f"{stage}; the voters are {self.cluster.voters}, and {await self.cluster.leader()} leads")

    def say(self, line: str) -> None:
        print(f"{time.monotonic() - self._began:6.0f} s  {line}", flush=True)  # noqa: T201


def _has_snapshot(node: Node) -> bool:
    """Formatting writes a snapshot at offset 0, which does not count."""
    return any(int(path.name[:20]) > 0 for path in node.files.data.glob("*/0*.checkpoint"))


@contextlib.asynccontextmanager
async def journey_in(
    directory: pathlib.Path, cell: Cell, cluster_type: type[MixedCluster] = MixedCluster
) -> AsyncIterator[Journey]:
    """Yields a journey at its beginning. Metadata and messages are written throughout the block."""
    cell = attrs.evolve(cell, settings={**_FREQUENT_SNAPSHOTS, **cell.settings})
    async with mixed_cluster(directory, cell, cluster_type) as cluster:
        journey = Journey(cluster)
        streaming = contextlib.nullcontext() if journey.traffic is None else journey.traffic.streaming()
        async with streaming, journey.writes.continuing():
            yield journey
        await journey.judge.check()
    by_kind = collections.Counter(kind.value for kind in journey.writes.acknowledged.values())
    assert set(by_kind) - {Kind.BROKER.value} == {Kind.KAFKA.value, Kind.QUORATE.value}
    message_count = 0 if journey.traffic is None else journey.traffic.message_count
    journey.say(
        f"nothing is lost of {message_count} messages, and of the writes that each kind acknowledged: "
        f"{dict(by_kind)}; {journey.judge.log.comparisons} copies of batches are equal"
    )
