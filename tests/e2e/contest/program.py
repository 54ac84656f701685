"""A contender's program, which is built for one end. It uses only public names, unless it plants a bug.

- SIGTERM: the handler calls `close(wait=False)` in the thread that works, or `close()` if that holds a plain lock.
  In async code, one task leaves the `Coordinator`'s block while another works.
- Ctrl-C: it strikes the thread that works, or the runtime passes it to the task that works.
- exception: it ends the `Coordinator`'s block while a thread works, or the group of the task that works.
- close: another thread calls `close()`.
- cancelled scope: it surrounds the `Coordinator` and the work. Blocking work is in a thread that the scope abandons.
- plain exit: the main thread returns without closing, while a daemon thread works or runs the event loop.
"""

import argparse
import asyncio
import atexit
import contextlib
import faulthandler
import os
import signal
import sys
import threading
import time
import traceback
from collections.abc import Awaitable, Callable
from typing import Final

import anyio
import trio

import quorate
from tests.e2e.contest import shards
from tests.e2e.contest.contender import HEAVY, KINDS, LOCK, Contender, in_background, runtime_of, session_of
from tests.e2e.contest.history import EXIT_CODES

BUGS: Final = (
    "late-deadline",
    "no-cancellation",
    "release-at-close",
    "no-exit-hook",
    "disconnect-at-timeout",
    "uncounted-shield",
)
_POLL_S: Final = 0.1


def works_in_daemon(kind: str, end: str) -> bool:
    """Tells whether the holder is a daemon thread, which the interpreter's exit does not join."""
    return end == "plain exit" or (runtime_of(kind) == "blocking" and end in ("exception", "cancelled scope"))


class _Crash(Exception):
    """The exception with which a program is meant to end."""


class _Program:
    def __init__(
        self, kind: str, contender: Contender, coordinator: quorate.Coordinator, has_shards: bool
    ) -> None:
        self._kind = kind
        self._runtime = runtime_of(kind)
        self._contender = contender
        self._coordinator = coordinator
        self._has_shards = has_shards
        self._shall_end = contender.shall_end

    def run(self, end: str) -> None:
        if end == "close":
            in_background(self._close_on_order)
        if self._runtime == "blocking":
            self._run_blocking(end)
        else:
            self._run_async(end)

    def _run_blocking(self, end: str) -> None:
        if end == "SIGTERM":
            signal.signal(
                signal.SIGTERM, lambda *_: self._coordinator.close(wait=self._kind.endswith("lock"))
            )
        match end:
            case "exception":
                with self._coordinator:
                    self._work_in_daemon(self._contend)
                    raise _Crash
            case "cancelled scope":
                trio.run(self._cancel_on_order, self._serve_in_thread)
            case "plain exit":
                self._coordinator.start()
                self._work_in_daemon(self._contend)
            case _:
                with self._coordinator:
                    self._contend()

    def _run_async(self, end: str) -> None:
        run = trio.run if self._runtime == "trio" else lambda main: asyncio.run(main())
        match end:
            case "SIGTERM":
                signal.signal(signal.SIGTERM, lambda *_: self._shall_end.set())
                run(self._leave_on_order)
            case "exception":
                run(self._crash_on_order)
            case "cancelled scope":
                run(lambda: self._cancel_on_order(self._serve))
            case "plain exit":
                self._coordinator.start()
                self._work_in_daemon(lambda: run(self._contend_async))
            case _:
                run(self._serve)

    def _work_in_daemon(self, work: Callable[[], None]) -> None:
        in_background(work)
        self._shall_end.wait()

    def _close_on_order(self) -> None:
        self._shall_end.wait()
        self._coordinator.close()

    async def _serve(self) -> None:
        async with self._coordinator:
            await self._contend_async()

    async def _serve_in_thread(self) -> None:
        async with self._coordinator:
            await trio.to_thread.run_sync(self._contend, abandon_on_cancel=True)

    async def _leave_on_order(self) -> None:
        async with anyio.create_task_group() as tasks, self._coordinator:
            tasks.start_soon(self._contend_async)
            await _until(self._shall_end.is_set)

    async def _crash_on_order(self) -> None:
        group = trio.open_nursery() if self._runtime == "trio" else asyncio.TaskGroup()
        async with self._coordinator, group as tasks:
            if isinstance(tasks, trio.Nursery):
                tasks.start_soon(self._contend_async)
            else:
                tasks.create_task(self._contend_async())
            await _until(self._shall_end.is_set)
            raise _Crash

    async def _cancel_on_order(self, serve: Callable[[], Awaitable[None]]) -> None:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(serve)
            await _until(self._shall_end.is_set)
            tasks.cancel_scope.cancel()

    def _start_threads(self) -> None:
        if self._has_shards:
            shards.start_threads(self._kind, self._contender, self._coordinator)
        self._contender.start_threads(self._coordinator)

    def _is_closed(self) -> bool:
        return self._coordinator.state == "closed"

    def _contend(self) -> None:
        contend = _blocking_election if self._kind.endswith("election") else _blocking_lock
        self._start_threads()
        with contextlib.suppress(quorate.Closed):
            contend(self._contender, self._coordinator)
        self._contender.note("finished")
        while self._contender.is_finished and not self._is_closed():
            time.sleep(_POLL_S)

    async def _contend_async(self) -> None:
        contend = _async_election if self._kind.endswith("election") else _async_lock
        self._start_threads()
        with contextlib.suppress(quorate.Closed):
            await contend(self._contender, self._coordinator)
        self._contender.note("finished")
        if self._contender.is_finished:
            await _until(self._is_closed)


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110  a thread or a signal changes it
        await anyio.sleep(_POLL_S)


def _blocking_lock(contender: Contender, coordinator: quorate.Coordinator) -> None:
    while not contender.is_finished:
        with contextlib.suppress(quorate.LockLost), coordinator.lock(LOCK) as tenure:
            contender.work(tenure)


def _blocking_election(contender: Contender, coordinator: quorate.Coordinator) -> None:
    for tenure in coordinator.election(LOCK):
        with contextlib.suppress(quorate.LockLost), tenure:  # it may end before the block begins
            contender.work(tenure)
        if contender.is_finished:
            break


async def _async_lock(contender: Contender, coordinator: quorate.Coordinator) -> None:
    while not contender.is_finished:
        with contextlib.suppress(quorate.LockLost):
            async with coordinator.lock(LOCK) as tenure:
                await contender.work_async(tenure)


async def _async_election(contender: Contender, coordinator: quorate.Coordinator) -> None:
    async for tenure in coordinator.election(LOCK):
        with contextlib.suppress(quorate.LockLost):
            async with tenure:
                await contender.work_async(tenure)
        if contender.is_finished:
            break


def _exit_with_traceback(failure: threading.ExceptHookArgs) -> None:
    """An error in any thread, also in the library's, ends the process, so that the run notices it."""
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def _print_unless_intended(_kind: object, error: BaseException, _traceback: object) -> None:
    _, unintended = BaseExceptionGroup("", [error]).split((_Crash, KeyboardInterrupt))
    if unintended is not None:
        traceback.print_exception(error)


def _plant(bug: str) -> None:
    from quorate.library import callers, interpreter
    from quorate.library.coordination import deadline, holding, ticket

    if bug == "late-deadline":
        deadline.PROOF_VALIDITY_SHARE = 3
    elif bug == "no-cancellation":
        ticket.cancelled_at = lambda ending: contextlib.nullcontext()
    elif bug == "release-at-close":
        holding.Holder.close = lambda holder, within_s: holder.session.prepare_closing()
    elif bug == "disconnect-at-timeout":

        async def disconnect(holder, within_s):
            await holder._until(lambda: not holder._holding, within_s)
            holder.session.zookeeper.keep_session()
            holder.close_reported.set_result(None)

        holding.Holder.close = disconnect
    elif bug == "no-exit-hook":
        atexit.unregister(interpreter._close_at_exit)
    elif bug == "uncounted-shield":
        quorate.Tenure.shield = lambda tenure, work: callers.shielded(work)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("kind", choices=(*KINDS, HEAVY))
    parser.add_argument("hosts")
    parser.add_argument("journal")
    parser.add_argument("--end", choices=list(EXIT_CODES), required=True)
    parser.add_argument("--session", type=float, required=True)
    parser.add_argument("--close-timeout", type=float, required=True)
    parser.add_argument("--seed", required=True)
    parser.add_argument("--shards", action="store_true")
    parser.add_argument("--plant", choices=BUGS)
    arguments = parser.parse_args()
    threading.excepthook = _exit_with_traceback
    sys.excepthook = _print_unless_intended
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background jobs ignore it
    faulthandler.register(signal.SIGUSR1)
    if arguments.plant:
        _plant(arguments.plant)
    contender = Contender(arguments.journal, arguments.seed)
    in_background(contender.follow_orders)
    session_s = session_of(arguments.kind, arguments.session)
    coordinator = quorate.Coordinator(
        arguments.hosts,
        session_timeout=session_s,
        timeout=120,
        close_timeout=arguments.close_timeout,
    )
    _Program(arguments.kind, contender, coordinator, arguments.shards).run(arguments.end)


if __name__ == "__main__":
    main()
