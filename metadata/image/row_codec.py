"""Partition records straight from packed rows to CBOR and back, without objects in between.

Most records of a large snapshot or log are Partition records, and they have few shapes. A shape is a record version
and the lengths of the six lists of brokers. Each shape has a template to write it and a pattern to read it.

`records.codec` defines the format. The bytes here are the same. It gets every record that matches no shape,
so it alone refuses malformed records.
"""

import re
import struct
import uuid
from collections.abc import Sequence
from functools import lru_cache
from itertools import islice
from operator import itemgetter
from typing import Any, Final

import attrs
from cbor2 import CBORDecodeError, dumps, loads

from quorate.metadata.image.rows import LISTS, row_layout, rows_of
from quorate.metadata.image.topics import MAX_PARTITIONS_PER_TOPIC, PartitionRows
from quorate.metadata.records import RECOVERED, RECOVERING, AnyRecord, PartitionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import EncodedRecords, array_head, decode_payload, join_payload

_INTEGER: Final = rb"([\x00-\x17\x20]|\x18.|\x19..|\x1a....)"
_UUID: Final = rb"(\x50.{16})"
_RECOVERY_STATE: Final = b"([%c%c])" % (RECOVERED, RECOVERING)
_HEADS: Final = {
    version: array_head(fields) + bytes((PartitionRecord.api_key, version))
    for version, fields in ((1, 13), (2, 15))
}
_LONGEST_LIST: Final = 23
"""The head of such an array is one byte."""
_SHAPES_TRIED: Final = 4
_VALUES_KEPT: Final = 8192
_ARRAY: Final = 4
_STRINGS: Final = (2, 3)

_encoded: Final = lru_cache(_VALUES_KEPT)(dumps)


@lru_cache(_VALUES_KEPT)
def _decoded(item: bytes) -> Any:
    value = loads(item)
    if dumps(value) != item:
        raise ValueError("not canonical")
    return value


@attrs.frozen
class _Shape:
    """Template and pattern have partition id, topic id, then the values of the row in the record's order."""

    counts: bytes
    layout: struct.Struct
    template: bytes
    in_record_order: "itemgetter[Any]"
    pattern: re.Pattern[bytes]
    groups_in_row_order: tuple[int, ...]


@lru_cache(256)
def _shape(version: int, counts: bytes) -> _Shape | None:
    if version not in _HEADS or max(counts) > _LONGEST_LIST or (version == 1 and any(counts[4:])):
        return None
    size = 4 + sum(counts) + counts[0]
    places = iter(range(size))
    recovery, leader, leader_epoch, partition_epoch = islice(places, 4)
    replicas, isr, removing, adding, eligible, last_known = ([*islice(places, count)] for count in counts)
    directories = [*places]
    fields: list[int | list[int]] = [replicas, isr, removing, adding, leader, recovery, leader_epoch]
    fields += [partition_epoch, directories, *([eligible, last_known] if version > 1 else [])]
    template, pattern, order = _HEADS[version] + b"%b%b", _HEADS[version] + _INTEGER + _UUID, []
    for field in fields:
        head, values = (b"", [field]) if isinstance(field, int) else (array_head(len(field)), field)
        item = _UUID if field is directories else _RECOVERY_STATE if field == recovery else _INTEGER
        template += head + b"%b" * len(values)
        pattern += head + item * len(values)
        order += values
    groups = tuple(order.index(place) + 3 for place in range(size))
    return _Shape(
        counts, row_layout(counts), template, itemgetter(*order), re.compile(pattern, re.DOTALL), groups
    )


def encode_chunk(chunk: bytes, topic_id: uuid.UUID, first: int, version: int) -> EncodedRecords | None:
    """The Partition records of a chunk whose first slot is partition `first`; None if a row has no shape."""
    topic, records = dumps(topic_id.bytes), []
    for slot, begin in rows_of(chunk):
        shape = _shape(version, chunk[begin : begin + LISTS])
        if shape is None:
            return None
        values = shape.in_record_order(shape.layout.unpack_from(chunk, begin + LISTS))
        records.append(shape.template % (_encoded(first + slot), topic, *map(_encoded, values)))
    return EncodedRecords(len(records), b"".join(records))


def packed_records(batch: RecordBatch) -> Sequence[AnyRecord | PartitionRows]:
    """The records of a batch, with runs of Partition records as rows.

    Raises:
        MalformedRecord: as `RecordBatch.records`.
    """
    if batch.is_control or not (_HEADS[1] in batch.data or _HEADS[2] in batch.data):
        return batch.records()
    try:
        return _read(bytes(batch.payload), batch.record_count)
    except (ValueError, LookupError, TypeError, struct.error, CBORDecodeError):
        return batch.records()


def _read(payload: bytes, count: int) -> list[AnyRecord | PartitionRows]:
    found: list[PartitionRows | None] = []
    others: list[bytes] = []
    shapes: list[_Shape] = []
    rows: dict[int, bytes] = {}
    at, topic = len(array_head(count)), b""
    for _ in range(count):
        matched = _match(payload, at, shapes)
        if matched is None:
            others.append(payload[at : _end_of_item(payload, at)])
            found.append(None)
            at, topic = at + len(others[-1]), b""
            continue
        shape, match = matched
        index, at = _decoded(match[1]), match.end()
        if not 0 <= index < MAX_PARTITIONS_PER_TOPIC:
            raise ValueError("no partition id")
        if match[2] != topic or index in rows:
            topic, rows = match[2], {}
            found.append(PartitionRows(uuid.UUID(bytes=topic[1:]), rows))
        rows[index] = shape.counts + shape.layout.pack(
            *map(_decoded, match.group(*shape.groups_in_row_order))
        )
    records = decode_payload(join_payload(len(others), others))
    if (
        at != len(payload)
        or not payload.startswith(array_head(count))
        or any(one.type_number < 0 for one in records)
    ):
        raise ValueError("not the payload of a data batch")
    following = iter(records)
    return [next(following) if one is None else one for one in found]


def _match(payload: bytes, at: int, shapes: list[_Shape]) -> tuple[_Shape, re.Match[bytes]] | None:
    """Tries the recent shapes, then that of the record, which joins them."""
    for shape in shapes:
        if match := shape.pattern.match(payload, at):
            return shape, match
    if not payload.startswith((_HEADS[1], _HEADS[2]), at):
        return None
    record = loads(payload[at : _end_of_item(payload, at)])
    new = _shape(record[1], bytes(map(len, record[4:8] + record[13:])).ljust(LISTS, b"\0"))
    if new is None or not (match := new.pattern.match(payload, at)):
        return None
    shapes[:] = [new, *shapes][:_SHAPES_TRIED]
    return new, match


def _end_of_item(payload: bytes, at: int) -> int:
    """Skips one CBOR item (RFC 8949, 3). Records have no maps, tags or indefinite lengths."""
    left = 1
    while left:
        major, argument = divmod(payload[at], 32)
        if major in (5, 6) or argument > 27:
            raise ValueError("not part of a record")
        at, left = at + 1, left - 1
        if argument > _LONGEST_LIST:
            size = 1 << (argument - 24)
            at, argument = at + size, int.from_bytes(payload[at : at + size])
        if major in _STRINGS:
            at += argument
        elif major == _ARRAY:
            left += argument
    return at
