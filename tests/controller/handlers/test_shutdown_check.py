"""The search for a partition that a broker's shutdown would take below min.insync.replicas."""

import pytest

from quorate.controller.handlers.shutdown_check import Obstacle, ShutdownCheck
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.image.table import PAGE_ROWS
from quorate.metadata.records import (
    NO_LEADER,
    ConfigRecord,
    PartitionChangeRecord,
    RemoveTopicRecord,
    UnregisterBrokerRecord,
)
from tests.controller.cluster_state import ClusterState, directory

PAGE_WORK = 8


def set_min_isr(cluster, value, topic=""):
    resource_type = 2 if topic else 4
    cluster.replay([
        ConfigRecord(resource_type=resource_type, resource_name=topic, name="min.insync.replicas", value=value)
    ])  # fmt: skip


def set_isr(cluster, name, index, isr):
    topic_id = cluster.topic(name).id
    cluster.replay([PartitionChangeRecord(version=0, topic_id=topic_id, partition_id=index, isr=isr)])


@pytest.fixture
def cluster():
    state = ClusterState()
    for broker_id in range(1, 6):
        state.add_broker(broker_id, directories=2)
    set_min_isr(state, "2")
    return state


def steps_until_done(cluster, check):
    for steps in range(1, 20):
        check.advance(cluster.context())
        if check.is_done:
            return steps
        assert check.obstacle is None
    raise AssertionError("the check never ends")


def obstacle(cluster):
    check = ShutdownCheck(1)
    steps_until_done(cluster, check)
    return check.obstacle


def test_a_new_check_has_no_result():
    check = ShutdownCheck(1)

    assert (check.is_done, check.obstacle) == (False, None)


@pytest.mark.parametrize(
    ("replicas", "state", "awaited"),
    [
        ((1, 2, 3), {"isr": (1, 2)}, (3,)),
        ((2, 4, 3, 1), {"isr": (2, 1)}, (3, 4)),
        ((1, 2, 3), {}, None),
        ((1, 2, 3), {"isr": (1,)}, None),
        ((2, 3, 1), {"isr": (2, 3)}, None),
        ((1, 2), {}, None),
        ((1, 2, 3), {"isr": (1, 2), "leader": NO_LEADER}, None),
        ((1, 2, 3), {"isr": (1, 2), "removing_replicas": (3,)}, None),
        ((1, 2, 3, 4), {"isr": (1, 2), "removing_replicas": (2,)}, (3, 4)),
    ],
)
def test_a_partition_is_an_obstacle_if_it_needs_the_broker_and_waiting_can_help(
    cluster, replicas, state, awaited
):
    cluster.add_topic("t", replicas, **state)

    assert obstacle(cluster) == (awaited and Obstacle("t-0", 2, awaited))


def test_a_member_that_may_already_stop_does_not_count_and_is_awaited(cluster):
    cluster.add_topic("t", (1, 2, 3))
    cluster.set_broker(3, in_controlled_shutdown=True)

    assert obstacle(cluster) == Obstacle("t-0", 2, (3,))


@pytest.mark.parametrize(
    ("state", "is_awaited"),
    [
        ("fenced", True),
        ("unregistered", False),
        ("waiting", False),
        ("failed directory", False),
        ("fenced, with a failed directory", True),
    ],
)
def test_a_replica_is_awaited_only_if_it_can_catch_up(cluster, state, is_awaited):
    cluster.add_topic("t", (1, 2, 3), isr=(1, 2))
    if "failed directory" in state:
        cluster.set_broker(3, log_dirs=(directory(3, 1),))
    if "fenced" in state:
        cluster.set_broker(3, fenced=True)
    if state == "unregistered":
        cluster.replay([UnregisterBrokerRecord(broker_id=3, broker_epoch=cluster.broker(3).epoch)])
    if state == "waiting":
        key = GuardrailKind.SHUTDOWN_DELAY_MS.key()
        cluster.replay([ConfigRecord(resource_type=4, resource_name="", name=key, value="1000")])
        cluster.sessions.note_shutdown_request(3, 0)

    assert (obstacle(cluster) is not None) == is_awaited


def test_each_topic_is_judged_by_its_own_minimum(cluster):
    cluster.add_topic("a", (1, 2, 3, 4), isr=(1, 2, 3))
    cluster.add_topic("b", (2, 3, 4, 5), (1, 2, 3, 4), isr=(2, 3), leader=2)
    set_isr(cluster, "b", 1, (1, 2, 3))
    set_min_isr(cluster, "3", "b")

    assert obstacle(cluster) == Obstacle("b-1", 3, (4,))


@pytest.mark.parametrize(
    ("awaited", "text"), [((3,), "waits for broker 3 to"), ((3, 4), "waits for one of the brokers 3")]
)
def test_an_obstacle_names_the_awaited_brokers(awaited, text):
    assert text in str(Obstacle("t-0", 2, awaited))


# ---- the search in slices


@pytest.fixture
def three_pages(cluster):
    """The broker has one replica in each page, and a slice has room for one page."""
    cluster.add_topic("t", *([(1, 2, 3)] + [(2, 3, 4)] * (PAGE_ROWS - 1)) * 3)
    cluster.partitions_per_slice = PAGE_WORK + 1
    return cluster


@pytest.mark.parametrize(("work", "steps"), [(1, 3), (PAGE_WORK + 1, 3), (PAGE_WORK + 2, 2), (100, 1)])
def test_a_step_checks_pages_until_its_slice_is_full(three_pages, work, steps):
    three_pages.partitions_per_slice = work

    assert steps_until_done(three_pages, ShutdownCheck(1)) == steps


@pytest.mark.parametrize("page", range(3))
def test_an_obstacle_is_found_in_any_page_and_stays_until_it_is_gone(three_pages, page):
    set_isr(three_pages, "t", page * PAGE_ROWS, (1, 2))
    check = ShutdownCheck(1)

    assert [steps_until_done(three_pages, check) for _ in range(2)] == [page + 1, 1]
    assert check.obstacle == Obstacle(f"t-{page * PAGE_ROWS}", 2, (3,))
    set_isr(three_pages, "t", page * PAGE_ROWS, (1, 2, 3))
    assert (steps_until_done(three_pages, check), check.obstacle) == (3 - page, None)


def test_an_obstacle_is_gone_with_its_topic(cluster):
    topic = cluster.add_topic("t", (1, 2, 3), isr=(1, 2))
    check = ShutdownCheck(1)
    check.advance(cluster.context())

    cluster.replay([RemoveTopicRecord(topic_id=topic.id)])

    assert (steps_until_done(cluster, check), check.obstacle) == (1, None)


def test_an_isr_that_shrinks_behind_the_search_is_noticed(three_pages):
    check = ShutdownCheck(1)
    check.advance(three_pages.context())

    set_isr(three_pages, "t", 0, (1, 2))

    assert (steps_until_done(three_pages, check), check.obstacle) == (1, Obstacle("t-0", 2, (3,)))


def test_the_search_starts_again_when_a_broker_has_changed(three_pages):
    check = ShutdownCheck(1)
    check.advance(three_pages.context())

    three_pages.set_broker(3, in_controlled_shutdown=True)

    assert (steps_until_done(three_pages, check), check.obstacle) == (1, Obstacle("t-0", 2, (3,)))


def test_changed_configs_count_only_from_the_next_search_on(cluster):
    cluster.add_topic("t", *[(1, 2, 3, 4)] * (3 * PAGE_ROWS), isr=(1, 2, 3))
    cluster.partitions_per_slice = 1
    check = ShutdownCheck(1)
    check.advance(cluster.context())
    set_min_isr(cluster, "3")

    assert (steps_until_done(cluster, check), check.obstacle) == (2, None)
    assert (steps_until_done(cluster, check), check.obstacle) == (1, Obstacle("t-0", 3, (4,)))


def test_a_finished_search_is_not_repeated_while_nothing_changes(three_pages):
    check = ShutdownCheck(1)

    assert [steps_until_done(three_pages, check) for _ in range(2)] == [3, 1]


def test_a_repeated_search_has_no_result_before_its_end(three_pages):
    set_isr(three_pages, "t", 2 * PAGE_ROWS, (1, 2))
    check = ShutdownCheck(1)
    steps_until_done(three_pages, check)

    three_pages.set_broker(5, fenced=True)

    assert steps_until_done(three_pages, check) == 3
