"""The metrics of partitions that lack a leader or replicas, or are being reassigned."""

import random

import pytest
import trio
import trio.testing

from quorate.controller.partition_health import (
    ISR_AGE,
    NOT_PREFERRED,
    OFFLINE,
    REASSIGNING,
    UNDER_MIN_ISR,
    UNDER_REPLICATED,
    IsrCounter,
    IsrCounts,
    health_samples,
)
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.table import PAGE_ROWS
from quorate.metadata.records import NO_LEADER, ConfigRecord, PartitionChangeRecord, RemoveTopicRecord
from quorate.metadata.steps import finish
from tests.controller.cluster_state import ClusterState, config
from tests.controller.drawn_clusters import all_partitions, drawn_cluster

MIN_ISR = "min.insync.replicas"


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


def count(cluster: ClusterState) -> list[float]:
    found = {sample.family.name: sample.value for sample in health_samples(cluster.image.topics.table)}
    return [found[OFFLINE.name], found[NOT_PREFERRED.name]]


def test_offline_and_imbalanced_partitions_are_counted(cluster: ClusterState) -> None:
    cluster.add_topic("t", [1, 2], [2, 3], [3, 1])
    cluster.add_topic("u", [1, 2])
    assert count(cluster) == [0, 0]

    lead(cluster, "t", 0, 2)
    lead(cluster, "t", 1, -1)
    lead(cluster, "u", 0, -1)
    assert count(cluster) == [2, 3]

    cluster.replay([RemoveTopicRecord(topic_id=cluster.topic("t").id)])
    assert count(cluster) == [1, 1]


def set_min_isr(cluster: ClusterState, kind: ResourceType, name: str, value: str | None) -> None:
    cluster.replay([ConfigRecord(resource_type=int(kind), resource_name=name, name=MIN_ISR, value=value)])


def counter_of(cluster: ClusterState, in_file: int = 1) -> IsrCounter:
    return IsrCounter(config(static={MIN_ISR: str(in_file)}), lambda: cluster.image)


def recount(counter: IsrCounter, cluster: ClusterState) -> IsrCounts:
    finish(counter.count(cluster.image))
    return counter.counts


def plain_counts(cluster: ClusterState, in_file: int) -> IsrCounts:
    """Looks at every partition, as kafka-topics does."""
    configs = cluster.image.configs
    default = configs.of(ResourceType.BROKER, "").get(MIN_ISR, in_file)
    under_replicated = 0
    under_min_isr = 0
    for topic in cluster.image.topics:
        wanted = int(configs.of(ResourceType.TOPIC, topic.name).get(MIN_ISR, default))
        for _, partition in topic.partitions():
            in_sync = len(partition.isr)
            under_replicated += in_sync < len(partition.replicas) - len(partition.adding_replicas)
            under_min_isr += partition.leader == NO_LEADER or in_sync < min(wanted, len(partition.replicas))
    return IsrCounts(under_replicated, under_min_isr)


async def test_the_minimum_isr_is_the_topics_then_the_clusters_then_the_files(cluster: ClusterState) -> None:
    cluster.add_topic("t", [1, 2, 3], isr=(1, 2))
    cluster.add_topic("single", [1])  # no minimum can ask more of it than its one replica
    counter = counter_of(cluster, in_file=3)
    assert recount(counter, cluster) == (1, 1)
    set_min_isr(cluster, ResourceType.BROKER, "", "2")
    assert recount(counter, cluster) == (1, 0)
    set_min_isr(cluster, ResourceType.TOPIC, "t", "3")
    assert recount(counter, cluster) == (1, 1)


async def test_a_replica_that_is_being_added_is_not_missed(cluster: ClusterState) -> None:
    cluster.add_topic("t", [3, 1, 2], isr=(1, 2), leader=1, adding_replicas=(3,), removing_replicas=(2,))
    assert recount(counter_of(cluster, in_file=2), cluster) == (0, 0)
    assert REASSIGNING.of(1) in health_samples(cluster.image.topics.table)


@pytest.mark.parametrize("seed", range(10))
async def test_the_counts_equal_a_plain_count_after_every_change(seed: int) -> None:
    rng = random.Random(seed)
    cluster = drawn_cluster(rng)
    in_file = rng.randint(1, 3)
    counter = counter_of(cluster, in_file)
    for step in range(20):
        assert recount(counter, cluster) == plain_counts(cluster, in_file)
        topic, index = rng.choice(all_partitions(cluster))
        value = rng.choice(["1", "2", "3", None])
        match rng.choice(["shrink", "shrink", "topic", "cluster", "replace"]):
            case "shrink":
                first = cluster.partition(topic.name, index).replicas[0]
                shrunk = PartitionChangeRecord(
                    version=0, topic_id=topic.id, partition_id=index, isr=(first,), leader=first
                )
                cluster.replay([shrunk])
            case "topic":
                set_min_isr(cluster, ResourceType.TOPIC, topic.name, value)
            case "cluster":
                set_min_isr(cluster, ResourceType.BROKER, "", value)
            case _:
                cluster.replay([RemoveTopicRecord(topic_id=topic.id)])
                cluster.add_topic(f"new-{step}", *[[1, 2, 3]] * 30, isr=(1, 2))


async def test_only_changed_pages_are_read_and_none_of_a_healthy_table(cluster: ClusterState) -> None:
    cluster.add_topic("t", *[[1, 2]] * (4 * PAGE_ROWS))
    counter = counter_of(cluster)

    def pages_read() -> int:
        return len([*counter.count(cluster.image)])

    assert pages_read() == 0
    lead(cluster, "t", 0, NO_LEADER)
    assert pages_read() == 4
    assert pages_read() == 0
    lead(cluster, "t", PAGE_ROWS, NO_LEADER)
    assert pages_read() == 1
    assert counter.counts == (0, 2)


async def test_the_samples_follow_the_image(
    cluster: ClusterState, autojump_clock: trio.testing.MockClock
) -> None:
    counter = counter_of(cluster, in_file=2)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(counter.run)
        await trio.sleep(10)
        cluster.add_topic("t", [1, 2, 3], isr=(1,))
        cluster.add_topic("u", [1, 2, 3], isr=(1, 2))
        await trio.sleep(2.5)
        found = {sample.family: sample.value for sample in counter.samples()}
        nursery.cancel_scope.cancel()
    assert (found[UNDER_REPLICATED], found[UNDER_MIN_ISR]) == (2, 1)
    assert found[ISR_AGE] == pytest.approx(0.5, abs=0.4)
