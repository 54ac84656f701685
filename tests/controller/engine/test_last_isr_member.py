"""After a replacement, a last ISR member that has crashed waits for a former member that has stopped cleanly."""

import pytest

from quorate.controller.handlers.context import UNCLEAN_ELECTION
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import LOST_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.image.guardrails import Kind
from quorate.metadata.protocol import topics
from tests.controller.engine.after_replacement import (
    NEW_DISK,
    add_disk_to_3,
    assign,
    crash,
    cut_off,
    delete_own_min_isr,
    enable_elr,
    former_members,
    kill,
    leads,
    left_to_3,
    offline,
    reconnect,
    register,
    remembered,
    restart,
    stop,
    taken_over,
    unregister,
    waiting_for_2,
    waits_for_operator,
    with_dropped_followers,
)
from tests.controller.engine.guarded_cluster import DELAY, MIN_ISR, Cluster, reassignment
from tests.controller.stepped_controller import set_config

# ---- who leads


@pytest.mark.parametrize(("first", "second"), [(1, 2), (2, 1)])
def test_the_partition_waits_for_the_broker_that_has_stopped_cleanly(first, second):
    cluster = taken_over()
    stop(cluster, first, second)

    crash(cluster, 3)
    assert cluster.state() == offline(3)
    assert "1 partition(s), such as t-0, stay offline" in cluster.log_lines
    assert (
        f"broker 3. Start the stopped brokers that were in sync until writes stopped, with all their data: {second}."
        in cluster.log_lines
    )
    restart(cluster, first, is_clean=True)
    cluster.run(70, round_ms=5_000)
    assert cluster.state() == offline(3)
    restart(cluster, second, is_clean=True)

    assert (cluster.state(), cluster.node.controller.counters.faults) == (leads(second), 0)
    assert f"lead instead: {second}." in cluster.log_lines
    assert (former_members(cluster), cluster.node.controller.is_settled) == (set(), True)


def test_a_broker_that_has_returned_earlier_leads_when_the_last_member_shows_its_crash():
    cluster = left_to_3()
    kill(cluster, 3)
    restart(cluster, 2, is_clean=True)
    assert cluster.state() == offline(3)

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == leads(2)
    assert "stay offline" not in cluster.log_lines


def test_the_log_names_only_the_waits_whose_last_member_runs():
    cluster = left_to_3()
    kill(cluster, 3)

    cluster.node.call(register(cluster, 3, is_clean=False))
    cluster.run(2)

    assert "stay offline" not in cluster.log_lines


def test_a_second_shrink_is_remembered_too():
    cluster = with_dropped_followers()
    cluster.set_isr("t", (2, 3))
    stop(cluster, 3)

    crash(cluster, 2)

    assert cluster.state() == offline(2)


def test_the_first_successor_waits_too():
    cluster = taken_over()
    stop(cluster, 1, 3)

    crash(cluster, 2)

    assert cluster.state() == offline(2)


def test_only_the_partitions_that_the_replacement_has_changed_wait():
    cluster = taken_over()
    for name, replicas in (("passed-over", (2, 1, 3)), ("as-kafka", (2, 3, 1)), ("lax", (2, 1, 3))):
        cluster.create(name, replicas)
        cluster.send(set_config(name, MIN_ISR, "1" if name == "lax" else "2"))
    stop(cluster, 2, 1)

    crash(cluster, 3)

    states = [cluster.state(0, name) for name in ("passed-over", "as-kafka", "lax")]
    assert states == [offline(3), leads(3), leads(3)]


def test_a_partition_that_waits_shares_no_decision_with_an_equal_one():
    cluster = taken_over((1, 2, 3))
    stop(cluster, 1, 2)
    cluster.create("u", (1, 2, 3))
    cluster.send(set_config("u", MIN_ISR, "2"))

    crash(cluster, 3)

    assert [cluster.state(), cluster.state(0, "u")] == [offline(3), leads(3)]


@pytest.mark.parametrize("returns", [True, False])
def test_a_broker_whose_session_has_expired_is_not_awaited(returns):
    cluster = taken_over()
    stop(cluster, 1)
    cut_off(cluster, 2)
    if returns:
        reconnect(cluster, 2)

    crash(cluster, 3)

    assert waits_for_operator(cluster, 3)


@pytest.mark.parametrize("changes", [{}, {"log_dirs": NEW_DISK}])
def test_a_dropped_follower_is_not_elected_because_its_disk_may_hang(changes):
    cluster = with_dropped_followers()

    crash(cluster, 2, **changes)

    assert waits_for_operator(cluster, 2)


def test_a_broker_whose_shutdown_has_not_ended_is_not_elected():
    cluster = with_dropped_followers()
    cluster.configure(DELAY, "60000")
    cluster.create("u", (4, 3, 1))
    cluster.stop(3)

    crash(cluster, 2)

    assert (cluster.node.is_fenced(3), cluster.state()) == (False, offline(2))


def test_a_broker_that_is_known_to_be_clean_is_preferred():
    cluster = with_dropped_followers((1, 2, 3, 4))
    stop(cluster, 3, 4)
    kill(cluster, 2)
    restart(cluster, 4, is_clean=True)

    restart(cluster, 2, is_clean=False)

    assert cluster.state() == leads(4)


def test_a_marked_broker_leads_last():
    cluster = with_dropped_followers((1, 2, 3, 4))
    cluster.configure(Kind.LEADS_LAST.key("3"), "true")
    stop(cluster, 3, 4)
    kill(cluster, 2)
    for broker_id in (3, 4):
        restart(cluster, broker_id, is_clean=True)

    restart(cluster, 2, is_clean=False)

    assert cluster.state() == leads(4)


def test_the_first_intact_broker_that_returns_ends_the_wait():
    cluster = with_dropped_followers((1, 2, 3, 4))
    stop(cluster, 3, 4)
    crash(cluster, 2)

    restart(cluster, 4, is_clean=True)

    assert cluster.state() == leads(4)


def test_the_replaced_broker_waits_too_because_writes_have_resumed():
    cluster = taken_over()
    stop(cluster, 2, 3)

    crash(cluster, 1)
    assert cluster.state() == offline(1)
    restart(cluster, 3, is_clean=True)

    assert cluster.state() == leads(3)


def test_nothing_waits_after_the_replacement_was_undone():
    cluster = Cluster()
    cluster.configure(DELAY, None)
    cluster.send(set_config("t", MIN_ISR, "2"))
    cluster.stuck = {2, 3}
    cluster.drop()
    cluster.run(10, round_ms=1_000)
    assert cluster.state() == leads(1)
    cluster.stuck = set()
    cluster.set_isr("t", (1, 2, 3))
    stop(cluster, 1, 2)

    crash(cluster, 3)

    assert cluster.state() == leads(3)


@pytest.mark.parametrize(
    ("before", "after", "state", "leader"), [(61, 0, leads(3), 3), (55, 120, offline(3), 2)]
)
def test_the_isr_must_shrink_within_the_hour_but_the_broker_may_return_later(before, after, state, leader):
    cluster = taken_over((1, 2, 3))
    cluster.set_isr("t", (2, 3))
    cluster.run(before * 12, round_ms=5_000)
    cluster.reassign("t", (2, 3))
    stop(cluster, 2)
    cluster.run(after * 12, round_ms=5_000)

    crash(cluster, 3)
    assert cluster.state() == state
    restart(cluster, 2, is_clean=True)
    assert (cluster.state(), former_members(cluster)) == (leads(leader), set())


# ---- who has lost data


def test_a_last_member_that_has_stopped_cleanly_leads_and_may_crash_later():
    cluster = left_to_3()
    stop(cluster, 3)
    restart(cluster, 2, is_clean=True)
    restart(cluster, 3, is_clean=True)
    assert (cluster.state(), former_members(cluster)) == (leads(3), set())

    crash(cluster, 3, life=2)

    assert waits_for_operator(cluster, 3)


def test_a_last_member_that_was_only_cut_off_leads_and_may_still_lose_data():
    cluster = left_to_3()
    cut_off(cluster, 3)
    cluster.node.call(register(cluster, 3, is_clean=False, life=0))  # the same process
    reconnect(cluster, 3)
    assert cluster.state() == leads(3)

    crash(cluster, 3)

    assert cluster.state() == offline(3)


def left_to_3_with_two_disks():
    cluster = taken_over()
    add_disk_to_3(cluster)
    stop(cluster, 1, 2)
    return cluster


def test_a_running_last_member_does_not_wait_because_another_disk_has_failed():
    cluster = left_to_3_with_two_disks()
    cluster.heartbeat(3, offline_log_dirs=NEW_DISK)
    cut_off(cluster, 3)

    reconnect(cluster, 3)

    assert cluster.state() == leads(3)


def test_a_last_member_that_has_lost_one_of_its_disks_waits_after_a_clean_shutdown():
    cluster = left_to_3_with_two_disks()
    stop(cluster, 3)
    cluster.run(10, round_ms=1_000)

    restart(cluster, 3, is_clean=True, life=2)

    assert cluster.state() == offline(3)


@pytest.mark.parametrize("returns_first", [True, False])
@pytest.mark.parametrize("loss", [{"is_clean": False}, {"is_clean": True, "log_dirs": NEW_DISK}])
def test_only_the_operator_elects_if_the_other_has_lost_data_too(loss, returns_first):
    cluster = left_to_3()
    if returns_first:
        restart(cluster, 2, **loss)
    crash(cluster, 3)
    if not returns_first:
        restart(cluster, 2, **loss)

    assert waits_for_operator(cluster, 3)


def test_a_former_member_that_has_lost_another_disk_is_not_trusted():
    """The replica may have moved to that disk."""
    cluster = taken_over()
    add_disk_to_3(cluster)
    stop(cluster, 1, 3)
    crash(cluster, 2)

    restart(cluster, 3, is_clean=True, life=2)

    assert waits_for_operator(cluster, 2)


def test_an_empty_replica_is_not_elected_after_its_broker_has_reported_the_new_disk():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=True, log_dirs=NEW_DISK)
    assign(cluster, 2, NEW_DISK[0])

    crash(cluster, 3)

    assert waits_for_operator(cluster, 3)


def test_a_replica_that_its_broker_has_reported_as_lost_is_not_awaited():
    cluster = with_dropped_followers()
    assign(cluster, 3, LOST_DIRECTORY)
    stop(cluster, 3)

    crash(cluster, 2)

    assert waits_for_operator(cluster, 2)


def test_a_replica_that_has_left_the_isr_because_it_was_lost_is_not_remembered():
    cluster = taken_over()
    stop(cluster, 1)

    assign(cluster, 3, LOST_DIRECTORY)

    assert (cluster.state(), former_members(cluster)) == (leads(2), set())


def test_a_replica_is_not_trusted_after_a_further_restart():
    cluster = left_to_3()
    kill(cluster, 3)
    restart(cluster, 2, is_clean=True)
    crash(cluster, 2, life=2)

    restart(cluster, 3, is_clean=False)

    assert waits_for_operator(cluster, 3)


@pytest.mark.parametrize(("stuck", "state"), [(set(), offline(3)), ({3}, leads(2))])
def test_a_broker_that_has_not_rejoined_a_working_leader_is_not_trusted(stuck, state):
    cluster = left_to_3()
    cluster.stuck = stuck
    restart(cluster, 2, is_clean=True)
    kill(cluster, 3)
    cluster.stuck = set()

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == state


def test_a_replica_in_an_unknown_directory_is_not_remembered():
    cluster = taken_over()
    stop(cluster, 1)
    assign(cluster, 3, UNASSIGNED_DIRECTORY)

    assert (cluster.drop(), former_members(cluster)) == (leads(2), set())


def test_a_clean_restart_does_not_make_up_for_an_earlier_crash():
    cluster = left_to_3()
    cluster.node.call(register(cluster, 2, is_clean=False))
    cluster.run(10, round_ms=1_000)
    restart(cluster, 2, is_clean=True, life=2)

    crash(cluster, 3)

    assert waits_for_operator(cluster, 3)


def test_a_crash_before_the_replica_has_rejoined_the_isr_does_not_count():
    cluster = taken_over()
    crash(cluster, 3)
    cluster.set_isr("t", (1, 2, 3))
    stop(cluster, 1, 3)

    crash(cluster, 2)

    assert cluster.state() == offline(2)


def test_a_quick_restart_counts_in_the_partitions_that_it_leaves_after_its_registration():
    cluster = taken_over(*[(1, 2, 3)] * 5)
    stop(cluster, 1)
    cluster.node.use_slices_of(1)
    cluster.disconnect(2)
    cluster.run(1)
    restart(cluster, 2, is_clean=False)

    crash(cluster, 3)

    assert [cluster.state(index) for index in range(5)] == [offline(3)] * 5
    assert waits_for_operator(cluster, 3)


def test_all_slices_wait_and_resume():
    cluster = left_to_3(*[(1, 2, 3)] * 5)
    cluster.node.use_slices_of(2)

    crash(cluster, 3)
    assert [cluster.state(index) for index in range(5)] == [offline(3)] * 5
    restart(cluster, 2, is_clean=True)
    assert [cluster.state(index) for index in range(5)] == [leads(2)] * 5


def test_a_replica_is_forgotten_once_writes_could_resume_without_it():
    cluster = left_to_3()
    restart(cluster, 1, is_clean=True)
    cluster.set_isr("t", (3, 1))
    crash(cluster, 1, life=2)

    crash(cluster, 3)

    assert waits_for_operator(cluster, 3)


def test_a_replica_that_was_removed_and_added_again_is_empty():
    cluster = left_to_3()
    cluster.run(60, round_ms=1_000)
    cluster.send(reassignment("t", (3,)))
    cluster.send(reassignment("t", (3, 2)))

    crash(cluster, 3)

    assert cluster.state() == leads(3)


def test_a_later_registration_does_not_make_the_first_exit_clean():
    cluster = left_to_3()
    kill(cluster, 3)
    cluster.node.call(register(cluster, 3, is_clean=False))
    cluster.run(10, round_ms=1_000)

    restart(cluster, 3, is_clean=True, life=2)

    assert cluster.state() == offline(3)


# ---- whether the last member has committed messages alone


def test_with_an_inherited_minimum_no_former_member_is_trusted():
    cluster = left_to_3(own_min_isr=None)

    crash(cluster, 3)

    assert waits_for_operator(cluster, 3)


def test_a_later_override_proves_nothing_about_the_past():
    cluster = left_to_3(own_min_isr=None)
    cluster.send(set_config("t", MIN_ISR, "2"))

    crash(cluster, 3)

    assert waits_for_operator(cluster, 3)


@pytest.mark.parametrize(
    ("change", "state"),
    [
        (lambda cluster: cluster.send(set_config("t", MIN_ISR, "1")), leads(3)),
        (delete_own_min_isr, offline(3)),
        (lambda cluster: cluster.send(set_config("t", MIN_ISR, "3")), leads(2)),
        (lambda cluster: cluster.send(set_config("u", MIN_ISR, "1")), leads(2)),
        (lambda cluster: cluster.configure(MIN_ISR, "1"), leads(2)),
    ],
    ids=["lowered", "deleted", "raised", "other topic", "default"],
)
def test_no_former_member_leads_if_the_last_one_could_commit_alone_for_a_while(change, state):
    cluster = left_to_3()
    cluster.create("u", (3,))
    change(cluster)
    cluster.send(set_config("t", MIN_ISR, "2"))

    crash(cluster, 3)
    restart(cluster, 2, is_clean=True)

    assert cluster.state() == state


@pytest.mark.parametrize("value", ["1", None])
def test_an_inherited_minimum_below_two_leaves_nothing_to_remember(value):
    cluster = left_to_3(own_min_isr=None)
    cluster.create("u", (3,))
    cluster.send(set_config("u", MIN_ISR, "1"))
    assert remembered(cluster)
    cluster.configure(MIN_ISR, value)
    assert not remembered(cluster)

    cluster = taken_over(own_min_isr=None)
    cluster.configure(MIN_ISR, value)
    stop(cluster, 1, 2)
    assert not remembered(cluster)


# ---- the ways out of a wait


@pytest.mark.parametrize(
    "give_up",
    [
        pytest.param(
            lambda cluster: cluster.send(topics.ElectLeadersRequest(election_type=1)), id="unclean election"
        ),
        pytest.param(
            lambda cluster: cluster.send(set_config("t", UNCLEAN_ELECTION, "true")), id="allow unclean"
        ),
        pytest.param(lambda cluster: cluster.send(set_config("t", MIN_ISR, "1")), id="lower the minimum"),
        pytest.param(Cluster.fail_over, id="failover"),
    ],
)
def test_the_last_member_leads_when_the_wait_is_given_up(give_up):
    cluster = waiting_for_2()
    restart(cluster, 1, is_clean=True)

    give_up(cluster)
    cluster.run(2)

    assert (cluster.state(), former_members(cluster)) == (leads(3), set())
    assert "lead instead" not in cluster.log_lines


@pytest.mark.parametrize("give_up", [lambda cluster: unregister(cluster, 2), enable_elr])
def test_the_operator_elects_when_the_awaited_broker_is_given_up(give_up):
    cluster = waiting_for_2()
    restart(cluster, 1, is_clean=True)

    give_up(cluster)
    cluster.run(2)

    assert waits_for_operator(cluster, 3)


def test_a_preferred_election_names_the_awaited_broker():
    cluster = waiting_for_2()
    cluster.send(reassignment("t", (3, 2, 1)))

    (result,) = cluster.node.call(topics.ElectLeadersRequest()).replica_election_results[0].partition_result

    assert (cluster.state(), result.error_code) == (offline(3), ErrorCode.preferred_leader_not_available)
    assert "with all their data: 2." in result.error_message


def test_the_last_member_is_not_removed_while_the_awaited_broker_is_down():
    cluster = left_to_3()
    cluster.send(reassignment("t", (2,)))

    crash(cluster, 3)

    assert 3 in cluster.node.controller.committed_image.topics.by_name("t").partition(0).replicas


def test_unregistering_the_last_member_elects_nobody():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=False)

    unregister(cluster, 3)

    assert cluster.state() == offline(3)


def test_the_awaited_broker_leads_although_the_last_member_was_unregistered():
    cluster = waiting_for_2()
    unregister(cluster, 3)

    restart(cluster, 2, is_clean=True)

    assert cluster.state() == leads(2)


def test_an_unclean_election_of_another_replica_is_not_reported_as_safe():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=False)
    kill(cluster, 3)
    cluster.node.call(register(cluster, 3, is_clean=False))

    cluster.send(topics.ElectLeadersRequest(election_type=1))

    assert (cluster.state(), former_members(cluster)) == (leads(2), set())
    assert "lead instead" not in cluster.log_lines


def test_an_unclean_election_in_another_partition_is_not_remembered():
    cluster = taken_over()
    cluster.create("u", (4, 3))
    cluster.set_isr("u", (4,))
    kill(cluster, 4)

    cluster.send(topics.ElectLeadersRequest(election_type=1))

    assert (cluster.state(0, "u"), remembered(cluster)) == (leads(3), {})
    assert cluster.node.controller.counters.faults == 0


def test_a_topic_that_allows_unclean_elections_never_waits():
    cluster = left_to_3()
    cluster.send(set_config("t", UNCLEAN_ELECTION, "true"))

    crash(cluster, 3)

    assert cluster.state() == leads(3)
    assert "stay offline" not in cluster.log_lines


def test_no_former_member_is_remembered_with_eligible_leader_replicas():
    cluster = taken_over()
    enable_elr(cluster)

    stop(cluster, 1, 2)

    assert (cluster.state(), former_members(cluster)) == (leads(3), set())


def test_a_deleted_topic_is_forgotten():
    cluster = waiting_for_2()

    cluster.send(topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name="t"),), timeout_ms=30_000))

    assert (remembered(cluster), cluster.node.controller.counters.faults) == ({}, 0)
