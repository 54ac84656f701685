"""The metrics of the process: its version, its memory, and the lag of its event loop (shell).

prometheus-client reads the `process_…` values from /proc at each scrape. They are declared here only for the
documentation.
"""

import platform
from collections.abc import Iterator
from importlib import metadata
from typing import Final

import trio

from quorate.raft.disk.histogram import Histogram
from quorate.server.log_sink import LogSink
from quorate.server.metrics.families import Family, MetricType, Sample, counter, gauge, histogram

_LAG_SAMPLE_S: Final = 0.25
_LAG_BOUNDS_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)

BUILD: Final = gauge(
    "build_info", "Always 1; the labels hold the versions.", labels=("version", "python"), kafka="app-info"
)
LOOP_LAG: Final = histogram(
    "event_loop_lag_seconds",
    "Scheduling delay of the event loop, sampled four times a second.",
    unit="seconds",
)
LINES_DROPPED: Final = counter(
    "log_lines_dropped", "Lines of the node's own log that were lost: stderr was closed, full or not read."
)


def _client_library_metric(name: str, meaning: str, unit: str, kind: MetricType = MetricType.GAUGE) -> Family:
    return Family(name=f"process_{name}", kind=kind, meaning=meaning, unit=unit)


PROMETHEUS_CLIENT_METRICS: Final[tuple[Family, ...]] = (
    _client_library_metric("virtual_memory_bytes", "Virtual memory size.", "bytes"),
    _client_library_metric("resident_memory_bytes", "Resident memory size.", "bytes"),
    _client_library_metric(
        "start_time_seconds", "When the process started, since the Unix epoch.", "seconds"
    ),
    _client_library_metric("cpu_seconds_total", "User and system time spent.", "seconds", MetricType.COUNTER),
    _client_library_metric("open_fds", "Open file descriptors.", ""),
    _client_library_metric("max_fds", "Limit on open file descriptors.", ""),
)
"""The process metrics that prometheus-client provides, on Linux only."""


class LoopLag:
    """Measures the scheduling delay of the event loop."""

    def __init__(self) -> None:
        self.seconds = Histogram(_LAG_BOUNDS_S)

    async def run(self) -> None:
        """Samples the delay until cancelled."""
        while True:
            due = trio.current_time() + _LAG_SAMPLE_S
            await trio.sleep_until(due)
            self.seconds.add(max(0.0, trio.current_time() - due))


class ProcessMetrics:
    """The metrics that belong to the process rather than to one node."""

    def __init__(self, lag: LoopLag) -> None:
        self._lag = lag
        self._build = (metadata.version("quorate"), platform.python_version())

    def samples(self) -> Iterator[Sample]:
        yield BUILD.of(1, *self._build)
        yield LOOP_LAG.of(self._lag.seconds)
        yield LINES_DROPPED.of(LogSink.dropped_in_process)
