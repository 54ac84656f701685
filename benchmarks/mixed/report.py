"""The order of the turns, their figures as they come, and the tables of their medians."""

import statistics
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from benchmarks.controllers.clock import Figures
from benchmarks.controllers.report import line

QUORATE: Final = "quorate"
KAFKA: Final = "kafka"
Rounds = dict[str, list[Figures]]
"""It has the figures of each round, by side."""

_HEADS: Final = {
    "catch-up": ("catching up", "Quorate's standby", "Kafka's new controller"),
    "commits": ("commits", "one voter is Quorate's", "all are Kafka's"),
}
_TITLES: Final = {
    "seconds": "seconds",
    "cpu_s": "CPU seconds",
    "peak_mb": "peak memory, MB",
    "alone_ms": "a write of one client, ms",
    "concurrent_ms": "a write of one of 64 clients, ms",
}


def turns(times: int) -> Iterator[str]:
    """Yields the sides. Every second round has them in reverse, so that a drift cancels out."""
    sides = [QUORATE, KAFKA]
    for _ in range(times):
        yield from sides
        sides.reverse()


def add_round(rounds: Rounds, side: str, figures: Figures) -> None:
    rounds.setdefault(side, []).append(figures)
    say(f"round {len(rounds[side])}, {side}: {line(figures)}")


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def tables(results: Mapping[str, Any]) -> str:
    """Returns a table in Markdown for each part that has run."""
    return "\n\n".join(_table(head, results[part]) for part, head in _HEADS.items() if part in results)


def _table(head: Sequence[str], rounds: Rounds) -> str:
    lines = [f"| {' | '.join(head)} | ratio |", "|---|---|---|---|"]
    for key in rounds[QUORATE][0]:
        ours = statistics.median(figures[key] for figures in rounds[QUORATE])
        kafkas = statistics.median(figures[key] for figures in rounds[KAFKA])
        lines.append(f"| {_TITLES[key]} | {ours:,.1f} | {kafkas:,.1f} | {ours / kafkas:.2f} |")
    return "\n".join(lines)
