"""The bootstrap simulation is deterministic, and each of its invariants catches a planted bug."""

import uuid
from unittest.mock import patch

import attrs
import pytest

from quorate.raft.bootstrap.machine import Bootstrap, Format
from quorate.raft.bootstrap.reports import Report
from quorate.raft.bootstrap.storage import BootstrapDirectory
from quorate.raft.log import directory
from tests.sim.bootstrap.world import BootstrapWorld
from tests.sim.hunting import seeds_from

SEEDS = 500
END_ROUND = Bootstrap.end_round


def silence_counts_as_empty():
    def end_round(machine, answers):
        own, completed = machine._own, dict(answers)
        for voter in own.listed_voters:
            if voter.id != own.node_id and not isinstance(answers.get(voter.address), Report):
                completed[voter.address] = attrs.evolve(
                    own, node_id=voter.id, directory_id=uuid.UUID(int=500 + voter.id)
                )
        return END_ROUND(machine, completed)

    return patch.object(Bootstrap, "end_round", end_round)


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
    return patch.object(directory, "_remove_reserved_id", lambda files, path: None)


def the_reserved_id_is_not_stored():
    reserve = BootstrapDirectory._reserve_id

    def reserve_another(storage, rng):
        reserve(storage, rng)
        return uuid.UUID(int=rng.getrandbits(100))

    return patch.object(BootstrapDirectory, "_reserve_id", reserve_another)


BUGS = [
    (silence_counts_as_empty, "two quorums", 62),
    (outdated_answers_are_kept, "two quorums", 46),
    (a_log_that_was_set_aside_is_no_veto, "two quorums", 4),
    (the_creator_is_the_only_voter, "before a majority has joined", 1),
    (the_reserved_id_outlives_the_log, "keeps its identity", 1),
    (the_reserved_id_is_not_stored, "after healing", 4),
]
"""Each bug, its violation, and a seed that shows it. An outdated seed only costs time."""


@pytest.mark.slow
@pytest.mark.parametrize(("plant", "violation", "known_seed"), BUGS, ids=[bug[0].__name__ for bug in BUGS])
def test_a_planted_bug_fails_a_seed_that_passes_without_it(plant, violation, known_seed):
    with plant():
        outcomes = (BootstrapWorld(seed).run() for seed in seeds_from(known_seed, SEEDS))
        caught = next((outcome for outcome in outcomes if violation in (outcome.violation or "")), None)

    assert caught is not None, f"none of {SEEDS} seeds has failed"
    assert BootstrapWorld(caught.seed).run().violation is None


def test_a_seed_always_gives_the_same_trace():
    first, second = [], []
    for lines in (first, second):
        BootstrapWorld(5, show=lines.append).run(100)

    assert first == second
    assert any("creates_quorum=True" in line for line in first)
