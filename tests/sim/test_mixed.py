"""Simulated quorums of both kinds of controllers."""

from collections import Counter

import pytest

from quorate.lab.sim.kinds import KINDS
from quorate.lab.sim.world import World
from tests.rigs.sizes import size


@pytest.mark.slow
def test_a_mixed_quorum_stays_safe_and_harms_no_node_of_kafka() -> None:
    marks: Counter[str] = Counter()
    for seed in range(1, size(3, full=30) + 1):
        outcome = World(seed, KINDS["mixed"](seed)).run()
        replay = f"python -m tests.sim --seed {seed} --kind mixed --steps {outcome.steps} --trace"
        assert outcome.violation is None, f"{replay}: {outcome.violation}"
        marks += outcome.marks

    assert marks["observer gets uncommitted records"] > 0
    assert marks["lasting fault: leader_dies"] > 0
