"""Looking for a planted bug, seed after seed: by all laws, or by consequences alone."""

import re

from quorate.metadata.errors import InvariantViolated
from quorate.sim.world import World
from tests.sim.planted_bugs import PlantedBug

_BROKEN_PLANT = re.compile(r"crashed with (TypeError|AttributeError|NameError)")
"""Such an error comes from a patch with an outdated signature, not from the bug."""


def violation(bug: PlantedBug, seed: int, *, by_consequences_only: bool = False) -> str | None:
    """What is wrong in the seed's world, or in its trial. The bug must be planted, or not be, by the caller.

    `by_consequences_only`: no check compares a core's beliefs with its disk, or an answer with the log at once.
    """
    if bug.trial is not None:
        try:
            return bug.trial(seed)
        except InvariantViolated as violated:
            return str(violated)
        except Exception as problem:  # noqa: BLE001  whatever escapes from a node would have ended its process
            return f"a node would have crashed with {problem!r}"
    world = World(seed, bug.worlds(seed))
    world.safety_checks.by_consequences_only = by_consequences_only
    if world.safety_checks.images is not None:
        world.safety_checks.images.by_consequences_only = by_consequences_only
    return world.run().violation


def seeds_from(start: int, last: int) -> list[int]:
    """All seeds up to `last`, beginning at `start` and wrapping around: an outdated `start` only costs time."""
    return sorted(range(1, last + 1), key=lambda seed: seed < start)


def first_caught(
    bug: PlantedBug, seeds: int | None = None, *, start: int = 1, by_consequences_only: bool = False
) -> tuple[int, str] | None:
    """Plants the bug; the first seed, up to its own limit or to `seeds`, that gives it away, and how."""
    with bug.plant():
        for seed in seeds_from(start, bug.within if seeds is None else seeds):
            found = violation(bug, seed, by_consequences_only=by_consequences_only)
            if found is not None:
                assert not _BROKEN_PLANT.search(found), f"{bug.name} no longer fits the code: {found}"
                return seed, found
    return None
