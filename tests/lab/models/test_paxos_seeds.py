"""Paxos keeps its invariants under the simulator's faults, and each planted bug breaks one."""

import pytest

from quorate.metadata.errors import InvariantViolated
from tests.lab.models.mutation import mutated
from tests.lab.models.paxos_bugs import BUGS
from tests.lab.models.paxos_seeds import run_seed
from tests.rigs.sizes import size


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
