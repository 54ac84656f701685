"""Implements the application's side of acquiring, holding and releasing a ZooKeeper lock (shell).

`Ticket` is one attempt: it waits for the lock, guards the `with` block and its shielded work, raises `LockLost`,
and releases the lock. `Candidate` makes another attempt if the lock was lost before the caller could use it.
`holding.py` has the background thread's side.
"""

import asyncio
import contextlib
import contextvars
import math
import os
import socket
import sys
import weakref
from collections.abc import AsyncIterator, Awaitable, Coroutine, Iterator
from typing import Final, NamedTuple

import attrs

from quorate.library.callers import (
    cancelled_at,
    checkpoint,
    current_caller,
    run_to_end,
    shielded,
    until_done_shielded,
)
from quorate.library.coordination.attempts import Attempt, Attempts, HeldLock
from quorate.library.coordination.holding import Holder
from quorate.library.coordination.shielded_work import ShieldedWork
from quorate.library.errors import LockLost
from quorate.library.loop_thread import Job, LoopThread
from quorate.library.unlisted_tasks import gathered
from quorate.metadata import system

_RELEASE_S: Final = 10
"""The longest that a holder waits for its release, even if the Coordinator's thread is stuck."""


class _Cleanup(NamedTuple):
    """The first `LockLost` after which a task has cleaned up since the end of a block."""

    work: ShieldedWork
    loss: weakref.ref[LockLost]


_first_cleanup: Final[contextvars.ContextVar[_Cleanup | None]] = contextvars.ContextVar(
    "cleanup", default=None
)


class Ticket:
    """The caller's handle on one lock attempt. Abandoning the wait leaves the queue, even if the lock was just won."""

    def __init__(self, thread: LoopThread[Holder], attempt: Attempt) -> None:
        self.release_soon: Final = attempt.give_up
        """Starts the release without waiting. It may be called anywhere, even by the garbage collector."""
        self._thread: Final = thread
        self._attempt: Final = attempt
        self._losses: Final[weakref.WeakSet[LockLost]] = weakref.WeakSet()
        """The errors that `check` and `shield` have raised."""
        self._outer_error: BaseException | None = None
        """The exception being handled when the block began. All tasks see one that is handled around their loop."""
        self.path: Final = attempt.path

    def __del__(self) -> None:
        """Releases the lock, because Ctrl-C can arrive between its acquisition and the block that would release it."""
        if hasattr(self, "release_soon"):
            self.release_soon()

    def queue(self) -> Job[HeldLock]:
        """Joins the queue. The job ends when the lock is acquired."""
        attempt = self._attempt
        self._attempt.take_over()
        started = self._thread.submit(lambda holder: holder.contend(attempt)).outcome

        def pass_on_failure() -> None:
            if started.exception() is not None:
                attempt.finish(started.exception())

        started.when_done(pass_on_failure)
        return Job(attempt.acquired, self.release_soon)

    def check(self, held: HeldLock) -> None:
        """Raises `LockLost` if the tenure has ended."""
        why = held.deadline.why_ended()
        if why is not None:
            raise self._loss(why)

    async def shield[T](self, held: HeldLock, work: Awaitable[T]) -> T:
        """Keeps the znode while `work` runs. Raises: LockLost: another task starts a step after the end of the block.

        Without that refusal, a forgotten task that loops over shielded steps would keep the lock for ever.
        """
        attempt = self._attempt
        is_exempt = attempt.work.encloses_caller or current_caller() == attempt.owner
        with attempt.work.step(attempt.release_if_unused):
            for task in gathered(
                work
            ):  # `gather` ends at its first error, while its other tasks keep running
                attempt.work.count_until_done(task, attempt.release_if_unused)
            if attempt.work.accepts_steps or is_exempt or self._admit_cleanup():
                return await shielded(work)
            if isinstance(work, Coroutine):
                work.close()
            elif asyncio.isfuture(work):  # it is already running
                await shielded(work)
        await checkpoint()  # a loop that retries must not block the other tasks
        raise self._loss(held.deadline.why_ended() or "it was released")

    def _admit_cleanup(self) -> bool:
        """Admits a task that is handling an exception, unless it has ignored an earlier `LockLost` and retried."""
        error = sys.exception()
        if error is None or error is self._outer_error:
            return False
        if not isinstance(error, LockLost) or error not in self._losses:
            return True
        earlier = _first_cleanup.get()
        if earlier is None or earlier.work is not self._attempt.work:
            _first_cleanup.set(_Cleanup(self._attempt.work, weakref.ref(error)))
            return True
        while error is not None and error is not earlier.loss():
            error = error.__context__
        return error is not None

    def _loss(self, why: str) -> LockLost:
        loss = LockLost(f"The lock {self.path} is not held any more.", why=why)
        self._losses.add(loss)
        return loss

    @contextlib.contextmanager
    def block(self, held: HeldLock) -> Iterator[None]:
        """Releases the lock at the end. Raises: LockLost: the tenure has ended before that, or before the block."""
        try:
            self._enter(held)
            yield
            self.check(held)
        except GeneratorExit:
            self._begin_release(held)  # the garbage collector may run this in any thread, so it must not wait
            raise
        finally:
            if self._begin_release(held):
                self._attempt.released.wait(_RELEASE_S)

    @contextlib.asynccontextmanager
    async def async_block(self, held: HeldLock) -> AsyncIterator[None]:
        """Does what `block` does, and cancels the block at a loss. Its end waits for the shielded work."""
        can_wait = True
        try:
            self._enter(held)
            with cancelled_at(held.deadline):
                yield
            self.check(held)
        except GeneratorExit:
            can_wait = False  # the garbage collector may run this in any thread
            raise
        finally:
            try:
                if can_wait and self._thread.can_run and current_caller().task_id is not None:
                    was_held = held.deadline.why_ended() is None
                    held.deadline.release()
                    has_failed = sys.exception() is not self._outer_error
                    await run_to_end(self._release_after_work(waits=was_held, has_failed=has_failed))
            finally:
                self._begin_release(held)

    def _enter(self, lock: HeldLock) -> None:
        self._outer_error = sys.exception()
        self._attempt.take_over()
        self.check(lock)

    async def _release_after_work(self, *, waits: bool, has_failed: bool) -> None:
        await self._attempt.work.drain(expects_cleanup=has_failed)
        self.release_soon()
        if waits and self._attempt.unused.done():
            await until_done_shielded(self._attempt.released, _RELEASE_S)

    @contextlib.contextmanager
    def ignoring_loss(self) -> Iterator[None]:
        """Suppresses `LockLost` for this lock. The loss of another lock, taken inside the block, is still raised."""
        try:
            yield
        except LockLost as loss:
            if loss not in self._losses:
                raise
        except ExceptionGroup as group:  # a task inside the block has checked
            _, others = group.split(lambda error: error in self._losses)
            if others is not None:
                raise

    def _begin_release(self, lock: HeldLock) -> bool:
        """Returns whether to wait for the release. After a loss the caller must learn of it without delay."""
        was_held = lock.deadline.why_ended() is None
        lock.deadline.release()
        self.release_soon()
        return was_held and self._attempt.unused.done() and not sys.is_finalizing()


@attrs.frozen
class Candidate:
    """Acquires a lock, and queues again if it was won and lost while the caller was blocked or paused."""

    thread: LoopThread[Holder]
    groups: tuple[Attempts, ...]
    """The groups that track this candidate's attempts. Closing any group ends the attempts."""
    path: str
    name: str | None
    """The holder's name, or None for the `HOST:PID` of the process that queues, which may be a forked child."""
    timeout_s: float = math.inf
    container: bool = False

    def acquire(self) -> tuple[Ticket, HeldLock]:
        tickets = self._tickets()
        while True:
            ticket = next(tickets)
            lock = ticket.queue().result()
            if lock.deadline.remaining_s():
                return ticket, lock

    async def acquire_async(self) -> tuple[Ticket, HeldLock]:
        tickets = self._tickets()
        while True:
            ticket = next(tickets)
            lock = await ticket.queue().awaited()
            if lock.deadline.remaining_s():
                return ticket, lock

    def _tickets(self) -> Iterator[Ticket]:
        """Yields a ticket for each attempt. Each gives up the previous one, and gets the rest of the timeout."""
        name = default_name() if self.name is None else self.name
        timeout_s = self.timeout_s
        give_up_at = system.elapsed_s() + timeout_s
        while True:
            attempt = Attempt(
                self.path, name, timeout_s, container=self.container, cancel=self.thread.cancel_soon
            )
            for group in self.groups:
                group.add(attempt)
            yield Ticket(self.thread, attempt)
            attempt.give_up()
            timeout_s = max(0, give_up_at - system.elapsed_s())


def default_name() -> str:
    """Returns the default name of a lock holder, `HOST:PID`."""
    return f"{socket.gethostname()}:{os.getpid()}"
