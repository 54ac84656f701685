"""What many partitions and their snapshots cost a write. Each cluster has three controllers and three brokers.

Each round restarts the controllers, which resets their snapshot timers. Sixteen clients write before the first snapshot
begins, and again while all three controllers write one. The leader is killed after each load. A second cluster
with 1,000 partitions is measured in turns with the large one, with one client. At the end the sixteen clients write
through a whole snapshot of each controller.
"""

import pathlib
import statistics
import sys
import time
from collections.abc import Iterable
from itertools import pairwise
from typing import Any, Final

import attrs
import trio

from benchmarks import load, machine
from benchmarks.clusters import fresh_cluster, leader_of
from benchmarks.large_cluster import (
    PARTITIONS_PER_TOPIC,
    WITHIN_S,
    Processes,
    create_topics,
    restart,
    roles,
    until_caught_up,
    until_write,
)
from quorate.admin.clusters.cluster import NodeProcess
from quorate.metadata.raft.log.layout import OWN_PART_SUFFIX

_SETTINGS: Final = {
    "metadata.log.max.snapshot.interval.ms": "40000",
    "metadata.log.max.record.bytes.between.snapshots": str(2**30),
}
_CLIENTS: Final = 16
_LOAD_S: Final = 3


async def run(directory: pathlib.Path, *, partitions: int, times: int) -> dict[str, Any]:
    found: dict[str, Any] = {"machine": attrs.asdict(await machine.measure(directory))}
    async with fresh_cluster(directory / "large", controllers=3, brokers=3, settings=_SETTINGS) as large:
        await create_topics(large, range(partitions // PARTITIONS_PER_TOPIC))
        async with fresh_cluster(directory / "small", controllers=3, brokers=3) as small:
            await create_topics(small, range(1000 // PARTITIONS_PER_TOPIC))
            await _until(large.brokers, writing=False)
            rounds = [await _round(large, small) for _ in range(times)]
            small.kill_all()
        found |= {key: statistics.median(one[key] for one in rounds) for key in rounds[0]}
        found["longest_without_a_write_ms"] = await _longest_gap_s(large) * 1000
        large.kill_all()
    return found


async def _round(large: Processes, small: Processes) -> dict[str, float]:
    await restart(large.controllers)
    await until_write(large)
    await until_caught_up(large, [*large.nodes.values()])
    found = {"time of a write, large / small": await _write_ms(large) / await _write_ms(small)}
    before = await _writes_per_s(large, writing=False)
    found |= await _kill_leader(large, "outside")
    await _until(large.controllers, writing=True)
    found["writes during snapshots / before"] = await _writes_per_s(large, writing=True) / before
    found |= await _kill_leader(large, "inside")
    print(found, file=sys.stderr)
    return found


def _is_writing(node: NodeProcess) -> bool:
    return any(node.files.data.glob("*" + OWN_PART_SUFFIX))


async def _until(nodes: Iterable[NodeProcess], *, writing: bool) -> None:
    with trio.fail_after(WITHIN_S):
        for node in nodes:
            while _is_writing(node) != writing:  # noqa: ASYNC110  another process
                await trio.sleep(0.2)


async def _write_ms(cluster: Processes) -> float:
    return (await load.closed_loop(await leader_of(cluster), clients=1, seconds=1)).p50_ms


async def _writes_per_s(cluster: Processes, *, writing: bool) -> float:
    result = await load.closed_loop(await leader_of(cluster), clients=_CLIENTS, seconds=_LOAD_S)
    if any(_is_writing(node) != writing for node in cluster.controllers):
        why = "ended too early: raise" if writing else "began too early: lower"
        raise load.LoadFailed(f"a snapshot {why} --partitions")
    return result.per_s


async def _longest_gap_s(cluster: Processes) -> float:
    acknowledged: list[float] = []

    class Writer(load.Writer):
        async def ask(self) -> None:
            await super().ask()
            acknowledged.append(time.perf_counter())

    leader, longest_s = await leader_of(cluster), 0.0
    begun: set[int] = set()
    finished: set[int] = set()
    while len(finished) < len(cluster.controllers):
        acknowledged[:] = [time.perf_counter()]
        await load.closed_loop(leader, clients=_CLIENTS, seconds=_LOAD_S, make=Writer)
        longest_s = max(longest_s, *(later - earlier for earlier, later in pairwise(acknowledged)))
        writing = {node.files.id for node in cluster.controllers if _is_writing(node)}
        begun |= writing
        finished |= begun - writing
    return longest_s


async def _kill_leader(cluster: Processes, where: str) -> dict[str, float]:
    leader, _ = await roles(cluster)
    leader.kill()
    failover_s = await until_write(cluster)
    await restart([leader])
    return {
        f"killed {where} a snapshot: next write, s": failover_s,
        f"killed {where} a snapshot: caught up, s": await until_caught_up(cluster, [leader]),
    }
