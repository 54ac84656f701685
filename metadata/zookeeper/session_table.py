"""Sessions and their expiry; the caller passes the time (pure).

Only the server expires sessions. Expiry times are rounded up to the next tick, and all sessions of a tick expire
together (SessionTrackerImpl, ExpiryQueue). Each message of the client extends its session. The journal has the
sessions, but not their expiry times: after a restart each session has its whole timeout again, since its client could
not send heartbeats.
"""

from typing import Final

import attrs


@attrs.define
class Session:
    id: int
    timeout_ms: int
    password: bytes
    """Required to resume the session on another connection."""
    ends_ms: int
    """Expiry time; 0: not set yet."""


class SessionTable:
    """All live sessions."""

    def __init__(self, tick_ms: int) -> None:
        self.tick_ms: Final = tick_ms
        self.sessions: Final[dict[int, Session]] = {}
        self._buckets: Final[dict[int, dict[int, None]]] = {}

    def granted_timeout_ms(self, requested_ms: int) -> int:
        """Between 2 and 20 ticks, as in ZooKeeper."""
        return min(max(requested_ms, 2 * self.tick_ms), 20 * self.tick_ms)

    def add(self, session: int, timeout_ms: int, password: bytes, now_ms: int) -> None:
        self.sessions[session] = Session(session, timeout_ms, password, 0)
        self.touch(session, now_ms)

    def touch(self, session: int, now_ms: int) -> None:
        """Extends the session after a message of its client."""
        found = self.sessions.get(session)
        if found is None:
            return
        ends_ms = (now_ms + found.timeout_ms) // self.tick_ms * self.tick_ms + self.tick_ms
        if ends_ms == found.ends_ms:
            return
        self._leave_bucket(found)
        found.ends_ms = ends_ms
        self._buckets.setdefault(ends_ms, {})[session] = None

    def remove(self, session: int) -> None:
        found = self.sessions.pop(session, None)
        if found is not None:
            self._leave_bucket(found)

    def ended(self, now_ms: int) -> list[int]:
        """Expired sessions, in order of expiry. They stay until `remove`."""
        return [
            session
            for ends_ms in sorted(self._buckets)
            if ends_ms <= now_ms
            for session in self._buckets[ends_ms]
        ]

    def next_ended(self, now_ms: int) -> int | None:
        """The first of `ended`."""
        ends_ms = self.next_end_ms()
        return None if ends_ms is None or ends_ms > now_ms else next(iter(self._buckets[ends_ms]))

    def next_end_ms(self) -> int | None:
        return min(self._buckets, default=None)

    def _leave_bucket(self, session: Session) -> None:
        bucket = self._buckets.get(session.ends_ms)
        if bucket is not None:
            bucket.pop(session.id, None)
            if not bucket:
                del self._buckets[session.ends_ms]
