"""Defines the types and helpers with which gauges, counters, state sets and histograms are declared and sampled
(pure). The module `page` formats the samples for Prometheus.

A `Family` is declared once, at the top of the module that reads its values. docs/metrics.md and the HELP lines of a
scrape come from these declarations. Names follow Prometheus: base units, and `_total` for counters.
"""

import enum
from collections.abc import Callable, Iterable
from typing import Final

import attrs

from quorate.raft.disk.histogram import Histogram

PREFIX: Final = "quorate_"


class MetricType(enum.Enum):
    """The type of a metric."""

    GAUGE = "gauge"
    COUNTER = "counter"
    """A value that only grows until the process exits."""
    STATE = "state set"
    """One series for each state: 1 for the current one, 0 for the others. The label has the metric's name."""
    HISTOGRAM = "histogram"


@attrs.frozen(kw_only=True)
class Family:
    """The declaration of a metric: its name, type, description and labels."""

    name: str
    kind: MetricType
    meaning: str
    unit: str = ""
    """The unit, or an empty string for a plain number."""
    labels: tuple[str, ...] = ()
    states: tuple[str, ...] = ()
    kafka: str = ""
    """The name of a similar Kafka metric, unless controllers serve that metric itself (`controller.jmx.mbeans`)."""

    def of(self, value: float | str | Histogram, *labels: str) -> Sample:
        """Returns a sample of this metric. `labels` are in the order of their declaration."""
        return Sample(self, value, labels)


@attrs.frozen
class Sample:
    """One value of a family: a number, the current state, or a histogram."""

    family: Family
    value: float | str | Histogram
    labels: tuple[str, ...] = ()


Sampler = Callable[[], Iterable[Sample]]
"""Reads the current values from a part of the node."""


def gauge(
    name: str, meaning: str, *, unit: str = "", labels: tuple[str, ...] = (), kafka: str = ""
) -> Family:
    return Family(
        name=PREFIX + name, kind=MetricType.GAUGE, meaning=meaning, unit=unit, labels=labels, kafka=kafka
    )


def counter(
    name: str, meaning: str, *, unit: str = "", labels: tuple[str, ...] = (), kafka: str = ""
) -> Family:
    """Declares a counter. `_total` is appended to `name`."""
    return Family(
        name=f"{PREFIX}{name}_total",
        kind=MetricType.COUNTER,
        meaning=meaning,
        unit=unit,
        labels=labels,
        kafka=kafka,
    )


def state_set(name: str, meaning: str, states: Iterable[str], *, kafka: str = "") -> Family:
    return Family(
        name=PREFIX + name, kind=MetricType.STATE, meaning=meaning, states=tuple(states), kafka=kafka
    )


def histogram(name: str, meaning: str, *, unit: str, kafka: str = "") -> Family:
    return Family(name=PREFIX + name, kind=MetricType.HISTOGRAM, meaning=meaning, unit=unit, kafka=kafka)
