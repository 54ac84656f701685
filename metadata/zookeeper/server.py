"""A standalone ZooKeeper server: sockets, the flush thread, the clock (shell).

    socket → FrameBuffer → service → transactions → journal → flush thread
                              └─ outgoing ──── waits until its zxid is on disk ──▶ socket

Connections take turns, in the order in which they ask. A turn is a few short requests or one long one, whose steps
alternate with the rest of the event loop: pings, four letter words and sending go on meanwhile.

One flush runs at a time; later transactions go into the next one. While a client does not read its responses, the
server does not read its requests. `limits.py` has the bounds.
"""

import contextlib
import secrets
import ssl
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any, Final, TypeVar

import attrs
import structlog
import trio

from quorate.metadata import clock
from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.ids import Offset
from quorate.metadata.network.accepting import RateLimitedWarnings, accept, close_now, connection_budget
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.background import background_tasks
from quorate.metadata.network.binding import listen
from quorate.metadata.network.connection_limits import DISPLACED, TOO_MANY
from quorate.metadata.network.supervision import keep_running, survive
from quorate.metadata.raft.core.effects import Flush
from quorate.metadata.raft.core.log_interface import StorageFailed
from quorate.metadata.raft.disk.flush_thread import FlushThread
from quorate.metadata.raft.log.files import File, Files, failing_storage, write_fully
from quorate.metadata.zookeeper import four_letter_words
from quorate.metadata.zookeeper.acls import Identity
from quorate.metadata.zookeeper.connection import BufferBudget, Connection
from quorate.metadata.zookeeper.limits import ServerLimits
from quorate.metadata.zookeeper.messages import PASSWORD_BYTES, Connect, is_ping, read_connect
from quorate.metadata.zookeeper.service import MESSAGE_OVERHEAD, Client, ZooKeeperService
from quorate.metadata.zookeeper.state import TICK_MS, ServerState
from quorate.metadata.zookeeper.steps import Steps, is_step_end
from quorate.metadata.zookeeper.storage.journal import Journal, Recovered, open_journal
from quorate.metadata.zookeeper.storage.snapshot import SnapshotEncoder

T = TypeVar("T")

TURN_BYTES: Final = 32 * 1024
"""A turn ends once its requests and messages have this size: about a hundred small requests."""
_RELEASE_BYTES: Final = 256 * 1024
"""The same for the messages that are written to sockets at once."""
_CONNECT_S: Final = 10.0
"""Timeout for the first message of a connection."""
_CONNECT_BYTES: Final = 1024
"""Limit of that message, which has 45 bytes."""
_FLUSH_OVERDUE_S: Final = 2.0
_CHECK_S: Final = 1.0
"""Interval of the checks of files and flushes."""
_SNAPSHOT_BYTES: Final = 64 * 1024 * 1024
"""Size of the journal at which a snapshot is written."""
_SNAPSHOT_RETRY_S: Final = 30.0
_NODES_AT_ONCE: Final = 1000
"""Znodes of a snapshot that are encoded at once: takes some milliseconds of the event loop."""
_BUFFERS_FULL: Final = (
    "the connection with the fullest buffers was closed, because all buffers exceed the limit"
)

_log = structlog.get_logger("zookeeper")


class ZooKeeperServer:
    """`serve` runs until cancelled, or until the disk fails."""

    def __init__(
        self,
        journal: Journal,
        state: ServerState[Any],
        *,
        wall_ms: Callable[[], int] = clock.wall_ms,
        tls: ssl.SSLContext | None = None,
        snapshot_bytes: int = _SNAPSHOT_BYTES,
        limits: ServerLimits | None = None,
    ) -> None:
        self.journal: Final = journal
        self.service: Final = ZooKeeperService(state, limits)
        self.buffers: Final = BufferBudget(self.service.limits, self._closed_for_buffers)
        self.snapshots = 0
        """Written since the start."""
        self._wall_ms = wall_ms
        self._tls = tls
        self._snapshot_bytes = snapshot_bytes
        self._connections: dict[Client, Connection] = {}
        self._without_session: dict[Connection, None] = {}
        """The oldest first."""
        self._delayed: set[Client] = set()
        """Clients whose requests wait for the server. Their pings are not read, so their sessions are extended."""
        self._turn = trio.StrictFIFOLock()
        """Its holder has the service to itself."""
        self._max_connections = connection_budget().connections
        self._warnings = RateLimitedWarnings("ZOOKEEPER")
        self._flush = FlushThread(journal.flush, self._flushed)
        self._flush_began_s = 0.0
        self._latency = _FlushLatency()
        self._flush_ended = trio.Event()
        self._release_wanted = trio.Event()
        self._released = trio.lowlevel.ParkingLot()
        self._snapshot_wanted = trio.Event()

    @property
    def connections(self) -> int:
        return len(self._connections)

    async def serve(
        self,
        sources: list[trio.SocketListener],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """
        Raises:
            StorageFailed: the process must exit.
        """
        async with trio.open_nursery() as nursery:
            await nursery.start(self._flush.run)
            nursery.start_soon(keep_running, "expiring sessions", self._expire)
            nursery.start_soon(self._release_when_wanted)
            nursery.start_soon(self._watch_disk)
            nursery.start_soon(self._snapshot_when_wanted)
            for source in sources:
                nursery.start_soon(self._accept, source, nursery)
            task_status.started()

    # -- connections

    async def _accept(self, source: trio.SocketListener, nursery: trio.Nursery) -> None:
        async with source:
            while True:
                stream = await accept(source, self._warnings)
                connection = self._admit(stream)
                if connection is None:
                    close_now(stream, nursery)
                else:
                    nursery.start_soon(self._serve_connection, connection)

    def _admit(self, stream: trio.SocketStream) -> Connection | None:
        """A full server closes the oldest connection without a session, or else refuses this one."""
        try:
            peer, port = stream.socket.getpeername()[:2]
        except OSError:
            return None  # disconnected already
        if len(self._connections) >= self._max_connections:
            oldest = next(iter(self._without_session), None)
            self._warnings.warn(TOO_MANY if oldest is None else DISPLACED, limit=self._max_connections)
            if oldest is None:
                return None
            del self._without_session[oldest]
            oldest.abort()
        secured: trio.abc.Stream = stream
        if self._tls is not None:
            secured = trio.SSLStream(stream, self._tls, server_side=True)
        client = Client(f"{peer}:{port}", (Identity("ip", peer),))
        connection = self._connections[client] = Connection(client, secured, self.buffers)
        self._without_session[connection] = None
        return connection

    async def _serve_connection(self, connection: Connection) -> None:
        client = connection.client
        try:
            with connection.scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(connection.run_writer)
                    if await self._open_session(connection):
                        await self._serve_requests(connection)
                    connection.close_when_sent()
        except* (trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        except* RemoteProtocolError as e:
            why = str(e.exceptions[0])
            self._warnings.warn("a connection was closed after invalid input", client=client.address, why=why)
        except* Exception as errors:  # noqa: BLE001  `survive` decides
            survive(f"serving {client.address}", errors)
        finally:
            del self._connections[client]
            self._without_session.pop(connection, None)
            self._delayed.discard(client)
            with trio.CancelScope(shield=True):
                await connection.aclose()
                if client.session:
                    await self._take_turn(self.service.disconnected_in_steps(client), frees_memory=True)

    async def _open_session(self, connection: Connection) -> bool:
        """False: the connection is to be closed."""
        message = None
        with trio.move_on_after(_CONNECT_S):
            message = await self._first_message(connection)
        if message is None:
            return False
        request = read_connect(message)
        accepted = await self._take_turn(self._connect(connection.client, request))
        self._without_session.pop(connection, None)
        return accepted

    async def _first_message(self, connection: Connection) -> bytes | None:
        """None after a disconnect, or after the response to a four letter word."""
        frames = connection.frames
        while frames.size < 4:
            if not await connection.receive():
                return None
        data = frames.rest()
        if data[:4] in four_letter_words.WORDS:
            connection.send(self._four_letter_word(data[:4]))
            return None
        if int.from_bytes(data[:4], "big") > _CONNECT_BYTES:
            raise RemoteProtocolError(f"{data[:4]!r} begins neither a connect request nor a four letter word")
        frames.feed(data)
        while (message := frames.next_frame()) is None:
            if not await connection.receive():
                return None
        return message

    def _connect(self, client: Client, request: Connect) -> Steps[bool]:
        session = secrets.randbits(55) + 1
        while session in self.service.state.sessions.sessions:
            session += 1
        return (
            yield from self.service.connect_in_steps(
                client,
                request,
                session=session,
                password=secrets.token_bytes(PASSWORD_BYTES),
                now_ms=clock.now_ms(),
                time_ms=self._wall_ms(),
            )
        )

    def _four_letter_word(self, word: bytes) -> bytes:
        flushes = four_letter_words.FlushStatus(self._latency.summary_ms(), self._flush_overdue_ms())
        return four_letter_words.response_to(word, self.service, self._connections, flushes).encode()

    def _closed_for_buffers(self, connection: Connection) -> None:
        limit = self.service.limits.buffer_bytes
        self._warnings.warn(_BUFFERS_FULL, client=connection.client.address, limit=limit)

    # -- requests

    async def _serve_requests(self, connection: Connection) -> None:
        client, frames = connection.client, connection.frames
        while True:
            message = frames.next_frame() if frames.size else None
            if message is None:
                if not await connection.receive():
                    return
                continue
            if connection.is_behind:
                await connection.wait_while_behind()
            self._delayed.add(client)
            if is_ping(message) and self._turn.locked():
                await self._wait_for_flushes()
                self.service.handle(client, message, now_ms=clock.now_ms(), time_ms=0)
                self._release()
            else:
                await self._take_turn(self._handle(connection, message))
            self._delayed.discard(client)
            if frames.size:
                await trio.lowlevel.checkpoint()

    def _handle(self, connection: Connection, first: bytes) -> Steps[None]:
        """The requests of one turn: `first`, and some that have arrived behind it."""
        service, now_ms, time_ms = self.service, clock.now_ms(), self._wall_ms()
        message: bytes | None = first
        size = 0
        while message is not None and not connection.closing:
            queued, is_long = service.waiting_bytes, False
            for _ in service.handle_in_steps(connection.client, message, now_ms=now_ms, time_ms=time_ms):
                is_long = True
                yield
            size += len(message) + service.waiting_bytes - queued
            if is_long or size >= TURN_BYTES or not connection.frames.size or connection.is_behind:
                return
            message = connection.frames.next_frame()

    async def _take_turn(self, steps: Steps[T], *, frees_memory: bool = False) -> T:
        """Takes the steps, journals their transactions, and sends what is durable. The event loop runs only if
        the turn must wait, and between steps. Once begun, a turn is not cancelled: a write is atomic."""
        try:
            self._turn.acquire_nowait()
        except trio.WouldBlock:
            await self._turn.acquire()
        journaled = self._journaled(steps)
        try:
            if not frees_memory:
                await self._wait_for_flushes()
            while True:
                try:
                    next(journaled)
                except StopIteration as end:
                    result: T = end.value
                    return result
                await trio.lowlevel.cancel_shielded_checkpoint()
        finally:
            self._turn.release()
            while self.service.warnings:
                warning = self.service.warnings.popleft()
                self._warnings.warn(warning.message, client=warning.client.address, limit=warning.limit)
            self._start_flush()
            self._release()

    def _journaled(self, steps: Steps[T]) -> Steps[T]:
        try:
            return (yield from steps)
        finally:  # also the writes before an invalid request
            while self.service.transactions:
                yield from self.journal.append_in_steps(self.service.transactions.popleft())

    # -- flushes

    async def _wait_for_flushes(self) -> None:
        """Returns at once unless too much waits for the disk."""
        service = self.service
        while self.journal.unflushed_bytes + service.waiting_bytes > service.limits.unflushed_bytes:
            await self._released.park()

    def _start_flush(self) -> None:
        while not self._flush.running and self.journal.appended_zxid > self.journal.flushed_zxid:
            self._flush_began_s = time.perf_counter()
            # with several waiting responses more requests are likely: read them instead of waiting for the disk
            wait_inline = len(self.service.outgoing) <= 2
            if not self._flush.start(Flush(Offset(self.journal.seal()), 0), wait_inline=wait_inline):
                return
            self._after_flush()

    def _flushed(self, flush: Flush) -> None:
        self._after_flush()
        self._start_flush()
        self._release()

    def _after_flush(self) -> None:
        self._latency.add(time.perf_counter() - self._flush_began_s)
        self._flush_ended.set()
        self._flush_ended = trio.Event()
        if self.journal.bytes_since_snapshot > self._snapshot_bytes:
            self._snapshot_wanted.set()

    def _flush_overdue_ms(self) -> int | None:
        running_s = time.perf_counter() - self._flush_began_s
        return round(1000 * running_s) if self._flush.running and running_s >= _FLUSH_OVERDUE_S else None

    def _release(self) -> None:
        """Sends durable messages; leaves to `_release_when_wanted` what is too much for now."""
        size = 0
        while (one := self.service.take_outgoing(self.journal.flushed_zxid)) is not None:
            connection = self._connections.get(one.client)
            if connection is not None and not connection.closing:
                connection.send(one.data)
                if one.closes:
                    connection.close_when_sent()
            size += len(one.data) + MESSAGE_OVERHEAD
            if size >= _RELEASE_BYTES:
                self._release_wanted.set()
                break
        if self._released:
            self._released.unpark_all()

    async def _release_when_wanted(self) -> None:
        while True:
            await self._release_wanted.wait()
            self._release_wanted = trio.Event()
            self._release()

    # -- time

    async def _expire(self) -> None:
        sessions = self.service.state.sessions
        tick_s = sessions.tick_ms / 1000
        while True:
            began_s = trio.current_time()
            await trio.sleep(tick_s / 4)
            now_ms = clock.now_ms()
            if trio.current_time() - began_s > tick_s:  # this process was paused, and read no pings
                extended = list(sessions.sessions)
            else:
                extended = [client.session for client in self._delayed]
            for done, session in enumerate(extended, 1):
                sessions.touch(session, now_ms)
                if is_step_end(done):
                    await trio.lowlevel.checkpoint()
            while sessions.next_ended(now_ms) is not None:
                await self._take_turn(self._expire_next(now_ms))
                await trio.lowlevel.checkpoint()

    def _expire_next(self, now_ms: int) -> Steps[None]:
        session = self.service.state.sessions.next_ended(now_ms)
        if session is not None:
            yield from self.service.expire_in_steps(session, time_ms=self._wall_ms())
            _log.info("session expired", session=f"{session:#x}")

    async def _watch_disk(self) -> None:
        while True:
            await trio.sleep(_CHECK_S)
            status = self._flush.speed.status_change(clock.now_ms(), self._flush_overdue_ms())
            if status is not None:
                _log.warning(status, directory=str(self.journal.directory))
            self.journal.check_files()

    # -- snapshots

    async def _snapshot_when_wanted(self) -> None:
        while True:
            await self._snapshot_wanted.wait()
            self._snapshot_wanted = trio.Event()
            while not await self.write_snapshot():  # noqa: ASYNC110  nothing announces that the disk has room
                await trio.sleep(_SNAPSHOT_RETRY_S)

    async def write_snapshot(self) -> bool:
        """Writes the current tree, while it keeps changing. False: it failed, and the journal still has everything.

        Raises:
            StorageFailed: the journal failed.
        """
        async with self._turn:  # without it, the flushes of a busy server would never pause
            while self._flush.running:
                await self._flush_ended.wait()
            self.journal.roll()
            encoder = SnapshotEncoder(self.service.state)
        try:
            await self._write_snapshot_file(encoder)
        except (StorageFailed, RuntimeError) as error:  # the latter: no thread can be started
            self.journal.discard_snapshot()
            cause = error.__cause__ or error
            _log.error("a snapshot could not be written; retrying", why=str(cause), in_s=_SNAPSHOT_RETRY_S)
            return False
        finally:
            encoder.close()
        return True

    async def _write_snapshot_file(self, encoder: SnapshotEncoder) -> None:
        file = self.journal.open_snapshot()
        began = trio.current_time()
        try:
            position = 0
            while (part := encoder.next_frame(_NODES_AT_ONCE)) is not None:
                position = await trio.to_thread.run_sync(
                    _append, file, part, position, self.journal.directory
                )
            await trio.to_thread.run_sync(self.journal.finish_snapshot, file, encoder.zxid)
        finally:
            file.close()
        self.snapshots += 1
        _log.info(
            "snapshot written",
            zxid=f"{encoder.zxid:#x}",
            bytes=position,
            seconds=round(trio.current_time() - began, 3),
        )


def _append(file: File, part: bytes, position: int, directory: Path) -> int:
    with failing_storage("writing a snapshot", directory):
        return write_fully(file, [part], position)


@attrs.define
class _FlushLatency:
    """Durations of flushes, as measured by the event loop."""

    lowest_s: float = float("inf")
    highest_s: float = 0.0
    sum_s: float = 0.0
    count: int = 0

    def add(self, seconds: float) -> None:
        self.lowest_s = min(self.lowest_s, seconds)
        self.highest_s = max(self.highest_s, seconds)
        self.sum_s += seconds
        self.count += 1

    def summary_ms(self) -> tuple[float, float, float]:
        """(minimum, mean, maximum)"""
        if not self.count:
            return 0.0, 0.0, 0.0
        return 1000 * self.lowest_s, 1000 * self.sum_s / self.count, 1000 * self.highest_s


@attrs.frozen
class Running:
    server: ZooKeeperServer
    address: Address
    recovered: Recovered


@contextlib.asynccontextmanager
async def running_server(
    directory: Path,
    *,
    host: str = "127.0.0.1",
    port: int = 0,
    tick_ms: int = TICK_MS,
    tls: ssl.SSLContext | None = None,
    files: Files | None = None,
    limits: ServerLimits | None = None,
) -> AsyncIterator[Running]:
    """Serves this directory for the duration of the block. Port 0: any free one.

    Raises:
        StorageRefused, StorageFailed: see `open_journal`; the second one also from inside the block.
        OSError: it cannot listen there.
    """
    sources = await listen(Address(host, port))
    try:
        journal, state, recovered = open_journal(
            directory, tick_ms=tick_ms, now_ms=clock.now_ms(), files=files
        )
        try:
            server = ZooKeeperServer(journal, state, tls=tls, limits=limits)
            address = Address(host, sources[0].socket.getsockname()[1])
            async with background_tasks() as nursery:
                await nursery.start(server.serve, sources)
                yield Running(server, address, recovered)
        finally:
            journal.close()
    finally:
        for source in sources:
            source.socket.close()
