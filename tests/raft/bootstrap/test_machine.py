"""The decisions of an empty controller."""

import random
import uuid

import attrs
import pytest

from quorate.network.addresses import Address
from quorate.raft.bootstrap.machine import ASK_AGAIN, Bootstrap, Format, Query
from quorate.raft.bootstrap.reports import Report, State, parse_voters

VOTERS = parse_voters(["3@c:9093", "1@a:9093", "2@b:9093"])
A, B, C = (voter.address for voter in VOTERS)
SERVICE = Address("service", 9093)
WIPED = uuid.UUID(int=9999)


def empty(node_id, **changes):
    report = Report(
        state=State.EMPTY, node_id=node_id, directory_id=uuid.UUID(int=1000 + node_id), listed_voters=VOTERS
    )
    return attrs.evolve(report, **changes)


INITIAL = tuple(voter.with_directory(empty(voter.id).directory_id) for voter in VOTERS)
ALL_EMPTY = {A: empty(1), B: empty(2), C: empty(3), SERVICE: empty(2)}


def member(node_id, name="old"):
    return Report(state=State.IN_QUORUM, node_id=node_id, quorum_name=name, initial_voters=INITIAL)


def decide(own, *rounds, seed=1, default_id=None):
    machine = Bootstrap(own, random.Random(seed), [SERVICE], default_id=default_id)
    for answers in rounds:
        machine.begin_round()
        decision = machine.end_round(answers)
    return decision


def test_the_lowest_id_creates_a_quorum_of_all_listed_voters_with_a_generated_cluster_id():
    first, second = (decide(empty(1), ALL_EMPTY, ALL_EMPTY, seed=seed) for seed in (1, 2))

    assert (first.creates_quorum, first.initial_voters) == (True, INITIAL)
    assert first.quorum_name != second.quorum_name


def test_a_default_id_names_a_new_quorum_but_neither_limits_joining_nor_permits_creating():
    configured = {address: attrs.evolve(report, quorum_name="own") for address, report in ALL_EMPTY.items()}
    only_joins = empty(1, state=State.VETO, reason="only joins")

    assert decide(empty(1), ALL_EMPTY, ALL_EMPTY, default_id="usual").quorum_name == "usual"
    assert decide(configured[A], configured, configured, default_id="usual").quorum_name == "own"
    assert decide(empty(1), {C: member(3)}, default_id="usual").quorum_name == "old"
    assert "only joins" in decide(only_joins, ALL_EMPTY, ALL_EMPTY, default_id="usual").why


@pytest.mark.parametrize("node_id", [2, 0], ids=["higher id", "not listed"])
def test_no_other_controller_creates_it(node_id):
    assert decide(empty(node_id), ALL_EMPTY, ALL_EMPTY).why == "controller 1 bootstraps the quorum"


@pytest.mark.parametrize(
    ("answers", "why"),
    [
        ({C: "timed out"}, "controller 3: timed out"),
        ({SERVICE: "refused"}, "service:9093 might have a log (refused)"),
        ({A: "refused"}, "cannot reach itself at a:9093 (refused)"),
        ({SERVICE: member(1)}, "controller 1 of cluster old at service:9093 is another process"),
        ({C: empty(2)}, "is listed as controller 3"),
        ({C: member(7)}, "is listed as controller 3"),
        ({C: empty(3, listed_voters=VOTERS[1:])}, "quorate.bootstrap.voters='2@b:9093,3@c:9093'"),
        ({C: empty(3, quorum_name="other")}, "quorate.bootstrap.cluster.id='other'"),
        ({C: empty(3, metadata_version=21)}, "would start at metadata.version 21"),
        ({A: empty(1, directory_id=WIPED)}, "another process with this controller's node.id"),
        ({SERVICE: Report(state=State.KAFKA)}, "Apache Kafka"),
        (
            {SERVICE: empty(4, state=State.VETO, reason="has a marker")},
            "controller 4 at service:9093 has a marker",
        ),
        ({B: member(2), C: member(3, "new")}, "different quorums"),
    ],
)
def test_it_waits_and_says_why(answers, why):
    assert why in decide(empty(1), ALL_EMPTY | answers, ALL_EMPTY | answers).why


@pytest.mark.parametrize(
    "rounds",
    [[ALL_EMPTY], [ALL_EMPTY, {}, ALL_EMPTY], [ALL_EMPTY, ALL_EMPTY | {C: empty(3, directory_id=WIPED)}]],
)
def test_empty_answers_count_only_if_the_next_round_repeats_them(rounds):
    assert decide(empty(1), *rounds) == ASK_AGAIN


def test_after_confirming_that_it_is_empty_a_controller_ignores_older_answers():
    creator, peer = (Bootstrap(empty(node_id), random.Random(1)) for node_id in (1, 2))
    creator.begin_round()
    creator.end_round(ALL_EMPTY)
    peer.begin_round()

    peer.on_query(creator.begin_round())

    assert peer.end_round({C: member(3)}) == ASK_AGAIN


def test_a_controller_stops_reporting_empty_as_soon_as_it_has_decided():
    machine = Bootstrap(empty(2), random.Random(1))
    machine.begin_round()
    machine.end_round({A: member(1)})

    assert machine.on_query(Query(node_id=1)).state is State.VETO


def test_only_the_reserved_directory_id_makes_an_initial_voter():
    assert decide(empty(2), {C: member(3)}) == Format(quorum_name="old", initial_voters=INITIAL)
    assert decide(empty(2, directory_id=WIPED), {C: member(3)}) == Format(quorum_name="old")


def test_of_several_quorums_it_joins_that_of_the_majority():
    assert decide(empty(1), {B: member(2), C: member(3), SERVICE: member(9, "new")}).quorum_name == "old"


def test_a_quorum_with_another_than_the_configured_id_is_a_veto():
    answers = {address: attrs.evolve(report, quorum_name="new") for address, report in ALL_EMPTY.items()}
    assert decide(answers[A], answers, answers).quorum_name == "new"
    assert "has a log of cluster old" in decide(answers[A], answers, answers | {SERVICE: member(9)}).why


@pytest.mark.parametrize(
    "text", ["a:1", "-1@a:1", "1@a", "1@0.0.0.0:1", "1@a:1,1@b:1", "1@a:1,2@A:1", "2147483648@a:1"]
)
def test_an_impossible_list_is_rejected(text):
    with pytest.raises(ValueError, match=r"ID@HOST:PORT|port|wildcard|twice"):
        parse_voters(text.split(","))
