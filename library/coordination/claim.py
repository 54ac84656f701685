"""One attempt on a lock: it queues, gets one proof after another that it holds the lock, and leaves (shell).

With a session timeout of T, it asks for a proof (`proofs.py`) every T/12. The create of its znode is the first one. So
a short wait in the queue needs no check before the lock is used.
"""

import math
from typing import Final

import trio

from quorate.library.coordination.proofs import Proofs, gone
from quorate.metadata.zookeeper.lock_queue import Contender, Place
from quorate.metadata.zookeeper.znodes import ErrorCode, ZooKeeperError

_CHECK_SHARE: Final = 1 / 12
"""The time from one check to the next, as a share of the session timeout."""


class Claim:
    """One task at a time uses it."""

    def __init__(self, proofs: Proofs, path: str, name: str) -> None:
        session = proofs.session
        self._session: Final = session
        self._proofs: Final = proofs
        self._contender: Final = Contender(
            session.alarms, path, name.encode(errors="replace"), ensure_root=session.zookeeper.ensure_chroot
        )
        self._proof = -math.inf
        """The newest proof, on the session's clock."""
        self._is_long = False
        """Whether it has held the lock through a check. Only then is a watch on its znode worth a request."""
        self._is_watching = False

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
        began = self._session.clock()
        former_place = self._contender.place
        try:
            return await self._contender.look()
        finally:
            if self._contender.place is not former_place:
                self._proof = began if self._proofs.trusts_write(began) else -math.inf

    async def first_proof(self, place: Place) -> float:
        """Returns a proof with which the lock may be used. Raises as `next_proof`."""
        outdated = self._session.clock() - _CHECK_SHARE * self._session.timeout_s
        if self._proof <= outdated:
            self._proof = await self._proofs.after(place, outdated, is_urgent=True)
        return self._proof

    async def next_proof(self, place: Place) -> float:
        """Waits until the next check is due, or its znode or the connection changes, and then until a check succeeds.

        Raises:
            PlaceGone: the lock is lost.
        """
        if not self._is_watching:
            self._contender.alarm = self._session.alarms.new()
        due_in_s = self._proof + _CHECK_SHARE * self._session.timeout_s - self._session.clock()
        with trio.move_on_after(max(0.0, due_in_s)):
            if self._is_long and not self._is_watching:
                await self._watch(place)
            await self._contender.alarm.rung.wait()
            self._is_watching = False
            await self._watch(place)
        self._proof = await self._proofs.after(place, self._proof)
        self._is_long = True
        return self._proof

    async def _watch(self, place: Place) -> None:
        """Another lock's check does not look at this znode, so a watch must tell of its deletion. Raises: PlaceGone."""
        self._contender.alarm = self._session.alarms.new()
        try:
            if not await self._contender.watch_place():
                raise ZooKeeperError(ErrorCode.NO_NODE, place.znode)
        except ZooKeeperError as error:
            if not error.outcome_unknown:
                raise gone(place, error) from None
        else:
            self._is_watching = True

    async def leave(self) -> None:
        """Deletes its znode, however long that takes. Raises: ZooKeeperError: the ensemble refused."""
        await self._session.retrying(self._contender.leave)
