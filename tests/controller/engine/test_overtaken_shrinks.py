"""A leader queues its other shrinks behind a held request, so a broker that leaves meanwhile overtakes them.

Broker 1 asks to drop its followers in `t`, and has yet to ask for the topic `other`.
"""

import pytest

from quorate.controller.handlers.replaced_leaders import MEMORY_MS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import topics
from tests.controller.engine.after_replacement import (
    crash,
    enable_elr,
    kill,
    restart,
    stop,
)
from tests.controller.engine.guarded_cluster import DELAY, Cluster, reassignment


class SlowFollower(Cluster):
    """Broker 3 does not fetch the barrier, so the request is held for two seconds."""

    is_slow = False

    def fetch(self, broker_id, **changes):
        if broker_id != 3 or not self.is_slow:
            super().fetch(broker_id, **changes)


def held(replicas=(1, 2, 3), *, has_elr=True):
    cluster = SlowFollower()
    cluster.configure(DELAY, None)
    if has_elr:
        enable_elr(cluster)
    cluster.create("other", replicas)
    cluster.is_slow = True
    assert cluster.drop() == (1, (1, 2, 3))
    return cluster


def end_hold(cluster):
    cluster.run(1, round_ms=2_000)
    cluster.is_slow = False
    assert not cluster.node.controller.sessions.held_shrinks


def lose_last_member(cluster):
    """Broker 1 drops the rest, and then both it and broker 3 stop uncleanly."""
    cluster.drop("other")
    crash(cluster, 3)
    crash(cluster, 1)


def leader(cluster, name="other"):
    return cluster.state(0, name)[0]


@pytest.mark.parametrize("name", ["t", "other"])
def test_a_follower_that_stops_during_the_hold_is_not_passed_over_for_an_incomplete_replica(name):
    """Under Kafka it would be eligible."""
    cluster = held()
    cluster.stop(2)
    end_hold(cluster)

    lose_last_member(cluster)

    assert leader(cluster, name) == -1
    assert "stay offline" in cluster.log_lines


@pytest.mark.parametrize(("rounds", "waits"), [(0, True), (6, True), (7, False)])
def test_that_holds_until_the_leader_has_had_the_time_for_its_next_request(rounds, waits):
    cluster = held()
    end_hold(cluster)
    cluster.run(rounds)
    cluster.stopping.add(2)
    cluster.heartbeat(2)

    lose_last_member(cluster)

    assert (leader(cluster) == -1) == waits


@pytest.mark.parametrize("has_elr", [False, True])
@pytest.mark.parametrize("replicas", [(1, 2, 3), (1, 3)])
def test_a_follower_does_not_lead_after_a_power_loss_if_the_leader_crashed_during_the_hold(replicas, has_elr):
    """Under Kafka the leader would be the last member."""
    cluster = held(replicas, has_elr=has_elr)
    cluster.kill(1)
    end_hold(cluster)
    cluster.run(10, round_ms=1_000)
    restart(cluster, 1, is_clean=False)
    crash(cluster, 2)
    assert cluster.state(0, "other") == (3, (3,))

    crash(cluster, 3)

    assert leader(cluster) == -1


@pytest.mark.parametrize(("rounds", "expected"), [(0, -1), (6, -1), (7, 1)])
def test_a_leader_that_fails_just_after_a_long_hold_waits(rounds, expected):
    """Under Kafka a follower might have rejoined in those two seconds."""
    cluster = held(has_elr=False)
    end_hold(cluster)
    cluster.run(rounds)
    cluster.responding -= {1, 2, 3}
    cluster.run(10, round_ms=1_000)

    for broker_id in (2, 3, 1):
        restart(cluster, broker_id, is_clean=False)

    assert leader(cluster, "t") == expected


def test_an_early_fence_overtakes_a_held_shrink_too():
    cluster = Cluster()
    enable_elr(cluster)
    cluster.run(2)
    cluster.kill(2)
    cluster.send()
    cluster.run(16)
    assert (cluster.fenced, cluster.state()) == ([2], (1, (1,)))
    crash(cluster, 3)

    crash(cluster, 1)

    assert leader(cluster, "t") == -1


def test_nothing_waits_if_the_leader_is_the_last_member_and_no_replica_can_be_eligible():
    cluster = held(has_elr=False)
    cluster.stop(2)
    end_hold(cluster)
    cluster.drop("other")
    cluster.run(7)

    crash(cluster, 1)

    assert (leader(cluster, "t"), leader(cluster)) == (1, 1)


def test_nothing_waits_if_nobody_has_left_during_the_hold():
    cluster = held()
    end_hold(cluster)
    cluster.drop("other", keeping=(3,))
    cluster.drop("other")
    for broker_id in (2, 3, 1):
        crash(cluster, broker_id)

    assert (leader(cluster, "t"), leader(cluster)) == (1, 1)


def test_the_partitions_of_other_leaders_do_not_wait():
    cluster = held((4, 2, 1))
    stop(cluster, 2)
    crash(cluster, 1)

    crash(cluster, 4)

    assert leader(cluster) == 4


def test_an_overtaken_shrink_is_forgotten_after_an_hour():
    cluster = held()
    cluster.stop(2)
    end_hold(cluster)
    cluster.run(MEMORY_MS // 8_000 + 1, round_ms=8_000)
    assert not cluster.node.controller.sessions.delayed_steps

    lose_last_member(cluster)

    assert leader(cluster) != -1


def test_a_leader_that_restarts_before_it_is_fenced_waits_in_every_slice_of_its_partitions():
    cluster = SlowFollower(*[(1, 2, 3)] * 3)
    cluster.is_slow = True
    cluster.drop()
    end_hold(cluster)
    cluster.node.use_slices_of(1)
    cluster.responding.remove(1)
    cluster.run(2, round_ms=1_000)
    cluster.disconnect(1)

    restart(cluster, 1, is_clean=False)

    assert [cluster.state(index)[0] for index in range(3)] == [-1, -1, -1]


@pytest.mark.parametrize("last_member", [1, 2])
def test_the_shrinks_of_two_leaders_are_overtaken_within_an_hour(last_member):
    """Each of them might be the last member under Kafka."""
    cluster = held(has_elr=False)
    cluster.stop(3)
    end_hold(cluster)
    cluster.stopping.clear()
    kill(cluster, 3)
    restart(cluster, 3, is_clean=True)
    cluster.set_isr("other", (1, 2, 3))
    crash(cluster, 1)
    cluster.set_isr("other", (2, 3, 1))
    cluster.create("t2", (2, 3, 4))
    cluster.is_slow = True
    assert cluster.drop("t2") == (2, (2, 3, 4))
    leaving = 3 - last_member
    cluster.kill(leaving)
    cluster.run(1, round_ms=500)
    cluster.run(1, round_ms=500)
    cluster.stop(3)
    end_hold(cluster)
    cluster.run(10, round_ms=1_000)
    assert cluster.state(0, "other") == (last_member, (last_member,))

    crash(cluster, last_member, life=2)

    assert leader(cluster) == -1


def test_an_election_during_the_hold_overtakes_a_shrink_too():
    cluster = held(has_elr=False)
    cluster.send(reassignment("other", (2, 1, 3)))
    cluster.send(topics.ElectLeadersRequest(election_type=0))
    assert cluster.state(0, "other") == (2, (1, 2, 3))
    end_hold(cluster)
    stop(cluster, 1, 3)

    crash(cluster, 2)

    assert leader(cluster) == -1


@pytest.mark.parametrize("has_elr", [False, True])
@pytest.mark.parametrize("replicas", [(1, 3, 2), (1, 2, 4)], ids=["order", "copy"])
def test_a_change_that_only_raises_the_partition_epoch_outdates_a_queued_shrink(replicas, has_elr):
    """The leader would ask again at its next check. Under Kafka it would be the last member already."""
    cluster = held(has_elr=has_elr)
    queued = cluster.shrink("other")
    cluster.send(reassignment("other", replicas))
    end_hold(cluster)
    assert cluster.errors(cluster.send(queued)) == ["invalid_update_version"]
    cluster.run(5, round_ms=2_000)
    stop(cluster, 1)
    for broker_id in (2, 3):
        kill(cluster, broker_id)

    for broker_id in (2, 3, 1):
        restart(cluster, broker_id, is_clean=broker_id == 1)

    assert leader(cluster) == -1
    assert "or an attempt at one" in cluster.log_lines


def test_a_leader_that_was_alone_before_a_short_hold_does_not_wait():
    cluster = Cluster()
    cluster.create("other", (1, 4))
    cluster.set_isr("other", (1,))
    cluster.drop()

    crash(cluster, 1)

    assert leader(cluster) == 1
    assert cluster.node.controller.sessions.delayed_steps.overtaken_leader(key_of(cluster)) is None


def key_of(cluster):
    return cluster.node.controller.newest_image.topics.by_name("other").key, 0


def test_a_controller_failover_forgets_the_delayed_steps():
    cluster = held()
    end_hold(cluster)
    sessions = cluster.node.controller.sessions
    assert sessions.delayed_steps

    sessions.clear()

    assert not sessions.delayed_steps


@pytest.mark.parametrize(("seconds_back", "expected"), [(0, -1), (5, -1), (9, 3)])
def test_a_leader_that_was_cut_off_gets_as_long_again_to_send_its_queued_shrinks(seconds_back, expected):
    cluster = held(has_elr=False)
    cluster.responding.remove(1)
    end_hold(cluster)
    cluster.run(5, round_ms=1_000)
    cluster.responding.add(1)
    cluster.run(seconds_back, round_ms=1_000)
    stop(cluster, 1)
    crash(cluster, 2)

    crash(cluster, 3)

    assert leader(cluster) == expected


def test_a_hold_is_forgotten_when_its_leader_returns_from_a_fence():
    cluster = held(has_elr=False)
    end_hold(cluster)
    crash(cluster, 1)
    cluster.create("later", (1, 4))
    cluster.set_isr("later", (1,))

    crash(cluster, 1, life=2)

    assert leader(cluster, "later") == 1


@pytest.mark.parametrize("has_elr", [False, True])
@pytest.mark.parametrize("heartbeats", [0, 1])
def test_one_heartbeat_does_not_show_that_the_leader_has_received_the_response(heartbeats, has_elr):
    """In a one-way cut, the leader's next heartbeat still arrives."""
    cluster = held(has_elr=has_elr)
    cluster.responding.remove(1)
    end_hold(cluster)
    cluster.run(1)
    for _ in range(heartbeats):
        cluster.heartbeat(1)
    cluster.run(5, round_ms=1_000)
    cluster.responding.add(1)
    stop(cluster, 1)
    crash(cluster, 2)

    crash(cluster, 3)

    assert leader(cluster) == -1


@pytest.mark.parametrize("is_retried", [False, True])
def test_a_retry_does_not_make_a_long_hold_short(is_retried):
    cluster = SlowFollower()
    cluster.create("other", (1, 4))
    cluster.set_isr("other", (1,))
    cluster.is_slow = True
    cluster.drop()
    cluster.run(7)
    if is_retried:
        cluster.send()
    cluster.responding.remove(1)
    cluster.run(10, round_ms=1_000)
    cluster.is_slow = False

    restart(cluster, 1, is_clean=False)

    assert leader(cluster) == -1


def reassign(cluster, replicas):
    token = cluster.send(reassignment("other", replicas))
    (topic,) = cluster.node.responses[token].responses
    return topic.partitions[0]


def replicas_of(cluster):
    return cluster.node.controller.newest_image.topics.by_name("other").partition(0).replicas


@pytest.mark.parametrize("rounds", [None, 0, 6])
@pytest.mark.parametrize("target", [(2, 4), (1, 2)], ids=["leader", "follower"])
def test_a_reassignment_removes_no_in_sync_replica_while_a_shrink_may_be_queued(target, rounds):
    """Under Kafka the hung broker 2 has left the ISR first, so the reassignment waits, and no log is deleted."""
    cluster = held((1, 2, 4))
    if rounds is not None:
        end_hold(cluster)
        cluster.run(rounds)

    result = reassign(cluster, target)

    assert result.error_code is ErrorCode.request_timed_out
    assert "the ISR may be out of date" in result.error_message
    assert (replicas_of(cluster), cluster.state(0, "other")) == ((1, 2, 4), (1, (1, 2, 4)))


@pytest.mark.parametrize(("is_shrunk", "expected"), [(False, {2, 4}), (True, {1, 2, 4})])
def test_the_repeated_reassignment_acts_as_under_kafka(is_shrunk, expected):
    cluster = held((1, 2, 4))
    end_hold(cluster)
    if is_shrunk:
        cluster.drop("other", keeping=(4,))
    else:
        cluster.run(7)

    assert reassign(cluster, (2, 4)).error_code is ErrorCode.none
    assert set(replicas_of(cluster)) == expected


@pytest.mark.parametrize("is_elected", [False, True])
@pytest.mark.parametrize(
    ("seconds", "expected"),
    [(57, ErrorCode.request_timed_out), (61, ErrorCode.none)],
    ids=["within", "after"],
)
def test_that_lasts_a_minute_if_a_change_has_outdated_the_shrink(seconds, expected, is_elected):
    """The leader asks again only at its next check, and an election may have chosen a hung follower."""
    cluster = held((1, 2, 4))
    cluster.send(reassignment("other", (2, 1, 4)))
    if is_elected:
        cluster.send(topics.ElectLeadersRequest(election_type=0))
    end_hold(cluster)
    cluster.run(seconds, round_ms=1_000)
    assert leader(cluster) == (2 if is_elected else 1)

    assert reassign(cluster, (2, 4)).error_code is expected
    assert (1 in replicas_of(cluster)) == (expected is not ErrorCode.none)


def elect_after_reordering(delay_s, hung):
    """Broker 2 comes to lead before broker 1 has repeated its shrink. Only the election blocks the hung brokers."""
    cluster = held((1, 2, 4))
    cluster.send(reassignment("other", (2, 1, 4)))
    if delay_s:
        end_hold(cluster)
        cluster.run(delay_s, round_ms=1_000)
    cluster.stuck = hung
    cluster.send(topics.ElectLeadersRequest(election_type=0))
    if not delay_s:
        end_hold(cluster)
    cluster.run(90, round_ms=1_000)
    assert cluster.state(0, "other") == (2, (1, 2, 4))
    return cluster


@pytest.mark.parametrize("delay_s", [0, 20, 70])
@pytest.mark.parametrize(
    ("hung", "target", "is_accepted"),
    [
        ({2, 4}, (2, 4), False),
        ({2, 4}, (1, 4), False),
        ({2}, (2, 4), False),
        ({2}, (4,), False),
        ({2}, (2,), False),
        ({4}, (2, 4), True),
    ],
)
def test_that_minute_does_not_begin_while_the_leader_hangs(hung, target, is_accepted, delay_s):
    """Under Kafka the hung brokers have left the ISR before the election."""
    cluster = elect_after_reordering(delay_s, hung)

    assert (reassign(cluster, target).error_code is ErrorCode.none) == is_accepted
    assert replicas_of(cluster) == (target if is_accepted else (2, 1, 4))


@pytest.mark.parametrize("leave", [kill, stop])
@pytest.mark.parametrize("hung", [{2, 4}, set()], ids=["hung", "working"])
def test_the_former_leader_is_kept_even_if_it_has_left_the_isr(leave, hung):
    cluster = elect_after_reordering(0, hung)
    leave(cluster, 1)
    cluster.run(62, round_ms=1_000)
    assert cluster.state(0, "other") == (2, (2, 4))

    assert reassign(cluster, (2, 4)).error_code is (ErrorCode.request_timed_out if hung else ErrorCode.none)
    assert (1 in replicas_of(cluster)) == bool(hung)


@pytest.mark.parametrize("hung", [{2, 4}, {2}], ids=["hung", "working"])
def test_the_successor_of_a_hung_leader_must_apply_its_own_election(hung):
    cluster = held((1, 2, 4))
    cluster.send(reassignment("other", (2, 4, 1)))
    cluster.stuck = {2}
    cluster.send(topics.ElectLeadersRequest(election_type=0))
    end_hold(cluster)
    cluster.run(90, round_ms=1_000)
    cluster.stuck = hung
    kill(cluster, 2)
    cluster.run(62, round_ms=1_000)
    assert leader(cluster) == 4

    reassign(cluster, (4,))

    assert (1 in replicas_of(cluster)) == (4 in hung)


def test_any_replica_may_be_the_former_leader_if_the_shrinks_of_two_were_overtaken():
    cluster = elect_after_reordering(0, {2})
    steps = cluster.node.controller.sessions.delayed_steps
    now_ms = steps._overtaken[key_of(cluster)].time_ms
    steps.note_overtaken(key_of(cluster), 4, now_ms, cluster.node.controller.newest_image.offset)

    assert reassign(cluster, (2, 1)).error_code is ErrorCode.request_timed_out
    assert reassign(cluster, (1, 2, 4)).error_code is ErrorCode.none


def pass_an_hour(cluster):
    cluster.run(MEMORY_MS // 8_000 + 1, round_ms=8_000)


@pytest.mark.parametrize(("hung", "target"), [({2, 4}, (2, 4)), ({2}, (2, 4))])
def test_the_hour_does_not_end_while_the_leader_has_not_applied_the_election(hung, target):
    cluster = elect_after_reordering(0, hung)
    pass_an_hour(cluster)
    cluster.run(10, round_ms=8_000)
    assert reassign(cluster, target).error_code is ErrorCode.request_timed_out

    cluster.stuck = set()
    cluster.run(60, round_ms=1_000)
    assert reassign(cluster, target).error_code is ErrorCode.request_timed_out
    cluster.run(1, round_ms=1_000)

    assert reassign(cluster, target).error_code is ErrorCode.none


def test_a_last_member_that_has_hung_for_an_hour_does_not_lead_after_a_power_loss():
    cluster = elect_after_reordering(0, {2, 4})
    stop(cluster, 1)
    pass_an_hour(cluster)
    cluster.stuck = set()

    crash(cluster, 2)
    crash(cluster, 4)

    assert leader(cluster) == -1


@pytest.mark.parametrize("is_deleted", [False, True])
def test_the_shrink_is_forgotten_once_the_brokers_work_or_the_topic_is_deleted(is_deleted):
    cluster = elect_after_reordering(0, {2, 4})
    pass_an_hour(cluster)
    if is_deleted:
        deleted = (topics.DeleteTopicState(name="other"),)
        cluster.node.call(topics.DeleteTopicsRequest(topics=deleted, timeout_ms=30_000))
    else:
        cluster.stuck = set()

    pass_an_hour(cluster)

    assert not cluster.node.controller.sessions.delayed_steps


def test_the_change_of_one_partition_delays_no_other():
    cluster = held((1, 2, 4))
    cluster.send(reassignment("t", (1, 3, 2)))
    end_hold(cluster)
    cluster.run(7)

    assert reassign(cluster, (2, 4)).error_code is ErrorCode.none


def test_a_replica_that_is_out_of_sync_can_be_removed_at_once():
    cluster = held((1, 2, 4))
    cluster.set_isr("other", (1, 2))
    end_hold(cluster)

    assert reassign(cluster, (1, 2)).error_code is ErrorCode.none


def test_a_cancellation_removes_no_in_sync_replica_during_the_hold():
    cluster = SlowFollower()
    cluster.create("other", (1, 2))
    cluster.send(reassignment("other", (3, 4)))
    cluster.set_isr("other", (1, 2, 4))
    cluster.is_slow = True
    cluster.drop()

    assert reassign(cluster, None).error_code is ErrorCode.request_timed_out
    assert 4 in replicas_of(cluster)


@pytest.mark.parametrize(
    ("replicas", "target"),
    [((1, 2, 3), (1, 3, 2)), ((1, 2, 3), (2, 3, 4)), ((4, 2, 1), (4, 2))],
    ids=["order", "copy", "other leader"],
)
def test_other_reassignments_are_accepted_during_the_hold(replicas, target):
    cluster = held(replicas)

    assert reassign(cluster, target).error_code is ErrorCode.none
    assert replicas_of(cluster)[: len(target)] == target
