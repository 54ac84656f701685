"""A blocking ZooKeeper client without threads or back-off, so that its timings are the server's."""

import socket
import struct
from collections.abc import Iterable
from typing import Final

from benchmarks.load import LoadFailed
from quorate.metadata.protocol.framing import framed
from quorate.network.ports import LOOPBACK

SESSION_MS: Final = 18_000
"""Kafka's default."""
_TIMEOUT_S: Final = 60
_INT: Final = struct.Struct(">i")
_CREATE, _SET_DATA, _PING, _MULTI, _CLOSE = 1, 5, 11, 14, -11
_PING_XID: Final = -2
_OPEN_ACL: Final = struct.pack(">ii", 1, 31) + framed(b"world") + framed(b"anyone")
_IN_MULTI: Final = struct.Struct(">i?i")  # type, is the end, error


def handshake(timeout_ms: int, session: int = 0, password: bytes = bytes(16)) -> bytes:
    return framed(struct.pack(">iqiq", 0, 0, timeout_ms, session) + framed(password) + b"\0")


def create(path: str, data: bytes = b"", *, ephemeral: bool = False) -> bytes:
    return _INT.pack(_CREATE) + framed(path.encode()) + framed(data) + _OPEN_ACL + _INT.pack(ephemeral)


def set_data(path: str) -> bytes:
    return _INT.pack(_SET_DATA) + framed(path.encode()) + framed(b"") + _INT.pack(-1)


def multi(creates: Iterable[bytes]) -> bytes:
    parts = (_IN_MULTI.pack(_CREATE, False, -1) + request[_INT.size :] for request in creates)
    return b"".join((_INT.pack(_MULTI), *parts, _IN_MULTI.pack(-1, True, -1)))


class Client:
    """One session. Every call raises OSError if the connection ends, and LoadFailed if the server refuses."""

    def __init__(self) -> None:
        self._session, self._password = 0, bytes(16)
        self._xid = 0
        self._socket: socket.socket

    def connect(self, port: int) -> None:
        """Opens or resumes the session; `await_session` must follow."""
        self._socket = socket.create_connection((LOOPBACK, port), _TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.sendall(handshake(SESSION_MS, self._session, self._password))

    def await_session(self) -> None:
        timeout_ms, self._session, self._password = struct.unpack_from(">4xiq4x16s", self._frame())
        if timeout_ms <= 0:
            raise LoadFailed("a session has expired")

    def send(self, request: bytes) -> None:
        self._xid += 1
        self._socket.sendall(framed(_INT.pack(self._xid) + request))

    def ping(self) -> None:
        self._socket.sendall(framed(struct.pack(">ii", _PING_XID, _PING)))

    def receive(self) -> int:
        """The zxid of the next answer."""
        answer = self._frame()
        zxid, error = struct.unpack_from(">4xqi", answer)
        if error or answer[16:20] == _INT.pack(-1):  # or the first result of a multi is an error
            raise LoadFailed(f"a request failed: {answer[:40]!r}")
        return int(zxid)

    def call(self, request: bytes) -> int:
        self.send(request)
        return self.receive()

    def close(self) -> None:
        self.call(_INT.pack(_CLOSE))
        self.disconnect()

    def disconnect(self) -> None:
        self._socket.close()

    def _frame(self) -> bytes:
        return self._read(_INT.unpack(self._read(_INT.size))[0])

    def _read(self, count: int) -> bytes:
        data = b""
        while len(data) < count:
            if not (more := self._socket.recv(count - len(data))):
                raise ConnectionError("the server closed the connection")
            data += more
        return data


def connected(port: int) -> Client:
    client = Client()
    client.connect(port)
    client.await_session()
    return client
