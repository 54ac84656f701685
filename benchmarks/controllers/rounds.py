"""Rounds of `phases`: the sides take turns, each on fresh controllers."""

import contextlib
import gc
import pathlib
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from benchmarks import machine
from benchmarks.controllers import report
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.clusters import Cluster
from benchmarks.controllers.phases import Run, possible, started
from benchmarks.controllers.quorums import Quorate, Side

_INTERRUPTED: Final = "interrupted"


@attrs.frozen(kw_only=True)
class Plan:
    sides: Mapping[str, Side]
    phases: Mapping[str, Sequence[str]]
    """Of each side."""
    settings: Mapping[str, str]
    partitions: int
    warm_up_partitions: int
    clusters: Sequence[Cluster]
    times: int
    kills: int = 1
    repeat: int = 0
    """Repetitions of create and delete, before the phases."""
    smaller: Mapping[str, int] = attrs.field(factory=dict)
    """The partitions of sides that have fewer."""
    smaller_runs: int = 1
    """Of each such side in a round. A short run has the machine's speed of one moment, and a long run an average."""


async def run(directory: pathlib.Path, *, plan: Plan) -> dict[str, Any]:
    """Every run, and the medians. Ctrl-C ends the benchmark with the figures so far."""
    found = {"machine": attrs.asdict(await machine.floor(directory)), "partitions": plan.partitions}
    runs = []
    for name, cluster, number in _turns(plan):
        with tempfile.TemporaryDirectory(dir=directory) as own:
            runs.append(await run_side(pathlib.Path(own), plan, name, cluster, number))
        if runs[-1].get("error") == _INTERRUPTED:
            break
    # The tables have the ratios of the side that comes first.
    by_side = [one for name in plan.sides for one in runs if one["side"] == name]
    return found | {"runs": runs, "medians": report.medians(by_side)}


def _turns(plan: Plan) -> Iterator[tuple[str, Cluster, int]]:
    """(side, cluster, round). Every second round has the sides in reverse.

    The runs of a smaller side stand before and after the others, so that a steady drift of the speed cancels out.
    """
    names, further = list(plan.sides), [*plan.smaller] * (plan.smaller_runs - 1)
    before, after = further[len(further) // 2 :], further[: len(further) // 2]
    for number in range(1, plan.times + 1):
        for cluster in plan.clusters:
            yield from ((name, cluster, number) for name in (*before, *names, *after))
        names.reverse()
        before, after = after, before


async def run_side(
    directory: pathlib.Path, plan: Plan, name: str, cluster: Cluster, number: int
) -> dict[str, Any]:
    """The figures of each phase. After a failure: those of the earlier phases, and the error."""
    found: dict[str, Any] = {
        "round": number,
        "cluster": cluster.kind,
        "brokers": cluster.brokers,
        "side": name,
        "phases": {},
    }
    label, began = report.label(found), time.perf_counter()
    with measuring(found):
        async with started(plan.sides[name], cluster, directory, plan.settings) as one:
            await one.warm_up(plan.warm_up_partitions)
            await one.add_brokers(up_to=cluster.brokers)
            pids = one.quorum.pids()
            _print(
                f"{label}: ready after {time.perf_counter() - began:.0f} s; leader's pid {pids[one.controllers.leader]}"
            )
            if plan.repeat and isinstance(plan.sides[name], Quorate):
                await _repeat(one, plan, label, found.setdefault("repetitions", []))
            one.plan_topics("topic", plan.smaller.get(name, plan.partitions))
            for phase in possible(plan.phases[name], cluster):
                if cluster.is_mixed and list(found["phases"]) == ["create"]:
                    await one.mix_epochs()
                found["phases"][phase] = await (
                    one.median_failover(plan.kills) if phase == "failover" else one.measure(phase)
                )
                _print(f"{label}, {phase}: {report.line(found['phases'][phase])}")
    _print(f"{label}: ended after {time.perf_counter() - began:.0f} s")
    return found


@contextlib.contextmanager
def measuring(found: report.Row) -> Iterator[None]:
    """An error or Ctrl-C ends the block, and becomes the run's `error`."""
    gc.disable()  # a collection of the driver's partitions would stall its clients
    try:
        yield
    except* KeyboardInterrupt:
        found["error"] = _INTERRUPTED
    except* Exception as errors:  # noqa: BLE001  the other sides still run
        found["error"] = _first_message(errors)
        _print(f"{report.label(found)} failed:\n{''.join(traceback.format_exception(errors))}")
    finally:
        gc.enable()


async def _repeat(one: Run, plan: Plan, label: str, found: list[Figures]) -> None:
    """Each repetition has new names of the same length, so that a leak by name shows and sizes are comparable."""
    for number in range(1, plan.repeat + 1):
        one.plan_topics(f"r{number:04}", plan.partitions)
        figures = {"create_s": (await one.measure("create"))["seconds"]} | await one.footprint()
        found.append(figures | {"delete_s": (await one.measure("delete"))["seconds"]})
        _print(f"{label}, repetition {number}: {report.line(found[-1])}")


def _first_message(error: BaseException) -> str:
    return (
        _first_message(error.exceptions[0])
        if isinstance(error, BaseExceptionGroup)
        else str(error) or repr(error)
    )


def _print(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
