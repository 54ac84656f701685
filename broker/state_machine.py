"""The state machine of a broker's Raft node: makes images from the log and publishes them (shell).

A broker is an observer: it never becomes leader and never appends.
"""

from collections.abc import Callable, Iterator, Sequence

from quorate.broker.loader import MetadataLoader, Publication
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.server.image_machine import ImageMachine


class BrokerMachine(ImageMachine):
    """Passes committed batches and snapshots to a `MetadataLoader`, and each image that it releases to `publish`."""

    def __init__(
        self, *, publish: Callable[[Publication], None], leader_changed: Callable[[LeaderAndEpoch], None]
    ) -> None:
        self.loader = MetadataLoader()
        self._publish = publish
        self._leader_changed = leader_changed

    @property
    def image(self) -> MetadataImage:
        """The last published image; the empty image before the first."""
        return self.loader.published or MetadataImage.EMPTY

    def prepare(self, batch: RecordBatch) -> Iterator[None]:
        return self.loader.prepare(batch)

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        self._publish_if_any(self.loader.take(batches, high_watermark))

    def load_image(self, end: OffsetAndEpoch, image: MetadataImage) -> None:
        self._publish_if_any(self.loader.load(image, end.offset))

    def on_snapshot_current(self) -> None:
        self._publish_if_any(self.loader.take((), high_watermark=self.loader.end))

    def on_leader_change(self, leader: LeaderAndEpoch) -> None:
        self._leader_changed(leader)

    def on_active(self, epoch: Epoch, next_offset: Offset) -> None:
        raise InvariantViolated(f"a broker was made the leader of epoch {epoch}")

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        return ()

    def next_deadline(self) -> int | None:
        return None

    def complete_image(self) -> MetadataImage | None:
        return None if self.loader.transaction_open else self.loader.image

    def _publish_if_any(self, publication: Publication | None) -> None:
        if publication is not None:
            self._publish(publication)
