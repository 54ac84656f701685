"""Medians and ratios of the rounds, and their table (pure)."""

import statistics
from collections.abc import Mapping, Sequence
from typing import Any, Final

from benchmarks.peers.generator import Sample

_MEDIANS: Final = ("writes_per_s", "p50_ms", "p99_ms", "generator_cpu_us", "leader_cpu_us")
_LINE: Final = "{:>7}  {:15}  {:>8}  {:>16}  {:>14}  {:>7}  {:>7}  {:>18}  {:>15}"
_HEADINGS: Final = (
    "clients",
    "system",
    "writes/s",
    "range",
    "quorate/system",
    "p50 ms",
    "p99 ms",
    "generator µs/write",
    "leader µs/write",
)


def summarize(rounds: Mapping[str, Sequence[Mapping[int, Sample]]]) -> list[dict[str, Any]]:
    """A row for each number of clients and system. A ratio is that of the two medians; None without Quorate."""
    rows: list[dict[str, Any]] = [
        {
            "clients": clients,
            "system": system,
            **{
                key: statistics.median(getattr(by_clients[clients], key) for by_clients in samples)
                for key in _MEDIANS
            },
            "writes_per_s_by_round": [by_clients[clients].writes_per_s for by_clients in samples],
        }
        for system, samples in rounds.items()
        for clients in samples[0]
    ]
    ours = {row["clients"]: row["writes_per_s"] for row in rows if row["system"] == "quorate"}
    for row in rows:
        row["quorate_over_system"] = ours[row["clients"]] / row["writes_per_s"] if ours else None
    return sorted(rows, key=lambda row: row["clients"])


def table(rows: Sequence[Mapping[str, Any]]) -> str:
    return "\n".join(_LINE.format(*cells) for cells in (_HEADINGS, *map(_cells, rows)))


def _cells(row: Mapping[str, Any]) -> tuple[str, ...]:
    rates, ratio = row["writes_per_s_by_round"], row["quorate_over_system"]
    return (
        str(row["clients"]),
        row["system"],
        f"{row['writes_per_s']:,.0f}",
        f"{min(rates):,.0f} to {max(rates):,.0f}",
        "-" if ratio is None else f"{ratio:.2f}",
        f"{row['p50_ms']:.2f}",
        f"{row['p99_ms']:.2f}",
        f"{row['generator_cpu_us']:.0f}",
        f"{row['leader_cpu_us']:.0f}",
    )


def side_by_side(sides: Sequence[str], rows: Mapping[str, Sequence[float]]) -> str:
    """Returns a Markdown table with each side's figures, and the first side's ratio to each other side."""
    headings = [*sides, *(f"{sides[0]} / {side}" for side in sides[1:])]
    lines = [f"| | {' | '.join(headings)} |", "|---|" + "---:|" * len(headings)]
    for title, figures in rows.items():
        ratios = [_ratio(figures[0], other) for other in figures[1:]]
        lines.append(f"| {' | '.join([title, *map(_figure, figures), *ratios])} |")
    return "\n".join(lines)


def _ratio(first: float, other: float) -> str:
    """Counts of events, which are integers, have no ratio."""
    return f"{first / other:.2f}" if isinstance(first, float) and other else ""


def _figure(value: float) -> str:
    return f"{value:.1f}" if isinstance(value, float) and value < 10 else f"{value:,.0f}"
