"""Consumer groups keep their offsets when every broker restarts, although they bootstrap at a lightweight broker."""

import pathlib
from functools import partial
from typing import Final

import trio
from confluent_kafka import Producer

from tests.e2e.conftest import full, needs
from tests.e2e.kafka import scenes
from tests.e2e.kafka.cluster import Cell, KafkaCluster, kafka_cluster
from tests.e2e.kafka.messages import consume, produce
from tests.rigs.nodes import Kind

GROUPS: Final = 50
AT_ONCE: Final = 10
OFFSETS: Final = "__consumer_offsets"


async def by_all_groups(cluster: KafkaCluster, topic: str, wanted: list[str]) -> None:
    """Each of them finds the lightweight broker first, gets these messages and no other, and commits."""
    light = cluster.of_kind(Kind.LIGHTWEIGHT)[0].files.address
    limit = trio.CapacityLimiter(AT_ONCE)

    async def one(group: str) -> None:
        read = partial(consume, light, topic, len(wanted), group=group)
        assert sorted(await trio.to_thread.run_sync(read, limiter=limit)) == sorted(wanted), group

    async with trio.open_nursery() as nursery:
        for number in range(GROUPS):
            nursery.start_soon(one, f"group-{number}")


if full():  # it takes a minute

    async def test_consumer_groups_resume_at_their_offsets_after_all_brokers_restart(
        tmp_path: pathlib.Path,
    ) -> None:
        needs("java")
        needs("mvn")
        settings = {"offsets.topic.num.partitions": "3"}
        cell = Cell(version="4.4.0", level=33, lightweight=1)
        async with kafka_cluster(tmp_path, cell, broker_settings=settings) as cluster:
            asks = Producer({"bootstrap.servers": cluster.of_kind(Kind.LIGHTWEIGHT)[0].files.address})
            await scenes.in_thread(asks.list_topics, OFFSETS, 10)  # may create the topic
            assert await cluster.partitions(OFFSETS) == []

            await scenes.create(cluster, "read-by-many")
            before, after = scenes.values(30, "before-"), scenes.values(30, "after-")
            await scenes.in_thread(produce, cluster.bootstrap, "read-by-many", before)
            await by_all_groups(cluster, "read-by-many", before)
            assert len(await cluster.partitions(OFFSETS)) == 3

            for broker in cluster.brokers:
                await broker.stop()
            for broker in cluster.brokers:
                await broker.start()
            await cluster.serving()
            await scenes.in_thread(produce, cluster.bootstrap, "read-by-many", after)
            await by_all_groups(cluster, "read-by-many", after)
            cluster.check_unharmed()
