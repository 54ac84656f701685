"""Runs a cluster under load, restarts some nodes in turn, and samples their resources.

Clients set configs all the time, topics come and go while twenty are there, and a new client reads all metadata five
times a second. The last controller and the last broker are restarted in turn, in order and by SIGKILL; the other nodes
live through all of it.

The first minutes of a run do not judge memory. The cache of the log's newest 10,000 batches fills: with 16 writers for
five and a half minutes a broker grew by 12 MiB. The number of Python's objects stands still after 20,000 writes.
"""

import itertools
import pathlib
import random

import attrs
import trio

from quorate.admin.clusters.cluster import Cluster, NodeProcess, running
from quorate.admin.clusters.cluster_files import ClusterSpec, lay_out
from quorate.admin.ports import HeldPorts
from tests.soak.judgement import Bound, Verdict, judge
from tests.soak.load import Load
from tests.soak.sampling import DIRECTORY, FILES, MEMORY, MIB, THREADS, Lives

RETENTION_BYTES = 32 * MIB
SETTINGS = {
    "metadata.max.retention.bytes": str(RETENTION_BYTES),
    "metadata.log.segment.bytes": str(8 * MIB),
    "metadata.log.max.record.bytes.between.snapshots": str(2 * MIB),
}
"""Small, so that minutes give as many snapshots and deleted segments as hours would."""
BOUNDS = (
    Bound(quantity=MEMORY, unit="MiB", per_hour=16, noise=8),
    Bound(quantity=FILES, unit="files", per_hour=6, noise=6),
    Bound(quantity=THREADS, unit="threads", per_hour=2, noise=3),
    # Beside what retention counts: 8 MiB of reserve, 16 MiB preallocated, a snapshot interval, what is being written.
    Bound(quantity=DIRECTORY, unit="MiB", per_hour=float("inf"), noise=0, at_most=RETENTION_BYTES / MIB + 40),
)
_SAMPLE_S = 2.0
_READY_S = 60.0


@attrs.frozen(kw_only=True)
class Plan:
    minutes: float
    writers: int = 4

    @property
    def warm_up_s(self) -> float:
        """Caches fill, and the allocator finds its size: a quarter of the time, ten minutes at most."""
        return min(self.minutes * 60 / 4, 600)

    @property
    def restart_every_s(self) -> float:
        return max(20.0, self.minutes * 60 / 20)


@attrs.define(eq=False)
class Result:
    load: Load
    restarts: int = 0
    verdicts: list[Verdict] = attrs.Factory(list)

    @property
    def problems(self) -> list[str]:
        return [
            f"{one.who}: {one.bound.quantity}: {one.problem}"
            for one in self.verdicts
            if one.problem is not None
        ]


async def soak(directory: pathlib.Path, plan: Plan) -> Result:
    """Three controllers and two brokers. One of each kind lives through all of it; the others are restarted in turn."""
    result, lives = Result(load=Load()), Lives()
    with HeldPorts() as ports:
        wanted = ClusterSpec(controllers=3, brokers=2, controller_settings=SETTINGS, broker_settings=SETTINGS)
        files = lay_out(directory / "cluster", ports, random.Random(), wanted)
        async with running(files) as cluster:
            await cluster.ready(within_s=_READY_S)
            with trio.move_on_after(plan.minutes * 60):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(result.load.run, files, plan.writers)
                    nursery.start_soon(result.load.look, files)
                    nursery.start_soon(_restart, cluster, plan, result)
                    nursery.start_soon(_sample, cluster, lives)
            await cluster.ready(within_s=_READY_S)
    for (name, life), series in sorted(lives.series.items()):
        for bound in BOUNDS:
            verdict = judge(f"{name} ({life})", bound, series[bound.quantity], plan.warm_up_s)
            if verdict is not None:
                result.verdicts.append(verdict)
    return result


async def _sample(cluster: Cluster[NodeProcess], lives: Lives) -> None:
    while True:
        for node in cluster.nodes.values():
            lives.sample(node, trio.current_time())
        await trio.sleep(_SAMPLE_S)


async def _restart(cluster: Cluster[NodeProcess], plan: Plan, result: Result) -> None:
    """Restarts the last controller and the last broker, by SIGTERM and SIGKILL in turn."""
    victims = (cluster.controllers[-1], cluster.brokers[-1])
    for number, node in enumerate(itertools.cycle(victims)):
        await trio.sleep(plan.restart_every_s)
        if number // len(victims) % 2:
            node.kill()
            await node.wait()
        else:
            await node.stop()
        await node.start()
        await cluster.ready(within_s=_READY_S)
        result.restarts += 1
