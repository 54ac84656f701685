"""Changes of who votes, and disks that come back old: what the worlds show, and what no quorum can forgive."""

from collections import Counter

import attrs
import pytest

from quorate.metadata.errors import InvariantViolated
from quorate.sim.kinds import KINDS
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from tests.sim.gaps import keep_writing

EXPECTED = (
    "voter added",
    "voter removed",
    "voter replaced",
    "change of voters granted",
    "change of voters refused",
    "change of voters undone",
    "old disk restored",
)


@pytest.mark.slow
def test_simulations_cover_committed_rejected_and_undone_voter_changes() -> None:
    marks: Counter[str] = Counter()
    for seed in (2, 14, 17, 397):
        options = attrs.evolve(KINDS["changing"](seed), wipe_every_ms=500, restore_every_ms=500)
        outcome = World(seed, options).run(1000)
        assert outcome.violation is None, seed
        marks += outcome.marks

    assert set(EXPECTED) <= set(marks)


def test_default_seeds_include_voter_changes_restored_disks_and_slow_links() -> None:
    drawn = [KINDS["any"](seed) for seed in range(200)]

    assert sum(options.members_every_ms is not None for options in drawn) > 40
    assert sum(options.restore_every_ms is not None for options in drawn) > 15
    assert sum(options.slow_links > 0 for options in drawn) > 15
    assert sum(options.pause_every_ms is not None and options.pause_ms[1] > 9000 for options in drawn) > 5


def test_slow_links_are_slow_in_one_direction_and_heal() -> None:
    world = World(1, WorldOptions(voters=5, slow_links=0.3, slow_link_ms=(50, 60)))

    slow = set(world.network.slow)
    assert slow
    assert any((target, source) not in slow for source, target in slow)
    assert world.network.arrival(*min(slow)) >= 51
    world.network.heal()
    assert world.network.slow == {}


def followers_of(world: World) -> tuple[SimNode, SimNode, SimNode]:
    leader = world.leader()
    assert leader is not None
    one, other = [node for node in world.nodes if node is not leader]
    return leader, one, other


def test_restoring_a_voters_old_disk_loses_committed_records() -> None:
    """No Raft can know it: what it acknowledged is gone, and it does not say so."""
    world = World(1, WorldOptions(propose_every_ms=None))
    keep_writing(world)
    world.run_until(1500)
    leader, witness, other = followers_of(world)
    copy = witness.disk.copy()
    world.network.split(frozenset({other.id}), inward=True, outward=True)
    world.run_until(2500)
    assert world.safety_checks.committed_end > copy.log.end_offset
    leader.crash()
    witness.crash()
    witness.disk = copy
    copy.log.flush()
    world.network.heal()

    witness.start()
    with pytest.raises(InvariantViolated, match="leads epoch 2 without records"):
        world.run_until(10_000)


@pytest.mark.slow
def test_a_voter_with_a_new_directory_cannot_vote_until_it_is_added() -> None:
    """The way out for who has nothing but an old disk: without the leader's disk nobody is elected, nothing is lost."""
    world = World(1, WorldOptions(propose_every_ms=None))
    keep_writing(world)
    world.run_until(1500)
    leader, witness, other = followers_of(world)
    world.network.split(frozenset({other.id}), inward=True, outward=True)
    world.run_until(2500)
    leader.crash()
    witness.crash()
    world._wipe(witness)
    world.network.heal()

    witness.start()
    world.run_until(10_000)

    assert world.leader() is None
    leader.start()
    world.run_until(20_000)
    assert world.leader() is not None
