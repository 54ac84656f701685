"""Answers a short read of one znode in one call, from the bytes of the request to those of the response (pure).

Most requests are such reads. The general way makes four objects and passes five generators for each, which takes four
times as long. This one declines whatever is unusual, and `Reads` then answers it. A test holds both to the same bytes.
"""

from struct import Struct
from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.reads.listings import Listings
from quorate.metadata.zookeeper import lease_probe
from quorate.metadata.zookeeper.acls import OPEN, Permission, permits
from quorate.metadata.zookeeper.jute import STAT
from quorate.metadata.zookeeper.messages import Kind
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.tree import Node
from quorate.metadata.zookeeper.watches import WatchKind, watch_bytes
from quorate.metadata.zookeeper.znodes import ErrorCode

_REQUEST: Final = Struct("!iii")
"""A read begins with its xid, its type and the length of its path. The path and the watch flag follow."""
_PATH: Final = slice(_REQUEST.size, -1)
_FIXED_BYTES: Final = _REQUEST.size + 1
_MAX_REQUEST_BYTES: Final = 1024
_RESPONSE: Final = Struct("!iiqi")
"""A response begins with its length, the xid, the zxid and the error code."""
_HEADER_BYTES: Final = _RESPONSE.size - 4
_LENGTH: Final = Struct("!i")
_NULL: Final = _LENGTH.pack(-1)
_MAX_ACL_ENTRIES: Final = 8
_PROBE: Final = lease_probe.PATH.encode()
_NAME_BYTES: Final = 64
"""A child's name is taken to have so many bytes, as long as its parent is not listed."""

# Comparing with the members of an enum is slow.
_EXISTS: Final = int(Kind.EXISTS)
_GET_DATA: Final = int(Kind.GET_DATA)
_GET_CHILDREN: Final = int(Kind.GET_CHILDREN)
_KINDS: Final = frozenset({_EXISTS, _GET_DATA, _GET_CHILDREN, int(Kind.GET_CHILDREN_2)})
_NO_NODE: Final = int(ErrorCode.NO_NODE)


def is_short_read(frame: bytes) -> bool:
    """Tells whether it is a well-formed getData, exists or getChildren of a short path, and not the lease probe."""
    if not _FIXED_BYTES < len(frame) <= _MAX_REQUEST_BYTES:
        return False
    _xid, kind, path_bytes = _REQUEST.unpack_from(frame)
    return kind in _KINDS and path_bytes == len(frame) - _FIXED_BYTES and frame[_PATH] != _PROBE


class ShortReads:
    """Its methods take only frames that are `is_short_read`."""

    def __init__(self, state: ServerState[Connection], limits: ServerLimits, listings: Listings) -> None:
        self._state = state
        self._nodes = state.tree.nodes
        self._limits = limits
        self._listings = listings

    def respond(self, connection: Connection, frame: bytes) -> bytes | None:
        """Returns the response, and sets the read's watch. None: it has done nothing, and `Reads` must answer."""
        xid, kind, _path_bytes = _REQUEST.unpack_from(frame)
        try:
            path = frame[_PATH].decode()
        except UnicodeDecodeError:
            return None
        wants_watch = frame[-1] != 0
        if wants_watch and not self._has_room_for_watch(connection, path):
            return None
        zxid = self._state.last_zxid
        node = self._nodes.get(path)
        if node is None:
            if "\0" in path:
                return None
            if wants_watch and kind == _EXISTS:
                self._state.watches.add(WatchKind.DATA, path, connection)
            return _RESPONSE.pack(_HEADER_BYTES, xid, zxid, _NO_NODE)
        if node.stored_acl is not OPEN and not _is_plainly_readable(node, connection):
            return None
        body = self._body(kind, path, node)
        if body is None:
            return None
        if wants_watch:
            watched = WatchKind.DATA if kind in (_EXISTS, _GET_DATA) else WatchKind.CHILDREN
            self._state.watches.add(watched, path, connection)
        return _RESPONSE.pack(_HEADER_BYTES + len(body), xid, zxid, 0) + body

    def expected_bytes(self, frame: bytes) -> int:
        """Estimates the size of the response, were it given now."""
        _xid, kind, _path_bytes = _REQUEST.unpack_from(frame)
        path = frame[_PATH].decode(errors="replace")
        node = self._nodes.get(path)
        size = _RESPONSE.size + STAT.size
        if node is None or kind == _EXISTS:
            return size
        if kind == _GET_DATA:
            return size + len(node.data or b"")
        listing = self._listings.cached(path, node)
        return size + (_NAME_BYTES * len(node.children or ()) if listing is None else len(listing))

    def _body(self, kind: int, path: str, node: Node) -> bytes | None:
        if kind == _EXISTS:
            return STAT.pack(*node.stat_numbers())
        if kind == _GET_DATA:
            data = node.data
            if data is None:
                return _NULL + STAT.pack(*node.stat_numbers())
            return b"".join((_LENGTH.pack(len(data)), data, STAT.pack(*node.stat_numbers())))
        listing = self._listings.cached(path, node)
        if listing is None or _HEADER_BYTES + len(listing) + STAT.size > self._limits.response_bytes:
            return None
        return listing if kind == _GET_CHILDREN else listing + STAT.pack(*node.stat_numbers())

    def _has_room_for_watch(self, connection: Connection, path: str) -> bool:
        watches = self._state.watches
        size = watch_bytes(path)
        if watches.total_bytes + size > self._limits.watch_bytes:
            return False
        return watches.bytes_by_watcher.get(connection, 0) + size <= self._limits.client_watch_bytes


def _is_plainly_readable(node: Node, connection: Connection) -> bool:
    """A long ACL takes as long to check as many short reads."""
    acl = node.stored_acl
    return len(acl) <= _MAX_ACL_ENTRIES and permits(acl, Permission.READ, connection.read_identities)
