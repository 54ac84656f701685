"""Counts committed unclean elections, and formats their log warnings (pure).

One returning broker may cause a million of them. All are counted, but the log lines are limited per minute.
"""

from collections.abc import Sequence
from typing import Final

from quorate.controller.engine.counters import Counters
from quorate.metadata.image.unclean import UncleanElection

PARTITIONS_PER_LINE: Final = 10
LINES_PER_WINDOW: Final = 100
WINDOW_MS: Final = 60_000


class UncleanElectionLog:
    """Rate-limits the warnings about unclean elections."""

    def __init__(self) -> None:
        self._window_end_ms = 0
        self._lines_left = 0
        self._omitted = 0

    def report(self, elections: Sequence[UncleanElection], counters: Counters, now_ms: int) -> list[str]:
        """Counts the elections, and returns their warnings."""
        counters.unclean_elections += len(elections)
        lines: list[str] = []
        if not elections:
            return lines
        if now_ms >= self._window_end_ms:
            if self._omitted:
                lines.append(f"The log did not name {self._omitted} earlier unclean elections.")
            self._window_end_ms, self._lines_left, self._omitted = now_ms + WINDOW_MS, LINES_PER_WINDOW, 0
        named = elections[: self._lines_left * PARTITIONS_PER_LINE]
        for first in range(0, len(named), PARTITIONS_PER_LINE):
            lines.append(_line(named[first : first + PARTITIONS_PER_LINE]))
            self._lines_left -= 1
        if len(named) < len(elections) and not self._omitted:
            lines.append(
                "Further unclean elections are not named for up to a minute. The metric "
                "quorate_controller_unclean_elections_total counts them, and `quorate log dump` has their records."
            )
        self._omitted += len(elections) - len(named)
        return lines


def _line(elections: Sequence[UncleanElection]) -> str:
    named = ", ".join(
        f"{election.topic}-{election.partition} (broker {election.replica})" for election in elections
    )
    return f"Unclean leader election for {named}: messages that only other replicas have are lost."
