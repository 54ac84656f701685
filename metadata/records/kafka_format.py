"""Encodes and decodes the record batches of Kafka's metadata log: magic 2, uncompressed, one offset per record.

It also finds the next intact batch in damaged data, and checks that a Kafka snapshot is complete.

`kafka_records` handles their entries.
"""

import contextlib
import re
from collections.abc import Iterable, Iterator
from struct import Struct
from typing import Final

import attrs
from crc32c import crc32c

from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.records import (
    AnyRecord,
    SnapshotFooterRecord,
    SnapshotHeaderRecord,
)
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.kafka_records import encode_entry

_BATCH: Final = Struct(">qiibIhiqqqhii")
"""base offset · length · leader epoch · magic · crc · attributes · last offset delta · base time · max time · producer
id · producer epoch · base sequence · record count."""
_UNCOUNTED: Final = 12  # base offset and length
_BEFORE_ATTRIBUTES: Final = 21  # the crc covers the bytes from here on
_MAGIC: Final = 2
_COMPRESSION: Final = 0b0000_0111
_CONTROL_BATCH: Final = 0b0010_0000
HEADER_BYTES: Final = _BATCH.size
_HEADER_PATTERN: Final = re.compile(rb"(?=.{16}\x02.{26}\xff{14}.{4})", re.DOTALL)
"""Matches where a metadata batch begins: magic 2, and -1 as producer id, producer epoch and sequence."""


@attrs.frozen(kw_only=True)
class KafkaBatch:
    """A batch of Kafka's metadata log, with its records decoded."""

    base_offset: Offset
    epoch: Epoch
    append_time_ms: int
    is_control: bool
    records: tuple[AnyRecord, ...]

    @property
    def end_offset(self) -> Offset:
        return Offset(self.base_offset + len(self.records))


def encode_batch(batch: KafkaBatch) -> bytes:
    """Encodes a batch in Kafka's record format."""
    entries = [encode_entry(index, record) for index, record in enumerate(batch.records)]
    return seal_entries(batch, len(entries), b"".join(entries))


def seal_entries(batch: KafkaBatch | RecordBatch, count: int, body: bytes) -> bytes:
    """The bytes of a batch with the offset, epoch and time of `batch`. `body` has `count` entries."""
    attributes = _CONTROL_BATCH if batch.is_control else 0
    time_ms = batch.append_time_ms
    # Not a producer's batch: producer id, epoch and sequence are all -1.
    rest = (attributes, count - 1, time_ms, time_ms, -1, -1, -1, count)
    size = _BATCH.size + len(body)
    unsealed = _BATCH.pack(batch.base_offset, size - _UNCOUNTED, batch.epoch, _MAGIC, 0, *rest)
    crc = crc32c(body, crc32c(unsealed[_BEFORE_ATTRIBUTES:]))
    return _BATCH.pack(batch.base_offset, size - _UNCOUNTED, batch.epoch, _MAGIC, crc, *rest) + body


@attrs.frozen
class KafkaRecordBatch(RecordBatch):
    """A batch of Kafka's log for code that reads `RecordBatch`. `data` has Kafka's bytes, so a log needs it wrapped."""

    @property
    def wraps_kafka_batch(self) -> bool:
        return False

    @property
    def payload(self) -> memoryview:
        return memoryview(self.data)[HEADER_BYTES:]

    @property
    def kafka_entries_at(self) -> int:
        return HEADER_BYTES

    def records(self) -> tuple[AnyRecord, ...]:
        return self._kafka_format_records(HEADER_BYTES)


def decoded(batch: RecordBatch) -> KafkaBatch:
    """A batch of either format with its records decoded."""
    return KafkaBatch(
        base_offset=batch.base_offset,
        epoch=batch.epoch,
        append_time_ms=batch.append_time_ms,
        is_control=batch.is_control,
        records=batch.records(),
    )


def decode_batches(data: bytes) -> Iterator[KafkaBatch]:
    """Yields the batches of `read_batches` with their records decoded."""
    return map(decoded, read_batches(data))


def read_batches(data: bytes, *, may_be_truncated: bool = False) -> Iterator[KafkaRecordBatch]:
    """Every batch of a segment, a snapshot or a Fetch response. Zeros at the end are preallocated space.

    `may_be_truncated`: the data may end inside a batch after the first one, as Kafka's Fetch responses do.

    Raises:
        MalformedRecord: a batch is cut off, compressed or damaged.
    """
    at = 0
    while any(header := data[at : at + HEADER_BYTES]):
        try:
            size = batch_size(header, len(data) - at)
        except MalformedRecord:
            if may_be_truncated and at:
                return
            raise
        yield read_batch(data[at : at + size])
        at += size


def batch_size(header: bytes, available: int) -> int:
    """Returns the size of the batch with this header. Raises MalformedRecord if it is invalid or truncated."""
    if len(header) < HEADER_BYTES:
        raise MalformedRecord(f"{len(header)} bytes are left, a batch header has {HEADER_BYTES}")
    size: int = _BATCH.unpack_from(header)[1] + _UNCOUNTED
    if size < HEADER_BYTES:
        raise MalformedRecord(f"a batch cannot have {size} bytes")
    if size > available:
        raise MalformedRecord(f"the batch has {size} bytes, only {available} are left")
    return size


def read_batch(data: bytes) -> KafkaRecordBatch:
    """Checks the bytes of one batch without decoding its records. Raises: MalformedRecord."""
    base, _, epoch, magic, crc, attributes, last, time_ms, _, _, _, _, count = _BATCH.unpack_from(data)
    if magic != _MAGIC or attributes & _COMPRESSION:
        raise MalformedRecord(f"magic {magic}, attributes {attributes:#x}: not a plain batch")
    if (actual := crc32c(memoryview(data)[_BEFORE_ATTRIBUTES:])) != crc:
        raise MalformedRecord(f"crc is {actual:#010x}, the header says {crc:#010x}")
    if count < 1 or last != count - 1:
        raise MalformedRecord(f"the batch has {count} records and {last + 1} offsets")
    return KafkaRecordBatch(
        Offset(base), Epoch(epoch), time_ms, count, bool(attributes & _CONTROL_BATCH), data
    )


def is_header(data: bytes) -> bool:
    """Whether the data begins like a batch of Kafka's metadata log."""
    return _HEADER_PATTERN.match(data) is not None


def find_batch(data: bytes) -> int | None:
    """The first position at which an intact batch begins."""
    for match in _HEADER_PATTERN.finditer(data):
        at = match.start()
        with contextlib.suppress(MalformedRecord):
            read_batch(data[at : at + batch_size(data[at : at + HEADER_BYTES], len(data) - at)])
            return at
    return None


def checked_snapshot(batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
    """Yields the batches of a Kafka snapshot, and checks that it is complete.

    Raises:
        CorruptBatch: the header, a batch or the footer is missing.
    """
    end, complete = 0, False
    for batch in batches:
        first = batch.records()[0] if batch.is_control else None
        if end == 0 and not isinstance(first, SnapshotHeaderRecord):
            raise CorruptBatch("the snapshot does not begin with a header")
        if batch.base_offset != end:
            raise CorruptBatch(f"the snapshot has offset {batch.base_offset} where {end} is next")
        end, complete = batch.end_offset, isinstance(first, SnapshotFooterRecord)
        yield batch
    if not complete:
        raise CorruptBatch("the snapshot does not end with a footer")
