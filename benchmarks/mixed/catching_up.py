"""A standby of Quorate and a new controller of Kafka catch up with one of Kafka's controllers, in turns.

Its snapshot has all partitions. Each newcomer begins with an empty disk, and is measured from the start of its process
until it shows the last write before that start. CPU time and peak memory are those of the newcomer alone.
"""

import contextlib
import pathlib
import shutil
import time
from collections.abc import AsyncIterator, Mapping
from typing import Final

import trio

from benchmarks.controllers import phases
from benchmarks.controllers.channel import Controllers, back_off
from benchmarks.controllers.clock import Figures, cpu_seconds
from benchmarks.controllers.clusters import UNIFORM, Cluster
from benchmarks.controllers.quorums import NEW_CONTROLLER, Kafka, Quorate, Quorum, Side
from benchmarks.controllers.writer import Writer
from benchmarks.kafka_controllers import DATA
from benchmarks.machine import resident_mb
from benchmarks.mixed import report
from benchmarks.options import THIS_TREE
from quorate.admin.directories.kraft_log import read_identity
from quorate.admin.directories.offline_log import LogFiles

_LEADER: Final = 1
_CLUSTER: Final = Cluster(UNIFORM, brokers=12)
_WITHOUT_SNAPSHOTS: Final = {"metadata.log.max.record.bytes.between.snapshots": str(2**40)}
_SNAPSHOT_AT_ONCE: Final = {"metadata.log.max.snapshot.interval.ms": "1000"}
_WITHIN_S: Final = 1_800


async def fill(kafka: Kafka, partitions: int, scratch: pathlib.Path, filled: pathlib.Path) -> None:
    """Creates the directory `filled`, which is that of a controller with these partitions and one snapshot of them."""
    report.say(f"Kafka's controller creates {partitions:,} partitions")
    async with phases.started(kafka, _CLUSTER, scratch / "creating", _WITHOUT_SNAPSHOTS, [_LEADER]) as run:
        await run.add_brokers(up_to=_CLUSTER.brokers)
        run.plan_topics("topic", partitions)
        await run.measure("create")
    report.say("Kafka's controller restarts, and writes a snapshot")
    log_only = run.quorum.node_directory(_LEADER) / DATA
    async with _leader(kafka, log_only, scratch / "snapshot", _SNAPSHOT_AT_ONCE) as (quorum, _):
        data = quorum.node_directory(_LEADER) / DATA
        with phases.within(_WITHIN_S, "the snapshot"):
            began = trio.current_time()
            while not any(snapshot_id.offset > partitions for snapshot_id in LogFiles.at(data).snapshots):
                await back_off(began)
    data.rename(filled)


async def run(
    kafka: Kafka, filled: pathlib.Path, directory: pathlib.Path, settings: Mapping[str, str], times: int
) -> report.Rounds:
    sides: dict[str, Side] = {report.QUORATE: Quorate(THIS_TREE), report.KAFKA: kafka}
    rounds: report.Rounds = {}
    async with _leader(kafka, filled, directory, settings) as (quorum, writer):
        for side in report.turns(times):
            with phases.within(_WITHIN_S, "catching up"):
                report.add_round(rounds, side, await _catch_up(quorum, writer, sides[side]))
    return rounds


@contextlib.asynccontextmanager
async def _leader(
    kafka: Kafka, source: pathlib.Path, directory: pathlib.Path, settings: Mapping[str, str]
) -> AsyncIterator[tuple[Quorum, Writer]]:
    """Starts Kafka's controller on a copy of a directory, and waits until it has replayed it."""
    quorum = Quorum(kafka, directory, settings, [_LEADER])
    quorum.cluster_id = read_identity(source).cluster_id
    await quorum.format([_LEADER])
    shutil.copytree(source, quorum.node_directory(_LEADER) / DATA, dirs_exist_ok=True)
    with contextlib.closing(Controllers(quorum.ports, _LEADER)) as controllers:
        async with quorum.watched():
            writer = Writer(controllers)
            await quorum.start([_LEADER])
            with phases.within(_WITHIN_S, "the start"):
                await writer.until_shown(_LEADER, await writer.write())
            yield quorum, writer


async def _catch_up(quorum: Quorum, writer: Writer, side: Side) -> Figures:
    await quorum.format([NEW_CONTROLLER], side)
    value = await writer.write()
    began = time.perf_counter()
    await quorum.start([NEW_CONTROLLER])
    await writer.until_shown(NEW_CONTROLLER, value)
    pid = quorum.pids()[NEW_CONTROLLER]
    figures = {
        "seconds": time.perf_counter() - began,
        "cpu_s": cpu_seconds(pid),
        "peak_mb": resident_mb(pid, "VmHWM"),
    }
    await quorum.kill([NEW_CONTROLLER])
    shutil.rmtree(quorum.node_directory(NEW_CONTROLLER))
    return figures
