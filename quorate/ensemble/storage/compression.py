"""Unpacks Apache ZooKeeper's compressed snapshots (`snapshot.compression.method`): gzip and snappy-java (pure)."""

import zlib
from typing import Final

from quorate.ensemble.storage.apache_format import Unreadable
from quorate.metadata.errors import RemoteProtocolError
from quorate.zookeeper.jute import Reader

_GZIP: Final = b"\x1f\x8b"
_WITH_GZIP_HEADER: Final = zlib.MAX_WBITS | 16
_SNAPPY: Final = b"\x82SNAPPY\0"
_SNAPPY_HEAD_BYTES: Final = 16

# A block of Snappy is its unpacked length, and then elements. Each element begins with a tag byte, whose lower two bits
# are its kind. A literal has its bytes after it. A copy repeats earlier output, from a distance before its end.
_LITERAL: Final = 0
_SHORT_COPY: Final = 1
_DISTANCE_BYTES: Final = {_SHORT_COPY: 1, 2: 2, 3: 4}
"""The number of bytes that follow the tag of each kind of copy, and give its distance."""
_LONGEST_SIZE_IN_TAG: Final = 60
"""If a literal's tag says 61 to 64, its size is in the next 1 to 4 bytes instead."""


class TooLarge(Exception):
    """The data unpacks to more than the limit."""


def unpacked(data: bytes, max_bytes: int) -> bytes:
    """Unpacks a file. Data that is not compressed is returned as it is.

    Raises:
        Unreadable: the compressed data is damaged.
        TooLarge: the result would have more than `max_bytes`.
    """
    try:
        if data.startswith(_GZIP):
            data = zlib.decompressobj(_WITH_GZIP_HEADER).decompress(data, max_bytes + 1)
        elif data.startswith(_SNAPPY):
            data = _snappy_stream(data, max_bytes)
    except (zlib.error, RemoteProtocolError, IndexError) as error:
        raise Unreadable(f"it cannot be unpacked: {error}") from None
    if len(data) > max_bytes:
        raise TooLarge
    return data


def _snappy_stream(data: bytes, max_bytes: int) -> bytes:
    """Unpacks the blocks after the header, each of which has its length before it. It stops once above the limit."""
    reader = Reader(data, _SNAPPY_HEAD_BYTES)
    output = bytearray()
    while not reader.at_end() and len(output) <= max_bytes:
        output += _snappy_block(reader.buffer() or b"")
    return bytes(output)


def _snappy_block(block: bytes) -> bytearray:
    """Unpacks one block. Its stated length is not checked, because the snapshot's checksum covers the result."""
    position = 0
    while block[position] & 0x80:  # the length is a varint, whose last byte lacks this bit
        position += 1
    position += 1
    output = bytearray()
    while position < len(block):
        tag = block[position]
        position += 1
        kind = tag & 0b11
        size = (tag >> 2) + 1
        if kind == _LITERAL:
            if size > _LONGEST_SIZE_IN_TAG:
                width = size - _LONGEST_SIZE_IN_TAG
                size = int.from_bytes(block[position : position + width], "little") + 1
                position += width
            output += block[position : position + size]
            position += size
            continue
        width = _DISTANCE_BYTES[kind]
        distance = int.from_bytes(block[position : position + width], "little")
        position += width
        if kind == _SHORT_COPY:  # its tag has three bits of size, and the upper three bits of the distance
            size = ((tag >> 2) & 0b111) + 4
            distance += (tag >> 5) << 8
        if not 0 < distance <= len(output):
            raise IndexError("a copy begins outside its block")
        start = len(output) - distance
        piece = output[start : start + size]
        if distance < size:  # the copy overlaps its own result, so the piece repeats
            piece = (piece * size)[:size]
        output += piece
    return output
