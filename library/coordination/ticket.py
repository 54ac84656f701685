"""One attempt on a lock, in the caller's own thread or task (shell). `holding.py` has the other side."""

import contextlib
import weakref
from collections.abc import AsyncIterator, Iterator
from functools import partial
from typing import Final

from quorate.library.callers import cancelled_at
from quorate.library.coordination.holding import RELEASED, Attempt, Held, Holder
from quorate.library.errors import LockLost
from quorate.library.loop_thread import Job, LoopThread


class Ticket:
    """Giving up the wait for the lock leaves the queue, even if the lock has just come."""

    def __init__(self, thread: LoopThread[Holder], attempt: Attempt) -> None:
        self.release_soon: Final = partial(thread.cancel_soon, attempt.wanted)
        """Returns at once, and may be called anywhere, even by the garbage collector."""
        self._thread: Final = thread
        self._attempt: Final = attempt
        self._losses: Final[weakref.WeakSet[LockLost]] = weakref.WeakSet()
        """The errors that `check` has raised."""
        self.path: Final = attempt.path
        self._releasing: Final = Job(attempt.released, self.release_soon)

    def __del__(self) -> None:
        """Ctrl-C can strike between the arrival of the lock and the block that would release it."""
        if hasattr(self, "release_soon"):
            self.release_soon()

    def queue(self) -> Job[Held]:
        """Joins the queue. The job ends when the lock is acquired."""
        attempt = self._attempt
        contending = self._thread.submit(lambda holder: holder.contend(attempt)).outcome
        contending.when_done(lambda: attempt.finish(contending.exception()))
        return Job(attempt.acquired, self.release_soon)

    def check(self, held: Held) -> None:
        """Raises: LockLost: the deadline has ended."""
        why = held.deadline.why_ended()
        if why is not None:
            loss = LockLost(f"The lock {self.path} is not held any more.", why=why)
            self._losses.add(loss)
            raise loss

    @contextlib.contextmanager
    def block(self, held: Held) -> Iterator[None]:
        """Releases the lock at the end. Raises: LockLost: it was lost before that."""
        try:
            yield
            self.check(held)
        except GeneratorExit:
            self._begin_release(held)  # the garbage collector may run this in any thread, so it must not wait
            raise
        finally:
            if self._begin_release(held):
                self._releasing.result()

    @contextlib.asynccontextmanager
    async def async_block(self, held: Held) -> AsyncIterator[None]:
        """Does what `block` does, and cancels the block at a loss."""
        try:
            with cancelled_at(held.deadline):
                yield
            self.check(held)
        except GeneratorExit:
            self._begin_release(held)  # the garbage collector may run this in any thread, so it must not wait
            raise
        finally:
            if self._begin_release(held):
                await self._releasing.awaited()

    @contextlib.contextmanager
    def ignoring_loss(self) -> Iterator[None]:
        """The loss of this lock ends only the block. That of another one, taken inside the block, is raised."""
        try:
            yield
        except LockLost as loss:
            if loss not in self._losses:
                raise
        except ExceptionGroup as group:  # a task inside the block has checked
            _, others = group.split(lambda error: error in self._losses)
            if others is not None:
                raise

    def _begin_release(self, held: Held) -> bool:
        """Returns whether to wait for the release. After a loss the caller must learn of it without delay."""
        was_held = held.deadline.why_ended() is None
        held.deadline.end(RELEASED)
        self.release_soon()
        return was_held
