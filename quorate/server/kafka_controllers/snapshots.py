"""Converts a snapshot that is being fetched from a Kafka controller, chunk by chunk, to Quorate's snapshot format
1, the format of plain records (pure).

The snapshot gets Quorate's header and footer. Its data batches are wrapped unchanged, like those of the log, and
are not decoded until the snapshot is loaded. So Kafka nodes get their own bytes back. And a node that cannot decode
a record keeps the snapshot and reports the record, instead of fetching the same snapshot forever.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.records import (
    AnyRecord,
    KRaftVersionRecord,
    SnapshotFooterRecord,
    SnapshotHeaderRecord,
    VotersRecord,
    kafka_format,
)
from quorate.metadata.records.batch import MAX_BATCH_BYTES, CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.raft.log.snapshot_format import BadSnapshot, SnapshotComposer

_MAX_KAFKA_BATCH_BYTES: Final = MAX_BATCH_BYTES * 3 // 2
"""The largest batch that is buffered. Kafka writes up to `MAX_BATCH_BYTES`."""


def choose_converter(snapshot_id: OffsetAndEpoch, first_chunk: bytes) -> SnapshotFromKafka | None:
    """Returns a converter if the snapshot is in Kafka's record format."""
    return SnapshotFromKafka(snapshot_id) if kafka_format.is_header(first_chunk) else None


def header_from_kafka(composer: SnapshotComposer, time_ms: int, records: Sequence[AnyRecord]) -> RecordBatch:
    """Returns the first batch of a snapshot, with the voters from these Kafka control records."""
    return composer.header(
        last_contained_log_timestamp=time_ms,
        kraft_version=next((record for record in records if isinstance(record, KRaftVersionRecord)), None),
        voters=next((record for record in records if isinstance(record, VotersRecord)), None),
    )


class SnapshotFromKafka:
    """Converts a Kafka snapshot chunk by chunk. Implements `fetched_snapshot.SnapshotConverter`."""

    def __init__(self, snapshot_id: OffsetAndEpoch) -> None:
        self._is_damaged = False
        self._id = snapshot_id
        self._buffer = bytearray()
        """The received bytes from the start of the incomplete batch."""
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
        except MalformedRecord, CorruptBatch, BadSnapshot:
            self._is_damaged = True
            self._buffer.clear()
            return b"\xff"  # an invalid batch, so the snapshot is rejected even if it has its footer
        return b"".join(converted)

    def _convert_buffer(self) -> Iterator[RecordBatch]:
        buffer = self._buffer
        while len(buffer) >= kafka_format.HEADER_BYTES and not self._has_footer:
            size = kafka_format.batch_size(bytes(buffer[: kafka_format.HEADER_BYTES]), _MAX_KAFKA_BATCH_BYTES)
            if size > len(buffer):
                return
            batch = kafka_format.read_batch(bytes(memoryview(buffer)[:size]))
            del buffer[:size]
            if batch.base_offset != self._next_offset:
                raise BadSnapshot(
                    f"a batch has offset {batch.base_offset}, but {self._next_offset} was expected"
                )
            self._next_offset = batch.end_offset
            yield self.convert_batch(batch)

    def convert_batch(self, batch: RecordBatch) -> RecordBatch:
        if self._composer is None:
            return self._header(batch)
        if batch.is_control:
            if not isinstance(batch.records()[0], SnapshotFooterRecord):
                raise BadSnapshot("a control batch inside is not the footer")
            self._has_footer = True
            return self._composer.footer()
        offset, epoch = self._composer.next_offset, self._id.epoch
        if (batch.base_offset, batch.epoch) != (offset, epoch):  # the new header may have fewer records
            moved = attrs.evolve(batch, base_offset=offset, epoch=epoch)
            batch = kafka_format.read_batch(
                kafka_format.seal_entries(moved, batch.record_count, bytes(batch.payload))
            )
        return self._composer.sealed_data(RecordBatch.wrap(batch))

    def _header(self, batch: RecordBatch) -> RecordBatch:
        records = batch.records() if batch.is_control else ()
        if not records or not isinstance(records[0], SnapshotHeaderRecord):
            raise BadSnapshot("it does not begin with a header")
        time_ms = records[0].last_contained_log_timestamp
        self._composer = SnapshotComposer(self._id, wall_ms=time_ms)
        return header_from_kafka(self._composer, time_ms, records)
