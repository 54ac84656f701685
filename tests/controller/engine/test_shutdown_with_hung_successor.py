"""A shutdown that a hung successor delays would have finished under Kafka, so a fault in that time must cost nothing.

Broker 1 is replaced in `t`, and its successors hang. The topic `other` has no guardrail.
"""

import pytest

from quorate.controller.handlers.replaced_leaders import MEMORY_MS
from quorate.metadata.protocol import topics
from tests.controller.engine.after_replacement import crash, enable_elr, kill, restart, stop, unregister
from tests.controller.engine.guarded_cluster import DELAY, Cluster

with_and_without_elr = pytest.mark.parametrize("has_elr", [False, True])


def cluster_with(replicas, isr, *, has_elr=False):
    cluster = Cluster()
    cluster.configure(DELAY, None)
    if has_elr:
        enable_elr(cluster)
    cluster.create("other", replicas)
    cluster.set_isr("other", isr)
    return cluster


def replace_1(cluster):
    cluster.run(2)
    cluster.stuck = {2, 3}
    assert cluster.drop()[0] == 2


def interrupt_shutdown_of_1(cluster):
    cluster.stop(1)
    assert cluster.node.controller.newest_image.cluster.is_active(1)
    cluster.stopping.clear()
    kill(cluster, 1)
    cluster.stuck = set()


def leader(cluster):
    return cluster.state(0, "other")[0]


@with_and_without_elr
@pytest.mark.parametrize("shrinks", ["before the replacement", "before the shutdown", "during the shutdown"])
def test_a_last_member_whose_delayed_shutdown_is_interrupted_waits_in_any_topic(shrinks, has_elr):
    cluster = cluster_with((1, 4), (1,) if shrinks == "before the replacement" else (1, 4), has_elr=has_elr)
    replace_1(cluster)
    if shrinks == "during the shutdown":
        cluster.stop(1)
    cluster.set_isr("other", (1,))
    cluster.kill(4)  # so that it does not stay eligible
    interrupt_shutdown_of_1(cluster)
    restart(cluster, 4, is_clean=False)

    restart(cluster, 1, is_clean=False)

    assert leader(cluster) == -1
    assert "partition(s), such as" in cluster.log_lines.rpartition("stay offline")[0]
    cluster.send(topics.ElectLeadersRequest(election_type=1))
    assert leader(cluster) == 1


def test_it_also_waits_if_it_is_unregistered_before_it_is_fenced():
    cluster = cluster_with((1, 4), (1,))
    replace_1(cluster)
    cluster.stop(1)
    cluster.stopping.clear()
    unregister(cluster, 1)
    cluster.stuck = set()
    cluster.run(10, round_ms=1_000)

    restart(cluster, 1, is_clean=False)

    assert leader(cluster) == -1


def test_the_last_member_waits_if_the_interrupted_shutdown_has_cost_the_eligible_replica():
    cluster = cluster_with((4, 1), (4,), has_elr=True)
    replace_1(cluster)
    interrupt_shutdown_of_1(cluster)
    restart(cluster, 1, is_clean=False)

    crash(cluster, 4)

    assert leader(cluster) == -1


@with_and_without_elr
def test_nothing_waits_after_the_delayed_shutdown_has_finished(has_elr):
    cluster = cluster_with((1, 4), (1,), has_elr=has_elr)
    crash(cluster, 4)
    replace_1(cluster)
    stop(cluster, 1)
    cluster.stuck = set()
    cluster.run(10, round_ms=1_000)
    restart(cluster, 1, is_clean=True)
    assert leader(cluster) == 1
    cluster.create("later", (4, 1))
    cluster.set_isr("later", (4,))
    crash(cluster, 1, life=2)

    crash(cluster, 4, life=2)

    assert cluster.state(0, "later")[0] == 4


@pytest.mark.parametrize("replicas", [(4, 3), (1,)])
def test_a_partition_does_not_wait_without_that_broker_and_another_replica(replicas):
    cluster = cluster_with(replicas, replicas[:1])
    replace_1(cluster)
    interrupt_shutdown_of_1(cluster)
    restart(cluster, 1, is_clean=False)

    crash(cluster, 4)

    assert leader(cluster) == replicas[0]


def test_nothing_waits_after_a_crash_without_a_shutdown():
    cluster = cluster_with((1, 4), (1,))
    replace_1(cluster)
    kill(cluster, 1)
    cluster.stuck = set()

    restart(cluster, 1, is_clean=False)

    assert leader(cluster) == 1


def test_an_interrupted_shutdown_is_forgotten_after_an_hour():
    cluster = cluster_with((4, 1), (4,))
    replace_1(cluster)
    interrupt_shutdown_of_1(cluster)
    restart(cluster, 1, is_clean=False)
    cluster.run(MEMORY_MS // 8_000, round_ms=8_000)

    crash(cluster, 4)

    assert leader(cluster) == 4


@pytest.mark.parametrize("is_undone", [False, True])
def test_hung_successors_do_not_delay_the_shutdown_of_another_broker(is_undone):
    cluster = cluster_with((4, 1), (4, 1))
    replace_1(cluster)
    cluster.run(10 * is_undone, round_ms=1_000)

    cluster.stop(4)

    assert cluster.fenced == [4]


@pytest.mark.parametrize("confirmed_first", [False, True])
def test_a_hung_later_successor_does_not_delay_it_either(confirmed_first):
    cluster = cluster_with((4, 1), (4, 1))
    cluster.stuck = set() if confirmed_first else {2}
    assert cluster.drop()[0] == 2
    cluster.run(2)
    cluster.stuck = {3}
    cluster.elect_first(3, 1, 2)
    assert cluster.state()[0] == 3

    cluster.stop(4)

    assert cluster.fenced == [4]


def test_a_replaced_broker_that_hangs_after_a_return_does_not_delay_it_either():
    cluster = cluster_with((4, 3), (4, 3))
    assert cluster.drop()[0] == 2
    cluster.run(2)
    cluster.stuck = {1}
    assert cluster.drop()[0] == 1

    cluster.stop(4)

    assert cluster.fenced == [4]


def test_a_successor_that_has_taken_over_delays_it_as_any_broker_does():
    cluster = cluster_with((4, 1), (4, 1))
    assert cluster.drop()[0] == 2
    cluster.run(2)
    cluster.stuck = {2}

    cluster.stop(4)

    assert cluster.fenced == []


def test_a_hung_successor_does_not_delay_it_after_the_replaced_broker_has_left():
    cluster = cluster_with((2, 4), (2,))
    assert cluster.drop()[0] == 2
    cluster.run(2)
    stop(cluster, 1)
    cluster.stuck = {3}

    cluster.stop(2)

    assert cluster.state()[0] == 3
    assert cluster.fenced == [1, 2]


def test_a_shutdown_that_has_not_waited_causes_no_wait():
    cluster = cluster_with((4, 1), (4,))
    stop(cluster, 1)

    crash(cluster, 4)

    assert leader(cluster) == 4


def test_a_shutdown_that_has_waited_for_a_later_successor_counts_too():
    cluster = cluster_with((1, 4), (1,))
    assert cluster.drop()[0] == 2
    cluster.run(4)
    cluster.stuck = {3}
    cluster.elect_first(3, 1, 2)
    interrupt_shutdown_of_1(cluster)

    restart(cluster, 1, is_clean=False)

    assert leader(cluster) == -1


@pytest.mark.parametrize(("replicas", "waits"), [((4, 1, 3), False), ((4, 3), True)])
def test_a_shutdown_waits_for_its_own_successor_unless_a_replaced_broker_is_passed_over(replicas, waits):
    cluster = cluster_with(replicas, replicas)
    assert cluster.drop()[0] == 2
    cluster.run(2)
    cluster.stuck = {3}

    cluster.stop(4)

    assert leader(cluster) == 3
    assert cluster.fenced == ([] if waits else [4])
