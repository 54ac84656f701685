"""A hung successor delays no shutdown, because a power loss in that time would cost messages that Kafka keeps.

Broker 1 is replaced in `t`, and its successors hang. The topic `other` has no guardrail.
"""

import attrs
import pytest

from quorate.metadata.image.guardrails import Kind
from tests.controller.engine.after_replacement import enable_elr, stop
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


def ask_to_stop(cluster):
    """Returns the token of the first heartbeat with which broker 1 asks to shut down."""
    return cluster.node.submit(cluster.node.heartbeat(1, want_shut_down=True))


def states(cluster):
    return [cluster.state(0, name) for name in ("t", "other")]


def leader(cluster):
    return cluster.state(0, "other")[0]


@with_and_without_elr
@pytest.mark.parametrize("delay", [None, "60000"])
@pytest.mark.parametrize("seconds", [0, 5])
@pytest.mark.parametrize("replicas", [(1,), (1, 4), (4, 1)])
def test_the_first_heartbeat_ends_as_without_the_guardrail(replicas, seconds, delay, has_elr):
    outcomes = []
    for is_guarded in (True, False):
        cluster = cluster_with(replicas, replicas[:1], has_elr=has_elr)
        cluster.configure(DELAY, delay)
        if not is_guarded:
            cluster.configure(Kind.REPLACE_LEADER_PREFIX.key("t"), None)
        cluster.run(2)
        cluster.stuck = {2, 3}
        assert cluster.drop()[0] == (2 if is_guarded else 1)
        cluster.run(seconds, round_ms=1_000)

        ask_to_stop(cluster)
        cluster.node.pass_time(0)

        image = cluster.node.controller.committed_image
        assert not image.cluster.is_active(1)
        outcomes.append((states(cluster), image.topics.by_name("t").partition(0).eligible_leader_replicas))
    assert outcomes[0] == outcomes[1]


@with_and_without_elr
def test_the_replaced_broker_may_exit_without_any_time_passing(has_elr):
    cluster = cluster_with((1, 4), (1,), has_elr=has_elr)
    replace_1(cluster)

    cluster.stop(1)

    assert cluster.fenced == [1]


@pytest.mark.parametrize("stuck", [(), (3,)])
def test_a_successor_that_has_taken_over_keeps_leading(stuck):
    cluster = cluster_with((1, 4), (1,))
    replace_1(cluster)
    cluster.stuck = set(stuck)
    cluster.heartbeat(2)

    cluster.stop(1)

    assert (cluster.fenced, cluster.state()) == ([1], (2, (2, 3)))


@pytest.mark.parametrize("delay", [None, "60000"])
@pytest.mark.parametrize("is_held", [False, True])
def test_a_shrink_that_has_arrived_first_is_written_first(is_held, delay):
    cluster = cluster_with((1, 4), (1,))
    cluster.configure(DELAY, delay)
    cluster.node.submit(cluster.shrink())
    if is_held:
        cluster.node.pass_time(0)

    token = ask_to_stop(cluster)
    cluster.node.pass_time(0)

    assert token in cluster.node.responses
    assert states(cluster) == [(-1, (1,))] * 2


def test_the_queued_request_of_another_leader_does_not_postpone_the_consent():
    cluster = cluster_with((4, 3), (4, 3))
    cluster.configure(DELAY, "60000")
    cluster.node.submit(cluster.shrink("other"))

    ask_to_stop(cluster)
    cluster.node.pass_time(0)

    assert not cluster.node.controller.committed_image.cluster.is_active(1)


def test_a_shrink_that_a_worker_thread_has_held_too_late_keeps_no_check_spinning():
    cluster = Cluster()
    node = cluster.node
    node.controller._has_worker = True
    node.controller._limits = attrs.evolve(node.limits, long_cost=-1)
    node.submit(cluster.shrink())
    node.turn().run.run()
    ask_to_stop(cluster)

    for _ in range(10):
        node.turn()
        node.commit()

    assert node.controller.sessions.held_shrinks
    assert node.controller.next_deadline() > node.now_ms


def test_a_shutdown_that_is_delayed_anyway_leaves_the_successor_its_time():
    cluster = cluster_with((4, 1, 3), (4, 1))
    cluster.configure(DELAY, "60000")
    replace_1(cluster)
    cluster.stop(1)
    cluster.stuck.clear()

    cluster.run(65, round_ms=1_000)

    assert (cluster.fenced, cluster.state()) == ([1], (2, (2, 3)))


def test_a_leader_that_has_asked_to_stop_is_not_replaced():
    cluster = cluster_with((4, 1, 3), (4, 1))
    cluster.configure(DELAY, "60000")
    for broker_id in (2, 3):
        cluster.configure(Kind.LEADS_LAST.key(str(broker_id)), "true")
    cluster.stop(1)

    assert cluster.drop() == (1, (1,))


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


@pytest.mark.parametrize(("replicas", "waits"), [((4, 1, 3), False), ((4, 3), True)])
def test_a_shutdown_waits_for_its_own_successor_unless_a_replaced_broker_is_passed_over(replicas, waits):
    cluster = cluster_with(replicas, replicas)
    assert cluster.drop()[0] == 2
    cluster.run(2)
    cluster.stuck = {3}

    cluster.stop(4)

    assert leader(cluster) == 3
    assert cluster.fenced == ([] if waits else [4])
