"""Serves a ZooKeeper server's client ports: accepts connections, reads requests, answers four letter words (shell).

Each connection has one task, which takes these steps:

    1. TLS, on the secure port; with client.portUnification also on the plain one, if the client begins with it
    2. the first message: a four letter word is answered here, and a connect request goes to the member
    3. every later frame goes to the member, until the connection has so many requests that it must wait

The member (the server's state machine) answers requests, and `sockets` sends the responses. This module also enforces
connection limits, runs Kerberos ticket checks in a thread, and determines the role and status that the four letter
words and the AdminServer report.
"""

import platform
import ssl
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

import trio

from quorate.ensemble.agreement import Rivals
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.connection import Connection
from quorate.ensemble.inspection import admin_commands, four_letter_words
from quorate.ensemble.inspection.directory_sizes import DirectorySizes
from quorate.ensemble.inspection.status import Mode, NotServing, Status
from quorate.ensemble.leases import LINGER_MS
from quorate.ensemble.member import Member
from quorate.ensemble.sockets import BufferBudget, ClientSocket
from quorate.metadata.errors import RemoteProtocolError
from quorate.network.accepting import (
    RateLimitedWarnings,
    accept,
    close_now,
    connection_budget,
    file_descriptors,
)
from quorate.network.connection_limits import DISPLACED, TOO_MANY
from quorate.network.direct_socket import accept_now
from quorate.network.handshakes import explain_handshake
from quorate.network.queue_thread import QueueThread, Stalled
from quorate.network.security.tls_stream import TlsStream
from quorate.network.supervision import survive, surviving
from quorate.raft.node import RaftNode
from quorate.zookeeper.acls import Identity
from quorate.zookeeper.messages import read_connect

_CONNECT_TIMEOUT_S: Final = 10.0
"""The time in which a new connection must finish TLS and send its first message."""
_TICKET_CHECK_TIMEOUT_S: Final = 5.0
"""Authenticating clients are disconnected if no ticket check finishes in this time. One takes under 1 ms."""
_MAX_CONNECT_BYTES: Final = 1024
"""The size limit of a connection's first message, which usually has 45 bytes."""
_PREFIX_BYTES: Final = 4
"""A connection begins with the length of its first message, or with a four letter word in the length's place."""
_TRACE_MASK_BYTES: Final = 8
_TLS_HANDSHAKE: Final = b"\x16"
"""The first byte of a TLS handshake. No four letter word begins with it, and no connect request is that long."""
_ACCEPT_BATCH_SIZE: Final = 64
"""After accepting this many waiting connections, the task lets the others run."""
_BUFFERS_FULL: Final = (
    "the connection with the fullest buffers was closed, because all buffers exceed the limit"
)
_TOO_MANY_OF_HOST: Final = "a connection was refused, because its host has maxClientCnxns already"
_SLOW_TICKET_CHECK: Final = (
    "a connection was closed, because Kerberos ticket checks have stalled; check that the keytab and "
    "the replay cache are on a working disk, and that no other process locks the cache"
)
_INVALID_INPUT: Final = "a connection was closed after invalid input"


class _RunningMember(NamedTuple):
    """The parts that exist only once the member has opened its log."""

    member: Member
    node: RaftNode
    rivals: Rivals


def is_current(node: RaftNode) -> bool:
    """Tells whether the node fetches from a leader that responds, and its tree is not far behind that leader's."""
    checks = node.readiness()  # each has the reason why it fails, or None
    # The check of the disk fails for a slow flush, and for lack of space. Only the second stops a follower's fetches.
    lacks_space = checks["disk"] is not None and node.flush_overdue_ms is None
    has_stopped_fetching = lacks_space and not node.leads
    return checks["quorum"] is None and checks["metadata"] is None and not has_stopped_fetching


class ClientPorts:
    """Accepts and serves client connections. Until `attach`, it answers only four letter words and closes other
    connections.
    """

    def __init__(self, config: MemberConfig, warnings: RateLimitedWarnings, *, reserved: int = 0) -> None:
        """`reserved` is the number of the process's connections that clients must leave free."""
        self.buffers: Final = BufferBudget(config.settings.limits, self._closed_for_buffers)
        self.why_waiting: str | None = None
        """The reason that `srvr` gives until `attach`."""
        self._config = config
        self._warnings = warnings
        self._started: _RunningMember | None = None
        self._ports = {"clientPort": -1, "secureClientPort": -1}
        """The numbers of the open ports, as the word `conf` reports them."""
        self._sockets: dict[Connection, ClientSocket] = {}
        self._awaiting_first_message: dict[ClientSocket, None] = {}
        """The sockets that have not sent their first message, the oldest first. The dictionary is an ordered set."""
        self._by_host: Counter[str] = Counter()
        """The number of `_sockets` from each client address."""
        self._directory_sizes = DirectorySizes(config.data_dir or config.directory, config.directory)
        self._ticket_thread = QueueThread(_TICKET_CHECK_TIMEOUT_S)
        self._trace_mask = four_letter_words.DEFAULT_TRACE_MASK
        self._max_per_host = config.max_connections_per_host
        self._max_connections = max(1, connection_budget().connections - reserved)
        if config.max_connections > 0:
            self._max_connections = min(self._max_connections, config.max_connections)

    def attach(self, member: Member, node: RaftNode, rivals: Rivals) -> None:
        """Passes clients to this member from now on."""
        self._started = _RunningMember(member, node, rivals)

    @property
    def connections(self) -> int:
        return len(self._sockets)

    @property
    def mode(self) -> Mode | None:
        """The role that `srvr` reports, or None if the member does not serve."""
        if self._started is None:
            return None
        member = self._started.member
        node = self._started.node
        if member.is_serving and member.has_leader and is_current(node):
            return _mode(self._config, node)
        return None

    async def serve(
        self,
        sources: Sequence[trio.SocketListener],
        tls: Callable[[], ssl.SSLContext] | None = None,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Serves one port until cancelled."""
        port_key = "clientPort" if tls is None else "secureClientPort"
        async with trio.open_nursery() as nursery:
            for source in sources:
                _host, port, *_ = source.socket.getsockname()
                self._ports[port_key] = port
                nursery.start_soon(self._accept, source, tls, nursery)
            task_status.started()

    async def _accept(
        self, source: trio.SocketListener, tls: Callable[[], ssl.SSLContext] | None, nursery: trio.Nursery
    ) -> None:
        """Accepts connections in batches, so that a burst needs few event loop iterations."""
        async with source:
            while True:
                first = await accept(source, self._warnings)
                self._start_connection(first, tls, nursery)
                for _ in range(_ACCEPT_BATCH_SIZE - 1):
                    stream = accept_now(source)
                    if stream is None:
                        break
                    self._start_connection(stream, tls, nursery)

    def _start_connection(
        self, stream: trio.SocketStream, tls: Callable[[], ssl.SSLContext] | None, nursery: trio.Nursery
    ) -> None:
        socket = self._admit(stream, nursery)
        if socket is None:
            close_now(stream, nursery)
        else:
            nursery.start_soon(self._serve_connection, socket, tls)

    def _admit(self, stream: trio.SocketStream, nursery: trio.Nursery) -> ClientSocket | None:
        """Registers a new connection, or returns None if it is refused.

        At the limit of connections, it closes the oldest one that has not sent a complete connect request, so that
        idle sockets cannot keep clients out. If there is none, the new connection is refused.
        """
        try:
            host, port, *_ = stream.socket.getpeername()
        except OSError:
            return None  # the client has disconnected already
        if "." in host:
            host = host.removeprefix("::ffff:")  # an IPv4 client on a socket for IPv6
        if self._max_per_host > 0 and self._by_host[host] >= self._max_per_host:
            self._warnings.warn(_TOO_MANY_OF_HOST, client=host, limit=self._max_per_host)
            return None
        if len(self._sockets) >= self._max_connections:
            if not self._awaiting_first_message:
                self._warnings.warn(TOO_MANY, limit=self._max_connections)
                return None
            self._warnings.warn(DISPLACED, limit=self._max_connections)
            oldest = next(iter(self._awaiting_first_message))
            del self._awaiting_first_message[oldest]
            oldest.abort()
        start_writer = partial(self._start_writer, nursery)
        start_in_thread = partial(self._start_in_thread, nursery)
        socket = ClientSocket(stream, host, port, self.buffers, start_writer, start_in_thread)
        self._sockets[socket.connection] = socket
        self._awaiting_first_message[socket] = None
        self._by_host[host] += 1
        return socket

    def _start_writer(self, nursery: trio.Nursery, socket: ClientSocket) -> None:
        """Starts a task for what the socket could not send at once. Most connections never need one."""
        if self._started is None:
            socket.abort()  # this client does not even read the short response to a four letter word
        else:
            nursery.start_soon(socket.run_writer, self._started.member)

    def _start_in_thread(self, nursery: trio.Nursery, socket: ClientSocket, work: Callable[[], None]) -> None:
        nursery.start_soon(self._run_in_thread, socket, work)

    async def _run_in_thread(self, socket: ClientSocket, work: Callable[[], None]) -> None:
        """Checks a Kerberos ticket in a thread. If that stalls, closes the connection so that the client tries
        another member.
        """
        assert self._started is not None

        def check_unless_gone() -> None:
            if not socket.connection.is_gone:
                work()

        with surviving(f"checking the ticket of {socket.connection.address}"):
            try:
                await self._ticket_thread.run(check_unless_gone)
            except Stalled:
                self._warnings.warn(
                    _SLOW_TICKET_CHECK, client=socket.connection.address, limit_s=_TICKET_CHECK_TIMEOUT_S
                )
            else:
                self._started.member.on_thread_work_done(socket.connection)
                return
        socket.abort()

    async def _serve_connection(self, socket: ClientSocket, tls: Callable[[], ssl.SSLContext] | None) -> None:
        connection = socket.connection
        try:
            with socket.reading:
                member = await self._open(socket, tls)
                if member is not None:
                    await _read_requests(member, socket)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        except RemoteProtocolError as error:
            self._warnings.warn(_INVALID_INPUT, client=connection.address, why=str(error))
        except Exception as error:  # noqa: BLE001  `survive` decides
            survive(f"serving {connection.address}", error)
        finally:
            self._awaiting_first_message.pop(socket, None)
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
        """Does TLS and reads the first message. Returns the member that got the connect request, or None to close."""
        message = None
        with trio.move_on_after(_CONNECT_TIMEOUT_S):
            if tls is None and self._config.unifies_client_port:
                first_byte = await socket.peek()
                if first_byte == _TLS_HANDSHAKE:
                    tls = self._config.client_tls
            if tls is not None:
                stream = TlsStream(socket.stream, tls(), server_side=True)
                socket.use(stream)
                socket.connection.identities += await _handshake(stream)
            message = await self._first_message(socket)
        if message is None or self._started is None:
            return None
        self._awaiting_first_message.pop(socket, None)
        self._started.member.connect(socket.connection, read_connect(message))
        return self._started.member

    async def _first_message(self, socket: ClientSocket) -> bytes | None:
        """Returns the connect request. It returns None after a disconnect, or after answering a four letter word."""
        frames = socket.frames
        is_open = await _receive_at_least(socket, _PREFIX_BYTES)
        if not is_open:
            return None
        data = frames.rest()  # this empties the buffer
        prefix = data[:_PREFIX_BYTES]
        if prefix in four_letter_words.WORDS:
            frames.feed(data[_PREFIX_BYTES:])
            await self._answer_word(socket, prefix.decode())
            return None
        if int.from_bytes(prefix, "big") > _MAX_CONNECT_BYTES:
            raise RemoteProtocolError(f"{prefix!r} begins neither a connect request nor a four letter word")
        frames.feed(data)
        while True:
            message = frames.next_frame()
            if message is not None:
                return message
            is_open = await _receive(socket)
            if not is_open:
                return None

    async def _answer_word(self, socket: ClientSocket, command: str) -> None:
        whitelist = self._config.whitelist
        if command == "stmk" and command in whitelist:
            is_open = await _receive_at_least(socket, _TRACE_MASK_BYTES)
            if not is_open:
                return
            self._trace_mask = int.from_bytes(socket.frames.rest()[:_TRACE_MASK_BYTES], "big", signed=True)
        if command == "dirs" and command in whitelist:
            await self._directory_sizes.measure()
        text = four_letter_words.response_to(
            command, whitelist, _environment(), self._status(), self._trace_mask
        )
        socket.send(text.encode(errors="replace"))

    async def run_admin_command(self, name: str) -> admin_commands.Fields:
        """Returns the AdminServer's response. As in ZooKeeper, the whitelist does not apply to it."""
        if admin_commands.shows_disk_usage(name):
            await self._directory_sizes.measure()
        return admin_commands.response_to(name, _environment(), self._status())

    def _status(self) -> Status | NotServing:
        if self._started is None:
            return NotServing(self.why_waiting)
        mode = self.mode
        if mode is None:
            return NotServing(self._started.rivals.problem or self._started.member.why_too_few_joined)
        config = self._config
        node = self._started.node
        return Status(
            member=self._started.member,
            mode=mode,
            connections=self._sockets.keys(),
            is_secure=lambda connection: isinstance(self._sockets[connection].stream, TlsStream),
            disk_usage=self._directory_sizes.last,
            flush_overdue_ms=node.flush_overdue_ms,
            configuration={**self._ports, **_configuration(config, mode)},
            quorum=node.quorum_status(),
            fetch_timeout_ms=config.fetch_timeout_ms,
            descriptors=file_descriptors,
        )

    def _closed_for_buffers(self, socket: ClientSocket) -> None:
        limit = self._config.settings.limits.buffer_bytes
        self._warnings.warn(_BUFFERS_FULL, client=socket.connection.address, limit=limit)


def _environment() -> dict[str, str]:
    """Returns the properties for `envi`.

    Its readers expect `java.version`, which gets the value that Apache ZooKeeper gives a missing property.
    """
    return {"host.name": platform.node(), "java.version": "<NA>", "python.version": platform.python_version()}


def _mode(config: MemberConfig, node: RaftNode) -> Mode | None:
    """Returns the member's role.

    A participant has none until it has joined the voters, because scripts take any mode as the sign to restart the
    next member.
    """
    if node.leads:
        return "standalone" if len(config.settings.servers) <= 1 else "leader"
    if node.readiness()["voter"] is None:
        return "follower"
    return "observer" if config.is_observer or node.was_removed else None


def _configuration(config: MemberConfig, mode: Mode) -> dict[str, object]:
    """Returns the values that the word `conf` reports, under the names that Apache ZooKeeper gives them."""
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
        own_server = config.settings.servers[config.member_id]
        values["electionPort"] = own_server.election_port
        values["quorumPort"] = own_server.port
        values["peerType"] = 1 if mode == "observer" else 0
    return values


async def _read_requests(member: Member, socket: ClientSocket) -> None:
    """Passes the client's requests to the member until the client disconnects."""
    on_data = partial(_pass_frames, member, socket)
    on_data(b"")  # requests may have arrived together with the first message
    is_open = True
    while is_open:
        await socket.wait_while_full()
        is_open = await socket.direct.feed(on_data)


def _pass_frames(member: Member, socket: ClientSocket, data: bytes) -> bool:
    """Adds received bytes to the buffer, and passes each complete frame to the member.

    Returns:
        True if reading may go on, and False if the connection has so many requests that it must wait.
    """
    frames = socket.frames
    frames.feed(data)
    complete_frames = []
    try:
        while frames.size:
            frame = frames.next_frame()
            if frame is None:
                break
            complete_frames.append(frame)
    except RemoteProtocolError as error:
        raise RemoteProtocolError(f"{error}; jute.maxbuffer sets the limit of a request") from None
    finally:
        # The requests before an invalid length are still carried out. A part of a frame shows that the client is
        # alive, so the member is told of it too.
        if data or complete_frames:
            member.receive(socket.connection, complete_frames)
    socket.count_buffers()
    return not socket.connection.is_full


async def _handshake(stream: TlsStream) -> tuple[Identity, ...]:
    """Does the TLS handshake. Returns the subject of the client's certificate as its identity, if it has one."""
    try:
        await stream.do_handshake()
        name = stream.client_name()
    except trio.BrokenResourceError as error:
        if not isinstance(error.__cause__, ssl.SSLError) or isinstance(error.__cause__, ssl.SSLEOFError):
            raise  # the client has only disconnected, which is not worth a warning
        raise RemoteProtocolError(f"TLS failed: {explain_handshake(error)}") from None
    except ValueError as error:
        raise RemoteProtocolError(f"the subject of the certificate cannot be read: {error}") from None
    return () if name is None else (Identity("x509", name.text),)


async def _receive_at_least(socket: ClientSocket, size_bytes: int) -> bool:
    """Reads until the buffer holds `size_bytes`. Returns False if the client disconnects first."""
    while socket.frames.size < size_bytes:
        is_open = await _receive(socket)
        if not is_open:
            return False
    return True


async def _receive(socket: ClientSocket) -> bool:
    """Reads once from the socket into its buffer. Returns False if the client has disconnected."""
    data = await socket.direct.read()
    socket.frames.feed(data)
    return bool(data)
