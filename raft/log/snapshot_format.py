"""Writes and validates the format of snapshots; bytes in, bytes out, no files (pure).

A snapshot is a stream of batches with their own offsets, from 0, all with the snapshot's epoch (KIP-630):

    control   SnapshotHeader [KRaftVersion] [Voters]
    data      …
    control   SnapshotFooter: the number of data records before it, SHA-256 of every byte before its batch

The state machine defines the data records. A batch's CRC proves that the batch is intact; only the footer proves that
the snapshot is complete.

The header has the time of the last record. If that is exactly the append time of its batch in the log, the snapshot's
own batches are stamped `EXACT_TIME_MARK_MS` later. Otherwise they have the same time, as in earlier releases.
"""

import hashlib
from collections.abc import Iterable, Iterator
from typing import Final

import attrs

from quorate.metadata.errors import UnreadableLog, check
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.records.batch import MAX_STORED_BATCH_BYTES, RecordBatch
from quorate.metadata.records.batching import SNAPSHOT_BATCH, BatchLimit, split_into_batches
from quorate.metadata.records.codec import EncodedRecords, MalformedRecord, encode_payload
from quorate.metadata.records.control import (
    KRaftVersionRecord,
    SnapshotFooterRecord,
    SnapshotHeaderRecord,
    VotersRecord,
)
from quorate.metadata.records.declare import Record

EXACT_TIME_MARK_MS: Final = 1


class BadSnapshot(UnreadableLog):
    """The batches are not a snapshot; the text has the reason."""


class SnapshotComposer:
    """Seals the batches of one snapshot: `header`, then `data` any number of times, then `footer`."""

    def __init__(self, snapshot_id: OffsetAndEpoch, *, wall_ms: int) -> None:
        self._id = snapshot_id
        self._wall_ms = wall_ms
        self._next = Offset(0)
        self._data_records = 0
        self._digest = hashlib.sha256()

    @property
    def next_offset(self) -> Offset:
        return self._next

    def header(
        self,
        *,
        last_contained_log_timestamp: int,
        kraft_version: KRaftVersionRecord | None = None,
        voters: VotersRecord | None = None,
    ) -> RecordBatch:
        check(self._next == 0, "a snapshot has one header, at its beginning")
        records: list[Record] = [
            SnapshotHeaderRecord(
                last_contained_log_timestamp=last_contained_log_timestamp,
                end_offset=self._id.offset,
                epoch=self._id.epoch,
            )
        ]
        records.extend(record for record in (kraft_version, voters) if record is not None)
        return self._seal(len(records), encode_payload(records), is_control=True)

    def copy_header(self, header: RecordBatch) -> RecordBatch:
        """Begins with the header of another snapshot that has the same id."""
        check(self._next == 0, "a snapshot has one header, at its beginning")
        return self._seal(header.record_count, bytes(header.payload), is_control=True)

    def data(
        self, records: Iterable[Record | EncodedRecords], limit: BatchLimit = SNAPSHOT_BATCH
    ) -> Iterator[RecordBatch]:
        """Splits the records into batches, and seals each one as it is yielded."""
        check(self._next > 0, "a snapshot begins with its header")
        for part in split_into_batches(records, limit):
            self._data_records += part.record_count
            yield self._seal(part.record_count, part.payload, is_control=False)

    def sealed_data(self, batch: RecordBatch) -> RecordBatch:
        """Adds a data batch that is sealed already.

        Raises:
            BadSnapshot: it does not have the next offset and the snapshot's epoch.
        """
        if (batch.base_offset, batch.epoch) != (self._next, self._id.epoch):
            raise BadSnapshot(f"a batch at {batch.base_offset}@{batch.epoch} does not continue the snapshot")
        self._data_records += batch.record_count
        self._next = batch.end_offset
        self._digest.update(batch.data)
        return batch

    def footer(self) -> RecordBatch:
        check(self._next > 0, "a snapshot begins with its header")
        footer = SnapshotFooterRecord(record_count=self._data_records, digest=self._digest.digest())
        return self._seal(1, encode_payload([footer]), is_control=True)

    def _seal(self, count: int, payload: bytes, *, is_control: bool) -> RecordBatch:
        batch = RecordBatch.seal_payload(
            payload,
            record_count=count,
            base_offset=self._next,
            epoch=self._id.epoch,
            append_time_ms=self._wall_ms,
            is_control=is_control,
            max_bytes=MAX_STORED_BATCH_BYTES,
        )
        self._next = batch.end_offset
        self._digest.update(batch.data)
        return batch


@attrs.frozen(kw_only=True)
class CheckedSnapshot:
    """The metadata of a complete snapshot."""

    id: OffsetAndEpoch
    control: tuple[Record, ...]
    last_contained_log_timestamp: int
    data_records: int
    is_time_exact: bool = False


class SnapshotChecker:
    """Takes a snapshot's batches one by one; `finish` checks that it is complete."""

    def __init__(self, snapshot_id: OffsetAndEpoch, *, with_digest: bool = True) -> None:
        self._id = snapshot_id
        self._next = Offset(0)
        self._data_records = 0
        self._digest = hashlib.sha256() if with_digest else None
        self._header: SnapshotHeaderRecord | None = None
        self._control: tuple[Record, ...] = ()
        self._finished = self._is_time_exact = False

    def add(self, batch: RecordBatch) -> None:
        """Validates the next batch. Raises BadSnapshot if it does not continue the snapshot."""
        if self._finished:
            raise BadSnapshot("there is data after the footer")
        if batch.base_offset != self._next:
            raise BadSnapshot(f"a batch has offset {batch.base_offset}, but {self._next} was expected")
        if batch.epoch != self._id.epoch:
            raise BadSnapshot(f"a batch has epoch {batch.epoch}, but the snapshot has epoch {self._id.epoch}")
        if self._header is None:
            self._take_header(batch)
        elif batch.is_control:
            self._take_footer(batch)
        else:
            self._data_records += batch.record_count
        self._next = batch.end_offset
        if self._digest is not None:
            self._digest.update(batch.data)

    def finish(self) -> CheckedSnapshot:
        """Returns the snapshot's metadata. Raises BadSnapshot if it is empty or lacks its footer."""
        if self._header is not None and not self._finished:
            raise BadSnapshot("the footer is missing")
        return self.so_far()

    def so_far(self) -> CheckedSnapshot:
        """Returns the metadata from the batches read so far. Raises BadSnapshot if there were none."""
        if self._header is None:
            raise BadSnapshot("it is empty")
        return CheckedSnapshot(
            id=self._id,
            control=self._control,
            last_contained_log_timestamp=self._header.last_contained_log_timestamp,
            data_records=self._data_records,
            is_time_exact=self._is_time_exact,
        )

    def _take_header(self, batch: RecordBatch) -> None:
        records = _records_of(batch) if batch.is_control else ()
        if not records or not isinstance(records[0], SnapshotHeaderRecord):
            raise BadSnapshot("it does not begin with a header")
        header, rest = records[0], records[1:]
        if (header.end_offset, header.epoch) != (self._id.offset, self._id.epoch):
            raise BadSnapshot(f"its header says {header.end_offset}@{header.epoch}, its name says {self._id}")
        if not all(isinstance(record, KRaftVersionRecord | VotersRecord) for record in rest):
            raise BadSnapshot("its header batch holds records that do not belong there")
        self._header = header
        self._control = rest
        self._is_time_exact = batch.append_time_ms == header.last_contained_log_timestamp + EXACT_TIME_MARK_MS

    def _take_footer(self, batch: RecordBatch) -> None:
        records = _records_of(batch)
        if len(records) != 1 or not isinstance(records[0], SnapshotFooterRecord):
            raise BadSnapshot("a control batch inside is not the footer")
        footer = records[0]
        if footer.record_count != self._data_records:
            raise BadSnapshot(
                f"the footer says {footer.record_count} records, {self._data_records} precede it"
            )
        if self._digest is not None and footer.digest != self._digest.digest():
            raise BadSnapshot("the footer's SHA-256 does not match the bytes before it")
        self._finished = True


def _records_of(batch: RecordBatch) -> tuple[Record, ...]:
    try:
        return batch.records()
    except MalformedRecord as error:
        raise BadSnapshot(
            f"the control batch at offset {batch.base_offset} cannot be read: {error}"
        ) from error
