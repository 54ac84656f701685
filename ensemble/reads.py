"""The requests that a member answers from its own state: reads, watches and logins (pure).

Each has the tree to itself from its first step to its last.
"""

import hmac
import random
from typing import Final, Protocol

from quorate.ensemble.connection import Connection
from quorate.ensemble.digest_md5 import DigestLogin, LoginFailed
from quorate.ensemble.settings import MemberSettings
from quorate.metadata.steps import STEP_ZNODES, Steps, is_step_end
from quorate.metadata.zookeeper import lease_probe, messages
from quorate.metadata.zookeeper.acls import SUPER, Identity, digest_identity
from quorate.metadata.zookeeper.messages import (
    LOGINS,
    Auth,
    InvalidRequest,
    Kind,
    MultiRead,
    Read,
    Request,
    ResponseTooLarge,
    SetWatches,
    Watches,
)
from quorate.metadata.zookeeper.paths import ROOT, child_of
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.tree import Node
from quorate.metadata.zookeeper.watches import WatchKind, watch_bytes
from quorate.metadata.zookeeper.znodes import ErrorCode, ZooKeeperError

_LARGE_RESPONSE: Final = "a request was rejected, because its response would exceed the limit in bytes"
_MANY_IDENTITIES: Final = "a connection was closed, because it has too many or too long identities"
_MANY_WATCHES: Final = "a watch was rejected, because the watches of its connection exceed the limit in bytes"
_ALL_WATCHES: Final = (
    "the connection with the most watches was closed, because all watches exceed the limit in bytes"
)
_LOGIN_FAILED: Final = "a connection was closed after a failed login"
_NOT_LOGGED_IN: Final = "a connection was closed, because its client has not authenticated"
_UNKNOWN_TYPE: Final = "a connection was closed after a request of an unknown type"
_NO_SASL: Final = "a client tried to log in by SASL, but this member has no users for it"
_JAVA_SPACES: Final = "".join(map(chr, range(33)))
_NO_ZXID: Final = -1
_NONCE_BYTES: Final = 24


class Output(Protocol):
    """The part of a member that sends."""

    def send(self, connection: Connection, data: bytes, *pieces: bytes) -> None:
        """One message."""
        ...

    def close(self, connection: Connection, last: bytes | None = None) -> None: ...

    def warn(self, event: str, connection: Connection, **details: object) -> None: ...


class Reads:
    def __init__(
        self, state: ServerState[Connection], settings: MemberSettings, output: Output, rng: random.Random
    ) -> None:
        self._state, self._settings, self._limits = state, settings, settings.limits
        self._output, self._rng = output, rng

    def admits(self, connection: Connection) -> bool:
        """False: it may only log in. Any other request ends the connection, a ping too."""
        required = self._settings.required_schemes
        return not required or _has_scheme(connection, required)

    def answer(self, connection: Connection, request: Request | InvalidRequest) -> Steps[None]:
        """Takes every request that is not forwarded to the leader."""
        is_login = isinstance(request, Request) and request.kind in LOGINS
        if not (is_login or self.admits(connection)):
            self._output.warn(_NOT_LOGGED_IN, connection)
            refusal = messages.write_error(request.xid, 0, ErrorCode.SESSION_CLOSED_REQUIRE_SASL)
            self._output.close(connection, refusal)
        elif isinstance(request, InvalidRequest) and request.code is ErrorCode.UNIMPLEMENTED:
            self._output.warn(_UNKNOWN_TYPE, connection, why=str(request))
            self._output.close(connection, messages.write_error(request.xid, _NO_ZXID, request.code))
        elif isinstance(request, InvalidRequest):
            self._output.send(
                connection, messages.write_error(request.xid, self._state.last_zxid, request.code)
            )
        elif is_login or not connection.is_gone:
            yield from self._answer(connection, request)

    def _answer(self, connection: Connection, request: Request) -> Steps[None]:
        state, output = self._state, self._output
        try:
            pieces = yield from self._response(connection, request)
        except ZooKeeperError as e:
            pieces = [messages.write_error(request.xid, state.last_zxid, e.code)]
        except ResponseTooLarge:
            output.warn(_LARGE_RESPONSE, connection, limit=self._limits.response_bytes)
            # After UNIMPLEMENTED, clients read one znode at a time, as with servers before 3.6.
            code = ErrorCode.UNIMPLEMENTED if request.kind is Kind.MULTI_READ else ErrorCode.MARSHALLING_ERROR
            pieces = [messages.write_error(request.xid, state.last_zxid, code)]
        if pieces:
            output.send(connection, *pieces)
        while state.watches.total_bytes > self._limits.watch_bytes:
            largest = max(state.watches.bytes_by_watcher, key=state.watches.bytes_by_watcher.__getitem__)
            output.warn(_ALL_WATCHES, largest, limit=self._limits.watch_bytes)
            output.close(largest)
            yield from state.watches.forget_in_steps(largest)

    def _response(self, connection: Connection, request: Request) -> Steps[list[bytes]]:
        """Empty: the connection was closed."""
        state, xid, kind, limit = self._state, request.xid, request.kind, self._limits.response_bytes
        zxid = state.last_zxid
        match request.body:
            case Read() if is_lease_probe(request):
                return [messages.write_stat(xid, zxid, lease_probe.confirmation(connection.session))]
            case Read():
                return (yield from self._read(connection, kind, xid, request.body))
            case MultiRead(reads):
                results = ((kind, self._node_or_error(connection, path)) for kind, path in reads)
                return (yield from messages.write_multi_read(xid, zxid, results, limit))
            case Watches():
                return [self._change_watches(connection, kind, xid, request.body)]
            case SetWatches():
                return (yield from self._set_watches(connection, xid, request.body))
            case Auth():
                return self._authenticate(connection, xid, request.body)
            case bytes(token):
                return self._log_in(connection, xid, token)
            case str(path) if kind is Kind.GET_ACL:
                return [messages.write_acl(xid, zxid, *state.acl(path, connection.identities))]
            case str(prefix) if kind is Kind.GET_EPHEMERALS:
                paths = yield from self._ephemerals(connection, prefix)
                return (yield from messages.write_paths(xid, zxid, paths, limit))
            case str(path):
                state.readable(path, connection.identities)
                return [messages.write_number(xid, zxid, (yield from self._descendants(path)))]
            case _ if kind is Kind.WHO_AM_I:
                return [messages.write_identities(xid, zxid, connection.identities)]
            case _:  # a ping with an xid of its own
                return [messages.write_ok(messages.PING_XID, zxid)]

    # ---- znodes --------------------------------------------------------------------------------------

    def _read(self, connection: Connection, kind: Kind, xid: int, read: Read) -> Steps[list[bytes]]:
        state, identities = self._state, connection.identities
        if read.watch and self._exceeds_watch_limit(connection, watch_bytes(read.path)):
            raise ZooKeeperError(ErrorCode.QUOTA_EXCEEDED, read.path)
        watcher = connection if read.watch else None
        if kind is Kind.GET_DATA:
            return [messages.write_data(xid, state.last_zxid, state.get(read.path, watcher, identities))]
        if kind is Kind.EXISTS:
            stat = state.exists(read.path, watcher, identities)
            if stat is None:
                raise ZooKeeperError(ErrorCode.NO_NODE, read.path)
            return [messages.write_stat(xid, state.last_zxid, stat)]
        parent = state.readable(read.path, identities)
        pieces = yield from messages.write_children(
            xid, state.last_zxid, kind, parent, self._limits.response_bytes
        )
        if read.watch and not connection.is_closed:
            state.watches.add(WatchKind.CHILDREN, read.path, connection)
        return pieces

    def _node_or_error(self, connection: Connection, path: str) -> Node | ErrorCode:
        try:
            return self._state.readable(path, connection.identities)
        except ZooKeeperError as e:
            return e.code

    def _ephemerals(self, connection: Connection, prefix: str) -> Steps[list[str]]:
        paths = []
        if prefix.strip(_JAVA_SPACES) in ("", ROOT):
            prefix = ""
        for done, path in enumerate(self._state.tree.owned.get(connection.session, ()), 1):
            if path.startswith(prefix):
                paths.append(path)
            if is_step_end(done):
                yield
        return paths

    def _descendants(self, top: str) -> Steps[int]:
        nodes = self._state.tree.nodes
        if top in (ROOT, ""):  # ZooKeeper counts / as a child of the empty path
            return len(nodes) - len(top)
        count, parents = 0, [top]
        while parents:
            parent = parents.pop()
            for name in nodes[parent].children or ():
                parents.append(child_of(parent, name))
                if is_step_end(count := count + 1):
                    yield
            if parents and is_step_end(len(parents)):
                yield
        return count

    # ---- watches -------------------------------------------------------------------------------------

    def _change_watches(self, connection: Connection, kind: Kind, xid: int, asked: Watches) -> bytes:
        watches, zxid, path = self._state.watches, self._state.last_zxid, asked.path
        if kind is Kind.ADD_WATCH:
            if self._exceeds_watch_limit(connection, watch_bytes(path)):
                raise ZooKeeperError(ErrorCode.QUOTA_EXCEEDED, path)
            watches.add(asked.kinds[0], path, connection)
            return messages.write_number(xid, zxid, 0)  # without this body, Java's client disconnects
        found = [one for one in asked.kinds if watches.has(one, path, connection)]
        if not found:
            raise ZooKeeperError(ErrorCode.NO_WATCHER, path)
        for one in found if kind is Kind.REMOVE_WATCHES else ():
            watches.remove(one, path, connection)
        return messages.write_ok(xid, zxid)

    def _set_watches(self, connection: Connection, xid: int, request: SetWatches) -> Steps[list[bytes]]:
        """Above the limit it closes the connection: clients ignore an error here, and would wait for ever."""
        state = self._state
        lists = (request.data, request.exist, request.child, request.persistent, request.recursive)
        for start in range(0, max(map(len, lists)), STEP_ZNODES):
            if start:
                yield
            if connection.is_closed:
                return []
            data, exist, child, persistent, recursive = (
                paths[start : start + STEP_ZNODES] for paths in lists
            )
            for event in state.set_watches(request.zxid, data, exist, child, connection):
                # Whatever the ACL says: the client has named the path, and may log in only afterwards.
                self._output.send(connection, messages.write_event(event))
            for kind, paths in ((WatchKind.PERSISTENT, persistent), (WatchKind.RECURSIVE, recursive)):
                for path in paths:  # as in ZooKeeper, they replay nothing
                    state.watches.add(kind, path, connection)
            if self._exceeds_watch_limit(connection, 0):
                self._output.close(connection)
                return []
        return [messages.write_ok(xid, state.last_zxid)]

    def _exceeds_watch_limit(self, connection: Connection, more_bytes: int) -> bool:
        limit = self._limits.client_watch_bytes
        if self._state.watches.bytes_by_watcher.get(connection, 0) + more_bytes <= limit:
            return False
        self._output.warn(_MANY_WATCHES, connection, limit=limit)
        return True

    # ---- logins --------------------------------------------------------------------------------------

    def _authenticate(self, connection: Connection, xid: int, auth: Auth) -> list[bytes]:
        """`digest` succeeds within the limits: ACLs name the hash of the password. `ip` and `x509` are known."""
        if auth.scheme == "digest":
            secret = auth.credential
            is_valid = secret is not None and self._add_identity(connection, digest_identity(secret))
        else:
            is_valid = auth.scheme == "ip" or (auth.scheme == "x509" and _has_scheme(connection, {"x509"}))
        if is_valid:
            return [messages.write_ok(xid, 0)]
        self._output.close(connection, messages.write_error(xid, 0, ErrorCode.AUTH_FAILED))
        return []

    def _log_in(self, connection: Connection, xid: int, token: bytes) -> list[bytes]:
        if not self._settings.sasl_users:  # as in ZooKeeper, the client decides whether it goes on without
            self._output.warn(_NO_SASL, connection)
            return [messages.write_token(xid, 0, None)]
        login, connection.login = connection.login, None
        try:
            if _has_scheme(connection, {"sasl"}):
                raise LoginFailed("it has logged in already")
            if login is None:
                connection.login = DigestLogin(self._rng.randbytes(_NONCE_BYTES).hex().encode())
                return [messages.write_token(xid, 0, connection.login.challenge())]
            user, proof = login.verify(token, self._settings.sasl_users)
            if self._add_identity(connection, Identity("sasl", user)):
                return [messages.write_token(xid, 0, proof)]
        except LoginFailed as error:
            self._output.warn(_LOGIN_FAILED, connection, why=str(error))
        is_required = "sasl" in self._settings.required_schemes
        code = ErrorCode.SESSION_CLOSED_REQUIRE_SASL if is_required else ErrorCode.AUTH_FAILED
        self._output.close(connection, messages.write_refused_login(xid, code))
        return []

    def _add_identity(self, connection: Connection, identity: Identity) -> bool:
        if identity in connection.identities:
            return True
        count = sum(one.scheme in ("digest", "sasl") for one in connection.identities)
        if count >= self._limits.identities or len(identity.id.encode()) > self._limits.identity_bytes:
            self._output.warn(_MANY_IDENTITIES, connection, limit=self._limits.identities)
            return False
        connection.identities = with_super((*connection.identities, identity), self._settings)
        return True


def _has_scheme(connection: Connection, schemes: frozenset[str] | set[str]) -> bool:
    return any(one.scheme in schemes for one in connection.identities)


def is_lease_probe(request: Request | InvalidRequest) -> bool:
    if not isinstance(request, Request) or request.kind is not Kind.EXISTS:
        return False
    return isinstance(request.body, Read) and request.body.path == lease_probe.PATH and not request.body.watch


def with_super(identities: tuple[Identity, ...], settings: MemberSettings) -> tuple[Identity, ...]:
    """Adds `SUPER` if the settings give it to one of them."""

    def is_super(one: Identity) -> bool:
        if one.scheme == "digest" and settings.super_digest is not None:
            return hmac.compare_digest(one.id.encode(), settings.super_digest.encode())
        return (one.scheme, one.id) in settings.super_users

    return (*identities, SUPER) if SUPER not in identities and any(map(is_super, identities)) else identities
