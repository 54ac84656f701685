"""Decides when the leader expires a ZooKeeper session: after its timeout and a grace, or later after a stall (pure).

This is the leader's side of `leases.py`. A leader that was paused, or whose commits were late, has kept clients from
renewing and reconnecting. That is a *stall*. After a stall of a third of its timeout, a session gets a whole timeout
again, as it does under a new leader. Constant stalls or elections therefore keep dead sessions alive, which is the safe
side. A long queue of writes is no stall, because touches and handshakes overtake it.
"""

from typing import Final, NamedTuple

from quorate.ensemble.leases import grace_ms
from quorate.zookeeper.sessions import ExpiryQueue

_STALL_STEP_MS: Final = 50
"""Stalls are rounded down to a multiple of this, which bounds how many different ones are remembered."""


class _Stall(NamedTuple):
    duration_ms: int
    ended_ms: int


class SessionExpiry:
    """Tracks when each session expires, and extends sessions after a leader stall."""

    def __init__(self) -> None:
        self._queue: Final = ExpiryQueue()
        self._timeouts_ms: Final[dict[int, int]] = {}
        self._stalls: Final[list[_Stall]] = []
        """Past stalls, from the oldest and longest to the newest and shortest."""

    @property
    def due_ms(self) -> int | None:
        """The earliest time at which a session can expire."""
        return self._queue.next_ms()

    def touch(self, session: int, timeout_ms: int, heard_ms: int) -> None:
        """Extends a session from the time at which its client was heard.

        Safety rule: this never shortens a session. Its client may have reconnected with a shorter timeout, while
        another member still holds a lease for the former one.
        """
        ends_ms = _ends_ms(timeout_ms, heard_ms)
        if session not in self._timeouts_ms or ends_ms > self._queue.ends_ms(session):
            self._queue.set(session, ends_ms)
        self._timeouts_ms[session] = timeout_ms

    def remove(self, session: int) -> None:
        self._queue.remove(session)
        self._timeouts_ms.pop(session, None)

    def on_stall(self, duration_ms: int, now_ms: int) -> None:
        """Records that the leader has been unable to serve for the last `duration_ms`."""
        if duration_ms < _STALL_STEP_MS:
            return
        duration_ms -= duration_ms % _STALL_STEP_MS
        while self._stalls and self._stalls[-1].duration_ms <= duration_ms:
            self._stalls.pop()
        self._stalls.append(_Stall(duration_ms, now_ms))

    def pop_expired(self, now_ms: int) -> int | None:
        """Removes and returns a session that must expire now, if there is one."""
        while (session := self._queue.pop_due(now_ms)) is not None:
            timeout_ms = self._timeouts_ms.pop(session)
            stall = self._last_stall_for(timeout_ms)
            if stall is None or _ends_ms(timeout_ms, stall.ended_ms) <= now_ms:
                return session
            self.touch(session, timeout_ms, stall.ended_ms)
        return None

    def _last_stall_for(self, timeout_ms: int) -> _Stall | None:
        """Returns the latest stall that has lasted a third of this timeout."""
        for stall in reversed(self._stalls):
            if 3 * stall.duration_ms >= timeout_ms:
                return stall
        return None


def _ends_ms(timeout_ms: int, heard_ms: int) -> int:
    return heard_ms + timeout_ms + grace_ms(timeout_ms)
