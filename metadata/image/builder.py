"""Builds a metadata image by replaying an optional snapshot and the log batches after it, as a node does."""

from collections.abc import Iterable, Sequence

from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.image.committed import Batch, CommittedImage
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.runs import Run
from quorate.metadata.records import AnyRecord
from quorate.metadata.records.batch import RecordBatch


class ImageBuilder:
    """Replays a snapshot and then batches, in the order of the log; `image` is the result."""

    def __init__(self, start: MetadataImage = MetadataImage.EMPTY) -> None:
        self._committed = CommittedImage()
        self._committed.load(start, Offset(start.offset + 1))

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> SnapshotLoad:
        """Replaces the image by that of a snapshot, and returns the completed `SnapshotLoad`.

        Raises:
            InvariantViolated: an unreadable or inconsistent record.
        """
        load = SnapshotLoad(snapshot_id)
        for _ in load.steps(batches):
            pass
        self._committed.load(load.image(), snapshot_id.offset)
        return load

    def add(self, batch: RecordBatch) -> None:
        """Replays one more batch of the log.

        Raises:
            ReplayError: an inconsistent record.
            MalformedRecord: unreadable records.
        """
        self.add_records(batch, () if batch.is_control else batch.records())

    def add_records(self, batch: Batch, records: Sequence[AnyRecord | Run]) -> None:
        """Replays an already decoded batch in Quorate's or Kafka's record format."""
        for _ in self._committed.replay(batch, records):
            pass

    @property
    def transaction_open(self) -> bool:
        """Whether a transaction is still open. Its records are not yet part of `image`."""
        return self._committed.transaction_open

    def image(self) -> MetadataImage:
        """The image of all replayed records, without those of an open transaction."""
        for _ in self._committed.flush():
            pass
        return self._committed.image
