"""A client's connection to the ZooKeeper server: its socket, its buffers, and what all buffers may hold (shell)."""

from collections import deque
from collections.abc import Callable
from typing import Final

import trio

from quorate.metadata.network.direct_socket import DirectSocket
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.zookeeper.limits import ServerLimits
from quorate.metadata.zookeeper.service import MESSAGE_OVERHEAD, Client
from quorate.metadata.zookeeper.znodes import JUTE_MAXBUFFER

_LINGER_S: Final = 5.0
"""Timeout for sending the last responses to a client."""
_UNCOUNTED_BYTES: Final = 1024
"""So little input is not worth the time to count it."""
_SEND_BYTES: Final = 256 * 1024
"""Queued messages are joined up to this size."""


class BufferBudget:
    """The bytes in the buffers of all connections."""

    def __init__(self, limits: ServerLimits, on_closed: Callable[["Connection"], None]) -> None:
        """`on_closed`: called with each connection that is closed for the limit."""
        self.total_bytes = 0
        self._limits = limits
        self._on_closed = on_closed
        self._bytes: dict[Connection, int] = {}

    @property
    def queue_bytes(self) -> int:
        """What may be queued for one client before its requests wait.

        Once a quarter of the budget is used, each client gets one response at a time, so that many clients that do read
        do not reach the limit.
        """
        return self._limits.client_queue_bytes if 4 * self.total_bytes < self._limits.buffer_bytes else 0

    def update(self, connection: "Connection", size: int) -> None:
        """Records what a connection holds; above the limit, aborts those that hold the most."""
        self.total_bytes += size - self._bytes.pop(connection, 0)
        if size:
            self._bytes[connection] = size
        if self.total_bytes > self._limits.buffer_bytes:
            largest = max(self._bytes, key=self._bytes.__getitem__)
            self._on_closed(largest)
            largest.abort()


class Connection:
    def __init__(self, client: Client, stream: trio.abc.Stream, budget: BufferBudget) -> None:
        self.client: Final = client
        self.stream: Final = stream
        self.socket: Final = DirectSocket(stream)
        self.frames: Final = FrameBuffer(JUTE_MAXBUFFER)
        self.scope: Final = trio.CancelScope()
        self.closing = False
        self.unsent_bytes = 0
        self._budget = budget
        self._unsent: deque[bytes] = deque()
        self._received_bytes = 0
        self._wake_writer = trio.Event()
        self._progress: trio.Event | None = None

    async def receive(self) -> bool:
        """Reads into `frames`, which has no complete frame; False: the client has closed the connection."""
        if self._received_bytes:
            self._count_received()
        data = await self.socket.read()
        self.frames.feed(data)
        if self.frames.size > _UNCOUNTED_BYTES:
            self._count_received()
        return bool(data)

    def send(self, data: bytes) -> None:
        """Writes at once what the socket accepts, and queues the rest."""
        if not self._unsent:
            data = data[self.socket.write(data) :]
        if data and not self.scope.cancel_called:
            self._unsent.append(data)
            self._wake_writer.set()
            self.unsent_bytes += len(data) + MESSAGE_OVERHEAD
            self._update_budget()
        self._wake_reader()

    @property
    def is_behind(self) -> bool:
        """Whether so much is queued for the client that its requests must wait."""
        queued = self.unsent_bytes + self.client.waiting_bytes
        return queued > 0 and queued > self._budget.queue_bytes

    async def wait_while_behind(self) -> None:
        while self.is_behind:
            self._progress = trio.Event()
            await self._progress.wait()

    async def run_writer(self) -> None:
        """Sends what the socket did not accept at once. After `close_when_sent` it then cancels `scope`."""
        while self._unsent or not self.closing:
            if not self._unsent:
                self._wake_writer = trio.Event()
                await self._wake_writer.wait()
                continue
            parts, size = [], 0
            for data in self._unsent:
                parts.append(data)
                size += len(data) + MESSAGE_OVERHEAD
                if size >= _SEND_BYTES:
                    break
            await self.stream.send_all(b"".join(parts))
            for _ in parts:  # only now: `send` must not write while they are sent
                self._unsent.popleft()
            self.unsent_bytes -= size
            self._update_budget()
            self._wake_reader()
        self.scope.cancel()

    def close_when_sent(self) -> None:
        self.closing = True
        self.scope.deadline = min(self.scope.deadline, trio.current_time() + _LINGER_S)
        self._wake_writer.set()

    def abort(self) -> None:
        """Closes the connection without sending what is queued."""
        self.closing = True
        self.scope.cancel()
        self._budget.update(self, 0)

    async def aclose(self) -> None:
        """Frees buffers and socket, once reader and writer have ended."""
        self.abort()
        self._unsent.clear()
        self.frames.rest()
        await trio.aclose_forcefully(self.stream)

    def _count_received(self) -> None:
        self._received_bytes = self.frames.size
        self._update_budget()

    def _update_budget(self) -> None:
        if not self.scope.cancel_called:
            self._budget.update(self, self.unsent_bytes + self._received_bytes)

    def _wake_reader(self) -> None:
        if self._progress is not None:
            self._progress.set()
            self._progress = None
