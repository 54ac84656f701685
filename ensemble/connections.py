"""The connections of a member: their queues take turns, and their output leaves under a lease (pure).

`connection.py` shows one queue. A read waits only for the writes of its own connection, and for a transaction that is
half applied. Watch events are queued while a transaction is applied, so they precede every answer that shows it.
"""

import random
from collections import deque
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Final

import attrs

from quorate.ensemble.connection import MESSAGE_OVERHEAD, Answers, Connection, Forwarded
from quorate.ensemble.forward import Handshake, Send, work_of
from quorate.ensemble.forwarder import Forwarder
from quorate.ensemble.leases import Leases, is_request_confirmed, may_read, may_send
from quorate.ensemble.reads import Reads, is_lease_probe, with_super
from quorate.ensemble.records import Entry
from quorate.ensemble.settings import MemberSettings
from quorate.ensemble.turns import Share, Turns
from quorate.metadata.errors import FatalError, RemoteProtocolError
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.steps import Steps
from quorate.metadata.zookeeper import messages
from quorate.metadata.zookeeper.acls import Acl, Permission, permits
from quorate.metadata.zookeeper.messages import (
    PING_XID,
    THROUGH_LOG,
    Connect,
    InvalidRequest,
    Kind,
    Multi,
    Request,
)
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.transactions import SessionClosed, SessionOpened, SessionResumed
from quorate.metadata.zookeeper.tree import Applied
from quorate.metadata.zookeeper.znodes import ErrorCode, MultiFailed, WatchEvent

Warn = Callable[..., None]
"""Takes one of a fixed set of texts, and details by name."""

_SHARE: Final = 32
"""The requests of one connection's turn. A step of a long request counts as many."""
_JOINED_BYTES: Final = 64 * 1024
"""Messages leave in one write up to this size."""
_FLUSHED_AT_ONCE: Final = 256
LINGER_MS: Final = 5000
"""For the last responses to a client that has closed its session, or has none."""
_INVALID_INPUT: Final = "a connection was closed after invalid input"
_FOREIGN_WRITE: Final = (
    "a connection was closed, because the log has a write of its session that it did not send"
)
_UNEXPECTED_ERROR: Final = "a connection was closed after an unexpected error"
_MANY_EVENTS: Final = "a connection was closed, because one transaction has too many watch events"
_HELD_TOO_MUCH: Final = "a connection was closed, because its watch events exceed the limit in bytes"
_REFUSED_HANDSHAKES: Final = {
    ErrorCode.CONNECTION_LOSS: "a connection was closed, because its client has seen a later zxid than the leader",
    ErrorCode.QUOTA_EXCEEDED: "a connection was closed, because the ensemble has too many sessions",
}


@attrs.define
class Traffic(Answers):
    """Since the start of the process."""

    received: int = 0
    sent: int = 0


class Connections:
    """Those of one state: a snapshot replaces both."""

    def __init__(
        self,
        state: ServerState[Connection],
        settings: MemberSettings,
        traffic: Traffic,
        share: Share,
        *,
        send: Send,
        now_ms: Callable[[], int],
        warn: Warn,
        rng: random.Random,
    ) -> None:
        self.forwarder: Final = Forwarder(settings.limits, send, self.close, now_ms)
        self.leases: Final = Leases(send, self.close, self._on_renewed, now_ms)
        self.leases.on_applied(state.last_zxid)
        self.is_applying = False
        """No request begins while a transaction is applied."""
        self._state, self._settings, self._limits, self._traffic = state, settings, settings.limits, traffic
        self._now_ms, self._warn, self._rng = now_ms, warn, rng
        self._reads = Reads(state, settings, self, rng)
        self._by_ticket: dict[int, Connection] = {}
        self._by_session: dict[int, Connection] = {}
        self._ready: Final = Turns()
        """Those whose next request may be able to run."""
        self._job: Steps[None] | None = None
        self.share: Final = share
        self._unflushed: dict[Connection, None] = {}
        self._forgetting: deque[Steps[None]] = deque()
        """Removes the watches of closed connections."""
        self._events = 0
        """Of the transaction that is being applied."""

    def all(self) -> list[Connection]:
        return [*self._by_ticket.values(), *self._by_session.values()]

    # ---- input ---------------------------------------------------------------------------------------

    def connect(self, connection: Connection, request: Connect) -> None:
        ticket = connection.ticket = self._rng.getrandbits(62) + 1
        connection.identities = with_super(connection.identities, self._settings)
        connection.timeout_ms = self._settings.granted_timeout_ms(request.timeout_ms)
        connection.has_read_only, connection.opened_ms = request.has_read_only, self._now_ms()
        connection.handshake = Handshake(
            ticket, request.session, request.password, connection.timeout_ms, request.last_zxid
        )
        self._by_ticket[ticket] = connection
        self.leases.add(connection)
        self.forwarder.add_handshake(connection)

    def receive(self, connection: Connection, frames: Iterable[bytes]) -> None:
        now_ms = self._now_ms()
        for frame in frames:
            connection.received += 1
            self._traffic.received += 1
            is_ping = messages.is_ping(frame) and self._reads.admits(connection)
            if not is_ping or not connection.session or self._is_behind(connection):
                connection.waiting.append(frame)
                connection.requests += 1
                connection.request_bytes += len(frame)
                self._ready.add(connection, is_heavy=connection.is_heavy)
            else:  # also after other messages: kazoo drops a connection whose ping has no answer
                self.send(connection, messages.write_ok(PING_XID, self._state.last_zxid))
        if self._is_full(connection):
            connection.is_full = True
            self.leases.on_full(connection, now_ms)
        if connection.session:
            self.leases.on_heard(connection, now_ms)

    def _is_full(self, connection: Connection) -> bool:
        limits, link = self._limits, connection.link
        if connection.request_bytes >= limits.client_request_bytes:
            return True
        return connection.requests >= limits.client_requests and (
            connection.requests >= limits.read_ahead_requests or link.is_behind or not link.may_read_ahead
        )

    def on_gone(self, connection: Connection) -> None:
        connection.is_gone = True
        if connection.session and connection.requests:
            self._forget_watches(connection)
            self.leases.limit_wait(connection, self._now_ms())
            self._ready.add(connection, is_heavy=connection.is_heavy)
        else:
            self.close(connection)

    def on_writable(self, connection: Connection) -> None:
        if connection.is_full:  # its pings are not read
            self.leases.on_heard(connection, self._now_ms())
        self.wake(connection)

    def wake(self, connection: Connection) -> None:
        if connection.requests > len(connection.forwarded) and not connection.is_closed:
            self._ready.add(connection, is_heavy=connection.is_heavy)

    def on_leader_change(self, leader: LeaderAndEpoch | None) -> None:
        self.forwarder.on_leader_change(leader, self.all())
        self.leases.on_leader_change(leader)

    # ---- turns ---------------------------------------------------------------------------------------

    @property
    def has_work(self) -> bool:
        if self._unflushed or self._forgetting or self._job:
            return True
        return bool(self._ready) and not self.is_applying and not self.share.is_used()

    def work(self) -> bool:
        """Serves requests. True: it has reached the limit of a turn."""
        for _ in range(max(1, self._limits.turn_requests // _SHARE)):
            if self._forgetting:
                self.forget_some_watches()
            if self._job is None and (self.is_applying or not self._begin_job()):
                return False
            self._step_job()
        return self.has_work

    def finish_job(self) -> Steps[None]:
        """Ends the request that has the tree to itself."""
        while self._job is not None:
            self._step_job()
            yield

    def serve_round(self) -> Steps[None]:
        """Gives the waiting connections a turn each, between two long transactions."""
        for _ in range(len(self._ready)):
            if not self._begin_job():
                return
            yield from self.finish_job()

    def _begin_job(self) -> bool:
        connection = None if self.share.is_used() else self._ready.pop()
        if connection is not None:
            self._job = self._serve_or_close(connection)
        return connection is not None

    def _step_job(self) -> None:
        self.share.steps += 1
        if self._job is not None and next(self._job, self) is self:
            self._job = None

    def _serve_or_close(self, connection: Connection) -> Steps[None]:
        """No request changes the tree here, so a bug costs only the connection."""
        try:
            yield from self._serve(connection)
        except FatalError:
            raise
        except Exception as error:  # noqa: BLE001  it is logged with its stack
            self.warn(_UNEXPECTED_ERROR, connection, exc_info=error)
            self.close(connection)

    def _serve(self, connection: Connection) -> Steps[None]:
        """One turn of a connection, which ends after a long request. Whatever blocks it calls `wake` later."""
        steps, room = self.share.steps, _SHARE
        while room > 0:
            if connection.is_closed or not connection.session:
                return
            if connection.next is None:
                if not connection.waiting:
                    break
                yield from self._decode_next(connection)
            if connection.next is None:
                return
            request, frame = connection.next
            if isinstance(request, Request) and self._is_forwarded(connection, request):
                if len(connection.forwarded) >= self._limits.client_requests or (
                    connection.link.is_behind and not connection.is_gone
                ):
                    return
                room -= self._forward(connection, request, frame)
            elif self._must_wait(connection, request):
                return
            else:
                connection.next, room = None, room - 1
                yield from self._reads.answer(connection, request)
                self._on_answered(connection, frame)
            is_long = connection.outbox_bytes > _JOINED_BYTES or self.share.steps != steps
            connection.is_heavy = is_long or room <= 0
            if is_long:
                break
        self.wake(connection)

    def _decode_next(self, connection: Connection) -> Steps[None]:
        frame, connection.asked_ms = connection.waiting.popleft(), connection.heard_ms
        request: Request | InvalidRequest
        try:
            request = yield from messages.read_request(frame)
        except InvalidRequest as invalid:
            request = invalid.with_traceback(None)
        except RemoteProtocolError as error:
            self.warn(_INVALID_INPUT, connection, why=str(error))
            self.close(connection)
            return
        if not connection.is_closed:
            connection.next = request, frame

    def _is_forwarded(self, connection: Connection, request: Request) -> bool:
        return request.kind in THROUGH_LOG and self._reads.admits(connection)

    def _must_wait(self, connection: Connection, request: Request | InvalidRequest) -> bool:
        """Whether a request that is answered here must wait."""
        if connection.forwarded:
            return True
        if connection.is_gone:
            return False
        if is_lease_probe(request) and not is_request_confirmed(connection):
            return True
        return self._is_behind(connection) or not (
            may_read(connection) and may_send(connection, self._now_ms())
        )

    @staticmethod
    def _is_behind(connection: Connection) -> bool:
        return connection.outbox_bytes > _JOINED_BYTES or connection.link.is_behind

    def _forward(self, connection: Connection, request: Request, frame: bytes) -> int:
        """Returns its work."""
        connection.next = None
        connection.last_number += 1
        if isinstance(
            request.body, Multi
        ):  # decoded ops take many times the memory that is counted for the frame
            request = attrs.evolve(request, body=Multi([], request.body.kinds))
        write = Forwarded(connection.last_number, request, frame, self._now_ms(), work_of(frame))
        connection.forwarded.append(write)
        self.forwarder.add_write(connection)
        return write.work

    def _on_answered(self, connection: Connection, frame: bytes) -> None:
        if connection.is_closed:
            return
        answers = connection.answers
        answers.header, answers.zxid, answers.at_ms = frame[:8], self._state.last_zxid, self._now_ms()
        connection.requests -= 1
        connection.request_bytes -= len(frame)
        if connection.is_gone and not connection.requests:
            self.close(connection)
        elif connection.is_full and not self._is_full(connection):
            connection.is_full = False
            connection.link.resume()

    # ---- committed records ---------------------------------------------------------------------------

    def notify(self, watchers: Iterable[Connection], event: WatchEvent, acl: tuple[Acl, ...]) -> None:
        """A client that may not read the znode does not learn its path (ZOOKEEPER-4799)."""
        data = messages.write_event(event)
        for connection in watchers:
            if connection.is_closed or not permits(acl, Permission.READ, connection.identities):
                continue
            self._events += 1
            if self._events > self._limits.transaction_events:
                self.warn(_MANY_EVENTS, connection, limit=self._limits.transaction_events)
                self.close(connection)
            elif connection.outbox_bytes > self._limits.client_queue_bytes + self._limits.response_bytes:
                self.warn(_HELD_TOO_MUCH, connection, limit=self._limits.client_queue_bytes)
                self.close(connection)
            else:
                self.send(connection, data)

    def on_applied(self, entry: Entry, results: list[Applied]) -> Steps[None]:
        """Answers the record's client, if it is connected here."""
        self._events = 0
        transaction = entry.transaction
        connection = self._by_session.get(transaction.session)
        if not entry.number:
            if connection is not None and isinstance(transaction.changes[0], SessionClosed | SessionResumed):
                self.close(connection)
                connection.lease_ms = 0  # for what waits in its link
            if (connecting := self._by_ticket.get(entry.origin)) is not None:
                self._on_handshake(connecting, entry)
        elif connection is not None and connection.attachment == entry.origin:
            if not connection.forwarded or not _is_result_of(connection.forwarded[0], entry):
                self.warn(_FOREIGN_WRITE, connection)
                self.close(connection)
                return
            _, request, frame, since_ms, _ = connection.forwarded[0]
            pieces = yield from _response(request, entry, results)
            if request.kind is Kind.CLOSE:
                connection.lease_ms = self._now_ms() + LINGER_MS
                self.close(connection, pieces[0])
            elif not connection.is_closed:
                connection.forwarded.popleft()
                self.send(connection, *pieces)
                duration_ms = self._now_ms() - since_ms
                self._traffic.add_write(duration_ms)
                connection.answers.add_write(duration_ms)
                self._on_answered(connection, frame)
                self.wake(connection)

    def _on_handshake(self, connection: Connection, entry: Entry) -> None:
        transaction, flag = entry.transaction, connection.has_read_only
        if entry.error is ErrorCode.SESSION_EXPIRED:
            expired = messages.write_connected(0, 0, bytes(messages.PASSWORD_BYTES), has_read_only=flag)
            self.close(connection, expired)
        elif entry.error is not ErrorCode.OK:
            self.warn(_REFUSED_HANDSHAKES[entry.error], connection)
            self.close(connection)
        elif isinstance(transaction.changes[0], SessionOpened | SessionResumed):
            del self._by_ticket[entry.origin]
            connection.handshake, connection.sent_number = None, 0
            connection.session, connection.attachment = transaction.session, transaction.zxid
            self._by_session[connection.session] = connection
            self.leases.begin(connection, self._now_ms())
            password = self._state.sessions[connection.session].password
            connected = messages.write_connected(
                connection.timeout_ms, connection.session, password, has_read_only=flag
            )
            self.send(connection, connected)
            self.wake(connection)

    # ---- output --------------------------------------------------------------------------------------

    def send(self, connection: Connection, data: bytes, *pieces: bytes) -> None:
        """Queues one message, which may come in pieces."""
        if not (connection.is_closed or connection.is_gone):
            connection.outbox.append(data)
            connection.outbox_bytes += len(data) + MESSAGE_OVERHEAD
            if pieces:
                connection.outbox += pieces
                connection.outbox_bytes += sum(map(len, pieces))
            connection.sent += 1
            self._traffic.sent += 1
            self._unflushed[connection] = None

    def flush(self) -> None:
        """Passes the outboxes of connections with a lease to their sockets."""
        if not self._unflushed:
            return
        now_ms = self._now_ms()
        for connection in [*islice(self._unflushed, _FLUSHED_AT_ONCE)]:
            del self._unflushed[connection]
            if may_send(connection, now_ms):
                self._flush_outbox(connection)
                self.wake(connection)

    @staticmethod
    def _flush_outbox(connection: Connection) -> None:
        outbox, size = connection.outbox, connection.outbox_bytes
        connection.outbox, connection.outbox_bytes = [], 0
        for data in (b"".join(outbox),) if size <= 2 * _JOINED_BYTES else outbox:
            connection.link.send(data)

    def _on_renewed(self, connection: Connection) -> None:
        if connection.outbox:
            self._unflushed[connection] = None
        connection.link.resume()
        self.wake(connection)

    def close(self, connection: Connection, last: bytes | None = None) -> None:
        """The session stays. `last` ends it for the client, so it is written even without a lease."""
        if connection.is_closed:
            return
        if last is not None:
            self.send(connection, last)
        if connection.outbox and (last is not None or may_send(connection, self._now_ms())):
            self._flush_outbox(connection)
        connection.is_closed, connection.next = True, None
        connection.requests = connection.request_bytes = connection.outbox_bytes = 0
        for queue in (connection.waiting, connection.forwarded, connection.outbox):
            queue.clear()
        if connection.handshake is not None:
            del self._by_ticket[connection.handshake.ticket]
        elif self._by_session.get(connection.session) is connection:
            del self._by_session[connection.session]
        self._ready.discard(connection)
        self._unflushed.pop(connection, None)
        self.forwarder.forget(connection)
        self.leases.forget(connection)
        self._forget_watches(connection)
        connection.link.close()

    def _forget_watches(self, connection: Connection) -> None:
        if connection in self._state.watches.bytes_by_watcher:
            self._forgetting.append(self._state.watches.forget_in_steps(connection))

    def forget_some_watches(self) -> None:
        """One step, or the watches of some connections that had few."""
        for _ in range(min(len(self._forgetting), _SHARE)):
            if next(self._forgetting[0], self) is not self:
                return
            self._forgetting.popleft()

    def warn(self, event: str, connection: Connection, **details: object) -> None:
        self._warn(event, client=connection.address, **details)


def _is_result_of(forwarded: Forwarded, entry: Entry) -> bool:
    """False only if something else than this member has forwarded in the connection's name."""
    body = forwarded.request.body
    changes = len(body.kinds) if isinstance(body, Multi) else 0 if isinstance(body, str) else 1
    fits = entry.error is not ErrorCode.OK or len(entry.transaction.changes) == changes
    return fits and forwarded.number == entry.number


def _response(request: Request, entry: Entry, results: list[Applied]) -> Steps[list[bytes]]:
    xid, zxid, body = request.xid, entry.transaction.zxid, request.body
    if isinstance(body, Multi) and entry.failed_op >= 0:
        failed = MultiFailed(entry.error, "", entry.failed_op)
        return (yield from messages.write_multi_failed(xid, zxid, len(body.kinds), failed))
    if entry.error is not ErrorCode.OK:
        return [messages.write_error(xid, zxid, entry.error)]
    if isinstance(body, Multi):
        return (yield from messages.write_multi(xid, zxid, body.kinds, results))
    if isinstance(body, str):
        return (yield from messages.write_synced(xid, zxid, body))
    return [messages.write_written(xid, zxid, request.kind, results[0])]
