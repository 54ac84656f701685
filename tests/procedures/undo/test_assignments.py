"""Which partitions count as moved, and which earlier assignments can return."""

import uuid

import pytest

from quorate.metadata import records as r
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.procedures.undo.assignments import changed_factor, compare_replicas, moved_topics, plan_return
from tests.history.logs import Log, config


@pytest.fixture
def log():
    """Partition 0 of each topic is on the brokers 101, 102 and 103."""
    made = Log()
    for name in ("a", "b", "c", "d"):
        made.create(name, 2)
    return made


def move(log, topic, index, *replicas, adding=(), removing=()):
    state = {"isr": replicas, "leader": replicas[0], "adding_replicas": adding, "removing_replicas": removing}
    log.write(log.change(topic, index, replicas=replicas, **state))


def returned(earlier, log):
    return plan_return(compare_replicas(earlier, log.image(), ["a"]).moved, log.image())


def test_another_order_is_a_move_and_another_leader_or_topic_id_is_not(log):
    earlier = log.image()
    move(log, "a", 0, 102, 101, 103)
    log.write(log.change("b", 0, leader=102, isr=(102,)))
    log.delete("c")
    log.delete("d")
    log.topic_id = lambda name: uuid.uuid5(uuid.NAMESPACE_URL, name)
    log.create("d", 2, (105, 104, 103))
    log.create("e")

    comparison = compare_replicas(earlier, log.image(), "abcde")

    assert moved_topics(earlier, log.image()) == ["a"]
    assert plan_return(comparison.moved, log.image()) == ({("a", 0): (101, 102, 103)}, {})
    assert comparison.not_compared == {
        "c": "it was deleted",
        "d": "it has another id now, so it is another topic",
        "e": "it did not exist in the earlier state",
    }


@pytest.mark.parametrize(
    ("replicas", "adding", "factor"),
    [
        ((101,), (), 3),
        ((101, 102, 103, 104), (), 3),
        ((101, 102, 103, 104), (104,), None),
        ((105, 104, 103), (), None),
    ],
)
def test_a_changed_factor_ignores_replicas_that_are_being_added(log, replicas, adding, factor):
    earlier = log.image().topics.by_name("a")
    move(log, "a", 0, *replicas, adding=adding)
    current = log.image().topics.by_name("a")

    assert changed_factor(earlier, current) == factor
    assert changed_factor(current, earlier) is None  # its partitions had no common factor, or the same one


def test_lost_replicas_return_and_gained_ones_stay(log):
    earlier = log.image()
    move(log, "a", 0, 101)
    move(log, "a", 1, 102, 103, 104, 105)

    assert returned(earlier, log) == (
        {("a", 0): (101, 102, 103)},
        {("a", 1): "the number of replicas would fall from 4 to 3"},
    )


def test_partitions_that_were_or_are_moving_are_left_out(log):
    move(log, "a", 0, 104, 102, 103, 101, adding=(104,), removing=(101,))
    earlier = log.image()
    move(log, "a", 0, 104, 102, 103, 101, 105)
    move(log, "a", 1, 102, 103, 104, removing=(104,))

    assignments, left_out = returned(earlier, log)

    assert assignments == {}
    assert [why.partition(";")[0] for why in left_out.values()] == [
        "moving in the earlier state",
        "moving now",
    ]


def registration_change(log, **fields):
    epoch = log.image().cluster.broker(101).epoch
    log.write(r.BrokerRegistrationChangeRecord(version=3, broker_id=101, broker_epoch=epoch, **fields))


def register(log, **fields):
    values = {"version": 4, "broker_id": 101, "broker_epoch": log.end, "fenced": False, "rack": None}
    log.write(r.RegisterBrokerRecord(**values | log.process("b101") | fields))


def unregister(log):
    log.write(r.UnregisterBrokerRecord(broker_id=101, broker_epoch=log.image().cluster.broker(101).epoch))


def mark(log):
    log.write(config("", "quorate.guard.no.replicas.101", "true", BROKER))


DISKS = (uuid.UUID(int=2**100),)
NO_DATA = (r.FeatureRange(name=LIGHTWEIGHT, min_supported_version=0, max_supported_version=1),)
OBSTACLES = {
    "fenced": lambda log: registration_change(log, fenced=True),
    "stopping": lambda log: registration_change(log, in_controlled_shutdown=True),
    "not registered": unregister,
    "cordoned": lambda log: (
        register(log, log_dirs=DISKS),
        registration_change(log, cordoned_log_dirs=DISKS),
    ),
    "lightweight, and stores no messages": lambda log: register(log, features=NO_DATA),
    "marked no.replicas": mark,
}


@pytest.mark.parametrize("state", OBSTACLES)
def test_a_partition_that_names_an_unavailable_broker_is_left_out(log, state):
    earlier = log.image()
    move(log, "a", 0, 104, 102, 103)
    move(log, "a", 1, 105, 103, 104)
    OBSTACLES[state](log)

    assert returned(earlier, log) == ({("a", 1): (102, 103, 104)}, {("a", 0): f"broker 101 is {state}"})


def test_a_marked_broker_may_keep_its_replica(log):
    earlier = log.image()
    move(log, "a", 0, 101, 102, 104)
    mark(log)

    assert returned(earlier, log) == ({("a", 0): (101, 102, 103)}, {})
