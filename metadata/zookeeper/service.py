"""Request handling of the server: requests in, ordered responses and watch events out (pure).

Each outgoing message carries the zxid that it depends on. A response may show an unflushed write of another client, so
reads wait for the flush too: no client sees data that a crash could lose. Since zxids only increase, one queue for all
clients preserves the order of each.

The methods `…_in_steps` have the state to themselves from their first step to their last. Only a ping may be handled in
between.
"""

import hmac
from collections import deque
from typing import Any, Final, NamedTuple

import attrs

from quorate.metadata.zookeeper import messages
from quorate.metadata.zookeeper.acls import Identity, digest_identity
from quorate.metadata.zookeeper.limits import ServerLimits
from quorate.metadata.zookeeper.messages import (
    AUTH_XID,
    PING_XID,
    Auth,
    Connect,
    InvalidRequest,
    Kind,
    Multi,
    MultiRead,
    Read,
    Request,
    ResponseTooLarge,
    SetWatches,
)
from quorate.metadata.zookeeper.pending_write import SetAcl
from quorate.metadata.zookeeper.state import Committed, ServerState
from quorate.metadata.zookeeper.steps import STEP_ITEMS, Steps, finish, is_step_end
from quorate.metadata.zookeeper.transactions import Transaction
from quorate.metadata.zookeeper.tree import Node
from quorate.metadata.zookeeper.watches import watch_bytes
from quorate.metadata.zookeeper.znodes import (
    Check,
    Create,
    Delete,
    ErrorCode,
    MultiFailed,
    SetData,
    ZooKeeperError,
)

MESSAGE_OVERHEAD: Final = 200
"""The memory of a queued message, besides its data."""

_LARGE_RESPONSE: Final = "a request was rejected, because its response would exceed the limit in bytes"
_MANY_IDENTITIES: Final = "a connection was closed, because it has too many or too long digest identities"
_MANY_WATCHES: Final = "a watch was rejected, because the watches of its connection exceed the limit in bytes"
_ALL_WATCHES: Final = (
    "the connection with the most watches was closed, because all watches exceed the limit in bytes"
)


@attrs.define(eq=False)
class Client:
    """The state of a connection."""

    address: str
    identities: tuple[Identity, ...]
    session: int = 0
    """0: none."""
    received: int = 0
    sent: int = 0
    waiting: int = 0
    """Its entries in `ZooKeeperService.outgoing`."""
    waiting_bytes: int = 0


class Outgoing(NamedTuple):
    """A message, or a piece of a long one. It is sent when all transactions up to `zxid` are on disk."""

    client: Client
    data: bytes
    zxid: int
    closes: bool = False
    """Whether the connection is closed after it."""


@attrs.frozen
class LimitExceeded:
    """A warning for the log."""

    client: Client
    message: str
    limit: int


class ZooKeeperService:
    """The caller drains `transactions`, `outgoing` and `warnings`."""

    def __init__(self, state: ServerState[Any], limits: ServerLimits | None = None) -> None:
        self.state: Final[ServerState[Client]] = state
        self.limits: Final = limits or ServerLimits()
        self.transactions: Final[deque[Transaction]] = deque()
        self.outgoing: Final[deque[Outgoing]] = deque()
        self.warnings: Final[deque[LimitExceeded]] = deque()
        self.waiting_bytes = 0
        """The memory of `outgoing`."""
        self.received = 0
        self.sent = 0
        self._clients: Final[dict[int, Client]] = {}
        """Session -> its connection."""

    def take_outgoing(self, flushed_zxid: int) -> Outgoing | None:
        """The next message, if it may be sent."""
        if not self.outgoing or self.outgoing[0].zxid > flushed_zxid:
            return None
        one = self.outgoing.popleft()
        size = len(one.data) + MESSAGE_OVERHEAD
        one.client.waiting -= 1
        one.client.waiting_bytes -= size
        self.waiting_bytes -= size
        return one

    # -- connections

    def connect(
        self, client: Client, request: Connect, *, session: int, password: bytes, now_ms: int, time_ms: int
    ) -> bool:
        """`session` and `password` are for a new session. False: close the connection without a response, since this
        client has seen a newer state than this server has."""
        return finish(
            self.connect_in_steps(
                client, request, session=session, password=password, now_ms=now_ms, time_ms=time_ms
            )
        )

    def connect_in_steps(
        self, client: Client, request: Connect, *, session: int, password: bytes, now_ms: int, time_ms: int
    ) -> Steps[bool]:
        state = self.state
        if request.last_zxid > state.last_zxid:
            return False
        timeout_ms = state.sessions.granted_timeout_ms(request.timeout_ms)
        if request.session:
            known = state.sessions.sessions.get(request.session)
            if known is None or not hmac.compare_digest(known.password, request.password):
                self._send(client, _connected(request, 0, 0, bytes(messages.PASSWORD_BYTES)), closes=True)
                return True
            if (former := self._clients.get(request.session)) is not None:
                yield from self._close_connection(former)
            session, password, known.timeout_ms = known.id, known.password, timeout_ms
            state.sessions.touch(session, now_ms)
        else:
            opened = state.open_session(session, timeout_ms, password, now_ms=now_ms, time_ms=time_ms)
            yield from self._publish(opened)
        client.session = session
        self._clients[session] = client
        self._send(client, _connected(request, timeout_ms, session, password))
        return True

    def disconnected(self, client: Client) -> None:
        """Drops the watches, which belong to the connection; the session stays."""
        finish(self.disconnected_in_steps(client))

    def disconnected_in_steps(self, client: Client) -> Steps[None]:
        if self._clients.get(client.session) is client:
            del self._clients[client.session]
        client.session = 0
        yield from self.state.watches.forget_in_steps(client)

    def expire(self, *, now_ms: int, time_ms: int) -> list[int]:
        """Expires sessions, and closes their connections."""
        expired = self.state.sessions.ended(now_ms)
        for session in expired:
            finish(self.expire_in_steps(session, time_ms=time_ms))
        return expired

    def expire_in_steps(self, session: int, *, time_ms: int) -> Steps[None]:
        yield from self._publish((yield from self.state.close_session_in_steps(session, time_ms=time_ms)))
        if (client := self._clients.get(session)) is not None:
            yield from self._close_connection(client)

    def _close_connection(self, client: Client) -> Steps[None]:
        self._queue(client, b"", closes=True)
        yield from self.disconnected_in_steps(client)

    # -- requests

    def handle(self, client: Client, data: bytes, *, now_ms: int, time_ms: int) -> None:
        """
        Raises:
            RemoteProtocolError: invalid header; close the connection.
        """
        finish(self.handle_in_steps(client, data, now_ms=now_ms, time_ms=time_ms))

    def handle_in_steps(self, client: Client, data: bytes, *, now_ms: int, time_ms: int) -> Steps[None]:
        client.received += 1
        self.received += 1
        state = self.state
        try:
            request = yield from messages.read_request(data)
        except InvalidRequest as e:
            self._send(client, messages.write_error(e.xid, state.last_zxid, e.code))
            return
        state.sessions.touch(client.session, now_ms)
        try:
            yield from self._respond(client, request, time_ms)
        except ZooKeeperError as e:
            self._send(client, messages.write_error(request.xid, state.last_zxid, e.code))
        except ResponseTooLarge:
            self.warnings.append(LimitExceeded(client, _LARGE_RESPONSE, self.limits.response_bytes))
            # After UNIMPLEMENTED, clients read one znode at a time, as with servers before 3.6.
            code = ErrorCode.UNIMPLEMENTED if request.kind is Kind.MULTI_READ else ErrorCode.MARSHALLING_ERROR
            self._send(client, messages.write_error(request.xid, state.last_zxid, code))
        if state.watches.total_bytes > self.limits.watch_bytes and request.kind is not Kind.PING:
            yield from self._limit_all_watches()

    def _respond(self, client: Client, request: Request, time_ms: int) -> Steps[None]:
        state, xid = self.state, request.xid
        if request.kind not in (Kind.AUTH, Kind.CLOSE):
            state.check_session(client.session)
        match request.body:
            case Read():
                yield from self._read(client, request.kind, xid, request.body)
            case Create() | Delete() | SetData() | Check() | SetAcl():
                done = yield from state.write_in_steps(
                    client.session, request.body, time_ms=time_ms, identities=client.identities
                )
                yield from self._publish(done)
                self._send(
                    client, messages.write_written(xid, state.last_zxid, request.kind, done.results[0])
                )
            case Multi():
                yield from self._multi(client, xid, request.body, time_ms)
            case MultiRead(reads):
                results = ((kind, self._node_or_error(client, path)) for kind, path in reads)
                response = messages.write_multi_read(
                    xid, state.last_zxid, results, self.limits.response_bytes
                )
                yield from self._send_long(client, response)
            case Auth():
                self._authenticate(client, request.body)
            case SetWatches():
                yield from self._set_watches(client, xid, request.body)
            case str(path) if request.kind is Kind.GET_ACL:
                acl, stat = state.acl(path, client.identities)
                self._send(client, messages.write_acl(xid, state.last_zxid, acl, stat))
            case str(path):  # sync: a single server never lags
                self._send(client, messages.write_path(xid, state.last_zxid, path))
            case None if request.kind is Kind.PING:
                self._send(client, messages.write_ok(PING_XID, state.last_zxid))
            case None:
                yield from self._close_session(client, xid, time_ms)

    def _multi(self, client: Client, xid: int, multi: Multi, time_ms: int) -> Steps[None]:
        state = self.state
        try:
            done = yield from state.multi_in_steps(
                client.session, multi.ops, time_ms=time_ms, identities=client.identities
            )
        except MultiFailed as e:
            response = messages.write_multi_failed(xid, state.last_zxid, len(multi.ops), e)
        else:
            yield from self._publish(done)
            response = messages.write_multi(xid, state.last_zxid, multi.kinds, done.results)
        yield from self._send_long(client, response)

    def _read(self, client: Client, kind: Kind, xid: int, read: Read) -> Steps[None]:
        state = self.state
        if read.watch and self._exceeds_watch_limit(client, watch_bytes(read.path)):
            raise ZooKeeperError(ErrorCode.QUOTA_EXCEEDED, read.path)
        watcher = client if read.watch else None
        if kind is Kind.GET_DATA:
            znode = state.get(read.path, watcher, client.identities)
            self._send(client, messages.write_data(xid, state.last_zxid, znode))
        elif kind is Kind.EXISTS:
            stat = state.exists(read.path, watcher, client.identities)
            if stat is None:
                raise ZooKeeperError(ErrorCode.NO_NODE, read.path)
            self._send(client, messages.write_stat(xid, state.last_zxid, stat))
        else:
            parent = state.readable(read.path, client.identities)
            response = messages.write_children(xid, state.last_zxid, kind, parent, self.limits.response_bytes)
            yield from self._send_long(client, response)
            if read.watch:
                state.watches.watch_children(read.path, client)

    def _node_or_error(self, client: Client, path: str) -> Node | ErrorCode:
        try:
            return self.state.readable(path, client.identities)
        except ZooKeeperError as e:
            return e.code

    def _authenticate(self, client: Client, auth: Auth) -> None:
        """`digest` succeeds within the limits: ACLs name the hash of the password. `ip` is known already."""
        identity = digest_identity(auth.credential) if auth.scheme == "digest" else None
        is_valid = identity is not None or auth.scheme == "ip"
        if identity is not None and identity not in client.identities:
            count = sum(one.scheme == "digest" for one in client.identities)
            if count < self.limits.identities and len(identity.id.encode()) <= self.limits.identity_bytes:
                client.identities = (*client.identities, identity)
            else:
                self.warnings.append(LimitExceeded(client, _MANY_IDENTITIES, self.limits.identities))
                is_valid = False
        if is_valid:
            self._send(client, messages.write_ok(AUTH_XID, 0))
        else:
            self._send(client, messages.write_error(AUTH_XID, 0, ErrorCode.AUTH_FAILED), closes=True)

    def _close_session(self, client: Client, xid: int, time_ms: int) -> Steps[None]:
        state = self.state
        if client.session in state.sessions.sessions:
            yield from self._publish(
                (yield from state.close_session_in_steps(client.session, time_ms=time_ms))
            )
        self._send(client, messages.write_ok(xid, state.last_zxid), closes=True)
        yield from self.disconnected_in_steps(client)

    # -- watches

    def _set_watches(self, client: Client, xid: int, request: SetWatches) -> Steps[None]:
        """Above the limit it closes the connection: clients ignore an error here, and would wait for ever."""
        data, exist, child = request.data, request.exist, request.child
        for start in range(0, len(data) + len(exist) + len(child), STEP_ITEMS):
            if start:
                yield
            batch = (
                _window(data, start),
                _window(exist, start - len(data)),
                _window(child, start - len(data) - len(exist)),
            )
            for event in self.state.set_watches(request.zxid, *batch, client):
                self._send(client, messages.write_event(event))
            if self._exceeds_watch_limit(client, 0):
                yield from self._close_connection(client)
                return
        self._send(client, messages.write_ok(xid, self.state.last_zxid))

    def _exceeds_watch_limit(self, client: Client, more_bytes: int) -> bool:
        limit = self.limits.client_watch_bytes
        if self.state.watches.bytes_by_watcher.get(client, 0) + more_bytes <= limit:
            return False
        self.warnings.append(LimitExceeded(client, _MANY_WATCHES, limit))
        return True

    def _limit_all_watches(self) -> Steps[None]:
        watches = self.state.watches
        while watches.total_bytes > self.limits.watch_bytes:
            largest = max(watches.bytes_by_watcher, key=watches.bytes_by_watcher.__getitem__)
            self.warnings.append(LimitExceeded(largest, _ALL_WATCHES, self.limits.watch_bytes))
            yield from self._close_connection(largest)

    # -- output

    def _publish(self, committed: Committed[Client]) -> Steps[None]:
        """Queues watch events before the response to the write, and before any response with the new state."""
        self.transactions.append(committed.transaction)
        encoded, data = None, b""
        for done, (client, event) in enumerate(committed.events, 1):
            if event is not encoded:
                encoded, data = event, messages.write_event(event)
            self._send(client, data)
            if is_step_end(done):
                yield

    def _send_long(self, client: Client, response: Steps[list[bytes]]) -> Steps[None]:
        first, *rest = yield from response
        self._send(client, first)
        for done, piece in enumerate(rest, 1):
            self._queue(client, piece)
            if is_step_end(done):
                yield

    def _send(self, client: Client, data: bytes, *, closes: bool = False) -> None:
        client.sent += 1
        self.sent += 1
        self._queue(client, data, closes=closes)

    def _queue(self, client: Client, data: bytes, *, closes: bool = False) -> None:
        size = len(data) + MESSAGE_OVERHEAD
        client.waiting += 1
        client.waiting_bytes += size
        self.waiting_bytes += size
        self.outgoing.append(Outgoing(client, data, self.state.last_zxid, closes))


def _window(paths: list[str], start: int) -> list[str]:
    """The paths of one step. `start` is negative if the step begins before this list."""
    return paths[max(start, 0) : max(start + STEP_ITEMS, 0)]


def _connected(request: Connect, timeout_ms: int, session: int, password: bytes) -> bytes:
    return messages.write_connected(timeout_ms, session, password, has_read_only=request.has_read_only)
