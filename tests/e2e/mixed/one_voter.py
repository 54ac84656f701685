"""A quorum of two of Kafka's controllers and one of Quorate's, for tests of single rules."""

import contextlib
import pathlib
from collections.abc import AsyncIterator, Mapping

import attrs

from tests.e2e.mixed import manual, planted
from tests.e2e.mixed.cluster import Cell, MixedCluster, mixed_cluster
from tests.e2e.mixed.elections import hand_over, leave_behind
from tests.e2e.mixed.judge import Judge
from tests.e2e.mixed.writes import Writes
from tests.rigs.nodes import Kind, Node


@attrs.frozen(kw_only=True)
class OneVoter:
    cluster: MixedCluster
    writes: Writes
    judge: Judge
    ours: Node

    @property
    def kafkas(self) -> list[Node]:
        return self.cluster.of_kind(Kind.KAFKA)

    async def hand_over(self, successor: Node) -> None:
        await hand_over(self.cluster, self.writes, successor)

    async def kafkas_leader(self) -> Node:
        """Lets one of Kafka's controllers lead, and returns it."""
        await self.writes.settle()
        leader = await self.cluster.leader()
        if leader is not self.ours:
            return leader
        await self.hand_over(self.kafkas[0])
        return self.kafkas[0]

    async def plant(self, bug: str) -> None:
        """Restarts our voter with a bug of planted.py."""
        await self.ours.stop()
        self.ours.use_quorate(planted.launcher(bug))
        await self.ours.start()
        await self.writes.settle()

    async def lose_leader(self) -> tuple[Node, Node]:
        """Kills Kafka's leader when only our voter has its last write. Returns it, and Kafka's paused voter."""
        leader = await self.kafkas_leader()
        laggard = await leave_behind(self.cluster, self.writes, leader, self.ours)
        await leader.crash()
        return leader, laggard

    @contextlib.asynccontextmanager
    async def mistaken(self, mistake: Mapping[str, str]) -> AsyncIterator[None]:
        """Our voter runs with wrong settings during the block. Then Kafka's voters must commit, and ours is mended."""
        right = self.ours.files.config.read_text()
        await self.ours.crash()
        self.ours.override(mistake)
        await self.ours.start()
        yield
        for voter in self.kafkas:
            await voter.start()
        await self.writes.settle(*self.kafkas)
        await self.ours.stop()
        self.ours.files.config.write_text(right)
        await self.ours.start()
        await self.judge.check()

    async def until_logged(self, text: str) -> None:
        """Waits until a voter logs a new line with this text."""
        before = self._count_lines(text)
        await self.cluster.until(lambda: self._count_lines(text) > before, f"a voter logs {text!r}")

    def _count_lines(self, text: str) -> int:
        return sum(text in line for voter in self.cluster.voters for line in voter.lines())


@contextlib.asynccontextmanager
async def one_voter(directory: pathlib.Path, cell: Cell) -> AsyncIterator[OneVoter]:
    async with mixed_cluster(directory, cell) as cluster:
        leader = await cluster.leader()
        ours = await manual.replace(cluster, next(voter for voter in cluster.voters if voter is not leader))
        writes = Writes(cluster)
        yield OneVoter(cluster=cluster, writes=writes, judge=Judge(cluster, writes), ours=ours)
