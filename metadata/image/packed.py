"""Snapshot format 2: topics as blocks of bytes, with their chunks and their index as they are in memory (pure).

Format 1 has a record for each topic and each partition. Format 2 has blocks in their place, each in an OpaqueRecord;
all other records are the same. The first byte of a block is its kind, and numbers are big-endian:

    F  the format u8; the first data record of the snapshot
    T  the next topics by name: id · name's bytes u16 · chunks u16 · name · each chunk's length u32
    C  the next bytes of those topics' chunks (`rows`), cut anywhere
    I  pages of the index (`replica_index`), ascending: key i64 · page u32 · 1,024 bits
    N  the next chunk number u64; it ends the topics

The order is F, I, (T, C…)…, I…, N. This is a stored format: so are the layout of rows and the keys of the index.

The first I has no pages, and says that the index is exact. Release 0.2.0 skips it, and does not write it: its index can
lack partitions. A reader rebuilds the index of a snapshot without that block, which takes seconds for a million rows.
"""

import struct
import uuid
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice, pairwise
from typing import Final, NamedTuple, TypeAlias

from immutables import Map

from quorate.metadata.image.replica_index import ReplicaIndex
from quorate.metadata.image.rows import (
    CHUNK_SLOTS,
    LISTS,
    chunk_number,
    index_keys_of,
    index_keys_of_new,
    row_offsets,
    split_chunk,
)
from quorate.metadata.image.sorted_keys import SortedKeys
from quorate.metadata.image.topics import MAX_PARTITIONS_PER_TOPIC, TopicImage, TopicsImage
from quorate.metadata.memo import Memo, small_entry
from quorate.metadata.records import RECOVERED, RECOVERING, OpaqueRecord
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.declare import MAX_STRING_BYTES

RECORDS_FORMAT: Final = 1
PACKED_FORMAT: Final = 2
FORMAT_BLOCK: Final = OpaqueRecord(data=b"F" + bytes((PACKED_FORMAT,)))
EXACT_INDEX_BLOCK: Final = OpaqueRecord(data=b"I")
BLOCK_BYTES: Final = 120 * 1024
"""Such a block fills a batch of a snapshot. The entry of one topic is never cut, and always fits."""

_BLOCK_TOPICS: Final = 128
_MAX_CHUNKS: Final = MAX_PARTITIONS_PER_TOPIC // CHUNK_SLOTS
_PAGE_BITS: Final = 1024
_TOPIC: Final = struct.Struct(">16sHH")
_PAGE: Final = struct.Struct(f">qI{_PAGE_BITS // 8}s")
_NEXT_NUMBER: Final = struct.Struct(">Q")
_CHUNK_HEAD: Final = struct.Struct(">IH")
_INT_BYTES: Final = 4
_UUID_BYTES: Final = 16
_STATE_BYTES: Final = 13
"""Of a row: its recovery state, its leader and both epochs."""
_SHAPE_BYTES: Final = LISTS + 1
"""A narrow row begins with its counts and its recovery state."""
_WIDE: Final = 255
_WIDE_SHAPE: Final = struct.Struct(f">x{LISTS}HB")

_Pages: TypeAlias = dict[int, dict[int, int]]
"""An index: key -> page -> bits of chunk numbers."""


# ---- writing -----------------------------------------------------------------------------------------


def topic_blocks(topics: TopicsImage, block_bytes: int = BLOCK_BYTES) -> Iterator[OpaqueRecord]:
    """All blocks after `FORMAT_BLOCK`. Each takes less than a millisecond."""
    yield EXACT_INDEX_BLOCK
    entries: list[bytes] = []
    chunks: list[bytes] = []
    size = 0
    for topic in topics:
        name, own = topic.name.encode(), topic.chunks
        entry = (
            _TOPIC.pack(topic.id.bytes, len(name), len(own))
            + name
            + struct.pack(f">{len(own)}I", *map(len, own))
        )
        if entries and (size + len(entry) > block_bytes or len(entries) == _BLOCK_TOPICS):
            yield from _with_chunks(entries, chunks, block_bytes)
            entries, chunks, size = [], [], 0
        entries.append(entry)
        chunks += own
        size += len(entry)
    if entries:
        yield from _with_chunks(entries, chunks, block_bytes)
    pages = _index_pages(topics.index)
    while block := b"".join(islice(pages, max(1, block_bytes // _PAGE.size))):
        yield OpaqueRecord(data=b"I" + block)
    yield OpaqueRecord(data=b"N" + _NEXT_NUMBER.pack(topics.index.next_number))


def _with_chunks(entries: list[bytes], chunks: list[bytes], block_bytes: int) -> Iterator[OpaqueRecord]:
    yield OpaqueRecord(data=b"".join([b"T", *entries]))
    pieces, room = [b"C"], block_bytes
    for chunk in chunks:
        at = 0
        while len(chunk) - at >= room:
            yield OpaqueRecord(data=b"".join([*pieces, chunk[at : at + room]]))
            at, pieces, room = at + room, [b"C"], block_bytes
        pieces.append(chunk[at:])
        room -= len(chunk) - at
    if room < block_bytes:
        yield OpaqueRecord(data=b"".join(pieces))


def _index_pages(index: ReplicaIndex) -> Iterator[bytes]:
    for key in sorted(index.pages):
        for page, bits in sorted(index.pages[key].items()):
            yield _PAGE.pack(key, page, bits.to_bytes(_PAGE_BITS // 8))


# ---- reading -----------------------------------------------------------------------------------------


class TopicPart(NamedTuple):
    """Consecutive chunks of a topic, checked. A topic without partitions is one part without chunks."""

    name: str
    id: uuid.UUID
    first_place: int
    chunks: list[bytes]
    partition_count: int
    is_last: bool


class BlockReader:
    """Takes the blocks after `FORMAT_BLOCK`, and checks their order and the structure of every chunk and row.

    It keeps at most one unfinished chunk. `pages` and `next_number` are the index, once `is_complete`.
    """

    def __init__(self) -> None:
        self.pages: _Pages = {}
        self.next_number = 0
        self.is_complete = False
        self.has_exact_index = False
        """Known before the first topic."""
        self._topics: deque[tuple[str, uuid.UUID, Sequence[int]]] = deque()
        """Those that wait for chunks, with the lengths of the chunks."""
        self._place = 0
        self._unfinished = bytearray()
        self._last_name: str | None = None
        self._last_page: tuple[int, int] | None = None

    def read(self, block: bytes) -> list[TopicPart]:
        """The chunks that this block completes.

        Raises:
            MalformedRecord: `topic_blocks` would not have written it.
        """
        kind = block[:1]
        if self.is_complete or (kind == b"C") != bool(self._topics):
            raise MalformedRecord(f"a block of kind {kind!r} is out of order")
        try:
            if kind == b"C":
                return self._read_chunks(block)
            if kind == b"T" and not self.pages:
                self._read_topics(block)
                return self._read_chunks(b"C")
            if block == EXACT_INDEX_BLOCK.data and self._last_name is None:
                self.has_exact_index = True
            elif kind == b"I":
                self._read_pages(block)
            elif kind == b"N":
                (self.next_number,), self.is_complete = _NEXT_NUMBER.unpack(block[1:]), True
            else:
                raise MalformedRecord(f"a block of kind {kind!r} is unknown or out of order")
        except (struct.error, UnicodeDecodeError) as error:
            raise MalformedRecord(f"a block of kind {kind!r} cannot be read: {error}") from error
        return []

    def _read_topics(self, block: bytes) -> None:
        at = 1
        while at < len(block):
            topic_id, name_bytes, chunks = _TOPIC.unpack_from(block, at)
            at += _TOPIC.size + name_bytes
            lengths = struct.unpack_from(f">{chunks}I", block, at)
            name = block[at - name_bytes : at].decode()
            at += chunks * _INT_BYTES
            if name_bytes > MAX_STRING_BYTES or (self._last_name is not None and name <= self._last_name):
                raise MalformedRecord(f"the topic name {name!r:.300} is too long, repeated or out of order")
            if chunks > _MAX_CHUNKS or lengths[-1:] == (0,):
                raise MalformedRecord(f"topic {name!r:.300} has too many chunks, or an empty last one")
            self._last_name = name
            self._topics.append((name, uuid.UUID(bytes=topic_id), lengths))

    def _read_chunks(self, block: bytes) -> list[TopicPart]:
        parts: list[TopicPart] = []
        at = 1
        while self._topics:
            name, topic_id, lengths = self._topics[0]
            chunks: list[bytes] = []
            first = place = self._place
            while place < len(lengths) and (end := at + lengths[place] - len(self._unfinished)) <= len(block):
                chunks.append(bytes(self._unfinished) + block[at:end])
                self._unfinished.clear()
                at, place = end, place + 1
            is_last = place == len(lengths)
            if chunks or is_last:
                count = sum([_checked_rows(chunk, name) for chunk in chunks if chunk])
                parts.append(TopicPart(name, topic_id, first, chunks, count, is_last))
            if not is_last:
                self._place = place
                self._unfinished += block[at:]
                return parts
            self._place = 0
            self._topics.popleft()
        if at < len(block):
            raise MalformedRecord("a block has bytes after the last chunk")
        return parts

    def _read_pages(self, block: bytes) -> None:
        for key, page, raw in _PAGE.iter_unpack(block[1:]):
            bits = int.from_bytes(raw)
            if not bits or (self._last_page is not None and (key, page) <= self._last_page):
                raise MalformedRecord(f"page {page} of index key {key} is empty, repeated or out of order")
            self._last_page = key, page
            self.pages.setdefault(key, {})[page] = bits


def _checked_rows(chunk: bytes, name: str) -> int:
    """The number of rows. Rows with equal counts, recovery state and length are checked once."""
    _, slots = _CHUNK_HEAD.unpack_from(chunk)
    offsets = row_offsets(chunk) if 0 < slots <= CHUNK_SLOTS else ()
    if not (
        offsets
        and offsets[0] == _CHUNK_HEAD.size + len(offsets) * _INT_BYTES
        and offsets[-2] < offsets[-1] == len(chunk)
    ):
        raise MalformedRecord(f"a chunk of topic {name!r:.300} has impossible offsets")
    if _has_one_shape(chunk, offsets):
        return len(offsets) - 1
    shapes = {(chunk[begin : begin + _SHAPE_BYTES], end - begin) for begin, end in pairwise(offsets)}
    if all(_ROW_BYTES[shape] == length for shape, length in shapes):
        return len(offsets) - 1
    rows = [(begin, end) for begin, end in pairwise(offsets) if begin != end]  # gaps, or wide rows
    if any(begin > end or _row_bytes(chunk[begin:end]) != end - begin for begin, end in rows):
        raise MalformedRecord(f"a chunk of topic {name!r:.300} has an impossible row")
    return len(rows)


def _has_one_shape(chunk: bytes, offsets: tuple[int, ...]) -> bool:
    """Whether all rows have the same valid shape, as in a healthy topic. It compares whole columns of bytes."""
    first, count = offsets[0], len(offsets) - 1
    length = _ROW_BYTES[chunk[first : first + _SHAPE_BYTES]]
    if length is None or offsets[-1] != first + count * length:
        return False
    return offsets == tuple(range(first, offsets[-1] + 1, length)) and all(
        chunk[at::length].count(chunk[at]) == count for at in range(first, first + _SHAPE_BYTES)
    )


def _row_bytes(row: bytes) -> int | None:
    """The length that the beginning of a row implies; None if no row begins like this."""
    counts: list[int]
    if len(row) >= _WIDE_SHAPE.size and row[0] == _WIDE:
        *counts, state = _WIDE_SHAPE.unpack_from(row)
        before_state, is_canonical = _WIDE_SHAPE.size - 1, max(counts) >= _WIDE
    elif len(row) >= _SHAPE_BYTES:
        *counts, state = row[:_SHAPE_BYTES]
        before_state, is_canonical = LISTS, max(counts) < _WIDE
    else:
        return None
    if not is_canonical or state not in (RECOVERED, RECOVERING):
        return None
    return before_state + _STATE_BYTES + sum(counts) * _INT_BYTES + counts[0] * _UUID_BYTES


_ROW_BYTES: Final = Memo(_row_bytes, small_entry)


class TopicsBuilder:
    """Makes the image of the topics from what a `BlockReader` returns."""

    def __init__(self, blocks: BlockReader) -> None:
        self._blocks = blocks
        self._rebuilt: _Pages = {}
        self._topics = Map[int, TopicImage]().mutate()
        self._ids = Map[str, uuid.UUID]().mutate()
        self._owners = Map[int, uuid.UUID]().mutate()
        self._owned: dict[int, int] = {}
        """page -> bits of all chunk numbers."""
        self._names: list[str] = []
        self._chunks: list[bytes] = []
        self._count = self._total = 0

    def add(self, part: TopicPart) -> None:
        """Raises: MalformedRecord: a topic id or a chunk number is repeated."""
        for number in map(chunk_number, filter(None, part.chunks)):
            if number in self._owners:
                raise MalformedRecord(f"two chunks have the number {number}")
            self._owners[number] = part.id
            page, bit = divmod(number, _PAGE_BITS)
            self._owned[page] = self._owned.get(page, 0) | 1 << bit
        if not self._blocks.has_exact_index:
            _index_chunks(self._rebuilt, part.chunks, index_keys_of_new)
        self._chunks += part.chunks
        self._count += part.partition_count
        if part.is_last:
            if part.id.int in self._topics:
                raise MalformedRecord(f"topic {part.name!r:.300} has the id of another topic")
            self._topics[part.id.int] = TopicImage(part.name, part.id, self._count, tuple(self._chunks))
            self._ids[part.name] = part.id
            self._names.append(part.name)
            self._total += self._count
            self._chunks, self._count = [], 0

    @property
    def has_mended_index(self) -> bool:
        """After the last block: whether the index was rebuilt, and differs from the stored one."""
        return not self._blocks.has_exact_index and self._rebuilt != self._blocks.pages

    def finish(self) -> TopicsImage:
        """Checks that the index names only chunks that exist. `is_index_exact` checks the rest.

        Raises:
            MalformedRecord: it names others.
        """
        owned, pages, next_number = self._owned, self._blocks.pages, self._blocks.next_number
        if any(bits & ~owned.get(page, 0) for of_key in pages.values() for page, bits in of_key.items()):
            raise MalformedRecord("the index names a chunk that does not exist")
        last_page = max(owned, default=0)
        if not last_page * _PAGE_BITS + owned.get(last_page, 0).bit_length() <= next_number < 2**32:
            raise MalformedRecord(f"the next chunk number {next_number} is in use or too large")
        exact = pages if self._blocks.has_exact_index else self._rebuilt
        by_key = Map({key: Map(of_key) for key, of_key in exact.items()})
        index = ReplicaIndex(by_key, self._owners.finish(), next_number)
        names = SortedKeys[str]().extended(self._names)
        return TopicsImage(self._topics.finish(), self._ids.finish(), names, index, self._total)


def is_index_exact(topics: TopicsImage) -> bool:
    """Whether the index equals one that is built from all rows. That takes seconds for a million partitions."""
    pages: _Pages = {}
    for topic in topics.unordered():
        _index_chunks(pages, topic.chunks, index_keys_of)
    return pages == {key: dict(of_key) for key, of_key in topics.index.pages.items()}


def _index_chunks(pages: _Pages, chunks: Iterable[bytes], keys_of: Callable[[list[bytes]], set[int]]) -> None:
    for chunk in filter(None, chunks):
        page, bit = divmod(chunk_number(chunk), _PAGE_BITS)
        for key in keys_of(split_chunk(chunk)):
            of_key = pages.setdefault(key, {})
            of_key[page] = of_key.get(page, 0) | 1 << bit
