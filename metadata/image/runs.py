"""Encodes and decodes the partition records of log batches in bulk, as plain tuples instead of objects (pure).

It also converts between these tuples, called *flat records*, and record objects, and reads batches in Kafka's
record format into the same form.

A *run* is a sequence of flat records (see `layout`). Handlers make runs, the log stores their records like any others,
and replay reads them back as runs, so that no object is ever made for a single partition.

`records.codec` defines the bytes, and this module must give the same results. Reading finds many records at once with
a regular expression, which matches only valid records of the usual sizes. The codec gets all other records, so it
alone rejects malformed ones. Replay is about 2.9 times as fast with it.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, Final, cast

import attrs
from cbor2 import dumps, loads

from quorate.metadata.image.layout import (
    CHANGE,
    ELIGIBLE,
    FULL_VERSION,
    INDEX,
    LAST_KNOWN,
    NEW_ELIGIBLE,
    NEW_LAST_KNOWN,
    NO_ELR,
    NO_RARE_CHANGE,
    PARTITION,
    RECORD_TYPE,
    VERSION,
    Flat,
    FlatChange,
    FlatPartition,
)
from quorate.metadata.image.partition import PartitionRegistration, directories_for, partition_record
from quorate.metadata.records import (
    RECOVERED,
    RECOVERING,
    AnyRecord,
    ConfigRecord,
    PartitionChangeRecord,
    PartitionRecord,
    TopicRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.cbor_rows import FORMS
from quorate.metadata.records.codec import (
    EncodedRecords,
    MalformedRecord,
    array_head,
    decode_payload,
    join_payload,
)
from quorate.metadata.steps import Steps, finish
from quorate.metadata.values import value_class

RUN_RECORDS: Final = 250
"""The maximum number of records in a run. Decoding, replaying or converting one run is a short step."""

_OBJECT_WORK: Final = 4
"""The cost of a Topic record or a short Config record, measured in records of a run."""
_SHORT_VALUE_CHARACTERS: Final = 1_000
_MIN_RECORDS_FOR_RUNS: Final = 4
"""The smallest batch that is read as runs, so that most commands never compile the regular expressions."""
_KAFKA_RECORDS_PER_STEP: Final = 50
_STEP_BYTES: Final = 4_096
"""Reading pauses after so many bytes: after each full run, or after several small topics."""
_LONGEST_LIST: Final = 5
"""The longest list that the regular expressions match. They spell out each length separately."""

# The first byte of a CBOR item has its major type in three bits, and an argument in the other five (RFC 8949, 3).
_BYTES: Final = 2
_TEXT: Final = 3
_ARRAY: Final = 4
_MAP: Final = 5
_TAG: Final = 6
_IN_HEAD: Final = 23
"""An argument up to this one is the item's value or length itself."""
_IN_EIGHT_BYTES: Final = 27
"""The arguments above `_IN_HEAD`, up to this one, say that the value follows in 1, 2, 4 or 8 bytes."""


@value_class
class Run:
    """Valid flat records of one type and version, at least one. Each has its own offset, and any topic."""

    flats: Sequence[Flat] = attrs.field(repr=False)

    @property
    def changes(self) -> Sequence[FlatChange]:
        """The records if they are PartitionChange records, and otherwise none."""
        return cast("Sequence[FlatChange]", self.flats) if self.flats[0][RECORD_TYPE] == CHANGE else ()

    @property
    def partitions(self) -> Sequence[FlatPartition]:
        """The records if they are Partition records, and otherwise none."""
        return cast("Sequence[FlatPartition]", self.flats) if self.flats[0][RECORD_TYPE] == PARTITION else ()

    def records(self) -> Iterator[PartitionRecord | PartitionChangeRecord]:
        """Makes an object for each record."""
        return map(as_record, self.flats)


def in_runs(flats: Sequence[Flat]) -> list[Run]:
    """Splits records of one type and version into runs of at most `RUN_RECORDS`."""
    return [Run(flats[begin : begin + RUN_RECORDS]) for begin in range(0, len(flats), RUN_RECORDS)]


def in_groups(records: Iterable[AnyRecord | Run]) -> Iterator[list[AnyRecord | Run]]:
    """Groups the records of small topics, so that each group takes at most as long as one full run.

    Grouping saves pauses, which makes the conversion of decoded records to Kafka's record format about 1.25 times as
    fast. Any other record may be large, and gets its own group.
    """
    group: list[AnyRecord | Run] = []
    group_work = 0
    for record in records:
        if type(record) is Run:
            work = len(record.flats)
        elif type(record) is TopicRecord or _is_short_config(record):
            work = _OBJECT_WORK
        else:
            work = RUN_RECORDS
        if group and group_work + work > RUN_RECORDS:
            yield group
            group = []
            group_work = 0
        group.append(record)
        group_work += work
    if group:
        yield group


def _is_short_config(record: AnyRecord | Run) -> bool:
    return type(record) is ConfigRecord and len(record.value or "") <= _SHORT_VALUE_CHARACTERS


# --- between objects and flat records -----------------------------------------------------------------------


def as_record(flat: Flat) -> Any:
    """Returns the `PartitionRecord` or the `PartitionChangeRecord` that a flat record stands for."""
    return FORMS[flat[RECORD_TYPE], flat[VERSION]].unpack(flat)


def flat_change(record: PartitionChangeRecord) -> FlatChange:
    """Returns the flat form of a change, in the record's own version."""
    fields: Any = FORMS[CHANGE, record.version].pack(record)
    return tuple(fields)


def flat_partition(
    topic_id: bytes, index: int, state: PartitionRegistration | PartitionRecord
) -> FlatPartition:
    """Returns the flat Partition record of a state, in the version that has every field."""
    directories = directories_for(state.directories, len(state.replicas))
    return (
        PARTITION,
        FULL_VERSION,
        index,
        topic_id,
        state.replicas,
        state.isr,
        state.removing_replicas,
        state.adding_replicas,
        state.leader,
        state.leader_recovery_state,
        state.leader_epoch,
        state.partition_epoch,
        tuple([directory.bytes for directory in directories]),
        state.eligible_leader_replicas,
        state.last_known_elr,
    )


def in_version(flats: Sequence[FlatPartition], version: int) -> Sequence[PartitionRecord | Run]:
    """Converts Partition records from `FULL_VERSION` to this version.

    If the version cannot hold a field that is set, the field is kept, so that the codec rejects the record.
    """
    if version == FULL_VERSION:
        return in_runs(flats)
    if version == 1 and all(flat[ELIGIBLE:] in NO_ELR for flat in flats):
        return in_runs([(PARTITION, version, *flat[INDEX:ELIGIBLE]) for flat in flats])
    records = map(as_record, flats)
    return [partition_record(record.topic_id, record.partition_id, record, version) for record in records]


# --- writing ------------------------------------------------------------------------------------------------


def encode_run(run: Run) -> EncodedRecords:
    """Returns the bytes that the codec would write for the records of a run."""
    count = len(run.flats)
    as_array = dumps(run.flats)
    return EncodedRecords(count, as_array[len(array_head(count)) :])


# --- reading ------------------------------------------------------------------------------------------------


def records_and_runs(batch: RecordBatch) -> Sequence[AnyRecord | Run]:
    """Returns the records of a batch, with those of partitions in runs.

    Raises:
        MalformedRecord: `RecordBatch.records` rejects the batch.
    """
    if batch.record_count < _MIN_RECORDS_FOR_RUNS:
        return batch.records()
    return finish(read_in_steps(batch))


def read_in_steps(batch: RecordBatch) -> Steps[Sequence[AnyRecord | Run]]:
    """Does the work of `records_and_runs` in short steps."""
    if (position := batch.kafka_entries_at) is not None and not batch.is_control:
        return (yield from _read_kafka_batch(batch, position))
    if not batch.is_control and any(head in batch.data for head in _TAILS):
        # If anything is wrong, the codec reads the batch again, and raises the error that describes it.
        with suppress(ValueError, LookupError):
            return (yield from _read(bytes(batch.payload), batch.record_count))
    return batch.records()


def _read_kafka_batch(batch: RecordBatch, position: int) -> Steps[list[AnyRecord | Run]]:
    records: list[AnyRecord | Run] = []
    try:
        for record in read_kafka_entries(batch.data, position, range(batch.record_count)):
            records.append(record)
            if type(record) is Run or len(records) % _KAFKA_RECORDS_PER_STEP == 0:
                yield
    except MalformedRecord as error:
        raise MalformedRecord(f"the batch at offset {batch.base_offset}: {error}") from error
    return records


def read_kafka_entries(data: bytes, position: int, indexes: range) -> Iterator[AnyRecord | Run]:
    """Decodes these entries of a Kafka-format data batch, which fill the data from this position to its end.

    Raises:
        MalformedRecord: an entry cannot be decoded, or bytes are left over.
    """
    # These imports are slow, and most processes never need them.
    from quorate.metadata.image.kafka_flats import decode_flat, read_same_shape
    from quorate.metadata.records.kafka_records import check_end, decode_record, read_value

    flats: list[Flat] = []
    index = indexes.start
    while index < indexes.stop:
        first_byte = data[position : position + 1]
        value, position = read_value(data, position, index)
        index += 1
        flat = decode_flat(value)
        if flats and (flat is None or flat[:INDEX] != flats[0][:INDEX] or len(flats) == RUN_RECORDS):
            yield Run(flats)
            flats = []
        if flat is None:
            yield decode_record(value)
            continue
        flats.append(flat)
        # An entry begins with its length, so another first byte rules out that the next one is alike.
        if flat[RECORD_TYPE] == PARTITION and data.startswith(first_byte, position):
            stop = min(indexes.stop, index + RUN_RECORDS - len(flats))
            alike, position = read_same_shape(cast("FlatPartition", flat), data, position, range(index, stop))
            flats += alike
            index += len(alike)
    check_end(data, position)
    if flats:
        yield Run(flats)


def _read(payload: bytes, record_count: int) -> Steps[list[AnyRecord | Run]]:
    """Splits a payload into runs and other records. The codec decodes the others together, at the end."""
    if not payload.startswith(array_head(record_count)):
        raise ValueError("another number of records")
    parts: list[Run | None] = []  # None keeps the place of one of `others`
    others: list[bytes] = []
    records_in_runs = 0
    step_begin = 0
    position = len(array_head(record_count))
    while position < len(payload):
        head = payload[position : position + _HEAD_BYTES]
        match = _expression(head).match(payload, position) if head in _TAILS else None
        if match is None:
            end = _end_of_item(payload, position)
            others.append(payload[position:end])
            parts.append(None)
            position = end
        else:
            flats = loads(b"\x9f%b\xff" % match.group(), immutable=True)  # an array of indefinite length
            parts.append(Run(flats))
            records_in_runs += len(flats)
            position = match.end()
        if position - step_begin >= _STEP_BYTES:
            step_begin = position
            yield
    if records_in_runs + len(others) != record_count:
        raise ValueError("another number of records")
    records = decode_payload(join_payload(len(others), others))
    if any(record.type_number < 0 for record in records):
        raise ValueError("not the payload of a data batch")
    decoded = iter(records)
    return [next(decoded) if part is None else part for part in parts]


def _list_of(item: bytes) -> bytes:
    return b"(?:%b)" % b"|".join(array_head(count) + item * count for count in range(_LONGEST_LIST + 1))


def _or_null(item: bytes) -> bytes:
    return b"(?:%b|%b)" % (_NULL, item)


def _head(record_type: int, version: int, field_count: int) -> bytes:
    return array_head(field_count) + bytes((record_type, version))


_HEAD_BYTES: Final = 3
_NULL: Final = b"\xf6"
_INTEGER: Final = rb"(?:\x18[\x18-\xff]|[\x00-\x17\x20]|\x19[^\0].|\x1a(?!\0\0)[\x00-\x7f]...)"
"""Matches an int32 from -1 up, in its shortest form."""
_UUID: Final = rb"\x50.{16}"
_BROKERS: Final = _list_of(_INTEGER)
_PARTITION_TAIL: Final = (
    _BROKERS * 4  # replicas, ISR, removing, adding
    + _INTEGER  # leader
    + b"[%c%c]" % (RECOVERED, RECOVERING)
    + _INTEGER * 2  # leader epoch, partition epoch
    + _list_of(_UUID)  # directories
)
_CHANGE_TAIL: Final = (
    _or_null(_BROKERS)  # ISR
    + _or_null(_INTEGER)  # leader
    + _NULL * len(NO_RARE_CHANGE)
)
_TAILS: Final = {
    _head(PARTITION, 1, field_count=ELIGIBLE): _PARTITION_TAIL,
    _head(PARTITION, 2, field_count=LAST_KNOWN + 1): _PARTITION_TAIL + _BROKERS * 2,
    _head(CHANGE, 1, field_count=NEW_ELIGIBLE): _CHANGE_TAIL,
    _head(CHANGE, 2, field_count=NEW_LAST_KNOWN + 1): _CHANGE_TAIL + _or_null(_BROKERS) * 2,
}
"""Maps the first bytes of a record to the regular expression for the fields after its topic id."""


@cache
def _expression(head: bytes) -> re.Pattern[bytes]:
    """Compiles the expression that matches a run of the records which begin with these bytes."""
    record = head + _INTEGER + _UUID + _TAILS[head]
    return re.compile(b"(?:%b){1,%d}" % (record, RUN_RECORDS), re.DOTALL)


def _end_of_item(payload: bytes, position: int) -> int:
    """Skips the CBOR item at this position. Records have no maps, tags or indefinite lengths."""
    items_left = 1
    while items_left:
        major, argument = divmod(payload[position], 32)
        if major in (_MAP, _TAG) or argument > _IN_EIGHT_BYTES:
            raise ValueError("not part of a record")
        position += 1
        items_left -= 1
        if argument > _IN_HEAD:
            size = 1 << (argument - _IN_HEAD - 1)
            argument = int.from_bytes(payload[position : position + size])
            position += size
        if major in (_BYTES, _TEXT):
            position += argument
        elif major == _ARRAY:
            items_left += argument
    return position
