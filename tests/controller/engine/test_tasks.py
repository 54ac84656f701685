"""The periodic tasks of the active controller."""

from typing import Any

import pytest

from quorate.controller.engine.limits import EngineLimits
from quorate.metadata.ids import MIGRATING_DIRECTORY
from quorate.metadata.image.writer import image_records
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    BrokerState,
)
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.tokens import CreateDelegationTokenRequest
from quorate.metadata.protocol.topics import DeleteTopicsRequest, DeleteTopicState
from quorate.metadata.records import NO_LEADER
from tests.controller.cluster_state import ClusterState, config, directory
from tests.controller.stepped_controller import SteppedController, create, data_batch, set_config

UNCLEAN = "unclean.leader.election.enable"


def leaders(node: SteppedController, topic: str = "t") -> list[int]:
    found = node.controller.newest_image.topics.by_name(topic)
    assert found is not None
    return [partition.leader for _, partition in found.partitions()]


def cluster(**settings: Any) -> SteppedController:
    """Two brokers that keep their sessions for ever, and a topic with a replica on each."""
    node = SteppedController(
        config=config(broker_session_timeout_ms=10**9, max_idle_interval_ms=0, **settings)
    ).lead()
    node.broker(1)
    node.broker(2)
    node.call(create("t", partitions=4, factor=2))
    return node


def restart(node: SteppedController, broker_id: int) -> None:
    node.call(node.heartbeat(broker_id, want_fence=True))
    node.call(node.heartbeat(broker_id))


def join_isr(node: SteppedController, broker_id: int) -> None:
    """What the leaders would report when a restarted broker has caught up."""
    topic = node.controller.newest_image.topics.by_name("t")
    assert topic is not None
    for index, partition in topic.partitions():
        leader = node.controller.newest_image.cluster.broker(partition.leader)
        assert leader is not None
        node.call(
            AlterPartitionRequest(
                broker_id=leader.id,
                broker_epoch=leader.epoch,
                topics=(
                    AlterPartitionRequestTopicData(
                        topic_id=topic.id,
                        partitions=(
                            AlterPartitionRequestPartitionData(
                                partition_index=index,
                                leader_epoch=partition.leader_epoch,
                                partition_epoch=partition.partition_epoch,
                                new_isr_with_epochs=tuple(
                                    BrokerState(broker_id=b)
                                    for b in dict.fromkeys((*partition.isr, broker_id))
                                ),
                            ),
                        ),
                    ),
                ),
            )
        )


def test_rebalancing_elects_the_preferred_replicas() -> None:
    node = cluster(leader_imbalance_check_interval_ms=60_000)
    preferred = leaders(node)
    assert sorted(preferred) == [1, 1, 2, 2]
    restart(node, 1)
    assert set(leaders(node)) == {2}
    join_isr(node, 1)
    assert set(leaders(node)) == {2}

    node.pass_time(60_100)

    assert leaders(node) == preferred


def test_disabled_rebalancing_keeps_the_leaders() -> None:
    node = cluster(leader_imbalance_check_interval_ms=60_000, auto_leader_rebalance_enable=False)
    restart(node, 1)
    join_isr(node, 1)

    node.pass_time(200_000)

    assert set(leaders(node)) == {2}


def leaderless(**settings: Any) -> SteppedController:
    """Broker 2 was the last in every ISR and is gone; broker 1 is back."""
    node = cluster(**settings)
    node.call(node.heartbeat(1, want_fence=True))
    node.call(node.heartbeat(2, want_fence=True))
    node.call(node.heartbeat(1))
    assert set(leaders(node)) == {NO_LEADER}
    return node


@pytest.mark.parametrize("where", ["topic", "cluster"])
def test_enabling_unclean_elections_takes_effect_at_the_periodic_check(where: str) -> None:
    node = leaderless(unclean_leader_election_interval_ms=1_000)
    request = set_config("t", UNCLEAN, "true")
    if where == "cluster":
        change = IncrementalAlterableConfig(name=UNCLEAN, config_operation=0, value="true")
        resource = IncrementalAlterConfigsResource(resource_type=4, resource_name="", configs=(change,))
        request = IncrementalAlterConfigsRequest(resources=(resource,))

    node.call(request)
    node.pass_time(100)
    assert set(leaders(node)) == {NO_LEADER}

    node.pass_time(1_000)
    assert set(leaders(node)) == {1}


def unfence_without_elections(
    node: SteppedController, broker_id: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The state after a controller fails between unfencing and the elections."""
    with monkeypatch.context() as patched:
        patched.setattr("quorate.controller.handlers.isr._elect_or_rejoin", lambda *_: iter(()))
        node.call(node.heartbeat(broker_id))
    assert set(leaders(node)) == {NO_LEADER}


def test_leaderless_partitions_are_scanned_periodically(monkeypatch: pytest.MonkeyPatch) -> None:
    node = leaderless(unclean_leader_election_interval_ms=50_000)
    node.pass_time(100)
    unfence_without_elections(node, 2, monkeypatch)

    node.pass_time(49_000)
    assert set(leaders(node)) == {NO_LEADER}
    node.pass_time(1_000)

    assert set(leaders(node)) == {2}


def test_new_controller_completes_the_elections_of_the_former_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node = cluster()
    node.call(node.heartbeat(1, want_fence=True))
    node.call(node.heartbeat(2, want_fence=True))
    unfence_without_elections(node, 2, monkeypatch)

    node.lose_leadership(2)
    node.lead(3)
    node.pass_time(100)

    assert set(leaders(node)) == {2}


@pytest.mark.parametrize("first", [1, 2, 3])
def test_any_member_of_an_imported_isr_leads_if_its_broker_starts_first(first: int) -> None:
    """As `migrate offline convert` writes it: no leader, members with equal logs, and no registered broker."""
    state = ClusterState()
    state.add_topic("t", (1, 2, 3), (2, 3, 1), leader=NO_LEADER, directories=(MIGRATING_DIRECTORY,) * 3)
    node = SteppedController(log=[data_batch(0, 1, [*image_records(state.image)])]).lead()
    node.pass_time(1_000)

    node.broker(first)

    partitions = node.controller.committed_image.topics.by_name("t").partitions()
    assert [(one.leader, one.isr) for _, one in partitions] == [(first, (first,))] * 2


def test_partition_scans_run_in_slices_with_pauses() -> None:
    node = leaderless(unclean_leader_election_interval_ms=1_000)
    node.use_slices_of(1)
    change = IncrementalAlterableConfig(name=UNCLEAN, config_operation=0, value="true")
    resource = IncrementalAlterConfigsResource(resource_type=4, resource_name="", configs=(change,))
    node.call(IncrementalAlterConfigsRequest(resources=(resource,)))
    node.now_ms += 1_000

    led = []
    for _ in range(4):
        node.turn()
        led.append(leaders(node).count(1))
        node.now_ms += 25

    assert led == [1, 2, 3, 4]


def test_expired_delegation_tokens_are_removed() -> None:
    node = cluster(
        delegation_token_secret_key="secret",
        delegation_token_expiry_time_ms=-10,  # they have expired when they are made
        delegation_token_expiry_check_interval_ms=60_000,
    )
    node.call(CreateDelegationTokenRequest(), principal="User:alice")
    assert len(node.controller.newest_image.tokens.by_id) == 1

    node.pass_time(59_000)
    assert len(node.controller.newest_image.tokens.by_id) == 1
    node.pass_time(2_000)
    assert len(node.controller.newest_image.tokens.by_id) == 0

    node.call(CreateDelegationTokenRequest(), principal="User:alice")
    node.pass_time(61_000)
    assert len(node.controller.newest_image.tokens.by_id) == 0


@pytest.mark.parametrize("failover", [False, True])
def test_replicas_of_a_failed_directory_leave_their_isrs_in_slices(failover: bool) -> None:
    cluster, failed = ClusterState(), directory(1, 1)
    cluster.add_broker(1, directories=2)
    cluster.add_broker(2)
    cluster.add_topic("t", *[(1, 2)] * 11, directories=(failed, directory(2)))
    cluster.add_topic("u", (1, 2), directories=(directory(1), directory(2)))
    node = SteppedController(log=[data_batch(0, 1, [*image_records(cluster.image)])]).lead()
    node.use_slices_of(4)

    node.call(node.heartbeat(1, offline_log_dirs=(failed,)))
    assert leaders(node) == [2] * 4 + [1] * 7
    if failover:
        node.lose_leadership(2)
        node.lead(3)
        node.call(node.heartbeat(1, offline_log_dirs=(failed,)))
    node.pass_time(10)

    assert (leaders(node), leaders(node, "u")) == ([2] * 11, [1])
    assert max(batch.record_count for batch in node.log[1:]) == 5
    node.submit(node.heartbeat(1, offline_log_dirs=(failed,)))
    assert node.turn().notes == ()


def one_partition_per_slice() -> SteppedController:
    """Brokers 1 to 3 each lead the 20 partitions of a topic; broker 4 has the other replicas."""
    cluster = ClusterState()
    for broker_id in (1, 2, 3, 4):
        cluster.add_broker(broker_id)
    for broker_id in (1, 2, 3):
        cluster.add_topic(f"t{broker_id}", *[(broker_id, 4)] * 20)
    return SteppedController(
        limits=EngineLimits(partitions_per_slice=1), log=[data_batch(0, 1, [*image_records(cluster.image)])]
    ).lead()


def test_failover_takes_a_slice_in_every_turn_while_other_brokers_shut_down() -> None:
    node = one_partition_per_slice()
    node.call(node.heartbeat(1, want_shut_down=True))
    node.call(node.heartbeat(2, want_shut_down=True))
    node.call(node.heartbeat(3, want_fence=True))

    for _ in range(19):
        node.turn()

    assert set(leaders(node, "t3")) == {4}
    assert 0 < leaders(node, "t1").count(1) < 15
    assert 0 < leaders(node, "t2").count(2) < 15


def test_failover_does_not_wait_for_a_returning_broker() -> None:
    node = one_partition_per_slice()
    for broker_id in (4, 1, 2, 3):
        node.call(node.heartbeat(broker_id, want_fence=True))
        node.pass_time(10)
    node.call(node.heartbeat(3))
    node.pass_time(10)
    node.call(node.heartbeat(1))
    node.call(node.heartbeat(3, want_fence=True))

    for _ in range(5):
        node.controller.next_deadline()
        node.turn()

    assert leaders(node, "t3").count(3) == 14
    assert leaders(node, "t1").count(NO_LEADER) == 18, "the return went on while leaders were moved"


@pytest.mark.parametrize("how", ["want_fence", "want_shut_down"])
def test_leaders_move_before_isrs_shrink(how: str) -> None:
    cluster = ClusterState()
    for broker_id in (1, 2):
        cluster.add_broker(broker_id)
    cluster.add_topic("t", *[(2, 1), (2, 1), (1, 2)] * 30)
    node = SteppedController(log=[data_batch(0, 1, [*image_records(cluster.image)])]).lead()
    node.use_slices_of(4)

    node.call(node.heartbeat(1, **{how: True}))
    node.pass_time(100)

    changes = [one for batch in node.log[1:] for one in batch.records() if hasattr(one, "isr")]
    assert [one.leader == 2 for one in changes] == [True] * 30 + [False] * 60


def test_leaders_of_a_second_dead_broker_move_before_other_work() -> None:
    node = one_partition_per_slice()
    node.call(node.heartbeat(1, want_fence=True))
    node.pass_time(10)
    node.call(node.heartbeat(4, want_fence=True))  # it leads t1 now, and follows in t2 and t3
    while 4 in leaders(node, "t1"):
        node.turn()
    node.call(node.heartbeat(3, want_fence=True))
    node.commit()
    start = len(node.log)

    node.pass_time(10)

    changes = [one for batch in node.log[start:] for one in batch.records() if hasattr(one, "isr")]
    moves = [one.leader == NO_LEADER for one in changes]
    assert moves == sorted(moves, reverse=True)
    assert 15 < moves.count(True) < len(moves)


def test_failover_skips_a_topic_that_is_deleted_meanwhile() -> None:
    node = one_partition_per_slice()
    node.call(node.heartbeat(4, want_fence=True))
    node.call(DeleteTopicsRequest(topics=(DeleteTopicState(name="t3"),), timeout_ms=1_000))

    node.pass_time(10)

    topics = node.controller.committed_image.topics
    assert {partition.isr for topic in topics for _, partition in topic.partitions()} == {(1,), (2,)}
    assert node.controller.counters.faults == 0


def test_failovers_of_two_brokers_alternate() -> None:
    node = one_partition_per_slice()
    node.submit(node.heartbeat(1, want_fence=True))
    node.call(node.heartbeat(2, want_fence=True))

    for _ in range(10):
        node.turn()

    assert (leaders(node, "t1").count(4), leaders(node, "t2").count(4)) == (6, 6)


def test_no_no_op_is_written_while_records_are_uncommitted() -> None:
    node = SteppedController(config=config(max_idle_interval_ms=100)).lead()

    def turn_later() -> int:
        node.now_ms += 100
        written = len(node.turn().append)
        assert node.controller.next_deadline() > node.now_ms
        return written

    assert [turn_later() for _ in range(3)] == [1, 0, 0]
    node.commit()
    assert turn_later() == 1


def mark_to_lead_last(node: SteppedController, broker_id: int, value: str | None = "true") -> None:
    key = f"quorate.guard.leads.last.{broker_id}"
    change = IncrementalAlterableConfig(name=key, config_operation=int(value is None), value=value)
    resource = IncrementalAlterConfigsResource(resource_type=4, resource_name="", configs=(change,))
    node.call(IncrementalAlterConfigsRequest(resources=(resource,)))


@pytest.mark.parametrize("is_balancing", [False, True])
def test_leaderships_leave_a_marked_broker_and_return_when_it_is_unmarked(is_balancing: bool) -> None:
    node = cluster(auto_leader_rebalance_enable=is_balancing)
    before = leaders(node)
    mark_to_lead_last(node, 1)
    node.pass_time(100)
    assert leaders(node) == [2] * 4

    restart(node, 2)
    assert leaders(node) == [1] * 4
    join_isr(node, 2)
    node.pass_time(node.config.leader_imbalance_check_interval_ms + 100)
    assert leaders(node) == [2] * 4

    mark_to_lead_last(node, 1, None)
    node.pass_time(100)
    assert leaders(node) == before


@pytest.mark.parametrize("is_lifted", [False, True])
def test_a_partial_move_off_a_marked_broker_is_finished_after_a_failover_or_reverted(is_lifted: bool) -> None:
    node = cluster(auto_leader_rebalance_enable=False)
    before = leaders(node)
    node.use_slices_of(1)
    mark_to_lead_last(node, 1)
    node.pass_time(1)
    assert leaders(node).count(1) == 1

    if is_lifted:
        mark_to_lead_last(node, 1, None)
    else:
        node.lose_leadership()
        node.lead(epoch=3)
    node.pass_time(200)

    assert leaders(node) == (before if is_lifted else [2] * 4)
