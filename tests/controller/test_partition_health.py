"""Partitions without their leader, counted in the background."""

import random

import pytest
import trio
import trio.testing

from quorate.controller.partition_health import (
    NOT_PREFERRED,
    OFFLINE,
    PartitionCounts,
    PartitionHealth,
    recount,
)
from quorate.metadata.image.rows import CHUNK_SLOTS
from quorate.metadata.image.topics import TopicsImage
from quorate.metadata.records import PartitionChangeRecord, RemoveTopicRecord
from tests.controller.cluster_state import ClusterState

Clock = trio.testing.MockClock


@pytest.fixture
def cluster() -> ClusterState:
    cluster = ClusterState()
    for broker_id in (1, 2, 3):
        cluster.add_broker(broker_id)
    return cluster


def lead(cluster: ClusterState, topic: str, partition: int, leader: int) -> None:
    record = PartitionChangeRecord(
        version=0, topic_id=cluster.topic(topic).id, partition_id=partition, leader=leader
    )
    cluster.replay([record])


def count(topics: TopicsImage, before: PartitionCounts | None = None) -> PartitionCounts:
    after = PartitionCounts(topics)
    for _ in recount(before or PartitionCounts(), after):
        pass
    return after


def by_walking(topics: TopicsImage) -> tuple[int, int]:
    partitions = [partition for topic in topics for _, partition in topic.partitions()]
    offline = sum(p.leader == -1 for p in partitions)
    return offline, sum(p.leader != p.preferred_replica for p in partitions)


def test_a_healthy_cluster_has_no_offline_or_imbalanced_partitions(cluster: ClusterState) -> None:
    cluster.add_topic("t", [1, 2], [2, 3], [3, 1])

    found = count(cluster.image.topics)

    assert (found.offline, found.not_preferred, found.by_topic) == (0, 0, {})


def test_offline_and_imbalanced_partitions_are_counted(cluster: ClusterState) -> None:
    cluster.add_topic("t", [1, 2], [2, 3], [3, 1])
    cluster.add_topic("u", [1, 2])
    lead(cluster, "t", 0, 2)
    lead(cluster, "t", 1, -1)
    lead(cluster, "u", 0, -1)

    found = count(cluster.image.topics)

    assert (found.offline, found.not_preferred) == (2, 3)


def test_incremental_counts_equal_a_recount(cluster: ClusterState) -> None:
    rng = random.Random(5)
    for number in range(8):
        cluster.add_topic(f"t{number}", *[[1, 2, 3]] * (1 + number * 20))
    counted = count(cluster.image.topics)
    for step in range(60):
        number = rng.randrange(8)
        name = f"t{number}"
        if step % 20 == 19:
            cluster.replay([RemoveTopicRecord(version=0, topic_id=cluster.topic(name).id)])
            cluster.add_topic(name, *[[2, 1]] * (1 + number * 20))
        else:
            lead(cluster, name, rng.randrange(1 + number * 20), rng.choice([-1, 1, 2]))
        if step % 3 == 0:
            counted = count(cluster.image.topics, counted)
            assert (counted.offline, counted.not_preferred) == by_walking(cluster.image.topics)


def test_an_unchanged_topic_is_not_counted_again(cluster: ClusterState) -> None:
    cluster.add_topic("large", *[[1, 2]] * (CHUNK_SLOTS * 10))
    cluster.add_topic("small", [1, 2])
    first = count(cluster.image.topics)
    lead(cluster, "small", 0, -1)

    steps = sum(1 for _ in recount(first, PartitionCounts(cluster.image.topics)))

    assert steps == 3  # the small one's chunk, and each topic
    assert sum(1 for _ in recount(PartitionCounts(), PartitionCounts(cluster.image.topics))) == 3 + 10


async def test_the_newest_image_is_counted_and_the_age_of_the_count_is_reported(
    cluster: ClusterState, autojump_clock: Clock, nursery: trio.Nursery
) -> None:
    cluster.add_topic("t", [1, 2])
    health = PartitionHealth(lambda: cluster.image.topics)
    assert list(health.samples()) == []

    nursery.start_soon(health.run)
    await trio.testing.wait_all_tasks_blocked()
    assert [sample.value for sample in health.samples()] == [0, 0, 0]

    lead(cluster, "t", 0, -1)
    await trio.sleep(0.5)
    assert [sample.value for sample in health.samples()] == [0, 0, 0.5]
    await trio.sleep(0.75)
    assert [sample.value for sample in health.samples()] == [1, 1, pytest.approx(0.25)]
    assert [sample.family for sample in health.samples()][:2] == [OFFLINE, NOT_PREFERRED]
