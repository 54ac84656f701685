"""The records of an ensemble's log, and the znodes in its snapshots, as bytes (pure). This is a stored format.

The encoding is Jute, ZooKeeper's own: big-endian numbers, and a length before each text or buffer.

    record       format u8 · origin i64 · number i64 · error i32 · failed op i32 · transaction
    transaction  zxid i64 · time i64 · session i64 · count i32 · (type u8 · fields) for each change
    znode        path · data · ACL · owner, czxid, mzxid, pzxid, ctime, mtime i64 · version, aversion, creates i32
                 · lifetime i64

The journal of release 0.1 had transactions in the same form.

Members tell each other which formats they read (DescribeMember). Formats 1 and 2 have the same bytes; format 2 only
has higher size limits.

One multi can have so many changes that coding them at once would stall the member. So the functions for records
return `Steps`: they are generators that pause after every `_STEP_BYTES`.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final, assert_never

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.steps import STEP_ITEMS, Steps
from quorate.metadata.values import value_class
from quorate.zookeeper.jute import Reader, Writer
from quorate.zookeeper.transactions import (
    AclSet,
    Change,
    Checked,
    Created,
    DataSet,
    Deleted,
    EnsembleBootstrapped,
    SessionClosed,
    SessionOpened,
    SessionResumed,
    Transaction,
)
from quorate.zookeeper.tree import Node
from quorate.zookeeper.znodes import ErrorCode

FORMAT: Final = 1
"""The first byte of a record and of a Forward."""
OLDEST_FORMAT: Final = FORMAT
NEWEST_FORMAT: Final = 2
"""This release reads all formats from the oldest to the newest. Earlier releases have used the number 2, so it
must not get another meaning."""
_STEP_BYTES: Final = 32 * STEP_ITEMS
_HEAD: Final = Struct("!Bqqii qqqi")
"""The layout of a record's fields before its changes."""
_TRANSACTION: Final = Struct("!qqqi")
_NODE_NUMBERS: Final = Struct("!qqqqqqiii")
_ERRORS: Final = {code.value: code for code in ErrorCode}


@value_class
class Entry:
    """One record of the log: a transaction, and what a member needs to find the request that it answers.

    A refused write and a `sync` are records too, without changes. So every response leaves in the order of the log.
    """

    transaction: Transaction
    origin: int = 0
    """Says whose request this answers. For a write, it is the attachment of its session (`Session.attachment`).
    For a handshake, it is the ticket: the random number that the client's member chose for it. It is 0 in a record
    that the leader has made by itself, such as the expiry of a session."""
    number: int = 0
    """The position of the write among those of its attachment, counted from 1."""
    error: ErrorCode = ErrorCode.OK
    """The reason why the leader has refused the request, or OK."""
    failed_op: int = -1
    """The index of the operation for which a multi was refused, or -1."""


class _ChangeType:
    """The type of a change. Values must not change: logs contain them. An enum would be slow to compare."""

    CREATED: Final = 1
    DELETED: Final = 2
    DATA_SET: Final = 3
    ACL_SET: Final = 4
    CHECKED: Final = 5
    SESSION_OPENED: Final = 6
    SESSION_CLOSED: Final = 7
    CREATED_WITH_LIFETIME: Final = 8
    SESSION_RESUMED: Final = 9
    ENSEMBLE_BOOTSTRAPPED: Final = 10


def why_incompatible(oldest: int, newest: int) -> str | None:
    """Says why this member cannot work with one that has this range of formats, or returns None if it can."""
    if oldest <= NEWEST_FORMAT and newest >= OLDEST_FORMAT:
        return None
    peer_formats = f"format {oldest}" if oldest == newest else f"formats {oldest} to {newest}"
    return (
        f"one has {peer_formats}, and the other reads only formats {OLDEST_FORMAT} to {NEWEST_FORMAT}: "
        "run the same release on both, and upgrade by one release at a time"
    )


def write_entry(entry: Entry) -> Steps[bytes]:
    """Encodes a record, in steps."""
    transaction = entry.transaction
    changes = transaction.changes
    head = _HEAD.pack(
        FORMAT,
        entry.origin,
        entry.number,
        entry.error,
        entry.failed_op,
        transaction.zxid,
        transaction.time_ms,
        transaction.session,
        len(changes),
    )
    writer = Writer(head)
    step_end = _STEP_BYTES
    for change in changes:
        if len(writer) >= step_end:
            step_end = len(writer) + _STEP_BYTES
            yield
        _write_change(writer, change)
    return writer.done()


def read_entry(data: bytes) -> Steps[Entry]:
    """Decodes a record, in steps.

    Raises:
        RemoteProtocolError, InvariantViolated: the data is invalid, or a later release wrote it.
    """
    reader = Reader(data)
    record_format, origin, number, error, failed_op, zxid, time_ms, session, count = reader.fields(_HEAD)
    if record_format != FORMAT or error not in _ERRORS:
        raise InvariantViolated(
            f"a record has the format {record_format} and the error {error}: a later release wrote it"
        )
    changes = yield from _read_changes(reader, count)
    if not reader.at_end():
        raise InvariantViolated("a record has bytes after its last change")
    return Entry(Transaction(zxid, time_ms, session, changes), origin, number, _ERRORS[error], failed_op)


def read_transaction(reader: Reader) -> Steps[Transaction]:
    """Decodes the transaction at the reader's position, in steps. It raises the errors of `read_entry`."""
    zxid, time_ms, session, count = reader.fields(_TRANSACTION)
    changes = yield from _read_changes(reader, count)
    return Transaction(zxid, time_ms, session, changes)


def _read_changes(reader: Reader, count: int) -> Steps[tuple[Change, ...]]:
    changes = []
    step_end = reader.position + _STEP_BYTES
    for _ in range(count):
        if reader.position >= step_end:
            step_end = reader.position + _STEP_BYTES
            yield
        changes.append(_read_change(reader))
    return tuple(changes)


def _write_change(writer: Writer, change: Change) -> None:
    match change:
        case DataSet():
            writer.byte(_ChangeType.DATA_SET).text(change.path).buffer(change.data).i32(change.version)
        case Created():
            writer.byte(_ChangeType.CREATED_WITH_LIFETIME if change.lifetime else _ChangeType.CREATED)
            writer.text(change.path).buffer(change.data).acl(change.acl)
            writer.i64(change.lifetime or change.owner)  # A container or a TTL node has no owner.
        case Deleted():
            writer.byte(_ChangeType.DELETED).text(change.path)
        case Checked():
            writer.byte(_ChangeType.CHECKED).text(change.path)
        case AclSet():
            writer.byte(_ChangeType.ACL_SET).text(change.path).acl(change.acl).i32(change.version)
        case SessionOpened():
            writer.byte(_ChangeType.SESSION_OPENED).i64(change.session).i32(change.timeout_ms)
            writer.buffer(change.password)
        case SessionResumed():
            writer.byte(_ChangeType.SESSION_RESUMED).i64(change.session).i32(change.timeout_ms)
        case SessionClosed():
            writer.byte(_ChangeType.SESSION_CLOSED).i64(change.session)
        case EnsembleBootstrapped():
            writer.byte(_ChangeType.ENSEMBLE_BOOTSTRAPPED)
        case _:
            assert_never(change)


def _read_change(reader: Reader) -> Change:
    """Reads one change. Python evaluates arguments from left to right, so they stand in the order of the bytes."""
    match reader.byte():
        case _ChangeType.DATA_SET:
            return DataSet(reader.text(), reader.buffer(), reader.i32())
        case _ChangeType.CREATED:
            return Created(reader.text(), reader.buffer(), reader.acl(), reader.i64())
        case _ChangeType.DELETED:
            return Deleted(reader.text())
        case _ChangeType.CREATED_WITH_LIFETIME:
            return Created(reader.text(), reader.buffer(), reader.acl(), owner=0, lifetime=reader.i64())
        case _ChangeType.ACL_SET:
            return AclSet(reader.text(), reader.acl(), reader.i32())
        case _ChangeType.CHECKED:
            return Checked(reader.text())
        case _ChangeType.SESSION_OPENED:
            return SessionOpened(reader.i64(), reader.i32(), reader.buffer() or b"")
        case _ChangeType.SESSION_RESUMED:
            return SessionResumed(reader.i64(), reader.i32())
        case _ChangeType.SESSION_CLOSED:
            return SessionClosed(reader.i64())
        case _ChangeType.ENSEMBLE_BOOTSTRAPPED:
            return EnsembleBootstrapped()
        case other:
            raise InvariantViolated(f"the change type {other} is unknown: a later release wrote it")


def write_node(writer: Writer, path: str, node: Node) -> None:
    """Appends a znode of a snapshot. Its children are not stored, because their paths name their parent."""
    numbers = _NODE_NUMBERS.pack(
        node.owner,
        node.czxid,
        node.mzxid,
        node.pzxid,
        node.ctime,
        node.mtime,
        node.version,
        node.aversion,
        node.creates,
    )
    writer.text(path).buffer(node.data).acl(node.stored_acl).raw(numbers).i64(node.lifetime)


def read_nodes(reader: Reader, *, with_lifetimes: bool = True) -> Iterator[tuple[str, Node]]:
    """Yields each znode with its path, up to the reader's end. The snapshots of release 0.1 have no lifetimes."""
    while not reader.at_end():
        path = reader.text()
        data = reader.buffer()
        acl = reader.acl()
        owner, czxid, mzxid, pzxid, ctime, mtime, version, aversion, creates = reader.fields(_NODE_NUMBERS)
        node = Node(data, acl, owner, czxid, ctime)
        # A new Node uses one object for its three zxids, and one for its two times. Numbers are most of a tree's
        # memory, so only those that differ get an object of their own.
        if mzxid != czxid:
            node.mzxid = mzxid
        if pzxid != czxid:
            node.pzxid = pzxid
        if mtime != ctime:
            node.mtime = mtime
        node.version = version
        node.aversion = aversion
        node.creates = creates
        if with_lifetimes:
            node.lifetime = reader.i64()
        yield path, node
