"""Brokers in ZooKeeper mode as processes: ordinary clients, killed controllers, paused ones."""

import json
import pathlib
import sys

import pytest
import trio

from quorate.cli.demos.failover_parts import Writer, create_topics
from quorate.metadata.findings import Severity
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.configs import decode_config
from tests.e2e.conftest import WITHIN_S, full, needs
from tests.e2e.progress import progress
from tests.e2e.zookeeper.clusters import ZooKeeperCluster, zookeeper_cluster
from tests.rigs.commands import call_main

pytestmark = [pytest.mark.e2e, pytest.mark.usefixtures("in_the_clear")]

KILLS = 5 if full() else 1


@pytest.mark.slow
async def test_acknowledged_writes_survive_killed_controllers_in_zookeeper_mode(
    tmp_path: pathlib.Path,
) -> None:
    async with zookeeper_cluster(tmp_path) as cluster:
        await create_topics(cluster.brokers.files)
        await _walk(cluster, "kafka_python")
        at = f"127.0.0.1:{cluster.brokers.files.nodes[0].port}"
        ran = await trio.to_thread.run_sync(call_main, "cluster", "health", "--json", "--bootstrap", at)
        health = json.loads(ran.out)
        assert (health["voters"], health["not_checked"], health["brokers"]["total"]) == (None, [], 3)
        async with Writer.writing(cluster.brokers.files) as writer:
            writer.go()
            for _ in range(KILLS):
                await progress(writer)
                leader = await cluster.controller()
                leader.kill()
                await leader.wait()
                await progress(writer)
                assert await cluster.controller(other_than=leader)
                await leader.start()
                await cluster.brokers.ready(within_s=WITHIN_S)
            await writer.stop()
        await _nothing_is_lost(cluster, writer)


@pytest.mark.slow
async def test_a_paused_controller_that_wakes_up_changes_nothing(tmp_path: pathlib.Path) -> None:
    async with zookeeper_cluster(tmp_path) as cluster:
        await create_topics(cluster.brokers.files)
        async with Writer.writing(cluster.brokers.files) as writer:
            writer.go()
            await progress(writer)
            paused = await cluster.controller()
            paused.suspend()
            try:
                await cluster.controller(other_than=paused)
                await progress(writer)
            finally:
                paused.resume()
            await cluster.brokers.ready(within_s=WITHIN_S)
            await progress(writer)
            await writer.stop()
        await _nothing_is_lost(cluster, writer)


if full():  # it takes minutes

    async def test_brokers_resume_without_loss_after_a_zookeeper_outage(tmp_path: pathlib.Path) -> None:
        async with zookeeper_cluster(tmp_path) as cluster:
            await create_topics(cluster.brokers.files)
            async with Writer.writing(cluster.brokers.files) as writer:
                writer.go()
                for _ in range(2):
                    await progress(writer)
                    cluster.server.members[1].kill()
                    await cluster.server.members[1].wait()
                    await cluster.server.start()
                    await cluster.server.ready(within_s=WITHIN_S)
                    await progress(writer)
                await writer.stop()
            await _nothing_is_lost(cluster, writer)

    @pytest.mark.parametrize("client", ["confluent", "aio"])
    async def test_client_libraries_administer_a_cluster_in_zookeeper_mode(
        tmp_path: pathlib.Path, client: str
    ) -> None:
        async with zookeeper_cluster(tmp_path) as cluster:
            await _walk(cluster, client)

    async def test_kcat_sees_all_brokers(tmp_path: pathlib.Path) -> None:
        needs("kcat")
        async with zookeeper_cluster(tmp_path) as cluster:
            done = await trio.run_process(
                ["kcat", "-L", "-J", "-b", cluster.brokers.files.bootstrap], capture_stdout=True
            )

            listed = json.loads(done.stdout)
            assert {one["id"] for one in listed["brokers"]} == {1, 2, 3}
            assert listed["controllerid"] in {1, 2, 3}


async def _walk(cluster: ZooKeeperCluster, client: str) -> None:
    topic = f"walk-{client.replace('_', '-')}"
    command = [sys.executable, "-m", f"tests.e2e.clients.{client}", cluster.brokers.files.bootstrap, topic]
    done = await trio.run_process(command, capture_stdout=True, capture_stderr=True, check=False)
    assert done.returncode == 0, done.stderr.decode()[-3000:]

    found = json.loads(done.stdout)
    assert set(found.pop("leaders")) <= {1, 2, 3}
    found.pop("credentials", None)
    assert found == {
        "listed": True,
        "configs": {"retention.ms": "1000", "cleanup.policy": "compact"},
        "partitions": 4,
        "gone": True,
        "deleted_again": "UNKNOWN_TOPIC_OR_PART",
    }


async def _nothing_is_lost(cluster: ZooKeeperCluster, writer: Writer) -> None:
    """ZooKeeper has the last acknowledged values in Kafka's format, and every replica is served."""
    await cluster.brokers.ready(within_s=WITHIN_S)
    tree = await cluster.tree()
    settings = decode_config(tree[paths.topic_config("orders")].data)
    assert settings["retention.ms"] == writer.acknowledged[-1].value
    reading = await cluster.reading()
    assert not reading.of(Severity.BLOCKER)
    assert not reading.of(Severity.WARNING)
    assert set(reading.brokers) == {1, 2, 3}
