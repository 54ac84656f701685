"""The rounds, in which the sides take turns at each load.

The controllers of all sides run throughout, so that JVMs stay warm. Only the brokers of the measured side are active.
Each cold start has a cluster of its own, so that all sides load the same history. `delivery` has its own clusters too,
because only it needs an authorizer.
"""

import contextlib
import functools
import gc
import pathlib
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Final

import attrs

from benchmarks.brokers import report
from benchmarks.brokers.loads import (
    COLD_START,
    CONFIG_IN_STORM,
    DELIVERY,
    FIRST_STORM,
    LARGE_STORM,
    LOADS,
    Sizes,
)
from benchmarks.brokers.swarm import EARLY_FENCING, FIRST_BROKER, Swarm, open_swarm
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.phases import within
from benchmarks.controllers.quorums import Quorum, Side
from benchmarks.load import LoadFailed
from benchmarks.mixed.report import Rounds, add_round, say, turns
from benchmarks.peers.mixed_load import AUTHORIZER
from benchmarks.peers.warm_up import CpuMeter, warm_up
from quorate.metadata.records.features import METADATA_VERSION, default_features

_SETTINGS: Final = {
    EARLY_FENCING: "true",
    # A snapshot would be charged to whichever load happens to run when it is due.
    "metadata.log.max.record.bytes.between.snapshots": str(2**40),
}
_WITHIN_S: Final = 600
_WARM_UP_SPEED: Final = 5
"""During the warm-up, small writes come so many times as often."""


@attrs.frozen(kw_only=True)
class Plan:
    sides: Mapping[str, Side]
    level: int
    """The metadata.version of all sides."""
    loads: Sequence[str]
    sizes: Sizes
    settings: Mapping[str, str]
    times: int
    warm_up_s: float


async def run(directory: pathlib.Path, plan: Plan) -> dict[str, Rounds]:
    """Returns the rounds of each load. Raises: LoadFailed."""
    measured: dict[str, Rounds] = {}
    if warm_loads := [load for load in plan.loads if load not in (DELIVERY, COLD_START)]:
        measured |= await _run_warm(directory, plan, warm_loads)
    if DELIVERY in plan.loads:
        authorized = attrs.evolve(plan, settings={**AUTHORIZER, **plan.settings})
        measured |= await _run_warm(directory, authorized, [DELIVERY])
    if COLD_START in plan.loads:
        turn = {
            name: functools.partial(_cold_start, directory, plan, side) for name, side in plan.sides.items()
        }
        measured[COLD_START] = await _take_turns(COLD_START, turn, plan.times)
    return measured


async def _run_warm(directory: pathlib.Path, plan: Plan, loads: Sequence[str]) -> dict[str, Rounds]:
    measured: dict[str, Rounds] = {}
    async with contextlib.AsyncExitStack() as stack:
        swarms = {}
        for name, side in plan.sides.items():
            say(f"{name}: starting and warming up")
            swarms[name] = await stack.enter_async_context(_started(directory, plan, side))
            if LARGE_STORM in loads:
                first = await measure(swarms[name], LARGE_STORM, plan.sizes)
                add_round(measured.setdefault(FIRST_STORM, {}), name, first)
            await _warm_up(swarms[name], plan, loads)
        for load in loads:
            turn = {name: functools.partial(measure, swarms[name], load, plan.sizes) for name in swarms}
            measured[load] = await _take_turns(load, turn, plan.times)
    return measured


async def _take_turns(load: str, turn: Mapping[str, Callable[[], Awaitable[Figures]]], times: int) -> Rounds:
    """Prints the load's tables at once, so that a later failure does not lose them."""
    say(load)
    rounds: Rounds = {}
    for name in turns(times, list(turn)):
        add_round(rounds, name, await turn[name]())
    say(report.tables({load: rounds}))
    return rounds


@contextlib.asynccontextmanager
async def _started(directory: pathlib.Path, plan: Plan, side: Side) -> AsyncIterator[Swarm]:
    """Yields the unfenced brokers of a new cluster with its topics. Kills the controllers at the end."""
    with tempfile.TemporaryDirectory(dir=directory) as own:
        quorum = Quorum(side, pathlib.Path(own), {**_SETTINGS, **plan.settings})
        ids = range(FIRST_BROKER, FIRST_BROKER + plan.sizes.brokers)
        async with quorum.watched(), open_swarm(quorum, ids) as swarm:
            with within(_WITHIN_S, "the start"):
                await quorum.format(quorum.voters)
                await quorum.start(quorum.voters)
                async with swarm.active():
                    await swarm.start_brokers()
                    await swarm.create_topics(plan.sizes.partitions)
                    await swarm.until_probed()
                    await _check_features(swarm, plan.level)
            yield swarm


async def _check_features(swarm: Swarm, level: int) -> None:
    expected, features = {METADATA_VERSION: level, **default_features(level)}, await swarm.features()
    if not expected.items() <= features.items():
        raise LoadFailed(f"the cluster has the features {features}, but a new one has {expected}")


async def _warm_up(swarm: Swarm, plan: Plan, loads: Sequence[str]) -> None:
    sizes = attrs.evolve(
        plan.sizes,
        restarts=1,
        seconds=plan.sizes.seconds / _WARM_UP_SPEED,
        write_interval_s=plan.sizes.write_interval_s / _WARM_UP_SPEED,
    )

    async def run_round() -> None:
        for load in dict.fromkeys(LARGE_STORM if load == CONFIG_IN_STORM else load for load in loads):
            await measure(swarm, load, sizes)

    await warm_up(run_round, functools.partial(CpuMeter().read, swarm.leader_pid), limit_s=plan.warm_up_s)


@contextlib.contextmanager
def _without_collections() -> Iterator[None]:
    """A collection of the driver's partitions would stall all brokers."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


async def measure(swarm: Swarm, load: str, sizes: Sizes) -> Figures:
    with _without_collections(), within(_WITHIN_S, load):
        async with swarm.active():
            await swarm.synchronize()
            figures = await LOADS[load].run(swarm, sizes)
    return figures


async def _cold_start(directory: pathlib.Path, plan: Plan, side: Side) -> Figures:
    async with _started(directory, plan, side) as earlier:
        with within(_WITHIN_S, COLD_START):
            async with earlier.active():
                await earlier.fence_brokers()
                await earlier.synchronize()
            await earlier.quorum.kill(earlier.quorum.voters)
            async with open_swarm(earlier.quorum, list(earlier.brokers)) as swarm:
                for id, epoch in earlier.epochs().items():
                    swarm.brokers[id].clean_shutdown_epoch = epoch
                with _without_collections():
                    figures = await LOADS[COLD_START].run(swarm, plan.sizes)
    return figures
