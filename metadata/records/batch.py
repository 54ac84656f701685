"""Encodes, decodes and validates Quorate's record batches, the unit in which the log is stored and replicated.

The leader seals a batch once, and its bytes never change. The disk, the network and every replica have the same bytes,
so every reader checks the leader's CRC.

    length u32 · crc32c u32 · format u8 · attributes u8 · base_offset i64 · epoch i32 · record_count u32
    · append_time_ms i64 · payload                                                        (big-endian)

`length` counts everything after itself; the crc covers everything after itself. The payload is one canonical
CBOR array of records (`codec`). One offset per record, control records included.

A batch that a Kafka controller has sealed is stored in format 2: its payload is that whole batch. So its
boundaries and its unknown fields survive, Kafka nodes get their own bytes back, and no acknowledgement waits for
decoding. Kafka limits a batch by bytes only, so format 2 has no limit of records.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import Final, Self

import attrs
from crc32c import crc32c

from quorate.metadata.errors import UnreadableLog, check
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records import AnyRecord, Record, VotersRecord
from quorate.metadata.records.codec import MalformedRecord, decode_payload, encode_payload
from quorate.metadata.values import value_class

BATCH_FORMAT: Final = 1
WRAPPING_FORMAT: Final = 2
CONTROL: Final = 0b0000_0001
MAX_BATCH_BYTES: Final = 8 * 1024 * 1024
"""Kafka's largest metadata batch. Both formats of a controller's batch stay within it."""
MAX_STORED_BATCH_BYTES: Final = 20 * 1024 * 1024
"""The largest stored batch. Only an ensemble's batches exceed `MAX_BATCH_BYTES`, the limit until release 0.2."""
MAX_BATCH_RECORDS: Final = 10_000

_HEADER: Final = struct.Struct(">IIBBqiIq")
_AFTER_CRC: Final = struct.Struct(">BBqiIq")
_LENGTH_AND_CRC: Final = struct.Struct(">II")
HEADER_BYTES: Final = _HEADER.size
_UNCOUNTED: Final = 4  # the length field does not count itself
_KAFKA_HEADER: Final = struct.Struct(">qii41xi")
"""The fields of Kafka's batch header that Quorate's repeats: base offset, length, epoch and record count."""
_KAFKA_UNCOUNTED: Final = 12
WRAPPED_ENTRIES_AT: Final = HEADER_BYTES + _KAFKA_HEADER.size
"""The position of Kafka's first record in the data of a batch in format 2."""


class CorruptBatch(UnreadableLog):
    """The bytes are not a complete, intact batch. The message has the reason."""


@value_class
class RecordBatch:
    """An encoded, immutable batch of records with its CRC.

    Guarantees, checked by `seal`, `wrap` and `decode` only:
    1. `data` is exactly the encoded batch and its CRC fits; 2. `record_count` ≥ 1;
    3. the payload was produced by `codec.encode_payload` or by Kafka, of control records if and only if `is_control`,
       or is rejected when `records` is read.
    """

    base_offset: Offset
    epoch: Epoch
    append_time_ms: int
    record_count: int
    is_control: bool
    data: bytes = attrs.field(repr=False)
    end_offset: Offset = attrs.field(
        default=attrs.Factory(lambda self: self.base_offset + self.record_count, takes_self=True),
        init=False,
        eq=False,
        repr=False,
    )
    """The offset after the last record. It is stored because it is read often."""

    @property
    def end(self) -> OffsetAndEpoch:
        """The log's end once this batch is its last."""
        return OffsetAndEpoch(self.end_offset, self.epoch)

    @property
    def payload(self) -> memoryview:
        return memoryview(self.data)[HEADER_BYTES:]

    @property
    def wraps_kafka_batch(self) -> bool:
        """Tells whether the payload is one whole batch in Kafka's record format."""
        return self.data[_LENGTH_AND_CRC.size] == WRAPPING_FORMAT

    @property
    def kafka_entries_at(self) -> int | None:
        """The position of the first record in `data`, if the records are in Kafka's record format."""
        return WRAPPED_ENTRIES_AT if self.wraps_kafka_batch else None

    def records(self) -> tuple[AnyRecord, ...]:
        """The records, decoded at each call.

        Raises:
            MalformedRecord: an unknown type or version, bytes that the codec would not have written, another count
                than the header's, or control records in a data batch (or the reverse), which one reader would see
                and another not.
        """
        if self.wraps_kafka_batch:
            return self._kafka_format_records(WRAPPED_ENTRIES_AT)
        records = decode_payload(self.payload)
        is_control = self.is_control
        for record in records:
            if (record.type_number < 0) is not is_control:
                raise self._misplaced(records)
        if len(records) != self.record_count:
            raise MalformedRecord(
                f"batch at {self.base_offset} holds {len(records)} records, its header says {self.record_count}"
            )
        if is_control:
            self._check_voters(records)
        return records

    def _kafka_format_records(self, position: int) -> tuple[AnyRecord, ...]:
        from quorate.metadata.records.kafka_records import (
            read_entries,  # slow, and most processes never need it
        )

        try:
            records = tuple(read_entries(self.data, position, self.record_count, is_control=self.is_control))
        except MalformedRecord as error:
            raise MalformedRecord(f"the batch at offset {self.base_offset}: {error}") from error
        if self.is_control:
            self._check_voters(records)
        return records

    def _check_voters(self, records: Sequence[Record]) -> None:
        for record in records:
            if isinstance(record, VotersRecord) and len({voter.voter_id for voter in record.voters}) < len(
                record.voters
            ):
                raise MalformedRecord(f"the batch at {self.base_offset} names a voter twice")

    def _misplaced(self, records: Sequence[Record]) -> MalformedRecord:
        index, record = next(
            (index, record)
            for index, record in enumerate(records)
            if (record.type_number < 0) is not self.is_control
        )
        kind = "control" if self.is_control else "data"
        return MalformedRecord(
            f"the {kind} batch at {self.base_offset} holds a {type(record).__name__} "
            f"at offset {self.base_offset + index}",
            record_type=type(record).__name__,
        )

    @classmethod
    def seal(
        cls,
        records: Sequence[Record],
        *,
        base_offset: Offset,
        epoch: Epoch,
        append_time_ms: int,
        is_control: bool = False,
        max_bytes: int = MAX_BATCH_BYTES,
    ) -> Self:
        """Encodes records into a batch that will never change again."""
        check(
            0 < len(records) <= MAX_BATCH_RECORDS,
            f"a batch holds 1 to {MAX_BATCH_RECORDS} records, not {len(records)}",
        )
        return cls.seal_payload(
            encode_payload(records),
            record_count=len(records),
            base_offset=base_offset,
            epoch=epoch,
            append_time_ms=append_time_ms,
            is_control=is_control,
            max_bytes=max_bytes,
        )

    @classmethod
    def seal_payload(
        cls,
        payload: bytes,
        *,
        record_count: int,
        base_offset: Offset,
        epoch: Epoch,
        append_time_ms: int,
        is_control: bool = False,
        max_bytes: int = MAX_BATCH_BYTES,
    ) -> Self:
        """Builds a batch like `seal`, from a payload that the codec has already encoded."""
        check(
            0 < record_count <= MAX_BATCH_RECORDS,
            f"a batch holds 1 to {MAX_BATCH_RECORDS} records, not {record_count}",
        )
        attributes = CONTROL if is_control else 0
        tail = (
            _AFTER_CRC.pack(BATCH_FORMAT, attributes, base_offset, epoch, record_count, append_time_ms)
            + payload
        )
        size = _LENGTH_AND_CRC.size + len(tail)
        check(size <= max_bytes, f"a batch has at most {max_bytes} bytes, not {size}")
        data = _LENGTH_AND_CRC.pack(size - _UNCOUNTED, crc32c(tail)) + tail
        return cls(base_offset, epoch, append_time_ms, record_count, is_control, data)

    @classmethod
    def wrap(cls, kafka_batch: RecordBatch) -> Self:
        """Returns the batch in format 2 that stores a Kafka batch, with the same offsets, epoch and time.

        Raises:
            CorruptBatch: it is too large, or its offset, epoch or count is impossible.
        """
        attributes = CONTROL if kafka_batch.is_control else 0
        fields = (
            kafka_batch.base_offset,
            kafka_batch.epoch,
            kafka_batch.record_count,
            kafka_batch.append_time_ms,
        )
        head = _AFTER_CRC.pack(WRAPPING_FORMAT, attributes, *fields)
        length = HEADER_BYTES + len(kafka_batch.data) - _UNCOUNTED
        return cls.decode(
            _LENGTH_AND_CRC.pack(length, crc32c(kafka_batch.data, crc32c(head))) + head + kafka_batch.data
        )

    @classmethod
    def decode(cls, buffer: bytes | memoryview, position: int = 0) -> Self:
        """Reads the batch that starts at `position`; later bytes are ignored.

        Raises:
            CorruptBatch: too short, an impossible header, or a CRC that does not match.
        """
        view = memoryview(buffer)[position:]
        if len(view) < HEADER_BYTES:
            raise CorruptBatch(f"{len(view)} bytes are left, a batch header has {HEADER_BYTES}")
        length, crc, form, attributes, base_offset, epoch, count, time_ms = _HEADER.unpack_from(view)
        size = length + _UNCOUNTED
        if size <= HEADER_BYTES or size > MAX_STORED_BATCH_BYTES:
            raise CorruptBatch(f"impossible batch length {size}")
        if size > len(view):
            raise CorruptBatch(f"the batch has {size} bytes, only {len(view)} are left")
        data = buffer if type(buffer) is bytes and size == len(buffer) else bytes(view[:size])
        actual = crc32c(view[_LENGTH_AND_CRC.size : size])
        if actual != crc:
            raise CorruptBatch(f"crc is {actual:#010x}, the header says {crc:#010x}")
        if form == BATCH_FORMAT:
            is_possible = 0 < count <= MAX_BATCH_RECORDS
        else:
            is_possible = form == WRAPPING_FORMAT and _wraps(data, base_offset, epoch, count)
        if not is_possible or attributes & ~CONTROL or base_offset < 0 or epoch < 0:
            raise CorruptBatch("impossible batch header")
        return cls(Offset(base_offset), Epoch(epoch), time_ms, count, bool(attributes & CONTROL), data)


def _wraps(data: bytes, base_offset: int, epoch: int, count: int) -> bool:
    """Tells whether the payload is exactly one Kafka batch with these header fields."""
    entry_bytes = len(data) - WRAPPED_ENTRIES_AT
    if not 0 < count <= entry_bytes:
        return False
    length = len(data) - HEADER_BYTES - _KAFKA_UNCOUNTED
    return _KAFKA_HEADER.unpack_from(data, HEADER_BYTES) == (base_offset, length, epoch, count)


def decode_batches(buffer: bytes | memoryview) -> Iterator[RecordBatch]:
    """Every batch of a buffer that holds whole batches only.

    Raises:
        CorruptBatch: see `RecordBatch.decode`.
    """
    position = 0
    while position < len(buffer):
        batch = RecordBatch.decode(buffer, position)
        position += len(batch.data)
        yield batch
