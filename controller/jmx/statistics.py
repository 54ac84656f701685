"""Computes the attributes of Kafka's histogram and meter MBeans (pure)."""

import math
from typing import Final

from quorate.controller.engine.event_times import Durations

TICK_S: Final = 5
_RATE_PERIODS_S: Final = {"OneMinuteRate": 60, "FiveMinuteRate": 300, "FifteenMinuteRate": 900}


def histogram(durations: Durations) -> dict[str, float]:
    """Returns a histogram's attributes. An empty one has only its count."""
    count, ordered = durations.count, sorted(durations.latest)
    if not count:
        return {"Count": 0}
    attributes = {
        "Count": count,
        "Min": float(durations.lowest),
        "Max": float(durations.highest),
        "Mean": durations.total / count,
        "StdDev": math.sqrt((durations.squares * count - durations.total**2) / (count * max(1, count - 1))),
    }
    for digits in ("50", "75", "95", "98", "99", "999"):
        position = min(float(f"0.{digits}") * (len(ordered) + 1), len(ordered)) - 1
        below, above = ordered[math.floor(position)], ordered[math.ceil(position)]
        attributes[f"{digits}thPercentile"] = float(below + position % 1 * (above - below))
    return attributes


class Meter:
    """Moving averages of a counter's rate. `tick` takes the counter every `TICK_S` seconds."""

    def __init__(self, now_ms: int) -> None:
        self._began_ms = now_ms
        self._count = 0
        self._rates = dict.fromkeys(_RATE_PERIODS_S, 0.0)

    def tick(self, count: int) -> None:
        rate = (count - self._count) / TICK_S
        self._count = count
        for name, period_s in _RATE_PERIODS_S.items():
            self._rates[name] += (rate - self._rates[name]) * (1 - math.exp(-TICK_S / period_s))

    def attributes(self, count: int, now_ms: int) -> dict[str, float]:
        return {"Count": count, "MeanRate": count * 1000 / max(1, now_ms - self._began_ms), **self._rates}
