"""The image of the committed records, on controllers and brokers.

Standbys and brokers replay committed batches. The active controller has replayed its own batches before it appended
them, so it takes their images. All produce publications, one for each own batch or run of replayed batches.
"""

from collections.abc import Callable, Iterable, Iterator

import attrs

from quorate.metadata.errors import InvariantViolated, check
from quorate.metadata.ids import Offset
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.row_codec import packed_records
from quorate.metadata.image.topics import PartitionRows
from quorate.metadata.records import AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord


@attrs.frozen
class Publication:
    """The next committed image, and the deltas since the previous one, in order."""

    image: MetadataImage
    deltas: tuple[MetadataDelta, ...]


@attrs.frozen
class PendingBatch:
    """A sealed batch that waits for its commit."""

    batch: RecordBatch
    image: MetadataImage
    deltas: tuple[MetadataDelta, ...]
    """The changes from the previous batch's image to `image`, in order."""
    transactional: bool = False


@attrs.define
class _Transaction:
    """An open transaction. Its records are replayed as they arrive and become visible at its end: to replay a copy of a
    whole cluster at once would block the event loop for longer than an election timeout."""

    began_at: int
    image: MetadataImage
    """The image with the transaction's records so far."""
    deltas: list[MetadataDelta] = attrs.Factory(list)


class CommittedImage:
    """The image up to the last visible committed record; those of an open transaction are not visible."""

    def __init__(self) -> None:
        self.image = MetadataImage.EMPTY
        self.end = Offset(0)
        """The offset after the last loaded batch."""
        self.has_data = False
        """Whether a snapshot or a replayed data record is visible."""
        self._transaction: _Transaction | None = None
        self._delta: MetadataDelta | None = None
        self._reached: tuple[RecordBatch, int] | None = None
        """The last visible offset that is not in the image yet, and its batch."""

    @property
    def transaction_open(self) -> bool:
        return self._transaction is not None

    def load(self, image: MetadataImage, end: Offset) -> None:
        """Replaces everything by a snapshot."""
        self.image = image
        self.end = end
        self.has_data = True
        self._transaction = None

    def take(
        self,
        batches: Iterable[RecordBatch],
        own_link: Callable[[RecordBatch], PendingBatch | None] = lambda _: None,
    ) -> Iterator[Publication]:
        """Loads the next committed batches.

        Raises:
            InvariantViolated: a committed record cannot be decoded or replayed. The process must end.
        """
        for batch in batches:
            check(
                batch.base_offset == self.end,
                f"a batch at {batch.base_offset} is committed after one that ends at {self.end}",
            )
            self.end = batch.end_offset
            link = own_link(batch)
            if link is not None and not link.transactional:
                yield from self._take_own(link)
            elif batch.is_control:
                if self._transaction is None:
                    self._reached = batch, batch.end_offset - 1
            else:
                yield from self._replay(batch)
        yield from self._flush()

    def _take_own(self, link: PendingBatch) -> Iterator[Publication]:
        """Takes the image of a batch that was replayed before it was appended."""
        if self._transaction is None:
            yield from self._flush()
            self.image = link.image
            yield Publication(link.image, link.deltas)
        else:
            self._transaction.image = link.image
            self._transaction.deltas += link.deltas

    def _replay(self, batch: RecordBatch) -> Iterator[Publication]:
        try:
            delta: MetadataDelta | None = None
            end: int = batch.base_offset
            for record in packed_records(batch):
                offset, end = end, end + (len(record.rows) if type(record) is PartitionRows else 1)
                match record:
                    case BeginTransactionRecord():
                        if self._transaction is not None:
                            raise ReplayError(
                                f"offset {offset}: {record} inside the transaction that began at "
                                f"{self._transaction.began_at}"
                            )
                        yield from self._flush()
                        self._transaction = _Transaction(offset, self.image)
                    case EndTransactionRecord() | AbortTransactionRecord():
                        if self._transaction is None:
                            raise ReplayError(f"offset {offset}: {record} outside of any transaction")
                        self._inside(delta, batch)
                        delta = None
                        ended, self._transaction = self._transaction, None
                        if isinstance(record, EndTransactionRecord):
                            self.image = attrs.evolve(ended.image, provenance=_provenance(batch, offset))
                            self.has_data = self.has_data or bool(ended.deltas)
                            yield Publication(self.image, tuple(ended.deltas))
                        else:
                            self._reached = batch, offset
                    case _ if self._transaction is not None:
                        if delta is None:
                            delta = MetadataDelta(self._transaction.image)
                        delta.replay(record, offset)
                    case _:
                        if self._delta is None:
                            self._delta = MetadataDelta(self.image)
                        self._delta.replay(record, offset)
                        self._reached, self.has_data = (batch, end - 1), True
            self._inside(delta, batch)
        except (ReplayError, MalformedRecord) as error:
            raise InvariantViolated(
                f"the committed batch at offset {batch.base_offset}, epoch {batch.epoch}, cannot be interpreted: "
                f"{error}. This node runs older code than the one that wrote it, or its disk is damaged: upgrade it, "
                "or give it a new directory and let it fetch everything again."
            ) from error

    def _inside(self, delta: MetadataDelta | None, batch: RecordBatch) -> None:
        """Applies the part of a batch that belongs to the open transaction."""
        if delta is not None and self._transaction is not None:
            self._transaction.image = delta.apply(_provenance(batch, batch.end_offset - 1))
            self._transaction.deltas.append(delta)

    def _flush(self) -> Iterator[Publication]:
        """Makes one image of the records that were replayed since the last one."""
        if self._reached is None:
            return
        delta = self._delta if self._delta is not None else MetadataDelta(self.image)
        self.image = delta.apply(_provenance(*self._reached))
        self._delta = self._reached = None
        yield Publication(self.image, (delta,))


def _provenance(batch: RecordBatch, offset: int) -> Provenance:
    return Provenance(offset=offset, epoch=batch.epoch, append_time_ms=batch.append_time_ms)
