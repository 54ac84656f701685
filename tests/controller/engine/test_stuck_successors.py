"""A replacement whose successor never applies its election ends where a Kafka controller would be."""

import attrs
import pytest

from quorate.controller.engine.leadership import Leadership
from quorate.controller.handlers.context import Context
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import brokers, topics
from tests.controller.engine.guarded_cluster import DELAY, Cluster, reassignment
from tests.controller.probed_brokers import Connection, ports_of, with_ports
from tests.controller.stepped_controller import registration

REPLACED, UNDONE, OFFLINE = (2, (1, 2, 3)), (1, (1,)), (-1, (1,))
with_and_without_delay = pytest.mark.parametrize("delay", [None, "60000"])


def with_stuck(*stuck, delay=None, replica_lists=()):
    cluster = Cluster(*replica_lists)
    cluster.configure(DELAY, delay)
    cluster.stuck = set(stuck)
    assert cluster.drop() == REPLACED
    return cluster


def test_the_requested_shrink_is_written_after_a_session_timeout():
    cluster = with_stuck(2, 3)
    cluster.run(1, round_ms=5_000)
    cluster.run(1, round_ms=3_999)
    assert cluster.state() == REPLACED

    cluster.node.pass_time(1)

    assert cluster.state() == UNDONE
    assert (
        "The replacement of broker 1 was undone in 1 partition(s), because these brokers have not applied the "
        "election: 2, 3." in cluster.log_lines
    )


@pytest.mark.parametrize(
    ("stuck", "state", "leads_last"),
    [
        ((), REPLACED, True),
        ((1,), REPLACED, True),
        ((3,), REPLACED, True),
        ((2,), UNDONE, True),
        ((1, 2), UNDONE, True),
        ((2, 3), UNDONE, False),
        ((1, 2, 3), UNDONE, False),
    ],
)
def test_the_outcome_depends_on_which_brokers_apply_the_election(stuck, state, leads_last):
    cluster = with_stuck(*stuck)

    cluster.run(10, round_ms=1_000)

    cluster.create("new", (1, 4))
    assert (cluster.state(), cluster.state(0, "new")[0]) == (state, 4 if leads_last else 1)
    assert ("was undone" in cluster.log_lines) == (state == UNDONE)


@pytest.mark.parametrize(("missing", "state"), [(0, REPLACED), (1, UNDONE)])
def test_the_successor_must_report_the_offset_of_its_election(missing, state):
    cluster = with_stuck(2, 3)
    offset = cluster.node.controller.committed_image.offset - missing
    cluster.node.call(cluster.node.heartbeat(2, current_metadata_offset=offset))

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == state


def test_each_partition_is_judged_by_its_own_successor_in_slices():
    cluster = with_stuck(2, replica_lists=[(1, 2, 3), (1, 4, 3)] * 3)
    cluster.node.use_slices_of(2)

    cluster.run(10, round_ms=1_000)

    assert [cluster.state(index) for index in range(6)] == [UNDONE, (4, (1, 4, 3))] * 3
    assert "undone in 3 partition(s)" in cluster.log_lines


@with_and_without_delay
@pytest.mark.parametrize("leave", [Cluster.stop, Cluster.kill, Cluster.disconnect])
def test_a_replaced_broker_that_leaves_stays_the_last_replica(leave, delay):
    cluster = with_stuck(2, 3, delay=delay)
    cluster.create("t2", (1, 3, 2))
    cluster.node.call(
        topics.ElectLeadersRequest(topic_partitions=(topics.TopicPartitions(topic="t2", partitions=(0,)),))
    )
    assert cluster.drop("t2")[0] == 3

    leave(cluster, 1)
    cluster.run(20, round_ms=1_000)

    assert (cluster.fenced, cluster.state(), cluster.state(0, "t2")) == ([1], OFFLINE, OFFLINE)


def test_the_shrink_is_written_before_an_earlier_end_of_the_session():
    cluster = Cluster()
    cluster.run(1, round_ms=0)
    cluster.stuck = {2, 3}
    cluster.responding.remove(1)
    cluster.run(7, round_ms=1_000)
    assert cluster.drop() == REPLACED

    cluster.run(2, round_ms=1_000)

    assert cluster.state() == OFFLINE


@pytest.mark.parametrize(
    ("stuck", "error"), [((), ErrorCode.none), ((2, 3), ErrorCode.duplicate_broker_registration)]
)
def test_a_restarted_broker_registers_only_after_its_followers_have_taken_over(stuck, error):
    cluster = with_stuck(*stuck)
    cluster.disconnect(1)
    cluster.run(1)

    assert cluster.node.call(with_ports(registration(1, life=1), ports_of(1))).error_code is error


@with_and_without_delay
def test_a_replaced_broker_is_fenced_early_as_soon_as_its_followers_have_taken_over(delay):
    cluster = with_stuck(2, 3, delay=delay)
    cluster.kill(1)
    cluster.run()
    assert (cluster.state(), cluster.node.controller.is_settled) == (REPLACED, False)

    cluster.stuck.clear()
    cluster.run()

    assert (cluster.fenced, cluster.state()) == ([1], (2, (2, 3)))
    assert cluster.node.controller.is_settled


@with_and_without_delay
def test_a_shutdown_does_not_overtake_a_held_shrink(delay):
    cluster = Cluster()
    cluster.configure(DELAY, delay)
    cluster.responding -= {2, 3}
    token = cluster.send()

    cluster.stop(1)
    cluster.run(4, round_ms=1_000)

    assert (cluster.errors(token), cluster.state()) == (["none"], OFFLINE)


@pytest.mark.parametrize(("stuck", "state"), [((2,), (3, (1, 3))), ((2, 3), UNDONE)])
def test_a_later_successor_is_judged_instead_of_one_that_has_crashed(stuck, state):
    cluster = with_stuck(*stuck)
    cluster.kill(2)

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == state


def test_the_shrink_is_written_also_if_an_operator_has_elected_the_old_leader():
    cluster = with_stuck(2, 3)
    cluster.node.call(topics.ElectLeadersRequest())

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == UNDONE


@pytest.mark.parametrize(("stuck", "leaders"), [((2, 3), [1, 1, 3]), ((3,), [1, 4, 3])])
def test_the_leaderships_for_which_the_broker_was_passed_over_return_with_their_isrs(stuck, leaders):
    cluster = with_stuck(*stuck)
    isrs = [(1, 3), (1, 4), (3, 1)]
    cluster.create("u", *isrs)

    cluster.run(10, round_ms=1_000)

    assert [cluster.state(index, "u") for index in range(3)] == [*zip(leaders, isrs, strict=True)]


def test_an_old_leader_that_has_left_the_isr_is_not_elected():
    cluster = with_stuck(2, 3)
    cluster.set_isr("t", (2, 3))

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == (2, (2, 3))


def test_a_topic_may_be_deleted_meanwhile():
    cluster = with_stuck(2, 3)
    cluster.node.call(
        topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name="t"),), timeout_ms=30_000)
    )
    cluster.create("t", (2, 1, 3))

    cluster.run(10, round_ms=1_000)

    assert (cluster.state(), cluster.node.controller.counters.faults) == ((2, (2, 1, 3)), 0)


@pytest.mark.parametrize(("stuck", "state"), [((), REPLACED), ((2, 3), UNDONE)])
def test_a_pause_of_the_controller_does_not_count_against_the_successor(stuck, state):
    cluster = with_stuck(2, 3)
    cluster.node.now_ms += 10_000
    cluster.node.pass_time(0)
    cluster.stuck = set(stuck)

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == state


def test_a_controller_that_is_always_late_still_undoes_a_replacement():
    cluster = with_stuck(2, 3)

    for _ in range(4):
        cluster.node.now_ms += 10_000
        cluster.node.pass_time(0)
        cluster.run(1, round_ms=0)

    assert cluster.state() == UNDONE


def test_a_crashed_old_leader_does_not_count_as_stuck():
    cluster = with_stuck(1, 2)  # the disk of 3 may hang too: a follower flushes nothing for an election
    cluster.kill(1)

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == OFFLINE


def test_a_registration_does_not_come_between_two_undos():
    cluster = with_stuck(2, 3)
    cluster.create("t2", (1, 3, 2))
    cluster.node.call(
        topics.ElectLeadersRequest(topic_partitions=(topics.TopicPartitions(topic="t2", partitions=(0,)),))
    )
    assert cluster.drop("t2")[0] == 3
    cluster.kill(1)
    cluster.run(2, round_ms=4_499)
    cluster.node.now_ms += 2

    cluster.send(with_ports(registration(1, life=1), ports_of(1)))

    assert (cluster.state(), cluster.state(0, "t2")) == (OFFLINE, OFFLINE)


def test_a_second_successor_is_judged_by_its_own_election():
    cluster = with_stuck(2)
    cluster.run()
    cluster.stuck.add(3)
    cluster.kill(2)
    cluster.run()
    assert cluster.state() == (3, (1, 3))

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == UNDONE


def test_a_successor_that_has_left_is_awaited_until_its_last_slice():
    cluster = Cluster((2, 3, 4))
    cluster.create("t2", (1, 2, 3))
    cluster.node.use_slices_of(1)
    cluster.stuck = {2}
    assert cluster.drop("t2") == REPLACED
    cluster.run()
    cluster.stuck.add(3)

    cluster.node.submit(brokers.UnregisterBrokerRequest(broker_id=2))
    cluster.node.turn()
    assert cluster.node.controller.newest_image.topics.by_name("t2").partition(0).leader == 2
    cluster.responding.remove(2)
    cluster.run(10, round_ms=1_000)

    assert cluster.state(0, "t2") == UNDONE


def test_a_cancellation_does_not_remove_an_old_leader_that_is_still_being_added():
    cluster = Cluster((4, 2, 3))
    cluster.start(5)
    cluster.run()
    cluster.reassign("t", (1, 2, 3, 5))
    cluster.set_isr("t", (4, 2, 3, 1))
    cluster.kill(4)
    cluster.run()
    cluster.stuck = {2, 3}
    assert cluster.drop() == (2, (2, 3, 1))

    token = cluster.send(reassignment("t", None))

    error = cluster.node.responses[token].responses[0].partitions[0].error_code
    assert (error, cluster.state()) == (ErrorCode.request_timed_out, (2, (2, 3, 1)))


@pytest.mark.parametrize(
    "request_",
    [
        reassignment("t", (4, 2, 3)),
        reassignment("t", (3, 2, 1)),
        reassignment("t", None),
        reassignment("t", (2, 3), index=7),
        reassignment("unknown", (2, 3)),
        brokers.UnregisterBrokerRequest(broker_id=4),
    ],
)
def test_a_request_that_keeps_the_old_leader_leaves_the_followers_their_time(request_):
    cluster = with_stuck(2, 3)

    cluster.node.call(request_)
    cluster.stuck.clear()
    cluster.run(10, round_ms=1_000)

    assert cluster.state() == REPLACED


def test_a_shrink_that_was_outdated_on_arrival_is_not_written_after_a_hold():
    cluster = Cluster((1, 2, 3), (1, 2, 3))
    cluster.reassign("t", (1, 3, 2))
    request = cluster.shrink()
    (topic,) = request.topics
    outdated = attrs.evolve(topic.partitions[0], partition_epoch=0)
    topic = attrs.evolve(topic, partitions=(outdated, topic.partitions[1]))

    cluster.send(attrs.evolve(request, topics=(topic,)))
    cluster.run(2, round_ms=0)

    assert [cluster.state(0), cluster.state(1)] == [(1, (1, 2, 3)), REPLACED]


def test_a_held_shrink_is_written_before_its_sender_is_fenced():
    cluster = Cluster()
    cluster.run(1, round_ms=0)
    cluster.responding.remove(1)
    cluster.run(8, round_ms=1_000)
    cluster.responding -= {2, 3}
    token = cluster.send()

    cluster.run(1, round_ms=1_000)

    assert (cluster.errors(token), cluster.fenced, cluster.state()) == (["none"], [1], OFFLINE)


def test_a_stopping_successor_is_awaited_until_its_last_step_in_a_mixed_quorum(monkeypatch):
    cluster = Cluster((2, 3, 4))
    cluster.configure(DELAY, None)
    cluster.create("t2", (1, 2, 3))
    cluster.node.use_slices_of(1)
    monkeypatch.setattr(Context, "is_quorum_mixed", lambda _: True)
    cluster.stuck = {2}
    assert cluster.drop("t2") == REPLACED
    cluster.run()
    cluster.stuck.add(3)

    cluster.stopping.add(2)
    cluster.heartbeat(2)
    cluster.node.turn()
    image = cluster.node.controller.newest_image
    assert (image.cluster.is_active(2), image.topics.by_name("t2").partition(0).leader) == (False, 2)
    cluster.run(10, round_ms=1_000)

    assert cluster.state(0, "t2") == UNDONE


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (reassignment("other", (2, 3)), ErrorCode.none),
        (reassignment("t", (2, 3)), ErrorCode.request_timed_out),
        (reassignment("t", ()), ErrorCode.invalid_replica_assignment),
        (reassignment("t", (2, 3, 3)), ErrorCode.invalid_replica_assignment),
        (
            attrs.evolve(reassignment("t", (2, 3)), allow_replication_factor_change=False),
            ErrorCode.invalid_replication_factor,
        ),
    ],
)
def test_a_rejected_or_unrelated_reassignment_leaves_the_followers_their_time(request_, error):
    cluster = with_stuck(2, 3)
    cluster.create("other", (2, 3, 1))

    token = cluster.send(request_)
    cluster.stuck.clear()
    cluster.run(2, round_ms=0)

    assert cluster.node.responses[token].responses[0].partitions[0].error_code is error
    assert cluster.state() == REPLACED


def test_a_request_that_waits_for_the_decision_stays_ahead_of_its_connection():
    cluster = with_stuck(2, 3)
    connection = Connection()

    cluster.node.submit(brokers.UnregisterBrokerRequest(broker_id=1), connected=connection)
    token = cluster.node.submit(reassignment("t", (1, 2, 3, 4)), connected=connection)
    cluster.node.pass_time(0)

    assert cluster.state() == OFFLINE
    assert "undone in 1 partition(s), because it is about to leave an ISR" in cluster.log_lines
    assert list(cluster.node.responses)[-1] == token


def test_a_long_held_shrink_is_not_starved_by_the_request_that_waits_for_it(monkeypatch):
    cluster, _ = held_shrink()
    node = cluster.node
    node.controller._has_worker = True
    monkeypatch.setattr(Leadership, "cost", lambda _, pending: 1 if pending.live_followers is None else 2_000)

    token = node.submit(brokers.UnregisterBrokerRequest(broker_id=1), connected=Connection())
    started = 0
    for _ in range(6):
        if (long_request := node.turn().run) is not None:
            long_request.run()
            started += 1
        node.commit()

    assert (started, token in node.responses, cluster.state()) == (1, True, OFFLINE)


def held_shrink(*replica_lists):
    """Returns a cluster that holds the shrink of broker 1, and that request."""
    cluster = Cluster(*replica_lists)
    cluster.responding -= {2, 3}
    request = cluster.shrink()
    cluster.send(request)
    return cluster, request


@pytest.mark.parametrize(("isr", "state"), [((1, 2, 3), UNDONE), ((2, 3), (2, (2, 3)))])
def test_a_held_shrink_reverses_an_election_only_while_its_sender_is_in_sync(isr, state):
    cluster, _ = held_shrink()
    cluster.reassign("t", (2, 3, 1))
    cluster.node.call(topics.ElectLeadersRequest())
    assert cluster.state() == REPLACED
    cluster.set_isr("t", isr)

    cluster.run(2, round_ms=1_000)

    assert cluster.state() == state


def test_an_overtaken_shrink_is_written_also_after_a_retry():
    cluster, request = held_shrink((1, 2, 3), (1, 2, 3))
    cluster.reassign("t", (1, 3, 2))

    token = cluster.send(request)
    cluster.run(2, round_ms=1_000)

    assert cluster.errors(token) == ["invalid_update_version", "none"]
    assert [cluster.state(0), cluster.state(1)] == [UNDONE, UNDONE]


def test_a_successor_that_an_operator_has_elected_is_judged_by_that_election():
    cluster = with_stuck(2)
    cluster.run()
    cluster.stuck.add(3)
    cluster.elect_first(3, 1, 2)
    assert cluster.state() == (3, (1, 2, 3))

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == UNDONE


def test_a_successor_is_not_judged_by_its_election_in_another_partition():
    cluster = with_stuck(3)
    cluster.create("other", (4, 2))
    cluster.run()
    cluster.stuck.add(2)
    cluster.reassign("other", (2,))
    assert cluster.state(0, "other") == (2, (2,))

    cluster.run(10, round_ms=1_000)

    assert cluster.state() == REPLACED


def test_a_request_to_be_fenced_undoes_only_the_replacement_of_its_sender():
    cluster = with_stuck(2, 3)
    cluster.create("t2", (4, 2, 3))
    assert cluster.drop("t2") == (2, (4, 2, 3))

    cluster.send(cluster.node.heartbeat(1, want_fence=True))
    cluster.send(topics.ElectLeadersRequest(topic_partitions=()))  # any further turn

    assert (cluster.state(), cluster.state(0, "t2")) == (OFFLINE, (2, (4, 2, 3)))
