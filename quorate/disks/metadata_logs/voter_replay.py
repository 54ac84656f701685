"""Replays a stopped voter's log for the checks of a take-over or hand-back.

A hand-back must also work if Quorate has failed because it cannot replay the log. So the hand-back gets the image up to
the failing batch, and a summary of the later batches, which are decoded but not replayed.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

import attrs

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.runs import records_and_runs
from quorate.metadata.records import (
    AnyRecord,
    DataRecord,
    FeatureLevelRecord,
    NoOpRecord,
    PartitionChangeRecord,
    RegisterBrokerRecord,
    UnregisterBrokerRecord,
    ZkMigrationStateRecord,
)
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.raft.core.log_interface import SnapshotNotFound, StorageFailed
from quorate.raft.log.errors import StorageRefused

_READ_ERRORS: Final = (OSError, StorageFailed, StorageRefused, SnapshotNotFound, CorruptBatch)
_ADMISSION_RECORDS: Final = (RegisterBrokerRecord, UnregisterBrokerRecord, ZkMigrationStateRecord)
"""Together with Quorate's own records, these decide whether a Kafka voter is admitted."""


@attrs.define(kw_only=True)
class ReplayFailure:
    """Why a replay has stopped, and what is known about the batches that it has left out."""

    reason: str
    image: MetadataImage
    """The image so far, with the later records that decide whether a Kafka voter is admitted."""
    is_admission_unknown: bool = False
    has_quorate_writes: bool = False
    """Whether a Quorate leader wrote records in the remaining batches, and so may have begun a partition job."""
    changes_partitions: bool = False
    """Whether the remaining batches may change partitions, and so may finish a partition job that `image` shows."""


@attrs.frozen
class Replayed:
    """The result of a replay. Uncommitted records count, as they may yet be committed."""

    image: MetadataImage
    highest_levels: Mapping[str, int]
    """The highest level of each feature that a replay of the copy passes through."""
    failure: ReplayFailure | None = None


def replay(files: LogFiles, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Replayed:
    builder = ImageBuilder()
    if snapshot_id.offset > 0:
        builder.load_snapshot(snapshot_id, files.snapshot_batches(snapshot_id))
    levels = dict(builder.image().features.levels)
    for batch in batches:
        records = () if batch.is_control else records_and_runs(batch)
        builder.add_records(batch, records)
        _note_levels(levels, records)
    return Replayed(builder.image(), levels)


def replay_until_failure(
    files: LogFiles, snapshot_id: OffsetAndEpoch, batches: Callable[[], Iterator[RecordBatch]]
) -> Replayed:
    """Replays the log up to the first batch that fails. That one may be half applied, so it starts over without it."""
    limit, reason, started = None, None, list[int]()

    def leading_batches() -> Iterator[RecordBatch]:
        for index, batch in enumerate(itertools.islice(batches(), limit)):
            started[:] = index, batch.base_offset
            yield batch
        started.clear()

    while True:
        started.clear()
        try:
            replayed = replay(files, snapshot_id, leading_batches())
        except _READ_ERRORS:
            raise
        except Exception as error:  # noqa: BLE001 - a bug may raise anything
            where = f"the batch at offset {started[1]}" if started else "this log"
            reason = reason or f"Quorate cannot replay {where}: {str(error).rstrip('.') or repr(error)}"
            if limit != 0:
                limit = started[0] if started else 0
                continue
            failure = ReplayFailure(reason=reason, image=MetadataImage.EMPTY, is_admission_unknown=True)
            return _with_rest(Replayed(MetadataImage.EMPTY, {}), failure, batches())
        if reason is None:
            return replayed
        failure = ReplayFailure(reason=reason, image=replayed.image)
        return _with_rest(replayed, failure, itertools.islice(batches(), limit, None))


def _with_rest(replayed: Replayed, failure: ReplayFailure, rest: Iterable[RecordBatch]) -> Replayed:
    levels = dict(replayed.highest_levels)
    for batch in (batch for batch in rest if not batch.is_control):
        try:
            records = batch.records()
        except MalformedRecord:
            failure.changes_partitions = True
            continue  # only a batch in Kafka's format can be copied then, and it has no records of Quorate
        _note_levels(levels, records)
        for record in records:
            failure.has_quorate_writes |= not batch.wraps_kafka_batch and not isinstance(record, NoOpRecord)
            failure.changes_partitions |= isinstance(record, PartitionChangeRecord)
            if isinstance(record, DataRecord) and (
                isinstance(record, _ADMISSION_RECORDS) or not record.in_kafka
            ):
                _apply(failure, record)
    return Replayed(replayed.image, levels, failure)


def _apply(failure: ReplayFailure, record: AnyRecord) -> None:
    try:
        delta = MetadataDelta(failure.image)
        delta.replay(record)
        failure.image = delta.apply(failure.image.provenance)
    except Exception:  # noqa: BLE001 - as above
        failure.is_admission_unknown = True


def _note_levels(levels: dict[str, int], records: Iterable[object]) -> None:
    for record in records:
        if isinstance(record, FeatureLevelRecord):
            levels[record.name] = max(record.feature_level, levels.get(record.name, 0))
