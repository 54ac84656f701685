"""Splits records into log or snapshot batches by count and by bytes, and estimates their size in Kafka's format
(pure).

A batch must fit `MAX_BATCH_BYTES` both as CBOR and in Kafka's record format, because Kafka brokers get each batch
converted as a whole. The size in Kafka's format is an upper bound. It follows from the CBOR size; only large
batches and large records are measured.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple
from uuid import UUID

import attrs

from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.records import Record
from quorate.metadata.records.batch import MAX_BATCH_BYTES, MAX_BATCH_RECORDS, RecordBatch
from quorate.metadata.records.codec import EncodedRecords, decode_payload, encode_records

MAX_PAYLOAD: Final = MAX_BATCH_BYTES - 64
"""The size limit of a batch's records in either format. Kafka's batch header has 61 bytes, and Quorate's fewer."""

_SMALL_RECORD: Final = 4 * 1024
_FRAME_BYTES: Final = 32
"""Per record: varints of the record and the metadata frame, version, tagged sections."""
_WORST_GROWTH: Final = 4
"""The largest growth from CBOR to Kafka's record format: an int32 may go from 1 byte to 4."""
_PER_WIDE_FIELD: Final = 16
"""Added per record for its few int64 and float64 fields."""


class BatchLimit(NamedTuple):
    """The largest batch that a writer wants."""

    max_records: int
    max_bytes: int
    """The size limit, both as CBOR and in Kafka's record format."""

    def admits(self, count: int, cbor_bytes: int) -> bool:
        return count <= self.max_records and _rough_size(count, cbor_bytes) <= self.max_bytes


SNAPSHOT_BATCH: Final = BatchLimit(max_records=320, max_bytes=512 * 1024)
"""The limit of a snapshot batch, small enough to write, convert or load in one short time slice."""
LOG_BATCH: Final = BatchLimit(max_records=1_000, max_bytes=2 * 1024 * 1024)
"""The limit of a log batch, for records that may be spread over several batches."""


def split_into_batches(
    records: Iterable[Record | EncodedRecords], limit: BatchLimit
) -> Iterator[EncodedRecords]:
    """Encodes the records in order into as few batches as the limit allows. It reads one record ahead.

    A record above the limit is a batch of its own. Encoded records stay together, unless they are above the limit.

    Raises:
        MalformedRecord: see `encode_payload`.
    """
    count = size = 0
    pieces: list[bytes] = []
    for piece_count, data in _pieces(records, limit):
        if count and not limit.admits(count + piece_count, size + len(data)):
            yield EncodedRecords(count, b"".join(pieces))
            count, size, pieces = 0, 0, []
        count += piece_count
        size += len(data)
        pieces.append(data)
    if count:
        yield EncodedRecords(count, b"".join(pieces))


def _pieces(records: Iterable[Record | EncodedRecords], limit: BatchLimit) -> Iterator[tuple[int, bytes]]:
    for record in records:
        if not isinstance(record, EncodedRecords):
            yield 1, encode_records((record,))
        elif limit.admits(record.record_count, len(record.data)):
            yield record
        else:
            yield from _pieces(decode_payload(record.payload), limit)


def split_if_too_large(records: Sequence[Record]) -> Iterable[EncodedRecords]:
    """Encodes the records as one batch if they fit, and otherwise as several."""
    data = encode_records(records)
    if fits_one_batch(len(records), len(data), kafka_size(records, len(data))):
        return (EncodedRecords(len(records), data),)
    return split_into_batches(records, LOG_BATCH)


def split_snapshot_batch(batch: RecordBatch) -> Iterable[RecordBatch]:
    """Splits a stored batch, keeping its offsets, so that each part fits in Kafka's record format.

    Earlier releases limited batches only by record count.
    """
    if batch.is_control or batch.wraps_kafka_batch:
        return (batch,)
    if _rough_size(batch.record_count, len(batch.payload)) <= SNAPSHOT_BATCH.max_bytes:
        return (batch,)
    parts = split_into_batches(batch.records(), SNAPSHOT_BATCH)
    return sealed(parts, batch.base_offset, batch.epoch, batch.append_time_ms)


def sealed(
    parts: Iterable[EncodedRecords],
    offset: Offset,
    epoch: Epoch,
    append_time_ms: int,
    *,
    is_control: bool = False,
) -> Iterator[RecordBatch]:
    """Seals each part as a batch, with consecutive offsets from `offset` on."""
    for part in parts:
        batch = RecordBatch.seal_payload(
            part.payload,
            record_count=part.record_count,
            base_offset=offset,
            epoch=epoch,
            append_time_ms=append_time_ms,
            is_control=is_control,
        )
        offset = batch.end_offset
        yield batch


def are_one_batch(records: Sequence[Record]) -> bool:
    """Whether these records fit one batch. It encodes them."""
    size = len(encode_records(records))
    return fits_one_batch(len(records), size, kafka_size(records, size))


def fits_one_batch(count: int, cbor_bytes: int, kafka_bytes: int) -> bool:
    """Whether such a batch fits both as CBOR and in Kafka's record format. `kafka_size` computes `kafka_bytes`."""
    return count <= MAX_BATCH_RECORDS and cbor_bytes <= MAX_PAYLOAD and kafka_bytes <= MAX_PAYLOAD


def kafka_size(records: Sequence[Record], cbor_bytes: int) -> int:
    """An upper bound for the size of these records in Kafka's record format."""
    bound = _rough_size(len(records), cbor_bytes)
    if bound <= MAX_PAYLOAD and cbor_bytes <= _SMALL_RECORD * len(records):
        return bound
    return min(bound, sum([_FRAME_BYTES + _value_size(record) for record in records]))


def _rough_size(count: int, cbor_bytes: int) -> int:
    return _WORST_GROWTH * cbor_bytes + (_FRAME_BYTES + _PER_WIDE_FIELD) * count


def _value_size(value: Any) -> int:
    match value:
        case str():
            return len(value.encode()) + 5
        case bytes():
            return len(value) + 5
        case UUID():
            return 16
        case tuple():
            if value and isinstance(value[0], int):
                return 5 + 4 * len(value)
            return 5 + sum([_value_size(item) for item in value])
        case _ if attrs.has(type(value)):
            # A tag and a length for each field that may be tagged.
            return sum([_value_size(getattr(value, a.name)) + 6 for a in attrs.fields(type(value))])
        case _:
            return 8
