"""The broker's metadata loader: makes images from committed batches and decides when to publish them.

Pure: batches in, at most one `Publication` out. `CommittedImage` replays the records, as in the controllers.
- The first publication waits until the broker has loaded the log up to the high watermark, with at least one data
  record. An older image would name leaders that were fenced long ago.
- A transaction becomes visible at its end, all at once; an aborted one only advances the offset.
- A snapshot replaces everything, an open transaction included; the changes are found by comparing the images.

The first publication has the changes from the empty image. A committed record that cannot be replayed ends the
process: the node's metadata would be incomplete for ever (Kafka's broker counts the error and continues).
"""

import enum
from collections.abc import Iterable, Iterator
from functools import cached_property

import attrs

from quorate.metadata.ids import NodeId, Offset
from quorate.metadata.image.changes import Changes, difference
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.committed import CommittedImage
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch


class Cause(enum.Enum):
    """What led to a publication."""

    FIRST = "the first image"
    LOG = "committed records"
    SNAPSHOT = "a snapshot"


@attrs.frozen(eq=False)
class Publication:
    """A new image for this broker's publishers, and the changes since the previous one."""

    before: MetadataImage
    image: MetadataImage
    cause: Cause
    deltas: tuple[MetadataDelta, ...] = ()
    """The deltas from `before` to `image`, in order; none unless the cause is `LOG`."""

    @cached_property
    def changes(self) -> Changes:
        """All changes. Unless there is exactly one delta, this compares the whole images: not for an event loop."""
        return self.deltas[0].changes() if len(self.deltas) == 1 else difference(self.before, self.image)

    @property
    def changed_brokers(self) -> dict[NodeId, BrokerRegistration | None]:
        """The current registrations of the brokers that the deltas changed; None for one that was unregistered."""
        return {id: self.image.cluster.broker(id) for delta in self.deltas for id in delta.changed_brokers}


class MetadataLoader:
    """Keeps the image at the end of the committed log."""

    def __init__(self) -> None:
        self._committed = CommittedImage()
        self._published: MetadataImage | None = None

    @property
    def image(self) -> MetadataImage:
        """The image of all loaded and visible records, published or not."""
        return self._committed.image

    @property
    def end(self) -> Offset:
        """The offset after the last loaded batch."""
        return self._committed.end

    @property
    def published(self) -> MetadataImage | None:
        """The last published image; None before the first."""
        return self._published

    @property
    def transaction_open(self) -> bool:
        """Whether a transaction is open. If so, the image is not a valid snapshot of the log's end."""
        return self._committed.transaction_open

    def load(self, image: MetadataImage, end: Offset) -> Publication | None:
        """Replaces everything by a snapshot that ends at `end`."""
        self._committed.load(image, end)
        # At startup the node's latest snapshot is loaded before the log after it: too early to publish.
        return None if self._published is None else self._publish(Cause.SNAPSHOT, ())

    def prepare(self, batch: RecordBatch) -> Iterator[None]:
        """See `CommittedImage.prepare`."""
        return self._committed.prepare(batch)

    def take(self, batches: Iterable[RecordBatch], high_watermark: Offset) -> Publication | None:
        """Loads the next committed batches; `high_watermark` is the latest known one.

        Raises:
            InvariantViolated: a committed record cannot be decoded or replayed.
        """
        steps = [*self._committed.take(batches)]
        if self._published is None:
            is_ready = self._committed.has_data and self.end >= high_watermark
            return self._publish(Cause.FIRST, ()) if is_ready else None
        deltas = tuple([delta for step in steps for delta in step.deltas])
        return self._publish(Cause.LOG, deltas) if steps else None

    def _publish(self, cause: Cause, deltas: tuple[MetadataDelta, ...]) -> Publication:
        before = self._published or MetadataImage.EMPTY
        self._published = self.image
        return Publication(before, self.image, cause, deltas)
