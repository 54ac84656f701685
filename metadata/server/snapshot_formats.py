"""Converts a snapshot in format 2 to format 1, batch by batch and without an image (pure; see `image.packed`)."""

from collections.abc import Iterable, Iterator
from itertools import chain, islice

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.loading import PackedReader, begins_packed
from quorate.metadata.image.packed import TopicPart
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.image.writer import encoded_partitions
from quorate.metadata.raft.log.snapshot_format import SnapshotComposer
from quorate.metadata.records import AnyRecord, FeatureLevelRecord, SnapshotHeaderRecord, TopicRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import EncodedRecords, MalformedRecord
from quorate.metadata.records.features import LOWEST_METADATA_VERSION, METADATA_VERSION


def is_packed(batches: Iterable[RecordBatch]) -> bool:
    """Whether a snapshot has format 2. It reads the first two batches."""
    return any(map(begins_packed, islice(batches, 1, 2)))


def in_format_1(batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
    """The batches that a node writes for the same image in format 1. Other snapshots are returned as they are.

    Batches that end before the footer give the records so far, without a footer.

    Raises:
        MalformedRecord: a record or a block cannot be read.
    """
    rest = iter(batches)
    first = [*islice(rest, 2)]
    if not is_packed(first):
        yield from chain(first, rest)
        return
    header = first[0].records()[0]
    if not isinstance(header, SnapshotHeaderRecord):
        raise MalformedRecord("the snapshot does not begin with a header")
    end = OffsetAndEpoch(Offset(header.end_offset), Epoch(first[0].epoch))
    composer, content = SnapshotComposer(end, wall_ms=first[0].append_time_ms), PackedContent()
    yield composer.same_header(first[0])
    yield from composer.data(_as_records(content, chain(first[1:], rest)))
    if content.footer is not None:
        yield composer.footer()


class PackedContent:
    """The data of a snapshot in format 2, in the order of format 1."""

    def __init__(self) -> None:
        self.metadata_version = LOWEST_METADATA_VERSION
        """It decides the version of Partition records, and is known before the first topic."""
        self.footer: RecordBatch | None = None

    def read(self, batches: Iterable[RecordBatch]) -> Iterator[AnyRecord | TopicPart]:
        """Takes the batches after the header. Each topic begins with its record.

        Raises:
            MalformedRecord: a record or a block cannot be read.
        """
        reader = PackedReader()
        for batch in batches:
            if batch.is_control:
                reader.finish()
                self.footer = batch
                continue
            for one in reader.read(batch):
                if isinstance(one, FeatureLevelRecord) and one.name == METADATA_VERSION:
                    self.metadata_version = one.feature_level
                elif isinstance(one, TopicPart) and one.first_place == 0:
                    yield TopicRecord(name=one.name, topic_id=one.id)
                yield one


def _as_records(
    content: PackedContent, batches: Iterable[RecordBatch]
) -> Iterator[AnyRecord | EncodedRecords]:
    for one in content.read(batches):
        if isinstance(one, TopicPart):
            part = TopicImage(one.name, one.id, one.partition_count, tuple(one.chunks))
            yield from encoded_partitions(part, one.first_place, content.metadata_version)
        else:
            yield one
