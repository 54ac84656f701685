"""The medians of the rounds, and their tables in Markdown (pure)."""

import statistics
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from benchmarks.controllers.clusters import MIXED

Row = dict[str, Any]

_TITLES: Final = {
    "create": "create",
    "fence": "a broker is fenced",
    "shutdown": "controlled shutdown",
    "return": "that broker returns",
    "rack": "a rack fails",
    "writes": "writes of one client",
    "metadata": "Metadata of all topics",
    "new-controller": "a new controller catches up",
    "failover": "leader killed",
    "restart": "all restarted",
    "delete": "delete",
}
_SUBTITLES: Final = {
    "leaders_moved_s": "… until its leaders have moved",
    "concurrent_s": "… of 64 clients",
    "single_topics_s": "… of single topics",
}
_COSTS: Final = ("peak_mb", "longest_wait_s")


def medians(runs: Sequence[Row]) -> list[Row]:
    """Returns a row for each cluster, phase and side, over the rounds that completed that phase."""
    rounds: defaultdict[tuple[str, int, str, str], list[Row]] = defaultdict(list)
    for run in runs:
        for phase, figures in run["phases"].items():
            rounds[run["cluster"], run["brokers"], phase, run["side"]].append(figures)
    rows = []
    for (cluster, brokers, phase, side), samples in rounds.items():
        row = {"cluster": cluster, "brokers": brokers, "phase": phase, "side": side, "rounds": len(samples)}
        for key in samples[0]:
            row[key] = statistics.median(figures[key] for figures in samples if key in figures)
        rows.append(row)
    return rows


def label(run: Row) -> str:
    return f"round {run['round']}, {run['cluster']}, {run['brokers']} brokers, {run['side']}"


def failures(runs: Iterable[Row]) -> list[str]:
    return [f"{label(run)} failed: {run['error']}" for run in runs if "error" in run]


def line(figures: Mapping[str, float]) -> str:
    """The figures of one phase in one round."""
    return "  ".join(f"{key} {number(value)}" for key, value in figures.items())


def tables(rows: Sequence[Row]) -> str:
    """Returns three tables: the times, the CPU time of all controllers together, and the other costs.

    The first two have the first side's ratio to each other side.
    """
    sides = list(dict.fromkeys(row["side"] for row in rows))
    clusters = list(dict.fromkeys(_brokers(row) for row in rows))
    rows_by_key = {(_brokers(row), row["phase"], row["side"]): row for row in rows}
    times = []
    cpu_times = []
    costs = []
    for brokers in clusters:
        for phase, title in _TITLES.items():
            cells = [rows_by_key.get((brokers, phase, side), {}) for side in sides]
            if any(cells):
                times.append([title, brokers, *with_ratios([cell.get("seconds") for cell in cells])])
                cpu_times.append([title, brokers, *with_ratios([cell.get("cpu_s") for cell in cells])])
                costs.append([title, brokers, *map(_costs, cells)])
            for key, subtitle in _SUBTITLES.items():
                if any(seconds := [cell.get(key) for cell in cells]):
                    times.append([subtitle, brokers, *with_ratios(seconds)])
    ratios = [f"{sides[0]} / {side}" for side in sides[1:]]
    return "\n\n".join(
        (
            table(["seconds", "brokers", *sides, *ratios], times),
            table(["CPU seconds", "brokers", *sides, *ratios], cpu_times),
            table(["peak MB / longest wait s", "brokers", *sides], costs),
        )
    )


def _brokers(row: Row) -> str:
    return f"{row['brokers']}, {MIXED}" if row["cluster"] == MIXED else str(row["brokers"])


def with_ratios(values: Sequence[float | None]) -> list[str]:
    first, *others = values
    ratios = [f"{first / other:.2f}" if first and other else "" for other in others]
    return ["" if value is None else number(value) for value in values] + ratios


def _costs(row: Row) -> str:
    return " / ".join(number(row[key]) for key in _COSTS) if row else ""


def number(value: float) -> str:
    if isinstance(value, int) or value >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 1 else f"{value:.2f}"


def median_and_range(values: Sequence[float]) -> str:
    median, lowest, highest = (number(pick(values)) for pick in (statistics.median, min, max))
    return median if len(values) == 1 else f"{median} ({lowest} to {highest})"


def compared(values: Sequence[Sequence[float]]) -> list[str]:
    """Returns each side's median and range, and then the ratios of the first side's median to the others."""
    ratios = with_ratios([statistics.median(of_side) for of_side in values])[len(values) :]
    return [*map(median_and_range, values), *ratios]


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (head, *rows)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])
