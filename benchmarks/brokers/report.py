"""The tables of the rounds, in Markdown (pure)."""

import operator
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from benchmarks.brokers.loads import COLD_START, FIRST_STORM, LARGE_STORM, LOADS, STORMS
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.report import compared, table
from benchmarks.mixed.report import Rounds

_WAITS: Final = {
    "median_ms": "AlterPartition, median, ms",
    "p99_ms": "AlterPartition, 99th percentile, ms",
    "config_median_ms": "a config reaches all brokers, median, ms",
    "config_worst_ms": "a config reaches all brokers, worst, ms",
    "quiet_fence_ms": "a fence in a quiet cluster, ms",
    "quiet_config_ms": "a config in a quiet cluster, ms",
    "quiet_acl_ms": "an ACL in a quiet cluster, ms",
    "busy_fence_ms": "a fence during ISR changes, ms",
    "busy_config_ms": "a config during ISR changes, ms",
    "busy_acl_ms": "an ACL during ISR changes, ms",
}

_Measure = tuple[str, Callable[[Figures], float]]
"""A unit, and the figure of one round in it."""


def tables(loads: Mapping[str, Rounds]) -> str:
    """Each cell has the median and the range. The ratios are those of the first side's median to each other one."""
    first, *others = sides = list(next(iter(loads.values())))
    head = ["unit", *sides, *(f"{first} / {side}" for side in others)]
    texts = []
    for title, measures in (
        ("leader's CPU time", _leader),
        ("a follower's CPU time", _follower),
        ("elapsed time", _elapsed),
        ("conditions", _conditions),
    ):
        rows = [
            [f"`{load}`", unit, *compared([list(map(value, rounds[side])) for side in sides])]
            for load, rounds in loads.items()
            for unit, value in measures(load, rounds[first][0])
        ]
        if rows:
            texts.append(table([title, *head], rows))
    return "\n\n".join(texts)


def _cpu_time(load: str, *keys: str) -> _Measure:
    _, unit, scale = LOADS[LARGE_STORM if load == FIRST_STORM else load]
    return unit, lambda figures: sum(figures[key] for key in keys) / figures["units"] * scale


def _leader(load: str, sample: Figures) -> Iterator[_Measure]:
    if load == FIRST_STORM:
        unit, value = _cpu_time(load, "cpu_s", "compiling_s")
        yield f"{unit}, with JIT compilers", value
    elif "cpu_s" in sample:
        yield _cpu_time(load, "cpu_s")


def _follower(load: str, sample: Figures) -> Iterator[_Measure]:
    if load != FIRST_STORM and "follower_s" in sample:
        yield _cpu_time(load, "follower_s")


def _elapsed(load: str, sample: Figures) -> Iterator[_Measure]:
    if load in (*STORMS, FIRST_STORM, COLD_START):
        yield "the whole load, s", lambda figures: figures["seconds"]
    for key, unit in _WAITS.items():
        if key in sample:
            yield unit, operator.itemgetter(key)


def _conditions(load: str, sample: Figures) -> Iterator[_Measure]:
    if "cpu_s" in sample:
        yield "Fetch requests", operator.itemgetter("fetches")
        yield "probes", operator.itemgetter("probes")
        yield "JIT compilers beside the leader's time, %", _compiling


def _compiling(figures: Figures) -> float:
    return round(100 * figures["compiling_s"] / figures["cpu_s"])
