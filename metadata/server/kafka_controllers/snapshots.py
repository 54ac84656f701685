"""Converts a snapshot of Apache Kafka into format 1 while its chunks arrive (pure).

A batch with a record that this release cannot decode is stored as it is. The node then has the snapshot and reports the
record, where it would otherwise fetch the same snapshot for ever.

The work for a chunk depends on its own size, and not on that of the batch that it ends. The replica fetches nothing
meanwhile, and decoding 8 MiB of ACLs at once would outlast its fetch timeout, at every attempt.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.runs import Run, encode_run, read_kafka_entries
from quorate.metadata.raft.log.snapshot_format import BadSnapshot, SnapshotComposer
from quorate.metadata.records import (
    AnyRecord,
    KRaftVersionRecord,
    SnapshotFooterRecord,
    SnapshotHeaderRecord,
    VotersRecord,
    kafka_format,
)
from quorate.metadata.records.batch import MAX_BATCH_BYTES, CorruptBatch, RecordBatch
from quorate.metadata.records.batching import SNAPSHOT_BATCH, cut_into_batches
from quorate.metadata.records.codec import EncodedRecords, MalformedRecord
from quorate.metadata.records.kafka_records import count_whole_entries

_MAX_KAFKA_BATCH_BYTES: Final = MAX_BATCH_BYTES * 3 // 2
"""No more is buffered. Kafka writes up to `MAX_BATCH_BYTES`. A record grows by at most half when it is converted, so
even one of this size fits a stored batch."""


def choose_converter(snapshot_id: OffsetAndEpoch, first_chunk: bytes) -> "SnapshotFromKafka | None":
    """Returns a converter if the snapshot is in Kafka's form."""
    return SnapshotFromKafka(snapshot_id) if kafka_format.is_header(first_chunk) else None


def header_from_kafka(composer: SnapshotComposer, time_ms: int, records: Sequence[AnyRecord]) -> RecordBatch:
    """Returns the first batch of a snapshot, with the voters of these control records of Kafka's."""
    return composer.header(
        last_contained_log_timestamp=time_ms,
        kraft_version=next((one for one in records if isinstance(one, KRaftVersionRecord)), None),
        voters=next((one for one in records if isinstance(one, VotersRecord)), None),
    )


class _ArrivingRecords:
    """Converts the entries of one data batch as they arrive. The result counts only once the batch's CRC is checked."""

    def __init__(self) -> None:
        self.count = 0
        self.position = kafka_format.HEADER_BYTES
        """The position of the next entry in the batch."""
        self.parts: list[EncodedRecords] = []
        self.is_readable = True

    def read(self, arrived: bytes) -> None:
        """Takes the batch's bytes from `position` on, and converts the entries that are complete."""
        try:
            count, end = count_whole_entries(arrived)
            records = read_kafka_entries(arrived[:end], 0, range(self.count, self.count + count))
            encoded = (encode_run(record) if isinstance(record, Run) else record for record in records)
            self.parts += cut_into_batches(encoded, SNAPSHOT_BATCH)
        except MalformedRecord:
            self.is_readable = False
            self.parts.clear()
            return
        self.count += count
        self.position += end

    def are_all_of(self, batch: RecordBatch) -> bool:
        return self.is_readable and (self.count, self.position) == (batch.record_count, len(batch.data))


class SnapshotFromKafka:
    """Implements `fetched_snapshot.SnapshotConverter`."""

    def __init__(self, snapshot_id: OffsetAndEpoch) -> None:
        self._is_damaged = False
        self._id = snapshot_id
        self._buffer = bytearray()
        """It begins with the batch that is arriving."""
        self._records = _ArrivingRecords()
        self._next_offset = 0
        self._composer: SnapshotComposer | None = None
        self._has_footer = False

    def convert(self, chunk: bytes) -> bytes:
        """Returns the stored form of the batches that this chunk completes."""
        if self._is_damaged:
            return b""
        self._buffer += chunk
        try:
            converted = [batch.data for batch in self._convert_buffer()]
            if self._has_footer and self._buffer:
                raise BadSnapshot("there is data after the footer")
        except (MalformedRecord, CorruptBatch, BadSnapshot):
            self._is_damaged = True
            self._buffer.clear()
            self._records = _ArrivingRecords()
            return b"\xff"  # no batch begins so, and thus even a snapshot that has its footer is rejected
        return b"".join(converted)

    def _convert_buffer(self) -> Iterator[RecordBatch]:
        buffer = self._buffer
        while len(buffer) >= kafka_format.HEADER_BYTES and not self._has_footer:
            size = kafka_format.batch_size(bytes(buffer[: kafka_format.HEADER_BYTES]), _MAX_KAFKA_BATCH_BYTES)
            if self._records.is_readable:  # a control batch is not, from its first entry on
                self._records.read(bytes(buffer[self._records.position : size]))
            if size > len(buffer):
                return
            batch = kafka_format.read_batch(bytes(buffer[:size]))
            del buffer[:size]
            if batch.base_offset != self._next_offset:
                raise BadSnapshot(
                    f"a batch has offset {batch.base_offset}, but {self._next_offset} was expected"
                )
            self._next_offset = batch.end_offset
            yield from self._convert(batch)
            self._records = _ArrivingRecords()

    def _convert(self, batch: RecordBatch) -> Iterable[RecordBatch]:
        if self._composer is None:
            return [self._header(batch)]
        if batch.is_control:
            if not isinstance(batch.records()[0], SnapshotFooterRecord):
                raise BadSnapshot("a control batch inside is not the footer")
            self._has_footer = True
            return [self._composer.footer()]
        if self._records.are_all_of(batch):
            return self._composer.data(self._records.parts)
        return [self._composer.sealed_data(RecordBatch.wrap(batch))]

    def _header(self, batch: RecordBatch) -> RecordBatch:
        records = batch.records() if batch.is_control else ()
        if not records or not isinstance(records[0], SnapshotHeaderRecord):
            raise BadSnapshot("it does not begin with a header")
        time_ms = records[0].last_contained_log_timestamp
        self._composer = SnapshotComposer(self._id, wall_ms=time_ms)
        return header_from_kafka(self._composer, time_ms, records)
