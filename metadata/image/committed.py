"""Builds the metadata image from committed batches, on controllers and brokers and in offline tools.

The records of a metadata transaction (KIP-868) stay invisible until it ends, and are dropped if it aborts.

Followers and brokers replay committed batches. The active controller has replayed its own batches before appending
them, so it reuses their images. Each reused batch, or run of replayed batches, gives one `CommittedStep`. A node
replays a large batch in advance (`prepare`), with pauses to serve its clients and peers.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import attrs

from quorate.metadata.errors import CannotReplay, InvariantViolated
from quorate.metadata.ids import Offset
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import Run, in_groups, read_in_steps, records_and_runs
from quorate.metadata.image.transactions import TransactionReader, is_marker
from quorate.metadata.records import AnyRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.values import value_class

if TYPE_CHECKING:
    from quorate.metadata.records.kafka_format import KafkaBatch

type Batch = RecordBatch | KafkaBatch


@value_class
class CommittedStep:
    """The next committed image, and the deltas since the previous one, in order."""

    image: MetadataImage
    deltas: tuple[MetadataDelta, ...]


@value_class
class PendingBatch:
    """A batch that is replayed, but not visible yet."""

    batch: RecordBatch
    image: MetadataImage
    deltas: tuple[MetadataDelta, ...]
    """The changes from the previous batch's image to `image`, in order."""
    transactional: bool = False
    """Whether the batch begins, ends or aborts a transaction. `take` replays such a batch again to track that."""


@attrs.define
class _Transaction:
    """An open transaction, whose records are replayed as they arrive and become visible at its end.

    A transaction may hold a whole cluster's metadata. Replaying that at once would block the event loop for longer
    than an election timeout.
    """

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
        """True once a snapshot or a data record is visible."""
        self._reader = TransactionReader()
        self._transaction: _Transaction | None = None
        self._delta: MetadataDelta | None = None
        """The visible records that are not in `image` yet. `flush` applies them."""
        self._last_visible: tuple[Batch, int] | None = None
        """The last visible offset that is not in the image yet, and its batch."""
        self._prepared: PendingBatch | None = None
        """The next batch, if `prepare` has replayed it."""

    @property
    def transaction_open(self) -> bool:
        return self._transaction is not None

    def load(self, image: MetadataImage, end: Offset) -> None:
        """Replaces the current state with the image of a snapshot."""
        self.image = image
        self.end = end
        self.has_data = True
        self._reader = TransactionReader()
        self._transaction = None
        self._delta = None
        self._last_visible = None
        self._prepared = None

    def prepare(self, batch: RecordBatch) -> Iterator[None]:
        """Replays the next batch in steps, without a visible change; `take` then only publishes the result.

        `take` still replays a batch that begins or ends a transaction, and reports one that cannot be replayed.
        """
        with suppress(ReplayError, MalformedRecord):
            records = yield from read_in_steps(batch)
            if batch.is_control or any(map(is_marker, records)):
                return
            delta = MetadataDelta(self.image if self._transaction is None else self._transaction.image)
            for group in in_groups(records):
                delta.replay_all(group)
                yield
            image = delta.apply(_provenance(batch, batch.end_offset - 1))
            self._prepared = PendingBatch(batch, image, (delta,))

    def take(
        self,
        batches: Iterable[RecordBatch],
        own_batch: Callable[[RecordBatch], PendingBatch | None] = lambda _: None,
    ) -> Iterator[CommittedStep]:
        """Loads the next committed batches. `own_batch` finds one that this node has replayed as the leader.

        Raises:
            CannotReplay: a committed record cannot be decoded or replayed. No further batch may be taken.
        """
        for batch in batches:
            if batch.base_offset != self.end:
                raise InvariantViolated(
                    f"a batch at {batch.base_offset} is committed after one that ends at {self.end}"
                )
            self.end = batch.end_offset
            replayed = self._prepared
            self._prepared = None
            if replayed is None or replayed.batch is not batch:
                replayed = own_batch(batch)
            if replayed is not None and not replayed.transactional:
                yield from self._reuse_replayed(replayed)
            else:
                yield from self._replay(batch)
        yield from self.flush()

    def _reuse_replayed(self, replayed: PendingBatch) -> Iterator[CommittedStep]:
        """Reuses the image of a batch that has already been replayed."""
        if self._transaction is None:
            yield from self.flush()
            self.image = replayed.image
            self.has_data = True
            yield CommittedStep(replayed.image, replayed.deltas)
        else:
            self._transaction.image = replayed.image
            self._transaction.deltas += replayed.deltas

    def _replay(self, batch: RecordBatch) -> Iterator[CommittedStep]:
        try:
            yield from self.replay(batch, () if batch.is_control else records_and_runs(batch))
        except (ReplayError, MalformedRecord) as error:
            raise CannotReplay(
                f"the committed batch at offset {batch.base_offset}, epoch {batch.epoch}, cannot be replayed",
                why=f"{error}. A newer release wrote it, or this node's disk is damaged",
                remedy="Upgrade the node, or give it a new directory so that it fetches the log again.",
            ) from error

    def replay(self, batch: Batch, records: Sequence[AnyRecord | Run]) -> Iterator[CommittedStep]:
        """Replays the data records of the next batch; `image` is complete after `flush`.

        Raises:
            ReplayError: an inconsistent record.
        """
        if batch.is_control:
            if not self.transaction_open:
                self._last_visible = batch, batch.end_offset - 1
            return
        for part, first_offset, last_offset, part_records in self._reader.split(batch.base_offset, records):
            if part == "visible":
                if self._delta is None:
                    self._delta = MetadataDelta(self.image)
                self._delta.replay_all(part_records, first_offset)
                self._last_visible = (batch, last_offset)
                self.has_data = True
            elif self._transaction is None:  # a transaction begins here
                yield from self.flush()
                self._transaction = _Transaction(self.image)
            elif part == "held":
                delta = MetadataDelta(self._transaction.image)
                delta.replay_all(part_records, first_offset)
                self._transaction.image = delta.apply(_provenance(batch, last_offset))
                self._transaction.deltas.append(delta)
            elif part == "end":
                ended = self._transaction
                self._transaction = None
                self.image = attrs.evolve(ended.image, provenance=_provenance(batch, last_offset))
                if ended.deltas:
                    self.has_data = True
                yield CommittedStep(self.image, tuple(ended.deltas))
            else:  # it is aborted
                self._transaction = None
                self._last_visible = (batch, last_offset)

    def flush(self) -> Iterator[CommittedStep]:
        """Applies the pending visible records to `image`, and yields the resulting step."""
        if self._last_visible is None:
            return
        delta = self._delta if self._delta is not None else MetadataDelta(self.image)
        self.image = delta.apply(_provenance(*self._last_visible))
        self._delta = None
        self._last_visible = None
        yield CommittedStep(self.image, (delta,))


def _provenance(batch: Batch, offset: int) -> Provenance:
    return Provenance(offset=offset, epoch=batch.epoch, append_time_ms=batch.append_time_ms)
