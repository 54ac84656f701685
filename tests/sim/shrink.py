"""Shrinks a failing run to fewer steps, faults and nodes that still violate the same invariant.

Each attempt reruns the seed with other options. The result is easier to read but need not be minimal.
"""

import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

import attrs

from quorate.sim.options import WITHOUT, WorldOptions, without
from quorate.sim.world import Outcome, World

EVENTS_A_SECOND: Final = 10_000
"""A rough rate per CPU second."""
SHRINK_EVENTS: Final = 30 * EVENTS_A_SECOND
"""The budget for shrinking. It counts events, so every machine gets the same result."""
_LESS: Final = {
    "voters": (1, 2, 3),
    "observers": (0, 1),
    "spares": (0, 1),
    "brokers": (1, 2),
    "clients": (1, 2),
    "topics": (1,),
}
"""The values to try, smallest first. A whole cluster keeps at least one broker."""


@attrs.frozen
class Shrunk:
    """The smallest failing world that was found."""

    options: WorldOptions
    outcome: Outcome
    """Replay the run with `outcome.steps`."""
    tries: int


def shrink(
    outcome: Outcome, options: WorldOptions, events: int = SHRINK_EVENTS, world: type[Any] = World
) -> Shrunk:
    """Shrinks the run that failed with `outcome` under `options`."""
    return _Shrinker(outcome, options, events, world).run()


def law_of(violation: str) -> str:
    """Identifies the violated invariant by stripping nodes, offsets and times from the message."""
    words = re.sub(r"\(.*\)|\[.*?\]", "", violation.split(";")[0]).split()
    return " ".join(word for word in words if not any(sign.isdigit() for sign in word))


class _Shrinker:
    def __init__(self, outcome: Outcome, options: WorldOptions, events: int, world: type[Any]) -> None:
        self._world = world
        self._options, self._outcome, self._events_left = options, _trimmed(outcome), events
        self._given = outcome.steps
        self._tries = 0

    def run(self) -> Shrunk:
        again = True
        while again and self._events_left > 0:
            again = self._fewer_steps()
            for smaller in self._smaller():
                again = self._try(smaller, self._given) or again
        return Shrunk(self._options, self._outcome, self._tries)

    def _fewer_steps(self) -> bool:
        """Shortens the safety phase. This helps only if the run fails after healing."""
        found = False
        for part in (0.0, 0.25, 0.5, 0.75):
            found = self._try(lambda options: options, int(self._outcome.steps * part)) or found
        return found

    def _smaller(self) -> Iterator[Callable[[WorldOptions], WorldOptions]]:
        for name in WITHOUT:
            yield partial(_without, name)
        for field, values in _LESS.items():
            for value in values:
                yield partial(_at_most, field, value)

    def _try(self, change: Callable[[WorldOptions], WorldOptions], steps: int) -> bool:
        options = change(self._options)
        if self._events_left <= 0 or (options == self._options and steps >= self._outcome.steps):
            return False
        self._tries += 1
        outcome = self._world(self._outcome.seed, options).run(steps)
        self._events_left -= outcome.events
        if outcome.violation is None or law_of(outcome.violation) != law_of(self._outcome.violation or ""):
            return False
        self._options, self._outcome = options, _trimmed(outcome)
        return True


def _without(name: str, options: WorldOptions) -> WorldOptions:
    return without(options, name)


def _at_most(field: str, value: Any, options: WorldOptions) -> WorldOptions:
    return attrs.evolve(options, **{field: value}) if value < getattr(options, field) else options


def _trimmed(outcome: Outcome) -> Outcome:
    """Drops the steps after the violation, which may lie between two events."""
    return attrs.evolve(outcome, steps=min(outcome.steps, outcome.events + 1))
