"""Runs the connection of a `Coordinator` or `Feed` on a trio event loop in a background thread, and lets other
threads submit, await and cancel jobs there (shell).

This is how one implementation serves blocking code, asyncio and trio: each of them submits jobs, and waits in its own
way. A caller that blocks its event loop therefore delays no heartbeat.
"""

import contextlib
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import Any, Final

import trio

from quorate.library.callers import until_done, until_done_shielded
from quorate.library.errors import Closed
from quorate.library.interpreter import open_connections, refuse_green_threads
from quorate.library.pending import Pending
from quorate.metadata import system

_DISCONNECT_S: Final = 10
"""How long a caller waits for the thread to disconnect. The thread may be stuck."""


class Job[T]:
    """Work in a `LoopThread`. A caller that is interrupted or cancelled while it waits cancels the job."""

    def __init__(self, outcome: Pending[T], cancel: Callable[[], None]) -> None:
        self.outcome: Final = outcome
        self.cancel: Final = cancel
        """Cancels the job without waiting. It may be called anywhere, even by the garbage collector."""

    def result(self) -> T:
        """Blocks the calling thread until the job finishes, and returns its result."""
        try:
            return self.outcome.result()
        except BaseException:
            self.cancel()
            raise

    async def awaited(self) -> T:
        """Waits for the job under asyncio or trio, and returns its result."""
        try:
            await until_done(self.outcome)
        except BaseException:
            self.cancel()
            raise
        return self.outcome.result()


class LoopThread[Connection]:
    """Runs one connection and its jobs in a trio thread. It opens once, and any thread of that process may use it."""

    def __init__(
        self,
        name: str,
        connect: Callable[[], contextlib.AbstractAsyncContextManager[Connection]],
        *,
        lingers_s: float = 0,
        on_close: Callable[[], None] = lambda: None,
        at_exit: Callable[[], Callable[[], None]] | None = None,
    ) -> None:
        """
        name: the public class, for errors and for the thread.
        lingers_s: how long the end of `connect` may wait before it disconnects.
        on_close: is called first by each `close`.
        at_exit: is called after the `close` of the interpreter's exit, when only daemon threads are left.
            It returns the function that the exit calls in place of `wait_closed`.
        """
        self._name = name
        self._connect = connect
        self._lingers_s = lingers_s
        self._on_close = on_close
        self._at_exit = at_exit
        self._exit_wait: Callable[[], None] | None = None
        self._close_deadline = 0.0
        """The deadline of all waits for the disconnection. The first wait sets it."""
        self.connection: Connection | None = None
        """The open connection. Other threads may read its plain attributes."""
        self._pid = os.getpid()
        self._token: trio.lowlevel.TrioToken | None = None
        self._work = trio.CancelScope()
        """What closing cancels: the attempt to connect, and later the jobs."""
        self._serving: tuple[Connection, trio.Nursery] | None = None
        """The connection and the nursery for its jobs. Only the loop's thread uses them."""
        self._is_stopping = False
        self._opened: Pending[None] = Pending()
        self._closed: Pending[None] = Pending()

    @property
    def is_forked(self) -> bool:
        """Whether this is a child process, which has the memory of its parent but not its threads."""
        return os.getpid() != self._pid

    @property
    def can_run(self) -> bool:
        """Whether the thread was started in this process, and the interpreter still schedules it."""
        return self._token is not None and not self.is_forked and not sys.is_finalizing()

    @property
    def is_open(self) -> bool:
        return self.connection is not None and not self._is_stopping and not self.is_forked

    def require_open(self) -> Connection:
        """Returns the connection, or raises `Closed` if it is not open."""
        connection = self.connection
        if connection is None or not self.is_open:
            raise self._not_open()
        return connection

    def open(self) -> Job[None]:
        """Starts the thread. The job ends when the connection is made, or with the error that prevented it."""
        if self._token is not None:
            raise RuntimeError(f"A {self._name} can be started or entered only once. Make a new one.")
        refuse_green_threads(self._name)
        open_connections[self] = threading.current_thread()
        self._pid = os.getpid()
        token: Pending[trio.lowlevel.TrioToken] = Pending()
        threading.Thread(target=self._run, args=(token,), name=f"quorate {self._name}", daemon=True).start()
        self._token = token.result()
        return Job(self._opened, self.close)

    def submit[T](self, work: Callable[[Connection], Awaitable[T]]) -> Job[T]:
        """Runs `work` in a task. If the connection is not open, or is closed meanwhile, the job ends with `Closed`."""
        outcome: Pending[T] = Pending()
        scope = trio.CancelScope()
        if not self._call_soon(self._start, work, outcome, scope):
            outcome.set_exception(self._not_open())
        return Job(outcome, lambda: self.cancel_soon(scope))

    def close(self) -> None:
        """Cancels all jobs, and then ends the connection. It returns at once, and may be called anywhere."""
        self._on_close()
        self._is_stopping = True
        self._call_soon(self._cancel_work)

    def close_at_exit(self) -> Callable[[], None]:
        self.close()
        if self._exit_wait is None:
            self._exit_wait = self.wait_closed if self._at_exit is None else self._at_exit()
        return self._exit_wait

    def wait_closed(self) -> None:
        """Blocks until the connection is closed, or the closing deadline passes."""
        if self._closed.wait(self._closing_s()):
            self._closed.result()

    async def until_closed(self) -> None:
        """The async version of `wait_closed`, for asyncio and trio. It also waits in a cancelled task."""
        if closing_s := self._closing_s():
            await until_done_shielded(self._closed, closing_s)
        if self._closed.done():
            self._closed.result()

    def _closing_s(self) -> float:
        if not self.can_run or not self._is_stopping:
            return 0
        if not self._close_deadline:
            self._close_deadline = system.elapsed_s() + self._lingers_s + _DISCONNECT_S
        return max(0, self._close_deadline - system.elapsed_s())

    def cancel_soon(self, scope: trio.CancelScope) -> None:
        """Cancels a scope of the loop's thread. It may be called anywhere, even by the garbage collector."""
        self._call_soon(scope.cancel)

    def _call_soon(self, function: Callable[..., object], *arguments: object) -> bool:
        """Schedules a call in the loop's thread. Returns False if no loop is running."""
        if self._token is None or self.is_forked:
            return False
        try:
            self._token.run_sync_soon(function, *arguments)
        except trio.RunFinishedError:
            return False
        return True

    def _not_open(self) -> Closed:
        if self.is_forked:
            what = f"This {self._name} belongs to the parent process."
            return Closed(what, remedy="make a new one after the fork")
        if self._is_stopping:
            return Closed(f"This {self._name} was closed, so it is not open any more.")
        what = f"This {self._name} is not open."
        return Closed(what, remedy="open it first, as its `with` or `async with` block does")

    # -- in the loop's thread

    def _run(self, token: Pending[trio.lowlevel.TrioToken]) -> None:
        try:
            trio.run(self._serve, token)
        except BaseException as error:  # noqa: BLE001  the first caller that waits gets it
            _fail_first_pending(error, token, self._opened, self._closed)
        else:
            _fail_first_pending(self._not_open(), self._opened)
        self.connection = None
        open_connections.pop(self, None)
        self._closed.set_result(None)

    def _cancel_work(self) -> None:
        self._work.cancel()

    async def _serve(self, token: Pending[trio.lowlevel.TrioToken]) -> None:
        token.set_result(trio.lowlevel.current_trio_token())
        with self._work:
            async with self._connect() as connection, trio.open_nursery() as nursery:
                self._work = nursery.cancel_scope
                self._serving = (connection, nursery)
                self.connection = connection
                self._opened.set_result(None)
                try:
                    await trio.sleep_forever()
                finally:
                    self._serving = None

    def _start[T](
        self, work: Callable[[Connection], Awaitable[T]], outcome: Pending[T], scope: trio.CancelScope
    ) -> None:
        if self._serving is None:
            outcome.set_exception(self._not_open())
            return
        connection, nursery = self._serving

        async def run() -> None:
            try:
                with scope:
                    outcome.set_result(await work(connection))
            except Exception as error:  # noqa: BLE001  the caller gets it
                outcome.set_exception(error)
            finally:
                _fail_first_pending(self._not_open(), outcome)

        nursery.start_soon(run)


def _fail_first_pending(error: BaseException, *outcomes: Pending[Any]) -> None:
    for outcome in outcomes:
        if not outcome.done():
            outcome.set_exception(error)
            return
