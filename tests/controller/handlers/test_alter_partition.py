"""AlterPartition: every check in Kafka's order, and the state in the response."""

import uuid
from typing import Any

import pytest

from quorate.controller.handlers.alter_partition import alter_partition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    AlterPartitionResponsePartitionData,
    BrokerState,
)
from quorate.metadata.records import RECOVERED, RECOVERING, PartitionChangeRecord
from tests.controller.cluster_state import ClusterState, directory, rejection_code


@pytest.fixture
def cluster() -> ClusterState:
    """Broker 1 leads t-0 (replicas 1, 2, 3) at leader epoch 3 and partition epoch 7; in sync are 1 and 2."""
    made = ClusterState()
    for broker_id in (1, 2, 3, 4):
        made.add_broker(broker_id)
    made.add_topic("t", (1, 2, 3), isr=(1, 2), leader_epoch=3, partition_epoch=7)
    return made


def wanted(isr: tuple[int, ...], **fields: Any) -> AlterPartitionRequestPartitionData:
    epochs = fields.pop("epochs", {})
    values: dict[str, Any] = {"partition_index": 0, "leader_epoch": 3, "partition_epoch": 7, **fields}
    return AlterPartitionRequestPartitionData(
        new_isr_with_epochs=tuple(BrokerState(broker_id=b, broker_epoch=epochs.get(b, -1)) for b in isr),
        **values,
    )


def alter(
    cluster: ClusterState,
    *partitions: AlterPartitionRequestPartitionData,
    sender: int = 1,
    topic_id: uuid.UUID | None = None,
) -> list[AlterPartitionResponsePartitionData]:
    request = AlterPartitionRequest(
        broker_id=sender,
        broker_epoch=cluster.broker(sender).epoch,
        topics=(
            AlterPartitionRequestTopicData(topic_id=topic_id or cluster.topic("t").id, partitions=partitions),
        ),
    )
    return [*cluster.run(alter_partition, request).topics[0].partitions]


def test_alter_partition_expands_the_isr(cluster: ClusterState) -> None:
    response = alter(cluster, wanted((1, 2, 3)))[0]

    assert response == AlterPartitionResponsePartitionData(
        partition_index=0,
        leader_id=1,
        leader_epoch=3,
        isr=(1, 2, 3),
        leader_recovery_state=RECOVERED,
        partition_epoch=8,
    )
    assert cluster.partition("t").isr == (1, 2, 3)


def test_alter_partition_shrinks_the_isr_without_a_new_leader_epoch(cluster: ClusterState) -> None:
    response = alter(cluster, wanted((1,)))[0]

    assert (response.isr, response.leader_epoch, response.partition_epoch) == ((1,), 3, 8)


def test_alter_partition_with_an_unchanged_isr_writes_no_record(cluster: ClusterState) -> None:
    before = cluster.next_offset

    response = alter(cluster, wanted((1, 2)))[0]

    assert (response.error_code, response.partition_epoch, cluster.next_offset) == (ErrorCode.none, 7, before)


@pytest.mark.parametrize(("sender", "epoch"), [(9, 1), (1, 10_000), (1, -1)])
def test_alter_partition_rejects_an_unknown_broker_or_stale_broker_epoch(
    cluster: ClusterState, sender: int, epoch: int
) -> None:
    request = AlterPartitionRequest(broker_id=sender, broker_epoch=epoch)

    assert rejection_code(cluster, alter_partition, request) is ErrorCode.stale_broker_epoch


def test_alter_partition_rejects_an_unknown_topic_id(cluster: ClusterState) -> None:
    response = alter(cluster, wanted((1,)), topic_id=uuid.UUID(int=5))[0]

    assert response.error_code is ErrorCode.unknown_topic_id


@pytest.mark.parametrize(
    ("asked", "code"),
    [
        (wanted((1,), partition_index=1), ErrorCode.unknown_topic_or_partition),
        (wanted((1,), leader_epoch=4), ErrorCode.not_controller),
        (wanted((1,), partition_epoch=8), ErrorCode.not_controller),
        # A newer epoch is reported before a stale one.
        (wanted((1,), leader_epoch=2, partition_epoch=8), ErrorCode.not_controller),
        (wanted((1,), leader_epoch=2), ErrorCode.fenced_leader_epoch),
        (wanted((1,), leader_epoch=2, partition_epoch=6), ErrorCode.fenced_leader_epoch),
        (wanted((1,), partition_epoch=6), ErrorCode.invalid_update_version),
        (wanted((1, 1)), ErrorCode.invalid_request),
        (wanted((1, 4)), ErrorCode.invalid_request),
        (wanted((2, 3)), ErrorCode.invalid_request),
        (wanted(()), ErrorCode.invalid_request),
        (wanted((1, 2), leader_recovery_state=RECOVERING), ErrorCode.invalid_request),
        (wanted((1,), leader_recovery_state=RECOVERING), ErrorCode.invalid_request),
        (wanted((1,), leader_recovery_state=2), ErrorCode.invalid_request),
        (wanted((1, 3), epochs={3: 10_000}), ErrorCode.ineligible_replica),
    ],
)
def test_alter_partition_rejects_invalid_epochs_and_isrs_with_kafkas_codes(
    cluster: ClusterState, asked: AlterPartitionRequestPartitionData, code: ErrorCode
) -> None:
    before = cluster.next_offset

    assert alter(cluster, asked)[0].error_code is code
    assert cluster.next_offset == before


def test_alter_partition_rejects_a_sender_that_is_not_the_leader(cluster: ClusterState) -> None:
    assert alter(cluster, wanted((1, 2)), sender=2)[0].error_code is ErrorCode.invalid_request
    old = wanted((1, 2), partition_epoch=6)
    assert alter(cluster, old, sender=2)[0].error_code is ErrorCode.invalid_request


@pytest.mark.parametrize("state", [{"fenced": True}, {"in_controlled_shutdown": True}])
def test_alter_partition_rejects_an_inactive_isr_member(
    cluster: ClusterState, state: dict[str, bool]
) -> None:
    cluster.set_broker(3, **state)

    assert alter(cluster, wanted((1, 2, 3)))[0].error_code is ErrorCode.ineligible_replica


def test_alter_partition_accepts_a_member_with_its_current_broker_epoch(cluster: ClusterState) -> None:
    epochs = {3: cluster.broker(3).epoch}

    assert alter(cluster, wanted((1, 2, 3), epochs=epochs))[0].error_code is ErrorCode.none


def test_alter_partition_moves_a_leader_from_recovering_to_recovered() -> None:
    cluster = ClusterState()
    for broker_id in (1, 2):
        cluster.add_broker(broker_id)
    cluster.add_topic(
        "t", (1, 2), isr=(1,), leader_recovery_state=RECOVERING, leader_epoch=3, partition_epoch=7
    )

    still = alter(cluster, wanted((1,), leader_recovery_state=RECOVERING))[0]
    done = alter(cluster, wanted((1,), leader_recovery_state=RECOVERED))[0]

    assert (still.error_code, still.leader_recovery_state) == (ErrorCode.none, RECOVERING)
    assert (done.error_code, done.leader_recovery_state, done.partition_epoch) == (
        ErrorCode.none,
        RECOVERED,
        8,
    )


def test_alter_partition_returns_new_leader_elected_when_a_reassignment_removes_the_leader(
    cluster: ClusterState,
) -> None:
    moving = PartitionChangeRecord(
        version=1,
        partition_id=0,
        topic_id=cluster.topic("t").id,
        replicas=(4, 1, 2, 3),
        directories=tuple(directory(r) for r in (4, 1, 2, 3)),
        removing_replicas=(1, 2, 3),
        adding_replicas=(4,),
    )
    cluster.replay([moving])

    response = alter(cluster, wanted((1, 2, 4), partition_epoch=8))[0]

    assert response.error_code is ErrorCode.new_leader_elected
    partition = cluster.partition("t")
    assert (partition.replicas, partition.isr, partition.leader) == ((4,), (4,), 4)
    assert partition.leader_epoch == 4


def test_alter_partition_succeeds_when_a_reassignment_removes_a_follower(cluster: ClusterState) -> None:
    moving = PartitionChangeRecord(
        version=1,
        partition_id=0,
        topic_id=cluster.topic("t").id,
        replicas=(1, 4, 2, 3),
        directories=tuple(directory(r) for r in (1, 4, 2, 3)),
        removing_replicas=(2, 3),
        adding_replicas=(4,),
    )
    cluster.replay([moving])

    response = alter(cluster, wanted((1, 2, 4), partition_epoch=8))[0]

    assert (response.error_code, response.leader_id, response.isr) == (ErrorCode.none, 1, (1, 4))
    assert response.leader_epoch == cluster.partition("t").leader_epoch == 4


def test_alter_partition_rejects_the_second_entry_for_a_partition(cluster: ClusterState) -> None:
    responses = alter(cluster, wanted((1,)), wanted((1, 2, 3)))

    assert [a.error_code for a in responses] == [ErrorCode.none, ErrorCode.invalid_request]
    assert cluster.partition("t").isr == (1,)


def test_the_response_has_the_partition_epoch_that_wrapped_around(cluster: ClusterState) -> None:
    topic = cluster.add_topic("old", (1, 2), isr=(1,), leader_epoch=3, partition_epoch=2**31 - 1)

    (response,) = alter(cluster, wanted((1, 2), partition_epoch=2**31 - 1), topic_id=topic.id)

    assert response.partition_epoch == cluster.partition("old").partition_epoch == -(2**31)
