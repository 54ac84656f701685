"""Runs: the records of many partitions as plain tuples, and their bytes in the log (pure).

Most records of a large log create or change a partition, and an object for each would cost more than replaying it. A
*flat record* is the tuple that the log's CBOR holds (`records.cbor_rows`). A *run* is a sequence of them.

    Partition        3 · version · partition · topic id · replicas · isr · removing · adding · leader · recovery state
                     · leader epoch · partition epoch · directories · eligible · last known
    PartitionChange  5 · version · partition · topic id · isr · leader · replicas · removing · adding · recovery state
                     · directories · eligible · last known; None is "unchanged"

Version 1 lacks the last two fields. `records.codec` defines the bytes. A regular expression recognises valid records of
the usual sizes. The codec gets all others, so it alone rejects malformed records.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, Final, TypeAlias

import attrs
from cbor2 import dumps, loads

from quorate.metadata.image.partition import PartitionRegistration, directories_for, partition_record
from quorate.metadata.memo import Memo, small_entry
from quorate.metadata.records import RECOVERED, RECOVERING, AnyRecord, PartitionChangeRecord, PartitionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.cbor_rows import FORMS
from quorate.metadata.records.codec import EncodedRecords, array_head, decode_payload, join_payload
from quorate.metadata.steps import Steps, finish
from quorate.metadata.values import value_class

Flat: TypeAlias = tuple[Any, ...]

PARTITION: Final = PartitionRecord.api_key
CHANGE: Final = PartitionChangeRecord.api_key
RUN_RECORDS: Final = 250
"""Decoding, replaying or converting so many records is a short step."""
ONLY_ISRS: Final = (None,) * 5
"""Fields 6 to 10 of a change that sets nothing but leader, ISR and eligible replicas."""
NO_ELR: Final = (((), ()), ())
"""The last fields of a Partition record without eligible replicas, in versions 2 and 1."""

_FEW_RECORDS: Final = 4
"""Smaller batches go to the codec, so that most commands never compile the regular expressions."""
_LONGEST_LIST: Final = 5
"""Of brokers, in the regular expressions. They spell out each length."""
_ARRAY: Final = 4
_STRINGS: Final = (2, 3)
_IN_HEAD: Final = 23
"""The largest argument that fits into the first byte of an item."""


@value_class
class Run:
    """Valid flat records of one type and version, at least one. Each has its own offset, and any topic."""

    flats: Sequence[Flat] = attrs.field(repr=False)

    def records(self) -> Iterator[PartitionRecord | PartitionChangeRecord]:
        return map(as_record, self.flats)


def in_runs(flats: Sequence[Flat]) -> list[Run]:
    return [Run(flats[at : at + RUN_RECORDS]) for at in range(0, len(flats), RUN_RECORDS)]


def as_record(flat: Flat) -> Any:
    return FORMS[flat[:2]].unpack(flat)


def flat_change(record: PartitionChangeRecord) -> Flat:
    return tuple(FORMS[CHANGE, record.version].pack(record))


def flat_partition(topic_id: bytes, index: int, state: PartitionRegistration | PartitionRecord) -> Flat:
    """In version 2, which has every field."""
    directories = tuple([one.bytes for one in directories_for(state.directories, len(state.replicas))])
    return (
        PARTITION, 2, index, topic_id, state.replicas, state.isr, state.removing_replicas, state.adding_replicas,
        state.leader, state.leader_recovery_state, state.leader_epoch, state.partition_epoch, directories,
        state.eligible_leader_replicas, state.last_known_elr,
    )  # fmt: skip


def in_version(flats: Sequence[Flat], version: int) -> Sequence[PartitionRecord | Run]:
    """Partition records of version 2 in another one. What a version cannot hold is kept, for the codec to reject."""
    if version == 2:
        return in_runs(flats)
    if version == 1 and not any(flat[13] or flat[14] for flat in flats):
        return in_runs([(PARTITION, 1, *flat[2:13]) for flat in flats])
    return [partition_record(one.topic_id, one.partition_id, one, version) for one in map(as_record, flats)]


def encode_run(run: Run) -> EncodedRecords:
    count = len(run.flats)
    if run.flats[0][0] == CHANGE:
        return EncodedRecords(count, dumps(run.flats)[len(array_head(count)) :])
    return EncodedRecords(count, b"".join(map(_encode_partition, run.flats)))


def _encode_partition(flat: Flat) -> bytes:
    """As `dumps`, which is slow for the eight arrays of such a record."""
    replicas, isr, directories = flat[4], flat[5], flat[12]
    size, in_sync = len(replicas), len(isr)
    if flat[6] or flat[7] or flat[13:] not in NO_ELR or not in_sync <= size == len(directories) <= _IN_HEAD:
        return dumps(flat)
    numbers = map(_encoded, replicas + isr + flat[8:12])
    return _template(flat[1], size, in_sync) % (_encoded(flat[2]), flat[3], *numbers, *directories)


_encoded: Final = Memo[int, bytes](dumps, small_entry).__getitem__


@cache
def _template(version: int, size: int, in_sync: int) -> bytes:
    lists = b"".join(array_head(count) + b"%b" * count for count in (size, in_sync, 0, 0))
    fields = b"%b\x50%b" + lists + b"%b" * 4 + array_head(size) + b"\x50%b" * size
    last = array_head(0) * 2 if version == 2 else b""
    return array_head(13 + len(last)) + bytes((PARTITION, version)) + fields + last


def records_and_runs(batch: RecordBatch) -> Sequence[AnyRecord | Run]:
    """The records of a batch, with those of partitions in runs.

    Raises:
        MalformedRecord: as `RecordBatch.records`.
    """
    return batch.records() if batch.record_count < _FEW_RECORDS else finish(read_in_steps(batch))


def read_in_steps(batch: RecordBatch) -> Steps[Sequence[AnyRecord | Run]]:
    """As `records_and_runs`, a run in each step."""
    if not batch.is_control and any(head in batch.data for head in _TAILS):
        with suppress(ValueError, LookupError):
            return (yield from _read(bytes(batch.payload), batch.record_count))
    return batch.records()


def _read(payload: bytes, count: int) -> Steps[list[AnyRecord | Run]]:
    if not payload.startswith(array_head(count)):
        raise ValueError("another number of records")
    found: list[Run | None] = []
    others: list[bytes] = []
    at = len(array_head(count))
    while at < len(payload):
        if (head := payload[at : at + 3]) in _TAILS and (match := _expression(head).match(payload, at)):
            flats = loads(b"\x9f%b\xff" % match[0], immutable=True)  # an array of indefinite length
            found.append(Run(flats))
            at, count = match.end(), count - len(flats)
            yield
        else:
            begin, at = at, _end_of_item(payload, at)
            others.append(payload[begin:at])
            found.append(None)
    if len(others) != count:
        raise ValueError("another number of records")
    records = decode_payload(join_payload(count, others))
    if any(one.type_number < 0 for one in records):
        raise ValueError("not the payload of a data batch")
    decoded = iter(records)
    return [one or next(decoded) for one in found]


def _list_of(item: bytes) -> bytes:
    return b"(?:%b)" % b"|".join(array_head(count) + item * count for count in range(_LONGEST_LIST + 1))


_INTEGER: Final = rb"(?:\x18[\x18-\xff]|[\x00-\x17\x20]|\x19[^\0].|\x1a(?!\0\0)[\x00-\x7f]...)"
"""An int32 from -1 up, in its shortest form."""
_UUID: Final = rb"\x50.{16}"
_BROKERS: Final = _list_of(_INTEGER)
_OR_NULL: Final = b"(?:\xf6|%b)"
_TAIL: Final = _BROKERS * 4 + _INTEGER + b"[%c%c]" % (RECOVERED, RECOVERING) + _INTEGER * 2 + _list_of(_UUID)
_CHANGE_TAIL: Final = _OR_NULL % _BROKERS + _OR_NULL % _INTEGER + b"\xf6" * len(ONLY_ISRS)
_TAILS: Final = {
    array_head(13) + bytes((PARTITION, 1)): _TAIL,
    array_head(15) + bytes((PARTITION, 2)): _TAIL + _BROKERS * 2,
    array_head(11) + bytes((CHANGE, 1)): _CHANGE_TAIL,
    array_head(13) + bytes((CHANGE, 2)): _CHANGE_TAIL + _OR_NULL % _BROKERS * 2,
}
"""What follows the topic id, by the first three bytes of a record."""


@cache
def _expression(head: bytes) -> re.Pattern[bytes]:
    return re.compile(b"(?:%b){1,%d}" % (head + _INTEGER + _UUID + _TAILS[head], RUN_RECORDS), re.DOTALL)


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
