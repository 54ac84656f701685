"""A histogram with fixed buckets, for Prometheus metrics such as the flush latency (pure).

One thread may write it while another reads it.
"""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate


class Histogram:
    """Counts by upper bound, as in Prometheus: a value that equals a bound is counted there."""

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = tuple(bounds)
        self.sum = 0.0
        self._counts = [0] * (len(self.bounds) + 1)

    def add(self, value: float) -> None:
        self._counts[bisect_left(self.bounds, value)] += 1
        self.sum += value

    @property
    def count(self) -> int:
        return sum(self._counts)

    def cumulative(self) -> list[int]:
        """The number of values up to each bound; the last number counts all values."""
        return list(accumulate(self._counts))
