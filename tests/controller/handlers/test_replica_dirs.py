"""AssignReplicasToDirs: the directories of replicas, and replicas in an offline directory."""

import uuid

import attrs
import pytest

from quorate.controller.handlers.replica_dirs import assign_replicas_to_dirs
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import LOST_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.protocol.brokers import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsRequestDirectoryData,
    AssignReplicasToDirsRequestPartitionData,
    AssignReplicasToDirsRequestTopicData,
)
from quorate.metadata.records import UNCHANGED, FeatureLevelRecord, PartitionChangeRecord
from tests.controller.cluster_state import ClusterState, directory, rejection_code

UNKNOWN = uuid.UUID(int=(9 << 100))


@pytest.fixture
def cluster() -> ClusterState:
    """Broker 1 has two directories. It leads t-0 and t-1, and has not reported their directories."""
    made = ClusterState()
    made.add_broker(1, directories=2)
    for broker_id in (2, 3):
        made.add_broker(broker_id)
    made.add_topic("t", (1, 2), (1, 3), directories=(UNASSIGNED_DIRECTORY, directory(2)))
    made.add_topic("other", (2, 3))
    return made


def request(
    cluster: ClusterState, *said: tuple[uuid.UUID, uuid.UUID, int], sender: int = 1
) -> AssignReplicasToDirsRequest:
    """(directory, topic id, partition)."""
    return AssignReplicasToDirsRequest(
        broker_id=sender,
        broker_epoch=cluster.broker(sender).epoch,
        directories=tuple(
            AssignReplicasToDirsRequestDirectoryData(
                id=where,
                topics=(
                    AssignReplicasToDirsRequestTopicData(
                        topic_id=topic,
                        partitions=(AssignReplicasToDirsRequestPartitionData(partition_index=index),),
                    ),
                ),
            )
            for where, topic, index in said
        ),
    )


def assign(
    cluster: ClusterState, *said: tuple[uuid.UUID, uuid.UUID, int], sender: int = 1
) -> list[ErrorCode]:
    response = cluster.run(assign_replicas_to_dirs, request(cluster, *said, sender=sender))
    assert [(d.id, t.topic_id) for d in response.directories for t in d.topics] == [s[:2] for s in said]
    return [p.error_code for d in response.directories for t in d.topics for p in t.partitions]


def test_assign_replicas_to_dirs_stores_the_directories(cluster: ClusterState) -> None:
    topic = cluster.topic("t").id
    assert assign(cluster, (directory(1, 0), topic, 0), (directory(1, 1), topic, 1)) == [ErrorCode.none] * 2

    assert cluster.partition("t", 0).directories == (directory(1, 0), directory(2))
    assert cluster.partition("t", 1).directories[0] == directory(1, 1)
    assert (cluster.partition("t", 0).leader, cluster.partition("t", 0).leader_epoch) == (1, 0)


def test_unchanged_directory_writes_no_record(cluster: ClusterState) -> None:
    said = (directory(1, 0), cluster.topic("t").id, 0)
    assign(cluster, said)
    before = cluster.next_offset
    assert assign(cluster, said) == [ErrorCode.none]
    assert cluster.next_offset == before


@pytest.mark.parametrize("where", [LOST_DIRECTORY, UNKNOWN])
def test_replica_in_an_offline_directory_loses_leadership_and_leaves_the_isr(
    cluster: ClusterState, where: uuid.UUID
) -> None:
    assert assign(cluster, (where, cluster.topic("t").id, 0)) == [ErrorCode.none]

    after = cluster.partition("t", 0)
    assert (after.leader, after.isr, after.directories[0]) == (2, (2,), where)
    assert after.leader_epoch == 1


def test_online_directory_changes_neither_leader_nor_isr(cluster: ClusterState) -> None:
    assign(cluster, (directory(2), cluster.topic("t").id, 0), sender=2)
    assign(cluster, (directory(1, 1), cluster.topic("t").id, 0))
    (record,) = [r for r in cluster.records if isinstance(r, PartitionChangeRecord)][-1:]
    assert (record.isr, record.leader, record.replicas) == (UNCHANGED, UNCHANGED, UNCHANGED)


def test_assign_replicas_to_dirs_rejects_invalid_partitions_individually(cluster: ClusterState) -> None:
    topic = cluster.topic("t").id
    here = directory(1, 0)
    assert assign(
        cluster,
        (here, UNKNOWN, 0),
        (here, topic, 7),
        (here, cluster.topic("other").id, 0),
        (here, topic, 0),
        (directory(1, 1), topic, 0),
    ) == [
        ErrorCode.unknown_topic_id,
        ErrorCode.unknown_topic_or_partition,
        ErrorCode.not_leader_or_follower,
        ErrorCode.none,
        ErrorCode.invalid_request,
    ]
    assert cluster.partition("t", 0).directories[0] == here


def test_assign_replicas_to_dirs_rejects_a_stale_broker_epoch(cluster: ClusterState) -> None:
    asked = attrs.evolve(request(cluster), broker_epoch=cluster.broker(1).epoch - 1)
    assert rejection_code(cluster, assign_replicas_to_dirs, asked) is ErrorCode.stale_broker_epoch
    assert (
        rejection_code(cluster, assign_replicas_to_dirs, attrs.evolve(asked, broker_id=9))
        is ErrorCode.stale_broker_epoch
    )


def test_assign_replicas_to_dirs_is_rejected_below_its_metadata_version(cluster: ClusterState) -> None:
    cluster.replay([FeatureLevelRecord(name="metadata.version", feature_level=16)])
    assert rejection_code(cluster, assign_replicas_to_dirs, request(cluster)) is ErrorCode.unsupported_version
