"""Single voters that lead a large cluster, and the filled directories from which they start."""

import contextlib
import pathlib
import shutil
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Final

import attrs
import trio

from benchmarks.controllers import phases
from benchmarks.controllers.channel import Controllers, back_off
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.clusters import Cluster, Topic
from benchmarks.controllers.quorums import Quorum, Side
from benchmarks.controllers.writer import Writer
from benchmarks.kafka_controllers import DATA
from benchmarks.machine import cpu_seconds, resident_mb
from quorate.disks.metadata_logs.kraft_log import read_identity
from quorate.disks.metadata_logs.offline_log import LogFiles

LEADER: Final = 1
TOPIC_LABEL: Final = "topic"
WITHIN_S: Final = 600
SNAPSHOT_AT_ONCE: Final = {"metadata.log.max.snapshot.interval.ms": "1000"}
_WITHOUT_SNAPSHOTS: Final = {"metadata.log.max.record.bytes.between.snapshots": str(2**40)}

Turn = Callable[[], Awaitable[Figures]]
"""It measures one side once."""


@attrs.frozen
class Leader:
    """A running voter, and its clients."""

    quorum: Quorum
    controllers: Controllers
    writer: Writer

    @property
    def pid(self) -> int:
        return self.quorum.pids()[LEADER]


@attrs.frozen(kw_only=True)
class Setup:
    """What all measurements of one cluster share."""

    topics: Sequence[Topic]
    kafka: Leader
    quorate_filled: pathlib.Path
    """The directory from which each of Quorate's leaders starts."""
    scratch: pathlib.Path
    settings: Mapping[str, str]

    def quorate_leader(self, side: Side) -> contextlib.AbstractAsyncContextManager[Leader]:
        """Starts a new process, which has no response and no converted snapshot in its caches."""
        return started(side, self.quorate_filled, self.scratch, self.settings)

    @contextlib.asynccontextmanager
    async def beside_kafka(self, side: Side, settings: Mapping[str, str]) -> AsyncIterator[Quorum]:
        """Yields Kafka's quorum with a directory and settings of its own, for a node that joins it."""
        with tempfile.TemporaryDirectory(dir=self.scratch) as directory:
            quorum = Quorum(side, pathlib.Path(directory), {**self.settings, **settings}, [LEADER])
            quorum.cluster_id = self.kafka.quorum.cluster_id
            quorum.ports = self.kafka.quorum.ports
            async with quorum.watched():
                yield quorum


class ProcessClock:
    """Measures one process from now on. The peak of memory is that of its whole life."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._cpu_before = cpu_seconds(pid)
        self._began = time.perf_counter()

    def read(self) -> Figures:
        return {
            "seconds": time.perf_counter() - self._began,
            "cpu_s": cpu_seconds(self._pid) - self._cpu_before,
            "peak_mb": resident_mb(self._pid, "VmHWM"),
        }


async def fill(side: Side, cluster: Cluster, partitions: int, filled: pathlib.Path) -> None:
    """Creates the directory `filled`, which is that of a controller with these partitions and a snapshot of them."""
    with tempfile.TemporaryDirectory(dir=filled.parent) as name:
        scratch = pathlib.Path(name)
        async with phases.started(side, cluster, scratch, _WITHOUT_SNAPSHOTS, [LEADER]) as run:
            await run.add_brokers(up_to=cluster.brokers)
            run.plan_topics(TOPIC_LABEL, partitions)
            await run.measure("create")
        log_only = run.quorum.node_directory(LEADER) / DATA
        async with started(side, log_only, scratch, SNAPSHOT_AT_ONCE) as leader:
            data = leader.quorum.node_directory(LEADER) / DATA
            await until_next_snapshot(data)
            await until_next_snapshot(data)  # the first one may have begun during the replay
            await leader.quorum.kill([LEADER])
            data.rename(filled)


@contextlib.asynccontextmanager
async def started(
    side: Side, source: pathlib.Path, scratch: pathlib.Path, settings: Mapping[str, str]
) -> AsyncIterator[Leader]:
    """Starts a controller on a copy of a directory, and waits until it has replayed it."""
    with tempfile.TemporaryDirectory(dir=scratch) as directory:
        quorum = Quorum(side, pathlib.Path(directory), settings, [LEADER])
        quorum.cluster_id = read_identity(source).cluster_id
        await quorum.format([LEADER])
        data = quorum.node_directory(LEADER) / DATA
        shutil.rmtree(data)
        shutil.copytree(source, data)
        with contextlib.closing(Controllers(quorum.ports, LEADER)) as controllers:
            async with quorum.watched():
                writer = Writer(controllers)
                await quorum.start([LEADER])
                with phases.within(WITHIN_S, "the start"):
                    await writer.until_shown(LEADER, await writer.write())
                yield Leader(quorum, controllers, writer)


async def until_next_snapshot(data: pathlib.Path) -> None:
    """Waits until a metadata directory has a snapshot that it does not have now."""
    known = set(LogFiles.at(data).snapshots)
    with phases.within(WITHIN_S, "the snapshot"):
        began = trio.current_time()
        while known.issuperset(LogFiles.at(data).snapshots):
            await back_off(began)
