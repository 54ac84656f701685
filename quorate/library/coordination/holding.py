"""Implements the background thread's side of `Coordinator`, the ZooKeeper lock client. It connects, runs a task for
each attempt that acquires, holds and releases a lock, and waits for the lock holders before it disconnects (shell).
"""

import contextlib
import math
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Final

import trio

from quorate.library.coordination.attempts import Attempt, HeldLock
from quorate.library.coordination.claim import Claim
from quorate.library.coordination.deadline import Deadline
from quorate.library.coordination.keeper import Keeper, locks_text
from quorate.library.coordination.outages import report_outages
from quorate.library.coordination.proofs import Proofs, QueueEntryGone
from quorate.library.coordination.session import SILENCE_SHARE, Session, TokensWentBack
from quorate.library.errors import (
    Closed,
    LockTimeout,
    Rejected,
    Unreachable,
    public_error,
)
from quorate.library.pending import Pending
from quorate.library.settings import log
from quorate.network.background import background_tasks
from quorate.zookeeper.client.queue_client import QueueClient
from quorate.zookeeper.client.session import CannotConnect, started
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.lock_queue import QueuePosition
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError

_REMEDIES: Final = {
    ErrorCode.NO_AUTH: "authenticate as a user who may create, read and delete znodes there",
    ErrorCode.AUTH_FAILED: "check user, password and mechanism, and make a new Coordinator",
    ErrorCode.NO_CHILDREN_FOR_EPHEMERALS: "choose a path that is not an ephemeral znode, or below one",
    ErrorCode.QUOTA_EXCEEDED: "free disk space or memory on the ensemble's members",
}


class Holder:
    """Holds all locks of one session."""

    def __init__(self, session: Session, tasks: trio.Nursery) -> None:
        self.session: Final = session
        self._tasks: Final = tasks
        self._proofs: Final = Proofs(session)
        self._keeper: Final = Keeper(self._proofs)
        self._queued: Final[set[Attempt]] = set()
        """The attempts that may have a znode."""
        self._holding: Final[set[Attempt]] = set()
        """The attempts whose holders have not left their blocks."""
        self._attempt_removed = trio.Event()
        """Set when an attempt is removed from `_queued` or `_holding`."""
        self.close_reported: Final[Pending[None]] = Pending()
        """Completes when `close` has warned about the remaining holders, or found none."""
        tasks.start_soon(self._keeper.run)

    async def contend(self, attempt: Attempt) -> None:
        """Starts a task that outlives the thread's jobs, because closing must not release a lock that is in use."""
        self._queued.add(attempt)
        self._tasks.start_soon(self._hold_and_leave, attempt)

    async def close(self, within_s: float) -> None:
        """Waits until the holders have left, and keeps checking their locks. After `within_s` it logs a warning."""
        await self._until(lambda: not self._holding, within_s)
        self._keeper.report_losses()
        if self._holding:
            log.warning(
                "The Coordinator has waited %g s for the program to leave %s. It stays connected until that work ends "
                "or the process exits. Check the tenure more often, or raise close_timeout.",
                within_s,
                locks_text([attempt.path for attempt in self._holding]),
            )
            # Wait until the attempts that hold no lock have left their queues, so that others need not wait for this
            # session to expire.
            await self._until(lambda: self._queued == self._holding, SILENCE_SHARE * self.session.timeout_s)
        self.close_reported.set_result(None)
        await self._until(lambda: not self._holding, math.inf)
        if self._queued:
            await self.session.prepare_closing()

    async def _until(self, is_true: Callable[[], bool], within_s: float) -> None:
        with trio.move_on_after(within_s):
            while not is_true():
                self._attempt_removed = trio.Event()
                await self._attempt_removed.wait()

    def _discard(self, attempts: set[Attempt], attempt: Attempt) -> None:
        attempts.discard(attempt)
        self._attempt_removed.set()

    async def _hold_and_leave(self, attempt: Attempt) -> None:
        """Acquires the lock, keeps it until it is not wanted, and leaves the queue whatever has happened."""
        claim = Claim(self._proofs, attempt.path, attempt.name, container=attempt.container)
        try:
            failure = await self._hold(claim, attempt)
            async with trio.open_nursery() as nursery:
                has_left = trio.Event()
                nursery.start_soon(_leave, claim, attempt.path, has_left)
                with trio.move_on_after(SILENCE_SHARE * self.session.timeout_s):
                    await has_left.wait()
                attempt.finish(failure)
        except BaseException:
            attempt.finish(
                Closed(f"The lock {attempt.path} was not acquired.", why="the connection has ended")
            )
            raise
        self._discard(self._queued, attempt)

    async def _hold(self, claim: Claim, attempt: Attempt) -> Exception | None:
        """Acquires and holds the lock. Returns the error if it was not acquired, to be raised after cleanup."""
        with attempt.wanted:
            try:
                await trio.lowlevel.checkpoint_if_cancelled()
                lock = await self._acquire(claim, attempt)
            except Exception as error:  # noqa: BLE001
                return error
            self._holding.add(attempt)
            attempt.acquired.set_result(lock)
            await self._keeper.keep(claim, lock)
        self._discard(self._holding, attempt)
        return None

    async def _acquire(self, claim: Claim, attempt: Attempt) -> HeldLock:
        give_up_at = trio.current_time() + attempt.timeout_s
        with trio.move_on_at(give_up_at + self.session.patience_s), rejections(attempt.path):
            while (entry := await claim.become_first(give_up_at)) is not None:
                with contextlib.suppress(QueueEntryGone):
                    return HeldLock(entry, await self._first_deadline(claim, entry))
                await self.session.until_worth_retrying()
        what = f"The lock {attempt.path} was not acquired within {attempt.timeout_s:g} s."
        if claim.behind is None:
            raise Unreachable(what, why="the ensemble did not respond")
        raise LockTimeout(what, why=f"{claim.behind} holds it")

    async def _first_deadline(self, claim: Claim, entry: QueuePosition) -> Deadline:
        """Returns a new lock's first deadline. A check that succeeded too late is repeated. Raises `QueueEntryGone`."""
        proof = await claim.first_proof(entry)
        while self._keeper.lasts_until(proof) <= self.session.clock():
            proof = await claim.next_proof(entry)
        return Deadline(self.session.clock, self._keeper.lasts_until(proof))


async def _leave(claim: Claim, path: str, has_left: trio.Event) -> None:
    try:
        await claim.leave()
    except TokensWentBack:
        pass  # its znode is in an ensemble that is gone
    except ZooKeeperError as error:
        log.warning(
            "The lock %s stays taken until the session ends: its znode cannot be deleted: %s", path, error
        )
    has_left.set()


@contextlib.contextmanager
def rejections(path: str) -> Iterator[None]:
    """Turns the ensemble's refusals into `Rejected`."""
    try:
        yield
    except TokensWentBack as error:
        raise Rejected(error.what, why=error.why, remedy=error.remedy) from None
    except ZooKeeperError as error:
        what = f"The ensemble refused a request for {path}."
        raise Rejected(what, why=str(error), remedy=_REMEDIES.get(error.code)) from None


@contextlib.asynccontextmanager
async def open_holder(
    settings: ConnectSettings, close_timeout_s: float, *, waits: bool
) -> AsyncIterator[Holder]:
    """Connects to the ensemble, and yields a `Holder`. Raises `Unreachable`, `Rejected` or `InvalidArgument`."""
    async with contextlib.AsyncExitStack() as stack:
        try:
            zookeeper = await stack.enter_async_context(started(QueueClient(settings, waits=waits)))
        except CannotConnect as error:
            raise public_error(error) from None
        session = Session(zookeeper, settings.connect_timeout_ms / 1000)
        try:
            async with background_tasks() as tasks:
                tasks.start_soon(zookeeper.finish_start)
                tasks.start_soon(report_outages, session, settings.hosts)
                holder = Holder(session, tasks)
                yield holder
                await holder.close(close_timeout_s)
        except Exception:
            zookeeper.keep_session()  # holders may still work
            raise
