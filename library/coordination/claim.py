"""One attempt on a lock: it queues, proves again and again that it holds the lock, and leaves (shell).

A *proof* is the time at which a request was sent that a majority has confirmed. The session was alive then, so it
cannot expire for a while. With a session timeout of T, a check is sent every T/12. If it waits T/8 longer than the one
before, the client moves to another server.

The create of the znode is the first proof. So a short wait in the queue needs no check before the lock is used.
"""

import math
from typing import Final

import trio

from quorate.library.coordination.lock_check import PlaceGone
from quorate.library.coordination.session import SILENCE_SHARE, Session
from quorate.metadata.zookeeper.lock_queue import Contender, Place
from quorate.metadata.zookeeper.znodes import ZooKeeperError

CHECK_SHARE: Final = 1 / 12
"""The time from one check to the next, as a share of the session timeout."""


class Claim:
    """One task at a time uses it."""

    def __init__(self, session: Session, path: str, name: str) -> None:
        self._session: Final = session
        self._contender: Final = Contender(session.alarms, path, name.encode(errors="replace"))
        self._proof = -math.inf
        """The newest proof, on the session's clock."""
        self._took_s = 0.0
        """How long the latest check has waited."""

    @property
    def behind(self) -> str | None:
        """The holder's znode, while this claim waits. None: its latest look at the queue got no response."""
        return self._contender.behind

    async def become_first(self, deadline: float) -> Place | None:
        """Waits in the queue. None: the deadline has passed, and a last look at the queue, too, was in vain.

        Raises:
            ZooKeeperError: the ensemble refused.
        """
        with trio.move_on_at(deadline + self._session.patience_s):
            while True:
                is_last = trio.current_time() >= deadline
                place = await self._session.retrying(self._look)
                if place is not None or is_last:
                    return place
                with trio.move_on_at(deadline):
                    await self._contender.alarm.rung.wait()
        return None

    async def _look(self) -> Place | None:
        await self._session.ensure_chroot()
        began = self._session.clock()
        former_place = self._contender.place
        try:
            return await self._contender.look()
        finally:
            if self._contender.place is not former_place:
                self._proof = began

    async def first_proof(self, place: Place) -> float:
        """Returns a proof with which the lock may be used. Raises as `next_proof`."""
        if self._until_next_check_s() <= 0:
            await self._check_until_confirmed(place, is_urgent=True)
        return self._proof

    async def next_proof(self, place: Place) -> float:
        """Waits until the next check is due, or the connection changes, and then until a check succeeds.

        Raises:
            PlaceGone: the lock is lost.
        """
        alarm = self._session.alarms.new()
        with trio.move_on_after(max(0.0, self._until_next_check_s())):
            await alarm.rung.wait()
        await self._check_until_confirmed(place, is_urgent=False)
        return self._proof

    def _until_next_check_s(self) -> float:
        return self._proof + CHECK_SHARE * self._session.timeout_s - self._session.clock()

    async def _check_until_confirmed(self, place: Place, *, is_urgent: bool) -> None:
        while not await self._check(place, is_urgent=is_urgent):
            is_urgent = False  # the write may wait behind other clients' data
            try:
                await self._session.until_worth_retrying()
            except ZooKeeperError:
                raise PlaceGone("a server has refused the login") from None

    async def _check(self, place: Place, *, is_urgent: bool) -> bool:
        """Returns whether there is a new proof."""
        session = self._session
        usual_silence_s = SILENCE_SHARE * session.timeout_s
        sent = session.clock()
        try:
            with session.zookeeper.leaving_silent_server(usual_silence_s + self._took_s):
                await session.lock_check.run(place, is_urgent=is_urgent)
        except ZooKeeperError:
            waited_s = min(session.clock() - sent, usual_silence_s)
            self._took_s = max(self._took_s, waited_s)  # all servers may be slow
            return False
        # A pause of this process is no reason to wait longer for a server.
        self._took_s = min(session.clock() - sent, session.timeout_s / 2)
        self._proof = sent
        return True

    async def leave(self) -> None:
        """Deletes its znode, however long that takes. Raises: ZooKeeperError: the ensemble refused."""
        await self._session.retrying(self._contender.leave)
