"""What differs between callers under asyncio and under trio: how they wait, and how they are cancelled (shell).

Everything else runs in a `LoopThread`, whatever the caller is.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from functools import partial
from typing import Any, Protocol

import trio


class Ending(Protocol):
    """Something that ends at a deadline, which may move on, or earlier. Any thread may use it."""

    def remaining_s(self) -> float:
        """Reads the clock. 0: it has ended."""
        ...

    def on_end(self, callback: Callable[[], None]) -> None:
        """`callback` is called once, in any thread."""
        ...


async def until_done(future: Future[Any]) -> None:
    """Waits without blocking the caller's event loop. A cancellation does not reach the future."""
    is_done = trio.Event() if _asyncio_task() is None else asyncio.Event()
    call_soon = _caller_of_this_loop()
    future.add_done_callback(lambda _: call_soon(is_done.set))
    await is_done.wait()


def cancelled_at(ending: Ending) -> contextlib.AbstractContextManager[None]:
    """Cancels the block when `ending` ends. The code after the block then runs, as after `trio.move_on_at`.

    The caller's own loop watches the deadline too. After a pause of the process, a message from another thread would
    come too late: the block would first take one more step.
    """
    task = _asyncio_task()
    return _cancelling_trio(ending) if task is None else _cancelling_asyncio(task, ending)


def _asyncio_task() -> "asyncio.Task[Any] | None":
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def _caller_of_this_loop() -> Callable[[Callable[[], None]], None]:
    """Returns a function with which any thread has the running loop call something."""
    schedule: Callable[[Callable[[], None]], object]
    if _asyncio_task() is None:
        schedule = trio.lowlevel.current_trio_token().run_sync_soon
    else:
        schedule = asyncio.get_running_loop().call_soon_threadsafe

    def call_soon(callback: Callable[[], None]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop has ended, so nobody waits
            schedule(callback)

    return call_soon


class _TrioWatch(trio.abc.Instrument):
    """Reads the clock before each round of tasks. The deadline of a cancel scope would be outdated whenever the caller
    has blocked its loop, and would cancel a holder whose checks all succeeded."""

    def __init__(self, ending: Ending, scope: trio.CancelScope) -> None:
        self._ending = ending
        self._scope = scope

    def after_io_wait(self, timeout: float) -> None:
        if not self._ending.remaining_s():
            self._scope.cancel()


@contextlib.contextmanager
def _cancelling_trio(ending: Ending) -> Iterator[None]:
    with trio.CancelScope() as scope:
        ending.on_end(partial(_caller_of_this_loop(), scope.cancel))
        watch = _TrioWatch(ending, scope)
        trio.lowlevel.add_instrument(watch)
        try:
            yield
        finally:
            trio.lowlevel.remove_instrument(watch)


class _AsyncioWatch:
    """Cancels a task once. `asyncio.timeout` cannot ask whether its deadline has moved before it cancels."""

    def __init__(self, task: "asyncio.Task[Any]", ending: Ending) -> None:
        self._task = task
        self._ending = ending
        self._timer: asyncio.TimerHandle | None = None
        """None: it does not watch."""
        self.has_cancelled = False

    def start(self) -> None:
        self._timer = self._task.get_loop().call_later(self._ending.remaining_s(), self.look)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def look(self) -> None:
        if self._timer is None:
            return
        self.stop()
        if self._ending.remaining_s():
            self.start()
        else:
            self.has_cancelled = True
            self._task.cancel()


@contextlib.contextmanager
def _cancelling_asyncio(task: "asyncio.Task[Any]", ending: Ending) -> Iterator[None]:
    earlier_cancellations = task.cancelling()
    watch = _AsyncioWatch(task, ending)
    watch.start()
    ending.on_end(partial(_caller_of_this_loop(), watch.look))
    try:
        yield
    except asyncio.CancelledError:
        is_only_ours = watch.has_cancelled and task.cancelling() <= earlier_cancellations + 1
        if not is_only_ours:
            raise
    finally:
        watch.stop()
        if watch.has_cancelled:
            task.uncancel()
