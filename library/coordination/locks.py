"""`Lock` and `Election`: one attempt on a lock, and one after another (shell)."""

import contextlib
from collections.abc import AsyncIterator, Iterator
from types import TracebackType
from typing import Self

from quorate.library.coordination.holding import Attempt, Holder
from quorate.library.coordination.tenure import Tenure
from quorate.library.coordination.ticket import Ticket
from quorate.library.errors import Closed
from quorate.library.loop_thread import LoopThread


class Lock:
    """Holds a lock for one `with` or `async with` block, which gets its `Tenure`. It is not reentrant.

    If the lock is lost, async code is cancelled, and the block ends with `LockLost`. Blocking code cannot be
    interrupted, so it gets that error from `Tenure.check`, or else at the end of the block.
    """

    def __init__(self, thread: LoopThread[Holder], attempt: Attempt) -> None:
        """Use `Coordinator.lock`."""
        self._thread = thread
        self._unused = [attempt]
        self._exits = contextlib.ExitStack()
        self._async_exits = contextlib.AsyncExitStack()

    def __enter__(self) -> Tenure:
        ticket = self._ticket()
        held = ticket.queue().result()
        self._exits.enter_context(ticket.block(held))
        return Tenure(ticket, held, is_in_block=True)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._exits.__exit__(kind, error, traceback)

    async def __aenter__(self) -> Tenure:
        ticket = self._ticket()
        held = await ticket.queue().awaited()
        await self._async_exits.enter_async_context(ticket.async_block(held))
        return Tenure(ticket, held, is_in_block=True)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._async_exits.__aexit__(kind, error, traceback)

    def _ticket(self) -> Ticket:
        try:
            attempt = self._unused.pop()  # in one step, since two threads may try
        except IndexError:
            raise RuntimeError("A Lock serves one block. Call lock() again for each.") from None
        return Ticket(self._thread, attempt)


class Election:
    """`for` and `async for` wait until this candidate leads, and give its `Tenure`.

    Each further turn of the loop resigns, and queues again. Leaving the loop resigns for good. The loop ends when the
    `Coordinator` is closed.
    """

    def __init__(self, thread: LoopThread[Holder], path: str, name: str) -> None:
        """Use `Coordinator.election`."""
        self._thread = thread
        self._path = path
        self._name = name

    def __iter__(self) -> Iterator[Tenure]:
        return _Tenures(self._thread, self._path, self._name)

    def __aiter__(self) -> AsyncIterator[Tenure]:
        return _Tenures(self._thread, self._path, self._name)


class _Tenures:
    """It is no generator, because an async one that `break` abandons is finalized late, or with a warning."""

    def __init__(self, thread: LoopThread[Holder], path: str, name: str) -> None:
        self._ticket: Ticket | None = None
        self._thread = thread
        self._path = path
        self._name = name
        thread.require_open()

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> Tenure:
        ticket = self._next_ticket()
        try:
            return Tenure(ticket, ticket.queue().result())
        except Closed:
            raise StopIteration from None

    async def __anext__(self) -> Tenure:
        ticket = self._next_ticket()
        try:
            return Tenure(ticket, await ticket.queue().awaited(), needs_block=True)
        except Closed:
            raise StopAsyncIteration from None

    def __del__(self) -> None:
        self._resign()

    def _next_ticket(self) -> Ticket:
        self._resign()
        self._ticket = Ticket(self._thread, Attempt(self._path, self._name))
        return self._ticket

    def _resign(self) -> None:
        if self._ticket is not None:
            self._ticket.release_soon()
