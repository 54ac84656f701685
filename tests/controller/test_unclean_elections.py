"""Every unclean election is logged and counted: on each path, once, and only when it is committed."""

from typing import Any

import pytest

from quorate.controller.engine.counters import Counters
from quorate.controller.handlers.elections import UNCLEAN
from quorate.controller.handlers.reassignments import alter_partition_reassignments
from quorate.controller.unclean_elections import (
    LINES_PER_WINDOW,
    PARTITIONS_PER_LINE,
    WINDOW_MS,
    UncleanElectionLog,
)
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.unclean import UncleanElection, uncleanly_elected
from quorate.metadata.protocol import brokers, topics
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.records import NO_LEADER, ConfigRecord
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from tests.controller.cluster_state import ClusterState, config
from tests.controller.hosted_controller import HostedController
from tests.controller.stepped_controller import control_batch, registration, set_config

ALLOW = "unclean.leader.election.enable"
ELECT = topics.ElectLeadersRequest(election_type=UNCLEAN, topic_partitions=None)


def cluster(*, unclean: bool = False, partitions: int = 1, **settings: Any) -> HostedController:
    """Brokers 1 to 4, and the topic orders on 1 and 2."""
    node = HostedController(config(broker_session_timeout_ms=10**9, **settings))
    node.lead()
    node.start_brokers(1, 2, 3, 4)
    assignments = tuple(
        topics.CreatableReplicaAssignment(partition_index=index, broker_ids=(1, 2))
        for index in range(partitions)
    )
    orders = topics.CreatableTopic(
        name="orders", num_partitions=-1, replication_factor=-1, assignments=assignments
    )
    node.call(topics.CreateTopicsRequest(topics=(orders,)))
    node.call(set_config("orders", ALLOW, str(unclean).lower()))
    return node


def partition(node: HostedController) -> PartitionRegistration:
    return node.controller.newest_image.topics.by_name("orders").partition(0)


def fence(node: HostedController, *ids: int) -> None:
    for broker_id in ids:
        node.call(node.heartbeat(broker_id, want_fence=True))
        node.pass_time(10)


def unfence(node: HostedController, broker_id: int) -> None:
    assert not node.call(node.heartbeat(broker_id)).is_fenced
    node.pass_time(10)


def with_stale_replica(**options: Any) -> HostedController:
    """Broker 2 runs, and is not in the ISR."""
    node = cluster(**options)
    fence(node, 2)
    unfence(node, 2)
    return node


def reassign(node: HostedController, replicas: tuple[int, ...] | None) -> None:
    wanted = topics.ReassignablePartition(partition_index=0, replicas=replicas)
    topic = topics.ReassignableTopic(name="orders", partitions=(wanted,))
    response = node.call(topics.AlterPartitionReassignmentsRequest(topics=(topic,)))
    assert response.responses[0].partitions[0].error_code is ErrorCode.none


def alter_isr(node: HostedController, *members: int) -> None:
    image, now = node.controller.newest_image, partition(node)
    wanted = brokers.AlterPartitionRequestPartitionData(
        partition_index=0,
        leader_epoch=now.leader_epoch,
        partition_epoch=now.partition_epoch,
        new_isr_with_epochs=tuple(brokers.BrokerState(broker_id=one) for one in members),
    )
    topic = brokers.AlterPartitionRequestTopicData(
        topic_id=image.topics.by_name("orders").id, partitions=(wanted,)
    )
    epoch = image.cluster.broker(now.leader).epoch
    node.call(brokers.AlterPartitionRequest(broker_id=now.leader, broker_epoch=epoch, topics=(topic,)))


def check_reported(node: HostedController, *replicas: int) -> None:
    """These replicas of orders-0 were elected uncleanly, in this order."""
    node.pass_time(1_000)
    assert [line for line in node.warnings if "nclean" in line] == [
        f"Unclean leader election for orders-0 (broker {one}): messages that only other replicas have are lost."
        for one in replicas
    ]
    assert node.controller.counters.unclean_elections == len(replicas)


@pytest.mark.parametrize("cause", ["fence", "shutdown", "unregister", "restart"])
def test_the_loss_of_the_last_in_sync_replica_is_reported(cause: str) -> None:
    node = with_stale_replica(unclean=True)
    if cause == "restart":
        node.call(node.heartbeat(1), connected=lambda: False)
        for other in 2, 3, 4:
            node.call(node.heartbeat(other))
    node.call({
        "fence": node.heartbeat(1, want_fence=True),
        "shutdown": node.heartbeat(1, want_shut_down=True),
        "unregister": brokers.UnregisterBrokerRequest(broker_id=1),
        "restart": registration(1, life=1, host="host-1"),
    }[cause])  # fmt: skip
    check_reported(node, 2)


def test_the_return_of_a_stale_replica_is_reported() -> None:
    node = cluster(unclean=True)
    fence(node, 2, 1)
    check_reported(node)
    unfence(node, 2)
    check_reported(node, 2)


@pytest.mark.parametrize("asked", [ELECT, set_config("orders", ALLOW, "true")], ids=["request", "config"])
def test_an_election_that_an_operator_causes_is_reported(asked: Any) -> None:
    node = with_stale_replica()
    fence(node, 1)
    check_reported(node)
    node.call(asked)
    node.call(asked)
    node.pass_time(node.config.unclean_leader_election_interval_ms)
    check_reported(node, 2)


def test_an_election_is_reported_while_the_partition_still_recovers_from_the_last_one() -> None:
    node = with_stale_replica(unclean=True)
    fence(node, 1)
    unfence(node, 1)
    fence(node, 2)
    check_reported(node, 2, 1)

    fence(node, 1)
    unfence(node, 1)  # it is in the ISR
    assert partition(node).leader == 1
    check_reported(node, 2, 1)


@pytest.mark.parametrize(("crashed", "reported"), [(False, ()), (True, (1,))])
def test_the_last_known_leader_is_reported_and_an_eligible_replica_is_not(
    crashed: bool, reported: tuple[int, ...]
) -> None:
    node = cluster()
    levels = {METADATA_VERSION: 25, ELR_VERSION: 1}
    updates = tuple(FeatureUpdateKey(feature=name, max_version_level=level) for name, level in levels.items())
    node.call(UpdateFeaturesRequest(feature_updates=updates))
    fence(node, 2, 1)
    assert partition(node).eligible_leader_replicas == (1,)
    if crashed:
        node.call(node.heartbeat(1, want_fence=True), connected=lambda: False)
        node.call(registration(1, life=1, host="host-1"))
    unfence(node, 1)
    assert partition(node).leader == 1
    check_reported(node, *reported)


def test_the_periodic_election_of_an_empty_replica_is_reported() -> None:
    node = cluster(unclean=True)
    fence(node, 2, 1)
    reassign(node, (3, 4))
    check_reported(node)
    node.pass_time(node.config.unclean_leader_election_interval_ms)
    check_reported(node, 3)


@pytest.mark.parametrize("returns_later", [False, True])
def test_a_cancellation_that_removes_all_in_sync_replicas_is_reported(returns_later: bool) -> None:
    node = cluster(unclean=True)
    reassign(node, (3, 4))
    alter_isr(node, 1, 2, 3)
    fence(node, 1, 2)
    if not returns_later:
        unfence(node, 1)
    check_reported(node)

    reassign(node, None)
    assert partition(node).leader == (NO_LEADER if returns_later else 1)
    unfence(node, 1)
    assert partition(node).leader == 1
    check_reported(node, 1)


def test_a_cancellation_that_passes_over_a_fenced_member_of_the_isr_is_reported() -> None:
    """Between the slices of its fence, broker 2 is still in the ISR."""
    state = ClusterState()
    for broker_id in range(1, 5):
        state.add_broker(broker_id, fenced=broker_id < 3)
    topic = state.add_topic("t", (1, 2, 3, 4), isr=(2, 3), leader=3, adding_replicas=(3, 4))
    state.replay([ConfigRecord(resource_type=2, resource_name="t", name=ALLOW, value="true")])
    wanted = topics.ReassignablePartition(partition_index=0, replicas=None)
    request = topics.AlterPartitionReassignmentsRequest(
        topics=(topics.ReassignableTopic(name="t", partitions=(wanted,)),)
    )

    (record,) = state.decide(alter_partition_reassignments, request).records

    assert (record.isr, record.leader) == ((1,), NO_LEADER)
    assert uncleanly_elected(topic.partition(0), record) == 1


def test_clean_changes_are_not_reported() -> None:
    node = cluster(unclean=True)
    reassign(node, (3, 4))
    alter_isr(node, 1, 2, 3)
    reassign(node, None)
    fence(node, 1)
    assert partition(node).leader == 2
    reassign(node, (3,))
    alter_isr(node, 2, 3)  # one record adds 3 to the ISR, ends the reassignment, and makes it the leader
    assert (partition(node).leader, partition(node).isr) == (3, (3,))
    check_reported(node)


def test_an_election_that_the_next_leader_replaces_is_not_reported() -> None:
    node = with_stale_replica(unclean=True)
    node.submit(node.heartbeat(1, want_fence=True))
    node.turn()
    assert partition(node).leader == 2
    node.lose_leadership()
    node.replace_uncommitted(control_batch(node.log[node.committed - 1].end_offset, 2))
    node.commit()
    check_reported(node)


def test_an_election_that_the_next_leader_commits_is_reported_by_both() -> None:
    node, successor = with_stale_replica(unclean=True), HostedController()
    successor.follow(node)
    node.submit(node.heartbeat(1, want_fence=True))
    node.turn()
    node.lose_leadership()
    check_reported(node)

    node.commit()
    successor.follow(node)
    check_reported(node, 2)
    check_reported(successor, 2)


def test_a_start_does_not_report_old_elections() -> None:
    node, restarted = with_stale_replica(unclean=True), HostedController()
    fence(node, 1)
    restarted.follow(node)
    assert partition(restarted).leader == 2
    check_reported(restarted)


def test_elections_in_slices_are_all_counted_and_named() -> None:
    node = with_stale_replica(unclean=True, partitions=300)
    node.use_slices_of(7)
    fence(node, 1)
    assert node.controller.counters.unclean_elections == 300
    text = " ".join(node.warnings)
    assert [text.count(f"orders-{index} ") for index in range(300)] == [1] * 300


def test_a_million_elections_are_counted_and_the_log_says_how_many_it_left_out() -> None:
    log, counters, one = UncleanElectionLog(), Counters(), [UncleanElection("t" * 249, 999_999, 2**31 - 1)]
    lines = [line for now_ms in range(500) for line in log.report(one * 2_000, counters, now_ms)]

    assert counters.unclean_elections == 1_000_000
    assert len(lines) == LINES_PER_WINDOW + 1
    assert max(map(len, lines)) < 4_000
    assert lines[-1].startswith("Further unclean elections are not named")
    omitted, named = log.report(one, counters, WINDOW_MS)
    assert f" {1_000_000 - LINES_PER_WINDOW * PARTITIONS_PER_LINE} earlier" in omitted
    assert named.startswith("Unclean leader election for ttt")
