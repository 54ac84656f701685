"""Broker 2 has taken over from broker 1. A broker that is elected after it must take over too."""

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import Kind
from quorate.metadata.protocol import brokers, topics
from tests.controller.engine.guarded_cluster import DELAY, Cluster, reassignment
from tests.controller.probed_brokers import ports_of, with_ports
from tests.controller.stepped_controller import directory, registration

SECOND, UNDONE, OFFLINE = (3, (1, 3)), (1, (1,)), (-1, (1,))


def taken_over(*replica_lists, stuck=(3,), delay=None):
    cluster = Cluster(*replica_lists)
    cluster.configure(DELAY, delay)
    assert cluster.drop()[0] == 2
    cluster.run(2)
    assert cluster.node.controller.is_settled
    cluster.stuck = set(stuck)
    return cluster


def crash(cluster, broker_id=2):
    cluster.kill(broker_id)
    cluster.run(4, round_ms=0)


def expire(cluster):
    cluster.responding.remove(2)
    cluster.run(9, round_ms=1_000)


def unregister(cluster, broker_id=2):
    cluster.responding.remove(broker_id)
    cluster.send(brokers.UnregisterBrokerRequest(broker_id=broker_id))


def prefer_3(cluster):
    cluster.elect_first(3, 2, 1)


def remove_2(cluster):
    cluster.run(62, round_ms=1_000)
    cluster.send(reassignment("t", (3, 1)))


def fail_directory(cluster, broker_id=2):
    cluster.heartbeat(broker_id, offline_log_dirs=(directory(broker_id),))
    cluster.responding.remove(broker_id)


every_change_of_leader = pytest.mark.parametrize(
    "change",
    [
        crash,
        expire,
        unregister,
        prefer_3,
        fail_directory,
        pytest.param(lambda cluster: cluster.stop(2), id="stop"),
        pytest.param(lambda cluster: cluster.configure(Kind.LEADS_LAST.key("2"), "true"), id="mark"),
        remove_2,
    ],
)


@every_change_of_leader
@pytest.mark.parametrize("leave", [Cluster.stop, Cluster.kill])
def test_the_replaced_broker_stays_the_last_replica(change, leave):
    cluster = taken_over()
    change(cluster)
    cluster.run(2, round_ms=1_000)
    assert cluster.state()[0] == 3

    leave(cluster, 1)
    cluster.run(12, round_ms=1_000)

    assert (cluster.state(), cluster.node.controller.counters.faults) == (OFFLINE, 0)


@every_change_of_leader
def test_a_second_successor_that_works_keeps_leading(change):
    cluster = taken_over(stuck=())
    change(cluster)

    cluster.run(10, round_ms=1_000)

    assert (cluster.state()[0], cluster.node.controller.is_settled) == (3, True)


def test_the_second_successor_has_a_session_timeout():
    cluster = taken_over()
    unregister(cluster)
    cluster.run(1, round_ms=5_000)
    cluster.run(1, round_ms=3_999)
    assert (cluster.state(), cluster.node.controller.is_settled) == (SECOND, False)

    cluster.node.pass_time(1)

    assert (cluster.state(), cluster.node.controller.is_settled) == (UNDONE, True)
    assert "were elected later, and have not applied that: 3." in cluster.log_lines


@pytest.mark.parametrize(("missing", "state"), [(0, SECOND), (1, UNDONE)])
def test_it_must_report_the_offset_of_its_election(missing, state):
    cluster = taken_over()
    remove_2(cluster)
    offset = cluster.node.controller.committed_image.offset - missing
    cluster.node.call(cluster.node.heartbeat(3, current_metadata_offset=offset))

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == state


def test_each_partition_is_judged_by_its_own_leader():
    cluster = taken_over((1, 2, 3), (1, 2, 4))

    crash(cluster)
    cluster.run(10, round_ms=1_000)

    assert [cluster.state(0), cluster.state(1)] == [UNDONE, (4, (1, 4))]


def test_a_third_successor_has_its_own_time():
    cluster = taken_over((1, 2, 3, 4), stuck=(3, 4))
    crash(cluster)
    cluster.run(8, round_ms=1_000)
    cluster.elect_first(4, 1, 2, 3)
    cluster.run(8, round_ms=1_000)
    assert cluster.state() == (4, (1, 3, 4))

    cluster.run(2, round_ms=1_000)

    assert cluster.state() == UNDONE


def test_a_partition_in_which_the_replaced_broker_was_passed_over_keeps_its_isr():
    cluster = taken_over()
    cluster.create("u", (2, 1, 3), (2, 3, 1))

    crash(cluster)
    assert cluster.state(0, "u") == SECOND
    cluster.run(10, round_ms=1_000)

    assert [cluster.state(0, "u"), cluster.state(1, "u")] == [(1, (1, 3)), (3, (3, 1))]


@pytest.mark.parametrize(("minutes", "state"), [(9, UNDONE), (11, (1, (1, 3))), (61, (1, (1, 3)))])
def test_followers_that_have_stayed_in_sync_for_ten_minutes_are_not_dropped(minutes, state):
    cluster = taken_over()
    cluster.run(minutes * 12, round_ms=5_000)

    crash(cluster)
    cluster.run(10, round_ms=1_000)

    assert cluster.state() == state


@pytest.mark.parametrize("leave", [unregister, fail_directory])
def test_a_replaced_broker_that_cannot_wait_does_not_take_the_partition_offline(leave):
    cluster = taken_over()
    crash(cluster)

    leave(cluster, 1)
    cluster.run(10, round_ms=1_000)

    assert cluster.state() == (3, (3,))


def test_the_third_replica_leads_if_two_hosts_lose_power():
    cluster = taken_over(stuck=())
    cluster.responding -= {1, 2}
    cluster.node.pass_time(1)
    cluster.heartbeat(1)

    cluster.run(12, round_ms=1_000)

    assert (cluster.fenced, cluster.state()) == ([1, 2], (3, (3,)))


@pytest.mark.parametrize(("stuck", "error"), [((), "none"), ((3,), "duplicate_broker_registration")])
def test_the_next_process_registers_once_the_successor_has_taken_over(stuck, error):
    cluster = taken_over(stuck=stuck)
    crash(cluster)
    cluster.disconnect(1)
    cluster.run(1)

    response = cluster.node.call(with_ports(registration(1, life=1), ports_of(1)))

    assert response.error_code is ErrorCode[error]


def test_nothing_waits_for_an_election_in_which_the_replaced_broker_was_out_of_sync():
    cluster = taken_over()
    cluster.set_isr("t", (2, 3))
    crash(cluster)

    cluster.stop(1)

    assert not cluster.node.controller.committed_image.cluster.is_active(1)


@pytest.mark.parametrize("delay", [None, "60000"])
@pytest.mark.parametrize(
    ("stuck", "heard_ms", "state"), [((3,), 999, (3, (3,))), ((3,), 1_000, OFFLINE), ((), 1_000, (3, (3,)))]
)
def test_a_shutdown_undoes_an_election_that_a_heartbeat_has_missed(stuck, heard_ms, state, delay):
    cluster = taken_over(stuck=stuck, delay=delay)
    unregister(cluster)
    cluster.node.pass_time(heard_ms)
    cluster.heartbeat(3)
    cluster.node.pass_time(1_000)
    cluster.stopping.add(1)

    cluster.heartbeat(1)
    cluster.node.pass_time(0)

    assert not cluster.node.controller.committed_image.cluster.is_active(1)
    assert cluster.state() == state


def test_a_slow_successor_keeps_its_time_while_the_shutdown_is_delayed():
    cluster = taken_over(delay="60000")
    crash(cluster)
    cluster.run(3, round_ms=1_000)
    cluster.stop(1)
    cluster.stuck.clear()

    cluster.run(10, round_ms=1_000)

    assert (cluster.state(), cluster.fenced) == (SECOND, [2])


@pytest.mark.parametrize("delay", [None, "1"])
def test_a_shutdown_undoes_the_elections_of_all_slices(delay):
    cluster = taken_over(*[(1, 2, 3)] * 6, delay=delay)
    cluster.node.use_slices_of(2)
    crash(cluster)
    cluster.run(3, round_ms=1_000)

    cluster.stop(1)
    cluster.run(2)

    assert [cluster.state(index) for index in range(6)] == [OFFLINE] * 6


def test_a_shutdown_judges_each_leader_by_its_own_heartbeat():
    cluster = taken_over((1, 2, 3), (1, 2, 4), stuck=(3, 4))
    unregister(cluster)
    cluster.node.pass_time(1_000)
    cluster.heartbeat(3)
    cluster.stopping.add(1)

    cluster.heartbeat(1)
    cluster.node.pass_time(0)

    assert [cluster.state(0), cluster.state(1)] == [OFFLINE, (4, (4,))]


def test_the_shutdown_of_another_replaced_broker_undoes_nothing():
    cluster = taken_over()
    cluster.create("t2", (4, 1, 3))
    assert cluster.drop("t2")[0] == 3
    unregister(cluster)
    cluster.run(2, round_ms=1_000)

    cluster.stop(4)

    assert cluster.state() == SECOND


@pytest.mark.parametrize(("stuck", "state"), [((), SECOND), ((3,), UNDONE)])
def test_a_pause_of_the_controller_does_not_count_against_the_successor(stuck, state):
    cluster = taken_over()
    crash(cluster)
    cluster.node.now_ms += 10_000
    cluster.node.pass_time(0)
    cluster.stuck = set(stuck)

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == state


def test_the_topic_may_be_deleted_meanwhile():
    cluster = taken_over()
    crash(cluster)
    deleted = (topics.DeleteTopicState(name="t"),)
    cluster.node.call(topics.DeleteTopicsRequest(topics=deleted, timeout_ms=30_000))

    cluster.run(10, round_ms=1_000)

    assert (cluster.node.controller.counters.faults, cluster.node.controller.is_settled) == (0, True)


def test_an_election_is_checked_although_the_shutdown_of_the_replaced_broker_is_long_delayed():
    cluster = taken_over(delay="60000")
    cluster.create("u", (4, 1, 3))
    cluster.set_isr("u", (4, 1))
    cluster.stop(1)
    cluster.run(30, round_ms=1_000)
    crash(cluster)
    assert cluster.state() == SECOND

    cluster.run(45, round_ms=1_000)

    assert cluster.state() == OFFLINE


@pytest.mark.parametrize("together", [crash, prefer_3])
def test_a_turn_undoes_one_slice(together):
    cluster = taken_over(*[(1, 2, 3)] * 4)
    for index in range(1, 4) if together is prefer_3 else ():
        cluster.send(reassignment("t", (3, 2, 1), index))
    cluster.node.use_slices_of(2)
    together(cluster)
    cluster.run(1, round_ms=5_000)
    cluster.run(1, round_ms=3_999)
    cluster.node.now_ms += 1

    cluster.node.turn()
    cluster.node.commit()
    assert [cluster.state(index) for index in range(4)].count(UNDONE) == 2

    cluster.node.pass_time(0)
    assert [cluster.state(index) for index in range(4)] == [UNDONE] * 4


def test_a_replaced_broker_that_has_left_the_isr_is_not_elected():
    cluster = taken_over((1, 2, 3, 4))
    crash(cluster)
    cluster.set_isr("t", (3, 4))

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == (3, (3, 4))


def test_the_election_of_a_leader_that_has_been_succeeded_is_not_undone():
    cluster = taken_over((1, 2, 3, 4))
    crash(cluster)
    cluster.elect_first(4, 3, 1, 2)

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == (4, (1, 3, 4))


def test_another_broker_does_not_wait_for_the_election():
    cluster = taken_over()
    crash(cluster)

    cluster.stop(4)

    assert not cluster.node.controller.committed_image.cluster.is_active(4)


def test_a_mark_does_not_move_the_leadership_to_the_stuck_broker_again():
    cluster = taken_over()
    cluster.create("u", (2, 1, 3))
    crash(cluster)
    cluster.run(10, round_ms=1_000)

    cluster.configure(Kind.LEADS_LAST.key("1"), "true")
    cluster.run()

    assert cluster.state(0, "u") == (1, (1, 3))


@pytest.mark.parametrize("leaving", [1, 3])
def test_nothing_waits_once_either_broker_has_left(leaving):
    cluster = taken_over()
    crash(cluster)

    unregister(cluster, leaving)
    cluster.run(1)

    assert cluster.node.controller.is_settled


@pytest.mark.parametrize(("leaving", "state"), [(1, (3, (3, 4))), (3, (4, (1, 4)))])
def test_nothing_is_undone_while_either_broker_leaves_in_slices(leaving, state):
    cluster = taken_over(*[(1, 2, 3, 4)] * 6)
    crash(cluster)
    cluster.run(1, round_ms=5_000)
    cluster.run(1, round_ms=3_999)
    cluster.node.use_slices_of(1)
    cluster.node.submit(brokers.UnregisterBrokerRequest(broker_id=leaving))
    cluster.node.turn()
    cluster.node.now_ms += 1

    cluster.node.pass_time(0)

    assert {cluster.state(index) for index in range(6)} == {state}


def test_the_undo_continues_after_a_slice_without_changes():
    cluster = taken_over((1, 2, 3, 4), (1, 2, 3, 4))
    crash(cluster)
    cluster.set_isr("t", (3, 4))
    cluster.node.use_slices_of(1)

    cluster.run(10, round_ms=1_000)

    assert cluster.state(1) == UNDONE


def test_nothing_waits_for_a_replaced_broker_that_was_passed_over_while_out_of_sync():
    cluster = taken_over()
    cluster.set_isr("t", (2, 3))
    cluster.create("u", (2, 1, 3))
    cluster.set_isr("u", (2, 3))

    unregister(cluster)

    assert (cluster.state(0, "u"), cluster.node.controller.is_settled) == ((3, (3,)), True)
