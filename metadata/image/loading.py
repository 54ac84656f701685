"""Loads a snapshot into a metadata image in short steps, for controllers, brokers and offline tools (pure).

It detects the snapshot's format: plain records, Kafka's batches, or the compact formats of `packed` and `chunks`.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

import attrs

from quorate.metadata.errors import CannotReplay
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.chunks import CHUNKS_FORMAT, ChunkReader
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.packed import (
    PACKED_FORMAT,
    RECORDS_FORMAT,
    Block,
    BlockReader,
    TopicsBuilder,
    format_block,
)
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import Run, records_and_runs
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

if TYPE_CHECKING:
    from quorate.metadata.image.kafka_pages import PageReader, Stretch

type Rewrite = Callable[[Sequence[AnyRecord | Run]], Sequence[AnyRecord | Run]]

_TOPIC_RECORDS: Final = (
    TopicRecord,
    PartitionRecord,
    PartitionChangeRecord,
    RemoveTopicRecord,
    ClearElrRecord,
)


def format_of(batch: RecordBatch) -> int:
    """Returns the format of the snapshot that has this first data batch."""
    for number in CHUNKS_FORMAT, PACKED_FORMAT:
        begin = array_head(batch.record_count) + encode_records([format_block(number)])
        if not batch.is_control and batch.payload[: len(begin)] == begin:
            return number
    return RECORDS_FORMAT


class PackedReader:
    """Reads the data batches of a snapshot in format 2 or 3."""

    def __init__(self, snapshot_format: int) -> None:
        self.blocks = ChunkReader() if snapshot_format == CHUNKS_FORMAT else BlockReader()
        self._is_first_batch = True

    def read(self, batch: RecordBatch) -> Iterator[AnyRecord | Block]:
        """Yields the records and the topics of the next batch, in the order of format 1.

        Raises:
            MalformedRecord: a record or a block cannot be read.
        """
        records = batch.records()
        if self._is_first_batch:
            self._is_first_batch = False
            records = records[1:]  # the first block only names the format
        for record in records:
            if isinstance(record, OpaqueRecord):
                yield from self.blocks.read(record.data)
            elif isinstance(record, _TOPIC_RECORDS):
                raise MalformedRecord(f"a snapshot with blocks has no {type(record).__name__}")
            else:
                yield record

    def finish(self) -> None:
        """Checks that the snapshot may end here.

        Raises:
            MalformedRecord: blocks are missing.
        """
        if not self.blocks.is_complete:
            raise MalformedRecord("the last block of the topics is missing")


class SnapshotLoad:
    """Loads one snapshot batch by batch, so that the caller can pause in between.

    Each batch is applied separately: applying one delta with two million partitions would take many seconds.
    """

    def __init__(self, snapshot_id: OffsetAndEpoch, rewrite: Rewrite | None = None) -> None:
        """Starts a load. `rewrite` may replace records before replay, but topics and partitions may bypass it."""
        self._rewrite = rewrite
        self.record_count = 0
        """The number of data records so far. Each topic and partition counts, in every format."""
        self._id = snapshot_id
        self._image = MetadataImage.EMPTY
        self._append_time_ms = 0
        self._packed: PackedReader | None = None
        """The block reader, or None for a snapshot in format 1."""
        self._topics: TopicsBuilder | None = None
        """The builder of the topics image, which exists from the first block to the last."""
        self._kafka_page_reader: PageReader | None = None

    def steps(self, batches: Iterable[RecordBatch]) -> Iterator[None]:
        """Replays one batch per step. A batch written by Kafka has up to 8 MiB, and takes many steps.

        Raises:
            CannotReplay: a record that cannot be decoded or replayed.
        """
        try:
            for batch in batches:
                position = batch.kafka_entries_at
                if position is None or batch.is_control or self._packed is not None:
                    self._load_batch(batch)
                    yield
                else:
                    yield  # reading and hashing such a batch is a step of its own
                    yield from self._load_kafka_batch(batch, position)
            if self._packed is not None:
                self._packed.finish()
        except (MalformedRecord, ReplayError) as problem:
            raise CannotReplay(
                f"snapshot {self._id} cannot be replayed",
                why=f"{problem}. A newer release wrote it, or it is damaged",
                remedy="Start the release that wrote it",
            ) from problem

    def image(self) -> MetadataImage:
        """Returns the image at the snapshot's end."""
        cluster = attrs.evolve(self._image.cluster, may_have_had_brokers=self._id.offset > 0)
        return attrs.evolve(self._image, cluster=cluster, provenance=self._provenance())

    def _provenance(self) -> Provenance:
        return Provenance(
            offset=self._id.offset - 1, epoch=self._id.epoch, append_time_ms=self._append_time_ms
        )

    def _load_batch(self, batch: RecordBatch) -> None:
        if batch.is_control:
            control = batch.records()[0]
            if isinstance(control, SnapshotHeaderRecord):
                self._append_time_ms = control.last_contained_log_timestamp
            return
        is_first_data_batch = self._packed is None and self.record_count == 0
        if is_first_data_batch:
            snapshot_format = format_of(batch)
            if snapshot_format != RECORDS_FORMAT:
                self._packed = PackedReader(snapshot_format)
                self._topics = TopicsBuilder()
        if self._packed is None:
            self._replay(records_and_runs(batch), batch.base_offset)
            self.record_count += batch.record_count
        else:
            self._load_packed_batch(self._packed, batch)

    def _load_kafka_batch(self, batch: RecordBatch, position: int) -> Iterator[None]:
        """Replays a batch in Kafka's record format in steps, using the fast path of `kafka_pages` where it applies."""
        # These imports are slow, and most processes never need them.
        from quorate.metadata.image.kafka_pages import PageReader, read_one_by_one
        from quorate.metadata.records.kafka_records import check_end

        self._kafka_page_reader = reader = self._kafka_page_reader or PageReader()
        index = 0
        try:
            while index < batch.record_count:
                stretch = reader.read(batch.data, position, range(index, batch.record_count))
                stop = stretch.indexes.stop
                if self._try_stretch(stretch):
                    index, position = stop, stretch.end
                yield
                while index < stop:
                    records, position = read_one_by_one(batch.data, position, range(index, stop))
                    self._replay(records, batch.base_offset + index)
                    index += len(records)
                    yield
            check_end(batch.data, position)
        except MalformedRecord as error:
            raise MalformedRecord(f"the batch at offset {batch.base_offset}: {error}") from error
        self.record_count += batch.record_count

    def _try_stretch(self, stretch: Stretch) -> bool:
        """Replays a whole stretch, or returns False without a change if its records need the general decoder.

        That is the case if their order matters, or if one of them is invalid.
        """
        if stretch.page is None or any(isinstance(record, _TOPIC_RECORDS) for record in stretch.others):
            return False
        topics = self._image.topics.extended(stretch.page, stretch.continued, stretch.topics)
        if topics is None:
            return False
        try:
            self._replay(stretch.others, None)
        except ReplayError:
            return False
        self._image = attrs.evolve(self._image, topics=topics)
        return True

    def _load_packed_batch(self, reader: PackedReader, batch: RecordBatch) -> None:
        records: list[AnyRecord] = []
        for item in reader.read(batch):
            if not isinstance(item, Block):
                records.append(item)
            elif self._topics is not None:
                self._topics.add(item)
        if reader.blocks.is_complete and self._topics is not None:
            topics = self._topics.finish()
            self.record_count += topics.topic_count + topics.partition_count
            self._image = attrs.evolve(self._image, topics=topics)
            self._topics = None
        if records:
            self._replay(records, batch.base_offset)
            self.record_count += len(records)

    def _replay(self, records: Sequence[AnyRecord | Run], offset: int | None) -> None:
        if self._rewrite is not None:
            records = self._rewrite(records)
        delta = MetadataDelta(self._image)
        delta.replay_all(records, offset)
        self._image = delta.apply(self._provenance())
