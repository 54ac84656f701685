"""One task waits for many sockets, and passes received data on immediately (shell).

Trio wakes a task for each readable socket, and registers the socket with the kernel again each time. That is expensive
for a busy leader. Here each socket is registered once, and trio waits for a single epoll descriptor. Linux only.

Without the poller, the leader needs about 1.2 times the CPU time for a storm of ISR changes from 100 brokers.
"""

import contextlib
import os
from collections.abc import Callable
from typing import Any, Final

import trio

from quorate.metadata import system
from quorate.metadata.errors import check

READ_BYTES: Final = 64 * 1024
"""The size of one read. A larger buffer would need a new memory mapping for each read."""


class Poller:
    """Waits for all sockets of one trio run with a single epoll descriptor, and passes their data to callbacks."""

    def __init__(self) -> None:
        self._epoll = system.Epoll()
        self._waiting: dict[int, _SocketWaiter] = {}

    @staticmethod
    def of_this_run() -> Poller | None:
        """The shared poller of this trio run; None without epoll."""
        if not system.has_epoll():
            return None
        try:
            return _POLLER.get()
        except LookupError:
            poller = Poller()
            _POLLER.set(poller)
            trio.lowlevel.spawn_system_task(poller._run)
            return poller

    @trio.lowlevel.enable_ki_protection
    async def feed(self, descriptor: int, take: Callable[[bytes], bool]) -> bool:
        """Passes a socket's data to `take`. Returns True when `take` returns False, and False at EOF.

        `take` runs with the caller's context variables. Its exceptions are raised here. Do not close the socket before
        this ends: the wait would never end.

        Raises:
            trio.BrokenResourceError: the connection broke.
        """
        check(descriptor not in self._waiting, "two tasks wait for one socket")
        waiting = _SocketWaiter(trio.lowlevel.current_task(), take)
        self._epoll.register(descriptor)
        self._waiting[descriptor] = waiting

        def abort(_: Any) -> trio.lowlevel.Abort:
            self._unregister(descriptor)
            return trio.lowlevel.Abort.SUCCEEDED

        try:
            await trio.lowlevel.wait_task_rescheduled(abort)
        finally:
            if waiting.error is not None:  # also if it was cancelled first
                try:
                    raise waiting.error
                finally:
                    # Its traceback refers to `waiting`, which would be a reference cycle.
                    waiting.error = None
        return waiting.more

    async def _run(self) -> None:
        try:
            while True:
                await trio.lowlevel.wait_readable(self._epoll.fileno())
                self._read_all()
        finally:
            self._epoll.close()

    def _read_all(self) -> None:
        for descriptor, _ in self._epoll.poll(0):
            waiting = self._waiting.get(descriptor)
            if waiting is not None:  # otherwise it was cancelled by the handler of another socket
                self._read(descriptor, waiting)

    def _read(self, descriptor: int, waiting: _SocketWaiter) -> None:
        try:
            data = os.read(descriptor, READ_BYTES)
        except BlockingIOError:
            return  # a spurious wakeup
        except OSError as error:
            waiting.error = trio.BrokenResourceError(f"socket connection broken: {error}")
            waiting.error.__cause__ = error
        else:
            if data and self._deliver(data, waiting):
                return
        if self._waiting.get(descriptor) is waiting:  # otherwise it was cancelled meanwhile
            self._unregister(descriptor)
            trio.lowlevel.reschedule(waiting.task)

    def _deliver(self, data: bytes, waiting: _SocketWaiter) -> bool:
        try:
            if waiting.task.context.run(waiting.take, data):
                return True
            waiting.more = True
        except BaseException as error:  # noqa: BLE001  for the task of this socket, not for those of others
            waiting.error = error
        return False

    def _unregister(self, descriptor: int) -> None:
        del self._waiting[descriptor]
        with contextlib.suppress(OSError):  # closed already: the kernel has forgotten it too
            self._epoll.unregister(descriptor)


class _SocketWaiter:
    """The task that waits for one socket."""

    __slots__ = ("error", "more", "take", "task")

    def __init__(self, task: trio.lowlevel.Task, take: Callable[[bytes], bool]) -> None:
        self.task = task
        self.take = take
        self.more = False
        self.error: BaseException | None = None


_POLLER: Final[trio.lowlevel.RunVar[Poller]] = trio.lowlevel.RunVar("poller")
