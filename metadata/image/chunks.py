"""Encodes partitions in the legacy chunk format for the metadata digest, and reads snapshots in that format (pure).

A *chunk* holds up to 64 consecutive partitions of a topic, as release 0.2.0 packed them.

Two things still have this form. Digests hash it, because they are compared between releases. And snapshots in format 2
store it; they are read, but no longer written. Numbers are big-endian:

    row    counts of (replicas, isr, removing, adding, eligible, last known) u8 each · recovery state i8 · leader i32
           · leader epoch i32 · partition epoch i32 · the brokers, i32 each, in that order · a directory id per replica
           With a count above 254, the row begins with 255 and the counts are u16.
    chunk  number u32 · slots u16 · (slots + 1) offsets u32 · rows; slot i holds partition 64 * (chunk's place) + i,
           an empty row is a partition that does not exist

Format 2 has these blocks in place of those of format 3 (`packed`), in the order F, (T, C…)…, I…, N:

    T  the next topics by name: id · name's bytes u16 · chunks u16 · name · each chunk's length u32
    C  the next bytes of those topics' chunks, split anywhere
    I  an index from brokers to chunk numbers. Release 0.2.0 could store a wrong one, and no node reads it
    N  the next chunk number u64; it ends the topics
"""

import struct
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from itertools import accumulate, chain, pairwise
from typing import Final, NamedTuple

from quorate.metadata.image.layout import FULL_VERSION, INDEX, PARTITION, FlatPartition
from quorate.metadata.image.packed import Block, Part
from quorate.metadata.image.patterns import Pattern, Picker, picker
from quorate.metadata.image.table import BROKER_BYTES, NO_ROW, Page
from quorate.metadata.image.topics import MAX_PARTITIONS_PER_TOPIC, TopicImage
from quorate.metadata.records import RECOVERED, RECOVERING
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.declare import MAX_STRING_BYTES

CHUNKS_FORMAT: Final = 2
CHUNK_SLOTS: Final = 64

_WIDE_ROW_MARKER: Final = 255
_HEAD: Final = struct.Struct(">6Bbiii")
_WIDE_HEAD: Final = struct.Struct(">x6Hbiii")
_CHUNK_HEAD: Final = struct.Struct(">IH")
_TOPIC: Final = struct.Struct(">16sHH")


def chunk_contents(topic: TopicImage) -> Iterator[bytes]:
    """Yields the chunks of a topic, without their numbers. A chunk without partitions is empty."""
    packed = (_pack_row(page, slot) for page, begin, end in topic.spans() for slot in range(begin, end))
    for first in range(0, len(topic.rows), CHUNK_SLOTS):
        rows = [b"" if row == NO_ROW else next(packed) for row in topic.rows[first : first + CHUNK_SLOTS]]
        while rows and not rows[-1]:
            rows.pop()
        if not rows:
            yield b""
            continue
        offsets = accumulate(map(len, rows), initial=_CHUNK_HEAD.size + 4 * (len(rows) + 1))
        yield b"".join([struct.pack(f">H{len(rows) + 1}I", len(rows), *offsets), *rows])


class _RowLayout(NamedTuple):
    """What all rows with one pattern have in common."""

    head: bytes
    """The bytes before the leader."""
    pack_numbers: Callable[..., bytes]
    """Packs the leader, the two epochs, and the brokers of all lists."""
    pick_brokers: Picker


def _pack_row(page: Page, slot: int) -> bytes:
    pattern = page.patterns[slot]
    start = page.starts[slot]
    members = pattern.read_replicas(page.brokers, BROKER_BYTES * start) + pattern.others
    head, pack_numbers, pick_brokers = _row_layout(pattern)
    leader_epoch = page.epochs[2 * slot]
    partition_epoch = page.epochs[2 * slot + 1]
    numbers = pack_numbers(members[pattern.leader], leader_epoch, partition_epoch, *pick_brokers(members))
    return head + numbers + b"".join(page.directories[start : start + pattern.size])


@lru_cache(256)
def _row_layout(pattern: Pattern) -> _RowLayout:
    lists = (range(pattern.size), *pattern.positions.lists)
    counts = [*map(len, lists)]
    packed_counts = (
        bytes(counts) if max(counts) < _WIDE_ROW_MARKER else struct.pack(">B6H", _WIDE_ROW_MARKER, *counts)
    )
    return _RowLayout(
        head=packed_counts + bytes([pattern.positions.recovery]),
        pack_numbers=struct.Struct(f">{3 + sum(counts)}i").pack,
        pick_brokers=picker(tuple(chain(*lists))),
    )


def _unpack_row(key: bytes, index: int, row: bytes) -> FlatPartition:
    head = _WIDE_HEAD if row[0] == _WIDE_ROW_MARKER else _HEAD
    *counts, recovery, leader, leader_epoch, partition_epoch = head.unpack_from(row)
    replicas_end, isr_end, removing_end, adding_end, eligible_end, broker_count = accumulate(counts)
    replica_count = replicas_end
    expected_bytes = head.size + BROKER_BYTES * broker_count + 16 * replica_count
    if len(row) != expected_bytes or recovery not in (RECOVERED, RECOVERING):
        raise MalformedRecord(f"partition {index} has an impossible row")
    values = struct.unpack_from(f">{broker_count}i{'16s' * replica_count}", row, head.size)
    return (
        PARTITION,
        FULL_VERSION,
        index,
        key,
        values[:replicas_end],
        values[replicas_end:isr_end],
        values[isr_end:removing_end],
        values[removing_end:adding_end],
        leader,
        recovery,
        leader_epoch,
        partition_epoch,
        values[broker_count:],  # directories
        values[adding_end:eligible_end],
        values[eligible_end:broker_count],  # last known
    )


class _AwaitedTopic(NamedTuple):
    """A topic of a T block whose chunks have not all been read."""

    name: str
    key: bytes
    chunks: deque[tuple[int, int]]
    """The index within the topic, and the length, of each unread chunk. Empty chunks are omitted."""


class ChunkReader:
    """Reads the blocks of a format 2 snapshot after the first, and validates their order, chunks and rows."""

    def __init__(self) -> None:
        self.is_complete = False
        self._topics: deque[_AwaitedTopic] = deque()
        self._unread = bytearray()
        """The bytes of C blocks that do not make a whole chunk yet."""
        self._last_name: str | None = None

    def read(self, block: bytes) -> Iterator[Block]:
        """Yields the chunks that this block completes.

        Raises:
            MalformedRecord: release 0.2.0 would not have written it.
        """
        kind = block[:1]
        allowed_kinds = (b"C",) if self._topics else (b"T", b"I", b"N")
        if self.is_complete or kind not in allowed_kinds:
            raise MalformedRecord(f"a block of kind {kind!r} is unknown or out of order")
        self.is_complete = kind == b"N"
        try:
            if kind == b"T":
                self._read_topics(block)
            elif kind == b"C":
                self._unread += block[1:]
            yield from self._read_chunks()
        except (struct.error, ValueError) as error:
            raise MalformedRecord(f"a block of kind {kind!r} cannot be read: {error}") from error

    def _read_topics(self, block: bytes) -> None:
        position = 1  # after the kind
        while position < len(block):
            key, name_bytes, chunk_count = _TOPIC.unpack_from(block, position)
            position += _TOPIC.size
            name = block[position : position + name_bytes].decode()
            position += name_bytes
            lengths = struct.unpack_from(f">{chunk_count}I", block, position)
            position += 4 * chunk_count
            if name_bytes > MAX_STRING_BYTES or (self._last_name is not None and name <= self._last_name):
                raise MalformedRecord(f"the topic name {name!r:.300} is too long, repeated or out of order")
            if chunk_count * CHUNK_SLOTS > MAX_PARTITIONS_PER_TOPIC or lengths[-1:] == (0,):
                raise MalformedRecord(f"topic {name!r:.300} has too many chunks, or an empty last one")
            self._last_name = name
            chunks = deque((chunk_index, length) for chunk_index, length in enumerate(lengths) if length > 0)
            self._topics.append(_AwaitedTopic(name, key, chunks))

    def _read_chunks(self) -> Iterator[Block]:
        while self._topics:
            name, key, chunks = self._topics[0]
            if not chunks:  # the topic has no partitions
                yield Block([Part(name, key, first=0, size=0)], Page())
            while chunks:
                chunk_index, length = chunks[0]
                if length > len(self._unread):
                    return
                chunks.popleft()
                flats = self._read_chunk(key, chunk_index, bytes(self._unread[:length]))
                del self._unread[:length]
                yield Block(_parts_of(name, key, flats), Page.of({key: flats}))
            self._topics.popleft()
        if self._unread:
            raise MalformedRecord("it has bytes after the last chunk")

    def _read_chunk(self, key: bytes, chunk_index: int, chunk: bytes) -> Sequence[FlatPartition]:
        _, slots = _CHUNK_HEAD.unpack_from(chunk)
        if not 0 < slots <= CHUNK_SLOTS:
            raise MalformedRecord("a chunk has impossible offsets")
        offsets = [*struct.unpack_from(f">{slots + 1}I", chunk, _CHUNK_HEAD.size)]
        rows_begin = _CHUNK_HEAD.size + 4 * len(offsets)
        if offsets != sorted(offsets) or not rows_begin == offsets[0] < offsets[-1] == len(chunk):
            raise MalformedRecord("a chunk has impossible offsets")
        rows = enumerate(pairwise(offsets), chunk_index * CHUNK_SLOTS)
        return [_unpack_row(key, index, chunk[begin:end]) for index, (begin, end) in rows if begin < end]


def _parts_of(name: str, key: bytes, flats: Sequence[FlatPartition]) -> list[Part]:
    """Returns one part for the partitions of a chunk, or one for each if their numbers have gaps."""
    first = flats[0][INDEX]
    last = flats[-1][INDEX]
    if last - first + 1 == len(flats):
        return [Part(name, key, first, size=len(flats))]
    return [Part(name, key, flat[INDEX], size=1) for flat in flats]
