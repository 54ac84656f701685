"""Detects a slow disk: compares the median latency of the last flushes with a limit (pure).

A write waits for the flushes of a majority, but a leader's heartbeats do not wait for flushes. So a slow disk causes
slow writes without a visible reason. It is reported in the log, in the metrics and, since Kafka's protocol has no field
for it, in the configs of `quorate/server/observations.py`. The same goes for a flush that is overdue and still runs.
"""

from statistics import median
from typing import Final

SLOW_FLUSH: Final = "quorate.slow.flush.ms"
LATENCY_WINDOW: Final = 20
"""The number of flushes in the median. One slow flush has no effect, and a recovery is soon visible."""
_MIN_SAMPLES: Final = 5
_REPORT_EVERY_MS: Final = 60_000


class DiskSpeed:
    """Tracks recent flush latencies. The flush thread may call `add`; everything else belongs to the node's task."""

    def __init__(self, slow_ms: int) -> None:
        self.slow_ms = slow_ms
        self._latencies_ms: list[float] = []
        self._oldest_index = 0
        self._reported_slow = False
        self._reported_overdue = False
        self._report_at_ms = 0

    def add(self, seconds: float) -> None:
        if len(self._latencies_ms) < LATENCY_WINDOW:
            self._latencies_ms.append(seconds * 1000)
        else:
            self._latencies_ms[self._oldest_index] = seconds * 1000
            self._oldest_index = (self._oldest_index + 1) % LATENCY_WINDOW

    @property
    def median_ms(self) -> int | None:
        """The median latency of recent flushes, or None if there were too few."""
        latencies_ms = list(self._latencies_ms)
        return round(median(latencies_ms)) if len(latencies_ms) >= _MIN_SAMPLES else None

    @property
    def slow(self) -> bool:
        return is_slow(self.median_ms, self.slow_ms)

    def status_change(self, now_ms: int, overdue_ms: int | None = None) -> str | None:
        """Returns the message to log, if any: on a change, and once a minute while the disk is slow or stalled."""
        was_overdue, self._reported_overdue = self._reported_overdue, overdue_ms is not None
        if overdue_ms is not None:
            if was_overdue and now_ms < self._report_at_ms:
                return None
            self._report_at_ms = now_ms + _REPORT_EVERY_MS
            return f"the disk has stalled: {overdue(overdue_ms)}"
        if was_overdue:
            return "the overdue flush has ended"
        median_ms, slow = self.median_ms, self.slow
        if median_ms is None or (slow == self._reported_slow and (not slow or now_ms < self._report_at_ms)):
            return None
        self._reported_slow, self._report_at_ms = slow, now_ms + _REPORT_EVERY_MS
        if slow:
            return f"the disk is slow: {verdict(median_ms, self.slow_ms)}"
        return f"the disk is fast again: a flush takes {median_ms} ms"


def is_slow(median_ms: int | None, slow_ms: int) -> bool:
    return median_ms is not None and median_ms > slow_ms


def verdict(median_ms: int, slow_ms: int) -> str:
    """Describes a slow disk for operators."""
    return f"it takes {median_ms} ms for a flush (median of the last {LATENCY_WINDOW}; more than {slow_ms})"


def overdue(waited_ms: int) -> str:
    """Describes an overdue flush for operators."""
    return f"a flush has not ended for {waited_ms // 1000} s"
