"""Tracks whether the metadata disk is short of free space, and rejects snapshots that would use too much of it.

Below the floor (`quorate.free.space.floor.bytes`), a node still replicates, but as the leader it rejects most client
writes. Below the much smaller reserve, it stops fetching. Equal disks fill up together, so the space between the two
keeps the quorum working until an operator reacts.
"""

from collections.abc import Callable
from typing import Final

import attrs

_MAX_RESERVE_BYTES: Final = 32 * 1024 * 1024
_RECLAIM_MS: Final = 500
"""How long a shortage is ignored if the files that are being deleted may end it."""
_CHECK_BYTES: Final = 256 * 1024
"""The free space is measured again after this many appended bytes, because a follower can fill a disk in a second."""


class InsufficientDiskSpace(Exception):
    """A snapshot would take disk space that the log needs."""


@attrs.define
class Threshold:
    """A minimum of free space. Once it is crossed, it clears only with a margin, so that the state does not flap."""

    min_bytes: int
    is_crossed: bool = False
    _crossed_at_ms: int | None = None

    @property
    def clears_at_bytes(self) -> int:
        return self.min_bytes * 5 // 4

    def is_above(self, free_bytes: int) -> bool:
        """Whether this threshold is above the free space, so that space is short."""
        return free_bytes < (self.clears_at_bytes if self.is_crossed else self.min_bytes)

    def update(self, free_bytes: int, reclaimable_bytes: int, now_ms: int) -> None:
        if not self.is_above(free_bytes):
            self._crossed_at_ms = None
        elif self._crossed_at_ms is None:
            may_recover = free_bytes + reclaimable_bytes >= self.min_bytes
            self._crossed_at_ms = now_ms + (_RECLAIM_MS if may_recover else 0)
        self.is_crossed = self._crossed_at_ms is not None and now_ms >= self._crossed_at_ms

    def stop_waiting(self, now_ms: int) -> None:
        """Ends the wait for deletions, so that the next `update` reports a shortage that still exists."""
        if self._crossed_at_ms is not None:
            self._crossed_at_ms = now_ms


class FreeSpace:
    """The free space of one node, and how much of it snapshots may use."""

    def __init__(self, measure: Callable[[], int], floor_bytes: int) -> None:
        self.floor = Threshold(floor_bytes)
        self.reserve = Threshold(min(floor_bytes // 4, _MAX_RESERVE_BYTES))
        self.free_bytes: int | None = None
        """The result of the last `check`."""
        self.is_low = False
        """Whether that result is below the floor, even if deleting old files may be enough."""
        self.appended_bytes = 0
        """The bytes appended to the log since the last `check`."""
        self._measure = measure

    @property
    def is_check_due(self) -> bool:
        return self.appended_bytes >= _CHECK_BYTES

    def fetch_limit(self, max_bytes: int) -> int:
        """Lowers the size of a fetch, which may exceed the whole reserve, to the space above the reserve."""
        if self.free_bytes is None:
            return max_bytes
        return min(max_bytes, max(self.free_bytes - self.reserve.min_bytes, _CHECK_BYTES))

    def check(self) -> int:
        """Measures the free space, and returns it."""
        self.free_bytes = self._measure()
        self.appended_bytes = 0
        self.is_low = self.floor.is_above(self.free_bytes)
        return self.free_bytes

    def require(self, size: int, *, is_urgent: bool = False) -> None:
        """Checks that a snapshot may grow by `size` bytes.

        A routine snapshot must not take a node below the floor. It may use the space down to the reserve if a replica
        waits for it, or if the node is already below the floor, because only a snapshot lets it delete its log.

        Raises:
            InsufficientDiskSpace: it may not.
        """
        reserved = self.reserve.clears_at_bytes if self.is_low or is_urgent else self.floor.min_bytes
        free = self._measure()
        if free < reserved + size:
            raise InsufficientDiskSpace(
                f"the disk has {free} bytes free, and {reserved} are kept for the log "
                "(quorate.free.space.floor.bytes); make room on this file system"
            )
