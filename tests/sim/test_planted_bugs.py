"""The checker is checked: every bug that is put in on purpose must be caught within its number of seeds.

And by its consequences alone: comparing a core's beliefs with its disk, which would give most of them away at once, is
off here. What stays are the laws of `safety_checks.py` on votes, leaders, logs and commits, and the core's own
invariants. Bugs that only one law finds are looked for in `test_laws`, with it and without.
"""

import random
from unittest.mock import patch

import pytest

from quorate.raft.log.memory import MemoryLog
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from tests.rigs.sizes import size
from tests.sim import planted_bugs, planted_in_membership, planted_in_services
from tests.sim.all_bugs import BUGS
from tests.sim.classes import known_seed
from tests.sim.hunting import first_caught, violation
from tests.sim.planted_bugs import PlantedBug

BY_CONSEQUENCES = [bug for bug in BUGS if bug.only is None]
CONTROLS = list({bug.where: bug for bug in BUGS}.values())


@pytest.mark.slow
@pytest.mark.parametrize("bug", BY_CONSEQUENCES[:: size(4, full=1)], ids=lambda bug: bug.name)
def test_the_planted_bug_is_caught(bug: PlantedBug) -> None:
    caught = first_caught(bug, start=known_seed(bug), by_consequences_only=True)

    assert caught, f"{bug.name} stayed undetected for {bug.within} seeds: {bug.story}"


@pytest.mark.slow
@pytest.mark.parametrize("bug", CONTROLS[:: size(8, full=1)], ids=lambda bug: bug.where)
def test_the_same_seeds_pass_without_the_planted_bug(bug: PlantedBug) -> None:
    """Else the tests above would pass for another reason."""
    for seed in size([known_seed(bug)], full=sorted({*range(1, 6), known_seed(bug)})):
        assert violation(bug, seed) is None, seed


@pytest.mark.slow
def test_fetching_during_a_flush_is_safe_if_stale_flushes_are_ignored() -> None:
    """The ground that one of the bugs stands on is no bug itself: the generation is what makes it safe."""
    seeds = range(1, size(8, full=30) + 1)
    with planted_bugs.probing_for_divergence():
        found = [World(seed, planted_bugs.slow_disks(seed)).run().violation for seed in seeds]

    assert found == [None] * len(seeds)


def test_a_disk_that_forgets_what_it_flushed_is_caught() -> None:
    """Nothing of the core is wrong then; its promises are broken all the same."""
    honest = MemoryLog.crash

    def crash(log: MemoryLog, rng: random.Random) -> None:
        log.truncate_to(log.summary().start)
        honest(log, rng)

    with patch.object(MemoryLog, "crash", crash):
        world = World(1, WorldOptions(crash_every_ms=500, crash_all=1.0, down_ms=(1, 50)))
        world.safety_checks.by_consequences_only = True
        assert world.run().violation is not None


def test_at_least_70_distinct_bugs_are_planted() -> None:
    names = {bug.name for bug in BUGS}
    assert len(names) == len(BUGS) >= 70
    assert planted_in_services.busy_failovers in {bug.worlds for bug in BUGS}
    assert planted_in_membership.undone_changes in {bug.worlds for bug in BUGS}
