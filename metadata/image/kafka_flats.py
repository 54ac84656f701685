"""Decodes common PartitionRecords and PartitionChangeRecords from Kafka's record format into plain tuples (pure).

These tuples are called *flat records*, and are much cheaper than record objects.

This is the inverse of `kafka_runs`, and a fast path that must give the same results as `records.kafka_records`.
That module decodes all other values, so it alone rejects malformed ones. With the fast path, reading and replaying
a batch takes a fifth of the CPU time.
"""

import re
from collections.abc import Callable
from functools import cache, lru_cache
from struct import Struct
from struct import error as StructError
from typing import Any, Final, NamedTuple

from quorate.metadata.image.layout import (
    CHANGE,
    FULL_VERSION,
    ISR,
    NEW_ELIGIBLE,
    NEW_ISR,
    NEW_LAST_KNOWN,
    NEW_LEADER,
    PARTITION,
    REPLICAS,
    VERSION,
    Flat,
    FlatPartition,
)
from quorate.metadata.records import RECOVERED
from quorate.metadata.records.kafka_records import FRAME_VERSION, encode_entries, offset_deltas
from quorate.metadata.varints import read_varint

# Kafka writes a list as its length plus one, and then its items. It writes a tagged field as its tag, its size in
# bytes, and its value. Lengths and sizes are varints, which a `Struct` can handle only while they take one byte.
MAX_SHORT_LIST_LENGTH: Final = 31
"""The longest broker list whose size (125 bytes) fits in a one-byte varint."""
EMPTY_LIST: Final = 1
ISR_TAG: Final = 0
LEADER_TAG: Final = 1
ELIGIBLE_TAG: Final = 6
LAST_KNOWN_TAG: Final = 7

_KIND_BYTES: Final = 3
"""The size of a value's header: the frame version, the API key and the record version."""
_IDS: Final = Struct(">3xi16s")
"""The partition index and the topic id, which follow the header in both types of record."""
_ID_FIELDS: Final = 2
_BROKER: Final = Struct(">i")
_BROKER_LISTS: Final = [Struct(f">{length}i") for length in range(MAX_SHORT_LIST_LENGTH + 1)]
_MIN_BULK_ENTRIES: Final = 2
"""The minimum number of entries to decode in bulk. `decode_flat` reads a single entry just as fast."""
_UNCHANGED_LEADER: Final = -2
_LIST_FIELDS: Final = {ISR_TAG: NEW_ISR, ELIGIBLE_TAG: NEW_ELIGIBLE, LAST_KNOWN_TAG: NEW_LAST_KNOWN}
_UNCHANGED_FIELDS: Final = {
    1: (None,) * (NEW_ELIGIBLE - NEW_ISR),
    FULL_VERSION: (None,) * (NEW_LAST_KNOWN + 1 - NEW_ISR),
}
"""The fields after the topic id of a change record that changes nothing, by version."""


def decode_flat(value: bytes) -> Flat | None:
    """Returns the flat form of the record that `decode_record` would return, or None if there is no shortcut for it."""
    decode = _DECODERS.get(value[:_KIND_BYTES])
    if decode is None:
        return None
    try:
        return decode(value, value[_KIND_BYTES - 1])
    except LookupError, StructError:  # the value ends early, a list is not short, or a tag is rare
        return None


def _decode_change(value: bytes, version: int) -> Any:
    """Decodes a change of the ISR, the leader and the eligible replicas. All of these are tagged fields."""
    flat = [CHANGE, version, *_IDS.unpack_from(value), *_UNCHANGED_FIELDS[version]]
    position = _IDS.size + 1
    last_tag = -1
    for _ in range(value[_IDS.size]):
        tag = value[position]
        size = value[position + 1]
        position += 2
        if tag <= last_tag:
            return None
        if tag == LEADER_TAG:
            (leader,) = _BROKER.unpack_from(value, position)
            if size != _BROKER.size or leader == _UNCHANGED_LEADER:
                return None
            flat[NEW_LEADER] = leader
        else:
            brokers = _BROKER_LISTS[value[position] - 1]
            if size != 1 + brokers.size or value[position] < EMPTY_LIST:
                return None
            flat[_LIST_FIELDS[tag]] = brokers.unpack_from(value, position + 1)
        position += size
        last_tag = tag
    return tuple(flat) if position == len(value) else None


def _decode_partition(value: bytes, version: int) -> Any:
    """Decodes a partition that has short lists, no reassignment and no tagged field."""
    replica_count = value[_IDS.size] - 1
    isr_count = value[_IDS.size + 1 + _BROKER.size * replica_count] - 1
    if not 0 <= isr_count <= replica_count <= MAX_SHORT_LIST_LENGTH:
        return None
    shape = _partition_shape(version, replica_count, isr_count)
    if shape.pattern.fullmatch(value) is None:
        return None
    return shape.as_flat(shape.layout.unpack(value))


class _Shape(NamedTuple):
    """The layout of all partitions with the same version, and the same numbers of replicas and in-sync replicas."""

    pattern: re.Pattern[bytes]
    """Checks the size and the bytes that `layout` skips: the record type, the list lengths and the absence of tags."""
    layout: Struct
    as_flat: Callable[[tuple[Any, ...]], Any]
    """Builds a flat record from the fields that `layout` unpacks."""


@cache
def _partition_shape(version: int, replica_count: int, isr_count: int) -> _Shape:
    def short_list(count: int, item_bytes: int) -> bytes:
        return rb"\x%02x.{%d}" % (1 + count, count * item_bytes)

    pattern = (
        re.escape(bytes([FRAME_VERSION, PARTITION, version]))
        + b".{%d}" % (_IDS.size - _KIND_BYTES)
        + short_list(replica_count, _BROKER.size)
        + short_list(isr_count, _BROKER.size)
        + short_list(0, _BROKER.size) * 2  # removing, adding
        + b".{12}"  # leader, leader epoch, partition epoch
        + short_list(replica_count, 16)  # directories
        + rb"\x00"  # the number of tags
    )
    layout = Struct(f"{_IDS.format} x{replica_count}i x{isr_count}i xx iii x{'16s' * replica_count} x")
    index, topic_id = range(_ID_FIELDS)
    replicas = slice(_ID_FIELDS, _ID_FIELDS + replica_count)
    isr = slice(replicas.stop, replicas.stop + isr_count)
    leader, leader_epoch, partition_epoch = range(isr.stop, isr.stop + 3)
    directories = slice(partition_epoch + 1, None)
    elr_lists = ((), ()) if version == FULL_VERSION else ()

    def as_flat(fields: tuple[Any, ...]) -> Any:
        flat = (
            PARTITION, version, fields[index], fields[topic_id],
            fields[replicas], fields[isr], (), (),
            fields[leader], RECOVERED, fields[leader_epoch], fields[partition_epoch],
            fields[directories],
        )  # fmt: skip
        return flat + elr_lists

    return _Shape(re.compile(pattern, re.DOTALL), layout, as_flat)


def read_same_shape(
    model: FlatPartition, data: bytes, position: int, indexes: range
) -> tuple[list[Flat], int]:
    """Decodes the leading entries that have the shape of `model`. Returns them and the position after them.

    `model` is a result of `decode_flat`. The partitions of a topic mostly have one shape, so their entries have the
    same size. Decoding them together makes replay about 1.7 times as fast. A malformed entry is left unread,
    possibly along with the entries before it.
    """
    delta_bytes = indexes.start.bit_length() // 7 + 1  # seven bits in a byte, and one more for the sign
    entry = _entry_shape(model[VERSION], len(model[REPLICAS]), len(model[ISR]), delta_bytes)
    size = entry.layout.size
    match = entry.pattern.match(data, position, position + size * len(indexes))
    if match is None:
        return [], position
    entries = match.group()
    deltas = b"".join(offset_deltas(indexes[: len(entries) // size]))
    for byte_index, delta_at in enumerate(entry.delta):
        if entries[delta_at::size] != deltas[byte_index :: len(entry.delta)]:
            return [], position
    return [*map(entry.as_flat, entry.layout.iter_unpack(entries))], match.end()


class _EntryShape(NamedTuple):
    """The layout of the entries of a batch whose values have one `_Shape`, and whose offset deltas have one size."""

    pattern: re.Pattern[bytes]
    """Matches several entries, and checks everything except their offset deltas."""
    delta: range
    """The positions of the offset delta's bytes in an entry."""
    layout: Struct
    as_flat: Callable[[tuple[Any, ...]], Any]


@lru_cache(maxsize=256)
def _entry_shape(version: int, replica_count: int, isr_count: int, delta_bytes: int) -> _EntryShape:
    shape = _partition_shape(version, replica_count, isr_count)
    # An example shows the bytes before the value, which all of these entries share except for the offset delta.
    last_index = 2 ** (7 * delta_bytes - 1) - 1
    example = encode_entries(last_index, [bytes(shape.layout.size)])
    head = example[: -shape.layout.size - 1]
    _, attributes_at = read_varint(head, 0)
    delta = range(attributes_at + 2, attributes_at + 2 + delta_bytes)  # after attributes and time delta
    entry = (
        re.escape(head[: delta.start])
        + b".{%d}" % delta_bytes
        + re.escape(head[delta.stop :])
        + shape.pattern.pattern
        + rb"\x00"  # the number of headers
    )
    pattern = re.compile(b"(?:%b){%d,}" % (entry, _MIN_BULK_ENTRIES), re.DOTALL)
    layout = Struct(f">{len(head)}x {shape.layout.format.removeprefix('>')} x")
    return _EntryShape(pattern, delta, layout, shape.as_flat)


_DECODERS: Final[dict[bytes, Callable[[bytes, int], Flat | None]]] = {
    bytes([FRAME_VERSION, record_type, version]): decode
    for record_type, decode in ((PARTITION, _decode_partition), (CHANGE, _decode_change))
    for version in (1, FULL_VERSION)
}
