"""docs/moving-replicas.md on Kafka's brokers, while a producer writes, and commands and a controller are killed."""

import pathlib
import random
import subprocess
from collections import Counter
from typing import Any

import pytest
import trio

from quorate.local.cluster import QUORATE
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic
from tests.e2e.conftest import needs
from tests.e2e.kafka.messages import Stream, everything, produce
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import environment
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.full]

_PARTITIONS = 4
_TOPICS = ("--topic", "archive,orders")
"""The archive is large enough for a throttle to hold it up. The producer writes the orders."""
_SLOW = ("--throttle", "10", "--batch-size", "1")
_FAST = ("--throttle", "50000000")
_BROKERS = {
    # A throttle acts only between two fetches, and remembers its last samples.
    "replica.fetch.max.bytes": "20000",
    "replica.fetch.response.max.bytes": "20000",
    "replication.quota.window.num": "2",
    "offsets.topic.num.partitions": "1",
}


def command(cluster: Cluster, *words: str) -> list[str]:
    return [*words, "--bootstrap", cluster.bootstrap, "--timeout", "120", "--output", "json", "--yes"]


async def run(cluster: Cluster, *words: str) -> Any:
    return (await cluster.try_quorate(*command(cluster, *words))).checked().json()


async def replicas(cluster: Cluster) -> list[tuple[int, ...]]:
    topics = (MetadataRequestTopic(name="archive"), MetadataRequestTopic(name="orders"))
    response = await cluster.ask(
        cluster.brokers[1], MetadataRequest(topics=topics, allow_auto_topic_creation=False)
    )
    return [partition.replica_nodes for topic in response.topics for partition in topic.partitions]


async def expect_replicas(cluster: Cluster, factor: int, brokers: set[int]) -> None:
    async def have_arrived() -> bool:
        found = await replicas(cluster)
        return {*map(len, found)} == {factor} and {id for ids in found for id in ids} == brokers

    await cluster.until(have_arrived, f"{factor} replicas on {brokers}")


async def kill_and_resume(cluster: Cluster, *words: str, kills_controller: bool = False) -> Any:
    """Kills the command once it has changed a partition, and returns the result of its repetition."""
    before = await replicas(cluster)
    line = [*QUORATE, *command(cluster, *words, *_SLOW)]
    process = await trio.lowlevel.open_process(
        line, stdout=subprocess.DEVNULL, env=environment(), cwd=cluster.directory
    )
    try:
        with trio.fail_after(cluster.within_s):
            while await replicas(cluster) == before:
                assert process.poll() is None
        if kills_controller:
            await (await cluster.leader()).crash()
            await cluster.leader()
    finally:
        process.kill()
    assert await process.wait() == -9
    assert [*cluster.directory.glob("*.json")]
    result = await run(cluster, *words, *_FAST)
    assert not [*cluster.directory.glob("*.json")]
    for kind in ("topics", "brokers"):
        assert "throttled" not in await cluster.admin("kafka-configs", "--describe", "--entity-type", kind)
    return result


async def move_around(cluster: Cluster) -> None:
    factor = ("topics", "alter", *_TOPICS, "--replication-factor")
    assert (await run(cluster, *factor, "3", "--dry-run"))["bytes"] > 2 * 2_000_000
    await kill_and_resume(cluster, *factor, "3", kills_controller=True)
    await expect_replicas(cluster, 3, {101, 102, 103})

    await (await cluster.add_broker(104)).start()
    await cluster.ready()
    await kill_and_resume(cluster, "partitions", "rebalance")
    await expect_replicas(cluster, 3, {101, 102, 103, 104})
    assert set(Counter(id for ids in await replicas(cluster) for id in ids).values()) == {6}

    await kill_and_resume(cluster, *factor, "2")
    await expect_replicas(cluster, 2, {101, 102, 103, 104})

    drained = await kill_and_resume(cluster, "brokers", "drain", "--id", "101", "--cordon")
    assert drained["confirmed"]
    await expect_replicas(cluster, 2, {102, 103, 104})
    assert (await run(cluster, "brokers", "describe", "--id", "101"))["brokers"][0]["cordoned"]
    planned = await run(cluster, "partitions", "rebalance", "--dry-run")
    assert all(101 not in move["replicas"] for move in planned["partitions"])
    await run(cluster, "configs", "alter", "--broker", "101", "--delete-config", "cordoned.log.dirs")


@pytest.mark.parametrize("kind", [Kind.QUORATE, Kind.KAFKA], ids=lambda kind: kind.value)
async def test_interrupted_moves_lose_no_message_and_leave_no_throttle(
    tmp_path: pathlib.Path, kind: Kind
) -> None:
    needs("java")
    layout = Layout(controller_kind=kind, brokers=3, level=30, has_acls=False, broker_settings=_BROKERS)
    async with Cluster(tmp_path, layout) as cluster:
        await cluster.start()
        await run(
            cluster,
            "topics",
            "create",
            *_TOPICS,
            "--partitions",
            str(_PARTITIONS),
            "--replication-factor",
            "1",
        )
        rng = random.Random(1)
        values = [rng.randbytes(500).hex() for _ in range(2000)]
        await trio.to_thread.run_sync(produce, cluster.bootstrap, "archive", values, {"batch.size": 10_000})
        with Stream(cluster.bootstrap, "orders", _PARTITIONS, per_second=5) as stream:
            await cluster.until(lambda: stream.consumed, "the first message")
            await move_around(cluster)
        stream.check()
        assert sorted(everything(cluster.bootstrap, "archive", _PARTITIONS)) == sorted(values)


async def test_the_only_replica_on_a_lost_broker_is_given_up_as_the_page_says(tmp_path: pathlib.Path) -> None:
    needs("java")
    async with Cluster(tmp_path, Layout(controller_kind=Kind.QUORATE, controllers=1, brokers=2)) as cluster:
        await cluster.start()
        await run(cluster, "topics", "create", "--topic", "orders", "--replica-assignment", "101")
        await cluster.nodes[101].stop(cluster.within_s)
        drain = ("brokers", "drain", "--id", "101")
        refused = (await cluster.try_quorate(*command(cluster, *drain))).checked(1).json()
        assert refused["error"]["where"] == "orders-0"

        plan = tmp_path / "plan.json"
        plan.write_text(
            '{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [102]}]}'
        )
        execute = ("partitions", "reassign", "execute", "--reassignment-json-file", str(plan))
        await run(cluster, *execute)
        unclean = ("--election-type", "unclean", "--topic", "orders", "--partition", "0")
        await run(cluster, "partitions", "elect-leaders", *unclean)
        await run(cluster, *execute, "--additional")

        await expect_replicas(cluster, 1, {102})
        assert (await run(cluster, *drain))["state"] == "drained"
