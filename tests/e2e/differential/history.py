"""Runs one history on two new controllers, and reports on it."""

import contextlib
import pathlib
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import attrs
import trio
import trio.testing

from quorate.testing.isolation import collectable_afterwards, logging_to
from tests.e2e.differential.comparison import CannotGoOn, Comparison, Difference, Event
from tests.e2e.differential.controllers import KafkaJvm, kafka_controller, our_controller
from tests.e2e.differential.documented import rows_of
from tests.e2e.differential.plan import Plan
from tests.e2e.differential.side import side_of
from tests.e2e.differential.steps import (
    configs,
    disks,
    lifecycle,
    placement,
    registrations,
    replication,
    security,
    topics,
)
from tests.e2e.differential.world import NotNow, World

_SUBJECTS: Final = (configs, disks, lifecycle, placement, registrations, replication, security, topics)
WEIGHTS: Final = {step: weight for subject in _SUBJECTS for step, weight in subject.STEPS.items()}
_FIRST_CREATIONS: Final = 4

Step = Callable[[World], Awaitable[None]]


@attrs.frozen(kw_only=True)
class Report:
    plan: Plan
    events: list[Event]
    rows: Counter[str]
    """How often each row of the manual has explained a difference."""
    undocumented: list[Difference]
    violations: list[str]
    verdicts: int
    """Of the law of complete leaders."""
    early_end: str | None

    @property
    def failures(self) -> list[str]:
        return [*map(str, self.undocumented), *self.violations]

    def __str__(self) -> str:
        summary = (
            f"seed {self.plan.seed}, level {self.plan.level}: {len(self.events)} comparisons, "
            f"{len(self.undocumented)} undocumented differences, {len(self.violations)} violations of the law"
        )
        ending = [f"It ended early: {self.early_end}"] if self.early_end else []
        return "\n  ".join([summary, *self.failures, *ending])


async def drawn_step(world: World) -> None:
    (step,) = world.rng.choices([*WEIGHTS], [*WEIGHTS.values()])
    await step(world)


def run_history(plan: Plan, steps: Sequence[Step], jvm: KafkaJvm, directory: pathlib.Path) -> Report:
    directory.mkdir(parents=True, exist_ok=True)
    with collectable_afterwards():
        return trio.run(_run, plan, steps, jvm, directory, clock=trio.testing.MockClock(rate=1))


async def _run(plan: Plan, steps: Sequence[Step], jvm: KafkaJvm, directory: pathlib.Path) -> Report:
    with logging_to(directory / "quorate.log"):
        async with (
            our_controller(directory / "ours", plan) as first,
            kafka_controller(jvm, directory / "theirs", plan) as second,
            side_of(first) as ours,
            side_of(second) as theirs,
        ):
            world = World(plan, Comparison(plan, ours, theirs))
            try:
                await _take(world, steps)
            except CannotGoOn as reason:
                return _report(world, str(reason))
            return _report(world, None)


async def _take(world: World, steps: Sequence[Step]) -> None:
    await security.set_up_users(world)
    for broker in world.brokers.values():
        await lifecycle.start(world, broker)
    for step in (*[topics.create_topics] * _FIRST_CREATIONS, *steps, World.settle):
        with contextlib.suppress(NotNow):
            await step(world)


def _report(world: World, early_end: str | None) -> Report:
    differences = world.comparison.differences
    return Report(
        plan=world.plan,
        events=world.comparison.events,
        rows=Counter(row for one in differences for row in rows_of(one)),
        undocumented=[one for one in differences if not rows_of(one)],
        violations=world.messages.violations,
        verdicts=world.messages.verdicts,
        early_end=early_end,
    )
