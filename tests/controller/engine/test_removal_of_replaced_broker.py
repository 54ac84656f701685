"""A reassignment deletes the log of a replaced broker only if a broker that works keeps the partition.

Under Kafka the replaced broker would be alone in the ISR, and the reassignment would wait for the others.
"""

import pytest

from quorate.controller.handlers.context import UNCLEAN_ELECTION
from quorate.controller.handlers.replaced_leaders import MEMORY_MS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import Kind
from quorate.metadata.protocol import topics
from tests.controller.engine.after_replacement import (
    crash,
    enable_elr,
    kill,
    restart,
    stop,
    unregister,
    waiting_for_2,
)
from tests.controller.engine.guarded_cluster import DELAY, Cluster, reassignment
from tests.controller.stepped_controller import set_config


def replaced(hung, replicas=(1, 2, 3, 4), **settings):
    cluster = Cluster(replicas, **settings)
    cluster.configure(DELAY, None)
    cluster.stuck = set(hung)
    assert cluster.drop() == (2, replicas)
    cluster.run(2)
    return cluster


def error_of(cluster, target, index=0):
    token = cluster.send(reassignment("t", target, index))
    return cluster.node.responses[token].responses[0].partitions[0].error_code


def is_accepted(cluster, target):
    """Sends the reassignment, which either ends at once or changes nothing."""

    def replicas():
        return cluster.node.controller.newest_image.topics.by_name("t").partition(0).replicas

    before = replicas()
    error = error_of(cluster, target)
    assert (error, replicas()) in [(ErrorCode.none, target), (ErrorCode.request_timed_out, before)]
    return error is ErrorCode.none


def wait(cluster, seconds):
    cluster.run(seconds, round_ms=1_000)


@pytest.mark.parametrize("leave", [Cluster.stop, unregister])
def test_a_successor_that_has_left_is_kept_although_the_replaced_broker_is_in_sync(leave):
    """The replacement was right, and broker 3 hangs too."""
    cluster = replaced(hung=(), replicas=(1, 2, 3))
    wait(cluster, 62)
    cluster.stuck = {1, 3}
    leave(cluster, 2)
    wait(cluster, 2)
    assert cluster.state() == (3, (1, 3))

    assert not is_accepted(cluster, (1, 3))


@pytest.mark.parametrize("is_from_leader", [False, True])
def test_a_change_that_could_outdate_the_shrink_of_the_successor_restarts_its_minute(is_from_leader):
    cluster = replaced(hung=())
    wait(cluster, 45)
    if is_from_leader:
        cluster.set_isr("t", (2, 3, 4))
    else:
        assert is_accepted(cluster, (2, 1, 3, 4))
    wait(cluster, 20)

    assert is_accepted(cluster, (3, 4)) == is_from_leader


@pytest.mark.parametrize("target", [(2, 3, 4), (3, 4), (1, 3)])
@pytest.mark.parametrize(("seconds", "expected"), [(59, False), (62, True)])
def test_the_successor_has_a_minute_to_drop_hung_followers(seconds, expected, target):
    cluster = replaced(hung=())
    wait(cluster, seconds)

    assert is_accepted(cluster, target) == expected


def test_that_minute_begins_when_the_leader_has_applied_its_election():
    cluster = left_to_hung_brokers(2)
    cluster.stuck.clear()
    wait(cluster, 60)
    assert not is_accepted(cluster, (4,))

    wait(cluster, 1)

    assert is_accepted(cluster, (4,))


def test_an_outage_is_forgotten_an_hour_after_its_last_election():
    cluster = replaced(hung=(), replicas=(1, 2, 3), auto_leader_rebalance_enable=False)
    cluster.run(50 * 12, round_ms=5_000)
    stop(cluster, 1, 2, 3)
    for broker_id in (3, 2, 1):
        restart(cluster, broker_id, is_clean=True)

    cluster.run(59 * 12, round_ms=5_000)
    assert cluster.node.controller.sessions.delayed_steps

    cluster.run(13, round_ms=5_000)

    assert not cluster.node.controller.sessions.delayed_steps


def test_a_rejection_does_not_undo_the_replacement():
    cluster = replaced(hung=(2,))
    assert not is_accepted(cluster, (2, 3))
    cluster.stuck.clear()

    wait(cluster, 62)

    assert cluster.state() == (2, (1, 2, 3, 4))


@pytest.mark.parametrize(("seconds", "expected"), [(59, False), (62, True)])
def test_a_later_successor_has_its_own_minute(seconds, expected):
    cluster = replaced(hung=())
    wait(cluster, 30)
    cluster.kill(2)
    cluster.run(4, round_ms=0)
    assert cluster.state() == (3, (1, 3, 4))
    wait(cluster, seconds)

    assert is_accepted(cluster, (4,)) == expected


@pytest.mark.parametrize("returned_after_s", [40, 70])
@pytest.mark.parametrize(("seconds", "expected"), [(59, False), (62, True)])
def test_so_has_a_broker_to_which_the_leadership_has_returned(seconds, expected, returned_after_s):
    cluster = replaced(hung=())
    wait(cluster, returned_after_s)
    cluster.send()
    assert cluster.state() == (1, (1, 2, 3, 4))
    wait(cluster, seconds)

    assert is_accepted(cluster, (2, 3)) == expected


@pytest.mark.parametrize("leave", [stop, kill])
def test_a_successor_that_has_left_the_isr_is_kept_like_the_replaced_broker(leave):
    """The replaced broker is gone, so it may have the only complete log."""
    cluster = replaced(hung=(), replicas=(1, 2, 3))
    wait(cluster, 62)
    assert is_accepted(cluster, (2, 3))
    cluster.stuck = {3}
    leave(cluster, 2)
    wait(cluster, 62)

    assert not is_accepted(cluster, (3,))


def being_added(count=1):
    """Broker 1 leads, but only a reassignment that still waits for broker 4 has brought it."""
    cluster = Cluster(*[(2, 3)] * count)
    cluster.configure(DELAY, None)
    for index in range(count):
        cluster.send(reassignment("t", (1, 2, 3, 4), index))
    cluster.send(cluster.shrink(keeping=(1, 3)))
    cluster.send(topics.ElectLeadersRequest())
    assert cluster.state()[0] == 1
    return cluster


def test_a_cancellation_does_not_rely_on_a_leader_that_has_left_before_its_slice_is_written():
    cluster = being_added(12)
    assert cluster.drop()[0] == 2
    wait(cluster, 62)
    node = cluster.node
    node.use_slices_of(1)
    cluster.stopping.add(2)
    while node.controller.newest_image.cluster.is_active(2):
        cluster.heartbeat(2)
        node.turn()
        node.commit()
    assert node.controller.newest_image.topics.by_name("t").partition(11).leader == 2

    assert error_of(cluster, None, 11) is ErrorCode.request_timed_out


@pytest.mark.parametrize(("seconds", "expected"), [(0, ErrorCode.request_timed_out), (62, ErrorCode.none)])
def test_an_unclean_cancellation_waits_for_that_minute_too(seconds, expected):
    cluster = Cluster((1, 3))
    cluster.configure(DELAY, None)
    cluster.send(reassignment("t", (1, 2, 3, 4)))
    cluster.set_isr("t", (1, 2, 3))
    cluster.send(set_config("t", UNCLEAN_ELECTION, "true"))
    assert cluster.drop()[0] == 2
    stop(cluster, 1, 3)
    wait(cluster, seconds)

    assert error_of(cluster, None) is expected


def with_eligible_replicas(leaving):
    cluster = being_added()
    enable_elr(cluster)
    cluster.configure(Kind.REPLACE_LEADER_PREFIX.key("t"), None)
    stop(cluster, *leaving)
    return cluster


@pytest.mark.parametrize(
    ("leaving", "expected"),
    [
        ((2, 3), ErrorCode.invalid_replica_assignment),
        ((2, 3, 1), ErrorCode.invalid_replica_assignment),
        ((1, 2, 3), ErrorCode.none),
        ((2,), ErrorCode.none),
    ],
)
def test_a_cancellation_does_not_delete_a_complete_replica_in_favour_of_an_eligible_one(leaving, expected):
    assert error_of(with_eligible_replicas(leaving), None) is expected


def test_a_cancellation_does_not_delete_the_last_known_leader_either():
    cluster = with_eligible_replicas((2, 3))
    crash(cluster, 1)
    assert cluster.state() == (-1, ())

    assert error_of(cluster, None) is ErrorCode.invalid_replica_assignment


def test_with_unclean_elections_that_cancellation_still_waits_for_the_eligible_replica():
    cluster = with_eligible_replicas((2, 3))
    cluster.send(set_config("t", UNCLEAN_ELECTION, "true"))

    assert error_of(cluster, None) is ErrorCode.none
    partition = cluster.node.controller.newest_image.topics.by_name("t").partition(0)
    assert (cluster.state(), partition.eligible_leader_replicas) == ((-1, ()), (3,))


def left_to_hung_brokers(minutes):
    cluster = replaced(hung=())
    stop(cluster, 1)
    cluster.stuck = {3, 4}
    kill(cluster, 2)
    cluster.run(minutes * 60_000 // 8_000, round_ms=8_000)
    assert cluster.state() == (3, (3, 4))
    return cluster


@pytest.mark.parametrize("minutes", [0, MEMORY_MS // 60_000 + 5])
def test_the_replaced_broker_is_kept_while_the_leader_hangs_even_if_it_has_left_the_isr(minutes):
    assert not is_accepted(left_to_hung_brokers(minutes), (3, 4))


def test_a_last_member_that_has_hung_for_an_hour_does_not_lead_after_a_power_loss():
    cluster = left_to_hung_brokers(MEMORY_MS // 60_000 + 5)
    cluster.stuck.clear()

    crash(cluster, 3)
    crash(cluster, 4)

    assert cluster.state() == (-1, (4,))


@pytest.mark.parametrize("minutes", [2, MEMORY_MS // 60_000 + 5])
def test_the_replaced_broker_is_kept_while_the_partition_is_offline(minutes):
    cluster = waiting_for_2()
    cluster.run(minutes * 60_000 // 8_000, round_ms=8_000)

    assert not is_accepted(cluster, (3,))


def test_the_operator_can_elect_a_working_broker_and_then_remove_the_others():
    cluster = left_to_hung_brokers(2)
    cluster.stuck = {3}
    assert not is_accepted(cluster, (4,))

    assert is_accepted(cluster, (4, 3, 2, 1))
    cluster.send(topics.ElectLeadersRequest())
    wait(cluster, 62)

    assert is_accepted(cluster, (4,))


def test_nothing_is_rejected_after_the_requested_shrink_is_written():
    cluster = replaced(hung=(2, 3, 4))
    cluster.run(10, round_ms=1_000)
    assert cluster.state() == (1, (1,))
    cluster.stuck.clear()
    cluster.set_isr("t", (1, 2, 3, 4))

    assert is_accepted(cluster, (3, 4))


def test_an_undone_replacement_makes_no_later_last_member_wait():
    cluster = Cluster()
    cluster.configure(DELAY, None)
    enable_elr(cluster)
    cluster.stuck = {2, 3}
    cluster.drop()
    cluster.run(12, round_ms=1_000)
    cluster.stuck.clear()
    cluster.set_isr("t", (1, 2, 3))
    for broker_id in (1, 2, 3):
        crash(cluster, broker_id)

    assert cluster.state()[0] == 3
