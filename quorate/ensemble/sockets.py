"""Buffers and writes the data of ZooKeeper client sockets, with backpressure and a shared memory budget (shell).

If the buffers exceed that budget, the connection with the fullest ones is closed.
"""

import contextlib
import struct
from collections import deque
from collections.abc import Callable
from socket import MSG_PEEK, SO_LINGER, SOL_SOCKET
from typing import Final

import trio

from quorate.ensemble.connection import Connection
from quorate.ensemble.limits import MESSAGE_OVERHEAD, ServerLimits
from quorate.ensemble.member import Member
from quorate.metadata import system
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.network.direct_socket import DirectSocket
from quorate.zookeeper.acls import Identity

_LINGER_POLL_S: Final = 0.02
_RESET: Final = struct.pack("ii", 1, 0)
"""With SO_LINGER and a time of 0, closing a socket resets its connection."""
_UNCOUNTED_BYTES: Final = 1024
"""Buffers up to this size are not worth the time to count them."""
_REQUEST_OVERHEAD: Final = 48
"""The approximate memory of an undecoded request besides its data, in bytes."""
_SEND_BYTES: Final = 256 * 1024
"""Queued messages are joined up to this size."""
_WAITING_BYTES: Final = 32 * 1024
"""The size limit of a write that waits for the socket. With trio's TCP_NOTSENT_LOWAT, the kernel holds no more."""


class BufferBudget:
    """Limits the total bytes that all connections have buffered, or have reserved for responses."""

    def __init__(self, limits: ServerLimits, on_closed: Callable[[ClientSocket], None]) -> None:
        """`on_closed` is called with each connection that is closed for the limit."""
        self.total_bytes = 0
        self.limits: Final = limits
        self._on_closed = on_closed
        self._bytes: dict[ClientSocket, int] = {}

    @property
    def queue_bytes(self) -> int:
        """Returns how much may be queued for one client before its requests wait.

        Once a quarter of the budget is used, each client gets one response at a time, so that many clients that do read
        do not reach the limit.
        """
        return self.limits.client_queue_bytes if self.has_room_for(0) else 0

    def has_room_for(self, size_bytes: int) -> bool:
        """Tells whether so many more bytes stay within the quarter of the budget that is given out freely."""
        return 4 * (self.total_bytes + size_bytes) < self.limits.buffer_bytes

    @property
    def has_spare_bytes(self) -> bool:
        return 8 * self.total_bytes < self.limits.buffer_bytes

    def update(self, socket: ClientSocket, size_bytes: int) -> None:
        """Records what a socket holds. Above the limit it aborts the largest, which calls this again."""
        counted_before = self._bytes.pop(socket, 0)
        self.total_bytes += size_bytes - counted_before
        if size_bytes:
            self._bytes[socket] = size_bytes
        if self.total_bytes > self.limits.buffer_bytes:
            largest = max(self._bytes, key=self._bytes.__getitem__)
            self._on_closed(largest)
            largest.abort()


class _ClosedLink:
    """Replaces a closed socket, to break the reference cycle with its connection, which `old_objects` never frees."""

    is_congested = False
    may_read_ahead = False
    unread_bytes = 0

    def reserve(self, size_bytes: int) -> bool:
        return False

    def send(self, data: bytes) -> None: ...

    def resume(self) -> None: ...

    def run_in_thread(self, work: Callable[[], None]) -> None: ...

    def close(self) -> None: ...


class ClientSocket:
    """A client's socket and its buffers, as a `connection.Link`.

    One task reads into `frames`. `run_writer` is started only when the socket is full.
    """

    def __init__(
        self,
        stream: trio.SocketStream,
        host: str,
        port: int,
        budget: BufferBudget,
        start_writer: Callable[[ClientSocket], None],
        start_in_thread: Callable[[ClientSocket, Callable[[], None]], None],
    ) -> None:
        self.host: Final = host
        self.connection: Final = Connection(self, f"{host}:{port}", (Identity("ip", host),))
        self.frames: Final = FrameBuffer(budget.limits.request_bytes)
        self.reading: Final = trio.CancelScope()
        self._lingering: Final = trio.CancelScope()
        self.is_closing = False
        self._budget = budget
        self._start_writer = start_writer
        self._start_in_thread = start_in_thread
        self._tcp: Final = stream
        self._unsent: deque[bytes | memoryview] = deque()
        """The messages that the socket has not accepted yet. A writer runs exactly while there are any."""
        self._unsent_bytes = 0
        """The size of `_unsent`, plus an overhead for each message."""
        self._counted_bytes = 0
        """The size that was last reported to the budget."""
        self._is_aborted = False
        self._progress = trio.lowlevel.ParkingLot()
        """The reader, the writer and `aclose` wait here for any change, and then check their own condition."""
        self.use(stream)

    def use(self, stream: trio.abc.Stream) -> None:
        """Reads and writes through this stream from now on. It is the TCP stream, or TLS over it."""
        self.stream = stream
        self.direct = DirectSocket(stream)

    async def peek(self) -> bytes:
        """Waits for the client's next byte, and leaves it in the socket. It is empty after a disconnect."""
        try:
            return await self._tcp.socket.recv(1, MSG_PEEK)
        except OSError:
            return b""

    @property
    def is_congested(self) -> bool:
        return self._unsent_bytes > 0 and self._unsent_bytes > self._budget.queue_bytes

    @property
    def may_read_ahead(self) -> bool:
        return self._budget.has_spare_bytes

    @property
    def unread_bytes(self) -> int:
        return system.unread_bytes(self._tcp.socket.fileno())

    def reserve(self, size_bytes: int) -> bool:
        if not self._budget.has_room_for(size_bytes):
            return False
        self.count_buffers(size_bytes)
        return True

    def send(self, data: bytes) -> None:
        """Writes at once what the socket accepts, and queues the rest."""
        if self._is_aborted:
            return
        if not self._unsent:
            written = self.direct.write(data)
            data = data[written:]
            if data:
                self._start_writer(self)
        if data:
            self._unsent.append(data)
            self._unsent_bytes += len(data) + MESSAGE_OVERHEAD
        self.count_buffers()

    def resume(self) -> None:
        if self._progress:
            self._progress.unpark_all()

    def run_in_thread(self, work: Callable[[], None]) -> None:
        self._start_in_thread(self, work)

    def close(self) -> None:
        self.is_closing = True
        self.reading.cancel()

    def abort(self) -> None:
        """Closes the connection without sending what is queued."""
        self._is_aborted = True
        self.is_closing = True
        self.reading.cancel()
        self._lingering.cancel()
        self._progress.unpark_all()
        self._budget.update(self, 0)

    def count_buffers(self, reserved_bytes: int = 0) -> None:
        """Reports this connection's buffered and reserved bytes to the budget. `reserved_bytes` is a new
        reservation.
        """
        requests = self.connection.requests
        request_bytes = requests.size_bytes + _REQUEST_OVERHEAD * requests.count
        promised_bytes = reserved_bytes + requests.reserved_response_bytes + self.connection.outbox.size_bytes
        size = self._unsent_bytes + self.frames.size + request_bytes + promised_bytes
        if (size > _UNCOUNTED_BYTES or self._counted_bytes) and not self._is_aborted:
            self._counted_bytes = size
            self._budget.update(self, size)

    async def wait_while_full(self) -> None:
        while self.connection.is_full:
            await self._progress.park()

    async def run_writer(self, member: Member) -> None:
        """Sends what the socket did not accept at once, while the lease lasts. It ends when nothing is left."""
        try:
            while self._unsent and not self._is_aborted:
                if member.may_send(self.connection):
                    await self._send_some()
                    is_done = not self._unsent
                    member.on_writable(self.connection)
                    if is_done:
                        break  # If that call has sent more, `send` has started the next writer.
                else:
                    await self._progress.park()
        except trio.BrokenResourceError, trio.ClosedResourceError:  # The second comes after `aclose`.
            self.abort()
        finally:
            self._progress.unpark_all()

    async def _send_some(self) -> None:
        """Writes what the socket accepts now, and waits with only a little more, because no lease is checked then."""
        # The data stays in the queue until it is written, so `send` does not write meanwhile.
        data = self._join_first_messages()
        written = self.direct.write(data[:_SEND_BYTES])
        waiting = data[written : written + _WAITING_BYTES]
        await self.stream.send_all(waiting)
        written += len(waiting)
        self._unsent_bytes -= written
        if written < len(data):
            self._unsent[0] = data[written:]
        else:
            self._unsent.popleft()
            self._unsent_bytes -= MESSAGE_OVERHEAD
        self.count_buffers()

    def _join_first_messages(self) -> memoryview:
        """Replaces the first unsent messages by one, and returns it."""
        messages = [self._unsent.popleft()]
        size_bytes = len(messages[0])
        while self._unsent and size_bytes + len(self._unsent[0]) <= _SEND_BYTES:
            messages.append(self._unsent.popleft())
            size_bytes += len(messages[-1])
        joined = memoryview(messages[0] if len(messages) == 1 else b"".join(messages))
        self._unsent.appendleft(joined)
        self._unsent_bytes -= MESSAGE_OVERHEAD * (len(messages) - 1)
        return joined

    async def aclose(self, linger_ms: int) -> None:
        """Waits up to `linger_ms` for the last responses to leave, and frees the buffers and the socket.

        A reset drops what is left, also in the kernel. It would otherwise go on to tell a client that it is connected.
        """
        try:
            self.is_closing = True
            self._lingering.deadline = trio.current_time() + linger_ms / 1000
            with self._lingering:
                while self._unsent:
                    await self._progress.park()
                while system.unsent_bytes(self._tcp.socket.fileno()):  # noqa: ASYNC110  the kernel has no event
                    await trio.sleep(_LINGER_POLL_S)
        finally:
            if self._unsent or system.unsent_bytes(self._tcp.socket.fileno()):
                with contextlib.suppress(OSError, trio.ClosedResourceError):
                    self._tcp.setsockopt(SOL_SOCKET, SO_LINGER, _RESET)
            self.abort()
            self.frames.rest()
            self.connection.link = _ClosedLink()
            await trio.aclose_forcefully(self.stream)
