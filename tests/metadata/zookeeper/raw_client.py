"""A client that sends exactly what a test tells it to, a running server, and a disk that can stall."""

import threading
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, Final

import trio
from kazoo.protocol import serialization as kazoo
from kazoo.security import OPEN_ACL_UNSAFE

from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.raft.log.files import File, Mode, RealFiles
from quorate.metadata.zookeeper.jute import Reader
from quorate.metadata.zookeeper.server import Running

TICK_MS: Final = 100
PATIENCE_S: Final = 20.0


class RawClient:
    """A connection without the retries and pings of a library."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self.stream = stream
        self.session = 0
        self.password = b""
        self.timeout_ms = 0
        self._frames = FrameBuffer()
        self._waiting: list[bytes] = []

    async def connect(
        self, session: int = 0, password: bytes = bytes(16), *, zxid: int = 0, timeout_ms: int = 10_000
    ) -> bool:
        """False: the server closed the connection without a response."""
        await self.frame(bytes(kazoo.Connect(0, zxid, timeout_ms, session, password, False).serialize()))
        message = await self.receive()
        if message is None:
            return False
        reader = Reader(message)
        assert reader.i32() == 0
        self.timeout_ms, self.session, self.password = reader.i32(), reader.i64(), reader.buffer() or b""
        return True

    async def frame(self, data: bytes) -> None:
        await self.stream.send_all(len(data).to_bytes(4, "big") + data)

    async def send(self, xid: int, request: Any) -> None:
        await self.frame(encoded(xid, request))

    async def receive(self) -> bytes | None:
        """The next message; None: the connection is closed."""
        with trio.fail_after(PATIENCE_S):
            while not self._waiting:
                try:
                    data = await self.stream.receive_some()
                except trio.BrokenResourceError:
                    return None
                if not data:
                    return None
                self._frames.feed(data)
                self._waiting += iter(self._frames.next_frame, None)
        return self._waiting.pop(0)

    async def response(self) -> tuple[int, int, int]:
        """xid, zxid and error code."""
        message = await self.receive()
        assert message is not None
        reader = Reader(message)
        return reader.i32(), reader.i64(), reader.i32()

    async def request(self, xid: int, request: Any) -> int:
        """The error code of its response."""
        await self.send(xid, request)
        found, _, error = await self.response()
        assert found == xid
        return error


def encoded(xid: int, request: Any) -> bytes:
    body = request.serialize()
    return kazoo.int_int_struct.pack(xid, request.type) + (body if isinstance(body, bytes) else bytes(body))


def create(path: str, flags: int = 0) -> Any:
    return kazoo.Create(path, b"x", OPEN_ACL_UNSAFE, flags)


class ServerRig:
    def __init__(self, running: Running, stack: AsyncExitStack) -> None:
        self.running = running
        self.server = running.server
        self._stack = stack

    async def open(self) -> RawClient:
        stream = await trio.open_tcp_stream("127.0.0.1", self.running.address.port)
        await self._stack.enter_async_context(stream)
        return RawClient(stream)

    async def connected(self, **options: Any) -> RawClient:
        wire = await self.open()
        assert await wire.connect(**options)
        return wire

    async def four_letter_word(self, word: bytes) -> str:
        stream = await trio.open_tcp_stream("127.0.0.1", self.running.address.port)
        await stream.send_all(word)
        async with stream:
            return b"".join([part async for part in stream]).decode()

    def has(self, path: str) -> bool:
        return path in self.server.service.state.tree.nodes


class StallingDisk:
    """Files whose flushes wait while `running` is clear, or fail."""

    def __init__(self) -> None:
        self.running = threading.Event()
        self.running.set()
        self.failing = False

    def files(self) -> RealFiles:
        disk = self

        class Files(RealFiles):
            def open(self, path: Path, mode: Mode) -> File:
                file = super().open(path, mode)
                flush = file.fdatasync

                def fdatasync() -> None:
                    disk.running.wait()
                    if disk.failing:
                        raise OSError(5, "Input/output error")
                    flush()

                return _Proxy(file, fdatasync)

        return Files()


class _Proxy:
    def __init__(self, file: File, fdatasync: Any) -> None:
        self._file = file
        self.fdatasync = fdatasync

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)
