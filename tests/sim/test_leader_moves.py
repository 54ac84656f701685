"""Simulated clusters in which an operator moves the leader."""

import pytest

from quorate.controller import leader_move
from quorate.sim.kinds import KINDS
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from tests.lab.models.mutation import mutated

MIXED = WorldOptions(
    brokers=2,
    clients=2,
    propose_every_ms=None,
    is_mixed=True,
    kafka_voters=2,
    small_batches=True,
    partitions_per_slice=1,
    flush_ms=(0, 20),
    crash_every_ms=3_000,
    heartbeat_ms=300,
    session_ms=2_000,
    move_leader_every_ms=50,
)


@pytest.mark.parametrize("kind", ["any", "mixed", "static"])
def test_some_seeds_have_an_operator_and_some_have_none(kind):
    assert {KINDS[kind](seed).move_leader_every_ms is None for seed in range(20)} == {True, False}


@pytest.mark.slow
def test_the_leadership_of_a_mixed_quorum_moves_in_both_directions():
    lines = []

    outcome = World(1, MIXED, lines.append).run()

    assert outcome.violation is None
    assert any("an operator asked it to lead" in line for line in lines)
    assert any("an operator asked for controller" in line for line in lines)


@pytest.mark.full
def test_the_simulator_catches_a_handover_in_the_middle_of_partition_changes():
    with mutated(leader_move.move_leader, "not active.is_settled", "False"):
        violations = (World(seed, MIXED).run().violation or "" for seed in range(200))
        assert any("while it is changing partitions" in violation for violation in violations)
