"""Defines the base class of the controller's and the broker's Raft state machines (pure).

It loads a snapshot into a metadata image, and provides the image's records for a new snapshot.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from typing import Final

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.packed import PACKED_FORMAT
from quorate.metadata.image.writer import packed_snapshot_records
from quorate.metadata.records import FeatureRange
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.features import (
    SNAPSHOT_FORMAT,
)
from quorate.raft.state_machine import SnapshotSource, StateMachine

SNAPSHOT_FORMATS: Final = FeatureRange(
    name=SNAPSHOT_FORMAT, min_supported_version=0, max_supported_version=PACKED_FORMAT
)
"""Controllers and brokers add this to the features of their registration. It tells a Quorate controller from a Kafka
controller."""


class ImageMachine(StateMachine, ABC):
    """A `StateMachine` that loads and writes its snapshots as images."""

    @abstractmethod
    def load_image(self, end: OffsetAndEpoch, image: MetadataImage) -> None:
        """Replaces the whole state by a committed image that ends there."""

    @abstractmethod
    def complete_image(self) -> MetadataImage | None:
        """The image of all applied records; None inside a transaction."""

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        load = SnapshotLoad(snapshot_id)
        yield from load.steps(batches)
        self.load_image(snapshot_id, load.image())

    def snapshot_source(self) -> SnapshotSource | None:
        image = self.complete_image()
        if image is None or image.offset < 0:
            return None
        provenance = image.provenance
        end = OffsetAndEpoch(Offset(provenance.offset + 1), Epoch(provenance.epoch))
        return SnapshotSource(end, provenance.append_time_ms, packed_snapshot_records(image))
