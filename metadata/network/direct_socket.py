"""Fast access to a connection's socket: writes without a task switch, reads with one system call (shell).

A response is written in the turn that created it, unless another write is running: a writer task would cost a round of
the scheduler, a large part of the latency of a durable write. The writer task writes what the socket does not accept
immediately. Reads wait first and then read once, because there is rarely data already.

If every write goes through the writer task, a single client's durable writes take 1.3 times as long.
"""

import os
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import trio

from quorate.metadata.network.poller import READ_BYTES, Poller


def accept_now(source: trio.abc.Listener[Any]) -> trio.SocketStream | None:
    """Accepts a connection that is already queued, without a turn of the event loop for each.

    None: there is none, the source is no socket, or there is an error, which the source's own `accept` will raise.
    """
    if not isinstance(source, trio.SocketListener):
        return None
    listening = source.socket
    try:
        with socket.fromfd(listening.fileno(), listening.family, listening.type) as direct:
            direct.setblocking(False)
            accepted, _ = direct.accept()
    except OSError:
        return None
    return trio.SocketStream(trio.socket.from_stdlib_socket(accepted))


class DirectSocket:
    """Reads and writes a stream's socket directly, bypassing trio's stream methods where possible.

    A stream that is not a plain socket is read through its own `feed` and written through its own `write`, if it
    has them, as TLS does. Otherwise, as in tests, it is never written directly.
    """

    __slots__ = ("_feed", "_socket", "_stream", "_write")

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._socket = stream.socket if isinstance(stream, trio.SocketStream) else None
        self._write: Callable[[bytes | memoryview], int] | None = getattr(stream, "write", None)
        self._feed: Callable[[Callable[[bytes], bool]], Awaitable[bool]] | None = getattr(
            stream, "feed", None
        )

    def write(self, data: bytes | memoryview) -> int:
        """Writes without waiting, and returns the number of bytes written.

        0: the buffer is full, the connection broke, or the stream has no direct write. The caller leaves the rest to
        its writer task, which reports any error.
        """
        if self._socket is None:
            return 0 if self._write is None else self._write(data)
        descriptor = self._socket.fileno()
        if descriptor < 0:  # closed, and the number may be reused by now
            return 0
        try:
            return os.write(descriptor, data)
        except OSError:
            return 0  # the buffer is full, or the connection broke: the writer task gets the same error

    async def read(self) -> bytes | bytearray:
        """Reads some bytes. Returns no bytes at the end of the stream.

        Raises:
            trio.BrokenResourceError, trio.ClosedResourceError: as the stream's own `receive_some`.
        """
        if self._socket is None:
            return await self._stream.receive_some(READ_BYTES)
        while True:
            descriptor = self._socket.fileno()
            if descriptor < 0:
                raise trio.ClosedResourceError
            await trio.lowlevel.wait_readable(descriptor)
            try:
                return os.read(descriptor, READ_BYTES)
            except BlockingIOError:
                continue  # a spurious wakeup
            except OSError as error:
                raise trio.BrokenResourceError(f"socket connection broken: {error}") from error

    async def feed(self, take: Callable[[bytes], bool]) -> bool:
        """Passes received data to `take` immediately, until `take` returns False (True) or the stream ends (False).
        Raises what `take` raises.

        Do not close the stream before this ends: unlike `read` it may not notice.

        Raises:
            trio.BrokenResourceError: the connection broke.
            trio.ClosedResourceError: the stream was already closed.
        """
        if self._feed is not None:
            return await self._feed(take)
        poller = None if self._socket is None else Poller.of_this_run()
        if self._socket is not None and poller is not None:
            descriptor = self._socket.fileno()
            if descriptor < 0:
                raise trio.ClosedResourceError
            return await poller.feed(descriptor, take)
        while data := await self.read():
            if not take(bytes(data)):
                return True
        return False
