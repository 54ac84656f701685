"""When a leader expires a session: after its timeout and the grace, unless the silence is the leader's fault (pure).

A leader that was paused, or whose commits were late, has kept clients from renewing and reconnecting. After such a
stall of a third of its timeout, a session gets a whole timeout again. So it does under a new leader. Constant stalls or
elections therefore keep dead sessions alive; that is the safe side. Load is no stall: touches and handshakes pass it.
"""

from typing import Final

from quorate.ensemble.leases import grace_ms
from quorate.metadata.zookeeper.sessions import ExpiryQueue

_STALL_STEP_MS: Final = 50
"""Stalls are measured in such steps."""


class SessionExpiry:
    def __init__(self) -> None:
        self._queue: Final = ExpiryQueue()
        self._timeouts_ms: Final[dict[int, int]] = {}
        self._stalls: Final[list[tuple[int, int]]] = []
        """(duration, end) of the stalls that no later one has matched: the longest first."""

    @property
    def due_ms(self) -> int | None:
        return self._queue.next_ms()

    def touch(self, session: int, timeout_ms: int, heard_ms: int) -> None:
        """Never shortens a session: a member may still hold a lease for its former timeout."""
        ends_ms = heard_ms + timeout_ms + grace_ms(timeout_ms)
        if session not in self._timeouts_ms or ends_ms > self._queue.ends_ms(session):
            self._queue.set(session, ends_ms)
        self._timeouts_ms[session] = timeout_ms

    def remove(self, session: int) -> None:
        self._queue.remove(session)
        self._timeouts_ms.pop(session, None)

    def on_stall(self, duration_ms: int, now_ms: int) -> None:
        if duration_ms >= _STALL_STEP_MS:
            duration_ms -= duration_ms % _STALL_STEP_MS
            while self._stalls and self._stalls[-1][0] <= duration_ms:
                self._stalls.pop()
            self._stalls.append((duration_ms, now_ms))

    def pop_expired(self, now_ms: int) -> int | None:
        while (session := self._queue.pop_ended(now_ms)) is not None:
            timeout_ms = self._timeouts_ms.pop(session)
            stalled_ms = next(
                (end for duration, end in reversed(self._stalls) if 3 * duration >= timeout_ms), None
            )
            if stalled_ms is None or stalled_ms + timeout_ms + grace_ms(timeout_ms) <= now_ms:
                return session
            self.touch(session, timeout_ms, stalled_ms)
        return None
