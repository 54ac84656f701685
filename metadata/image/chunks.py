"""Chunks: the partitions of a topic as release 0.2.0 packed them (pure).

Two things still have this form. Digests hash it, because they are compared between releases. And snapshots in format 2
store it; they are read, but no longer written. Numbers are big-endian:

    row    counts of (replicas, isr, removing, adding, eligible, last known) u8 each · recovery state i8 · leader i32
           · leader epoch i32 · partition epoch i32 · the brokers, i32 each, in that order · a directory id per replica
           With a count above 254, the row begins with 255 and the counts are u16.
    chunk  number u32 · slots u16 · (slots + 1) offsets u32 · rows; slot i holds partition 64 * (chunk's place) + i,
           an empty row is a partition that does not exist

Format 2 has these blocks in place of those of format 3 (`packed`), in the order F, (T, C…)…, I…, N:

    T  the next topics by name: id · name's bytes u16 · chunks u16 · name · each chunk's length u32
    C  the next bytes of those topics' chunks, cut anywhere
    I  an index from brokers to chunk numbers. Release 0.2.0 could store a wrong one, and no node reads it
    N  the next chunk number u64; it ends the topics
"""

import struct
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from itertools import accumulate, chain, pairwise
from typing import Final

from quorate.metadata.image.packed import Block, Part
from quorate.metadata.image.patterns import Numbers, Pattern, picker
from quorate.metadata.image.runs import PARTITION, Flat
from quorate.metadata.image.table import Page
from quorate.metadata.image.topics import MAX_PARTITIONS_PER_TOPIC, TopicImage
from quorate.metadata.records import RECOVERED, RECOVERING
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.declare import MAX_STRING_BYTES

CHUNKS_FORMAT: Final = 2
CHUNK_SLOTS: Final = 64

_WIDE: Final = 255
_HEAD: Final = struct.Struct(">6Bbiii")
_WIDE_HEAD: Final = struct.Struct(">B6Hbiii")
_CHUNK_HEAD: Final = struct.Struct(">IH")
_TOPIC: Final = struct.Struct(">16sHH")


def chunk_contents(topic: TopicImage) -> Iterator[bytes]:
    """The chunks of a topic, without their numbers. A chunk without partitions is empty."""
    packed = (_pack_row(page, slot) for page, begin, end in topic.spans() for slot in range(begin, end))
    for first in range(0, len(topic.rows), CHUNK_SLOTS):
        rows = [b"" if row < 0 else next(packed) for row in topic.rows[first : first + CHUNK_SLOTS]]
        while rows and not rows[-1]:
            rows.pop()
        offsets = accumulate(map(len, rows), initial=_CHUNK_HEAD.size + 4 * (len(rows) + 1))
        yield b"".join([struct.pack(f">H{len(rows) + 1}I", len(rows), *offsets), *rows]) if rows else b""


def _pack_row(page: Page, slot: int) -> bytes:
    pattern, start, epochs = page.patterns[slot], page.starts[slot], page.epochs
    members, (head, pack, listed) = pattern.read(page.brokers, 4 * start) + pattern.others, _layout(pattern)
    numbers = pack(members[pattern.leader], epochs[2 * slot], epochs[2 * slot + 1], *listed(members))
    return head + numbers + b"".join(page.directories[start : start + pattern.size])


@lru_cache(256)
def _layout(pattern: Pattern) -> tuple[bytes, Callable[..., bytes], Callable[[Numbers], Numbers]]:
    """A row's bytes before the leader, a packer of its numbers, and a picker of its brokers."""
    lists = (range(pattern.size), *pattern.positions[4:])
    counts = [*map(len, lists)]
    head = bytes(counts) if max(counts) < _WIDE else struct.pack(">B6H", _WIDE, *counts)
    return (
        head + bytes([pattern.positions.recovery]),
        struct.Struct(f">{3 + sum(counts)}i").pack,
        picker((*chain(*lists),)),
    )


def _unpack_row(key: bytes, index: int, row: bytes) -> Flat:
    head = _WIDE_HEAD if row[0] == _WIDE else _HEAD
    *counts, recovery, leader, leader_epoch, epoch = head.unpack_from(row)[-10:]
    a, b, c, d, e, f = accumulate(counts)
    if len(row) != head.size + 4 * f + 16 * a or recovery not in (RECOVERED, RECOVERING):
        raise MalformedRecord(f"partition {index} has an impossible row")
    rest = struct.unpack_from(f">{f}i{'16s' * a}", row, head.size)
    return (
        PARTITION, 2, index, key, rest[:a], rest[a:b], rest[b:c], rest[c:d], leader, recovery, leader_epoch, epoch,
        rest[f:], rest[d:e], rest[e:f],
    )  # fmt: skip


class ChunkReader:
    """Takes the blocks of format 2 after the first, and checks their order and every chunk and row."""

    def __init__(self) -> None:
        self.is_complete = False
        self.chunk_number = 0
        """Of the last chunk that `read` has yielded."""
        self._topics: deque[tuple[str, bytes, deque[tuple[int, int]]]] = deque()
        """Those that wait for chunks, with the place and the length of each."""
        self._unread = bytearray()
        self._last_name: str | None = None

    def read(self, block: bytes) -> Iterator[Block]:
        """The chunks that this block completes.

        Raises:
            MalformedRecord: release 0.2.0 would not have written it.
        """
        kind = block[:1]
        if self.is_complete or kind not in ((b"C",) if self._topics else (b"T", b"I", b"N")):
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
        at = 1
        while at < len(block):
            key, name_bytes, chunks = _TOPIC.unpack_from(block, at)
            at += _TOPIC.size + name_bytes
            name, lengths = block[at - name_bytes : at].decode(), struct.unpack_from(f">{chunks}I", block, at)
            at += 4 * chunks
            if name_bytes > MAX_STRING_BYTES or (self._last_name is not None and name <= self._last_name):
                raise MalformedRecord(f"the topic name {name!r:.300} is too long, repeated or out of order")
            if chunks * CHUNK_SLOTS > MAX_PARTITIONS_PER_TOPIC or lengths[-1:] == (0,):
                raise MalformedRecord(f"topic {name!r:.300} has too many chunks, or an empty last one")
            self._last_name = name
            self._topics.append((name, key, deque(one for one in enumerate(lengths) if one[1])))

    def _read_chunks(self) -> Iterator[Block]:
        while self._topics:
            name, key, chunks = self._topics[0]
            if not chunks:
                yield Block([Part(name, key, 0, 0)], Page())
            while chunks:
                if chunks[0][1] > len(self._unread):
                    return
                place, length = chunks.popleft()
                flats = self._read_chunk(key, place, bytes(self._unread[:length]))
                del self._unread[:length]
                has_gaps = flats[-1][2] - flats[0][2] >= len(flats)
                sizes = [(flat[2], 1) for flat in flats] if has_gaps else [(flats[0][2], len(flats))]
                yield Block([Part(name, key, *one) for one in sizes], Page.of({key: flats}))
            self._topics.popleft()
        if self._unread:
            raise MalformedRecord("it has bytes after the last chunk")

    def _read_chunk(self, key: bytes, place: int, chunk: bytes) -> Sequence[Flat]:
        self.chunk_number, slots = _CHUNK_HEAD.unpack_from(chunk)
        offsets = (
            [*struct.unpack_from(f">{slots + 1}I", chunk, _CHUNK_HEAD.size)] if slots <= CHUNK_SLOTS else []
        )
        if not (
            len(offsets) > 1
            and offsets == sorted(offsets)
            and _CHUNK_HEAD.size + 4 * len(offsets) == offsets[0] < offsets[-1] == len(chunk)
        ):
            raise MalformedRecord("a chunk has impossible offsets")
        rows = enumerate(pairwise(offsets), place * CHUNK_SLOTS)
        return [_unpack_row(key, index, chunk[begin:end]) for index, (begin, end) in rows if begin < end]
