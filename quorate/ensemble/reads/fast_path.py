"""The fast path for a short read of one znode: from request bytes to response bytes in one call (pure).

Most requests are such reads. The general path creates four objects and passes through five generators for each,
which takes about three times as long. This path declines anything unusual, and `Reads` then answers it. A test
checks that both give the same bytes.
"""

import math
from struct import Struct
from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.connection.request_queue import RequestQueue
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.reads.listings import Listings
from quorate.zookeeper import lease_probe
from quorate.zookeeper.acls import OPEN, Permission, permits
from quorate.zookeeper.jute import STAT
from quorate.zookeeper.messages import OpCode
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.tree import Node
from quorate.zookeeper.watches import WatchKind, watch_bytes
from quorate.zookeeper.znodes import ErrorCode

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
_MEASURED_CHILDREN: Final = 64
_UTF8_BYTES: Final = 3
"""The most bytes that one character of a znode's name can take."""

# Comparing with the members of an enum is slow.
_EXISTS: Final = int(OpCode.EXISTS)
_GET_DATA: Final = int(OpCode.GET_DATA)
_GET_CHILDREN: Final = int(OpCode.GET_CHILDREN)
_KINDS: Final = frozenset({_EXISTS, _GET_DATA, _GET_CHILDREN, int(OpCode.GET_CHILDREN_2)})
_NO_NODE: Final = int(ErrorCode.NO_NODE)


def is_short_read(frame: bytes) -> bool:
    """Tells whether it is a well-formed getData, exists or getChildren of a short path, and not the lease probe."""
    if not _FIXED_BYTES < len(frame) <= _MAX_REQUEST_BYTES:
        return False
    _xid, kind, path_bytes = _REQUEST.unpack_from(frame)
    return kind in _KINDS and path_bytes == len(frame) - _FIXED_BYTES and frame[_PATH] != _PROBE


class ShortReads:
    """Answers short reads directly from the tree. Its methods take only frames that satisfy `is_short_read`."""

    def __init__(self, state: ServerState[Connection], limits: ServerLimits, listings: Listings) -> None:
        self._state = state
        self._nodes = state.tree.nodes
        self._limits = limits
        self._listings = listings

    def respond(self, connection: Connection, frame: bytes) -> bytes | None:
        """Returns the response, and sets the read's watch. Returns None, without any effect, if `Reads` must
        answer.
        """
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
            watch_kind = WatchKind.DATA if kind in (_EXISTS, _GET_DATA) else WatchKind.CHILDREN
            self._state.watches.add(watch_kind, path, connection)
        return _RESPONSE.pack(_HEADER_BYTES + len(body), xid, zxid, 0) + body

    def max_response_bytes(self, frame: bytes, queue: RequestQueue) -> float:
        """Returns a bound of the response's size after the forwarded writes of `queue`; infinite if none is known.

        Only another client's writes can make the response larger.
        """
        _xid, kind, _path_bytes = _REQUEST.unpack_from(frame)
        size = _RESPONSE.size + _LENGTH.size + STAT.size
        if kind == _EXISTS:
            return size
        path = frame[_PATH].decode(errors="replace")
        node = self._nodes.get(path)
        if kind == _GET_DATA:
            data_bytes = 0 if node is None else len(node.data or b"")
            return size + max(data_bytes, queue.largest_write_bytes)
        listing_bytes = 0 if node is None else self._max_listing_bytes(path, node)
        return size + listing_bytes + queue.size_bytes  # Each write may add a name as long as itself.

    def _max_listing_bytes(self, path: str, node: Node) -> float:
        listing = self._listings.cached(path, node)
        if listing is not None:
            return len(listing)
        names = node.children or {}
        if len(names) > _MEASURED_CHILDREN:
            return math.inf
        return _LENGTH.size * len(names) + _UTF8_BYTES * sum(map(len, names))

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
    """Tells whether the znode has a short ACL that lets the client read. A long ACL is too slow for the fast path."""
    acl = node.stored_acl
    return len(acl) <= _MAX_ACL_ENTRIES and permits(acl, Permission.READ, connection.read_identities)
