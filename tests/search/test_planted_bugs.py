"""The search catches bugs that are planted in the core."""

from collections.abc import Callable
from typing import NamedTuple

import pytest

from quorate.metadata.ids import OffsetAndEpoch
from quorate.raft.core import elections, replication
from quorate.raft.core.safeguards import participants, reverted_log
from quorate.raft.core.state import CoreState
from tests.lab.models.mutation import mutated
from tests.search import invariants
from tests.search.__main__ import main
from tests.search.models import MODELS, STATES_IN_CI, Model
from tests.search.search import search


class Bug(NamedTuple):
    mutation: tuple[Callable, str, str]
    """The function, a piece of its source, and the replacement."""
    model: Model
    violates: Callable


BUGS = {
    "votes twice": Bug(
        (elections._grants_vote, "core.election.voted == request.candidate", "True"),
        MODELS["elections"],
        invariants.one_leader,
    ),
    "does not store its vote": Bug(
        (
            CoreState.become,
            "effects.election = election",
            "effects.election = attrs.evolve(election, voted=None)",
        ),
        MODELS["write-and-restarts"],
        invariants.one_leader,
    ),
    "votes for a shorter log": Bug(
        (OffsetAndEpoch.at_least, "return ", "return True or "),
        Model(writes=1),
        invariants.leaders_are_complete,
    ),
    "stands without its own vote on record": Bug(
        (elections._become_candidate, "None, core.config.replica", "None, None"),
        MODELS["first-election"],
        invariants.no_crash,
    ),
    "repeats a vote for an emptied log": Bug(
        (
            elections._grants_vote,
            "if not request.last",
            "if core.election.voted is None and not request.last",
        ),
        MODELS["reformat"],
        invariants.leaders_are_complete,
    ),
    "serves a lost log without confirmation": Bug(
        (participants.needs_confirmed_leader, "request.last_append_ms is None", "True"),
        MODELS["reformat"],
        invariants.no_revived_leader,
    ),
    "confirms a leader despite its lost log": Bug(
        (participants.confirmed_leader, "core.election.has_lost_log", "False"),
        MODELS["reformat"],
        invariants.no_revived_leader,
    ),
    "exits on a second leader": Bug(
        (elections._leave_disputed_epoch, "not core.is_voter", "True"),
        MODELS["two-leaders"],
        invariants.majority_runs,
    ),
    "does not compare append times": Bug(
        (reverted_log._has_other_records, "own_append_ms != request.last_append_ms", "False"),
        MODELS["two-leaders"],
        invariants.followers_match,
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
def test_planted_bug_violates_its_invariant(name):
    bug = BUGS[name]
    with mutated(*bug.mutation):
        result = search(bug.model, max_states=STATES_IN_CI)
    assert result.violated is bug.violates, str(result)


def test_commit_without_a_majority_is_reported_with_a_shortest_history(capsys):
    with mutated(replication._advance_high_watermark, "ends[voters.majority - 1]", "ends[0]"):
        assert search(Model(max_moves=2)).is_complete
        assert main(["elections", "--max-moves", "3"]) == 1
    verdict, _legend, _start, *history = capsys.readouterr().out.splitlines()
    assert verdict.endswith("A majority of the disks has all committed records.")
    assert [" ".join(line.split()) for line in history] == [
        "1. A times out A: resigned in epoch 1, log [1A*]",
        "2. A sends B EndQuorumEpoch, and gets no response B: candidate in epoch 2, log [1A*]",
        "3. B sends A Vote A: unattached in epoch 2, log [1A*]; B: leader in epoch 2, log [1A* 2B*]",
    ]
