"""Detects the format of a stored metadata snapshot, and converts it to format 1, batch by batch and without
building an image (pure).

Format 1 has plain records, as backups do. The input may have topics packed into blocks (formats 2 and
3, see `image.packed`), or wrapped Kafka batches.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, groupby, islice
from typing import cast

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch, uuid_from_bytes
from quorate.metadata.image.layout import FlatPartition
from quorate.metadata.image.loading import PackedReader, format_of
from quorate.metadata.image.packed import RECORDS_FORMAT, Block
from quorate.metadata.image.runs import Run, encode_run, read_kafka_entries
from quorate.metadata.image.writer import snapshot_runs
from quorate.metadata.records import AnyRecord, FeatureLevelRecord, SnapshotHeaderRecord, TopicRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.features import LOWEST_METADATA_VERSION, METADATA_VERSION
from quorate.raft.log.snapshot_format import SnapshotComposer


def stored_format(batches: Iterable[RecordBatch]) -> int:
    """The format of a snapshot. It reads the first two batches."""
    return next(map(format_of, islice(batches, 1, 2)), RECORDS_FORMAT)


def in_small_batches(batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
    """Converts a snapshot to format 1 in small batches.

    Unlike `in_format_1`, it also converts wrapped Kafka batches, which have up to 8 MiB.
    """
    rest = iter(batches)
    first = [*islice(rest, 2)]
    convert = unwrapped if any(batch.wraps_kafka_batch for batch in first) else in_format_1
    yield from convert(chain(first, rest))


def unwrapped(batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
    """Yields a complete snapshot in format 1, converting wrapped Kafka batches. Each yielded batch takes little
    time.

    Raises:
        MalformedRecord: a record cannot be read.
    """
    rest = iter(batches)
    header = next(rest)
    composer = _composer_for(header)
    yield composer.copy_header(header)
    records = chain.from_iterable(_read_lazily(batch) for batch in rest if not batch.is_control)
    yield from composer.data(encode_run(entry) if isinstance(entry, Run) else entry for entry in records)
    yield composer.footer()


def _read_lazily(batch: RecordBatch) -> Iterable[AnyRecord | Run]:
    if batch.kafka_entries_at is None:
        return batch.records()
    return read_kafka_entries(batch.data, batch.kafka_entries_at, range(batch.record_count))


def _composer_for(first: RecordBatch) -> SnapshotComposer:
    header = first.records()[0]
    if not isinstance(header, SnapshotHeaderRecord):
        raise MalformedRecord("the snapshot does not begin with a header")
    end = OffsetAndEpoch(Offset(header.end_offset), Epoch(first.epoch))
    return SnapshotComposer(end, wall_ms=first.append_time_ms)


def in_format_1(batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
    """The batches that a node writes for the same image in format 1. Other snapshots are returned as they are.

    Batches that end before the footer give the records so far, without a footer.

    Raises:
        MalformedRecord: a record or a block cannot be read.
    """
    rest = iter(batches)
    first = [*islice(rest, 2)]
    if stored_format(first) == RECORDS_FORMAT:
        yield from chain(first, rest)
        return
    composer = _composer_for(first[0])
    content = PackedContent(stored_format(first))
    yield composer.copy_header(first[0])
    records = content.read(chain(first[1:], rest))
    yield from composer.data(encode_run(entry) if isinstance(entry, Run) else entry for entry in records)
    if content.footer is not None:
        yield composer.footer()


class PackedContent:
    """The data of a snapshot in format 2 or 3, as the records of format 1."""

    def __init__(self, snapshot_format: int) -> None:
        self.footer: RecordBatch | None = None
        self._reader = PackedReader(snapshot_format)
        self.metadata_version = LOWEST_METADATA_VERSION
        """The snapshot's metadata.version. It precedes the first topic, and decides the Partition record version."""
        self._topic: str | None = None

    def read(self, batches: Iterable[RecordBatch]) -> Iterator[AnyRecord | Run]:
        """Yields the records of the batches that follow the header.

        Raises:
            MalformedRecord: a record or a block cannot be read.
        """
        for kind, group in groupby(self._records(batches), type):
            if kind is tuple:
                yield from snapshot_runs(cast(Iterator[FlatPartition], group), self.metadata_version)
            else:
                yield from cast(Iterator[AnyRecord], group)

    def records_and_blocks(self, batch: RecordBatch) -> Iterator[AnyRecord | Block]:
        """Yields the contents of the next batch after the header, leaving its topics packed in blocks.

        Raises:
            MalformedRecord: a record or a block cannot be read.
        """
        if batch.is_control:
            self._reader.finish()
            self.footer = batch
            return
        for entry in self._reader.read(batch):
            if isinstance(entry, FeatureLevelRecord) and entry.name == METADATA_VERSION:
                self.metadata_version = entry.feature_level
            yield entry

    def _records(self, batches: Iterable[RecordBatch]) -> Iterator[AnyRecord | FlatPartition]:
        for batch in batches:
            for entry in self.records_and_blocks(batch):
                yield from self._of_block(entry) if isinstance(entry, Block) else (entry,)

    def _of_block(self, block: Block) -> Iterator[TopicRecord | FlatPartition]:
        slot = 0
        for part in block.parts:
            if part.name != self._topic:
                self._topic = part.name
                yield TopicRecord(name=part.name, topic_id=uuid_from_bytes(part.key))
            yield from map(block.page.flat, range(slot, slot + part.size))
            slot += part.size
