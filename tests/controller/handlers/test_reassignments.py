"""AlterPartitionReassignments: start, completion, cancellation and rejections."""

import pytest

from quorate.controller.handlers import isr
from quorate.controller.handlers.alter_partition import alter_partition
from quorate.controller.handlers.reassignments import alter_partition_reassignments
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    BrokerState,
)
from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from quorate.metadata.records import ConfigRecord
from tests.controller.cluster_state import ClusterState, config, directory, rejection_code

Wanted = tuple[int, ...] | None


def a_cluster(*, lightweight: bool = False) -> ClusterState:
    made = ClusterState()
    for broker_id in range(1, 7):
        made.add_broker(broker_id, lightweight=lightweight)
    return made


@pytest.fixture
def cluster() -> ClusterState:
    return a_cluster()


def request(*wanted: tuple[str, int, Wanted], resize: bool = True) -> AlterPartitionReassignmentsRequest:
    return AlterPartitionReassignmentsRequest(
        allow_replication_factor_change=resize,
        topics=tuple(
            ReassignableTopic(
                name=name, partitions=(ReassignablePartition(partition_index=index, replicas=replicas),)
            )
            for name, index, replicas in wanted
        ),
    )


def reassign(cluster: ClusterState, *wanted: tuple[str, int, Wanted], resize: bool = True) -> list[ErrorCode]:
    """The codes, in the order of the request."""
    response = cluster.run(alter_partition_reassignments, request(*wanted, resize=resize))
    assert response.error_code is ErrorCode.none
    assert response.allow_replication_factor_change is resize
    results = [one for topic in response.responses for one in topic.partitions]
    assert all((one.error_message is None) == (one.error_code is ErrorCode.none) for one in results)
    return [one.error_code for one in results]


def lists(cluster: ClusterState, name: str = "t") -> tuple[tuple[int, ...], ...]:
    """(replicas, ISR, adding, removing)"""
    found = cluster.partition(name)
    return found.replicas, found.isr, found.adding_replicas, found.removing_replicas


def report_isr(cluster: ClusterState, *members: int) -> ErrorCode:
    """Sends the AlterPartition of a leader whose followers have caught up."""
    partition = cluster.partition("t")
    changed = AlterPartitionRequestPartitionData(
        partition_index=0,
        leader_epoch=partition.leader_epoch,
        partition_epoch=partition.partition_epoch,
        new_isr_with_epochs=tuple(BrokerState(broker_id=member) for member in members),
    )
    sender = cluster.broker(partition.leader)
    response = cluster.run(
        alter_partition,
        AlterPartitionRequest(
            broker_id=sender.id,
            broker_epoch=sender.epoch,
            topics=(AlterPartitionRequestTopicData(topic_id=cluster.topic("t").id, partitions=(changed,)),),
        ),
    )
    code: ErrorCode = response.topics[0].partitions[0].error_code
    return code


# --- brokers with data


def test_reassignment_completes_when_the_added_replicas_join_the_isr(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2, 3))

    assert reassign(cluster, ("t", 0, (6, 5, 1))) == [ErrorCode.none]
    assert lists(cluster) == ((6, 5, 1, 2, 3), (1, 2, 3), (5, 6), (2, 3))
    assert cluster.partition("t").directories == tuple(directory(b) for b in (6, 5, 1, 2, 3))
    assert (cluster.partition("t").leader, cluster.partition("t").leader_epoch) == (1, 0)

    assert report_isr(cluster, 1, 2, 3, 5) is ErrorCode.none
    assert cluster.partition("t").is_reassigning
    assert report_isr(cluster, 1, 2, 3, 5, 6) is ErrorCode.none
    assert lists(cluster) == ((6, 5, 1), (1, 5, 6), (), ())
    assert cluster.partition("t").leader_epoch == 1


def test_dead_replica_that_stays_does_not_delay_a_reassignment(cluster: ClusterState) -> None:
    # Kafka since 4.3 (KAFKA-19975).
    cluster.add_topic("t", (1, 2, 3), isr=(1, 3))
    cluster.set_broker(2, fenced=True)

    assert reassign(cluster, ("t", 0, (1, 2, 4))) == [ErrorCode.none]
    assert lists(cluster) == ((1, 2, 4, 3), (1, 3), (4,), (3,))
    report_isr(cluster, 1, 3, 4)
    assert lists(cluster) == ((1, 2, 4), (1, 4), (), ())


def test_shrinking_reassignment_waits_for_every_target_replica(cluster: ClusterState) -> None:
    # Kafka's own example: ended early, the ISR would shrink from (5, 1, 6) to (6,).
    cluster.add_topic("t", (5, 1, 2, 3, 4), isr=(5, 1))

    assert reassign(cluster, ("t", 0, (2, 3, 4, 6))) == [ErrorCode.none]
    report_isr(cluster, 5, 1, 6)
    assert lists(cluster) == ((2, 3, 4, 6, 1, 5), (5, 1, 6), (6,), (1, 5))
    report_isr(cluster, 5, 1, 2, 3, 4, 6)
    assert lists(cluster) == ((2, 3, 4, 6), (2, 3, 4, 6), (), ())


def test_reassignment_back_to_the_original_replicas_completes_at_once(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))
    reassign(cluster, ("t", 0, (3, 4)))

    assert reassign(cluster, ("t", 0, (1, 2))) == [ErrorCode.none]
    assert lists(cluster) == ((1, 2), (1, 2), (), ())


def test_reassignment_that_only_removes_replicas_completes_at_once(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2, 3))

    assert reassign(cluster, ("t", 0, (2, 3))) == [ErrorCode.none]
    assert lists(cluster) == ((2, 3), (2, 3), (), ())
    assert (cluster.partition("t").leader, cluster.partition("t").leader_epoch) == (2, 1)


def test_an_identical_target_writes_nothing(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))
    before = cluster.next_offset

    assert reassign(cluster, ("t", 0, (1, 2))) == [ErrorCode.none]
    assert cluster.next_offset == before


def test_reordering_replicas_changes_the_preferred_replica_but_not_the_leader(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))

    assert reassign(cluster, ("t", 0, (2, 1))) == [ErrorCode.none]
    assert lists(cluster) == ((2, 1), (1, 2), (), ())
    assert cluster.partition("t").leader == 1


def test_second_reassignment_is_computed_from_all_current_replicas(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))
    reassign(cluster, ("t", 0, (3, 4)))

    assert reassign(cluster, ("t", 0, (3, 5))) == [ErrorCode.none]
    assert lists(cluster) == ((3, 5, 1, 2, 4), (1, 2), (5,), (1, 2, 4))


def test_second_reassignment_removes_no_replica_of_its_target(cluster: ClusterState) -> None:
    # Kafka would go on removing 1 and 2.
    cluster.add_topic("t", (1, 2))
    reassign(cluster, ("t", 0, (3, 4)))

    assert reassign(cluster, ("t", 0, (1, 2, 3, 4))) == [ErrorCode.none]
    assert lists(cluster) == ((1, 2, 3, 4), (1, 2), (3, 4), ())
    report_isr(cluster, 1, 2, 3, 4)
    assert lists(cluster) == ((1, 2, 3, 4), (1, 2, 3, 4), (), ())


# --- cancelling


def test_cancellation_restores_the_original_replicas(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))
    reassign(cluster, ("t", 0, (3, 2)))
    report_isr(cluster, 1, 2)

    assert reassign(cluster, ("t", 0, None)) == [ErrorCode.none]
    replicas, members, adding, removing = lists(cluster)
    assert (sorted(replicas), members, adding, removing) == ([1, 2], (1, 2), (), ())


def test_cancellation_without_a_reassignment_is_rejected(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))
    assert reassign(cluster, ("t", 0, None)) == [ErrorCode.no_reassignment_in_progress]


@pytest.mark.parametrize("unclean", [False, True])
def test_cancellation_that_empties_the_isr_requires_unclean_elections(
    cluster: ClusterState, unclean: bool
) -> None:
    cluster.add_topic("t", (1, 3), isr=(3,), leader=3, adding_replicas=(3,))
    if unclean:
        cluster.replay([
            ConfigRecord(
                resource_type=2, resource_name="t", name="unclean.leader.election.enable", value="true"
            )
        ])  # fmt: skip

    expected = ErrorCode.none if unclean else ErrorCode.invalid_replica_assignment
    assert reassign(cluster, ("t", 0, None)) == [expected]
    assert lists(cluster) == (((1,), (1,), (), ()) if unclean else ((1, 3), (3,), (3,), ()))
    assert cluster.partition("t").leader == (1 if unclean else 3)
    assert cluster.partition("t").leader_recovery_state == unclean


def test_cancellation_between_the_slices_of_a_fence_keeps_no_removed_replica_in_the_isr(
    cluster: ClusterState,
) -> None:
    cluster.add_topic("t", (1, 3, 4), isr=(1, 3), leader=3, adding_replicas=(3, 4))
    cluster.replay([
        ConfigRecord(resource_type=2, resource_name="t", name="unclean.leader.election.enable", value="true")
    ])  # fmt: skip
    cluster.set_broker(1, fenced=True)

    assert reassign(cluster, ("t", 0, None)) == [ErrorCode.none]
    assert lists(cluster) == ((1,), (1,), (), ())

    cluster.replay(isr.unfence(cluster.context(), cluster.broker(1)).records)
    assert cluster.partition("t").leader == 1


@pytest.mark.parametrize(
    ("members", "expected"), [((1, 3), [(3,), (1,)]), ((2, 1, 3), [(3,), (2,)]), ((1, 3, 4), [(1,)])]
)
def test_cancellation_between_the_slices_of_a_fence_first_removes_the_fenced_member(
    cluster, members, expected
):
    cluster.add_topic("t", (1, 2, 3, 4), isr=members, leader=3, adding_replicas=(3, 4))
    cluster.replay([
        ConfigRecord(resource_type=2, resource_name="t", name="unclean.leader.election.enable", value="true")
    ])  # fmt: skip
    cluster.set_broker(1, fenced=True)
    cluster.set_broker(2, fenced=True)

    result = alter_partition_reassignments(cluster.context(), request(("t", 0, None)))

    assert [record.isr for record in result.records] == expected


def test_cancellation_needs_one_record_if_the_chosen_member_leaves_last(cluster):
    cluster.add_topic("t", (1, 2, 3, 4), isr=(1, 3), leader=1, adding_replicas=(3, 4))
    cluster.replay([
        ConfigRecord(resource_type=2, resource_name="t", name="unclean.leader.election.enable", value="true")
    ])  # fmt: skip
    for broker_id in (4, 3, 2, 1):
        cluster.set_broker(broker_id, fenced=True)

    result = alter_partition_reassignments(cluster.context(), request(("t", 0, None)))

    assert [(record.replicas, record.isr) for record in result.records] == [((1, 2), (1,))]


# --- rejections


@pytest.mark.parametrize("replicas", [(), (1, 1), (-1,), (1, 77)], ids=str)
def test_reassignment_rejects_empty_duplicate_and_unknown_replicas(
    cluster: ClusterState, replicas: tuple[int, ...]
) -> None:
    cluster.add_topic("t", (1, 2))
    before = cluster.next_offset

    assert reassign(cluster, ("t", 0, replicas)) == [ErrorCode.invalid_replica_assignment]
    assert cluster.next_offset == before


def test_unknown_partition_does_not_block_other_reassignments(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))

    assert reassign(cluster, ("u", 0, (1,)), ("t", 1, None), ("t", 0, (1,))) == [
        ErrorCode.unknown_topic_or_partition,
        ErrorCode.unknown_topic_or_partition,
        ErrorCode.none,
    ]
    assert lists(cluster) == ((1,), (1,), (), ())


def test_reassignment_rejects_the_second_entry_for_a_partition(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))

    assert reassign(cluster, ("t", 0, (1,)), ("t", 0, (2,))) == [ErrorCode.none, ErrorCode.invalid_request]
    assert lists(cluster) == ((1,), (1,), (), ())


def test_fixed_replication_factor_is_compared_with_the_current_target(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))
    assert reassign(cluster, ("t", 0, (1,)), resize=False) == [ErrorCode.invalid_replication_factor]
    assert reassign(cluster, ("t", 0, (3, 4, 5))) == [ErrorCode.none]
    assert reassign(cluster, ("t", 0, (3, 4)), resize=False) == [ErrorCode.invalid_replication_factor]
    assert reassign(cluster, ("t", 0, (3, 4, 6)), resize=False) == [ErrorCode.none]


def test_reassignment_over_the_record_limit_is_rejected() -> None:
    cluster = ClusterState(config=config(max_records_per_operation=1))
    for broker_id in (1, 2):
        cluster.add_broker(broker_id)
    cluster.add_topic("t", (1, 2), (1, 2))

    asked = request(("t", 0, (1,)), ("t", 1, (1,)))
    assert rejection_code(cluster, alter_partition_reassignments, asked) is ErrorCode.policy_violation


def test_reassignment_to_a_lightweight_broker_is_rejected_beside_brokers_with_data(
    cluster: ClusterState,
) -> None:
    cluster.add_topic("t", (1, 2))
    cluster.add_broker(9, lightweight=True)
    assert reassign(cluster, ("t", 0, (1, 9))) == [ErrorCode.invalid_replica_assignment]


# --- lightweight brokers


def test_reassignment_between_lightweight_brokers_completes_at_once() -> None:
    cluster = a_cluster(lightweight=True)
    cluster.add_topic("t", (1, 2))

    assert reassign(cluster, ("t", 0, (4, 3))) == [ErrorCode.none]
    assert lists(cluster) == ((4, 3), (4, 3), (), ())
    assert (cluster.partition("t").leader, cluster.partition("t").leader_epoch) == (4, 1)


def test_reassignment_to_a_fenced_lightweight_broker_completes_when_it_is_unfenced() -> None:
    cluster = a_cluster(lightweight=True)
    cluster.add_topic("t", (1, 2))
    cluster.set_broker(3, fenced=True)

    assert reassign(cluster, ("t", 0, (4, 3))) == [ErrorCode.none]
    assert lists(cluster) == ((4, 3, 1, 2), (1, 2, 4), (3, 4), (1, 2))

    cluster.replay(isr.unfence(cluster.context(), cluster.broker(3)).records)
    assert lists(cluster) == ((4, 3), (4, 3), (), ())


def test_an_empty_request_gets_kafkas_default_response(cluster: ClusterState) -> None:
    response = cluster.run(alter_partition_reassignments, request(resize=False))

    assert response.allow_replication_factor_change
