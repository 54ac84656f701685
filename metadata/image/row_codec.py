"""Partition records straight from packed rows to CBOR and back, without objects in between.

Most records of a large snapshot or log are Partition records, or changes of an ISR or a leader. Both have a head, a
partition id, a topic id and a tail. Tails repeat often, so they are cached. A pattern checks a new tail. A template
writes it: there is one for each shape, which is a record version and the lengths of the six lists of brokers.

`records.codec` defines the format. The bytes here are the same. It gets every record that matches no pattern,
so it alone rejects malformed records.
"""

import re
import struct
import uuid
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import Any, Final

import attrs
from cbor2 import CBORDecodeError, dumps, loads

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.image.rows import CHUNK_SLOTS, LISTS, IsrChange, row_layout, split_chunk
from quorate.metadata.image.steps import Steps, at_once
from quorate.metadata.image.topics import MAX_PARTITIONS_PER_TOPIC, PartitionRows
from quorate.metadata.memo import ENTRY_BYTES, Memo, by_key_length, by_value_length, small_entry
from quorate.metadata.records import RECOVERED, RECOVERING, AnyRecord, PartitionChangeRecord, PartitionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import (
    EncodedRecords,
    array_head,
    decode_payload,
    encode_records,
    join_payload,
)

_LONGEST_LIST: Final = 5
"""The longest list of brokers that the patterns match. They spell out each length."""
_ARRAY: Final = 4
_STRINGS: Final = (2, 3)
_IN_HEAD: Final = 23
"""The largest argument that fits into the first byte of an item."""

_HEADS: Final = {
    version: array_head(fields) + bytes((PartitionRecord.api_key, version))
    for version, fields in ((1, 13), (2, 15))
}
_CHANGE_HEADS: Final = {
    version: array_head(fields) + bytes((PartitionChangeRecord.api_key, version))
    for version, fields in ((1, 11), (2, 13))
}


def _list_of(item: bytes) -> bytes:
    return b"(?:%b)" % b"|".join(array_head(count) + item * count for count in range(_LONGEST_LIST + 1))


_INTEGER: Final = rb"(?:[\x00-\x17\x20]|\x18[\x18-\xff]|\x19[^\0].|\x1a(?!\0\0)[\x00-\x7f]...)"
"""An int32 from -1 up, in its shortest form."""
_UUID: Final = rb"\x50.{16}"
_NULL: Final = b"\xf6"
_BROKERS: Final = _list_of(_INTEGER)
_TAIL: Final = _BROKERS * 4 + _INTEGER + b"[%c%c]" % (RECOVERED, RECOVERING) + _INTEGER * 2 + _list_of(_UUID)
_CHANGE_TAIL: Final = b"(?:%b|%b)(?:%b|%b)" % (_NULL, _BROKERS, _NULL, _INTEGER) + _NULL * 5
_TAILS: Final = {
    _HEADS[1]: _TAIL,
    _HEADS[2]: _TAIL + _BROKERS * 2,
    _CHANGE_HEADS[1]: _CHANGE_TAIL,
    _CHANGE_HEADS[2]: _CHANGE_TAIL + _NULL * 2,
}
_FEW_RECORDS: Final = 4
"""Smaller batches go to the codec, so that most commands never compile the patterns."""


def _partition_id(encoded: bytes) -> int:
    index: int = loads(encoded)
    if not 0 <= index < MAX_PARTITIONS_PER_TOPIC:
        raise ValueError("no partition id")
    return index


def _decode_tail(tail: bytes) -> bytes | IsrChange:
    """The pattern has checked all types and ranges."""
    fields = loads(b"\x9f%b\xff" % tail)  # an array of indefinite length
    if fields[-1] is None:
        return IsrChange(None if fields[0] is None else tuple(fields[0]), fields[1])
    replicas, isr, removing, adding, leader, recovery, leader_epoch, partition_epoch, directories, *more = (
        fields
    )
    eligible, last_known = more or ((), ())
    counts = bytes((len(replicas), len(isr), len(removing), len(adding), len(eligible), len(last_known)))
    brokers = (*replicas, *isr, *removing, *adding, *eligible, *last_known)
    return counts + _LAYOUTS[counts].pack(
        recovery, leader, leader_epoch, partition_epoch, *brokers, *directories
    )


def _encode_tail(version: int, row: bytes | IsrChange) -> bytes:
    if not isinstance(row, bytes):
        return dumps((row.isr, row.leader))[1:] + _NULL * (5 if version == 1 else 7)
    shape = _SHAPES[version][row[:LISTS]]
    values = shape.in_record_order(shape.layout.unpack_from(row, LISTS))
    return shape.template % tuple(map(_ENCODED.__getitem__, values))


@attrs.frozen
class _Shape:
    layout: struct.Struct
    template: bytes
    in_record_order: "itemgetter[Any]"


def _shape(version: int, counts: bytes) -> _Shape:
    if max(counts) > _IN_HEAD or (version == 1 and any(counts[4:])):
        raise LookupError("no shape")
    size = 4 + sum(counts) + counts[0]
    places = iter(range(size))
    recovery, leader, leader_epoch, partition_epoch = islice(places, 4)
    replicas, isr, removing, adding, eligible, last_known = ([*islice(places, count)] for count in counts)
    fields: list[int | list[int]] = [replicas, isr, removing, adding, leader, recovery, leader_epoch]
    fields += [partition_epoch, [*places], *([eligible, last_known] if version > 1 else [])]
    items: list[int | bytes] = []
    for field in fields:
        items += [field] if isinstance(field, int) else [array_head(len(field)), *field]
    return _Shape(
        row_layout(counts),
        b"".join([b"%b" if isinstance(item, int) else item for item in items]),
        itemgetter(*[item for item in items if isinstance(item, int)]),
    )


def _by_counts(counts: bytes, _value: object) -> int:
    """The size of a layout or a shape, which grows with the lengths of the lists."""
    return 4 * ENTRY_BYTES + 64 * sum(counts)


_PATTERNS: Final = Memo[bytes, re.Pattern[bytes]](
    lambda head: re.compile(_TAILS[head], re.DOTALL), small_entry
)
_BEFORE_TAIL: Final = Memo[bytes, re.Pattern[bytes]](
    lambda heads: re.compile(b"(%b)(%b)(%b)" % (heads, _INTEGER, _UUID), re.DOTALL), small_entry
)
"""By the heads that a batch has. Most have one, and a pattern that begins with fixed bytes is found much faster."""
_ENCODED: Final = Memo(dumps, small_entry)
_PARTITION_IDS: Final = Memo(_partition_id, small_entry)
_LAYOUTS: Final = Memo(row_layout, _by_counts)
_DECODED_TAILS: Final = {head: Memo(_decode_tail, by_key_length) for head in _TAILS}
"""Only tails that the pattern of their head has matched."""
_ENCODED_TAILS: Final = {version: Memo(partial(_encode_tail, version), by_value_length) for version in _HEADS}
_SHAPES: Final = {version: Memo(partial(_shape, version), _by_counts) for version in _HEADS}


def encode_chunk(chunk: bytes, topic_id: uuid.UUID, first: int, version: int) -> EncodedRecords | None:
    """The Partition records of a chunk whose first slot is partition `first`; None if a row has no shape."""
    try:
        head, topic, tails = _HEADS[version], b"\x50" + topic_id.bytes, _ENCODED_TAILS[version]
        records = [
            head + _ENCODED[index] + topic + tails[row]
            for index, row in enumerate(split_chunk(chunk), first)
            if row
        ]
    except LookupError:
        return None
    return EncodedRecords(len(records), b"".join(records))


def encode_run(run: PartitionRows) -> EncodedRecords:
    """The records of a run.

    Raises:
        MalformedRecord: as `encode_records`.
    """
    try:
        of_row, of_change = _HEADS[run.version], _CHANGE_HEADS[run.version]
        topic, tails = b"\x50" + run.topic_id.bytes, _ENCODED_TAILS[run.version]
        pieces: list[bytes] = []
        for index, row in run.rows.items():
            pieces += (of_row if type(row) is bytes else of_change, _ENCODED[index], topic, tails[row])
    except LookupError:
        pieces = [encode_records([*run.records()])]
    return EncodedRecords(len(run.rows), b"".join(pieces))


def packed_records(batch: RecordBatch) -> Sequence[AnyRecord | PartitionRows]:
    """The records of a batch, with runs of Partition records and of ISR changes as `PartitionRows`.

    Raises:
        MalformedRecord: as `RecordBatch.records`.
    """
    return batch.records() if batch.record_count < _FEW_RECORDS else at_once(read_in_steps(batch))


def read_in_steps(batch: RecordBatch) -> Steps[Sequence[AnyRecord | PartitionRows]]:
    """As `packed_records`, in steps of about a chunk of records."""
    if not batch.is_control and (heads := b"|".join([head for head in _TAILS if head in batch.data])):
        with suppress(ValueError, LookupError, TypeError, struct.error, CBORDecodeError):
            return (yield from _read(bytes(batch.payload), batch.record_count, _BEFORE_TAIL[heads]))
    return batch.records()


def _read(
    payload: bytes, count: int, before_tail: re.Pattern[bytes]
) -> Steps[list[AnyRecord | PartitionRows]]:
    """Cuts the payload before each tail. A cut inside another record leaves a piece that `_split` rejects."""
    if not payload.startswith(array_head(count)):
        raise ValueError("another number of records")
    pieces = iter(before_tail.split(payload))
    others = _split(next(pieces), len(array_head(count)))
    found: list[PartitionRows | None] = [None] * len(others)
    rows: dict[int, bytes | IsrChange] = {}
    last_topic, version, unpaused = b"", 0, 0
    for head, number, topic, rest in zip(pieces, pieces, pieces, pieces, strict=True):
        row, following = _DECODED_TAILS[head].get(rest), None
        if row is None:
            match = _PATTERNS[head].match(rest)
            if match is None:
                following = _split(head + number + topic + rest, 0)
            else:
                row, following = _DECODED_TAILS[head][match[0]], None
                if match.end() < len(rest):
                    following = _split(rest, match.end())
        if row is not None:
            index = _PARTITION_IDS[number]
            if topic != last_topic or head[-1] != version or index in rows or len(rows) == CHUNK_SLOTS:
                if (unpaused := unpaused + len(rows)) >= CHUNK_SLOTS:
                    unpaused = 0
                    yield
                last_topic, version, rows = topic, head[-1], {}
                found.append(PartitionRows(uuid_from_bytes(topic[1:]), rows, version))
            rows[index] = row
        if following:
            others += following
            found += [None] * len(following)
            last_topic = b""
    records = decode_payload(join_payload(len(others), others))
    read = sum([1 if one is None else len(one.rows) for one in found])
    if read != count or any(one.type_number < 0 for one in records):
        raise ValueError("not the payload of a data batch")
    decoded = iter(records)
    return [next(decoded) if one is None else one for one in found]


def _split(data: bytes, at: int) -> list[bytes]:
    """The CBOR items from there on; the last one must be whole."""
    items = []
    while at < len(data):
        begin, at = at, _end_of_item(data, at)
        items.append(data[begin:at])
    if at > len(data):
        raise ValueError("a part of a record")
    return items


def _end_of_item(payload: bytes, at: int) -> int:
    """Skips one CBOR item (RFC 8949, 3). Records have no maps, tags or indefinite lengths."""
    left = 1
    while left:
        major, argument = divmod(payload[at], 32)
        if major in (5, 6) or argument > 27:
            raise ValueError("not part of a record")
        at, left = at + 1, left - 1
        if argument > _IN_HEAD:
            size = 1 << (argument - 24)
            at, argument = at + size, int.from_bytes(payload[at : at + size])
        if major in _STRINGS:
            at += argument
        elif major == _ARRAY:
            left += argument
    return at
