"""Decides whether a series of samples is flat or growing. Nothing is measured here.

Growth is the slope of a straight line through the samples after warm-up, times their duration. It must exceed both the
machine's noise and the hourly allowance, so that a single step fails neither a short nor a long run.
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise
from statistics import linear_regression, median

import attrs

_ENDS = 5
"""The reported first and last values are each taken from this many samples."""


@attrs.frozen(kw_only=True)
class Bound:
    """How much one quantity may grow."""

    quantity: str
    unit: str
    per_hour: float
    noise: float
    at_most: float | None = None
    """An absolute limit for every sample."""


@attrs.frozen(kw_only=True)
class Verdict:
    """On one quantity of one process."""

    who: str
    bound: Bound
    samples: int
    first: float
    last: float
    highest: float
    growth: float
    """Over the time of the samples."""
    per_hour: float
    problem: str | None

    def row(self) -> tuple[str, ...]:
        unit = self.bound.unit
        return (
            self.who,
            self.bound.quantity,
            str(self.samples),
            f"{self.first:.1f} {unit}",
            f"{self.last:.1f} {unit}",
            f"{self.highest:.1f} {unit}",
            f"{self.per_hour:+.1f} {unit}/h",
            self.problem or "ok",
        )


TITLES = ("PROCESS", "WHAT", "SAMPLES", "FIRST", "LAST", "HIGHEST", "SLOPE", "VERDICT")


def judge(who: str, bound: Bound, series: Sequence[tuple[float, float]], warm_up_s: float) -> Verdict | None:
    """`series`: (seconds since the load began, value). None: too short to say anything."""
    kept = [(at, value) for at, value in series if at >= warm_up_s]
    if len(kept) < 2 * _ENDS:
        return None
    times, values = zip(*kept, strict=True)
    slope = linear_regression(times, values).slope
    growth, per_hour = slope * (times[-1] - times[0]), slope * 3600
    problem = None
    if bound.at_most is not None and max(values) > bound.at_most:
        problem = f"above {bound.at_most:g} {bound.unit}"
    elif growth > bound.noise and per_hour > bound.per_hour:
        problem = (
            f"grows: more than {bound.per_hour:g} {bound.unit}/h and {bound.noise:g} {bound.unit} in all"
        )
    return Verdict(
        who=who,
        bound=bound,
        samples=len(kept),
        first=median(values[:_ENDS]),
        last=median(values[-_ENDS:]),
        highest=max(values),
        growth=growth,
        per_hour=per_hour,
        problem=problem,
    )


def profile(series: Sequence[tuple[float, float]], parts: int) -> list[float]:
    """Returns the median of each equal part of the series. Unlike a slope, this tells a step from steady growth."""
    edges = sorted({len(series) * part // parts for part in range(parts + 1)})
    return [median(value for _, value in series[start:end]) for start, end in pairwise(edges)]


def table(rows: Iterable[Sequence[str]]) -> str:
    """The verdicts as a text table."""
    lines = [TITLES, *rows]
    widths = [max(len(line[column]) for line in lines) for column in range(len(TITLES))]
    return "\n".join(
        "  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip()
        for line in lines
    )
