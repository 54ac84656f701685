"""Broker 1 is replaced in `t`, and so is passed over in `u`, which has no guardrail.

Under Kafka it would lead `u` and drop hung followers. A reassignment would then wait for them, and keep its log.
"""

import pytest

from quorate.controller.handlers.replaced_leaders import MEMORY_MS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import topics
from tests.controller.engine.after_replacement import crash, stop
from tests.controller.engine.guarded_cluster import DELAY, Cluster, reassignment

BALANCING_S = 300


def wait(cluster, seconds):
    cluster.run(seconds, round_ms=1_000)


def with_topic(replicas, *targets):
    cluster = Cluster()
    cluster.configure(DELAY, None)
    cluster.create("u", replicas)
    for target in targets:
        cluster.send(reassignment("u", target))
    return cluster


def replace_1(cluster):
    assert cluster.drop()[0] == 2
    wait(cluster, 2)


def replicas(cluster):
    return cluster.node.controller.newest_image.topics.by_name("u").partition(0).replicas


def result_of(cluster, target):
    return cluster.node.responses[cluster.send(reassignment("u", target))].responses[0].partitions[0]


def is_accepted(cluster, target):
    before = replicas(cluster)
    error = result_of(cluster, target).error_code
    assert (error, replicas(cluster) == before) in [
        (ErrorCode.none, False),
        (ErrorCode.request_timed_out, True),
    ]
    return error is ErrorCode.none


def fail(cluster, broker_id):
    cluster.kill(broker_id)
    cluster.run(4, round_ms=0)


@pytest.mark.parametrize("leave", [fail, Cluster.stop])
@pytest.mark.parametrize(("seconds", "expected"), [(7, False), (62, True)])
def test_each_leader_that_is_elected_instead_has_a_minute_to_drop_hung_followers(leave, seconds, expected):
    cluster = with_topic((4, 1, 2, 3))
    replace_1(cluster)
    fail(cluster, 4)
    wait(cluster, 70)
    leave(cluster, 2)
    assert cluster.state(0, "u") == (3, (1, 3))
    wait(cluster, seconds)

    assert is_accepted(cluster, (3,)) == expected


def test_so_has_the_replaced_broker_if_it_is_elected_later():
    cluster = with_topic((4, 1, 2, 3))
    replace_1(cluster)
    fail(cluster, 4)
    wait(cluster, 70)
    cluster.stuck = {3}
    fail(cluster, 2)
    wait(cluster, 12)
    assert cluster.state(0, "u") == (1, (1, 3))

    assert not is_accepted(cluster, (3,))


@pytest.mark.parametrize(
    ("order", "seconds", "expected"), [((1, 2, 3), 59, False), ((1, 2, 3), 62, True), ((2, 1, 3), 0, True)]
)
def test_so_has_the_first_leader_of_a_new_partition(order, seconds, expected):
    cluster = Cluster()
    replace_1(cluster)
    cluster.create("u", order)
    wait(cluster, seconds)

    assert is_accepted(cluster, (2, 3)) == expected


def test_an_election_that_kafka_would_have_made_too_rejects_nothing():
    cluster = with_topic((4, 2, 1, 3))
    replace_1(cluster)
    fail(cluster, 4)

    assert is_accepted(cluster, (3,))


def test_the_minute_is_forgotten_an_hour_after_the_election():
    cluster = with_topic((4, 1, 2, 3))
    replace_1(cluster)
    cluster.run(30 * 12, round_ms=5_000)
    fail(cluster, 4)
    cluster.run(58 * 12, round_ms=5_000)
    assert is_accepted(cluster, (4, 1, 3, 2))
    assert not is_accepted(cluster, (1, 3, 2))
    cluster.run(3 * 12, round_ms=5_000)

    assert is_accepted(cluster, (4, 1, 2, 3))
    assert is_accepted(cluster, (1, 2, 3))


def skipped(cluster=None):
    cluster = cluster or with_topic((2, 1, 3), (1, 2, 3))
    replace_1(cluster)
    wait(cluster, BALANCING_S + 70)
    assert cluster.state(0, "u")[0] == 2
    return cluster


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda cluster: None, id="nothing"),
        pytest.param(lambda cluster: stop(cluster, 1), id="stop"),
        pytest.param(lambda cluster: cluster.send(reassignment("u", (2, 3, 1))), id="reorder"),
    ],
)
def test_a_broker_that_balancing_has_skipped_is_kept(change):
    """The leader has nothing to flush, so it reports new offsets even if its disk hangs."""
    cluster = skipped()
    change(cluster)
    wait(cluster, 70)

    assert not is_accepted(cluster, (2, 3))
    assert result_of(cluster, (2, 3)).error_message.startswith("Broker 1 would lead this partition")


def test_a_cancellation_keeps_it_too():
    cluster = with_topic((2, 3), (1, 2, 3, 4))
    cluster.set_isr("u", (1, 2, 3))

    assert not is_accepted(skipped(cluster), None)


def test_it_stays_kept_after_a_shrink_of_the_partition_is_overtaken():
    cluster = skipped()
    cluster.create("t2", (2, 3, 4))
    cluster.responding.remove(4)
    cluster.send(cluster.shrink("t2"))
    assert is_accepted(cluster, (2, 3, 1))
    cluster.responding.add(4)
    wait(cluster, 70)

    assert not is_accepted(cluster, (2, 3))


def test_so_is_each_of_several_skipped_brokers():
    cluster = with_topic((3, 1, 4), (1, 4, 3))
    cluster.create("t2", (4, 2, 3))
    replace_1(cluster)
    assert cluster.drop("t2")[0] == 2
    wait(cluster, BALANCING_S)
    assert is_accepted(cluster, (4, 1, 3))

    wait(cluster, BALANCING_S)

    assert [is_accepted(cluster, target) for target in ((4, 3), (1, 3))] == [False, False]


def test_a_replaced_broker_that_has_only_rejoined_may_be_removed():
    cluster = with_topic((2, 1, 3))
    cluster.set_isr("u", (2, 3))
    replace_1(cluster)
    cluster.set_isr("u", (2, 3, 1))

    assert is_accepted(cluster, (2, 3))


def test_other_replicas_may_be_removed():
    assert is_accepted(skipped(), (1, 2))


def test_it_is_removed_once_a_new_replica_has_caught_up():
    cluster = skipped()
    assert is_accepted(cluster, (2, 3, 4))

    cluster.set_isr("u", (1, 2, 3, 4))

    assert replicas(cluster) == (2, 3, 4)


@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1)])
@pytest.mark.parametrize(("seconds", "expected"), [(59, False), (62, True)])
def test_it_may_be_removed_a_minute_after_an_election(order, seconds, expected):
    cluster = skipped()
    cluster.send(reassignment("u", order))
    cluster.send(topics.ElectLeadersRequest())
    wait(cluster, seconds)

    assert is_accepted(cluster, (2, 3)) == expected


@pytest.mark.parametrize(("minutes", "expected"), [(-2, False), (0, True)])
def test_or_an_hour_after_it_was_last_skipped(minutes, expected):
    cluster = skipped()
    wait(cluster, BALANCING_S)
    stop(cluster, 1)

    cluster.run(MEMORY_MS // 5_000 + minutes * 12, round_ms=5_000)

    assert is_accepted(cluster, (2, 3)) == expected


@pytest.mark.parametrize("by_balancing", [False, True])
@pytest.mark.parametrize(("minutes", "leader"), [(55, -1), (65, 3)])
def test_a_last_member_waits_for_an_hour_after_the_broker_was_last_passed_over(minutes, leader, by_balancing):
    """That outlasts the hour in which the broker leads last."""
    cluster = with_topic((2, 1, 3), (1, 2, 3)) if by_balancing else with_topic((4, 1, 2, 3))
    replace_1(cluster)
    cluster.run(52 * 12, round_ms=5_000)
    fail(cluster, 4)
    stop(cluster, 1)
    cluster.run(minutes * 12, round_ms=5_000)

    crash(cluster, 2)
    crash(cluster, 3)

    assert cluster.state(0, "u") == (leader, (3,))


@pytest.mark.parametrize("name", ["t2", "new"])
def test_that_hour_also_starts_again_where_it_was_replaced_and_covers_new_partitions(name):
    cluster = Cluster(auto_leader_rebalance_enable=False)
    cluster.configure(DELAY, None)
    cluster.create("t2", (1, 4, 2, 3))
    assert cluster.drop("t2")[0] == 4
    cluster.run(58 * 12, round_ms=5_000)
    fail(cluster, 4)
    cluster.create("new", (1, 2, 3))
    cluster.run(5 * 12, round_ms=5_000)
    stop(cluster, 1)

    crash(cluster, 2)
    crash(cluster, 3)

    assert cluster.state(0, name) == (-1, (3,))
