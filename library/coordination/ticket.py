"""One attempt on a lock, in the caller's own thread or task (shell). `holding.py` has the other side."""

import contextlib
import weakref
from collections.abc import AsyncIterator, Iterator
from typing import Final

from quorate.library.callers import cancelled_at
from quorate.library.coordination.holding import RELEASED, Attempt, Held, Holder
from quorate.library.errors import LockLost, explained
from quorate.library.loop_thread import Job, LoopThread


class Ticket:
    """Making one joins the queue. Giving up the wait for `acquiring` leaves it, even if the lock has just come."""

    def __init__(self, thread: LoopThread[Holder], attempt: Attempt) -> None:
        self._thread: Final = thread
        self._attempt: Final = attempt
        self._losses: Final[weakref.WeakSet[LockLost]] = weakref.WeakSet()
        """The errors that `check` has raised."""
        self.path: Final = attempt.path
        self.acquiring: Final = Job(attempt.acquired, self.release_soon)
        self._releasing: Final = Job(attempt.released, self.release_soon)
        contending = thread.submit(lambda holder: holder.contend(attempt))
        contending.future.add_done_callback(lambda future: attempt.finish(future.exception()))

    def check(self, held: Held) -> None:
        """Raises: LockLost: the deadline has ended."""
        why = held.deadline.why_ended()
        if why is not None:
            loss = LockLost(explained(f"The lock {self.path} is not held any more.", why=why))
            self._losses.add(loss)
            raise loss

    def release_soon(self) -> None:
        """Returns at once, and may be called anywhere, even by the garbage collector."""
        self._thread.cancel_soon(self._attempt.wanted)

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
