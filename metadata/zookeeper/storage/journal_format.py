"""The format of journal and snapshot files: frames with a checksum (pure).

A frame is `magic u32 · length u32 · crc32c u32`, then `length` bytes of payload, which the crc covers. In a journal the
payload is the last zxid that was on disk before this frame, and transactions; in a snapshot a kind, and rows.
"""

from collections.abc import Iterator
from typing import Final

import attrs
from crc32c import crc32c

from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.zookeeper.jute import Reader, Writer
from quorate.metadata.zookeeper.storage.records import read_transaction
from quorate.metadata.zookeeper.transactions import Transaction

MAGIC: Final = b"QZK1"
_HEAD: Final = 12


def frame(payload: bytes) -> bytes:
    return MAGIC + len(payload).to_bytes(4, "big") + crc32c(payload).to_bytes(4, "big") + payload


def frame_at(data: bytes | memoryview, position: int) -> bytes | None:
    """The payload of the frame at `position`; None: no valid frame."""
    head = bytes(data[position : position + _HEAD])
    if len(head) < _HEAD or head[:4] != MAGIC:
        return None
    size = int.from_bytes(head[4:8], "big")
    payload = bytes(data[position + _HEAD : position + _HEAD + size])
    # an empty payload has checksum 0: MAGIC followed by zeros would be valid
    if not payload or len(payload) < size or crc32c(payload) != int.from_bytes(head[8:12], "big"):
        return None
    return payload


def frame_size(payload: bytes) -> int:
    return _HEAD + len(payload)


def group(flushed_zxid: int, transactions: bytes) -> bytes:
    """A frame of a journal."""
    return frame(flushed_zxid.to_bytes(8, "big") + transactions)


@attrs.frozen
class Scan:
    transactions: list[Transaction]
    end: int
    """End of the last valid frame."""
    torn: str | None
    """Why the data after `end` is invalid; None: there is none, or only zeros."""


class Damaged(Exception):
    """A flushed frame is damaged: acknowledged writes are lost."""

    def __init__(self, position: int, why: str) -> None:
        super().__init__(why)
        self.position: Final = position


def scan(data: bytes) -> Scan:
    """
    Raises:
        Damaged: a later frame proves that an invalid one was flushed.
    """
    found: list[Transaction] = []
    position, last_zxid = 0, 0
    while (payload := frame_at(data, position)) is not None:
        for transaction in _transactions(payload, position):
            found.append(transaction)
            last_zxid = transaction.zxid
        position += frame_size(payload)
    rest = data[position:]
    if not rest.strip(b"\0"):
        return Scan(found, position, None)
    for at, flushed in _later_frames(data, position + 1):
        if flushed > last_zxid:
            raise Damaged(
                position,
                f"the frame at byte {at} shows that zxid {flushed:#x} was flushed, but that transaction is missing",
            )
    return Scan(found, position, f"{len(rest)} bytes after byte {position} are not a complete frame")


def _transactions(payload: bytes, position: int) -> Iterator[Transaction]:
    reader = Reader(payload, 8)
    try:
        while not reader.at_end():
            yield read_transaction(reader)
    except (RemoteProtocolError, InvariantViolated) as e:
        raise Damaged(position, f"its checksum is valid, but it cannot be decoded: {e}") from None


def _later_frames(data: bytes, position: int) -> Iterator[tuple[int, int]]:
    """Valid frames after `position`, with their flushed zxids. The kernel writes unflushed data in any order, so a
    later frame only proves damage if its flushed zxid covers the invalid one."""
    while (position := data.find(MAGIC, position)) >= 0:
        payload = frame_at(data, position)
        if payload is not None and len(payload) >= 8:
            yield position, int.from_bytes(payload[:8], "big")
        position += 1


# -- snapshots

ROWS: Final = b"R"
SESSIONS: Final = b"S"
END: Final = b"E"


def end_of_snapshot(zxid: int, nodes: int) -> bytes:
    return frame(END + Writer().i64(zxid).i64(nodes).done())


def snapshot_frames(data: bytes) -> Iterator[tuple[bytes, bytes]]:
    """(kind, rows) of each frame, including the footer.

    Raises:
        Damaged: an invalid frame.
    """
    view = memoryview(data)
    position = 0
    while position < len(data):
        payload = frame_at(view, position)
        if not payload:
            raise Damaged(position, f"no frame begins at byte {position}")
        yield payload[:1], payload[1:]
        position += frame_size(payload)
