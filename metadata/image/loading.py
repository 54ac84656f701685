"""Reads a snapshot of either format, for controllers, brokers and offline tools (pure). `packed` has the formats."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.packed import FORMAT_BLOCK, BlockReader, TopicPart, TopicsBuilder
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.row_codec import packed_records
from quorate.metadata.image.topics import PartitionRows
from quorate.metadata.records import (
    AnyRecord,
    ClearElrRecord,
    OpaqueRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RemoveTopicRecord,
    SnapshotHeaderRecord,
    TopicRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord, array_head, encode_records

_OF_TOPICS: Final = (TopicRecord, PartitionRecord, PartitionChangeRecord, RemoveTopicRecord, ClearElrRecord)


def begins_packed(batch: RecordBatch) -> bool:
    """Whether this first data batch is that of a snapshot in format 2."""
    begin = array_head(batch.record_count) + encode_records([FORMAT_BLOCK])
    return not batch.is_control and batch.payload[: len(begin)] == begin


class PackedReader:
    """Reads the data batches of a snapshot in format 2, from the one that `begins_packed`."""

    def __init__(self) -> None:
        self.blocks = BlockReader()
        self._skipped = 1

    def read(self, batch: RecordBatch) -> Iterator[AnyRecord | TopicPart]:
        """The records and the topics of the next batch, in the order of format 1.

        Raises:
            MalformedRecord: a record or a block cannot be read.
        """
        records, self._skipped = batch.records()[self._skipped :], 0
        for record in records:
            if isinstance(record, OpaqueRecord):
                yield from self.blocks.read(record.data)
            elif isinstance(record, _OF_TOPICS):
                raise MalformedRecord(f"a snapshot in format 2 has no {type(record).__name__}")
            else:
                yield record

    def finish(self) -> None:
        """Raises: MalformedRecord: blocks are missing."""
        if not self.blocks.is_complete:
            raise MalformedRecord("the last block of the topics is missing")


class SnapshotLoad:
    """Loads one snapshot batch by batch, so that the caller can pause in between.

    Each batch is applied separately: applying one delta with two million partitions would take many seconds.
    """

    def __init__(self, snapshot_id: OffsetAndEpoch) -> None:
        self.record_count = 0
        """Of data records. Format 2 counts each topic and partition, as format 1 does."""
        self.has_mended_index = False
        """Whether release 0.2.0 stored a wrong index of replicas. The image has the right one."""
        self._id = snapshot_id
        self._image = MetadataImage.EMPTY
        self._append_time_ms = 0
        self._packed: PackedReader | None = None
        self._topics: TopicsBuilder | None = None

    def steps(self, batches: Iterable[RecordBatch]) -> Iterator[None]:
        """Replays one batch per step.

        Raises:
            InvariantViolated: a record that cannot be decoded or replayed.
        """
        try:
            for batch in batches:
                self._take(batch)
                yield
            if self._packed is not None:
                self._packed.finish()
        except (MalformedRecord, ReplayError) as problem:
            raise InvariantViolated(
                f"snapshot {self._id} cannot be replayed: {problem}. A newer release wrote it, or it is "
                "damaged. Start the release that wrote it"
            ) from problem

    def image(self) -> MetadataImage:
        """The image at the snapshot's end."""
        return attrs.evolve(self._image, provenance=self._provenance())

    def _provenance(self) -> Provenance:
        return Provenance(
            offset=self._id.offset - 1, epoch=self._id.epoch, append_time_ms=self._append_time_ms
        )

    def _take(self, batch: RecordBatch) -> None:
        if batch.is_control:
            if isinstance(header := batch.records()[0], SnapshotHeaderRecord):
                self._append_time_ms = header.last_contained_log_timestamp
            return
        if self._packed is None and not self.record_count and begins_packed(batch):
            self._packed = PackedReader()
            self._topics = TopicsBuilder(self._packed.blocks)
        if self._packed is None:
            self._replay(packed_records(batch), batch)
            self.record_count += batch.record_count
        else:
            self._take_packed(self._packed, batch)

    def _take_packed(self, reader: PackedReader, batch: RecordBatch) -> None:
        records: list[AnyRecord] = []
        for one in reader.read(batch):
            if not isinstance(one, TopicPart):
                records.append(one)
            elif self._topics is not None:
                self._topics.add(one)
                self.record_count += one.partition_count + one.is_last
        if reader.blocks.is_complete and self._topics is not None:
            topics, self.has_mended_index = self._topics.finish(), self._topics.has_mended_index
            self._image, self._topics = attrs.evolve(self._image, topics=topics), None
        if records:
            self._replay(records, batch)
            self.record_count += len(records)

    def _replay(self, records: Sequence[AnyRecord | PartitionRows], batch: RecordBatch) -> None:
        delta = MetadataDelta(self._image)
        delta.replay_all(records, batch.base_offset)
        self._image = delta.apply(self._provenance())
