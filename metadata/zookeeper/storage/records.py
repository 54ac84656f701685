"""Encodes transactions, znodes and sessions for journal and snapshot (pure)."""

import enum
from collections.abc import Iterator

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.zookeeper.jute import Reader, Writer
from quorate.metadata.zookeeper.session_table import Session
from quorate.metadata.zookeeper.steps import Steps, finish, is_step_end
from quorate.metadata.zookeeper.transactions import (
    AclSet,
    Change,
    Checked,
    Created,
    DataSet,
    Deleted,
    SessionClosed,
    SessionOpened,
    Transaction,
)
from quorate.metadata.zookeeper.tree import Node


class _ChangeType(enum.IntEnum):
    """The type of a change. Values must not change: journals contain them."""

    CREATED = 1
    DELETED = 2
    DATA_SET = 3
    ACL_SET = 4
    CHECKED = 5
    SESSION_OPENED = 6
    SESSION_CLOSED = 7


def write_transaction(writer: Writer, transaction: Transaction) -> None:
    finish(write_transaction_in_steps(writer, transaction))


def write_transaction_in_steps(writer: Writer, transaction: Transaction) -> Steps[None]:
    writer.i64(transaction.zxid).i64(transaction.time_ms).i64(transaction.session)
    writer.i32(len(transaction.changes))
    for done, change in enumerate(transaction.changes, 1):
        if is_step_end(done):
            yield
        match change:
            case Created(path, data, acl, owner):
                writer.byte(_ChangeType.CREATED).text(path).buffer(data).acl(acl).i64(owner)
            case Deleted(path):
                writer.byte(_ChangeType.DELETED).text(path)
            case DataSet(path, data, version):
                writer.byte(_ChangeType.DATA_SET).text(path).buffer(data).i32(version)
            case AclSet(path, acl, version):
                writer.byte(_ChangeType.ACL_SET).text(path).acl(acl).i32(version)
            case Checked(path):
                writer.byte(_ChangeType.CHECKED).text(path)
            case SessionOpened(session, timeout_ms, password):
                writer.byte(_ChangeType.SESSION_OPENED).i64(session).i32(timeout_ms).buffer(password)
            case SessionClosed(session):
                writer.byte(_ChangeType.SESSION_CLOSED).i64(session)


def read_transaction(reader: Reader) -> Transaction:
    """
    Raises:
        RemoteProtocolError, InvariantViolated: invalid data.
    """
    zxid, time_ms, session, count = reader.i64(), reader.i64(), reader.i64(), reader.i32()
    return Transaction(zxid, time_ms, session, tuple(_change(reader) for _ in range(count)))


def _change(reader: Reader) -> Change:
    match reader.byte():
        case _ChangeType.CREATED:
            return Created(reader.text(), reader.buffer(), reader.acl(), reader.i64())
        case _ChangeType.DELETED:
            return Deleted(reader.text())
        case _ChangeType.DATA_SET:
            return DataSet(reader.text(), reader.buffer(), reader.i32())
        case _ChangeType.ACL_SET:
            return AclSet(reader.text(), reader.acl(), reader.i32())
        case _ChangeType.CHECKED:
            return Checked(reader.text())
        case _ChangeType.SESSION_OPENED:
            return SessionOpened(reader.i64(), reader.i32(), reader.buffer() or b"")
        case _ChangeType.SESSION_CLOSED:
            return SessionClosed(reader.i64())
        case other:
            raise InvariantViolated(f"the change type {other} is unknown: a newer version wrote this journal")


def write_node(writer: Writer, path: str, node: Node) -> None:
    writer.text(path).buffer(node.data).acl(node.stored_acl).i64(node.owner)
    writer.i64(node.czxid).i64(node.mzxid).i64(node.pzxid).i64(node.ctime).i64(node.mtime)
    writer.i32(node.version).i32(node.aversion).i32(node.creates)


def read_nodes(reader: Reader) -> Iterator[tuple[str, Node]]:
    """Reads to the end. Equal numbers share one object: they are most of a tree's memory."""
    while not reader.at_end():
        path, data, acl, owner = reader.text(), reader.buffer(), reader.acl(), reader.i64()
        czxid, mzxid, pzxid, ctime, mtime = (reader.i64() for _ in range(5))
        node = Node(data, acl, owner, czxid, ctime)
        node.mzxid = czxid if mzxid == czxid else mzxid
        node.pzxid = czxid if pzxid == czxid else pzxid
        node.mtime = ctime if mtime == ctime else mtime
        node.version, node.aversion, node.creates = reader.i32(), reader.i32(), reader.i32()
        yield path, node


def write_session(writer: Writer, session: Session) -> None:
    writer.i64(session.id).i32(session.timeout_ms).buffer(session.password)


def read_sessions(reader: Reader) -> Iterator[tuple[int, int, bytes]]:
    """(id, timeout in milliseconds, password)"""
    while not reader.at_end():
        yield reader.i64(), reader.i32(), reader.buffer() or b""
