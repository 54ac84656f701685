"""Repeatedly confirms that a ZooKeeper session is alive, once for all of its locks (shell).

A *proof* is the time at which a request was sent that a majority has confirmed. The session was alive then, so it
cannot expire for a while. A plain read proves nothing, because Apache's server answers it while it is cut off. A write
does. Where a member confirms the session (`lease_probe`), no write is needed, so a check passes other clients' uploads.

With a session timeout of T, a server that is silent for T/8 longer than the last check took is left for another.
"""

import math
from typing import Final, NamedTuple

import trio

from quorate.library.coordination.session import SILENCE_SHARE, Session, is_transient
from quorate.zookeeper.lock_queue import QueuePosition, current_session
from quorate.zookeeper.znodes import ANY_VERSION, Check, ErrorCode, SessionState, ZooKeeperError

CHECK_SHARE: Final = 1 / 12
"""The time from one check to the next, as a share of the session timeout."""
_WATCHES_AT_ONCE: Final = 2
"""A new connection needs a watch for each lock, and a check must not queue behind them."""
_REPORT_SHARE: Final = 1 / 4
"""Apache's followers report their clients to the leader every half tick, which is up to this share of T."""


class QueueEntryGone(Exception):
    """Raised when the contender's znode is no longer in the lock's queue. The message says why."""


def gone(entry: QueuePosition, error: ZooKeeperError) -> QueueEntryGone:
    """Returns the error for a rejected request for the contender's own znode."""
    if error.code is ErrorCode.NO_NODE:
        return QueueEntryGone(f"{entry.znode} is gone: it was deleted, or the session has expired")
    return QueueEntryGone(f"the check of its znode failed: {error}")


def expired() -> QueueEntryGone:
    return QueueEntryGone("the session that created the znode has expired")


class Proof(NamedTuple):
    """A session id, and the send time of a request that confirmed that the session was alive."""

    session: int
    sent: float


class Proofs:
    """Shares session checks among locks: one holder at a time sends a check, and the others use its result."""

    def __init__(self, session: Session) -> None:
        self.session: Final = session
        self._zookeeper: Final = session.zookeeper
        self.watch_turns: Final = trio.CapacityLimiter(_WATCHES_AT_ONCE)
        self.renewed = trio.Event()
        """The event that the next successful `renew` sets."""
        self._checked: trio.Event | None = None
        """The end of the check that is under way."""
        self.newest = Proof(session=0, sent=-math.inf)
        self._took_s = 0.0
        """How long the latest check has waited."""
        self._may_support_probe = True
        """Whether the current server may support the lease probe. One that does not is asked only once."""
        session.zookeeper.on_state(self._on_state)

    async def until_due(self, proof: float) -> None:
        """Waits until the check after this proof is due, or the connection changes."""
        alarm = self.session.alarms.new()
        due_in_s = proof + CHECK_SHARE * self.session.timeout_s - self.session.clock()
        with trio.move_on_after(max(0.0, due_in_s)):
            await alarm.rung.wait()

    async def renew(self, entry: QueuePosition, proof: float) -> float:
        """Returns the next proof of a lock that is held. Raises as `after`."""
        proof = await self.after(entry, proof)
        self.renewed.set()
        self.renewed = trio.Event()
        return proof

    async def after(self, entry: QueuePosition, time: float, *, is_urgent: bool = False) -> float:
        """Returns a proof for the session of `entry` that is newer than `time`, however long that takes.

        An urgent check is first tried as a write: a member keeps a probe waiting, so that many travel together.

        Raises:
            QueueEntryGone: the lock is lost.
        """
        while self.newest.session != entry.session or self.newest.sent <= time:
            if self._checked is not None:
                await self._checked.wait()
                continue
            checked = self._checked = trio.Event()
            try:
                while not await self._check(entry, is_urgent=is_urgent):
                    await self.session.until_worth_retrying()
                    is_urgent = False  # the write may wait behind other clients' data
            except ZooKeeperError as error:
                raise gone(entry, error) from None
            finally:
                self._checked = None
                checked.set()
        return self.newest.sent

    def trusts_write(self, sent: float) -> bool:
        """Tells whether a confirmed write is a proof.

        A write does not extend a session on Apache's leader; only a follower's next report does. If this process was
        paused just before, the session may therefore expire a moment after the write.
        """
        return self._zookeeper.silence_ended_s < sent - _REPORT_SHARE * self.session.timeout_s

    async def _check(self, entry: QueuePosition, *, is_urgent: bool) -> bool:
        """Returns whether there is a new proof. Raises: ZooKeeperError: the ensemble refused. QueueEntryGone."""
        clock = self.session.clock
        usual_silence_s = SILENCE_SHARE * self.session.timeout_s
        sent = clock()
        try:
            with self._zookeeper.failover_if_unresponsive(usual_silence_s + self._took_s):
                confirmed = await self._confirm(entry, sent, is_urgent=is_urgent)
        except ZooKeeperError as error:
            if not is_transient(error):
                raise
            waited_s = min(clock() - sent, usual_silence_s)
            self._took_s = max(self._took_s, waited_s)  # all servers may be slow
            return False
        if confirmed is None:
            return False
        # A pause of this process is no reason to wait much longer for a server.
        self._took_s = min(clock() - sent, self.session.timeout_s / 2)
        self.newest = Proof(confirmed, sent)
        # kazoo replaces an expired session, and the life of the new one says nothing about the lock.
        if confirmed != entry.session:
            raise expired()
        return True

    async def _confirm(self, entry: QueuePosition, sent: float, *, is_urgent: bool) -> int | None:
        """Returns the id of the session that was confirmed alive, or None if the check must be repeated."""
        zookeeper = self._zookeeper
        if self._may_support_probe and not is_urgent:
            confirmed = await zookeeper.confirm_session()
            if confirmed is not None:
                # A member that lags must not extend the lock, since it would not tell of a deleted znode.
                if await zookeeper.exists(entry.znode) is None:
                    self.newest = Proof(confirmed, sent)  # it holds for the other locks
                    raise ZooKeeperError(ErrorCode.NO_NODE, entry.znode)
                return confirmed
            self._may_support_probe = False
        await zookeeper.multi([Check(entry.znode, ANY_VERSION)])
        if self.trusts_write(sent):
            return current_session(zookeeper)
        if not self._may_support_probe:
            zookeeper.reconnect()  # the leader itself extends a session that is resumed
        return None

    def _on_state(self, _state: SessionState) -> None:
        self._may_support_probe = True
