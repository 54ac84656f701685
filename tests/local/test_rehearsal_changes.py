"""Which differences after a rehearsal its own controller explains."""

import json

import pytest

from quorate.local.rehearsal_changes import Changes, classify_changes

TOPIC = "/brokers/topics/orders"
STATE = f"{TOPIC}/partitions/0/state"


def topic(partitions, adding=None, removing=None, topic_id="o9HJ8Ft-TCKaEAwvbo1LFw"):
    members = {"partitions": partitions, "adding_replicas": adding or {}, "removing_replicas": removing or {}}
    return json.dumps({"version": 3, "topic_id": topic_id, **members}).encode()


def state(*isr):
    return json.dumps(
        {"version": 1, "leader": 2, "leader_epoch": 9, "controller_epoch": 5, "isr": isr}
    ).encode()


BEFORE = {TOPIC: topic({0: [2, 4, 1], 1: [2, 5]}, {0: [4], 1: [5]}, {0: [1], 1: []}), STATE: state(2, 1)}
ENDED = {TOPIC: topic({0: [2, 4], 1: [2, 5]}, {1: [5]}), STATE: state(2, 4)}


def changes(before, after):
    return classify_changes(before, after, lambda path: False)


def test_one_reassignment_ends_while_another_waits_for_its_broker():
    assert changes(BEFORE, ENDED) == Changes(states=(STATE,), reassigned=("orders-0",))


@pytest.mark.parametrize(
    "wrong",
    [
        {TOPIC: topic({0: [2, 1], 1: [2, 5]}, {1: [5]})},
        {TOPIC: topic({0: [4, 2], 1: [2, 5]}, {1: [5]})},
        {TOPIC: topic({0: [2, 4], 1: [5, 2]}, {1: [5]})},
        {TOPIC: topic({0: [2, 4]})},
        {TOPIC: topic({0: [2, 4], 1: [2, 5]}, {1: [5]}, topic_id="k3hT0mWcQ1uV8yZb5xN2Lg")},
        {TOPIC: b"{"},
        {STATE: state(2)},
    ],
    ids=["cancelled", "order", "other partition", "lost partition", "id", "undecodable", "not in sync"],
)
def test_an_ended_reassignment_hides_no_other_change_of_its_topic(wrong):
    found = changes(BEFORE, ENDED | wrong)

    assert (found.unexplained, found.reassigned) == ((TOPIC,), ())


def test_a_missing_state_and_the_folders_of_every_broker_may_be_created():
    created = dict.fromkeys((f"{TOPIC}/partitions", f"{TOPIC}/partitions/0", "/config", "/config/users"))

    assert changes({}, created | {STATE: state(2)}) == Changes(states=(STATE,))


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({STATE: state(2)}, {}),
        ({"/config/topics/state": b"1"}, {"/config/topics/state": b"2"}),
        ({"/config/users": None}, {}),
        ({}, {"/config/users/someone": None}),
        ({}, {"/latest_producer_id_block": b"{}"}),
    ],
)
def test_other_differences_stay_unexplained(before, after):
    assert changes(before, after) == Changes(unexplained=tuple(before | after))
