"""Single writes and reads, or restarts, in short turns on quorums that run at the same time.

In `rounds`, minutes lie between the same phase of two sides, and the machine's speed changes meanwhile. That hides a
difference of a tenth in a short phase. Here less than a second lies between two sides' writes, and some seconds between
their restarts. The waiting sides only serve their brokers' heartbeats and fetches.
"""

import contextlib
import pathlib
import random
import sys
import tempfile
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

import attrs

from benchmarks import machine
from benchmarks.controllers import report
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.clusters import Cluster
from benchmarks.controllers.phases import Run, started
from benchmarks.controllers.rounds import Plan, measuring
from benchmarks.load import LoadFailed

_LABEL: Final = "topic"
_WRITES: Final = 100
_WRITES_PER_CLIENT: Final = 15
_TOPICS: Final = 100
"""In each turn."""


class Load(Protocol):
    """What each side does in a turn."""

    @property
    def history(self) -> Sequence[str]:
        """The phases before the first turn."""
        ...

    async def take_turn(self, side: Run, turn: int) -> dict[str, Figures]: ...


class WritesAndReads:
    """A broker is fenced first, so that not all partitions are as they were created."""

    history: Final = ("create", "fence")

    def __init__(self, cluster: Cluster, plan: Plan) -> None:
        self._topics, self._turns = cluster.topics(_LABEL, plan.partitions), plan.times
        random.Random(0).shuffle(self._topics)

    async def take_turn(self, side: Run, turn: int) -> dict[str, Figures]:
        """Each turn reads other topics, so no response comes from the cache."""
        return {
            "writes": await side.write_now(_WRITES, _WRITES_PER_CLIENT),
            "single-topics": await side.read_singly(self._topics[turn :: self._turns][:_TOPICS]),
        }


class Restarts:
    """A start replays the log after the last snapshot. So the single writes come last, as in `rounds`."""

    history: Final = ("create", "fence", "shutdown", "return", "writes")

    def __init__(self, _cluster: Cluster, _plan: Plan) -> None:
        pass

    async def take_turn(self, side: Run, turn: int) -> dict[str, Figures]:
        figures = await side.measure("restart")
        await _until_idle(side)  # the standbys may still be loading
        return {"restart": figures}


async def run(
    directory: pathlib.Path, *, plan: Plan, load: Callable[[Cluster, Plan], Load]
) -> dict[str, Any]:
    """As `rounds.run`, with a round for each turn. An error ends the benchmark with the whole turns so far."""
    found = {"machine": attrs.asdict(await machine.floor(directory)), "partitions": plan.partitions}
    runs: list[report.Row] = []
    for cluster in plan.clusters:
        current = {"round": 1, "cluster": cluster.kind, "brokers": cluster.brokers, "phases": {}}
        with measuring(current):
            await _run_cluster(directory, cluster, plan, load(cluster, plan), current, runs)
        if "error" in current:
            runs.append(current)
            break
    return found | {"runs": runs, "medians": report.medians(runs)}


async def _run_cluster(
    directory: pathlib.Path,
    cluster: Cluster,
    plan: Plan,
    load: Load,
    current: report.Row,
    runs: list[report.Row],
) -> None:
    """Adds to `runs`. `current` always has the round and the side that is at work, so that an error can name them."""
    async with contextlib.AsyncExitStack() as stack:
        sides = {}
        for name, side in plan.sides.items():
            current["side"] = name
            print(f"{cluster.kind}, {cluster.brokers} brokers: starting {name}", file=sys.stderr)
            own = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)))
            sides[name] = await stack.enter_async_context(started(side, cluster, own, plan.settings))
            await _fill(sides[name], cluster, plan.partitions, load.history)
        names = list(sides)
        for turn in range(plan.times):
            taken = []
            for name in names:
                current.update(round=turn + 1, side=name)
                taken.append(current | {"phases": await load.take_turn(sides[name], turn)})
            runs += taken
            names.reverse()


async def _fill(one: Run, cluster: Cluster, partitions: int, phases: Sequence[str]) -> None:
    await one.add_brokers(up_to=cluster.brokers)
    one.plan_topics(_LABEL, partitions)
    for phase in phases:
        await one.measure(phase)
    await _until_idle(one)


async def _until_idle(one: Run) -> None:
    if not await one.until_idle():
        raise LoadFailed("the controllers stay busy, which would slow the other sides")
