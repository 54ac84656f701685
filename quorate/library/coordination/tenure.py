"""Defines `Tenure`, the public handle for one period of holding a ZooKeeper lock or leading an election. It
provides the fencing token, reports the loss of the lock, and shields work from cancellation (shell).
"""

import contextlib
import threading
from collections.abc import Awaitable
from types import TracebackType
from typing import Final, Self

from quorate.library.coordination.attempts import HeldLock
from quorate.library.coordination.deadline import Deadline
from quorate.library.coordination.ticket import Ticket
from quorate.metadata.explained import error_text

_NOT_ENTERED: Final = error_text(
    "A tenure of `async for` is used outside of `async with tenure:`.",
    why="nothing would cancel the work when the leadership is lost",
    remedy="begin the body of the loop with `async with tenure:`",
)


class _EndEvent(threading.Event):
    """A read-only `threading.Event` that is set when a deadline ends. It reads the clock itself."""

    def __init__(self, deadline: Deadline) -> None:
        super().__init__()
        self._deadline = deadline

    def is_set(self) -> bool:
        return self._deadline.why_ended() is not None

    def __bool__(self) -> bool:
        return self.is_set()

    def wait(self, timeout: float | None = None) -> bool:
        return self._deadline.wait(timeout)

    def set(self) -> None:
        raise TypeError("`tenure.lost` cannot be changed. To resign, leave the block or the loop.")

    clear = set


class Tenure:
    """One uninterrupted period of holding a `Lock` or leading an `Election`. An ended tenure never resumes.

    In an election, use the tenure in a `with` or `async with` block. A loss of leadership then ends only that block,
    without an error, and the loop rejoins the queue. The end of the block gives up the leadership.

    Avoid slow work before the block, because the tenure may expire meanwhile. Under asyncio, the cancellation of an
    async block repeats every second until the block exits.

    Raises:
        LockLost: The tenure had already ended when its block was entered.
        RuntimeError: The tenure is entered twice, or comes from `async for` and is used without `async with`.

    Example::

        for tenure in coordinator.election("/jobs/leader"):
            with tenure:
                for job in pending_jobs():
                    tenure.check()
                    job.run(fencing_token=tenure.token)
    """

    def __init__(
        self, ticket: Ticket, held: HeldLock, *, is_in_block: bool = False, needs_block: bool = False
    ) -> None:
        """Only `Lock` and `Election` make tenures."""
        self._ticket = ticket
        self._held = held
        self._lost = _EndEvent(held.deadline)
        self._is_entered = is_in_block
        self._lacks_block = needs_block
        self._exits = contextlib.ExitStack()
        self._async_exits = contextlib.AsyncExitStack()

    @property
    def token(self) -> int:
        """The fencing token, a 64-bit integer. Each later holder of this path gets a higher token."""
        self._require_block()
        return self._held.place.token

    @property
    def znode(self) -> str:
        """The path of the holder's znode."""
        return self._held.place.znode

    @property
    def lost(self) -> threading.Event:
        """A read-only event that is set when the tenure ends for any reason. Wait on it instead of sleeping."""
        return self._lost

    def check(self) -> None:
        """Verifies that the lock is still held. It only reads the clock, so it is cheap.

        Raises:
            LockLost: The tenure has ended.
        """
        self._require_block()
        self._ticket.check(self._held)

    async def shield[T](self, work: Awaitable[T]) -> T:
        """Awaits `work` and returns its result, delaying any cancellation until it has finished.

        While `work` runs, the lock is not released and its async block does not exit, whichever task awaits this call.
        With `asyncio.shield`, the work could overlap with the next holder.

        Follow these rules:

        - Pass a coroutine. Work that is already running is tracked only from the moment that this call is awaited.
        - Put a timeout outside this call. A timeout inside would abandon a thread, and the tenure does not track tasks
          or threads that the coroutine leaves running.
        - If a cleanup needs the lock, shield all of it in one call, or use a `TaskGroup`. After the block has exited, a
          task that is handling an exception may still run one cleanup, even if the lock is gone.

        When `asyncio.run` shuts down, it does not cancel `work` or the tasks that `work` started. If the event loop has
        a custom task factory, those tasks are not protected, so shield each of them separately:
        `gather(tenure.shield(a), tenure.shield(b))`.

        Args:
            work: The awaitable that must not be interrupted.

        Raises:
            LockLost: Another task calls this after the block has ended, except to clean up after an exception.
        """
        return await self._ticket.shield(self._held, work)

    def __enter__(self) -> Self:
        self._enter_once()
        self._exits.enter_context(self._ticket.ignoring_loss())
        self._exits.enter_context(self._ticket.block(self._held))
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> bool:
        return bool(self._exits.__exit__(kind, error, traceback))

    async def __aenter__(self) -> Self:
        self._enter_once()
        self._lacks_block = False
        self._async_exits.enter_context(self._ticket.ignoring_loss())
        await self._async_exits.enter_async_context(self._ticket.async_block(self._held))
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> bool:
        return bool(await self._async_exits.__aexit__(kind, error, traceback))

    def __repr__(self) -> str:
        return f"<Tenure of {self._ticket.path}, token {self._held.place.token}>"

    def _enter_once(self) -> None:
        if self._is_entered:
            raise RuntimeError(
                "A tenure has one block, whose end releases the lock. It cannot be entered again."
            )
        self._is_entered = True

    def _require_block(self) -> None:
        if self._lacks_block:
            raise RuntimeError(_NOT_ENTERED)
