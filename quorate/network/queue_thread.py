"""A thread for many short steps that may wait for a disk, such as the checks of Kerberos tickets (shell).

It drains its queue without waiting for the event loop, whose turns are long on a busy node. A caller gives up only if
the thread makes no progress, however long the queue before it is.
"""

import contextlib
import math
import threading
from collections import OrderedDict
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final

import trio

from quorate.network.workers import FREQUENT_SWITCHES

_STALL_CHECKS: Final = 5
"""A stall must be seen this often in a row, so that a pause of the whole process does not count as one."""


class Stalled(Exception):
    """The thread has finished no step within the limit."""


class QueueThread:
    """Runs steps in the order of their arrival. The thread exists only while there are some."""

    def __init__(self, stall_s: float = math.inf) -> None:
        self._stall_s = stall_s
        self._lock = threading.Lock()
        self._waiting: OrderedDict[Callable[[], None], None] = OrderedDict()
        self._is_draining = False
        self._finished = 0

    async def run[T](self, work: Callable[[], T]) -> T:
        """Returns the result of `work`, or raises its error or `Stalled`. A cancelled caller leaves the queue."""
        future: Future[T] = Future()
        done = trio.Event()
        loop = trio.lowlevel.current_trio_token()

        def step() -> None:
            try:
                future.set_result(work())
            except Exception as error:  # noqa: BLE001  the caller gets it
                future.set_exception(error)
            with contextlib.suppress(trio.RunFinishedError):
                loop.run_sync_soon(done.set)

        self._enqueue(step)
        try:
            await self._wait_while_progressing(done)
        finally:
            with self._lock:
                self._waiting.pop(step, None)
        if not future.done():
            raise Stalled
        return future.result()

    async def _wait_while_progressing(self, done: trio.Event) -> None:
        stalled_checks = 0
        while stalled_checks < _STALL_CHECKS and not done.is_set():
            finished = self._finished
            with trio.move_on_after(self._stall_s / _STALL_CHECKS):
                await done.wait()
            stalled_checks = stalled_checks + 1 if self._finished == finished else 0

    def _enqueue(self, step: Callable[[], None]) -> None:
        with self._lock:
            self._waiting[step] = None
            if self._is_draining:
                return
            self._is_draining = True
        try:
            trio.lowlevel.start_thread_soon(self._drain, lambda outcome: outcome.unwrap())
        except RuntimeError:  # No thread can be started. Blocking the loop is better than failing every step.
            self._drain()

    def _drain(self) -> None:
        FREQUENT_SWITCHES.hold()
        try:
            for step in iter(self._take_next, None):
                step()
                self._finished += 1
        finally:
            FREQUENT_SWITCHES.release()

    def _take_next(self) -> Callable[[], None] | None:
        with self._lock:
            if not self._waiting:
                self._is_draining = False
                return None
            return self._waiting.popitem(last=False)[0]
