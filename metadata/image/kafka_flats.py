"""Reads the usual records of partitions from Kafka's form straight into flat records (pure).

This is the inverse of `kafka_runs`, and a shortcut past `records.kafka_records`, which must give the same results. That
module gets all other values, so it alone rejects malformed ones. Reading and replaying a batch takes a quarter
of the CPU time with it.
"""

import re
from collections.abc import Callable
from functools import cache
from struct import Struct
from struct import error as StructError
from typing import Any, Final, NamedTuple

from quorate.metadata.image.layout import (
    CHANGE,
    FULL_VERSION,
    NEW_ELIGIBLE,
    NEW_ISR,
    NEW_LAST_KNOWN,
    NEW_LEADER,
    PARTITION,
    Flat,
)
from quorate.metadata.records import RECOVERED
from quorate.metadata.records.kafka_records import FRAME_VERSION

# Kafka writes a list as its length plus one, and then its items. It writes a tagged field as its tag, its size in
# bytes, and its value. Lengths and sizes are varints, which a `Struct` can handle only while they take one byte.
SHORT_LIST: Final = 31
"""A list of so many brokers has a size of 125 bytes. One more would not fit into a varint of one byte."""
EMPTY_LIST: Final = 1
ISR_TAG: Final = 0
LEADER_TAG: Final = 1
ELIGIBLE_TAG: Final = 6
LAST_KNOWN_TAG: Final = 7

_KIND_BYTES: Final = 3
"""A value begins with the frame's version, the api key and the record's version."""
_IDS: Final = Struct(">3xi16s")
"""Both records go on with the partition's index and the topic id."""
_ID_FIELDS: Final = 2
_BROKER: Final = Struct(">i")
_BROKER_LISTS: Final = [Struct(f">{length}i") for length in range(SHORT_LIST + 1)]
_UNCHANGED_LEADER: Final = -2
_LIST_FIELDS: Final = {ISR_TAG: NEW_ISR, ELIGIBLE_TAG: NEW_ELIGIBLE, LAST_KNOWN_TAG: NEW_LAST_KNOWN}
_UNCHANGED_FIELDS: Final = {
    1: (None,) * (NEW_ELIGIBLE - NEW_ISR),
    FULL_VERSION: (None,) * (NEW_LAST_KNOWN + 1 - NEW_ISR),
}
"""It has the fields after the topic id of a change that changes nothing, by version."""


def decode_flat(value: bytes) -> Flat | None:
    """Returns the flat form of the record that `decode_record` would return, or None if there is no shortcut for it."""
    decode = _DECODERS.get(value[:_KIND_BYTES])
    if decode is None:
        return None
    try:
        return decode(value, value[_KIND_BYTES - 1])
    except (LookupError, StructError):  # the value ends early, a list is not short, or a tag is rare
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
    if not 0 <= isr_count <= replica_count <= SHORT_LIST:
        return None
    shape = _partition_shape(replica_count, isr_count)
    if shape.pattern.fullmatch(value) is None:
        return None
    fields = shape.unpack(value)
    leader, leader_epoch, partition_epoch = fields[shape.leader_and_epochs]
    flat = (
        PARTITION, version, *fields[:_ID_FIELDS],
        fields[shape.replicas], fields[shape.isr], (), (),
        leader, RECOVERED, leader_epoch, partition_epoch,
        fields[shape.directories],
    )  # fmt: skip
    return (*flat, (), ()) if version == FULL_VERSION else flat


class _Shape(NamedTuple):
    """The layout of all partitions that have the same numbers of replicas and of in-sync replicas."""

    pattern: re.Pattern[bytes]
    """It checks the size, and the bytes that `unpack` skips: the lengths of the lists, and that there is no tag."""
    unpack: Callable[[bytes], tuple[Any, ...]]
    """The slices below are those of its result."""
    replicas: slice
    isr: slice
    leader_and_epochs: slice
    directories: slice


@cache
def _partition_shape(replica_count: int, isr_count: int) -> _Shape:
    def short_list(count: int, item_bytes: int) -> bytes:
        return rb"\x%02x.{%d}" % (1 + count, count * item_bytes)

    pattern = (
        b".{%d}" % _IDS.size
        + short_list(replica_count, _BROKER.size)
        + short_list(isr_count, _BROKER.size)
        + short_list(0, _BROKER.size) * 2  # removing, adding
        + b".{12}"  # leader, leader epoch, partition epoch
        + short_list(replica_count, 16)  # directories
        + rb"\x00"  # the number of tags
    )
    layout = Struct(f"{_IDS.format} x{replica_count}i x{isr_count}i xx iii x{'16s' * replica_count} x")
    replicas = slice(_ID_FIELDS, _ID_FIELDS + replica_count)
    isr = slice(replicas.stop, replicas.stop + isr_count)
    leader_and_epochs = slice(isr.stop, isr.stop + 3)
    directories = slice(leader_and_epochs.stop, None)
    return _Shape(
        re.compile(pattern, re.DOTALL), layout.unpack, replicas, isr, leader_and_epochs, directories
    )


_DECODERS: Final[dict[bytes, Callable[[bytes, int], Flat | None]]] = {
    bytes([FRAME_VERSION, record_type, version]): decode
    for record_type, decode in ((PARTITION, _decode_partition), (CHANGE, _decode_change))
    for version in (1, FULL_VERSION)
}
