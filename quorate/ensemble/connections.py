"""Manages a ZooKeeper server's client connections: handshakes, requests, responses, watch events and closing (pure).

`connection/__init__.py` shows the way of one request. This module takes what clients send, answers them when the log
has their records, and passes their output to the sockets. Three parts work for it:

- `RequestScheduler` gives the connections their turns, in which reads are answered and writes are numbered.
- `Forwarder` brings handshakes and writes to the leader.
- `Leases` says whether output may leave, and closes a connection before its session can expire.

Watch events are queued while their transaction is applied. So a client gets an event before any response that shows
the change.
"""

import random
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.connection.request_queue import Forwarded
from quorate.ensemble.connection.traffic import Traffic
from quorate.ensemble.forward import HEADER_BYTES, Handshake, Send
from quorate.ensemble.forwarder import Forwarder
from quorate.ensemble.leases import Leases, may_send
from quorate.ensemble.reads import Reads
from quorate.ensemble.records import Entry
from quorate.ensemble.scheduling import ClientTimeShare
from quorate.ensemble.serving import RequestScheduler
from quorate.ensemble.settings import MemberSettings
from quorate.metadata.steps import Steps, finish
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.zookeeper import messages
from quorate.zookeeper.acls import Acl, Permission, permits
from quorate.zookeeper.messages import PING_XID, SINGLE_WRITES, Connect, Multi, OpCode, Request
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import SessionClosed, SessionOpened, SessionResumed
from quorate.zookeeper.tree import Applied
from quorate.zookeeper.znodes import ErrorCode, MultiFailed, WatchEvent

Warn = Callable[..., None]
"""Logs a warning. It takes one of a fixed set of messages, and details by name."""

_MAX_SOCKETS_PER_FLUSH: Final = 256
"""The most sockets that one flush writes to."""
_FOREIGN_WRITE: Final = (
    "a connection was closed, because the log has a write of its session that it did not send"
)
_MANY_EVENTS: Final = "a connection was closed, because one transaction has too many watch events"
_EVENT_BYTES_EXCEEDED: Final = "a connection was closed, because its watch events exceed the limit in bytes"
_REFUSED_HANDSHAKES: Final = {
    ErrorCode.CONNECTION_LOSS: "a connection was closed, because its client has seen a later zxid than the leader",
    ErrorCode.QUOTA_EXCEEDED: "a connection was closed, because the ensemble has too many sessions",
}


class Connections:
    """Manages all client connections to one znode tree.

    A member that loads a snapshot replaces the tree and this object together.
    """

    def __init__(
        self,
        state: ServerState[Connection],
        settings: MemberSettings,
        traffic: Traffic,
        share: ClientTimeShare,
        *,
        send: Send,
        now_ms: Callable[[], int],
        warn: Warn,
        rng: random.Random,
    ) -> None:
        """`traffic` counts for all connections. `send` takes a Forward to the leader."""
        self._state = state
        self._settings = settings
        self._limits = settings.limits
        self._traffic = traffic
        self._now_ms = now_ms
        self._warn = warn
        self._rng = rng
        reads = Reads(state, settings, self, rng)
        self._authenticator = reads.authenticator
        self.forwarder: Final = Forwarder(settings.limits, send, self.close, now_ms)
        self.serving: Final = RequestScheduler(self, reads, self.forwarder, share, settings.limits, now_ms)
        self.leases: Final = Leases(send, self.close, self._on_renewed, now_ms)
        self.leases.on_applied(state.last_zxid)
        self._by_ticket: dict[int, Connection] = {}
        """The open connections that wait for the record of their handshake."""
        self._by_session: dict[int, Connection] = {}
        """The open connections that have a session."""
        self._unflushed: dict[Connection, None] = {}
        """The ordered set of connections with new output. Those without a lease are removed until `_on_renewed`."""
        self._event_count = 0
        """The number of watch events caused by the transaction that is being applied."""

    def all(self) -> list[Connection]:
        return [*self._by_ticket.values(), *self._by_session.values()]

    @property
    def has_work(self) -> bool:
        return bool(self._unflushed) or self.serving.has_work

    def on_leader_change(self, leader: LeaderAndEpoch | None) -> None:
        self.forwarder.on_leader_change(leader, self.all())
        self.leases.on_leader_change(leader)

    # ---- input ---------------------------------------------------------------------------------------

    def connect(self, connection: Connection, request: Connect) -> None:
        """Accepts the handshake of a new connection, which gets its session once the handshake's record is applied."""
        connection.ticket = self._rng.getrandbits(62) + 1  # The origin 0 marks the leader's own records.
        connection.opened_ms = self._now_ms()
        connection.timeout_ms = self._settings.granted_timeout_ms(request.timeout_ms)
        connection.has_read_only = request.has_read_only
        connection.handshake = Handshake(
            ticket=connection.ticket,
            session=request.session,
            password=request.password,
            timeout_ms=connection.timeout_ms,
            last_zxid=request.last_zxid,
        )
        connection.skips_acls = self._settings.skips_acls
        self._authenticator.grant_super(connection)
        self._by_ticket[connection.ticket] = connection
        self.leases.add(connection)
        self.forwarder.add_handshake(connection)

    def receive(self, connection: Connection, frames: Iterable[bytes]) -> None:
        """Queues the client's requests. Each message counts as a heartbeat."""
        now_ms = self._now_ms()
        for frame in frames:
            connection.traffic.received += 1
            self._traffic.received += 1
            if messages.is_ping(frame) and self._may_answer_ping(connection):
                # A ping overtakes the queue, and is answered even if other messages are on their way to the client:
                # kazoo drops a connection whose ping has no answer.
                self.send(connection, messages.write_ok(PING_XID, self._state.last_zxid))
            else:
                connection.requests.add(frame)
                self.serving.wake(connection)
        if self._has_too_many_requests(connection):
            connection.is_full = True
            self.leases.on_full(connection, now_ms)
        if connection.session:
            self.leases.on_heartbeat(connection, now_ms)

    def answer_at_once(self, connection: Connection, frame: bytes) -> bool:
        """Answers a short read directly, bypassing the queue and the outbox.

        Returns False if `receive` must take it.

        The connection's touch must be planned already, so that no deadline changes. If many clients send one read
        at a time, the queued path takes three times the CPU time, apart from the sockets. A test compares the two.
        """
        if not connection.is_idle or not self.leases.is_touch_planned(connection):
            return False
        now_ms = self._now_ms()
        self.leases.on_heartbeat(connection, now_ms)
        response = self.serving.respond_at_once(connection, frame, now_ms)
        if response is None:
            return False
        for traffic in (connection.traffic, self._traffic):
            traffic.received += 1
            traffic.sent += 1
        connection.traffic.add_answer(frame[:HEADER_BYTES], self._state.last_zxid, now_ms)
        connection.link.send(response)
        return True

    def _may_answer_ping(self, connection: Connection) -> bool:
        """Tells whether a ping may bypass the queue.

        It may not if the client reads nothing, because the responses would fill the memory.
        """
        return (
            bool(connection.session)
            and self._authenticator.admits(connection)
            and not connection.is_congested
        )

    def _has_too_many_requests(self, connection: Connection) -> bool:
        limits = self._limits
        if connection.requests.size_bytes >= limits.client_request_bytes:
            return True
        count = connection.requests.count
        if count < limits.client_requests:
            return False
        may_read_ahead = connection.link.may_read_ahead and not connection.link.is_congested
        return not may_read_ahead or count >= limits.read_ahead_requests

    def on_gone(self, connection: Connection) -> None:
        """Closes the connection of a client that has closed its socket, but only after its last writes."""
        connection.is_gone = True
        if not connection.session or connection.requests.count == 0:
            self.close(connection)
            return
        self._remove_watches(connection)
        self.leases.await_leader(connection, self._now_ms())
        self.serving.wake(connection)

    def on_writable(self, connection: Connection) -> None:
        """Resumes serving a client whose socket has accepted output."""
        if connection.is_full:
            # Its pings are not read, so accepting output counts as its heartbeat.
            self.leases.on_heartbeat(connection, self._now_ms())
        self.serving.wake(connection)

    def on_answered(self, connection: Connection, frame: bytes, now_ms: int) -> None:
        """Records a response.

        Then closes a drained connection whose client has left, or resumes reading a full one.
        """
        connection.traffic.add_answer(frame[:HEADER_BYTES], self._state.last_zxid, now_ms)
        if connection.is_gone and connection.requests.count == 0:
            self.close(connection)
        elif connection.is_full and not self._has_too_many_requests(connection):
            connection.is_full = False
            connection.link.resume()

    def on_probe(self, connection: Connection) -> None:
        self.leases.on_probe(connection, self._now_ms())

    # ---- committed records ---------------------------------------------------------------------------

    def notify(self, watchers: Iterable[Connection], event: WatchEvent, acl: tuple[Acl, ...]) -> None:
        """Queues a watch event. A client that may not read the znode does not learn its path (ZOOKEEPER-4799).

        An event is never dropped for a limit. The connection is closed instead, so that the client reads again.
        """
        limits = self._limits
        data = messages.write_event(event)
        for connection in watchers:
            if connection.is_closed or not permits(acl, Permission.READ, connection.read_identities):
                continue
            self._event_count += 1
            if self._event_count > limits.transaction_events:
                self.warn(_MANY_EVENTS, connection, limit=limits.transaction_events)
                self.close(connection)
            elif connection.outbox.size_bytes > limits.client_queue_bytes + limits.response_bytes:
                self.warn(_EVENT_BYTES_EXCEEDED, connection, limit=limits.client_queue_bytes)
                self.close(connection)
            else:
                self.send(connection, data)

    def client_of(self, entry: Entry) -> Connection | None:
        """Returns the connection that sent this record's write, if it is connected to this member."""
        connection = self._by_session.get(entry.transaction.session)
        return connection if connection is not None and connection.attachment == entry.origin else None

    def connection_with_overtaken_reads(self, entry: Entry) -> Connection | None:
        """Returns the connection that sent this record's write, if the write overtook reads that are unanswered."""
        connection = self.client_of(entry)
        if connection is None or not connection.requests.overtaken_read_count:
            return None
        write = connection.requests.forwarded[0]
        return connection if write.number == entry.number and write.passed.frames else None

    def on_applied(self, entry: Entry, results: list[Applied]) -> Steps[None]:
        """Tells the record's client of its outcome, if that client is connected to this member."""
        self._event_count = 0
        is_write = entry.number != 0
        if is_write:
            client = self.client_of(entry)
            if client is not None:
                yield from self._answer_write(client, entry, results)
            return
        attached = self._by_session.get(entry.transaction.session)
        if attached is not None and isinstance(entry.transaction.changes[0], SessionClosed | SessionResumed):
            # The session has expired, or has gone on in another connection. Closing still hands the socket what was
            # answered before this record, if the lease allows it. Whatever the socket does not take at once is dropped.
            self.close(attached)
            self.leases.revoke(attached)
        connecting = self._by_ticket.get(entry.origin)
        if connecting is not None:
            self._answer_handshake(connecting, entry)

    def answer_short_write(self, connection: Connection, entry: Entry, results: list[Applied]) -> None:
        """The fast path of `on_applied`, for a short record that has changed znodes."""
        forwarded = connection.requests.forwarded
        write = forwarded[0] if forwarded else None
        if write is None or write.request.kind not in SINGLE_WRITES or not _is_result_of(write, entry):
            finish(self._answer_write(connection, entry, results))
            return
        request = write.request
        self.send(
            connection,
            messages.write_single_result(request.xid, entry.transaction.zxid, request.kind, results[0]),
        )
        self._on_write_answered(connection, write)

    def _answer_write(self, connection: Connection, entry: Entry, results: list[Applied]) -> Steps[None]:
        forwarded = connection.requests.forwarded
        if not forwarded or not _is_result_of(forwarded[0], entry):
            self.warn(_FOREIGN_WRITE, connection)
            self.close(connection)
            return
        write = forwarded[0]
        pieces = yield from _response(write.request, entry, results)
        if write.request.kind is OpCode.CLOSE:
            self.leases.linger(connection)
            self.close(connection, pieces[0])
            return
        if connection.is_closed:
            return  # It was closed between two steps of a long response.
        self.send(connection, *pieces)
        self._on_write_answered(connection, write)

    def _on_write_answered(self, connection: Connection, write: Forwarded) -> None:
        connection.requests.remove_first_write()
        now_ms = self._now_ms()
        duration_ms = now_ms - write.since_ms
        self._traffic.add_write(duration_ms)
        connection.traffic.add_write(duration_ms)
        self.on_answered(connection, write.frame, now_ms)
        self.serving.wake(connection)

    def _answer_handshake(self, connection: Connection, entry: Entry) -> None:
        if entry.error is ErrorCode.SESSION_EXPIRED:
            # ZooKeeper says "expired" by a response with the timeout 0.
            no_password = bytes(messages.PASSWORD_BYTES)
            expired = messages.write_connected(0, 0, no_password, has_read_only=connection.has_read_only)
            self.close(connection, expired)
        elif entry.error is not ErrorCode.OK:
            self.warn(_REFUSED_HANDSHAKES[entry.error], connection)
            self.close(connection)
        elif isinstance(entry.transaction.changes[0], SessionOpened | SessionResumed):
            self._attach(connection, entry.transaction.session, entry.transaction.zxid)

    def _attach(self, connection: Connection, session: int, zxid: int) -> None:
        del self._by_ticket[connection.ticket]
        connection.handshake = None
        connection.session = session
        connection.attachment = zxid
        self._by_session[session] = connection
        self.leases.begin(connection, self._now_ms())
        password = self._state.sessions[session].password
        connected = messages.write_connected(
            connection.timeout_ms, session, password, has_read_only=connection.has_read_only
        )
        self.send(connection, connected)
        self.serving.wake(connection)

    # ---- output --------------------------------------------------------------------------------------

    def send(self, connection: Connection, *pieces: bytes) -> None:
        """Queues one message, which may come in pieces. `flush` passes it to the socket."""
        if connection.is_closed or connection.is_gone:
            return
        connection.outbox.add(pieces)
        connection.traffic.sent += 1
        self._traffic.sent += 1
        self._unflushed[connection] = None

    def flush(self) -> None:
        """Passes the outboxes of connections with a lease to their sockets."""
        if not self._unflushed:
            return
        now_ms = self._now_ms()
        for connection in list(islice(self._unflushed, _MAX_SOCKETS_PER_FLUSH)):
            del self._unflushed[connection]
            if may_send(connection, now_ms):
                _flush_outbox(connection)
                self.serving.wake(connection)

    def _on_renewed(self, connection: Connection) -> None:
        if connection.outbox.pieces:
            self._unflushed[connection] = None
        connection.link.resume()
        self.serving.wake(connection)

    # ---- the end -------------------------------------------------------------------------------------

    def close(self, connection: Connection, last: bytes | None = None) -> None:
        """Closes the connection. Its session stays, and the client may resume it on any member.

        The message `last` makes the client give up its session. So it may leave even without a lease.
        """
        if connection.is_closed:
            return
        if last is not None:
            self.send(connection, last)
        if connection.outbox.pieces and (last is not None or may_send(connection, self._now_ms())):
            _flush_outbox(connection)
        connection.is_closed = True
        connection.requests.clear()
        connection.outbox.clear()
        if connection.handshake is not None:
            del self._by_ticket[connection.ticket]
        elif self._by_session.get(connection.session) is connection:
            del self._by_session[connection.session]
        self._unflushed.pop(connection, None)
        self.serving.forget(connection)
        self.forwarder.forget(connection)
        self.leases.forget(connection)
        self._remove_watches(connection)
        connection.link.close()

    def _remove_watches(self, connection: Connection) -> None:
        watches = self._state.watches
        if connection in watches.bytes_by_watcher:
            self.serving.remove_watches_later(watches.forget_in_steps(connection))

    def warn(self, event: str, connection: Connection, **details: object) -> None:
        self._warn(event, client=connection.address, **details)


def _flush_outbox(connection: Connection) -> None:
    for data in connection.outbox.take():
        connection.link.send(data)


def _is_result_of(write: Forwarded, entry: Entry) -> bool:
    """Tells whether the entry belongs to this write. It does, unless another sender used the connection's name."""
    if write.number != entry.number:
        return False
    return len(entry.transaction.changes) == _change_count(write.request) or entry.error is not ErrorCode.OK


def _change_count(request: Request) -> int:
    """Returns how many changes the record of a successful write has."""
    if request.kind in SINGLE_WRITES:
        return 1
    if isinstance(request.body, Multi):
        return len(request.body.kinds)
    return 0 if request.kind is OpCode.SYNC else 1


def _response(request: Request, entry: Entry, results: list[Applied]) -> Steps[list[bytes]]:
    """Returns the pieces of the response to a write."""
    xid = request.xid
    body = request.body
    zxid = entry.transaction.zxid
    if isinstance(body, Multi) and entry.failed_op >= 0:
        failed = MultiFailed(entry.error, "", entry.failed_op)
        return (yield from messages.write_multi_failed(xid, zxid, len(body.kinds), failed))
    if entry.error is not ErrorCode.OK:
        return [messages.write_error(xid, zxid, entry.error)]
    if isinstance(body, Multi):
        return (yield from messages.write_multi(xid, zxid, body.kinds, results))
    if isinstance(body, str):  # The body of a sync is its path.
        return (yield from messages.write_synced(xid, zxid, body))
    return [messages.write_single_result(xid, zxid, request.kind, results[0])]
