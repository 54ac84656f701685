"""The uncommitted state of the active controller: appended batches that are not committed, and the image after each.

    committed image ── batch ── batch ── open batch
                       image    image    image        each with its deltas

The records of an operation are replayed on the latest image and encoded before any state changes, so a failed operation
has no effect. The operations of one turn go to one open batch, which is sealed at the end of the turn, or when the next
operation does not fit. A loss of leadership drops this object.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence

import attrs

from quorate.controller.engine.limits import DEFAULT_LIMITS, EngineLimits
from quorate.controller.handlers.result import Part, Records, parts_of, reject
from quorate.metadata.errors import ErrorCode, check
from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.image.committed import PendingBatch
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.kafka_runs import MIN_RECENT_RECORDS, RecentBatches
from quorate.metadata.image.runs import Run, encode_run
from quorate.metadata.image.transactions import is_marker
from quorate.metadata.records import AnyDataRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import (
    MAX_PAYLOAD,
    BatchLimit,
    fits_one_batch,
    kafka_size,
)
from quorate.metadata.records.codec import encode_records, join_payload
from quorate.metadata.values import value_class


@value_class
class RecordGroup:
    """Replayed and encoded records that must be in the same batch."""

    count: int
    parts: Sequence[Part]
    encoded: bytes
    kafka_bytes: int
    delta: MetadataDelta
    image: MetadataImage
    transactional: bool
    """Whether some of them begin or end a transaction."""


@attrs.define
class _OpenBatch:
    """The records of the next batch."""

    groups: list[RecordGroup] = attrs.Factory(list)
    count: int = 0
    cbor_bytes: int = 0
    kafka_bytes: int = 0


class UncommittedState:
    """The uncommitted batches of one leadership."""

    def __init__(
        self,
        image: MetadataImage,
        epoch: Epoch,
        next_offset: Offset,
        limits: EngineLimits = DEFAULT_LIMITS,
        recent: RecentBatches | None = None,
    ) -> None:
        """Starts from `image`. The records of all but the smallest batches are cached in `recent`."""
        self._recent = recent
        self._limits = limits
        self.image = image
        """The latest image, with all records so far."""
        self.next_offset = next_offset
        self._epoch = epoch
        self._pending_batches: deque[PendingBatch] = deque()
        self._open = _OpenBatch()
        self._sealed: list[RecordBatch] = []

    @property
    def is_pending(self) -> bool:
        """Whether `image` has uncommitted records."""
        return self._open.count > 0 or len(self._pending_batches) > 0

    def follow_log_end(self, log_end: Offset) -> None:
        """Skips the offsets of records that Raft appends itself (voters)."""
        if log_end != self.next_offset:
            check(log_end > self.next_offset, f"the log ends at {log_end}, {self.next_offset} was expected")
            self.next_offset = log_end

    def add(
        self, records: Sequence[AnyDataRecord], *, atomic: bool, wall_ms: int
    ) -> tuple[MetadataDelta, ...]:
        """Adds an operation's records; returns their deltas. An error leaves the state unchanged.

        Raises:
            RequestRejected: POLICY_VIOLATION; atomic, and too large for one batch.
            MalformedRecord, ReplayError: the records are wrong.
        """
        if not records:
            return ()
        return self.add_groups(self.prepare(records, atomic=atomic, wall_ms=wall_ms), wall_ms)

    def add_groups(self, groups: Sequence[RecordGroup], wall_ms: int) -> tuple[MetadataDelta, ...]:
        """Adds what `prepare` returned for the present image and offset."""
        deltas = []
        for group in groups:
            batch = self._open
            count = batch.count + group.count
            if count > self._limits.batch_records or not fits_one_batch(
                count, batch.cbor_bytes + len(group.encoded), batch.kafka_bytes + group.kafka_bytes
            ):
                self.seal(wall_ms)
                batch = self._open
            batch.groups.append(group)
            batch.count += group.count
            batch.cbor_bytes += len(group.encoded)
            batch.kafka_bytes += group.kafka_bytes
            self.image = group.image
            self.next_offset = Offset(self.next_offset + group.count)
            deltas.append(group.delta)
        return tuple(deltas)

    def seal(self, wall_ms: int) -> None:
        """Closes the open batch, if there is one."""
        if not self._open.groups:
            return
        open_batch, self._open = self._open, _OpenBatch()
        groups = open_batch.groups
        batch = RecordBatch.seal_payload(
            join_payload(open_batch.count, [group.encoded for group in groups]),
            record_count=open_batch.count,
            base_offset=Offset(self.next_offset - open_batch.count),
            epoch=self._epoch,
            append_time_ms=wall_ms,
        )
        deltas = tuple([group.delta for group in groups])
        transactional = True in [group.transactional for group in groups]
        self._pending_batches.append(PendingBatch(batch, groups[-1].image, deltas, transactional))
        self._sealed.append(batch)
        if open_batch.count >= MIN_RECENT_RECORDS and self._recent is not None:
            self._recent.add(batch, [part for group in groups for part in group.parts])
        elif self._recent is not None:
            self._recent.evict(wall_ms)

    def take_sealed(self) -> tuple[RecordBatch, ...]:
        """The sealed batches since the last call."""
        sealed = tuple(self._sealed)
        self._sealed.clear()
        return sealed

    def pop_committed(self, batch: RecordBatch) -> PendingBatch | None:
        """Removes and returns the committed batch, or None if this leadership did not append it."""
        if not self._pending_batches:
            return None
        first = self._pending_batches[0].batch
        if first.base_offset != batch.base_offset or first.epoch != batch.epoch:
            check(
                batch.end_offset <= first.base_offset,
                f"a batch at {batch.base_offset} in epoch {batch.epoch} was committed in place of this leader's",
            )
            return None
        return self._pending_batches.popleft()

    def prepare(self, records: Sequence[AnyDataRecord], *, atomic: bool, wall_ms: int) -> list[RecordGroup]:
        """Replays and encodes records, and raises the errors of `add`. It changes nothing, so it may run in another
        thread.
        """
        if not records:
            return []
        image, end = self.image, self.next_offset
        if type(records) is not Records and (atomic or len(records) == 1):
            return [self._replay(records, records, encode_records(records), image, end, wall_ms)]
        if atomic:
            parts = [*parts_of(records)]
            return [self._replay(records, parts, b"".join(map(_encode, parts)), image, end, wall_ms)]
        groups: list[RecordGroup] = []
        for group, encoded in _in_groups(records, self._limits.record_group):
            groups.append(self._replay(group, group.parts, encoded, image, end, wall_ms))
            image, end = groups[-1].image, Offset(end + len(group))
        return groups

    def _replay(
        self,
        records: Sequence[AnyDataRecord],
        parts: Sequence[Part],
        encoded: bytes,
        image: MetadataImage,
        offset: int,
        wall_ms: int,
    ) -> RecordGroup:
        """Replays records that must fit one batch on the image that ends before `offset`."""
        count, size = len(records), kafka_size(records, len(encoded))
        if not fits_one_batch(count, len(encoded), size):
            reject(
                ErrorCode.policy_violation,
                f"Unable to perform excessively large batch operation: its {count} metadata records have "
                f"{max(size, len(encoded))} bytes, one batch holds {MAX_PAYLOAD}. Nothing was changed. "
                "Split the request.",
            )
        delta = MetadataDelta(image)
        transactional = False
        for record in parts:
            if is_marker(record):
                transactional = True
            else:
                delta.replay(record)
        provenance = Provenance(offset + count - 1, self._epoch, wall_ms)
        return RecordGroup(count, parts, encoded, size, delta, delta.apply(provenance), transactional)


def _encode(part: Part) -> bytes:
    return encode_run(part).data if isinstance(part, Run) else encode_records((part,))


def _in_groups(records: Sequence[AnyDataRecord], limit: BatchLimit) -> Iterator[tuple[Records, bytes]]:
    """The records and their bytes, in groups within the limit. A record above the limit is a group of its own."""
    group, size = Records(), 0
    pieces: list[bytes] = []
    for part, count, data in _encoded(parts_of(records), limit):
        if pieces and not limit.admits(len(group) + count, size + len(data)):
            yield group, b"".join(pieces)
            group, size, pieces = Records(), 0, []
        group.append(part)
        size += len(data)
        pieces.append(data)
    yield group, b"".join(pieces)


def _encoded(parts: Iterable[Part], limit: BatchLimit) -> Iterator[tuple[Part, int, bytes]]:
    for part in parts:
        if not isinstance(part, Run):
            yield part, 1, encode_records((part,))
            continue
        count, data = encode_run(part)
        if count == 1 or limit.admits(count, len(data)):
            yield part, count, data
        else:
            yield from _encoded([Run(part.flats[: count // 2]), Run(part.flats[count // 2 :])], limit)
