"""Measures how long the active controller's operations wait and run. The times affect no decision."""

from collections import deque
from collections.abc import Callable
from typing import Final

_LATEST: Final = 1028
"""How many recent durations are kept for the percentiles. Kafka keeps as many."""


class Durations:
    """The most recent durations in milliseconds, and running totals of all durations since the process started."""

    def __init__(self) -> None:
        self.latest: deque[int] = deque(maxlen=_LATEST)
        self.count = self.total = self.squares = self.lowest = self.highest = 0

    def add(self, ms: int) -> None:
        if ms < self.lowest or not self.count:
            self.lowest = ms
        if ms > self.highest:
            self.highest = ms
        self.latest.append(ms)
        self.count += 1
        self.total += ms
        self.squares += ms * ms


class EventTimes:
    """The waiting and processing times of operations. It reads a clock, because `now_ms` is fixed during a turn."""

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self.now_ms = now_ms
        self.waiting = Durations()
        self.processing = Durations()

    def on_ended(self, began_ms: int, received_ms: int | None = None) -> None:
        """Records an operation that ends now. As in Kafka, the controller's own tasks have no waiting time."""
        self.processing.add(self.now_ms() - began_ms)
        if received_ms is not None:
            self.waiting.add(max(0, began_ms - received_ms))
