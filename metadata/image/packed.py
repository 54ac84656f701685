"""Snapshot format 3: topics as pages of the table, and nothing that can be derived from them (pure).

Format 1 has a record for each topic and each partition. Format 3 has *blocks* in their place, each in an OpaqueRecord;
all other records are the same. The first byte of a block is its kind, and numbers are big-endian:

    F  the format u8; the first data record of the snapshot
    P  a page of the next partitions, by topic name and number: the sizes of seven sections, u32 each, then these
         parts        for consecutive partitions of a topic: id · first partition u32 · count u32
                      · name's bytes u16 · name
         patterns     each as i32: replicas · leader · recovery state · the lengths of six lists · those lists
         directories  16 bytes each
         for each row, the number of its pattern u16; then its two epochs, i32 each
         for each replica, its broker i32; then the number of its directory u16
    E  ends the topics

A stored page has the columns of a page in memory, but several times its rows, and no free ones. So a node that loads
a snapshot has a table without gaps. Each is complete in itself, so it can be converted without an image.
"""

import struct
import sys
from array import array
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import accumulate, chain, pairwise
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple, TypeVar

from immutables import Map

from quorate.metadata.image.patterns import MAX_LIST, NOBODY, PATTERNS, Numbers, Pattern, Positions
from quorate.metadata.image.sorted_keys import SortedKeys
from quorate.metadata.image.table import SHARED_IDS, Page, Span, Table, TableEdit, columns, int_array
from quorate.metadata.image.topics import MAX_PARTITIONS_PER_TOPIC, Topic, TopicImage, TopicsImage
from quorate.metadata.records import RECOVERED, RECOVERING, OpaqueRecord
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.declare import MAX_STRING_BYTES

RECORDS_FORMAT: Final = 1
PACKED_FORMAT: Final = 3
BLOCK_BYTES: Final = 120 * 1024
"""A block is larger only if it has a single row."""

_SIZES: Final = struct.Struct(">7I")
_PART: Final = struct.Struct(">16sIIH")
_PATTERN_HEAD: Final = 9
_ID: Final = struct.Struct("16s")
_weight: Final = attrgetter("weight")
_T = TypeVar("_T", bound=Hashable)


class Part(NamedTuple):
    """Consecutive partitions of a topic. A topic without partitions is one part of none."""

    name: str
    key: bytes
    first: int
    size: int


class Block(NamedTuple):
    """Parts, and all their rows."""

    parts: list[Part]
    page: Page


def format_block(number: int) -> OpaqueRecord:
    return OpaqueRecord(data=b"F%c" % number)


def topic_blocks(topics: TopicsImage, block_bytes: int = BLOCK_BYTES) -> Iterator[OpaqueRecord]:
    """All blocks after the first. Each takes a few milliseconds at most."""
    parts: list[Part] = []
    spans: list[Span] = []
    room = block_bytes
    for topic in topics:
        for weight, span in _weighed(topic, block_bytes):
            if weight > room and parts:
                yield OpaqueRecord(data=_encode(parts, spans))
                parts, spans, room = [], [], block_bytes
            page, begin, end = span
            first, count = page.indexes[begin] if begin < end else 0, end - begin
            if first and parts and (last := parts[-1]).key == topic.key and last.first + last.size == first:
                first, count = parts.pop().first, last.size + count
            parts.append(Part(topic.name, topic.key, first, count))
            spans.append(span)
            room -= weight
    if parts:
        yield OpaqueRecord(data=_encode(parts, spans))
    yield OpaqueRecord(data=b"E")


def _weighed(topic: TopicImage, limit: int) -> Iterator[tuple[int, Span]]:
    """The topic's spans with their most bytes. A span above the limit is cut into rows."""
    of_part = _SIZES.size + _PART.size + len(topic.name.encode())
    for page, begin, end in topic.spans() if topic.rows else [(Page(), 0, 0)]:
        if (weight := sum(map(_weight, page.patterns[begin:end]), of_part)) <= limit or begin == end:
            yield weight, (page, begin, end)
        else:
            yield from ((of_part + page.patterns[at].weight, (page, at, at + 1)) for at in range(begin, end))


def _encode(parts: list[Part], spans: list[Span]) -> bytes:
    of_rows, epochs, brokers, of_replicas = columns(spans)
    (patterns, pattern_numbers), (directories, directory_numbers) = _coded(of_rows), _coded(of_replicas)
    values = [one.positions for one in patterns]
    sections = (
        b"".join([_PART.pack(*part[1:], len(name := part.name.encode())) + name for part in parts]),
        b"".join([_packed("i", [*one[:3], *map(len, one[3:]), *chain(*one[3:])]) for one in values]),
        b"".join(directories),
        pattern_numbers,
        _in_other_order(epochs).tobytes(),
        brokers,
        directory_numbers,
    )
    return b"".join([b"P", _SIZES.pack(*map(len, sections)), *sections])


def _coded(column: Sequence[_T]) -> tuple[Iterable[_T], bytes]:
    """The different values of a column, and the column as their numbers."""
    numbers = {value: number for number, value in enumerate(dict.fromkeys(column))}
    return numbers, _packed("H", [*map(numbers.__getitem__, column)])


def _decoded(values: Sequence[_T], column: bytes) -> list[_T]:
    numbers = _unpacked("H", column)
    return [*itemgetter(*numbers)(values)] if len(numbers) > 1 else [values[number] for number in numbers]


def _packed(kind: str, numbers: Sequence[int]) -> bytes:
    return struct.pack(f">{len(numbers)}{kind}", *numbers)


def _unpacked(kind: str, data: bytes) -> Numbers:
    return struct.unpack(f">{len(data) // struct.calcsize(kind)}{kind}", data)


def _in_other_order(numbers: "array[int]") -> "array[int]":
    """Converts between this machine's byte order and big-endian, in place."""
    if sys.byteorder == "little":
        numbers.byteswap()
    return numbers


class BlockReader:
    """Takes the blocks after the first, and checks their order and every number that points to something."""

    def __init__(self) -> None:
        self.is_complete = False
        self._last: Part | None = None

    def read(self, block: bytes) -> Iterable[Block]:
        """Raises: MalformedRecord: `topic_blocks` would not have written it."""
        if self.is_complete or not (block == b"E" or block[:1] == b"P"):
            raise MalformedRecord(f"a block of kind {block[:1]!r} is unknown or out of order")
        self.is_complete = block == b"E"
        try:
            return [] if self.is_complete else [self._read_page(block)]
        except (struct.error, ValueError, IndexError) as error:
            raise MalformedRecord(f"a page cannot be read: {error}") from error

    def _read_page(self, block: bytes) -> Block:
        ends = [*accumulate(_SIZES.unpack_from(block, 1), initial=1 + _SIZES.size)]
        entries, values, ids, of_rows, epochs, brokers, of_replicas = (block[a:b] for a, b in pairwise(ends))
        parts = [*self._read_parts(entries)]
        known = tuple(_read_patterns(_unpacked("i", values), len(brokers) // 4))
        patterns = _decoded(known, of_rows)
        starts = [*accumulate([one.size for one in patterns], initial=0)]
        sizes = (len(block), sum([part.size for part in parts]), len(epochs), len(brokers), len(of_replicas))
        if sizes != (ends[-1], len(patterns), 8 * len(patterns), 4 * starts[-1], 2 * starts[-1]):
            raise MalformedRecord("its sections do not have the same rows")
        directories = [SHARED_IDS[one] for (one,) in _ID.iter_unpack(ids)]
        topic_ids, indexes = list[bytes](), list[int]()
        for _, key, first, count in parts:
            topic_ids += [key] * count
            indexes += range(first, first + count)
        page = Page(
            topic_ids,
            int_array(indexes),
            int_array(starts),
            bytearray(brokers),
            _decoded(directories, of_replicas),
            patterns,
            _in_other_order(array("i", epochs)),
        )
        return Block(parts, page)

    def _read_parts(self, entries: bytes) -> Iterator[Part]:
        at = 0
        while at < len(entries):
            key, first, count, name_bytes = _PART.unpack_from(entries, at)
            at += _PART.size + name_bytes
            name, last = entries[at - name_bytes : at].decode(), self._last
            if at > len(entries) or name_bytes > MAX_STRING_BYTES or first + count > MAX_PARTITIONS_PER_TOPIC:
                raise MalformedRecord(f"topic {name!r:.300} has an impossible name or partition number")
            if last and name <= last.name and ((name, key) != last[:2] or first < last.first + last.size):
                raise MalformedRecord(f"topic {name!r:.300} is repeated or out of order")
            self._last = Part(name, key, first, count)
            yield self._last


def _read_patterns(numbers: Numbers, replicas: int) -> Iterator[Pattern]:
    """`replicas`: of the page. Each pattern has a row, so together they have no more."""
    at = 0
    while at < len(numbers):
        size, leader, recovery, *lengths = numbers[at : at + _PATTERN_HEAD]
        ends = [*accumulate(lengths, initial=at + _PATTERN_HEAD)]
        others, *lists = (numbers[begin:end] for begin, end in pairwise(ends))
        at, replicas, used = ends[-1], replicas - size, [leader, *chain(*lists)]
        if (
            min(size, replicas, len(numbers) - at, *lengths, *used) < 0
            or max(size, *lengths[1:]) > MAX_LIST
            or max(used) >= size + len(others)
            or others[-1:] != NOBODY
            or recovery not in (RECOVERED, RECOVERING)
        ):
            raise MalformedRecord("it has an impossible pattern")
        yield PATTERNS[Positions(size, leader, recovery, others, *lists)]


class TopicsBuilder:
    """Makes the image of the topics from checked blocks."""

    def __init__(self) -> None:
        self._table = TableEdit(Table.EMPTY)
        self._topics = Map[bytes, Topic]().mutate()
        self._names: list[tuple[str, bytes]] = []
        self._count = 0

    def add(self, block: Block) -> None:
        """Raises: MalformedRecord: a topic id is repeated."""
        rows, at = self._table.add(block.page), 0
        self._count += len(rows)
        for name, key, first, count in block.parts:
            if self._names[-1:] != [(name, key)]:
                if key in self._topics:
                    raise MalformedRecord(f"topic {name!r:.300} has the id of another topic")
                self._topics[key] = Topic(name, key)
                self._names.append((name, key))
            if count:
                self._topics[key].add(first, rows[at : at + count])
            at += count

    def finish(self) -> TopicsImage:
        names = SortedKeys[tuple[str, bytes]]().extended(self._names)
        return TopicsImage(self._topics.finish(), names, self._table.finish(), self._count)
