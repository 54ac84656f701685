"""Lets the library's async API run under either asyncio or trio (shell).

It identifies the calling task, awaits results from the library's background thread (`LoopThread`), shields work
from cancellation, and cancels a caller's block when its lock's lease ends.
"""

import asyncio
import contextlib
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

import trio

from quorate.library.pending import Pending
from quorate.library.unlisted_tasks import start_unlisted

_CANCEL_AGAIN_S: Final = 1.0
_LOCK_LOST_MESSAGE: Final = "the lock is lost"


class Caller(NamedTuple):
    """Identifies the thread, and the asyncio or trio task, that called the library."""

    thread: threading.Thread
    task_id: int | None
    """The task's id, or None in blocking code. Keeping the task itself would prevent its garbage collection."""


def current_caller() -> Caller:
    task: object = _asyncio_task()
    if task is None:
        with contextlib.suppress(RuntimeError):
            task = trio.lowlevel.current_task()
    return Caller(threading.current_thread(), None if task is None else id(task))


class Lease(Protocol):
    """A thread-safe lease that ends at a deadline, which may be extended, or earlier."""

    def remaining_s(self) -> float:
        """Returns the seconds that remain, or 0 if it has ended."""
        ...

    def on_end(self, callback: Callable[[], None]) -> None:
        """Registers a callback that is called once at the end, in any thread."""
        ...


async def until_done(outcome: Pending[Any]) -> None:
    """Waits for `outcome` without blocking the caller's event loop."""
    is_done = trio.Event() if _asyncio_task() is None else asyncio.Event()
    call_soon = _threadsafe_scheduler()
    outcome.when_done(lambda: call_soon(is_done.set))
    await is_done.wait()


async def until_done_shielded(outcome: Pending[Any], within_s: float) -> None:
    """Waits for `outcome`, for at most `within_s`. A cancellation takes effect only afterwards."""
    if _asyncio_task() is None:
        with trio.move_on_after(within_s, shield=True):
            await until_done(outcome)
        return
    loop = asyncio.get_running_loop()
    waiting = loop.create_future()  # the end of `asyncio.run` would cancel a task
    timer = loop.call_later(within_s, waiting.cancel)
    outcome.when_done(partial(_threadsafe_scheduler(), waiting.cancel))
    try:
        await _outlast_cancellations(waiting)
    finally:
        timer.cancel()


async def shielded[T](work: Awaitable[T]) -> T:
    """Awaits `work` to its end, and then passes on a cancellation that has come meanwhile."""
    if _asyncio_task() is None:
        result = await run_to_end(work)
        await checkpoint()
        return result
    future = start_unlisted(work)
    await _outlast_cancellations(future)
    await checkpoint()
    return future.result()


async def run_to_end[T](work: Awaitable[T]) -> T:
    """Does what `shielded` does, but leaves a cancellation by trio or anyio to the caller's next checkpoint.

    Under asyncio, the tasks that are already scheduled start before `work`.
    """
    if _asyncio_task() is None:
        results = []
        with trio.CancelScope(shield=True):
            results.append(await work)
        return results[0]
    future = start_unlisted(work)
    await _outlast_cancellations(future)
    return future.result()


async def checkpoint() -> None:
    """Lets other tasks run. trio and anyio deliver their cancellations here."""
    if _asyncio_task() is None:
        await trio.lowlevel.checkpoint()
    else:
        await asyncio.sleep(0)


async def _outlast_cancellations(future: asyncio.Future[Any]) -> None:
    cancellation: asyncio.CancelledError | None = None
    anyio = sys.modules.get("anyio")  # it would cancel again in each turn of the loop
    with contextlib.nullcontext() if anyio is None else anyio.CancelScope(shield=True):
        while not future.done():
            try:
                await asyncio.wait([future])
            except asyncio.CancelledError as error:
                cancellation = cancellation or error
    if cancellation is not None:
        raise cancellation


def cancelled_at(lease: Lease) -> contextlib.AbstractContextManager[None]:
    """Cancels the block when `lease` ends. The code after the block then runs, as after `trio.move_on_at`.

    The caller's own loop watches the deadline too. After a pause of the process, a message from another thread would
    come too late: the block would first take one more step.
    """
    task = _asyncio_task()
    return _cancelling_trio(lease) if task is None else _cancelling_asyncio(task, lease)


def _asyncio_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def _threadsafe_scheduler() -> Callable[[Callable[[], object]], None]:
    """Returns a thread-safe function that schedules a callback on the running event loop."""
    schedule: Callable[[Callable[[], object]], object]
    if _asyncio_task() is None:
        schedule = trio.lowlevel.current_trio_token().run_sync_soon
    else:
        schedule = asyncio.get_running_loop().call_soon_threadsafe

    def call_soon(callback: Callable[[], object]) -> None:
        with contextlib.suppress(RuntimeError, OSError):  # the loop has ended or crashed, so nobody waits
            schedule(callback)

    return call_soon


class _TrioWatch(trio.abc.Instrument):
    """Cancels a scope when a `Lease` ends, by checking before each batch of trio tasks.

    A cancel scope's own deadline would be outdated whenever the caller has blocked its loop, and would cancel a
    holder whose checks all succeeded.
    """

    def __init__(self, lease: Lease, scope: trio.CancelScope) -> None:
        self._lease = lease
        self._scope = scope

    def after_io_wait(self, timeout: float) -> None:
        if not self._lease.remaining_s():
            self._scope.cancel()

    async def wake_at_end(self, waking: trio.CancelScope) -> None:
        """Wakes the loop at the deadline, because an idle loop does not call `after_io_wait`."""
        with waking:
            while remaining_s := self._lease.remaining_s():  # noqa: ASYNC110  no other thread may tell
                await trio.sleep(remaining_s)


@contextlib.contextmanager
def _cancelling_trio(lease: Lease) -> Iterator[None]:
    with trio.CancelScope() as scope:
        lease.on_end(partial(_threadsafe_scheduler(), scope.cancel))
        watch = _TrioWatch(lease, scope)
        trio.lowlevel.add_instrument(watch)
        waking = trio.CancelScope()
        trio.lowlevel.spawn_system_task(watch.wake_at_end, waking)
        try:
            yield
        finally:
            waking.cancel()
            trio.lowlevel.remove_instrument(watch)


class _AsyncioWatch:
    """Cancels an asyncio task when its lease ends, and repeats that until the task has left its block.

    `asyncio.timeout` cannot ask whether its deadline has moved before it cancels. It also cancels only once, and a
    `TaskGroup` replaces that cancellation by the error of a child, which the block may catch.
    """

    def __init__(self, task: asyncio.Task[Any], lease: Lease) -> None:
        self._task = task
        self._lease = lease
        self._timer: asyncio.TimerHandle | None = None
        """The timer of the next check, or None while the watch is stopped."""
        self._cancellations = 0
        self._foreign = task.cancelling()
        """The number of cancellations that were already pending when the block began."""

    def start(self) -> None:
        self._check_after(self._lease.remaining_s())

    def stop(self) -> None:
        """Stops watching, and withdraws this watch's cancellation requests."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for _ in range(self._cancellations):
            self._task.uncancel()

    def on_end(self) -> None:
        if self._timer is not None and not self._cancellations:
            self._timer.cancel()
            self._check()

    def _check_after(self, delay_s: float) -> None:
        self._timer = self._task.get_loop().call_later(delay_s, self._check)

    def _check(self) -> None:
        remaining_s = self._lease.remaining_s()
        if not remaining_s:
            self._cancellations += 1
            self._task.cancel(_LOCK_LOST_MESSAGE)
        self._check_after(remaining_s or _CANCEL_AGAIN_S)

    def is_only_cause(self) -> bool:
        """Whether this watch is the only cause of the cancellation."""
        return self._cancellations > 0 and self._task.cancelling() <= self._foreign + self._cancellations


@contextlib.contextmanager
def _cancelling_asyncio(task: asyncio.Task[Any], lease: Lease) -> Iterator[None]:
    watch = _AsyncioWatch(task, lease)
    watch.start()
    lease.on_end(partial(_threadsafe_scheduler(), watch.on_end))
    try:
        yield
    except asyncio.CancelledError:
        if not watch.is_only_cause():
            raise
    finally:
        watch.stop()
