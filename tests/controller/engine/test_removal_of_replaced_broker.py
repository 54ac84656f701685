"""A reassignment deletes the log of a replaced broker only if a broker that works keeps the partition.

Under Kafka the replaced broker would be alone in the ISR, and the reassignment would wait for the others.
"""

import pytest

from quorate.controller.handlers.replaced_leaders import MEMORY_MS
from quorate.metadata.errors import ErrorCode
from tests.controller.engine.after_replacement import crash, enable_elr, kill, stop, waiting_for_2
from tests.controller.engine.guarded_cluster import DELAY, Cluster, reassignment


def replaced(hung, replicas=(1, 2, 3, 4)):
    cluster = Cluster(replicas)
    cluster.configure(DELAY, None)
    cluster.stuck = set(hung)
    assert cluster.drop() == (2, replicas)
    cluster.run(2)
    return cluster


def is_accepted(cluster, target):
    """Sends the reassignment, which either ends at once or changes nothing."""

    def replicas():
        return cluster.node.controller.newest_image.topics.by_name("t").partition(0).replicas

    before = replicas()
    token = cluster.send(reassignment("t", target))
    error = cluster.node.responses[token].responses[0].partitions[0].error_code
    assert (error, replicas()) in [(ErrorCode.none, target), (ErrorCode.request_timed_out, before)]
    return error is ErrorCode.none


@pytest.mark.parametrize(
    ("hung", "target", "expected"),
    [
        ((), (2, 3, 4), True),
        ((3, 4), (2, 3, 4), True),
        ((2,), (2, 3, 4), False),
        ((2, 3, 4), (1, 3), True),
        ((2, 3, 4), (1, 2), True),
        ((), (3, 4), False),
    ],
)
def test_the_replaced_broker_or_a_successor_that_has_taken_over_must_stay(hung, target, expected):
    assert is_accepted(replaced(hung), target) == expected


def test_two_requests_do_not_remove_both_either():
    cluster = replaced(hung=())
    assert is_accepted(cluster, (2, 3, 4))

    assert not is_accepted(cluster, (3, 4))


def test_a_rejection_does_not_undo_the_replacement():
    cluster = replaced(hung=(2,))
    assert not is_accepted(cluster, (2, 3))
    cluster.stuck.clear()
    cluster.run(1)

    assert is_accepted(cluster, (2, 3))
    assert cluster.state() == (2, (2, 3))


@pytest.mark.parametrize(("seconds", "expected"), [(59, False), (60, True)])
def test_the_successor_is_removed_too_once_it_has_had_a_minute_to_drop_hung_followers(seconds, expected):
    cluster = replaced(hung=())
    cluster.run(seconds, round_ms=1_000)

    assert is_accepted(cluster, (3, 4)) == expected


@pytest.mark.parametrize("hung", [(), (3, 4)])
def test_a_later_successor_must_apply_its_own_election(hung):
    cluster = replaced(hung=())
    cluster.stuck = set(hung)
    cluster.kill(2)
    cluster.run(4)
    assert cluster.state() == (3, (1, 3, 4))

    assert is_accepted(cluster, (3, 4)) == (not hung)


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


def test_the_replaced_broker_is_kept_while_the_partition_is_offline():
    assert not is_accepted(waiting_for_2(), (3,))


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
