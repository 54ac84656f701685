"""CreatePartitions, with automatic and manual assignments."""

from collections.abc import Sequence

import pytest

from quorate.controller.handlers.partitions import create_partitions
from quorate.metadata.acls.permissions import Operation, Resource
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import (
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
)
from quorate.metadata.records import PartitionChangeRecord
from tests.controller.cluster_state import ClusterState, permit_only, rejection_code


@pytest.fixture
def cluster() -> ClusterState:
    made = ClusterState()
    for broker_id in (1, 2, 3):
        made.add_broker(broker_id)
    made.add_topic("t", (1, 2), (2, 3))
    return made


def grow(
    cluster: ClusterState,
    name: str,
    count: int,
    assignments: Sequence[Sequence[int]] | None = None,
    validate_only: bool = False,
) -> ErrorCode:
    before = cluster.next_offset
    request = CreatePartitionsRequest(
        topics=(_topic(name, count, assignments),), timeout_ms=1, validate_only=validate_only
    )
    result = cluster.run(create_partitions, request).results[0]
    if result.error_code is not ErrorCode.none:
        assert result.error_message
        assert cluster.next_offset == before
    code: ErrorCode = result.error_code
    return code


def _topic(
    name: str, count: int, assignments: Sequence[Sequence[int]] | None = None
) -> CreatePartitionsTopic:
    return CreatePartitionsTopic(
        name=name,
        count=count,
        assignments=None
        if assignments is None
        else tuple(CreatePartitionsAssignment(broker_ids=tuple(a)) for a in assignments),
    )


def test_create_partitions_uses_the_topics_replication_factor(cluster: ClusterState) -> None:
    assert grow(cluster, "t", 5) is ErrorCode.none

    topic = cluster.topic("t")
    assert topic.partition_count == 5
    assert cluster.partition("t", 0).replicas == (1, 2)
    for index in (2, 3, 4):
        partition = cluster.partition("t", index)
        assert len(set(partition.replicas)) == 2
        assert (partition.isr, partition.leader) == (partition.replicas, partition.replicas[0])


def test_create_partitions_follows_a_manual_assignment(cluster: ClusterState) -> None:
    assert grow(cluster, "t", 4, [(3, 1), (2, 1)]) is ErrorCode.none

    assert cluster.partition("t", 2).replicas == (3, 1)
    assert cluster.partition("t", 3).replicas == (2, 1)


@pytest.mark.parametrize(
    ("name", "count", "assignments", "code"),
    [
        ("u", 3, None, ErrorCode.unknown_topic_or_partition),
        ("t", 2, None, ErrorCode.invalid_partitions),
        ("t", 1, None, ErrorCode.invalid_partitions),
        ("t", -1, None, ErrorCode.invalid_partitions),
        ("t", 4, [(1, 2)], ErrorCode.invalid_replica_assignment),
        ("t", 3, [(1, 2), (2, 3)], ErrorCode.invalid_replica_assignment),
        ("t", 3, [], ErrorCode.invalid_replica_assignment),
        ("t", 3, [()], ErrorCode.invalid_replica_assignment),
        ("t", 3, [(1,)], ErrorCode.invalid_replica_assignment),
        ("t", 3, [(1, 2, 3)], ErrorCode.invalid_replica_assignment),
        ("t", 3, [(1, 1)], ErrorCode.invalid_replica_assignment),
        ("t", 3, [(1, 9)], ErrorCode.invalid_replica_assignment),
    ],
)
def test_create_partitions_rejects_invalid_counts_and_assignments(
    cluster: ClusterState, name: str, count: int, assignments: list[tuple[int, ...]] | None, code: ErrorCode
) -> None:
    assert grow(cluster, name, count, assignments) is code


def test_create_partitions_rejects_an_assignment_without_an_active_broker(cluster: ClusterState) -> None:
    cluster.set_broker(1, fenced=True)
    cluster.set_broker(2, in_controlled_shutdown=True)

    assert grow(cluster, "t", 3, [(1, 2)]) is ErrorCode.invalid_replica_assignment
    assert grow(cluster, "t", 3, [(1, 3)]) is ErrorCode.none
    assert cluster.partition("t", 2).isr == (3,)


def test_create_partitions_rejects_a_replication_factor_above_the_broker_count(cluster: ClusterState) -> None:
    for broker_id in (1, 2):
        cluster.set_broker(broker_id, in_controlled_shutdown=True)

    assert grow(cluster, "t", 3) is ErrorCode.invalid_replication_factor


def test_create_partitions_rejects_a_duplicate_topic(cluster: ClusterState) -> None:
    request = CreatePartitionsRequest(topics=(_topic("t", 3), _topic("t", 4)), timeout_ms=1)

    results = cluster.run(create_partitions, request).results

    assert [(r.name, r.error_code) for r in results] == [("t", ErrorCode.invalid_request)]
    assert cluster.topic("t").partition_count == 2


def test_create_partitions_requires_alter_on_the_topic(cluster: ClusterState) -> None:
    cluster.permits = permit_only()
    assert grow(cluster, "t", 3) is ErrorCode.topic_authorization_failed
    assert grow(cluster, "unknown", 3) is ErrorCode.topic_authorization_failed

    cluster.permits = permit_only((Operation.ALTER, Resource.TOPIC, "t"))
    assert grow(cluster, "t", 3) is ErrorCode.none


def test_create_partitions_with_validate_only_writes_nothing(cluster: ClusterState) -> None:
    before = cluster.next_offset

    assert grow(cluster, "t", 3, validate_only=True) is ErrorCode.none
    assert cluster.next_offset == before


def test_create_partitions_uses_the_target_replication_factor_of_a_reassignment(
    cluster: ClusterState,
) -> None:
    # From (1, 2) to (3): for a while there are three replicas, and there will be one.
    change = PartitionChangeRecord(
        version=1,
        partition_id=0,
        topic_id=cluster.topic("t").id,
        replicas=(3, 1, 2),
        directories=(*cluster.partition("t").directories, cluster.broker(3).log_dirs[0]),
        removing_replicas=(1, 2),
        adding_replicas=(3,),
    )
    cluster.replay([change])

    assert grow(cluster, "t", 3) is ErrorCode.none
    assert len(cluster.partition("t", 2).replicas) == 1


def test_create_partitions_over_the_record_limit_is_rejected(cluster: ClusterState) -> None:
    request = CreatePartitionsRequest(topics=(_topic("t", 10_003),), timeout_ms=1)

    assert rejection_code(cluster, create_partitions, request) is ErrorCode.policy_violation
