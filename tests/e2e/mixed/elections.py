"""Chooses the winner of an election: the leader dies when only one follower has its last write."""

from tests.e2e.mixed.cluster import MixedCluster
from tests.e2e.mixed.writes import Writes
from tests.rigs.nodes import Node


async def hand_over(cluster: MixedCluster, writes: Writes, successor: Node) -> None:
    """Returns when `successor` leads and all voters run. A busy machine may elect another one, so it tries again."""

    async def attempt() -> bool:
        await writes.settle(*cluster.voters)
        leader = await cluster.leader()
        if leader is successor:
            return True
        laggard = await leave_behind(cluster, writes, leader, successor)
        await leader.crash()
        laggard.resume()
        await cluster.leader()
        await leader.start()
        return False

    await cluster.until(attempt, f"{successor} leads", within_s=900.0)


async def leave_behind(cluster: MixedCluster, writes: Writes, leader: Node, successor: Node) -> Node:
    """Pauses the third voter, commits without it, and returns it."""
    (laggard,) = [voter for voter in cluster.voters if voter not in (leader, successor)]
    await laggard.pause()
    await writes.write_at(leader)  # the response to its open Fetch may have this one
    await writes.write_at(leader)
    return laggard
