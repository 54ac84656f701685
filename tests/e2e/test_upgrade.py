"""A rolling upgrade from the previous release and the way back, with real processes. It needs the git history."""

import itertools
import json
import random
import shutil
import sys

import pytest
import trio

from quorate import __version__
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.local.cluster import Cluster, NodeProcess
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.image.writer import digest
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.addresses import parse_servers
from quorate.network.cluster_client import NoResponse, open_client
from quorate.network.ports import HeldPorts
from tests.compatibility.releases import RELEASES, check_out
from tests.disks.directories import image_at
from tests.e2e.conftest import WITHIN_S, needs
from tests.rigs.commands import quorate_async
from tests.rigs.waiting import until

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

    def count(self, text):
        return self.files.log.read_text().count(text)


class Writer:
    """Creates topics until it is stopped: in turn at the controllers, and through the broker, which forwards them."""

    def __init__(self, cluster):
        self.acknowledged = []
        self.forwarded = 0
        self.stopping = False
        self._files = cluster.files

    async def run(self):
        async with (
            open_client(parse_servers(self._files.bootstrap_controllers.split(","))) as direct,
            open_client(parse_servers(self._files.bootstrap.split(","))) as forwarded,
        ):
            for number, client in enumerate(itertools.cycle((direct, forwarded))):
                topic = CreatableTopic(name=f"t{number}", num_partitions=PARTITIONS, replication_factor=1)
                try:
                    response = await client.call_controller(CreateTopicsRequest(topics=(topic,)), 10_000)
                except NoResponse:
                    continue
                if response.topics[0].error_code is ErrorCode.none:
                    self.acknowledged.append(topic.name)
                    self.forwarded += client is forwarded
                if self.stopping:
                    return
                await trio.sleep(0.1)

    async def more(self):
        """Waits for further writes on both routes."""
        forwarded, direct = self.forwarded, len(self.acknowledged) - self.forwarded
        await wait_for_nodes(
            lambda: self.forwarded >= forwarded + 5 and len(self.acknowledged) - self.forwarded >= direct + 5
        )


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


async def format_with(cluster, release):
    """Replaces the directories that today's code has formatted."""
    voters = ",".join(
        f"{node.id}@{node.address}:{uuid_to_text(random_uuid(random.Random()))}"
        for node in cluster.files.controllers
    )
    for node in cluster.nodes.values():
        node.release = release
        shutil.rmtree(node.files.data)
        quorum = (
            f"--initial-controllers={voters}" if node in cluster.controllers else "--no-initial-controllers"
        )
        cluster_id = f"--cluster-id={cluster.files.cluster_id}"
        await node.run_command("storage", "format", node.files.config, cluster_id, quorum)


async def roll_forward_and_back(cluster, writer, release):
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


async def test_upgrade_and_rollback_under_writes_lose_nothing(tmp_path):
    needs("git")
    release = check_out(RELEASES[-1], tmp_path / "source")
    spec = ClusterSpec(controllers=3, brokers=1, controller_settings=SETTINGS, broker_settings=SETTINGS)
    with HeldPorts() as ports:
        cluster = Cluster(lay_out(tmp_path / "cluster", ports, random.Random(), spec), EitherRelease)
        writer = Writer(cluster)
        try:
            await format_with(cluster, release)
            await cluster.start()
            await cluster.ready(within_s=2 * WITHIN_S)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(writer.run)
                await writer.more()
                await roll_forward_and_back(cluster, writer, release)
                writer.stopping = True
            await wait_for_nodes(lambda: len({end_of(node) for node in cluster.nodes.values()}) == 1)
            offset = end_of(cluster.controllers[0])
            images = [image_at(node.files.data, offset) for node in cluster.nodes.values()]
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
