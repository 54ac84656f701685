"""What the soak's two workloads share: the rate limit, the counts, and connections that end with a reset."""

import abc
import collections
import contextlib
import itertools
import socket
import struct
from collections.abc import Iterator
from typing import Final

import trio

TIMEOUT_S: Final = 30.0
_HELD_CONNECTIONS: Final = 400
_WRITES_PER_CONNECTION: Final = 12
"""A held connection lives for about 5,000 writes, after which a node freezes its objects (`old_objects.py`).
The garbage collector would hide the leak of a connection with a shorter life."""


class Load(abc.ABC):
    """Clients that keep changing a state of constant size. Requests may fail, because servers restart."""

    def __init__(self, rate: float) -> None:
        self.counts: collections.Counter[str] = collections.Counter()
        self.longest_gap_s = 0.0
        self._interval_s = 1 / rate
        self._next_write_s = 0.0
        self._last_write_s: float | None = None
        self._connections_due = trio.Semaphore(0)

    @abc.abstractmethod
    async def write(self) -> None:
        """Creates a large state, and then changes it until cancelled."""

    @abc.abstractmethod
    async def connect(self, slot: int, stack: contextlib.ExitStack) -> None:
        """Opens a connection with `open_until_reset`, and uses it. It replaces the previous one of this slot."""

    async def run(self) -> None:
        """Runs until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.write)
            nursery.start_soon(self._churn_connections)

    async def wait_for_turn(self) -> None:
        """Limits the rate of writes. No burst makes up for a stall."""
        self._next_write_s = max(self._next_write_s + self._interval_s, trio.current_time())
        await trio.sleep_until(self._next_write_s)

    def count_write(self) -> None:
        now_s = trio.current_time()
        self.longest_gap_s = max(self.longest_gap_s, now_s - (self._last_write_s or now_s))
        self._last_write_s = now_s
        self.counts["writes"] += 1
        if self.counts["writes"] % _WRITES_PER_CONNECTION == 0:
            self._connections_due.release()

    @contextlib.contextmanager
    def tolerating_failure(self) -> Iterator[None]:
        try:
            yield
        except OSError, trio.BrokenResourceError, trio.TooSlowError:
            self.counts["failed requests"] += 1

    async def open_until_reset(self, port: int, stack: contextlib.ExitStack) -> trio.SocketStream:
        """Returns a connection that is reset when `stack` closes."""
        stream = await trio.open_tcp_stream("127.0.0.1", port)
        stack.enter_context(stream.socket)
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        stack.callback(self.counts.update, ["reset connections"])
        return stream

    async def _churn_connections(self) -> None:
        """Each round resets the oldest connection and a brand-new one, and holds another."""
        with contextlib.ExitStack() as all_slots:
            slots = [all_slots.enter_context(contextlib.ExitStack()) for _ in range(_HELD_CONNECTIONS)]
            for slot, stack in itertools.cycle(enumerate(slots)):
                await self._connections_due.acquire()
                for _ in range(2):
                    stack.close()
                    with self.tolerating_failure(), trio.fail_after(TIMEOUT_S):
                        await self.connect(slot, stack)
