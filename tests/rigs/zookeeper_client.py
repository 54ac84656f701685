"""A ZooKeeper client that sends exactly what a test tells it to. `zookeeper_requests` makes the requests."""

from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress
from typing import Any, Final

import trio
from kazoo.protocol import serialization as kazoo

from quorate.metadata.protocol.framing import FrameBuffer
from quorate.zookeeper.jute import Reader
from quorate.zookeeper.messages import WATCH_XID
from tests.rigs.zookeeper_requests import Reply, encoded

PATIENCE_S: Final = 60.0


class RawSession:
    """The handshake without a socket, for a client that paces its own bytes."""

    def __init__(self) -> None:
        self.session = 0
        self.password = bytes(16)
        self.timeout_ms = 0
        """The granted timeout. It is 0 if the session has expired."""

    def handshake(self, timeout_ms: int, zxid: int = 0) -> bytes:
        """Returns the message that opens the session, or resumes it."""
        return bytes(kazoo.Connect(0, zxid, timeout_ms, self.session, self.password, False).serialize())

    def accept(self, response: bytes) -> None:
        reader = Reader(response)
        assert reader.i32() == 0
        self.timeout_ms, self.session, self.password = reader.i32(), reader.i64(), reader.buffer() or b""


class RawClient(RawSession):
    """A connection without the retries and pings of a library."""

    def __init__(self, stream: trio.SocketStream) -> None:
        super().__init__()
        self.stream = stream
        self.events: list[tuple[int, str]] = []
        """Those that came before the responses to `call`."""
        self._frames = FrameBuffer()
        self._waiting: list[bytes] = []

    async def connect(
        self, session: int = 0, password: bytes = bytes(16), *, zxid: int = 0, timeout_ms: int = 10_000
    ) -> bool:
        """False: the server closed the connection without a response."""
        self.session, self.password = session, password
        await self.frame(self.handshake(timeout_ms, zxid))
        message = await self.receive()
        if message is None:
            return False
        self.accept(message)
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
        response_xid, _, error = await self.response()
        assert response_xid == xid
        return error

    async def call(self, request: Any) -> Reply:
        await self.send(1, request)
        while True:
            message = await self.receive()
            assert message is not None, "the connection was closed"
            if (reply := Reply.of(message)).xid != WATCH_XID:
                assert reply.xid == 1
                return reply
            self.events.append(reply.event())

    async def do(self, *requests: Any) -> None:
        """Each must succeed."""
        for request in requests:
            assert (await self.call(request)).error == 0, request

    async def synced_events(self) -> list[tuple[int, str]]:
        """Those of all writes so far, since the last call."""
        await self.do(kazoo.Sync("/"))
        events, self.events = self.events, []
        return events

    async def pipeline(self, messages: list[bytes]) -> None:
        await self.stream.send_all(
            b"".join(len(message).to_bytes(4, "big") + message for message in messages)
        )


class Port:
    """The client port of any server. `stack` closes the connections."""

    def __init__(self, port: int, stack: AsyncExitStack) -> None:
        self.port = port
        self._stack = stack

    async def open(self) -> RawClient:
        stream = await trio.open_tcp_stream("127.0.0.1", self.port)
        await self._stack.enter_async_context(stream)
        return RawClient(stream)

    async def connected(self, **options: Any) -> RawClient:
        wire = await self.open()
        assert await wire.connect(**options)
        return wire

    async def four_letter_word(self, command: bytes) -> str:
        stream = await trio.open_tcp_stream("127.0.0.1", self.port)
        await stream.send_all(command)
        async with stream:
            return b"".join([part async for part in stream]).decode()


async def seconds_until_write(ports: Sequence[int]) -> float:
    """Returns how long it takes until any of these members commits a new session.

    It tries them all at once, and often. A library would add its own connect timeout for each silent member.
    """

    async def try_member(port: int) -> None:
        with trio.move_on_after(5), suppress(OSError, trio.BrokenResourceError):
            async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
                if await RawClient(stream).connect():
                    attempts.cancel_scope.cancel()

    began_s = trio.current_time()
    with trio.fail_after(PATIENCE_S):
        async with trio.open_nursery() as attempts:
            while True:
                for port in ports:
                    attempts.start_soon(try_member, port)
                await trio.sleep(0.25)
    return trio.current_time() - began_s
