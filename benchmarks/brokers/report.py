"""The tables of the rounds, in Markdown (pure)."""

import statistics
from collections.abc import Callable, Mapping

from benchmarks.brokers.loads import LOADS
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.report import median_and_range, table, with_ratios
from benchmarks.mixed.report import Rounds


def tables(loads: Mapping[str, Rounds]) -> str:
    """Returns the leader's CPU time, the number of Fetches, and the JIT compilers' time, if there is any."""
    texts = [
        _table("leader's CPU time", loads, _cpu_time, with_units=True),
        _table("Fetch requests", loads, lambda _, figures: figures["fetches"]),
    ]
    if any(
        figures["compiling_s"] for rounds in loads.values() for side in rounds.values() for figures in side
    ):
        texts.append(_table("JIT compilers beside that time, %", loads, _compiling))
    return "\n\n".join(texts)


def _cpu_time(load: str, figures: Figures) -> float:
    return figures["cpu_s"] / figures["units"] * LOADS[load].scale


def _compiling(load: str, figures: Figures) -> float:
    return round(100 * figures["compiling_s"] / figures["cpu_s"]) if figures["cpu_s"] else 0


def _table(
    title: str,
    loads: Mapping[str, Rounds],
    value: Callable[[str, Figures], float],
    *,
    with_units: bool = False,
) -> str:
    """Each cell has the median and the range. The ratios are those of the first side's median to each other one."""
    first, *others = sides = list(next(iter(loads.values())))
    rows = []
    for load, rounds in loads.items():
        values = [[value(load, figures) for figures in rounds[side]] for side in sides]
        ratios = with_ratios([statistics.median(of_side) for of_side in values])[len(sides) :]
        name = f"`{load}`, {LOADS[load].unit}" if with_units else f"`{load}`"
        rows.append([name, *map(median_and_range, values), *ratios])
    return table([title, *sides, *(f"{first} / {side}" for side in others)], rows)
