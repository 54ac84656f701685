"""Buffered, interruptible sockets for kazoo's connection thread (shell).

With kazoo's own, a caller blocks once a few hundred requests are queued, and nothing ends an attempt to connect.
They also take about twenty system calls for each request. After each one, the thread waits for the interpreter's lock,
which takes 5 ms for every busy thread. Here a burst of requests shares its system calls.
"""

import contextlib
import errno
import os
import selectors
import socket
import ssl
from collections.abc import Callable
from typing import Final

from quorate.metadata import system
from quorate.network.keepalive import configure_keepalive

_SEND_AT_BYTES: Final = 16 * 1024
_RECEIVE_BYTES: Final = 64 * 1024
"""The size of one read. It exceeds a TLS record, so no decrypted bytes remain where `poll` cannot see them."""
_WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
_NO_SIGPIPE: Final[int] = getattr(socket, "MSG_NOSIGNAL", 0)


class WakeUp:
    """Wakes kazoo's thread, in place of kazoo's socket pair.

    The event loop owns the sending end and never blocks on it.
    """

    def __init__(self, has_requests: Callable[[], bool]) -> None:
        self.has_requests: Final = has_requests
        self._receiving, self._sending = socket.socketpair()
        self._sending.setblocking(False)
        self._is_waiting = False
        self._is_aborted = False

    def send(self, byte: bytes) -> None:
        """Wakes the thread if it is waiting. kazoo calls this after it has queued a request."""
        if self._is_waiting:
            self._is_waiting = False
            with contextlib.suppress(OSError):  # the thread has been woken already, or has ended
                self._sending.send(byte, _NO_SIGPIPE)

    def recv(self, _size: int) -> None:
        """Does nothing, because `wait` has consumed the bytes. kazoo calls this for each request."""

    def abort(self) -> None:
        """Makes the current wait of kazoo's thread fail, and all later ones."""
        self._is_aborted = True
        self.send(b"\0")
        self._sending.close()

    def close(self) -> None:
        """Closes the receiving end. kazoo's thread calls this when it exits."""
        self._receiving.close()

    def wait(self, peer: socket.socket, events: int, deadline_s: float, *, or_request: bool = False) -> bool:
        """Returns whether the socket is ready. Raises ConnectionAbortedError after `abort`."""
        with system.cheap_selector() as selector:
            selector.register(peer, events)
            selector.register(self._receiving, selectors.EVENT_READ)
            while True:
                self._is_waiting = True  # before the checks, so that a change after them sends a byte
                if self._is_aborted:
                    raise ConnectionAbortedError(errno.ECONNABORTED, "the client is closed")
                if or_request and self.has_requests():
                    return False
                ready = [key.fileobj for key, _ in selector.select(deadline_s - system.elapsed_s())]
                self._is_waiting = False
                if not ready or peer in ready:
                    return bool(ready)
                self._receiving.recv(_RECEIVE_BYTES)


class BufferedSocket:
    """The socket object that kazoo uses. `send` and `recv` touch only buffers, and the wait methods do the I/O."""

    def __init__(self, peer: socket.socket, wake_up: WakeUp) -> None:
        self._peer: Final = peer
        self._wake_up: Final = wake_up
        self._unsent: Final = bytearray()
        self._received: Final = bytearray()

    def setblocking(self, flag: bool) -> None:
        self._peer.setblocking(flag)

    def close(self) -> None:
        self._peer.close()

    def drop(self) -> None:
        """Shuts down the connection, so kazoo's thread reads EOF. `SSLSocket.shutdown` would discard its TLS state."""
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self._peer, socket.SHUT_RDWR)

    def send(self, data: bytes) -> int:
        self._unsent.extend(data)
        return len(data)

    def pending(self) -> int:
        return len(self._received)

    def recv(self, size: int) -> bytes:
        data = bytes(self._received[:size])
        del self._received[:size]
        return data

    def wait_for_room(self, timeout_s: float) -> bool:
        """Waits until the send buffer has room. Returns False if no byte has moved within the timeout."""
        while len(self._unsent) >= _SEND_AT_BYTES:
            if not self._exchange(system.elapsed_s() + timeout_s, or_request=False):
                return False
        return True

    def wait_for_input(self, timeout_s: float, *, or_request: bool) -> list[object]:
        """Returns itself if it has bytes, and the `WakeUp` if a request is queued. Returns neither at the timeout."""
        is_over = False
        while True:
            ready: list[object] = [self] if self._received else []
            if or_request and self._wake_up.has_requests():
                return [*ready, self._wake_up]
            self._flush()
            if ready or is_over:
                return ready
            is_over = not self._exchange(system.elapsed_s() + timeout_s, or_request=or_request)

    def _exchange(self, deadline_s: float, *, or_request: bool) -> bool:
        """Waits for the socket, then receives and sends what it can. Returns False if it did not become ready.

        It reads while it writes, because a server stops reading from a client that does not read its responses.
        """
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if self._unsent else 0)
        if not self._wake_up.wait(self._peer, events, deadline_s, or_request=or_request):
            return False
        with contextlib.suppress(*_WOULD_BLOCK):
            data = self._peer.recv(_RECEIVE_BYTES)
            if not data:
                raise ConnectionResetError(errno.ECONNRESET, "the connection has ended")
            self._received.extend(data)
        self._flush()
        return True

    def _flush(self) -> None:
        if self._unsent:
            with contextlib.suppress(*_WOULD_BLOCK):
                del self._unsent[: self._peer.send(self._unsent)]


def connect(address: tuple[str, int], wake_up: WakeUp, timeout_s: float) -> socket.socket:
    """Connects to an IP address. Raises OSError."""
    family, kind, _, _, socket_address = socket.getaddrinfo(*address, type=socket.SOCK_STREAM)[0]
    with contextlib.ExitStack() as on_failure:
        peer = on_failure.enter_context(socket.socket(family, kind))
        peer.setblocking(False)
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        configure_keepalive(peer)
        with contextlib.suppress(BlockingIOError):
            peer.connect(socket_address)
        if not wake_up.wait(peer, selectors.EVENT_WRITE, system.elapsed_s() + timeout_s):
            raise TimeoutError(errno.ETIMEDOUT, "no response to the attempt to connect")
        if code := peer.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        on_failure.pop_all()
    return peer


def tls_handshake(peer: ssl.SSLSocket, wake_up: WakeUp, timeout_s: float) -> None:
    """Performs the TLS handshake. On failure it closes the socket and raises OSError."""
    deadline_s = system.elapsed_s() + timeout_s
    with contextlib.ExitStack() as on_failure:
        on_failure.enter_context(peer)
        while events := _continue_handshake(peer):
            if not wake_up.wait(peer, events, deadline_s):
                raise TimeoutError(errno.ETIMEDOUT, "no response in the TLS handshake")
        on_failure.pop_all()


def _continue_handshake(peer: ssl.SSLSocket) -> int:
    """Returns the events to wait for, or 0 when it is complete."""
    try:
        peer.do_handshake()
    except ssl.SSLWantReadError:
        return selectors.EVENT_READ
    except ssl.SSLWantWriteError:
        return selectors.EVENT_WRITE
    return 0
