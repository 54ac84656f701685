"""Answers the ZooKeeper requests that a server handles locally: reads, watch requests and authentication (pure)."""

import random
from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.logins import Authenticator, Output
from quorate.ensemble.reads.fast_path import ShortReads
from quorate.ensemble.reads.listings import Listings
from quorate.ensemble.settings import MemberSettings
from quorate.metadata.steps import STEP_ZNODES, Steps, is_step_end
from quorate.zookeeper import lease_probe, messages
from quorate.zookeeper.messages import (
    AUTHENTICATION_KINDS,
    Auth,
    InvalidRequest,
    MultiRead,
    OpCode,
    Read,
    Request,
    ResponseTooLarge,
    SetWatches,
    Watches,
)
from quorate.zookeeper.paths import ROOT, child_of
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.tree import Node
from quorate.zookeeper.watches import WatchKind, watch_bytes
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError

_LARGE_RESPONSE: Final = "a request was rejected, because its response would exceed the limit in bytes"
_MANY_WATCHES: Final = "a watch was rejected, because the watches of its connection exceed the limit in bytes"
_ALL_WATCHES: Final = (
    "the connection with the most watches was closed, because all watches exceed the limit in bytes"
)
_NOT_AUTHENTICATED: Final = "a connection was closed, because its client has not authenticated"
_UNKNOWN_TYPE: Final = "a connection was closed after a request of an unknown type"
_JAVA_SPACES: Final = "".join(map(chr, range(33)))
"""Java's `String.trim` removes these characters."""
_NO_ZXID: Final = -1


class Reads:
    """Answers reads, watch requests and authentication requests from the member's own state."""

    def __init__(
        self, state: ServerState[Connection], settings: MemberSettings, output: Output, rng: random.Random
    ) -> None:
        self.authenticator: Final = Authenticator(settings, output, rng)
        self._state = state
        self._limits = settings.limits
        self._output = output
        self._listings: Final = Listings()
        self.short: Final = ShortReads(state, settings.limits, self._listings)

    def answer(self, connection: Connection, request: Request | InvalidRequest) -> Steps[None]:
        """Answers a request that is not forwarded to the leader. One whose client is gone is dropped."""
        is_authentication = isinstance(request, Request) and request.kind in AUTHENTICATION_KINDS
        if not is_authentication and not self.authenticator.admits(connection):
            self._output.warn(_NOT_AUTHENTICATED, connection)
            refusal = messages.write_error(request.xid, 0, ErrorCode.SESSION_CLOSED_REQUIRE_SASL)
            self._output.close(connection, refusal)
        elif isinstance(request, InvalidRequest) and request.code is ErrorCode.UNIMPLEMENTED:
            self._output.warn(_UNKNOWN_TYPE, connection, why=str(request))
            self._output.close(connection, messages.write_error(request.xid, _NO_ZXID, request.code))
        elif isinstance(request, InvalidRequest):
            self._output.send(
                connection, messages.write_error(request.xid, self._state.last_zxid, request.code)
            )
        elif (
            is_authentication or not connection.is_gone
        ):  # A disconnected client's last writes may need its identity.
            yield from self._answer(connection, request)

    def _answer(self, connection: Connection, request: Request) -> Steps[None]:
        state = self._state
        output = self._output
        try:
            pieces = yield from self._response(connection, request)
        except ZooKeeperError as error:
            pieces = [messages.write_error(request.xid, state.last_zxid, error.code)]
        except ResponseTooLarge:
            output.warn(_LARGE_RESPONSE, connection, limit=self._limits.response_bytes)
            # After UNIMPLEMENTED, clients read one znode at a time, as with servers before 3.6.
            code = (
                ErrorCode.UNIMPLEMENTED if request.kind is OpCode.MULTI_READ else ErrorCode.MARSHALLING_ERROR
            )
            pieces = [messages.write_error(request.xid, state.last_zxid, code)]
        if pieces:
            output.send(connection, *pieces)
        while state.watches.total_bytes > self._limits.watch_bytes:
            yield from self._close_largest_watcher()

    def _close_largest_watcher(self) -> Steps[None]:
        watches = self._state.watches
        largest = max(watches.bytes_by_watcher, key=watches.bytes_by_watcher.__getitem__)
        self._output.warn(_ALL_WATCHES, largest, limit=self._limits.watch_bytes)
        self._output.close(largest)
        yield from watches.forget_in_steps(largest)

    def _response(self, connection: Connection, request: Request) -> Steps[list[bytes]]:
        """Returns the pieces of the response, or none if it has closed the connection."""
        state = self._state
        xid = request.xid
        kind = request.kind
        zxid = state.last_zxid
        limit = self._limits.response_bytes
        match request.body:
            case Read() if is_lease_probe(request):
                return [messages.write_stat(xid, zxid, lease_probe.confirmation(connection.session))]
            case Read():
                return (yield from self._read(connection, kind, xid, request.body))
            case MultiRead(reads):
                results = ((read_kind, self._node_or_error(connection, path)) for read_kind, path in reads)
                return (yield from messages.write_multi_read(xid, zxid, results, limit))
            case Watches():
                return [self._change_watches(connection, kind, xid, request.body)]
            case SetWatches():
                return (yield from self._set_watches(connection, xid, request.body))
            case Auth():
                return self.authenticator.add_auth(connection, xid, request.body)
            case bytes(token):
                return self.authenticator.continue_sasl(connection, xid, token)
            case str(path) if kind is OpCode.GET_ACL:
                return [messages.write_acl(xid, zxid, *state.acl(path, connection.read_identities))]
            case str(prefix) if kind is OpCode.GET_EPHEMERALS:
                paths = yield from self._ephemerals(connection, prefix)
                return (yield from messages.write_paths(xid, zxid, paths, limit))
            case str(path):  # The request is getAllChildrenNumber.
                state.readable(path, connection.read_identities)
                count = yield from self._count_descendants(path)
                return [messages.write_number(xid, zxid, count)]
            case _ if kind is OpCode.WHO_AM_I:
                return [messages.write_identities(xid, zxid, connection.identities)]
            case _:  # The request is a ping that had to wait in the queue, or has an xid of its own.
                return [messages.write_ok(messages.PING_XID, zxid)]

    # ---- znodes --------------------------------------------------------------------------------------

    def _read(self, connection: Connection, kind: OpCode, xid: int, read: Read) -> Steps[list[bytes]]:
        """Answers getData, exists or getChildren, and sets its watch."""
        state = self._state
        identities = connection.read_identities
        if read.watch:
            self._require_room_for_watch(connection, read.path)
        watcher = connection if read.watch else None
        if kind is OpCode.GET_DATA:
            return [messages.write_data(xid, state.last_zxid, state.get(read.path, watcher, identities))]
        if kind is OpCode.EXISTS:
            stat = state.exists(read.path, watcher, identities)
            if stat is None:
                raise ZooKeeperError(ErrorCode.NO_NODE, read.path)
            return [messages.write_stat(xid, state.last_zxid, stat)]
        parent = state.readable(read.path, identities)
        limit = self._limits.response_bytes
        listing = yield from self._listings.encode(read.path, parent)
        if listing is None:
            pieces = yield from messages.write_children(xid, state.last_zxid, kind, parent, limit)
        else:
            pieces = [messages.write_listing(xid, state.last_zxid, kind, parent, listing, limit)]
        if read.watch and not connection.is_closed:  # It can be closed between two steps of a long list.
            state.watches.add(WatchKind.CHILDREN, read.path, connection)
        return pieces

    def _node_or_error(self, connection: Connection, path: str) -> Node | ErrorCode:
        try:
            return self._state.readable(path, connection.read_identities)
        except ZooKeeperError as error:
            return error.code

    def _ephemerals(self, connection: Connection, prefix: str) -> Steps[list[str]]:
        paths = []
        if prefix.strip(_JAVA_SPACES) in ("", ROOT):
            prefix = ""
        for count, path in enumerate(self._state.tree.owned.get(connection.session, ()), 1):
            if path.startswith(prefix):
                paths.append(path)
            if is_step_end(count):
                yield
        return paths

    def _count_descendants(self, top: str) -> Steps[int]:
        nodes = self._state.tree.nodes
        if top == "":
            return len(nodes)  # ZooKeeper counts / as a child of the empty path.
        if top == ROOT:
            return len(nodes) - 1
        count = 0
        parents = [top]
        while parents:
            parent = parents.pop()
            for name in nodes[parent].children or ():
                parents.append(child_of(parent, name))
                count += 1
                if is_step_end(count):
                    yield
            # A million leaves add nothing to the count while they are visited, and need steps too.
            if parents and is_step_end(len(parents)):
                yield
        return count

    # ---- watches -------------------------------------------------------------------------------------

    def _change_watches(self, connection: Connection, kind: OpCode, xid: int, request: Watches) -> bytes:
        """Answers addWatch, checkWatches or removeWatches."""
        watches = self._state.watches
        zxid = self._state.last_zxid
        path = request.path
        if kind is OpCode.ADD_WATCH:
            self._require_room_for_watch(connection, path)
            watches.add(request.kinds[0], path, connection)
            return messages.write_number(xid, zxid, 0)  # Without this body, Java's client disconnects.
        existing_kinds = [
            watch_kind for watch_kind in request.kinds if watches.has(watch_kind, path, connection)
        ]
        if not existing_kinds:
            raise ZooKeeperError(ErrorCode.NO_WATCHER, path)
        if kind is OpCode.REMOVE_WATCHES:
            for watch_kind in existing_kinds:
                watches.remove(watch_kind, path, connection)
        return messages.write_ok(xid, zxid)

    def _set_watches(self, connection: Connection, xid: int, request: SetWatches) -> Steps[list[bytes]]:
        """Sets the watches of a client that has reconnected, and sends the events that it has missed.

        Above the limit it closes the connection, because clients ignore an error here, and would wait forever.
        """
        state = self._state
        lists = (request.data, request.exist, request.child, request.persistent, request.recursive)
        for start in range(0, max(map(len, lists)), STEP_ZNODES):
            if start:
                yield
            if connection.is_closed:
                return []
            part = slice(start, start + STEP_ZNODES)
            missed = state.set_watches(
                request.zxid, request.data[part], request.exist[part], request.child[part], connection
            )
            for event in missed:
                # No ACL is checked: the client has named the path, and may authenticate only afterwards.
                self._output.send(connection, messages.write_event(event))
            # As in ZooKeeper, the persistent kinds get no missed events.
            for path in request.persistent[part]:
                state.watches.add(WatchKind.PERSISTENT, path, connection)
            for path in request.recursive[part]:
                state.watches.add(WatchKind.RECURSIVE, path, connection)
            if self._watch_bytes_left(connection) < 0:
                self._output.warn(_MANY_WATCHES, connection, limit=self._limits.client_watch_bytes)
                self._output.close(connection)
                return []
        return [messages.write_ok(xid, state.last_zxid)]

    def _require_room_for_watch(self, connection: Connection, path: str) -> None:
        """Raises ZooKeeperError if a watch on this path would exceed the limit of the connection."""
        if watch_bytes(path) > self._watch_bytes_left(connection):
            self._output.warn(_MANY_WATCHES, connection, limit=self._limits.client_watch_bytes)
            raise ZooKeeperError(ErrorCode.QUOTA_EXCEEDED, path)

    def _watch_bytes_left(self, connection: Connection) -> int:
        return self._limits.client_watch_bytes - self._state.watches.bytes_by_watcher.get(connection, 0)


def is_lease_probe(request: Request | InvalidRequest) -> bool:
    """Tells whether a client asks that the leader confirm its session; see `lease_probe`."""
    if not isinstance(request, Request) or request.kind is not OpCode.EXISTS:
        return False
    return isinstance(request.body, Read) and request.body.path == lease_probe.PATH and not request.body.watch
