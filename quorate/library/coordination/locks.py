"""Defines two public classes on top of a ZooKeeper lock: `Lock`, a context manager that acquires it once, and
`Election`, an iterable that acquires it again for each period of leadership (shell).
"""

import contextlib
from collections.abc import AsyncIterator, Iterator
from types import TracebackType
from typing import Self

import attrs

from quorate.library.coordination.attempts import Attempts
from quorate.library.coordination.tenure import Tenure
from quorate.library.coordination.ticket import Candidate, Ticket
from quorate.library.errors import Closed


class Lock:
    """A distributed lock that is held for one `with` or `async with` block. `Coordinator.lock` creates it.

    Entering the block waits for the lock and returns a `Tenure`. The lock is not reentrant.

    Raises:
        LockLost: The lock was lost during the block. Async code is cancelled first. Blocking code cannot be
            interrupted, so it gets this error from `Tenure.check`, or else at the end of the block.
        LockTimeout: Another client still held the lock when the timeout expired.
        Unreachable: The lock has a timeout, and no server responded in time.
        Rejected: Authentication failed, a permission is missing, or the lock has a timeout and the ensemble is full.
        Closed: The `Coordinator` is not open, or was closed during the wait.
        RuntimeError: This object was already used. Call `Coordinator.lock` for each block.

    Example::

        try:
            with coordinator.lock("/locks/report", timeout=0):
                write_report()
        except quorate.LockTimeout:
            print("another process is writing the report")
    """

    def __init__(self, candidate: Candidate) -> None:
        """Use `Coordinator.lock`."""
        self._unused = [candidate]
        self._exits = contextlib.ExitStack()
        self._async_exits = contextlib.AsyncExitStack()

    def __enter__(self) -> Tenure:
        ticket, lock = self._use().acquire()
        self._exits.enter_context(ticket.block(lock))
        return Tenure(ticket, lock, is_in_block=True)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._exits.__exit__(kind, error, traceback)

    async def __aenter__(self) -> Tenure:
        ticket, lock = await self._use().acquire_async()
        await self._async_exits.enter_async_context(ticket.async_block(lock))
        return Tenure(ticket, lock, is_in_block=True)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._async_exits.__aexit__(kind, error, traceback)

    def _use(self) -> Candidate:
        try:
            return self._unused.pop()  # in one step, since two threads may try
        except IndexError:
            raise RuntimeError("A Lock can be used for only one block. Call lock() again for each.") from None


class Election:
    """A candidacy in a leader election, for `for` and `async for`. `Coordinator.election` creates it.

    Each iteration waits until this candidate is the leader, and yields a `Tenure`. The next iteration resigns and
    rejoins the queue. Leaving the loop resigns. The loop ends when the election or its `Coordinator` is
    closed. The body of an `async for` loop must begin with `async with tenure`.

    If you call `iter()` and `next()` yourself, keep a reference to the iterator, or the tenure ends.

    Raises:
        Rejected: Authentication failed, or a permission is missing.
        Closed: The `Coordinator` is not open when the loop begins.

    Example::

        for tenure in coordinator.election("/jobs/leader", name="worker-1"):
            while not tenure.lost.wait(1):
                print("leading with token", tenure.token)
    """

    def __init__(self, candidate: Candidate) -> None:
        """Use `Coordinator.election`."""
        self._attempts = Attempts("Election")
        self._candidate = attrs.evolve(candidate, groups=(*candidate.groups, self._attempts))

    @property
    def is_leader(self) -> bool:
        """Whether this candidate is currently the leader. It sends no request, and any thread may read it."""
        return any(lock.deadline.remaining_s() for lock in self._attempts.holding().values())

    def close(self) -> None:
        """Withdraws from the election, which ends the current wait or tenure, and the loop.

        The next leader takes over once this candidate has left the loop's body. The call returns immediately, and is
        safe in any thread, task or signal handler.
        """
        self._attempts.close()

    def __iter__(self) -> Iterator[Tenure]:
        return _Tenures(self._candidate)

    def __aiter__(self) -> AsyncIterator[Tenure]:
        return _Tenures(self._candidate)


class _Tenures:
    """The iterator over an election's tenures.

    It is not a generator, because an async generator that `break` abandons is finalized late, or with a warning.
    """

    def __init__(self, candidate: Candidate) -> None:
        self._ticket: Ticket | None = None
        self._candidate = candidate
        candidate.thread.require_open()

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> Tenure:
        self._resign()
        try:
            self._ticket, lock = self._candidate.acquire()
        except Closed:
            raise StopIteration from None
        return Tenure(self._ticket, lock)

    async def __anext__(self) -> Tenure:
        self._resign()
        try:
            self._ticket, lock = await self._candidate.acquire_async()
        except Closed:
            raise StopAsyncIteration from None
        return Tenure(self._ticket, lock, needs_block=True)

    def __del__(self) -> None:
        self._resign()

    def _resign(self) -> None:
        if self._ticket is not None:
            self._ticket.release_soon()
