"""Renews the client-side deadlines until which a ZooKeeper session's locks may be used, and detects and logs lost
locks (shell).

Each proof (a confirmation that the session is alive) extends all deadlines in one step. With busy threads, every
turn of the event loop waits for the GIL, so one turn per lock would take longer than a proof lasts.
"""

from collections.abc import Sequence
from typing import Final

import trio

from quorate.library.coordination.attempts import HeldLock
from quorate.library.coordination.claim import Claim
from quorate.library.coordination.deadline import PROOF_VALIDITY_SHARE
from quorate.library.coordination.proofs import Proofs, QueueEntryGone, expired
from quorate.library.settings import log
from quorate.zookeeper.paths import parent_of

_CHECK_INTERVAL_S: Final = 0.1
"""How often the deadlines are checked. One long timer would not advance while the machine is suspended."""
_MAX_NAMED: Final = 10


class Keeper:
    """Renews the held locks of one session, and logs those that are lost."""

    def __init__(self, proofs: Proofs) -> None:
        self._proofs: Final = proofs
        self._session: Final = proofs.session
        self._proven: Final[dict[HeldLock, float]] = {}
        """The newest proof of each lock that still has its znode, the oldest lock first."""
        self._has_locks = trio.Event()
        self._unreported: Final[set[HeldLock]] = set()
        """The locks that were still held at the last check for losses."""

    def lasts_until(self, proof: float) -> float:
        return proof + PROOF_VALIDITY_SHARE * self._session.timeout_s

    async def keep(self, claim: Claim, held: HeldLock) -> None:
        """Keeps renewing a lock until cancelled. After a loss the znode stays, because the holder may still be
        working.
        """
        self._proven[held] = claim.proof
        self._unreported.add(held)
        self._has_locks.set()
        try:
            self._drop(held, await claim.until_gone(held.place))
            await trio.sleep_forever()
        finally:
            held.deadline.release()  # before the znode is deleted, or the session is closed
            self._proven.pop(held, None)

    async def run(self) -> None:
        """Renews the deadlines, and ends each when it passes. Runs until it is cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_renewing)
            while True:
                remaining = [lock.deadline.remaining_s() for lock in self._unreported]
                if not all(remaining):
                    self.report_losses()
                await trio.sleep(min([_CHECK_INTERVAL_S, *filter(None, remaining)]))

    def report_losses(self) -> None:
        """Logs the newly lost locks, in one line per reason. One line per lock would stall the loop."""
        lost: dict[str, list[str]] = {}
        for lock in list(self._unreported):
            why = lock.deadline.why_ended()
            if why is not None:
                self._unreported.remove(lock)
                if lock.deadline.is_lost:
                    lost.setdefault(why, []).append(parent_of(lock.place.znode))
        for why, paths in lost.items():
            log.warning("This process has lost %s: %s.", locks_text(paths), why)

    async def _keep_renewing(self) -> None:
        while True:
            while not self._proven:
                self._has_locks = trio.Event()
                await self._has_locks.wait()
            await self._proofs.until_due(min(self._proven.values()))
            if self._proven:
                await self._renew()

    async def _renew(self) -> None:
        oldest = next(iter(self._proven))
        try:
            await self._proofs.renew(oldest.place, self._proven[oldest])
        except QueueEntryGone as gone:
            self._drop(oldest, gone)
        newest = self._proofs.newest
        until = self.lasts_until(newest.sent)
        current_session_id = self._session.zookeeper.session_id
        for lock, proof in list(self._proven.items()):
            if current_session_id not in (0, lock.place.session):
                self._drop(lock, expired())
            elif lock.place.session == newest.session and newest.sent > proof:
                self._proven[lock] = newest.sent
                lock.deadline.move_to(until)

    def _drop(self, lock: HeldLock, gone: QueueEntryGone) -> None:
        lock.deadline.end(str(gone))
        self._proven.pop(lock, None)


def locks_text(paths: Sequence[str]) -> str:
    """Names the locks in a line of bounded length."""
    if len(paths) == 1:
        return f"the lock {paths[0]}"
    more = f" and {len(paths) - _MAX_NAMED} more" if len(paths) > _MAX_NAMED else ""
    return f"the locks {', '.join(sorted(paths)[:_MAX_NAMED])}{more}"
