"""The metrics of partitions without their leader."""

import pytest

from quorate.controller.partition_health import NOT_PREFERRED, OFFLINE, health_samples
from quorate.metadata.records import PartitionChangeRecord, RemoveTopicRecord
from tests.controller.cluster_state import ClusterState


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
