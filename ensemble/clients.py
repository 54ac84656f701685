"""The client ports of a member: accepts connections, reads their frames, answers four letter words (shell)."""

import platform
import ssl
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

import trio

from quorate.ensemble import four_letter_words
from quorate.ensemble.agreement import Rivals
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.connection import Connection
from quorate.ensemble.four_letter_words import Mode, NotServing, Status
from quorate.ensemble.leases import LINGER_MS
from quorate.ensemble.member import Member
from quorate.ensemble.sockets import BufferBudget, ClientSocket
from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.network.accepting import (
    RateLimitedWarnings,
    accept,
    close_now,
    connection_budget,
    file_descriptors,
)
from quorate.metadata.network.connection_limits import DISPLACED, TOO_MANY
from quorate.metadata.network.direct_socket import accept_now
from quorate.metadata.network.handshakes import explain_handshake
from quorate.metadata.network.security.tls_stream import TlsStream
from quorate.metadata.network.supervision import survive
from quorate.metadata.raft.node import RaftNode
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


class _Started(NamedTuple):
    member: Member
    node: RaftNode
    rivals: Rivals


def is_current(node: RaftNode) -> bool:
    """Whether it fetches from a leader that responds, and its tree is not far behind that leader's."""
    checks = node.readiness()
    has_stopped_fetching = checks["disk"] is not None and node.flush_overdue_ms is None and not node.leads
    return checks["quorum"] is None and checks["metadata"] is None and not has_stopped_fetching


class ClientPorts:
    """All connections of clients. Until `attach` it answers only four letter words, and closes the others."""

    def __init__(self, config: MemberConfig, warnings: RateLimitedWarnings, *, reserved: int = 0) -> None:
        """`reserved`: the connections of the process that clients do not get."""
        self.buffers: Final = BufferBudget(config.settings.limits, self._closed_for_buffers)
        self.why_waiting: str | None = None
        """The reason that `srvr` gives until `attach`."""
        self._config, self._warnings = config, warnings
        self._started: _Started | None = None
        self._ports = {"clientPort": -1, "secureClientPort": -1}
        self._sockets: dict[Connection, ClientSocket] = {}
        self._silent: dict[ClientSocket, None] = {}
        """Those that have not sent their first message, the oldest first."""
        self._by_host: Counter[str] = Counter()
        self._max_per_host = config.max_connections_per_host
        self._max_connections = max(1, connection_budget().connections - reserved)
        if config.max_connections > 0:
            self._max_connections = min(self._max_connections, config.max_connections)

    def attach(self, member: Member, node: RaftNode, rivals: Rivals) -> None:
        """Its clients are passed to this member from now on."""
        self._started = _Started(member, node, rivals)

    @property
    def connections(self) -> int:
        return len(self._sockets)

    @property
    def mode(self) -> Mode | None:
        """None: the member does not serve."""
        if self._started is None:
            return None
        member, node, _ = self._started
        return (
            _mode(self._config, node)
            if member.is_serving and member.has_leader and is_current(node)
            else None
        )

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
                self._ports["secureClientPort" if tls else "clientPort"] = source.socket.getsockname()[1]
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
        if self._started is None:
            socket.abort()  # it does not even take the short response to a probe
        else:
            nursery.start_soon(socket.run_writer, self._started.member)

    async def _serve_connection(self, socket: ClientSocket, tls: Callable[[], ssl.SSLContext] | None) -> None:
        connection = socket.connection
        try:
            with socket.reading:
                if member := await self._open(socket, tls):
                    await _read_requests(member, socket)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        except RemoteProtocolError as error:
            self._warnings.warn(_INVALID_INPUT, client=connection.address, why=str(error))
        except Exception as error:  # noqa: BLE001  `survive` decides
            survive(f"serving {connection.address}", error)
        finally:
            self._silent.pop(socket, None)
            try:
                linger_ms = LINGER_MS
                if self._started is not None:
                    self._started.member.on_gone(connection)
                    linger_ms = self._started.member.linger_ms(connection)
                await socket.aclose(linger_ms)
            finally:
                del self._sockets[connection]
                self._by_host[socket.host] -= 1
                if not self._by_host[socket.host]:
                    del self._by_host[socket.host]

    async def _open(self, socket: ClientSocket, tls: Callable[[], ssl.SSLContext] | None) -> Member | None:
        """The member that has got its connect request. None: the connection is to be closed."""
        message = None
        with trio.move_on_after(_CONNECT_S):
            if tls is not None:
                stream = TlsStream(socket.stream, tls(), server_side=True)
                socket.use(stream)
                socket.connection.identities += await _handshake(stream)
            message = await self._first_message(socket)
        if message is None or self._started is None:
            return None
        self._silent.pop(socket, None)
        self._started.member.connect(socket.connection, read_connect(message))
        return self._started.member

    async def _first_message(self, socket: ClientSocket) -> bytes | None:
        """None after a disconnect, or after the response to a four letter word."""
        frames = socket.frames
        while frames.size < 4:
            if not await _receive(socket):
                return None
        data = frames.rest()
        if data[:4] in four_letter_words.WORDS:
            socket.send(self._answer_word(data[:4].decode()).encode())
            return None
        if int.from_bytes(data[:4], "big") > _CONNECT_BYTES:
            raise RemoteProtocolError(f"{data[:4]!r} begins neither a connect request nor a four letter word")
        frames.feed(data)
        while (message := frames.next_frame()) is None:
            if not await _receive(socket):
                return None
        return message

    def _answer_word(self, word: str) -> str:
        environment = {"host.name": platform.node(), "python.version": platform.python_version()}
        return four_letter_words.response_to(word, self._config.whitelist, environment, self._status())

    def _status(self) -> Status | NotServing:
        if self._started is None:
            return NotServing(self.why_waiting)
        config, (member, node, rivals) = self._config, self._started
        if (mode := self.mode) is None:
            return NotServing(rivals.problem)
        return Status(
            member=member,
            mode=mode,
            connections=self._sockets.keys(),
            flush_overdue_ms=node.flush_overdue_ms,
            configuration={**self._ports, **_configuration(config, mode)},
            quorum=node.quorum_status(),
            fetch_timeout_ms=config.fetch_timeout_ms,
            descriptors=file_descriptors,
        )

    def _closed_for_buffers(self, socket: ClientSocket) -> None:
        limit = self._config.settings.limits.buffer_bytes
        self._warnings.warn(_BUFFERS_FULL, client=socket.connection.address, limit=limit)


def _mode(config: MemberConfig, node: RaftNode) -> Mode | None:
    """None while a participant joins the voters: scripts take any mode as the sign to restart the next member."""
    if node.leads:
        return "standalone" if len(config.settings.servers) <= 1 else "leader"
    if node.readiness()["voter"] is None:
        return "follower"
    return "observer" if config.is_observer or node.was_removed else None


def _configuration(config: MemberConfig, mode: Mode) -> dict[str, object]:
    values: dict[str, object] = {
        "dataDir": (config.data_dir or config.directory).absolute(),
        "dataLogDir": config.directory.absolute(),
        "tickTime": config.tick_ms,
        "maxClientCnxns": config.max_connections_per_host,
        "minSessionTimeout": config.settings.min_timeout_ms,
        "maxSessionTimeout": config.settings.max_timeout_ms,
        "serverId": config.member_id,
    }
    if mode != "standalone":
        own = config.settings.servers[config.member_id]
        values.update(electionPort=own.election_port, quorumPort=own.port, peerType=int(mode == "observer"))
    return values


async def _read_requests(member: Member, socket: ClientSocket) -> None:
    take = partial(_take, member, socket)
    take(b"")  # what has arrived with the first message
    while True:
        await socket.wait_while_full()
        if not await socket.direct.feed(take):
            return


def _take(member: Member, socket: ClientSocket, data: bytes) -> bool:
    """False: the connection is full."""
    frames, received = socket.frames, []
    frames.feed(data)
    try:
        while frames.size and (frame := frames.next_frame()) is not None:
            received.append(frame)
    except RemoteProtocolError as error:
        raise RemoteProtocolError(f"{error}; jute.maxbuffer sets the limit of a request") from None
    finally:  # also the requests before an invalid length
        if data or received:
            member.receive(socket.connection, received)
    socket.count_buffers()
    return not socket.connection.is_full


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
