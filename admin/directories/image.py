"""Builds an image from batches: an optional snapshot and the log after it, as every node does."""

from collections.abc import Iterable

import attrs

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.transactions import TransactionGate
from quorate.metadata.records.batch import RecordBatch


@attrs.frozen
class LoadedSnapshot:
    """A complete, checked snapshot."""

    id: OffsetAndEpoch
    batches: tuple[RecordBatch, ...]


class ImageBuilder:
    """Replays a snapshot and then batches, in the order of the log; `image` is the result."""

    def __init__(self) -> None:
        self._start_from(MetadataImage.EMPTY)

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> None:
        """Starts again from a snapshot.

        Raises:
            InvariantViolated: an unreadable or inconsistent record.
        """
        load = SnapshotLoad(snapshot_id)
        for _ in load.steps(batches):
            pass
        self._start_from(load.image())

    def add(self, batch: RecordBatch) -> None:
        """Replays one more batch of the log.

        Raises:
            ReplayError: an inconsistent record.
            MalformedRecord: unreadable records.
        """
        last = batch.end_offset - 1
        if not batch.is_control:
            release = self._gate.offer(batch.base_offset, batch.records())
            if release is None:
                return
            last = release.last_offset
            for offset, record in release.records:
                self._delta.replay(record, offset)
        elif self._gate.is_open:
            return
        self._provenance = Provenance(offset=last, epoch=batch.epoch, append_time_ms=batch.append_time_ms)

    @property
    def transaction_open(self) -> bool:
        """A transaction is still open: its records are not in `image`."""
        return self._gate.is_open

    def image(self) -> MetadataImage:
        """The image of all replayed records, without those of an open transaction."""
        return self._delta.apply(self._provenance)

    def _start_from(self, image: MetadataImage) -> None:
        self._delta = MetadataDelta(image)
        self._gate = TransactionGate()
        self._provenance = image.provenance
