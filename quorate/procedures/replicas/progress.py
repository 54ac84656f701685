"""Estimates the remaining bytes and time of partition reassignments, and detects when the new replicas are not
catching up (pure).
"""

import math
from collections import Counter, deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from quorate.admin.text.partition_files import TopicPartition
from quorate.admin.text.wording import plural
from quorate.procedures.replicas.view import Move

_WINDOW: Final = 5
"""The rate is measured over this many reports."""
_STALL_S: Final = 60.0


class Progress:
    """The progress of one plan. Bytes are None where a broker does not report its log sizes."""

    def __init__(self, moves: Sequence[Move], sizes: Mapping[TopicPartition, int], now_s: float) -> None:
        self._sizes = sizes
        self._started_s = now_s
        self._total = bytes_to_copy(moves, sizes)
        self._queued = self._total
        self._lags: deque[tuple[float, int]] = deque(maxlen=_WINDOW)

    def start_batch(self, batch: Sequence[Move]) -> None:
        self._lags.clear()
        if self._queued is not None:
            self._queued -= bytes_to_copy(batch, self._sizes) or 0

    def record(self, lag: int | None, now_s: float) -> None:
        """Records how many bytes the new replicas of the current batch still lack."""
        if lag is None:
            self._lags.clear()
        else:
            self._lags.append((now_s, lag))

    @property
    def is_stalled(self) -> bool:
        if not self._lags:
            return False
        (first_s, first), (last_s, last) = self._lags[0], self._lags[-1]
        return last_s - first_s >= _STALL_S and last >= first and last > 0

    def during_batch(self) -> str:
        """Returns a sentence about what is left, or an empty string if that is unknown."""
        if not self._lags:
            return ""
        (first_s, first), (last_s, last) = self._lags[0], self._lags[-1]
        if self._total is None or self._queued is None:
            return f"In this batch: {_estimate(last, first - last, last_s - first_s)}"
        remaining = last + self._queued
        if len(self._lags) == 1:
            return _estimate(remaining, self._total - remaining, last_s - self._started_s)
        return _estimate(remaining, first - last, last_s - first_s)

    def after_batch(self, now_s: float) -> str:
        """Returns a sentence about the remaining batches, or an empty string."""
        if not self._total or not self._queued:
            return ""
        return _estimate(self._queued, self._total - self._queued, now_s - self._started_s)


def bytes_to_copy(moves: Iterable[Move], sizes: Mapping[TopicPartition, int]) -> int | None:
    """Returns the bytes that these moves copy, or None if a partition's size is unknown."""
    copied = [move for move in moves if move.receivers]
    if any(move.topic_partition not in sizes for move in copied):
        return None
    return sum(sizes[move.topic_partition] * len(move.receivers) for move in copied)


def throttled_seconds(moves: Iterable[Move], sizes: Mapping[TopicPartition, int], bytes_per_s: int) -> float:
    """Returns the time that the busiest target needs at this rate, which is a lower bound for the plan."""
    received = Counter[int]()
    for move in moves:
        received.update(dict.fromkeys(move.receivers, sizes.get(move.topic_partition, 0)))
    return max(received.values(), default=0) / bytes_per_s


def duration_text(seconds: float) -> str:
    for unit, length in (("day", 86_400), ("hour", 3_600), ("minute", 60)):
        if seconds >= 2 * length:
            return plural(round(seconds / length), unit)
    return plural(math.ceil(seconds), "second")


def _estimate(remaining: int, copied: int, seconds: float) -> str:
    time = f"about {duration_text(remaining * seconds / copied)}" if copied > 0 else "time unknown"
    return f"{plural(remaining, 'byte')} left, {time}."
