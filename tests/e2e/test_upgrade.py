"""A rolling upgrade from each earlier release and the way back, with real processes. It needs the git history."""

import json
import random
import sys

import pytest
import trio

from quorate import __version__
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.local.cluster import Cluster, NodeProcess
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.writer import digest
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.addresses import parse_servers
from quorate.network.cluster_client import NoResponse, open_client
from quorate.network.ports import HeldPorts
from quorate.server.snapshot_formats import stored_format
from tests.compatibility.releases import check_out, since
from tests.e2e.conftest import WITHIN_S, needs
from tests.e2e.releases import release
from tests.rigs.commands import quorate_async
from tests.rigs.waiting import until

__all__ = ["release"]  # a fixture

pytestmark = [pytest.mark.e2e, pytest.mark.full]

PARTITIONS = 20
SETTINGS = {
    "metadata.log.max.record.bytes.between.snapshots": "8000",
    "metadata.max.retention.bytes": "0",
    "metadata.max.idle.interval.ms": "0",
}


class EitherRelease(NodeProcess):
    release = None
    """None: today's code."""

    def _environment(self):
        return super()._environment() | ({"PYTHONPATH": str(self.release)} if self.release else {})

    async def run_command(self, *words):
        return (await quorate_async(*words, env=self._environment())).checked().out

    async def source_version(self):
        """`quorate --version` would report the installed distribution, whichever source runs."""
        launcher = [sys.executable, "-P", "-c", "import quorate; print(quorate.__version__)"]
        return (await quorate_async(launcher=launcher, env=self._environment())).checked().out.strip()

    def has_format_3(self):
        try:
            files = LogFiles.at(self.files.data)
            return stored_format(files.snapshot_batches(files.snapshots[-1])) == 3
        except LookupError:  # the node has just deleted it, or has none
            return False

    def count(self, text):
        return self.files.log.read_text().count(text)


class Writer:
    """Creates topics until it is stopped."""

    def __init__(self, cluster):
        self.acknowledged = []
        self.stopping = False
        self._servers = parse_servers(cluster.files.bootstrap_controllers.split(","))

    async def run(self):
        async with open_client(self._servers) as client:
            for number in range(sys.maxsize):
                topic = CreatableTopic(name=f"t{number}", num_partitions=PARTITIONS, replication_factor=1)
                try:
                    response = await client.call_controller(CreateTopicsRequest(topics=(topic,)), 10_000)
                except NoResponse:
                    continue
                if response.topics[0].error_code is ErrorCode.none:
                    self.acknowledged.append(topic.name)
                if self.stopping:
                    return
                await trio.sleep(0.1)

    async def more(self, count=10):
        wanted = len(self.acknowledged) + count
        await wait_for_nodes(lambda: len(self.acknowledged) >= wanted)


async def wait_for_nodes(condition):
    await until(condition, within_s=2 * WITHIN_S, every_s=0.1)


async def restart(cluster, node, release):
    await node.stop()
    node.release = release
    await node.start()
    await cluster.ready(within_s=2 * WITHIN_S)


async def fetches_a_snapshot(cluster, node, writer):
    """The node is down until the others have deleted the log that it needs."""
    await node.stop()
    before, end = node.count("installs snapshot"), LogFiles.at(node.files.data).image().offset + 1
    others = [one for one in cluster.controllers if one is not node]
    await wait_for_nodes(lambda: all(LogFiles.at(one.files.data).snapshots[0].offset > end for one in others))
    await restart(cluster, node, node.release)
    await wait_for_nodes(lambda: node.count("installs snapshot") > before)
    await writer.more()


async def upgrade_and_return(cluster, writer, release, scratch):
    first, second, last = cluster.controllers
    assert "an earlier release" not in await first.run_command("storage", "--help")
    for node in (first, second, *cluster.brokers):
        await restart(cluster, node, None)
        await writer.more()
    await fetches_a_snapshot(cluster, last, writer)
    assert not any(node.count("in format 3") for node in cluster.nodes.values())

    (last.files.data / "image.cache").write_bytes(b"left over")
    await restart(cluster, last, None)
    assert not (last.files.data / "image.cache").exists()
    await wait_for_nodes(lambda: all(node.has_format_3() for node in cluster.nodes.values()))
    assert all(node.count("writes snapshots in format 3") == 1 for node in cluster.nodes.values())
    await fetches_a_snapshot(cluster, last, writer)

    await last.stop()
    converted = json.loads(await last.run_command("storage", "downgrade", last.files.config, "--output=json"))
    assert converted["converted"]
    last.release = release
    await last.run_command("snapshot", "save", scratch / "backup", "--bootstrap", first.files.address)
    await fetches_a_snapshot(cluster, last, writer)  # from a leader that has format 3 only
    await wait_for_nodes(lambda: not first.has_format_3() and not second.has_format_3())


async def test_a_rolling_upgrade_under_writes_loses_nothing_and_has_a_way_back(tmp_path, release):
    await check_under_writes(tmp_path, release, upgrade_and_return)


@pytest.mark.parametrize("number", since("0.5.0"))
async def test_all_nodes_upgrade_and_roll_back_without_a_conversion(tmp_path, number):
    needs("git")
    await check_under_writes(tmp_path, check_out(number, tmp_path / "source"), roll_forward_and_back)


async def roll_forward_and_back(cluster, writer, release, _scratch):
    """In each direction, the last controller also gets a snapshot from a leader of the other release."""
    last = cluster.controllers[-1]
    assert await last.source_version() != __version__
    for target in (None, release):
        for node in (*cluster.controllers, *cluster.brokers):
            if node is last:
                await fetches_a_snapshot(cluster, node, writer)
            await restart(cluster, node, target)
            await writer.more()
            watch = ("quorum", "watch", "--until-healthy", "--timeout", "60")
            await node.run_command(*watch, "--bootstrap", cluster.files.bootstrap_controllers)


async def check_under_writes(tmp_path, release, steps):
    """Starts a cluster of the release, runs the steps, and checks that all nodes have every acknowledged write."""
    spec = ClusterSpec(
        controllers=3, brokers=1, controller_settings=SETTINGS, broker_settings=SETTINGS, metadata_version=21
    )
    with HeldPorts() as ports:
        cluster = Cluster(lay_out(tmp_path / "cluster", ports, random.Random(), spec), EitherRelease)
        writer = Writer(cluster)
        try:
            for node in cluster.nodes.values():
                node.release = release
            await cluster.start()
            await cluster.ready(within_s=2 * WITHIN_S)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(writer.run)
                await writer.more()
                await steps(cluster, writer, release, tmp_path)
                writer.stopping = True
            await wait_for_nodes(lambda: len({end_of(node) for node in cluster.nodes.values()}) == 1)
            offset = end_of(cluster.controllers[0])
            images = [LogFiles.at(node.files.data).image(offset) for node in cluster.nodes.values()]
        finally:
            with trio.CancelScope(shield=True):
                await cluster.stop()

    assert len({digest(image) for image in images}) == 1
    assert {images[0].topics.by_name(name).partition_count for name in writer.acknowledged} == {PARTITIONS}
    old = cluster.controllers[-1]
    verified = json.loads(await old.run_command("log", "verify", old.files.data, "--output=json"))
    assert verified["image_digest"] == verify_directory(old.files.data).digest
    assert not any(node.count("Traceback") for node in cluster.nodes.values())


def end_of(node):
    return LogFiles.at(node.files.data).image().offset
