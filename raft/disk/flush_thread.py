"""Flushes the log in a dedicated thread, because a thread pool costs more than the fdatasync (shell).

A follower has nothing to do during its flush. While the disk is fast, `start` therefore waits for it inline, for a few
milliseconds at most: a notification through the event loop takes longer than the flush itself. After a timeout the next
few flushes are not waited for, and their number doubles with each further timeout: a stalled disk blocks nothing, and
one slow flush of a fast disk costs almost nothing. A leader whose batch has a single request also waits inline, because
no other request is likely to arrive meanwhile. With several requests it never does: new requests are batched, and other
voters may form the majority.

Without the inline wait, a single client's writes take about 1.2 times as long on a fast disk.
"""

import queue
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from quorate.metadata.errors import check
from quorate.network.workers import run_blocking
from quorate.raft.core.effects import Flush
from quorate.raft.disk.disk_speed import DiskSpeed
from quorate.raft.disk.histogram import Histogram

_INLINE_WAIT_S: Final = 0.003
_SKIPPED_FLUSHES: Final = 2
_SKIPPED_AT_MOST: Final = 64
_SLOW_MS: Final = 100
"""The default of `quorate.slow.flush.ms`."""
_BOUNDS_S: Final = (0.0005, 0.001, 0.002, 0.003, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)


class FlushThread:
    """Flushes the log in a dedicated thread. `run` owns the thread; the node's task calls everything else."""

    def __init__(
        self,
        flush_log: Callable[[Callable[[], None]], None],
        on_flushed: Callable[[Flush], None],
        *,
        inline_wait_s: float = _INLINE_WAIT_S,
        speed: DiskSpeed | None = None,
    ) -> None:
        """`flush_log` is `Log.flush`. The node's task calls `on_flushed`, unless `start` waited for the flush."""
        self.running = False
        """Whether a flush is running: from `start` until that returns True or `on_flushed` is called."""
        self.seconds = Histogram(_BOUNDS_S)
        """The flush latency. The thread writes it, any thread may read it."""
        self.speed = DiskSpeed(_SLOW_MS) if speed is None else speed
        """Detects a slow disk."""
        self.slow = 0
        """The number of flushes that took longer than the inline timeout."""
        self._flush_log = flush_log
        self._on_flushed = on_flushed
        self._queue: queue.SimpleQueue[Flush | Callable[[], None] | None] = queue.SimpleQueue()
        self._ended = threading.Lock()  # held from the start of a flush until its data is durable
        self._handshake = threading.Lock()  # guards `_awaited`
        self._awaited = False
        self._waited_inline = False  # whether `start` waited for the running flush
        self._inline_wait_s = inline_wait_s
        self._skip_inline = 0  # fast flushes still required before `start` waits inline again
        self._next_skip_inline = _SKIPPED_FLUSHES
        self._failed = trio.Event()
        self._error: BaseException | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Runs the thread until cancelled. Re-raises a failed flush's error, after which the process must exit."""
        token = trio.lowlevel.current_trio_token()
        thread = threading.Thread(target=self._work, args=(token,), name="flush", daemon=True)
        thread.start()
        task_status.started()
        try:
            await self._failed.wait()
        finally:
            self._queue.put(None)
            with trio.CancelScope(shield=True):  # the log's files are closed after this
                await run_blocking(thread.join)
        if self._error is not None:
            raise self._error

    def start(self, flush: Flush, *, wait_inline: bool) -> bool:
        """Starts a flush. Returns True if it has already ended, in which case `on_flushed` is not called.

        If it waited for the flush, it also raises what the flush raised.
        """
        check(not self.running, "a flush was asked for while another one runs")
        self.running = True
        wait_inline = wait_inline and self._skip_inline == 0
        self._awaited = self._waited_inline = wait_inline
        self._ended.acquire()
        self._queue.put(flush)
        if not wait_inline:
            return False
        if self._ended.acquire(timeout=self._inline_wait_s):
            self._ended.release()
        with self._handshake:
            ended, self._awaited = not self._awaited, False
        if not ended:
            return False
        if self._error is not None:
            raise self._error
        self.running = False
        return True

    def wait(self) -> None:
        """Returns when no flush is running and its callbacks are done."""
        idle = threading.Lock()
        idle.acquire()
        self._queue.put(idle.release)
        idle.acquire()

    def _work(self, token: trio.lowlevel.TrioToken) -> None:
        while (job := self._queue.get()) is not None:
            if isinstance(job, Flush):
                self._run_flush(job, token)
            else:
                job()

    def _run_flush(self, flush: Flush, token: trio.lowlevel.TrioToken) -> None:
        began = time.perf_counter()
        reported = False

        def durable() -> None:
            nonlocal reported
            reported = True
            self._end(flush, time.perf_counter() - began, token)

        try:
            self._flush_log(durable)
        except BaseException as problem:  # noqa: BLE001  any error must end the process, not only this thread
            self._error = problem
            if not reported:
                durable()
            self._notify(token, self._failed.set)

    def _end(self, flush: Flush, elapsed_s: float, token: trio.lowlevel.TrioToken) -> None:
        """Records a flush's latency, and reports its end to the inline waiter or to the event loop."""
        slow = elapsed_s > self._inline_wait_s
        self.seconds.add(elapsed_s)
        self.speed.add(elapsed_s)
        self.slow += slow
        with self._handshake:
            awaited, self._awaited = self._awaited, False
        timed_out = (
            self._waited_inline and not awaited
        )  # however fast the disk was: this thread may have been scheduled late
        self._adapt_waiting(slow=slow or timed_out)
        self._ended.release()
        if not awaited and self._error is None:
            self._notify(token, partial(self._report, flush))

    def _notify(self, token: trio.lowlevel.TrioToken, report: Callable[[], None]) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(report)

    def _adapt_waiting(self, *, slow: bool) -> None:
        if slow:
            self._skip_inline = self._next_skip_inline
            self._next_skip_inline = min(self._next_skip_inline * 2, _SKIPPED_AT_MOST)
        elif self._skip_inline > 0:
            self._skip_inline -= 1
        else:
            self._next_skip_inline = _SKIPPED_FLUSHES

    def _report(self, flush: Flush) -> None:
        self.running = False
        self._on_flushed(flush)
