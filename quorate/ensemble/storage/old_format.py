"""Reads the journal and snapshot files of release 0.1, which are sequences of frames with a checksum (pure).

    frame              magic u32 · length u32 · crc32c of the payload u32 · payload
    journal payload    the last zxid that was on disk before this frame i64 · transactions
    snapshot payload   kind u8 · znodes (R), or sessions (S), or the last zxid i64 and the number of znodes i64 (E)

A journal may end in an invalid frame for two reasons. A crash may have torn a write that was never acknowledged, and
then the frame can be left out. Or the disk has damaged a flushed frame, and acknowledged writes are lost. The kernel
writes unflushed data in any order, so a valid frame after the invalid one does not prove damage by itself. It does if
its flushed zxid is above the last transaction that could be read.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Any, Final

import attrs
from crc32c import crc32c

from quorate.ensemble.records import read_nodes, read_transaction
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.steps import finish
from quorate.zookeeper.jute import Reader
from quorate.zookeeper.sessions import Session
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import Transaction
from quorate.zookeeper.tree import Node, ZnodeTree

MAGIC: Final = b"QZK1"
_HEAD: Final = Struct("!4sII")
_FLUSHED_ZXID_BYTES: Final = 8
_ZNODES: Final = b"R"
_SESSIONS: Final = b"S"
_END: Final = b"E"


class Damaged(Exception):
    """A flushed frame is damaged: acknowledged writes are lost."""

    def __init__(self, position: int, why: str) -> None:
        super().__init__(why)
        self.position: Final = position


@attrs.frozen
class Scan:
    """The readable part of a journal file."""

    transactions: list[Transaction]
    end: int
    """The position after the last valid frame."""
    torn: str | None
    """Says why the data after `end` is invalid. It is None if there is no such data, or only zeros."""


def scan_journal(data: bytes) -> Scan:
    """Reads the transactions up to the first invalid frame.

    Raises:
        Damaged: a later frame proves that the invalid one was flushed.
    """
    transactions: list[Transaction] = []
    position = 0
    for start, payload in _frames(data):
        transactions += _transactions(payload, start)
        position = start + _HEAD.size + len(payload)
    rest = data[position:]
    if not rest.strip(b"\0"):
        return Scan(transactions, position, torn=None)
    last_zxid = transactions[-1].zxid if transactions else 0
    for start, flushed_zxid in _later_frames(data, position + 1):
        if flushed_zxid > last_zxid:
            raise Damaged(
                position,
                f"the frame at byte {start} shows that zxid {flushed_zxid:#x} was flushed, "
                "but that transaction is missing",
            )
    return Scan(
        transactions, position, torn=f"{len(rest)} bytes after byte {position} are not a complete frame"
    )


def read_snapshot(data: bytes) -> ServerState[Any]:
    """Reads a whole snapshot file.

    Raises:
        Damaged: a frame is invalid or missing, or the znodes do not form a tree.
    """
    nodes: dict[str, Node] = {}
    sessions: dict[int, Session] = {}
    last_zxid = -1
    node_count = -1  # the footer has both
    position = 0
    try:
        while position < len(data):
            payload = _frame_at(data, position)
            if payload is None:
                raise Damaged(position, f"no frame begins at byte {position}")
            kind = payload[:1]
            reader = Reader(payload, 1)
            if kind == _ZNODES:
                nodes.update(read_nodes(reader, with_lifetimes=False))
            elif kind == _SESSIONS:
                sessions.update(_read_sessions(reader))
            elif kind == _END:
                last_zxid = reader.i64()
                node_count = reader.i64()
            position += _HEAD.size + len(payload)
        if node_count < 0:
            raise Damaged(position, "its footer is missing")
        if node_count != len(nodes):
            raise Damaged(position, f"it has {len(nodes)} of {node_count} znodes")
        state: ServerState[Any] = ServerState(ZnodeTree(nodes), last_zxid=last_zxid)
    except (RemoteProtocolError, InvariantViolated) as error:
        raise Damaged(position, str(error)) from None
    state.sessions.update(sessions)
    return state


def _read_sessions(reader: Reader) -> Iterator[tuple[int, Session]]:
    while not reader.at_end():
        session_id = reader.i64()
        yield session_id, Session(timeout_ms=reader.i32(), password=reader.buffer() or b"")


def _frames(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yields the position and the payload of each frame, up to the first invalid one."""
    position = 0
    while True:
        payload = _frame_at(data, position)
        if payload is None:
            return
        yield position, payload
        position += _HEAD.size + len(payload)


def _frame_at(data: bytes, position: int) -> bytes | None:
    """Returns the payload of the frame at `position`, or None if no valid frame begins there."""
    start = position + _HEAD.size
    if start > len(data):
        return None
    magic, size, checksum = _HEAD.unpack_from(data, position)
    if magic != MAGIC:
        return None
    # An empty payload has the checksum 0, so MAGIC followed by zeros would pass for a frame.
    if size == 0 or start + size > len(data):
        return None
    payload = data[start : start + size]
    return payload if crc32c(payload) == checksum else None


def _transactions(payload: bytes, position: int) -> Iterator[Transaction]:
    """Decodes the payload of a journal's frame. `position` is that of the frame, for the error."""
    reader = Reader(payload, _FLUSHED_ZXID_BYTES)
    try:
        while not reader.at_end():
            yield finish(read_transaction(reader))
    except (RemoteProtocolError, InvariantViolated) as error:
        raise Damaged(position, f"its checksum is valid, but it cannot be decoded: {error}") from None


def _later_frames(data: bytes, start: int) -> Iterator[tuple[int, int]]:
    """Searches a journal from `start` for valid frames, and yields the position and the flushed zxid of each."""
    position = data.find(MAGIC, start)
    while position >= 0:
        payload = _frame_at(data, position)
        if payload is not None and len(payload) >= _FLUSHED_ZXID_BYTES:
            yield position, int.from_bytes(payload[:_FLUSHED_ZXID_BYTES], "big")
        position = data.find(MAGIC, position + 1)
