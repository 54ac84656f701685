"""Defines a ZooKeeper client session, and a priority queue of session expiry times; the caller passes the time (pure).

Sessions are replicated, their expiry times are not. Only the leader of an ensemble has those.
"""

import heapq
from typing import Final

import attrs

TICK_MS: Final = 2000
"""ZooKeeper's own default (tickTime)."""
MIN_TIMEOUT_TICKS: Final = 2
MAX_TIMEOUT_TICKS: Final = 20
"""ZooKeeper's default limits of a session's timeout."""


@attrs.define
class Session:
    """The replicated state of a client session."""

    timeout_ms: int
    password: bytes = attrs.field(repr=False)
    """Required to resume the session on another connection."""
    attachment: int = 0
    """The zxid that opened or last resumed it. It names the one connection that may write."""
    number: int = 0
    """The sequence number of the attachment's last write."""


class ExpiryQueue:
    """A priority queue of sessions by expiry time.

    Postponing an expiry costs one assignment: the heap is corrected when the former time comes.
    """

    def __init__(self) -> None:
        self._ends_ms: Final[dict[int, int]] = {}
        self._heap: list[tuple[int, int]] = []

    def set(self, session: int, ends_ms: int) -> None:
        before = self._ends_ms.get(session)
        self._ends_ms[session] = ends_ms
        if before is None or ends_ms < before:
            heapq.heappush(self._heap, (ends_ms, session))
            if len(self._heap) > 2 * len(self._ends_ms) + 64:
                self._heap = sorted(
                    (expiry_ms, session_id) for session_id, expiry_ms in self._ends_ms.items()
                )

    def ends_ms(self, session: int) -> int:
        return self._ends_ms[session]

    def remove(self, session: int) -> None:
        self._ends_ms.pop(session, None)

    def next_ms(self) -> int | None:
        """Returns a time before which no session expires, or None if the queue is empty."""
        return self._heap[0][0] if self._heap else None

    def pop_due(self, now_ms: int) -> int | None:
        """Removes and returns the session that has been expired for the longest time, if any."""
        heap = self._heap
        while heap and heap[0][0] <= now_ms:
            queued_ms, session = heapq.heappop(heap)
            ends_ms = self._ends_ms.get(session)
            if ends_ms == queued_ms:
                del self._ends_ms[session]
                return session
            if ends_ms is not None and ends_ms > queued_ms:
                heapq.heappush(heap, (ends_ms, session))
        return None
