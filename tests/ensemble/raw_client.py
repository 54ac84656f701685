"""A client that sends exactly what a test tells it to, running members, and a disk that can stall."""

import contextlib
import threading
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, Final

import attrs
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.main import Running, running_member
from quorate.ensemble.settings import MemberSettings, Server
from quorate.metadata.network.addresses import Address
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.raft.log.files import File, Mode, RealFiles
from quorate.metadata.zookeeper.jute import Reader
from quorate.metadata.zookeeper.messages import WATCH_XID
from tests.ensemble.requests import Reply, encoded
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

TICK_MS: Final = 100
PATIENCE_S: Final = 60.0


class RawClient:
    """A connection without the retries and pings of a library."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self.stream = stream
        self.session = 0
        self.password = b""
        self.timeout_ms = 0
        self.events: list[tuple[int, str]] = []
        """Those that came before the responses to `call`."""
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
        await self.stream.send_all(b"".join(len(one).to_bytes(4, "big") + one for one in messages))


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

    async def four_letter_word(self, word: bytes) -> str:
        stream = await trio.open_tcp_stream("127.0.0.1", self.port)
        await stream.send_all(word)
        async with stream:
            return b"".join([part async for part in stream]).decode()


class ServerRig(Port):
    """A member in this process."""

    def __init__(self, running: Running, stack: AsyncExitStack) -> None:
        super().__init__(running.address.port, stack)
        self.running, self.member, self.ports = running, running.member, running.ports

    def has(self, path: str) -> bool:
        return path in self.member.state.tree.nodes


@contextlib.asynccontextmanager
async def running_members(
    directory: Path, count: int, settings: MemberSettings, **config: Any
) -> AsyncIterator[list[Running]]:
    """They serve when the block begins. A single one is standalone."""
    ports = {one: free_port() for one in range(1, count + 1)} if count > 1 else {}
    servers = {one: Server(host="127.0.0.1", port=port, election_port=port) for one, port in ports.items()}
    members: dict[int, Running] = {}

    async def run(member_id: Any) -> None:
        own = MemberConfig(
            directory=directory / str(member_id),
            member_id=member_id,
            settings=attrs.evolve(settings, servers=servers),
            client_address=Address("127.0.0.1", 0),
            **config,
        )
        async with running_member(own) as running:
            await running.wait_until_serving()
            members[member_id] = running
            await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        for member_id in range(1, count + 1):
            nursery.start_soon(run, member_id)
        await until(lambda: len(members) == count)
        yield [members[member_id] for member_id in sorted(members)]
        nursery.cancel_scope.cancel()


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
