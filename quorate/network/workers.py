"""Worker threads for work that would block the event loop (shell).

A leader whose event loop stalls for a second loses its leadership. Work that grows with a request, a response or
the image therefore runs in a thread, on immutable values. Each kind of work has one thread, so a long read does not
delay writes.

Workers share the GIL with the event loop. While one runs, the switch interval is shortened, because the loop waits
for one switch after each system call. Full garbage collections are deferred too, because they visit every object in
one step.
"""

import contextvars
import enum
import gc
import sys
import threading
from collections.abc import Callable
from typing import Any, Final

import trio

_SWITCH_INTERVAL_S: Final = 0.0005
_DEFERRED_COLLECTIONS: Final = 200
"""The most generation-1 collections for which a full one is deferred, so that constant work cannot leak garbage."""


async def run_blocking[T](
    work: Callable[[], T], *, limiter: trio.CapacityLimiter | None = None, abandon_on_cancel: bool = False
) -> T:
    """Runs `work` in a thread. If no thread can be started, it runs inline, because a stall is better than a crash."""
    began = False

    def in_thread() -> T:
        nonlocal began
        began = True
        return work()

    try:
        return await trio.to_thread.run_sync(in_thread, limiter=limiter, abandon_on_cancel=abandon_on_cancel)
    except RuntimeError:
        if began:
            raise
    return work()


class Worker(enum.Enum):
    """The worker threads, one for each kind of work. Work queues in arrival order; the callers bound how much."""

    DECODER = enum.auto()
    ENCODER = enum.auto()
    READS = enum.auto()
    WRITES = enum.auto()

    async def run[T](self, work: Callable[[], T]) -> T:
        """Runs `work` in this thread and returns its result. If this is cancelled, `work` goes on unobserved."""
        try:
            limiters = _LIMITERS.get()
        except LookupError:
            limiters = {worker: trio.CapacityLimiter(1) for worker in Worker}
            _LIMITERS.set(limiters)
        return await run_blocking(lambda: _work(work), limiter=limiters[self], abandon_on_cancel=True)

    def submit[T](
        self, work: Callable[[], T], then: Callable[[T], None], failed: Callable[[Exception], None]
    ) -> None:
        """Runs `work` in this worker, and calls `then` with its result in the event loop.

        `failed` receives an exception from either. If `failed` raises, the process exits: see
        `supervision.survive`.
        """

        async def run() -> None:
            try:
                then(await self.run(work))
            except Exception as error:  # noqa: BLE001  `failed` decides
                failed(error)

        trio.lowlevel.spawn_system_task(run, context=contextvars.copy_context())


_LIMITERS: Final[trio.lowlevel.RunVar[dict[Worker, trio.CapacityLimiter]]] = trio.lowlevel.RunVar("workers")


class _SharedSetting:
    """A reference-counted override of an interpreter setting. Any thread may hold it."""

    def __init__(self, get: Callable[[], Any], set_: Callable[[Any], None], value: Callable[[], Any]) -> None:
        self._get, self._set, self._value = get, set_, value
        self._lock = threading.Lock()
        self._holders = 0
        self._original = get()

    def hold(self) -> None:
        with self._lock:
            if not self._holders:
                self._original = self._get()
                self._set(self._value())
            self._holders += 1

    def release(self) -> None:
        with self._lock:
            self._holders -= 1
            if not self._holders:
                self._set(self._original)


FREQUENT_SWITCHES: Final = _SharedSetting(
    sys.getswitchinterval, sys.setswitchinterval, lambda: _SWITCH_INTERVAL_S
)
NO_FULL_COLLECTIONS: Final = _SharedSetting(
    lambda: gc.get_threshold()[2],
    lambda count: gc.set_threshold(*gc.get_threshold()[:2], count),
    lambda: gc.get_count()[2] + _DEFERRED_COLLECTIONS,
)


def _work[T](work: Callable[[], T]) -> T:
    FREQUENT_SWITCHES.hold()
    NO_FULL_COLLECTIONS.hold()
    try:
        return work()
    finally:
        NO_FULL_COLLECTIONS.release()
        FREQUENT_SWITCHES.release()
