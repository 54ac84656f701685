"""The client ports of a member: accepts connections, reads their frames, answers four letter words (shell)."""

import ssl
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Final

import trio

from quorate.ensemble import four_letter_words
from quorate.ensemble.connection import Connection
from quorate.ensemble.member import Member
from quorate.ensemble.sockets import BufferBudget, ClientSocket
from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.network.accepting import RateLimitedWarnings, accept, close_now, connection_budget
from quorate.metadata.network.connection_limits import DISPLACED, TOO_MANY
from quorate.metadata.network.direct_socket import accept_now
from quorate.metadata.network.handshakes import explain_handshake
from quorate.metadata.network.security.tls_stream import TlsStream
from quorate.metadata.network.supervision import survive
from quorate.metadata.zookeeper.acls import Identity
from quorate.metadata.zookeeper.messages import read_connect

_CONNECT_S: Final = 10.0
"""Timeout for TLS and the first message of a connection."""
_CONNECT_BYTES: Final = 1024
"""Limit of that message, which has 45 bytes."""
_ACCEPTED_AT_ONCE: Final = 64
_BUFFERS_FULL: Final = (
    "the connection with the fullest buffers was closed, because all buffers exceed the limit"
)
_TOO_MANY_OF_HOST: Final = "a connection was refused, because its host has maxClientCnxns already"
_INVALID_INPUT: Final = "a connection was closed after invalid input"


class ClientPorts:
    """All connections of clients. `answer_word` gets a four letter word and the open connections."""

    def __init__(
        self,
        member: Member,
        warnings: RateLimitedWarnings,
        answer_word: Callable[[str, Collection[Connection]], str],
        *,
        max_per_host: int = 0,
        max_total: int = 0,
        reserved: int = 0,
    ) -> None:
        """A limit of 0 is none. `reserved`: the connections of the process that clients do not get."""
        self.buffers: Final = BufferBudget(member.settings.limits, self._closed_for_buffers)
        self._member, self._warnings, self._answer_word = member, warnings, answer_word
        self._sockets: dict[Connection, ClientSocket] = {}
        self._silent: dict[ClientSocket, None] = {}
        """Those that have not sent their first message, the oldest first."""
        self._by_host: Counter[str] = Counter()
        self._max_per_host = max_per_host
        self._max_connections = max(1, connection_budget().connections - reserved)
        if max_total > 0:
            self._max_connections = min(self._max_connections, max_total)

    @property
    def connections(self) -> int:
        return len(self._sockets)

    async def serve(
        self,
        sources: Sequence[trio.SocketListener],
        tls: Callable[[], ssl.SSLContext] | None = None,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Serves one port until cancelled."""
        async with trio.open_nursery() as nursery:
            for source in sources:
                nursery.start_soon(self._accept, source, tls, nursery)
            task_status.started()

    async def _accept(
        self, source: trio.SocketListener, tls: Callable[[], ssl.SSLContext] | None, nursery: trio.Nursery
    ) -> None:
        async with source:
            while True:
                stream: trio.SocketStream | None = await accept(source, self._warnings)
                room = _ACCEPTED_AT_ONCE
                while stream is not None:
                    if (socket := self._admit(stream, nursery)) is None:
                        close_now(stream, nursery)
                    else:
                        nursery.start_soon(self._serve_connection, socket, tls)
                    stream = accept_now(source) if (room := room - 1) else None

    def _admit(self, stream: trio.SocketStream, nursery: trio.Nursery) -> ClientSocket | None:
        """A full member closes the oldest connection that has sent nothing, or else refuses this one."""
        try:
            host, port = stream.socket.getpeername()[:2]
        except OSError:
            return None  # disconnected already
        host = host.removeprefix("::ffff:") if "." in host else host
        if 0 < self._max_per_host <= self._by_host[host]:
            self._warnings.warn(_TOO_MANY_OF_HOST, client=host, limit=self._max_per_host)
            return None
        if len(self._sockets) >= self._max_connections:
            oldest = next(iter(self._silent), None)
            self._warnings.warn(TOO_MANY if oldest is None else DISPLACED, limit=self._max_connections)
            if oldest is None:
                return None
            del self._silent[oldest]
            oldest.abort()
        socket = ClientSocket(stream, host, port, self.buffers, partial(self._start_writer, nursery))
        self._sockets[socket.connection], self._silent[socket] = socket, None
        self._by_host[host] += 1
        return socket

    def _start_writer(self, nursery: trio.Nursery, socket: ClientSocket) -> None:
        nursery.start_soon(socket.run_writer, self._member)

    async def _serve_connection(self, socket: ClientSocket, tls: Callable[[], ssl.SSLContext] | None) -> None:
        connection = socket.connection
        try:
            with socket.reading:
                if await self._open(socket, tls):
                    await self._read_requests(socket)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        except RemoteProtocolError as error:
            self._warnings.warn(_INVALID_INPUT, client=connection.address, why=str(error))
        except Exception as error:  # noqa: BLE001  `survive` decides
            survive(f"serving {connection.address}", error)
        finally:
            self._silent.pop(socket, None)
            try:
                self._member.on_gone(connection)
                await socket.aclose(self._member.linger_ms(connection))
            finally:
                del self._sockets[connection]
                self._by_host[socket.host] -= 1
                if not self._by_host[socket.host]:
                    del self._by_host[socket.host]

    async def _open(self, socket: ClientSocket, tls: Callable[[], ssl.SSLContext] | None) -> bool:
        """False: the connection is to be closed."""
        message = None
        with trio.move_on_after(_CONNECT_S):
            if tls is not None:
                stream = TlsStream(socket.stream, tls(), server_side=True)
                socket.use(stream)
                socket.connection.identities += await _handshake(stream)
            message = await self._first_message(socket)
        if message is not None:
            self._silent.pop(socket, None)
            self._member.connect(socket.connection, read_connect(message))
        return message is not None

    async def _first_message(self, socket: ClientSocket) -> bytes | None:
        """None after a disconnect, or after the response to a four letter word."""
        frames = socket.frames
        while frames.size < 4:
            if not await _receive(socket):
                return None
        data = frames.rest()
        if data[:4] in four_letter_words.WORDS:
            socket.send(self._answer_word(data[:4].decode(), self._sockets.keys()).encode())
            return None
        if int.from_bytes(data[:4], "big") > _CONNECT_BYTES:
            raise RemoteProtocolError(f"{data[:4]!r} begins neither a connect request nor a four letter word")
        frames.feed(data)
        while (message := frames.next_frame()) is None:
            if not await _receive(socket):
                return None
        return message

    async def _read_requests(self, socket: ClientSocket) -> None:
        take = partial(self._take, socket)
        take(b"")  # what has arrived with the first message
        while True:
            await socket.wait_while_full()
            if not await socket.direct.feed(take):
                return

    def _take(self, socket: ClientSocket, data: bytes) -> bool:
        """False: the connection is full."""
        frames, received = socket.frames, []
        frames.feed(data)
        try:
            while frames.size and (frame := frames.next_frame()) is not None:
                received.append(frame)
        finally:  # also the requests before an invalid length
            if data or received:
                self._member.receive(socket.connection, received)
        socket.count_buffers()
        return not socket.connection.is_full

    def _closed_for_buffers(self, socket: ClientSocket) -> None:
        limit = self._member.settings.limits.buffer_bytes
        self._warnings.warn(_BUFFERS_FULL, client=socket.connection.address, limit=limit)


async def _handshake(stream: TlsStream) -> tuple[Identity, ...]:
    """The subject of the client's certificate, if it has one, as Java writes it."""
    try:
        await stream.do_handshake()
        name = stream.client_name()
    except trio.BrokenResourceError as error:
        if not isinstance(error.__cause__, ssl.SSLError) or isinstance(error.__cause__, ssl.SSLEOFError):
            raise
        raise RemoteProtocolError(f"TLS failed: {explain_handshake(error)}") from None
    except ValueError as error:
        raise RemoteProtocolError(f"the subject of the certificate cannot be read: {error}") from None
    return () if name is None else (Identity("x509", name.text),)


async def _receive(socket: ClientSocket) -> bool:
    data = await socket.direct.read()
    socket.frames.feed(data)
    return bool(data)
