"""Single writes and reads in short turns, on quorums that run at the same time.

In `rounds`, minutes lie between the same phase of two sides, and the machine's speed changes meanwhile. That hides a
difference of a tenth in a phase that takes a second. Here less than a second lies between them. The waiting sides only
serve their brokers' heartbeats and fetches.
"""

import contextlib
import pathlib
import random
import sys
import tempfile
from typing import Any, Final

import attrs

from benchmarks import machine
from benchmarks.controllers import report
from benchmarks.controllers.clusters import Cluster
from benchmarks.controllers.phases import Run, started
from benchmarks.controllers.rounds import Plan, measuring
from benchmarks.load import LoadFailed

_LABEL: Final = "topic"
_WRITES: Final = 100
_WRITES_PER_CLIENT: Final = 15
_TOPICS: Final = 100
"""In each turn."""


async def run(directory: pathlib.Path, *, plan: Plan) -> dict[str, Any]:
    """As `rounds.run`, with a round for each turn. An error ends the benchmark with the clusters so far."""
    found = {"machine": attrs.asdict(await machine.floor(directory)), "partitions": plan.partitions}
    runs = []
    for cluster in plan.clusters:
        current = {"round": 1, "cluster": cluster.kind, "brokers": cluster.brokers, "phases": {}}
        with measuring(current):
            runs += await _run_cluster(directory, cluster, plan, current)
        if "error" in current:
            runs.append(current)
            break
    return found | {"runs": runs, "medians": report.medians(runs)}


async def _run_cluster(
    directory: pathlib.Path, cluster: Cluster, plan: Plan, current: report.Row
) -> list[report.Row]:
    """`current` always has the round and the side that is at work, so that an error can name them."""
    async with contextlib.AsyncExitStack() as stack:
        sides = {}
        for name, side in plan.sides.items():
            current["side"] = name
            print(f"{cluster.kind}, {cluster.brokers} brokers: starting {name}", file=sys.stderr)
            own = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)))
            sides[name] = await stack.enter_async_context(started(side, cluster, own, plan.settings))
            await _fill(sides[name], cluster, plan.partitions)
        return await _take_turns(sides, cluster, plan, current)


async def _fill(one: Run, cluster: Cluster, partitions: int) -> None:
    """A broker is fenced, so that not all partitions are as they were created."""
    await one.add_brokers(up_to=cluster.brokers)
    one.plan_topics(_LABEL, partitions)
    await one.measure("create")
    await one.measure("fence")
    if not await one.until_idle():
        raise LoadFailed("the controllers stay busy, which would slow the other sides")


async def _take_turns(
    sides: dict[str, Run], cluster: Cluster, plan: Plan, current: report.Row
) -> list[report.Row]:
    """Each turn reads other topics, so no response comes from the cache."""
    topics = cluster.topics(_LABEL, plan.partitions)
    random.Random(0).shuffle(topics)
    names, runs = list(sides), []
    for turn in range(plan.times):
        for name in names:
            current.update(round=turn + 1, side=name)
            phases = {
                "writes": await sides[name].write_now(_WRITES, _WRITES_PER_CLIENT),
                "single-topics": await sides[name].read_singly(topics[turn :: plan.times][:_TOPICS]),
            }
            runs.append(current | {"phases": phases})
        names.reverse()
    return runs
