"""Collects the evidence that a broker's unflushed writes have outlived its process (`handlers.last_isr_member`).

A crash leaves them in the page cache. They are lost if the host restarts, or if a disk hangs or fails.
"""

from typing import Final

import attrs

_MIN_REBOOT_MS: Final = 5_000
"""A host that gives no sign of life for so long may have restarted."""
_MIN_REPAIR_MS: Final = 120_000
"""A broker halts without a report if its only disk fails. If it is down for so long, that may have been repaired."""
_MAX_STALL_MS: Final = 3_000
"""A broker that is behind, and applies no record for so long, may have a hung disk."""


@attrs.define
class UnflushedWrites:
    """The evidence about one registered process."""

    are_lost: bool = False
    """A log directory has failed, or the metadata log has become shorter."""
    _contact_ms: int = 0
    _host_seen_ms: int | None = None
    """Until when the host has been up without a gap since the last contact."""
    _stall: tuple[int, int] | None = None
    """The offset at which the broker is behind, and since when."""

    def on_contact(self, now_ms: int) -> None:
        """Records a heartbeat or a registration of this process."""
        self._contact_ms = self._host_seen_ms = now_ms

    def on_progress(self, loaded_offset: int, committed_offset: int, now_ms: int) -> None:
        if loaded_offset >= committed_offset:
            self._stall = None
        elif self._stall is None or self._stall[0] < loaded_offset:
            self._stall = (loaded_offset, now_ms)

    def on_host_seen(self, now_ms: int) -> None:
        """Records a sign of life that another process, or the kernel, may have sent. It cannot close a gap."""
        if self.has_host_stayed_up(now_ms):
            self._host_seen_ms = now_ms

    def has_host_stayed_up(self, now_ms: int) -> bool:
        """Tells whether there was no time for a reboot or a repair since the last contact."""
        if self._host_seen_ms is None:
            return False
        return now_ms < min(self._host_seen_ms + _MIN_REBOOT_MS, self._contact_ms + _MIN_REPAIR_MS)

    def are_kept(self, now_ms: int) -> bool:
        has_stalled = self._stall is not None and self._contact_ms - self._stall[1] >= _MAX_STALL_MS
        return self.has_host_stayed_up(now_ms) and not has_stalled and not self.are_lost
