"""Reads the journal and snapshot files of releases 0.1: frames with a checksum (pure).

A frame is `magic u32 · length u32 · crc32c u32`, then `length` bytes of payload, which the crc covers. In a journal the
payload is the last zxid that was on disk before this frame, and transactions; in a snapshot a kind, and rows.
"""

from collections.abc import Iterator
from typing import Any, Final

import attrs
from crc32c import crc32c

from quorate.ensemble.records import read_nodes, read_transaction
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.steps import finish
from quorate.metadata.zookeeper.jute import Reader
from quorate.metadata.zookeeper.sessions import Session
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.transactions import Transaction
from quorate.metadata.zookeeper.tree import Node, ZnodeTree

MAGIC: Final = b"QZK1"
_HEAD: Final = 12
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
    transactions: list[Transaction]
    end: int
    """Of the last valid frame."""
    torn: str | None
    """Why the data after `end` is invalid; None: there is none, or only zeros."""


def scan_journal(data: bytes) -> Scan:
    """Raises: Damaged: a later frame proves that an invalid one was flushed."""
    found: list[Transaction] = []
    position = 0
    while (payload := _frame_at(data, position)) is not None:
        found += _transactions(payload, position)
        position += _HEAD + len(payload)
    rest = data[position:]
    if not rest.strip(b"\0"):
        return Scan(found, position, None)
    for at, flushed in _later_frames(data, position + 1):
        if flushed > (found[-1].zxid if found else 0):
            raise Damaged(
                position,
                f"the frame at byte {at} shows that zxid {flushed:#x} was flushed, but that transaction is missing",
            )
    return Scan(found, position, f"{len(rest)} bytes after byte {position} are not a complete frame")


def read_snapshot(data: bytes) -> ServerState[Any]:
    """Raises: Damaged."""
    nodes: dict[str, Node] = {}
    sessions: dict[int, Session] = {}
    position, zxid, count = 0, -1, -1
    try:
        while position < len(data):
            if (payload := _frame_at(data, position)) is None:
                raise Damaged(position, f"no frame begins at byte {position}")
            kind, reader = payload[:1], Reader(payload, 1)
            if kind == _ZNODES:
                nodes.update(read_nodes(reader, with_lifetimes=False))
            elif kind == _END:
                zxid, count = reader.i64(), reader.i64()
            while kind == _SESSIONS and not reader.at_end():
                session = reader.i64()
                sessions[session] = Session(reader.i32(), reader.buffer() or b"")
            position += _HEAD + len(payload)
        if count != len(nodes):
            why = "its footer is missing" if count < 0 else f"it has {len(nodes)} of {count} znodes"
            raise Damaged(position, why)
        state: ServerState[Any] = ServerState(ZnodeTree(nodes), last_zxid=zxid)
    except (RemoteProtocolError, InvariantViolated) as error:
        raise Damaged(position, str(error)) from None
    state.sessions.update(sessions)
    return state


def _frame_at(data: bytes, position: int) -> bytes | None:
    """The payload of the frame at `position`; None: no valid frame."""
    head = data[position : position + _HEAD]
    if len(head) < _HEAD or head[:4] != MAGIC:
        return None
    size = int.from_bytes(head[4:8], "big")
    # An empty payload has checksum 0: MAGIC followed by zeros would be valid.
    if not 0 < size <= len(data) - position - _HEAD:
        return None
    payload = data[position + _HEAD : position + _HEAD + size]
    return payload if crc32c(payload) == int.from_bytes(head[8:], "big") else None


def _transactions(payload: bytes, position: int) -> Iterator[Transaction]:
    reader = Reader(payload, 8)
    try:
        while not reader.at_end():
            yield finish(read_transaction(reader))
    except (RemoteProtocolError, InvariantViolated) as error:
        raise Damaged(position, f"its checksum is valid, but it cannot be decoded: {error}") from None


def _later_frames(data: bytes, position: int) -> Iterator[tuple[int, int]]:
    """Valid frames after `position`, with their flushed zxids. The kernel writes unflushed data in any order, so a
    later frame only proves damage if its flushed zxid covers the invalid one."""
    while (position := data.find(MAGIC, position)) >= 0:
        payload = _frame_at(data, position)
        if payload is not None and len(payload) >= 8:
            yield position, int.from_bytes(payload[:8], "big")
        position += 1
