"""Measures the receive rate of a Kafka response that arrives slowly, so that a client connection can tell a slow
transfer from an unresponsive peer (pure).
"""

from typing import Final

REPORT_EVERY_S: Final = 0.1
"""A frame that is complete within this time is never reported."""
LEAST_BYTES: Final = 4096
"""The fewest bytes between two reports. A peer that sends only an occasional byte counts as unresponsive."""


class Arrival:
    """Measures the rate at which one frame arrives. Times are seconds, and sizes are the bytes received so far."""

    __slots__ = ("_began", "_began_size", "_reported", "_reported_size")

    def __init__(self, now: float, size: int) -> None:
        self._began = self._reported = now
        self._began_size = self._reported_size = size

    def report(self, now: float, size: int) -> int | None:
        """Returns the average rate in bytes per second, or None if too little time or data has passed since the
        last report.
        """
        if now - self._reported < REPORT_EVERY_S or size - self._reported_size < LEAST_BYTES:
            return None
        self._reported, self._reported_size = now, size
        return int((size - self._began_size) / (now - self._began))
