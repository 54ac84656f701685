"""Converts a snapshot in format 2 or 3 to format 1, batch by batch and without an image (pure; see `image.packed`)."""

from collections.abc import Iterable, Iterator
from itertools import chain, groupby, islice
from typing import cast

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch, uuid_from_bytes
from quorate.metadata.image.layout import FlatPartition
from quorate.metadata.image.loading import PackedReader, format_of
from quorate.metadata.image.packed import RECORDS_FORMAT, Block
from quorate.metadata.image.runs import Run, encode_run
from quorate.metadata.image.writer import snapshot_runs
from quorate.metadata.raft.log.snapshot_format import SnapshotComposer
from quorate.metadata.records import AnyRecord, FeatureLevelRecord, SnapshotHeaderRecord, TopicRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.features import LOWEST_METADATA_VERSION, METADATA_VERSION


def stored_format(batches: Iterable[RecordBatch]) -> int:
    """The format of a snapshot. It reads the first two batches."""
    return next(map(format_of, islice(batches, 1, 2)), RECORDS_FORMAT)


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
    header = first[0].records()[0]
    if not isinstance(header, SnapshotHeaderRecord):
        raise MalformedRecord("the snapshot does not begin with a header")
    end = OffsetAndEpoch(Offset(header.end_offset), Epoch(first[0].epoch))
    composer, content = (
        SnapshotComposer(end, wall_ms=first[0].append_time_ms),
        PackedContent(stored_format(first)),
    )
    yield composer.same_header(first[0])
    records = content.read(chain(first[1:], rest))
    yield from composer.data(encode_run(one) if isinstance(one, Run) else one for one in records)
    if content.footer is not None:
        yield composer.footer()


class PackedContent:
    """The data of a snapshot in format 2 or 3, as the records of format 1."""

    def __init__(self, snapshot_format: int) -> None:
        self.footer: RecordBatch | None = None
        self._reader = PackedReader(snapshot_format)
        self.metadata_version = LOWEST_METADATA_VERSION
        """It decides the version of Partition records, and is known before the first topic."""
        self._topic: str | None = None

    def read(self, batches: Iterable[RecordBatch]) -> Iterator[AnyRecord | Run]:
        """Takes the batches after the header.

        Raises:
            MalformedRecord: a record or a block cannot be read.
        """
        for kind, group in groupby(self._records(batches), type):
            if kind is tuple:
                yield from snapshot_runs(cast(Iterator[FlatPartition], group), self.metadata_version)
            else:
                yield from cast(Iterator[AnyRecord], group)

    def records_and_blocks(self, batch: RecordBatch) -> Iterator[AnyRecord | Block]:
        """Takes the next batch after the header, and leaves its topics in blocks.

        Raises:
            MalformedRecord: a record or a block cannot be read.
        """
        if batch.is_control:
            self._reader.finish()
            self.footer = batch
            return
        for one in self._reader.read(batch):
            if isinstance(one, FeatureLevelRecord) and one.name == METADATA_VERSION:
                self.metadata_version = one.feature_level
            yield one

    def _records(self, batches: Iterable[RecordBatch]) -> Iterator[AnyRecord | FlatPartition]:
        for batch in batches:
            for one in self.records_and_blocks(batch):
                yield from self._of_block(one) if isinstance(one, Block) else (one,)

    def _of_block(self, block: Block) -> Iterator[TopicRecord | FlatPartition]:
        at = 0
        for part in block.parts:
            if part.name != self._topic:
                self._topic = part.name
                yield TopicRecord(name=part.name, topic_id=uuid_from_bytes(part.key))
            yield from map(block.page.flat, range(at, at + part.size))
            at += part.size
