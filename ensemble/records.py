"""The records of an ensemble's log, and the rows of its snapshots, in Jute (pure). This is a stored format.

    record       format u8 · origin i64 · number i64 · error i32 · failed op i32 · transaction
    transaction  zxid i64 · time i64 · session i64 · count i32 · (type u8 · fields) for each change

The journal of releases 0.1 had transactions in the same form.

Members tell each other which formats they read (DescribeMember), and use a later one only where it is read:

    1  release 0.2
    2  the same bytes, also above `FORMAT_1_BYTES` in a record or a row, and above 1 MiB in a forwarded request
"""

import enum
from collections.abc import Iterator
from struct import Struct
from typing import Final, NamedTuple

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.steps import STEP_ITEMS, Steps
from quorate.metadata.zookeeper.jute import Reader, Writer
from quorate.metadata.zookeeper.transactions import (
    AclSet,
    Change,
    Checked,
    Created,
    DataSet,
    Deleted,
    EnsembleFounded,
    SessionClosed,
    SessionOpened,
    SessionResumed,
    Transaction,
)
from quorate.metadata.zookeeper.tree import Node
from quorate.metadata.zookeeper.znodes import ErrorCode

FORMAT: Final = 1
"""The first byte of a record and of a Forward."""
LARGE_FORMAT: Final = 2
READ_FORMATS: Final = range(FORMAT, LARGE_FORMAT + 1)
FORMAT_1_BYTES: Final = 7 * 1024 * 1024
"""Release 0.2 reads batches of 8 MiB. A record or a row shares its batch with up to 512 KiB of others."""
_STEP_BYTES: Final = 32 * STEP_ITEMS
_ENTRY: Final = Struct("!Bqqii")
_TRANSACTION: Final = Struct("!qqqi")
_NODE_NUMBERS: Final = Struct("!qqqqqqiii")


class Entry(NamedTuple):
    """One record. A refusal and a `sync` are records too, without changes."""

    transaction: Transaction
    origin: int = 0
    """Of a write: its session's attachment. Of a handshake: the ticket that its member drew. 0: the leader's own."""
    number: int = 0
    """Of a write within its attachment, from 1."""
    error: ErrorCode = ErrorCode.OK
    failed_op: int = -1
    """The index of the op for which a multi was refused."""


class _ChangeType(enum.IntEnum):
    """The type of a change. Values must not change: logs contain them."""

    CREATED = 1
    DELETED = 2
    DATA_SET = 3
    ACL_SET = 4
    CHECKED = 5
    SESSION_OPENED = 6
    SESSION_CLOSED = 7
    CREATED_WITH_LIFETIME = 8
    SESSION_RESUMED = 9
    ENSEMBLE_FOUNDED = 10


def why_incompatible(oldest: int, newest: int) -> str | None:
    """Of a member that has these formats, and this one."""
    if oldest <= READ_FORMATS[-1] and newest >= READ_FORMATS[0]:
        return None
    theirs = f"format {oldest}" if oldest == newest else f"formats {oldest} to {newest}"
    return (
        f"one has {theirs}, and the other reads only formats {READ_FORMATS[0]} to {READ_FORMATS[-1]}: "
        "run the same release on both, and upgrade by one release at a time"
    )


def write_entry(entry: Entry) -> Steps[bytes]:
    one, writer, step_end = entry.transaction, Writer(), _STEP_BYTES
    writer.raw(_ENTRY.pack(FORMAT, entry.origin, entry.number, entry.error, entry.failed_op))
    writer.raw(_TRANSACTION.pack(one.zxid, one.time_ms, one.session, len(one.changes)))
    for change in one.changes:
        if len(writer) >= step_end:
            step_end = len(writer) + _STEP_BYTES
            yield
        _write_change(writer, change)
    return writer.done()


def read_entry(data: bytes) -> Steps[Entry]:
    """
    Raises:
        RemoteProtocolError, InvariantViolated: invalid data, or that of a later release.
    """
    reader = Reader(data)
    form, origin, number, error, failed_op = reader.fields(_ENTRY)
    if form != FORMAT or error not in _ERRORS:
        raise InvariantViolated(
            f"a record has the format {form} and the error {error}: a later release wrote it"
        )
    transaction = yield from read_transaction(reader)
    if not reader.at_end():
        raise InvariantViolated("a record has bytes after its last change")
    return Entry(transaction, origin, number, _ERRORS[error], failed_op)


_ERRORS: Final = {code.value: code for code in ErrorCode}


def read_transaction(reader: Reader) -> Steps[Transaction]:
    """Raises as `read_entry`."""
    zxid, time_ms, session, count = reader.fields(_TRANSACTION)
    changes, step_end = [], reader.position + _STEP_BYTES
    for _ in range(count):
        if reader.position >= step_end:
            step_end = reader.position + _STEP_BYTES
            yield
        changes.append(_read_change(reader))
    return Transaction(zxid, time_ms, session, tuple(changes))


def _write_change(writer: Writer, change: Change) -> None:
    match change:
        case DataSet(path, data, version):
            writer.byte(_ChangeType.DATA_SET).text(path).buffer(data).i32(version)
        case Created(path, data, acl, owner, 0):
            writer.byte(_ChangeType.CREATED).text(path).buffer(data).acl(acl).i64(owner)
        case Created(path, data, acl, _, lifetime):
            writer.byte(_ChangeType.CREATED_WITH_LIFETIME).text(path).buffer(data).acl(acl).i64(lifetime)
        case Deleted(path):
            writer.byte(_ChangeType.DELETED).text(path)
        case AclSet(path, acl, version):
            writer.byte(_ChangeType.ACL_SET).text(path).acl(acl).i32(version)
        case Checked(path):
            writer.byte(_ChangeType.CHECKED).text(path)
        case SessionOpened(session, timeout_ms, password):
            writer.byte(_ChangeType.SESSION_OPENED).i64(session).i32(timeout_ms).buffer(password)
        case SessionResumed(session, timeout_ms):
            writer.byte(_ChangeType.SESSION_RESUMED).i64(session).i32(timeout_ms)
        case SessionClosed(session):
            writer.byte(_ChangeType.SESSION_CLOSED).i64(session)
        case EnsembleFounded():
            writer.byte(_ChangeType.ENSEMBLE_FOUNDED)


def _read_change(reader: Reader) -> Change:
    match reader.byte():
        case _ChangeType.DATA_SET:
            return DataSet(reader.text(), reader.buffer(), reader.i32())
        case _ChangeType.CREATED:
            return Created(reader.text(), reader.buffer(), reader.acl(), reader.i64())
        case _ChangeType.DELETED:
            return Deleted(reader.text())
        case _ChangeType.CREATED_WITH_LIFETIME:
            return Created(reader.text(), reader.buffer(), reader.acl(), 0, reader.i64())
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
        case _ChangeType.ENSEMBLE_FOUNDED:
            return EnsembleFounded()
        case other:
            raise InvariantViolated(f"the change type {other} is unknown: a later release wrote it")


def write_node(writer: Writer, path: str, node: Node) -> None:
    times = (node.czxid, node.mzxid, node.pzxid, node.ctime, node.mtime)
    writer.text(path).buffer(node.data).acl(node.stored_acl)
    writer.raw(_NODE_NUMBERS.pack(node.owner, *times, node.version, node.aversion, node.creates)).i64(
        node.lifetime
    )


def read_nodes(reader: Reader, *, with_lifetimes: bool = True) -> Iterator[tuple[str, Node]]:
    """Reads to the end. Equal numbers share one object: they are most of a tree's memory.

    The snapshots of releases 0.1 have no lifetimes.
    """
    while not reader.at_end():
        path, data, acl = reader.text(), reader.buffer(), reader.acl()
        owner, czxid, mzxid, pzxid, ctime, mtime, *versions = reader.fields(_NODE_NUMBERS)
        node = Node(data, acl, owner, czxid, ctime)
        node.mzxid = czxid if mzxid == czxid else mzxid
        node.pzxid = czxid if pzxid == czxid else pzxid
        node.mtime = ctime if mtime == ctime else mtime
        node.version, node.aversion, node.creates = versions
        node.lifetime = reader.i64() if with_lifetimes else 0
        yield path, node
