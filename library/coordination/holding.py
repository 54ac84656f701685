"""The part of a `Coordinator` that runs in its thread: it takes locks, keeps them, and releases them (shell)."""

import contextlib
import math
from collections.abc import AsyncIterator, Iterator
from typing import Final, NamedTuple

import trio

from quorate.library.coordination import deadline as deadlines
from quorate.library.coordination.claim import Claim
from quorate.library.coordination.deadline import Deadline
from quorate.library.coordination.proofs import PlaceGone, Proofs
from quorate.library.coordination.session import SILENCE_SHARE, Session
from quorate.library.errors import (
    LockTimeout,
    Rejected,
    Unreachable,
    public_error,
)
from quorate.library.pending import Pending
from quorate.library.settings import log
from quorate.metadata.network.background import background_tasks
from quorate.metadata.zookeeper.client.session import CannotConnect, connected
from quorate.metadata.zookeeper.interface import ConnectSettings
from quorate.metadata.zookeeper.lock_queue import Place
from quorate.metadata.zookeeper.znodes import ErrorCode, ZooKeeperError

RELEASED: Final = "it was released"
_LOOK_EVERY_S: Final = 0.1
"""Timers stand still while the machine is suspended, so the deadlines' clock is read this often."""
_REMEDIES: Final = {
    ErrorCode.NO_AUTH: "log in as a user who may create, read and delete znodes there",
    ErrorCode.AUTH_FAILED: "check user, password and mechanism, and make a new Coordinator",
    ErrorCode.NO_CHILDREN_FOR_EPHEMERALS: "choose a path that is not an ephemeral znode, or below one",
    ErrorCode.QUOTA_EXCEEDED: "free disk space or memory on the ensemble's members",
}


class Held(NamedTuple):
    """A lock that was acquired."""

    place: Place
    deadline: Deadline


class Holder:
    """Holds all locks of one session."""

    def __init__(self, session: Session) -> None:
        self.session: Final = session
        self._deadlines: Final[set[Deadline]] = set()
        self._proofs: Final = Proofs(session)
        self.claims = 0
        """So many attempts may have a znode."""

    async def watch_deadlines(self) -> None:
        """Ends each deadline when it passes, which tells its holder. Runs until it is cancelled."""
        while True:
            remaining = [deadline.remaining_s() for deadline in self._deadlines]
            await trio.sleep(min([_LOOK_EVERY_S, *filter(None, remaining)]))

    async def contend(self, attempt: "Attempt") -> None:
        """Acquires the lock, keeps it until it is not wanted, and leaves the queue whatever has happened."""
        claim = Claim(self._proofs, attempt.path, attempt.name)
        self.claims += 1
        failure: Exception | None = None
        with attempt.wanted:
            try:
                held = await self._acquire(claim, attempt)
            except Exception as error:  # noqa: BLE001  the caller gets it, after its znode is gone
                failure = error
            else:
                attempt.acquired.set_result(held)
                await self._keep(claim, held)
        async with trio.open_nursery() as nursery:
            has_left = trio.Event()
            nursery.start_soon(_leave, claim, attempt.path, has_left)
            with trio.move_on_after(SILENCE_SHARE * self.session.timeout_s):
                await has_left.wait()
            attempt.finish(failure)
        self.claims -= 1

    async def _acquire(self, claim: Claim, attempt: "Attempt") -> Held:
        give_up_at = trio.current_time() + attempt.timeout_s
        with trio.move_on_at(give_up_at + self.session.patience_s), rejections(attempt.path):
            while (place := await claim.become_first(give_up_at)) is not None:
                with contextlib.suppress(PlaceGone):
                    return Held(place, await self._first_deadline(claim, place))
                await self.session.until_worth_retrying()
        what = f"The lock {attempt.path} was not acquired within {attempt.timeout_s:g} s."
        if claim.behind is None:
            raise Unreachable(what, why="the ensemble did not respond")
        raise LockTimeout(what, why=f"{claim.behind} holds it")

    async def _first_deadline(self, claim: Claim, place: Place) -> Deadline:
        """A slow check may be outdated when it succeeds. Raises: PlaceGone."""
        proof = await claim.first_proof(place)
        while self._lasts_until(proof) <= self.session.clock():
            proof = await claim.next_proof(place)
        return Deadline(self.session.clock, self._lasts_until(proof))

    async def _keep(self, claim: Claim, held: Held) -> None:
        """Runs until it is cancelled. After a missed deadline the znode stays, because the holder may still work."""
        self._deadlines.add(held.deadline)
        try:
            while True:
                held.deadline.move_to(self._lasts_until(await claim.next_proof(held.place)))
        except PlaceGone as gone:
            held.deadline.end(str(gone))
            await trio.sleep_forever()
        finally:
            held.deadline.end(RELEASED)  # before the znode is deleted, or the session is closed
            self._deadlines.discard(held.deadline)

    def _lasts_until(self, proof: float) -> float:
        return proof + deadlines.SHARE * self.session.timeout_s


class Attempt:
    """What a caller and `Holder.contend` share. The caller waits for the results."""

    def __init__(self, path: str, name: str, timeout_s: float = math.inf) -> None:
        self.path: Final = path
        self.name: Final = name
        self.timeout_s: Final = timeout_s
        self.wanted: Final = trio.CancelScope()
        """Cancelling it releases the lock, or ends the wait."""
        self.acquired: Final[Pending[Held]] = Pending()
        self.released: Final[Pending[None]] = Pending()
        """The znode is deleted, or the ensemble is slow and the deletion goes on in the background."""

    def finish(self, failure: BaseException | None) -> None:
        """Ends the caller's waits. `failure` is the reason why the lock was not acquired."""
        if failure is not None:
            self.acquired.set_exception(failure)
        self.released.set_result(None)


async def _leave(claim: Claim, path: str, has_left: trio.Event) -> None:
    try:
        await claim.leave()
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
    except ZooKeeperError as error:
        what = f"The ensemble refused a request for {path}."
        raise Rejected(what, why=str(error), remedy=_REMEDIES.get(error.code)) from None


@contextlib.asynccontextmanager
async def open_holder(settings: ConnectSettings) -> AsyncIterator[Holder]:
    """Raises: Unreachable, Rejected, InvalidArgument: there is no session."""
    async with contextlib.AsyncExitStack() as stack:
        try:
            zookeeper = await stack.enter_async_context(connected(settings))
        except CannotConnect as error:
            raise public_error(error) from None
        holder = Holder(Session(zookeeper, settings.connect_timeout_ms / 1000))
        try:
            async with background_tasks() as tasks:
                tasks.start_soon(holder.watch_deadlines)
                yield holder
        finally:
            if holder.claims:
                with trio.CancelScope(shield=True):
                    await holder.session.prepare_closing()
