"""Speeds up loading a snapshot that Kafka wrote, by decoding its partitions directly into the image's column layout
(pure).

The result is a *page*, a block of rows of the partition table, along with the topics and the other records read.

Kafka writes each topic, and then its partitions from number 0 up. Its numbers have a fixed width, so all partitions
whose lists have the same lengths share a *layout*. One regular expression checks a run of their entries, and one
`Struct` splits them into the bytes of the columns.

This fast path must give the same image as `read_one_by_one`. That function decodes each stretch of a batch in
which anything is unusual, so it alone reports errors. Loading is about 1.2 times as fast as with `kafka_flats`.
"""

import re
from array import array
from collections import Counter
from collections.abc import Sequence
from itertools import accumulate, groupby
from struct import Struct, pack
from typing import Final, NamedTuple, cast

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.image import layout as fields
from quorate.metadata.image.kafka_flats import decode_flat
from quorate.metadata.image.layout import FlatPartition
from quorate.metadata.image.packed import swap_big_endian
from quorate.metadata.image.partition import directories_for
from quorate.metadata.image.patterns import MAX_LIST, NO_OTHER_BROKERS, Pattern, pattern_of
from quorate.metadata.image.runs import Run, flat_partition
from quorate.metadata.image.table import BROKER_BYTES, SHARED_IDS, Page
from quorate.metadata.records import (
    RECOVERED,
    RECOVERING,
    AnyRecord,
    ConfigRecord,
    PartitionRecord,
    TopicRecord,
)
from quorate.metadata.records.batching import SNAPSHOT_BATCH
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.kafka_records import (
    FRAME_VERSION,
    decode_record,
    encode_entries,
    encode_record,
    offset_deltas,
    read_value,
)
from quorate.metadata.varints import LONG_BYTES, read_varint

_STEP_WORK: Final = 1_280
"""The work limit of one `Stretch`, which takes a few milliseconds. A partition that has a layout counts as 1."""
_TOPIC_WORK: Final = 5
_RECORD_WORK: Final = 10
_LAYOUT_WORK: Final = 500
_STEP_BYTES: Final = 256 * 1024
"""A stretch also ends with the first entry or run that exceeds this many bytes."""
_LONGEST_RUN: Final = 128

_ROWS_BEFORE_A_LAYOUT: Final = 16
"""How many partitions of a shape are seen before it gets a layout, which costs as much as dozens of records."""
_MAX_SHAPES: Final = 4_096
_MAX_LAYOUTS_OF_A_SIZE: Final = 8
_MAX_PATTERNS: Final = 8_192
_MAX_BROKERS: Final = 56
"""The maximum total length of a layout's broker lists, so that one byte can index the bytes of those lists."""

_PARTITION_KIND: Final = bytes([FRAME_VERSION, PartitionRecord.api_key])
_CONFIG_KIND: Final = bytes([FRAME_VERSION, ConfigRecord.api_key, 0])
_CONFIG_TEXTS: Final = 3
_TOPIC: Final = re.compile(rb"\x01\x02\x00([\x01-\x7f])([\x00-\x7f]*)(.{16})\x00", re.DOTALL)
"""Matches the value of a Topic record with a short name: the name's length plus one, the name and the id."""
_ID_BYTES: Final = 16
_MIGRATING: Final = directories_for((), 1)[0].bytes

type _Row = tuple[bytes, int, bytes, bytes, bytes, bytes, bytes, bytes]
"""The offset delta, index, topic id, replicas, other lists with the leader, epochs, directories and tagged fields."""


class Stretch(NamedTuple):
    """One or more consecutive entries of a batch that were decoded in one step."""

    indexes: range
    end: int
    """The byte position after the entries. This field and the following ones are valid only if there is a page."""
    page: Page | None
    """The page with the entries' partitions, or None if an entry is unusual or malformed."""
    continued: int
    """The number of leading rows that belong to an earlier topic. Their partition numbers are consecutive."""
    topics: list[tuple[str, bytes, int]]
    """The name, the id and the number of rows of each new topic."""
    others: list[AnyRecord]


def read_one_by_one(data: bytes, position: int, indexes: range) -> tuple[list[AnyRecord | Run], int]:
    """Decodes entries one by one for one short step. Returns their records and the position after them.

    Raises:
        MalformedRecord: an entry cannot be decoded.
    """
    records: list[AnyRecord | Run] = []
    limit = position + _STEP_BYTES
    for index in indexes[: SNAPSHOT_BATCH.max_records]:
        value, position = read_value(data, position, index)
        flat = decode_flat(value)
        records.append(decode_record(value) if flat is None else Run([flat]))
        if position > limit:
            break
    return records, position


class _Shape(NamedTuple):
    """The properties that determine the field positions in a partition's entry. Lists are given by their lengths."""

    delta_bytes: int
    version: int
    recovery: int
    replicas: int
    isr: int
    removing: int
    adding: int
    eligible: int = 0
    last_known: int = 0

    def example(self, byte: bytes) -> bytes:
        """Returns an entry of this shape, whose record has this byte wherever the shape leaves a choice."""
        number = int.from_bytes(byte * BROKER_BYTES)
        an_id = uuid_from_bytes(byte * _ID_BYTES)
        record = PartitionRecord(
            version=self.version,
            partition_id=number,
            topic_id=an_id,
            replicas=(number,) * self.replicas,
            isr=(number,) * self.isr,
            removing_replicas=(number,) * self.removing,
            adding_replicas=(number,) * self.adding,
            leader=number,
            leader_recovery_state=self.recovery,
            leader_epoch=number,
            partition_epoch=number,
            directories=(an_id,) * self.replicas if self.version else (),
            eligible_leader_replicas=(number,) * self.eligible,
            last_known_elr=(number,) * self.last_known,
        )
        highest_index = 2 ** (7 * self.delta_bytes - 1) - 1
        return encode_entries(highest_index, [encode_record(record)])


class _Layout:
    """A decoder for the entries of one shape, derived from two examples that the general encoder produces.

    Every entry must have the bytes that both examples share.
    """

    def __init__(self, shape: _Shape) -> None:
        example = shape.example(b"\1")
        varies = [first != second for first, second in zip(example, shape.example(b"\2"), strict=True)]
        index_at = varies.index(True)
        delta_at = read_varint(example, 0)[1] + 2  # after the length, the attributes and the time delta
        delta_end = delta_at + shape.delta_bytes
        varies[delta_at:delta_end] = [True] * shape.delta_bytes
        replica_bytes = BROKER_BYTES * shape.replicas
        list_bytes = 3 + BROKER_BYTES * (shape.isr + shape.removing + shape.adding + 1)
        directories = f"x{_ID_BYTES * shape.replicas}s" if shape.version else "0s"
        untagged = Struct(
            f">{delta_at}x {shape.delta_bytes}s {index_at - delta_end}x"
            f"i 16s x{replica_bytes}s {list_bytes}s 8s {directories}"
        )
        tag_bytes = len(example) - untagged.size - 2  # without the numbers of tags and of headers

        self.size: Final = len(example)
        self.size_prefix: Final = example[:2]
        self.match_run: Final = _run_expression(example, varies).match
        self.unpack_rows: Final = Struct(f"{untagged.format} x{tag_bytes}s x").iter_unpack
        self.byte_positions: Final = bytes(range(replica_bytes + list_bytes + tag_bytes + 1))
        self.patterns: Final[dict[bytes, Pattern]] = {}
        """The cached patterns of this layout. `PageReader._patterns_of` explains the keys."""


def _run_expression(example: bytes, varies: list[bool]) -> re.Pattern[bytes]:
    entry = b""
    for is_free, positions in groupby(range(len(example)), varies.__getitem__):
        piece = bytes(example[position] for position in positions)
        entry += b".{%d}" % len(piece) if is_free else re.escape(piece)
    return re.compile(b"(?:%b){1,%d}" % (entry, _LONGEST_RUN), re.DOTALL)


class _InvalidPartition(Exception):
    """Raised for a partition that replay would reject, so that the general decoder reports it."""


class PageReader:
    """Reads the data batches of one snapshot, and learns their layouts and patterns on the way."""

    def __init__(self) -> None:
        self._seen = Counter[_Shape]()
        self._layouts: dict[bytes, list[_Layout]] = {}
        """The layouts by the first two bytes of an entry, which hold its size."""
        self._pattern_count = 0
        self._work = 0
        """The work spent on the current stretch."""

    def read(self, data: bytes, position: int, indexes: range) -> Stretch:
        """Decodes as many of these entries as fit in one short step, starting at the byte `position`."""
        deltas = offset_deltas(indexes[: _STEP_WORK + _LONGEST_RUN])
        content = _StretchBuilder()
        limit = position + _STEP_BYTES
        self._work = count = 0
        try:
            while count < len(deltas) and self._work < _STEP_WORK and position < limit:
                for layout in self._layouts.get(data[position : position + 2], ()):
                    run = layout.match_run(data, position, position + layout.size * (len(deltas) - count))
                    if run is not None:
                        rows: list[_Row] = [*layout.unpack_rows(run.group())]
                        first = count
                        count += len(rows)
                        self._work += len(rows)
                        content.rows += rows
                        content.deltas += deltas[first:count]
                        content.patterns += self._patterns_of(rows, layout, data, position, indexes[first])
                        position = run.end()
                        break
                else:
                    count += 1
                    value, position = read_value(data, position, indexes[count - 1])
                    self._read_entry(value, deltas[count - 1], content)
        except MalformedRecord, _InvalidPartition:
            return Stretch(indexes[:count], position, None, 0, [], [])
        topics = content.topics()
        return Stretch(
            indexes[:count], position, content.page(topics), content.continued, topics, content.others
        )

    def _patterns_of(
        self, rows: list[_Row], layout: _Layout, data: bytes, position: int, index: int
    ) -> list[Pattern]:
        """Returns the patterns of a run, which begins at this position with the entry of this index.

        A pattern depends only on which of a row's brokers are equal, and which are -1. So its key has the bytes of the
        lists and one 0xFF, each replaced by the last position that has the same byte.
        """
        known_patterns, positions, make_table = layout.patterns, layout.byte_positions, bytes.maketrans
        patterns: list[Pattern] = []
        for _, _, _, replicas, lists, _, _, tags in rows:
            brokers = replicas + lists + tags + b"\xff"
            key = brokers.translate(make_table(brokers, positions))
            pattern = known_patterns.get(key)
            if pattern is None:
                value, _ = read_value(data, position + layout.size * len(patterns), index + len(patterns))
                pattern = pattern_of(_decode_partition(value))
                self._work += _RECORD_WORK
                # The key does not have the ids of brokers that hold no replica.
                if pattern.others == NO_OTHER_BROKERS and self._pattern_count < _MAX_PATTERNS:
                    known_patterns[key] = pattern
                    self._pattern_count += 1
            patterns.append(pattern)
        return patterns

    def _read_entry(self, value: bytes, delta: bytes, content: _StretchBuilder) -> None:
        topic = _TOPIC.fullmatch(value)
        if topic is not None and ord(topic[1]) == len(topic[2]) + 1:
            self._work += _TOPIC_WORK
            content.add_topic(topic[2].decode(), topic[3])
            return
        self._work += _RECORD_WORK
        if value.startswith(_PARTITION_KIND):
            flat = _decode_partition(value)
            content.add_partition(flat)
            lists = (*flat[fields.REPLICAS : fields.LEADER], *flat[fields.ELIGIBLE :])
            if sum(map(len, lists)) <= _MAX_BROKERS:
                version, _ = read_varint(value, len(_PARTITION_KIND), LONG_BYTES)
                self._count_shape(_Shape(len(delta), version, flat[fields.RECOVERY], *map(len, lists)))
            return
        record = _short_config(value) or decode_record(value)
        if isinstance(record, TopicRecord):
            content.add_topic(record.name, record.topic_id.bytes)
        else:
            content.others.append(record)

    def _count_shape(self, shape: _Shape) -> None:
        if shape not in self._seen and len(self._seen) >= _MAX_SHAPES:
            return
        self._seen[shape] += 1
        if self._seen[shape] == _ROWS_BEFORE_A_LAYOUT:
            self._work += _LAYOUT_WORK
            layout = _Layout(shape)
            same_size = self._layouts.setdefault(layout.size_prefix, [])
            if len(same_size) < _MAX_LAYOUTS_OF_A_SIZE:
                same_size.append(layout)


def _short_config(value: bytes) -> ConfigRecord | None:
    """Decodes a Config record that is all ASCII, so that each length takes one byte. Many topics have several."""
    if not (value.startswith(_CONFIG_KIND) and value.isascii()):
        return None
    texts: list[str] = []
    position = len(_CONFIG_KIND) + 1
    while len(texts) < _CONFIG_TEXTS and position < len(value) and value[position]:
        end = position + value[position]
        texts.append(value[position + 1 : end].decode())
        position = end
    if len(texts) < _CONFIG_TEXTS or value[position:] != b"\0":
        return None
    resource, name, setting = texts
    return ConfigRecord(
        resource_type=value[len(_CONFIG_KIND)], resource_name=resource, name=name, value=setting
    )


def _decode_partition(value: bytes) -> FlatPartition:
    flat = decode_flat(value)
    if flat is not None:
        return cast("FlatPartition", flat)
    record = cast("PartitionRecord", decode_record(value))
    if (
        len(record.directories) not in (0, len(record.replicas))
        or record.leader_recovery_state not in (RECOVERED, RECOVERING)
        or len(value) > BROKER_BYTES * MAX_LIST
    ):
        raise _InvalidPartition
    return flat_partition(record.topic_id.bytes, record.partition_id, record)


class _StretchBuilder:
    """Collects the partitions, topics and other records of one `Stretch` while it is decoded."""

    def __init__(self) -> None:
        self.rows: list[_Row] = []
        self.patterns: list[Pattern] = []
        self.deltas: list[bytes] = []
        """The offset delta that each row must have."""
        self.others: list[AnyRecord] = []
        self._topics: list[tuple[str, bytes]] = []
        self._first_rows: list[int] = []

    @property
    def continued(self) -> int:
        return self._first_rows[0] if self._topics else len(self.rows)

    def add_topic(self, name: str, key: bytes) -> None:
        self._topics.append((name, key))
        self._first_rows.append(len(self.rows))

    def add_partition(self, flat: FlatPartition) -> None:
        """Adds a partition whose entry is checked already."""
        replicas = pack(f">{len(flat[fields.REPLICAS])}i", *flat[fields.REPLICAS])
        epochs = pack(">ii", flat[fields.LEADER_EPOCH], flat[fields.PARTITION_EPOCH])
        directories = b"".join(flat[fields.DIRECTORIES])
        self.rows.append(
            (b"", flat[fields.INDEX], flat[fields.TOPIC_ID], replicas, b"", epochs, directories, b"")
        )
        self.deltas.append(b"")
        self.patterns.append(pattern_of(flat))

    def topics(self) -> list[tuple[str, bytes, int]]:
        ends = [*self._first_rows, len(self.rows)][1:]
        return [
            (name, key, end - begin)
            for (name, key), begin, end in zip(self._topics, self._first_rows, ends, strict=True)
        ]

    def page(self, topics: list[tuple[str, bytes, int]]) -> Page | None:
        """Builds the page, or returns None if entries are out of order or partitions do not follow their topic."""
        if not self.rows:
            return Page()
        deltas, indexes, keys, replicas, _, epochs, directories, _ = zip(*self.rows, strict=True)
        expected_keys = [keys[0]] * self.continued
        expected_indexes = [*range(indexes[0], indexes[0] + self.continued)]
        for _, key, size in topics:
            expected_keys += [key] * size
            expected_indexes += range(size)
        if ([*deltas], [*indexes], [*keys]) != (self.deltas, expected_indexes, expected_keys):
            return None
        return Page(
            topic_ids=expected_keys,  # in these, the rows of a topic share one object
            indexes=array("i", indexes),
            starts=array("i", [*accumulate([pattern.size for pattern in self.patterns], initial=0)]),
            brokers=bytearray().join(replicas),
            directories=_directory_column(directories, self.patterns),
            patterns=self.patterns,
            epochs=swap_big_endian(array("i", b"".join(epochs))),
        )


def _directory_column(row_ids: Sequence[bytes], patterns: list[Pattern]) -> list[bytes]:
    if not all(row_ids):  # version 0 has no directories
        row_ids = [ids or _MIGRATING * pattern.size for ids, pattern in zip(row_ids, patterns, strict=True)]
    joined = b"".join(row_ids)
    return [*map(SHARED_IDS.__getitem__, Struct("16s" * (len(joined) // _ID_BYTES)).unpack(joined))]
