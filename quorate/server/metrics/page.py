"""Formats samples as the text that Prometheus scrapes, with prometheus-client (shell)."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    StateSetMetricFamily,
)
from prometheus_client.exposition import generate_latest
from prometheus_client.metrics_core import Metric
from prometheus_client.process_collector import ProcessCollector
from prometheus_client.registry import Collector, CollectorRegistry

from quorate.raft.disk.histogram import Histogram
from quorate.server.metrics.families import Family, MetricType, Sample, Sampler

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"


class NodeCollector(Collector):
    """A Prometheus collector that reads the node's metric sources at each scrape."""

    def __init__(self, sources: Sequence[Sampler]) -> None:
        self._sources = tuple(sources)

    def collect(self) -> Iterator[Metric]:
        by_family: dict[Family, list[Sample]] = {}
        for source in self._sources:
            for sample in source():
                by_family.setdefault(sample.family, []).append(sample)
        return (_metric(family, samples) for family, samples in by_family.items())


def registry_of(sources: Sequence[Sampler]) -> CollectorRegistry:
    """A registry with these sources and the process's own metrics, independent of the global registry."""
    registry = CollectorRegistry()
    registry.register(NodeCollector(sources))
    ProcessCollector(registry=registry)
    return registry


def render(registry: CollectorRegistry) -> bytes:
    return generate_latest(registry)


def _metric(family: Family, samples: Iterable[Sample]) -> Metric:
    match family.kind:
        case MetricType.GAUGE:
            gauge = GaugeMetricFamily(family.name, family.meaning, labels=family.labels)
            for sample in samples:
                gauge.add_metric(sample.labels, _number(sample))
            return gauge
        case MetricType.COUNTER:
            counter = CounterMetricFamily(family.name, family.meaning, labels=family.labels)
            for sample in samples:
                counter.add_metric(sample.labels, _number(sample))
            return counter
        case MetricType.STATE:
            states = StateSetMetricFamily(family.name, family.meaning, labels=family.labels)
            for sample in samples:
                states.add_metric(sample.labels, {state: state == sample.value for state in family.states})
            return states
        case MetricType.HISTOGRAM:
            histogram = HistogramMetricFamily(family.name, family.meaning, labels=family.labels)
            for sample in samples:
                value = sample.value
                if isinstance(value, Histogram):
                    histogram.add_metric(sample.labels, _buckets(value), value.sum)
            return histogram


def _number(sample: Sample) -> float:
    if not isinstance(sample.value, (int, float)):
        raise TypeError(f"{sample.family.name} is a number, not {sample.value!r}")
    return float(sample.value)


def _buckets(value: Histogram) -> list[tuple[str, float]]:
    names = [*map(str, value.bounds), "+Inf"]
    return list(zip(names, value.cumulative(), strict=True))
