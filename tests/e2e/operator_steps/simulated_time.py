"""Runs whole nodes on real loopback sockets and files, with a clock that jumps whenever all tasks wait.

The clock would jump while a thread works, because trio then sees only waiting tasks. So the nodes' blocking calls run
in the event loop. A call that needs the loop to respond gets a thread, and the clock stands still meanwhile.
"""

import contextlib
import math
import os
import socket
import threading
import time
import types
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from unittest import mock

import trio
import trio.testing

from quorate.metadata import clock, system
from quorate.raft.core.effects import Flush
from quorate.raft.disk.flush_thread import FlushThread

_run_in_thread = trio.to_thread.run_sync
_create_connection = socket.create_connection


class _NeedsThread(BaseException):
    """Ends a call in the event loop that would wait for a node of the same loop."""


class RealTime:
    """The system's clock, for a cluster with Kafka brokers."""

    clock: trio.testing.MockClock | None = None

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        yield

    @contextlib.contextmanager
    def holding(self, change: int = 1) -> Iterator[None]:
        yield

    async def in_thread[T](self, call: Callable[[], T]) -> T:
        with self.holding():
            return await _run_in_thread(call)


class SimulatedTime(RealTime):
    """The clock of one history."""

    clock: trio.testing.MockClock

    def __init__(self) -> None:
        self.clock = trio.testing.MockClock(autojump_threshold=0)
        self._threads = 0

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        began_ns = time.time_ns()
        wall_clock = types.SimpleNamespace(time_ns=lambda: began_ns + int(self.clock.current_time() * 1e9))
        with (
            mock.patch.object(clock, "time", wall_clock),
            mock.patch.object(trio.to_thread, "run_sync", self._run_sync),
            mock.patch.object(trio.lowlevel, "start_thread_soon", lambda call, *_, **__: call()),
            mock.patch.object(socket, "create_connection", _connect_from_thread),
            mock.patch.object(FlushThread, "start", _flush_inline),
            mock.patch.object(system, "release_free_memory", return_value=None),
        ):
            yield

    @contextlib.contextmanager
    def holding(self, change: int = 1) -> Iterator[None]:
        """Stops the clock for a thread. A thread that waits for the event loop releases it with -1."""
        self._count_threads(change)
        try:
            yield
        finally:
            self._count_threads(-change)

    def _count_threads(self, change: int) -> None:
        self._threads += change
        self.clock.autojump_threshold = math.inf if self._threads else 0

    async def _run_sync(self, call: Callable[..., Any], *args: object, **_: object) -> Any:
        await trio.lowlevel.checkpoint()
        with contextlib.suppress(_NeedsThread):
            return call(*args)
        return await self.in_thread(partial(call, *args))


@contextlib.contextmanager
def without_fsync() -> Iterator[None]:
    """A killed node keeps what it has written, so the tests need not wait for the disk."""
    with contextlib.ExitStack() as patches:
        for name in {"fsync", "fdatasync"} & {*dir(os)}:
            patches.enter_context(mock.patch.object(os, name, _skip))
        yield


def _connect_from_thread(*args: Any, **options: Any) -> socket.socket:
    """A controller tries renewed stores in blocking handshakes with its peers, before it changes anything."""
    if threading.current_thread() is threading.main_thread():
        raise _NeedsThread
    return _create_connection(*args, **options)


def _flush_inline(self: FlushThread, flush: Flush, *, wait_inline: bool) -> bool:
    self._flush_log(lambda: None)
    if not wait_inline:
        self.running = True
        trio.lowlevel.current_trio_token().run_sync_soon(self._report, flush)
    return wait_inline


def _skip(_descriptor: int) -> None:
    pass
