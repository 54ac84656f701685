"""Reads the snapshots and transaction logs of Apache ZooKeeper 3.4 to 3.9, which are in Jute (pure).

    snapshot  "ZKSN" · version i32 · id i64 · sessions · ACLs by number · znodes, each after its parent · "/" · seal
    seal      Adler-32 of all bytes before it, as i64 · "/"
    log       "ZKLG" · version i32 · id i64 · (Adler-32 i64 · length i32 · transaction · "B") for each · zeros

Later releases append digests to the seal and to each transaction. They are not read.
"""

import enum
import re
import zlib
from collections.abc import Container, Iterator
from itertools import islice
from struct import Struct
from typing import Final, NamedTuple

import attrs

from quorate.metadata.errors import RemoteProtocolError
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.jute import Reader
from quorate.zookeeper.paths import ROOT
from quorate.zookeeper.transactions import AclSet, Created, DataSet, Deleted, SessionOpened
from quorate.zookeeper.tree import Node
from quorate.zookeeper.znodes import CONTAINER, MAX_TTL_MS

UNKNOWN_ACL: Final = (Acl(0, "", "unknown"),)
"""Stands for the ACL of a znode whose number is missing from the snapshot's table of ACLs. The table is written
first, so such an ACL was set during the snapshot, and the log has it."""
NOT_LOGGED: Final = -1
"""Stands for a `parentCVersion` that the transaction does not have. The counter then rises by one."""
_SNAPSHOT_HEAD: Final = b"ZKSN\0\0\0\2"
_LOG_HEAD: Final = b"ZKLG\0\0\0\2"
_HEAD_BYTES: Final = 16
_STAT: Final = Struct("!qqqqiiiqq")
_ENTRY: Final = Struct("!qi")
_HEADER: Final = Struct("!qiqqi")
_END_OF_ENTRY: Final = b"B"
_BETWEEN_ENTRIES: Final = re.compile(b"B\0\0\0\0")
"""The end of one entry, and the upper half of the next one's checksum, which is always zero."""
_MAX_CANDIDATES: Final = 10_000
"""The search for a valid entry after an invalid one gives up after this many places."""
_OPEN_ACL_NUMBER: Final = -1
_END_OF_ZNODES: Final = "/"
"""The path that marks the end of the znodes in a snapshot, where the root's own path is empty."""
_CONTAINER_OWNER: Final = -(2**63)
"""Apache ZooKeeper marks containers and TTL nodes by special values in the field for the owning session."""
_TTL_MARKS: Final = (0xFF0000, 0x800000)
"""The upper 24 bits of a TTL node's owner. Release 3.5.3 wrote the second."""


class Unreadable(Exception):
    """A file is damaged or has an unknown format. The text has the reason."""


class _Type(enum.IntEnum):
    """The type of a transaction, as in Apache's ZooDefs.OpCode."""

    CLOSE_SESSION = -11
    CREATE_SESSION = -10
    ERROR = -1
    CREATE = 1
    DELETE = 2
    SET_DATA = 5
    SET_ACL = 7
    CHECK = 13
    MULTI = 14
    CREATE_2 = 15
    RECONFIG = 16
    CREATE_CONTAINER = 19
    DELETE_CONTAINER = 20
    CREATE_TTL = 21


class ChildCreated(NamedTuple):
    created: Created
    parent_creates: int
    """How many children the parent has had, this one included (Apache's `parentCVersion`), or `NOT_LOGGED`."""


class SessionEnded(NamedTuple):
    session: int
    paths: list[str]
    """The session's ephemeral znodes. Releases before 3.6 do not list them."""


Change = ChildCreated | Deleted | DataSet | AclSet | SessionOpened | SessionEnded


class Transaction(NamedTuple):
    zxid: int
    time_ms: int
    changes: tuple[Change, ...]


@attrs.frozen
class Snapshot:
    """A fuzzy snapshot: each znode is as it was at some time after the zxid in the file's name."""

    nodes: dict[str, Node]
    timeouts_ms: dict[int, int]
    """The timeout of each session, by its id."""


def read_snapshot(data: bytes) -> Snapshot:
    """Reads a whole snapshot that is not compressed.

    Raises:
        Unreadable: it is cut off, damaged, or no snapshot.
    """
    if not data.startswith(_SNAPSHOT_HEAD):
        raise Unreadable(f"it begins with {data[:8]!r}, not as a snapshot of version 2")
    reader = Reader(data, _HEAD_BYTES)
    try:
        timeouts_ms = {reader.i64(): reader.i32() for _ in range(reader.count())}
        acls = {reader.i64(): _read_acl(reader) for _ in range(reader.count())}
        acls.setdefault(_OPEN_ACL_NUMBER, OPEN)
        nodes: dict[str, Node] = {}
        path = reader.text()
        while path != _END_OF_ZNODES:
            nodes[path or ROOT] = _read_node(reader, acls, timeouts_ms)
            path = reader.text()
        checksum = zlib.adler32(memoryview(data)[: reader.position])
        stored_checksum = reader.i64()
        end_of_seal = reader.text()
        if stored_checksum != checksum or end_of_seal != "/":
            raise Unreadable("its checksum does not match")
    except RemoteProtocolError as error:
        raise Unreadable(f"it is truncated or damaged at byte {reader.position}: {error}") from None
    return Snapshot(nodes, timeouts_ms)


def _read_acl(reader: Reader) -> tuple[Acl, ...]:
    """Reads an ACL. An empty one becomes the open ACL, because Apache ZooKeeper lets everybody use such a znode."""
    return reader.acl() or OPEN


def _read_node(reader: Reader, acls: dict[int, tuple[Acl, ...]], sessions: Container[int]) -> Node:
    data = reader.buffer()
    acl = acls.get(reader.i64(), UNKNOWN_ACL)
    czxid, mzxid, ctime, mtime, version, cversion, aversion, owner, pzxid = reader.fields(_STAT)
    node = Node(data, acl, owner=0, zxid=czxid, time_ms=ctime)
    node.mzxid = mzxid
    node.pzxid = pzxid
    node.mtime = mtime
    node.version = version
    node.aversion = aversion
    # The stored `cversion` counts only creations. Clients see 2 × that − the number of children.
    node.creates = cversion
    has_ttl_mark = (owner >> 40) & 0xFFFFFF in _TTL_MARKS
    if owner == _CONTAINER_OWNER:
        node.lifetime = CONTAINER
    elif has_ttl_mark and owner not in sessions:  # the sessions of server 255 can have the same upper bits
        node.lifetime = owner & MAX_TTL_MS
    else:
        node.owner = owner
    return node


class TransactionLogReader:
    """Reads one transaction log. The server fills the file with zeros in advance, so these mark its regular end."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.torn: str | None = None
        """Describes what is left of a write that a crash has interrupted. `transactions` sets it at its end."""

    def transactions(self) -> Iterator[Transaction]:
        """Yields the complete transactions in their order.

        Raises:
            Unreadable: the file is no log, or is damaged before its last transaction ends.
        """
        data = self._data
        # A crash may have left only a part of the head, or only zeros. That is a log without transactions.
        if not data.startswith(_LOG_HEAD) and not _LOG_HEAD.startswith(data.rstrip(b"\0")):
            raise Unreadable(f"it begins with {data[:8]!r}, not as a log of version 2")
        position = _HEAD_BYTES
        while True:
            entry = self._entry_at(position)
            if entry is None:
                break
            checksum, payload = entry
            if zlib.adler32(payload) != checksum:
                raise Unreadable(f"the checksum of the transaction at byte {position} does not match")
            try:
                yield _read_transaction(Reader(payload))
            except RemoteProtocolError as error:
                raise Unreadable(f"the transaction at byte {position} cannot be read: {error}") from None
            position += _ENTRY.size + len(payload) + len(_END_OF_ENTRY)
        is_rest_zeros = data.count(0, position) >= len(data) - position
        if not is_rest_zeros:
            self._check_nothing_follows(position)
            self.torn = f"the transaction at byte {position} is incomplete"

    def _entry_at(self, position: int) -> tuple[int, bytes] | None:
        """Returns the stored checksum and the payload, or None if no complete entry begins at `position`."""
        data = self._data
        start = position + _ENTRY.size
        if start > len(data):
            return None
        checksum, size = _ENTRY.unpack_from(data, position)
        if size <= 0 or not data.startswith(_END_OF_ENTRY, start + size):
            return None
        return checksum, data[start : start + size]

    def _check_nothing_follows(self, position: int) -> None:
        """Raises Unreadable if a valid entry follows the invalid one, which is then damage and no torn write."""
        for boundary in islice(_BETWEEN_ENTRIES.finditer(self._data, position), _MAX_CANDIDATES):
            start = boundary.start() + len(_END_OF_ENTRY)
            entry = self._entry_at(start)
            if entry is None:
                continue
            checksum, payload = entry
            if zlib.adler32(payload) == checksum:
                raise Unreadable(f"no transaction begins at byte {position}, but at byte {start}")


def _read_transaction(reader: Reader) -> Transaction:
    session, _client_xid, zxid, time_ms, kind = reader.fields(_HEADER)
    # Each operation is its type, and a reader for its fields.
    if kind == _Type.MULTI:
        operations = [(reader.i32(), Reader(reader.buffer() or b"")) for _ in range(reader.count())]
    else:
        operations = [(kind, reader)]
    if any(kind == _Type.ERROR for kind, _ in operations):
        return Transaction(zxid, time_ms, changes=())  # a refused multi has its valid operations too
    changes = [_read_change(kind, session, fields) for kind, fields in operations if kind != _Type.CHECK]
    return Transaction(zxid, time_ms, tuple(changes))


def _read_change(kind: int, session: int, reader: Reader) -> Change:
    """Reads one operation. Python evaluates arguments from left to right, so they stand in the order of the bytes."""
    match kind:
        case _Type.CREATE | _Type.CREATE_2 | _Type.CREATE_CONTAINER | _Type.CREATE_TTL:
            return _read_creation(kind, session, reader)
        case _Type.DELETE | _Type.DELETE_CONTAINER:
            return Deleted(reader.text())
        case _Type.SET_DATA | _Type.RECONFIG:
            return DataSet(reader.text(), reader.buffer(), reader.i32())
        case _Type.SET_ACL:
            return AclSet(reader.text(), _read_acl(reader), reader.i32())
        case _Type.CREATE_SESSION:
            return SessionOpened(session, timeout_ms=reader.i32(), password=b"")
        case _Type.CLOSE_SESSION:
            return SessionEnded(session, _closed_paths(reader))
        case _:
            raise RemoteProtocolError(f"its type {kind} is unknown; releases 3.4 to 3.9 are supported")


def _read_creation(kind: int, session: int, reader: Reader) -> ChildCreated:
    path = reader.text()
    data = reader.buffer()
    acl = _read_acl(reader)
    if kind in (_Type.CREATE, _Type.CREATE_2):
        is_ephemeral = reader.flag()
        parent_creates = NOT_LOGGED if reader.at_end() else reader.i32()
        return ChildCreated(Created(path, data, acl, owner=session if is_ephemeral else 0), parent_creates)
    parent_creates = reader.i32()
    lifetime = CONTAINER if kind == _Type.CREATE_CONTAINER else reader.i64() & MAX_TTL_MS
    return ChildCreated(Created(path, data, acl, owner=0, lifetime=lifetime), parent_creates)


def _closed_paths(reader: Reader) -> list[str]:
    """Reads the ephemerals that the end of a session lists.

    A server with `closeSessionTxn.enabled=false` lists none, and a digest may stand in their place. So whatever does
    not look like a list of paths counts as an empty list.
    """
    try:
        paths = reader.texts()
    except RemoteProtocolError:
        return []
    return paths if all(path.startswith("/") for path in paths) else []
