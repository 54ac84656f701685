"""What the state machines of controllers and brokers share: their state is a metadata image (pure)."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.writer import snapshot_records
from quorate.metadata.raft.state_machine import SnapshotSource, StateMachine
from quorate.metadata.records.batch import RecordBatch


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
        return None if image is None else snapshot_source_of(image)


def snapshot_source_of(image: MetadataImage) -> SnapshotSource | None:
    """None for the empty image."""
    at = image.provenance
    if at.offset < 0:
        return None
    end = OffsetAndEpoch(Offset(at.offset + 1), Epoch(at.epoch))
    return SnapshotSource(end, at.append_time_ms, snapshot_records(image))
