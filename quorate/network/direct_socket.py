"""Accepts, reads and writes sockets directly, to avoid task switches and extra system calls (shell).

A response is written in the event loop iteration that created it, unless another write is running. The writer task
sends only what the socket does not accept immediately. If every write goes through that task, a single client's
durable writes take about 1.6 times as long.

A read first waits until the socket is readable, because data has rarely arrived yet.
"""

import os
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import trio

from quorate.network.poller import READ_BYTES, Poller


def accept_now(source: trio.abc.Listener[Any]) -> trio.SocketStream | None:
    """Accepts a connection that is already queued, without yielding to the event loop.

    Returns None if no connection is queued, if `source` is not a socket, or on an error. The source's own `accept`
    then raises that error.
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

        Returns 0 if the send buffer is full, the connection is broken, or the stream cannot be written directly.
        The caller leaves the remaining bytes to its writer task, which reports any error.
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
        """Passes data to `take` as soon as it arrives.

        Returns True when `take` returns False, and False at the end of the stream. Exceptions from `take`
        propagate.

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
