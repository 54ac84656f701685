"""Paxos keeps its invariants under the simulator's faults, and each planted bug breaks one."""

from typing import Final

import pytest

from quorate.lab.protocols.paxos.acceptor import Acceptor
from quorate.lab.protocols.paxos.learner import Learner
from quorate.lab.protocols.paxos.messages import is_majority
from quorate.lab.protocols.paxos.proposer import Proposer
from quorate.metadata.errors import InvariantViolated
from tests.lab.models.mutation import mutated
from tests.lab.models.paxos_seeds import run_seed
from tests.sizes import size

BUGS: Final = {
    "an acceptor forgets its promise in a crash": (
        Acceptor.prepare,
        "self._store(prepare.ballot, effects)",
        "self._apply(prepare.ballot)",
    ),
    "an acceptor votes below its promise": (Acceptor.accept, "vote.ballot < self.promised", "False"),
    "an acceptor does not store its vote": (
        Acceptor.accept,
        "self._store(vote, effects)",
        "self._apply(vote)",
    ),
    "a proposer ignores the reported votes": (Proposer.count, "self._highest_votes()", "{}"),
    "a proposer adopts the lowest vote": (Proposer._highest_votes, "in votes}", "in reversed(votes)}"),
    "a proposer counts promises for an old ballot": (Proposer.count, " or promise.ballot != self.ballot", ""),
    "a proposer uses a ballot again after a crash": (
        Proposer.prepare,
        "RoundUsed(self._highest_round)",
        "RoundUsed(0)",
    ),
    "a learner adds up votes of different ballots": (Learner.count, "vote.ballot", "vote.value"),
    "a learner counts a duplicate twice": (Learner.count, "add(acceptor)", "add(len(voters))"),
    "half of the acceptors are a majority": (is_majority, "> acceptors", ">= acceptors"),
}


def first_violation(seeds: range) -> str | None:
    for seed in seeds:
        try:
            run_seed(seed)
        except InvariantViolated as violated:
            return f"seed {seed}: {violated}"
        except Exception as problem:
            problem.add_note(f"python -m tests.lab.models.paxos_seeds {seed}")
            raise
    return None


@pytest.mark.slow
@pytest.mark.parametrize("first", range(0, size(250, full=10_000), 250))
def test_learners_never_differ_and_all_learn_after_healing(first: int) -> None:
    assert first_violation(range(first, first + 250)) is None


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
def test_each_planted_paxos_bug_violates_an_invariant(name: str) -> None:
    with mutated(*BUGS[name]):
        assert first_violation(range(1000)) is not None
