"""The order of the turns, their figures as they come, and the tables of their medians."""

import statistics
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from benchmarks.controllers.clock import Figures
from benchmarks.controllers.report import line, table, with_ratios

QUORATE: Final = "quorate"
KAFKA: Final = "kafka"
Rounds = dict[str, list[Figures]]
"""It has the figures of each round, by side."""

_TITLES: Final = {
    "seconds": "seconds",
    "cpu_s": "CPU seconds",
    "peak_mb": "peak memory, MB",
    "writing_cpu_s": "CPU seconds to write a snapshot",
    "received_mb": "received, MB",
    "alone_ms": "a write of one client, ms",
    "concurrent_ms": "a write of one of 64 clients, ms",
}


def turns(times: int, names: Sequence[str] = (QUORATE, KAFKA)) -> Iterator[str]:
    """Yields the sides. Every second round has them in reverse, so that a drift cancels out."""
    sides = list(names)
    for _ in range(times):
        yield from sides
        sides.reverse()


def add_round(rounds: Rounds, side: str, figures: Figures) -> None:
    rounds.setdefault(side, []).append(figures)
    say(f"round {len(rounds[side])}, {side}: {line(figures)}")


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def tables(results: Mapping[str, Any]) -> str:
    """Returns a table in Markdown for each part that has run, with the first side's ratio to each other side."""
    return "\n\n".join(_table(title, rounds) for title, rounds in results["parts"].items() if rounds)


def _table(title: str, rounds: Rounds) -> str:
    first, *others = rounds
    rows = []
    for key in rounds[first][0]:
        medians = [statistics.median(figures[key] for figures in of_side) for of_side in rounds.values()]
        rows.append([_TITLES[key], *with_ratios(medians)])
    return table([title, *rounds, *(f"{first} / {side}" for side in others)], rows)
