"""Performs the ZooKeeper requests of one lock attempt, called a claim: it creates its znode in the lock's queue,
waits to be first, repeatedly confirms that it still holds the lock, and deletes the znode (shell).

A proof is a time at which the session is known to have been alive (`proofs.py`). With a session timeout of T, a
claim requests one every T/12. Creating the znode gives the first proof, so a lock can be used after a short wait
without another check.
"""

import math
from typing import Final

import trio

from quorate.library.coordination.proofs import CHECK_SHARE, Proofs, QueueEntryGone, gone
from quorate.library.coordination.session import is_transient
from quorate.zookeeper.lock_queue import Contender, QueuePosition
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError

_QUOTA_RETRY_S: Final = 1.0


class Claim:
    """One contender's entry in a lock's queue, with its newest proof of ownership. Only one task may use it at a
    time.
    """

    def __init__(self, proofs: Proofs, path: str, name: str, *, container: bool = False) -> None:
        session = proofs.session
        self._session: Final = session
        self._proofs: Final = proofs
        self._path: Final = path
        self._contender: Final = Contender(
            session.alarms,
            path,
            name.encode(errors="replace"),
            ensure_root=session.zookeeper.ensure_chroot,
            create_container=session.zookeeper.create_container if container else None,
        )
        self.proof = -math.inf
        """The newest proof, on the session's clock."""

    @property
    def behind(self) -> str | None:
        """The holder's znode while this claim waits, or None if the last read of the queue got no response."""
        return self._contender.behind

    async def become_first(self, deadline: float) -> QueuePosition | None:
        """Waits until this claim is first in the queue. Returns None if it is still not first after the deadline.

        Raises:
            ZooKeeperError: the ensemble refused.
        """
        with trio.move_on_at(deadline + self._session.patience_s):
            while True:
                is_last = trio.current_time() >= deadline
                entry = await self._read_queue_with_retries(waits_for_room=deadline == math.inf)
                if entry is not None or is_last:
                    return entry
                with trio.move_on_at(deadline):
                    await self._contender.alarm.rung.wait()
        return None

    async def _read_queue_with_retries(self, *, waits_for_room: bool) -> QueuePosition | None:
        while True:
            try:
                return await self._session.retrying(self._read_queue)
            except ZooKeeperError as error:
                if error.code is not ErrorCode.QUOTA_EXCEEDED or not waits_for_room:
                    raise
            self._session.warn(
                "The wait for %s continues, but the ensemble has no room for its znode or watch (QUOTA_EXCEEDED). "
                "Free disk space or memory on the members, or raise the quota.",
                self._path,
            )
            await trio.sleep(_QUOTA_RETRY_S)

    async def _read_queue(self) -> QueuePosition | None:
        began = self._session.clock()
        former_entry = self._contender.place
        try:
            return await self._contender.look()
        finally:
            if self._contender.place is not former_entry:
                self.proof = began if self._proofs.trusts_write(began) else -math.inf

    async def first_proof(self, entry: QueuePosition) -> float:
        """Returns a proof that is recent enough to start using the lock. Raises the same errors as `next_proof`."""
        outdated = self._session.clock() - CHECK_SHARE * self._session.timeout_s
        if self.proof <= outdated:
            self.proof = await self._proofs.after(entry, outdated, is_urgent=True)
        return self.proof

    async def next_proof(self, entry: QueuePosition) -> float:
        """Waits until the next check is due, and then until one succeeds. Raises: QueueEntryGone: the lock is lost."""
        await self._proofs.until_due(self.proof)
        self.proof = await self._proofs.renew(entry, self.proof)
        return self.proof

    async def until_gone(self, entry: QueuePosition) -> QueueEntryGone:
        """Waits until the znode is gone, and returns why. Session checks by other locks do not cover this znode."""
        await self._proofs.renewed.wait()  # a shorter tenure is not worth the request
        try:
            while await self._watch():
                await self._contender.alarm.rung.wait()
        except ZooKeeperError as error:
            return gone(entry, error)
        return gone(entry, ZooKeeperError(ErrorCode.NO_NODE, entry.znode))

    async def _watch(self) -> bool:
        """Returns False if the znode is missing. Raises: ZooKeeperError: the ensemble refused."""
        async with self._proofs.watch_turns:
            while True:
                self._contender.alarm = self._session.alarms.new()
                try:
                    return await self._contender.watch_own_znode()
                except ZooKeeperError as error:
                    if error.code is ErrorCode.QUOTA_EXCEEDED:
                        # The server has no room for a watch, so the claim polls.
                        await trio.sleep(_QUOTA_RETRY_S)
                        self._contender.alarm.ring()
                        return True
                    if not is_transient(error):
                        raise
                await self._session.until_worth_retrying()

    async def leave(self) -> None:
        """Deletes its znode, however long that takes. Raises: ZooKeeperError: the ensemble refused."""
        await self._session.retrying(self._contender.leave)
