"""Quorums whose voters' files are damaged lose nothing that was acknowledged, and serve again."""

from collections import Counter

import pytest

from tests.rigs.sizes import size
from tests.sim.damage import MARKS, DamageWorld, draw_damage


@pytest.mark.slow
def test_seeds_with_damaged_files_pass_and_reach_every_kind_of_damage() -> None:
    marks = Counter[str]()
    for seed in range(1, size(16, full=200) + 1):
        outcome = DamageWorld(seed, draw_damage(seed)).run()
        assert outcome.violation is None, f"python -m tests.sim --kind damage --seed {seed}"
        marks += outcome.marks

    assert [mark for mark in MARKS if not marks[mark]] == []
