"""Opens, resumes, extends and closes ZooKeeper sessions on the leader, including uncommitted changes (pure).

A session has one connection at a time. Its *attachment* is the zxid of the record that opened or last resumed it, and
every touch and write names it. So the leader recognises what a former connection has sent.
"""

import hmac
import random
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from quorate.ensemble.expiry import SessionExpiry
from quorate.ensemble.forward import Handshake, Touch, Writes
from quorate.zookeeper.messages import PASSWORD_BYTES
from quorate.zookeeper.sessions import Session

SESSION_ID_BITS: Final = 55
"""The highest byte stays 0, because ZooKeeper marks containers and TTL nodes there."""


class _NewEphemeral(NamedTuple):
    zxid: int
    path: str


@attrs.define
class LiveSession:
    """The leader's state of one session, including uncommitted changes."""

    timeout_ms: int
    password: bytes = attrs.field(repr=False)
    """The session's password. An imported or recovered session has an empty one, and cannot be resumed."""
    attachment: int
    queued_number: int = 0
    """The leader has queued the attachment's writes up to this number."""
    _new_ephemerals: deque[_NewEphemeral] | None = None
    """The ephemerals that the tree may not have yet. Most sessions have none, so the queue is created on demand."""

    def add_ephemeral(self, path: str, zxid: int, applied_zxid: int) -> None:
        """Notes a znode that the record with this zxid will create, and forgets those that the tree has."""
        if self._new_ephemerals is None:
            self._new_ephemerals = deque()
        while self._new_ephemerals and self._new_ephemerals[0].zxid <= applied_zxid:
            self._new_ephemerals.popleft()
        self._new_ephemerals.append(_NewEphemeral(zxid, path))

    def new_ephemerals(self) -> list[str]:
        return [ephemeral.path for ephemeral in self._new_ephemerals or ()]


class LiveSessions:
    """Opens, resumes, extends and closes sessions on the leader."""

    def __init__(self, committed: Mapping[int, Session]) -> None:
        """`committed` has the sessions of the applied records, now and later. None expires before `begin_timeouts`."""
        self.expiry: Final = SessionExpiry()
        self._committed = committed
        self._by_id: dict[int, LiveSession] = {}
        for session_id, session in committed.items():
            self._by_id[session_id] = LiveSession(
                session.timeout_ms, session.password, session.attachment, queued_number=session.number
            )

    def begin_timeouts(self, now_ms: int) -> None:
        """Lets each session expire if its client stays silent from now on.

        Safety rule: a new leader gives every session a whole timeout. It does not know which leases its predecessor
        has confirmed, but none of them counts from a later time than now.
        """
        for session_id, session in self._by_id.items():
            self.expiry.touch(session_id, session.timeout_ms, now_ms)

    def __len__(self) -> int:
        return len(self._by_id)

    def __getitem__(self, session_id: int) -> LiveSession:
        return self._by_id[session_id]

    # ---- handshakes ----------------------------------------------------------------------------------

    def may_resume(self, handshake: Handshake) -> bool:
        """Tells whether the handshake names a live session, and has its password."""
        session = self._by_id.get(handshake.session)
        if session is None or not session.password:
            return False
        return hmac.compare_digest(session.password, handshake.password)

    def on_handshake_arrived(self, handshake: Handshake, now_ms: int) -> None:
        """Extends the session at once: its client lives, however long the handshake has to wait for its record."""
        if self.may_resume(handshake):
            self.expiry.touch(handshake.session, self._by_id[handshake.session].timeout_ms, now_ms)

    def open(self, timeout_ms: int, rng: random.Random) -> int:
        """Makes a session, which `attach` must then give its connection. Returns its id."""
        session_id = 0
        # A session that is being closed is no longer live, but its id is still in use.
        while session_id == 0 or session_id in self._by_id or session_id in self._committed:
            session_id = rng.getrandbits(SESSION_ID_BITS)
        self._by_id[session_id] = LiveSession(timeout_ms, rng.randbytes(PASSWORD_BYTES), attachment=0)
        return session_id

    def attach(self, session_id: int, attachment: int, timeout_ms: int, now_ms: int) -> None:
        """Gives the session to a new connection, whose writes count from 1."""
        session = self._by_id[session_id]
        session.attachment = attachment
        session.timeout_ms = timeout_ms
        session.queued_number = 0
        self.expiry.touch(session_id, timeout_ms, now_ms)

    def close(self, session_id: int) -> LiveSession:
        self.expiry.remove(session_id)
        return self._by_id.pop(session_id)

    # ---- touches and writes --------------------------------------------------------------------------

    def attached(self, session_id: int, attachment: int) -> LiveSession | None:
        """Returns the session, unless it has ended or has another connection since.

        Safety rule: nothing of a former attachment counts. Its delayed write would otherwise overwrite those that the
        client has sent since.
        """
        session = self._by_id.get(session_id)
        if session is None or session.attachment != attachment:
            return None
        return session

    def touch(self, touches: Sequence[Touch], now_ms: int) -> list[int]:
        """Extends these sessions, and returns the ids of those that it cannot extend."""
        refused = []
        for touch in touches:
            session = self.attached(touch.session, touch.attachment)
            if session is None:
                refused.append(touch.session)
            else:
                self.expiry.touch(touch.session, session.timeout_ms, heard_ms=now_ms - touch.age_ms)
        return refused

    def claim_number(self, writes: Writes, number: int) -> bool:
        """Counts the write as queued and returns True, if it is the next one of its connection."""
        session = self.attached(writes.session, writes.attachment)
        if session is None or not _is_next(session, number):
            return False
        session.queued_number = number
        return True


def _is_next(session: LiveSession, number: int) -> bool:
    """Tells whether this is the session's next write.

    A lower number is a retry, and a higher one would leave a gap.
    """
    return number == session.queued_number + 1
