"""Loads a snapshot's batches into an image, for controllers, brokers and offline tools (pure)."""

from collections.abc import Iterable, Iterator

import attrs

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.row_codec import packed_records
from quorate.metadata.records import SnapshotHeaderRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord


class SnapshotLoad:
    """Loads one snapshot batch by batch, so that the caller can pause in between.

    Each batch is applied separately: applying one delta with two million partitions would take many seconds.
    """

    def __init__(self, snapshot_id: OffsetAndEpoch) -> None:
        self._id = snapshot_id
        self._image = MetadataImage.EMPTY
        self._append_time_ms = 0

    def steps(self, batches: Iterable[RecordBatch]) -> Iterator[None]:
        """Replays one batch per step.

        Raises:
            InvariantViolated: a record that cannot be decoded or replayed.
        """
        for batch in batches:
            try:
                self._take(batch)
            except (MalformedRecord, ReplayError) as problem:
                raise InvariantViolated(
                    f"snapshot {self._id} cannot be replayed: {problem}. A newer release wrote it, or it is "
                    "damaged. Start the release that wrote it"
                ) from problem
            yield

    def image(self) -> MetadataImage:
        """The image at the snapshot's end."""
        return attrs.evolve(self._image, provenance=self._provenance())

    def _provenance(self) -> Provenance:
        return Provenance(
            offset=self._id.offset - 1, epoch=self._id.epoch, append_time_ms=self._append_time_ms
        )

    def _take(self, batch: RecordBatch) -> None:
        records = packed_records(batch)
        if not batch.is_control:
            delta = MetadataDelta(self._image)
            delta.replay_all(records, batch.base_offset)
            self._image = delta.apply(self._provenance())
        elif isinstance(records[0], SnapshotHeaderRecord):
            self._append_time_ms = records[0].last_contained_log_timestamp
