"""The bootstrap simulation is deterministic, and each of its invariants catches a planted bug."""

import uuid
from unittest.mock import patch

import attrs
import pytest

from quorate.raft.bootstrap.machine import Bootstrap, Format
from quorate.raft.bootstrap.reports import Report, State
from quorate.raft.bootstrap.storage import BootstrapDirectory
from quorate.raft.log import directory, layout
from tests.sim.bootstrap.first_start import FirstStartWorld
from tests.sim.bootstrap.world import BootstrapWorld
from tests.sim.hunting import seeds_from

SEEDS = 500
END_ROUND = Bootstrap.end_round


def silent_as_empty(machine, answers):
    own, completed = machine._own, dict(answers)
    for voter in own.listed_voters:
        if voter.id != own.node_id and not isinstance(answers.get(voter.address), Report):
            completed[voter.address] = attrs.evolve(
                own, node_id=voter.id, directory_id=uuid.UUID(int=500 + voter.id)
            )
    return END_ROUND(machine, completed)


def silence_counts_as_empty():
    return patch.object(Bootstrap, "end_round", silent_as_empty)


def the_creator_is_the_only_voter():
    def end_round(machine, answers):
        decision = END_ROUND(machine, answers)
        if isinstance(decision, Format) and decision.creates_quorum:
            return attrs.evolve(decision, initial_voters=decision.initial_voters[:1])
        return decision

    return patch.object(Bootstrap, "end_round", end_round)


def outdated_answers_are_kept():
    return patch.object(Bootstrap, "on_query", lambda machine, query: machine._own)


def a_log_that_was_set_aside_is_no_veto():
    return patch.object(BootstrapDirectory, "_recovery_marker", lambda _: None)


def the_reserved_id_outlives_the_log():
    return patch.object(directory, "_remove_markers", lambda *_: None)


def the_reserved_id_is_not_stored():
    reserve = BootstrapDirectory._reserve_id

    def reserve_another(storage, rng):
        reserve(storage, rng)
        return uuid.UUID(int=rng.getrandbits(100))

    return patch.object(BootstrapDirectory, "_reserve_id", reserve_another)


def every_format_permits_a_quorum():
    prepare = BootstrapDirectory._prepare_static

    def prepare_static(storage, meta):
        return prepare(storage, attrs.evolve(meta, may_create_quorum=True))

    return patch.object(BootstrapDirectory, "_prepare_static", prepare_static)


def a_new_disk_does_not_ask_to_vote():
    write = BootstrapDirectory._write

    def write_all_but_joins(storage, action, name, content):
        if name != layout.JOINS:
            write(storage, action, name, content)

    return patch.object(BootstrapDirectory, "_write", write_all_but_joins)


def a_majority_of_empty_voters_is_enough():
    def end_round(machine, answers):
        empty = [answer for answer in answers.values() if getattr(answer, "state", None) is State.EMPTY]
        if 2 * len(empty) > len(machine.addresses):
            return silent_as_empty(machine, answers)
        return END_ROUND(machine, answers)

    return patch.object(Bootstrap, "end_round", end_round)


BUGS = [
    (silence_counts_as_empty, "two quorums", 62),
    (outdated_answers_are_kept, "two quorums", 46),
    (a_log_that_was_set_aside_is_no_veto, "two quorums", 4),
    (the_creator_is_the_only_voter, "before a majority has joined", 1),
    (the_reserved_id_outlives_the_log, "keeps its identity", 1),
    (the_reserved_id_is_not_stored, "after healing", 4),
]
"""Each bug, its violation, and a seed that shows it. An outdated seed only costs time."""
FIRST_START_BUGS = [
    (a_majority_of_empty_voters_is_enough, "creates one while", 8),
    (every_format_permits_a_quorum, "formatted only to join", 4),
    (a_new_disk_does_not_ask_to_vote, "after healing", 1),
]
CASES = [
    pytest.param(world, *bug, id=bug[0].__name__)
    for world, bugs in ((BootstrapWorld, BUGS), (FirstStartWorld, FIRST_START_BUGS))
    for bug in bugs
]


@pytest.mark.slow
@pytest.mark.parametrize(("world", "plant", "violation", "known_seed"), CASES)
def test_a_planted_bug_fails_a_seed_that_passes_without_it(world, plant, violation, known_seed):
    with plant():
        outcomes = (world(seed).run() for seed in seeds_from(known_seed, SEEDS))
        caught = next((outcome for outcome in outcomes if violation in (outcome.violation or "")), None)

    assert caught is not None, f"none of {SEEDS} seeds has failed"
    assert world(caught.seed).run().violation is None


@pytest.mark.slow
def test_first_starts_from_static_voters_survive_their_faults():
    outcomes = [FirstStartWorld(seed).run() for seed in range(1, 21)]

    assert {outcome.seed: outcome.violation for outcome in outcomes if outcome.violation} == {}
    for mark in ("format repeated", "format to join", "late voter", "voter replaced", "quorum created again"):
        assert any(outcome.marks[mark] for outcome in outcomes), mark


def test_a_seed_always_gives_the_same_trace():
    first, second = [], []
    for lines in (first, second):
        BootstrapWorld(5, show=lines.append).run(100)

    assert first == second
    assert any("creates_quorum=True" in line for line in first)
