"""Replays metadata snapshots and batches into a `MetadataImage` for the change feed, and removes secrets such as
sensitive configurations (pure).

Secrets are dropped before they enter the image, so nothing that a feed hands out can lead to one.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final

from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.metadata.ids import LOG_START, OffsetAndEpoch
from quorate.metadata.image.committed import CommittedImage
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.runs import Run, records_and_runs
from quorate.metadata.records import (
    AnyRecord,
    ConfigRecord,
    NoOpRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.kafka_format import KafkaRecordBatch
from quorate.metadata.records.redaction import is_secret_config, without_secrets

_NO_OP: Final = NoOpRecord()


class Replay:
    """The image of what was read so far, without the records of an open or aborted transaction."""

    def __init__(self) -> None:
        self._committed = CommittedImage()
        self.end = LOG_START

    @property
    def image(self) -> MetadataImage:
        return self._committed.image

    @property
    def has_data(self) -> bool:
        """False until the first leader has committed the records with which the cluster was formatted."""
        return self._committed.has_data

    def load(self, snapshot: LoadedSnapshot) -> Iterator[None]:
        """Returns the steps that replace everything by a snapshot. They raise `CannotReplay`.

        Each step frees the bytes of a batch, if the caller keeps no reference to the snapshot.
        """
        return self._load(snapshot.id, deque(snapshot.batches))

    def _load(self, snapshot_id: OffsetAndEpoch, batches: deque[RecordBatch]) -> Iterator[None]:
        load = SnapshotLoad(snapshot_id, rewrite=_without_secrets)
        yield from load.steps(batches.popleft() for _ in range(len(batches)))
        self._committed.load(load.image(), snapshot_id.offset)
        self.end = snapshot_id

    def add(self, batch: RecordBatch) -> list[MetadataDelta]:
        """Replays the next batch, and returns the deltas that have become visible.

        Raises:
            ReplayError: an inconsistent record.
            MalformedRecord: unreadable records.
        """
        records = () if batch.is_control else _without_secrets(records_and_runs(_with_runs(batch)))
        steps = [*self._committed.replay(batch, records), *self._committed.flush()]
        self.end = batch.end
        return [delta for step in steps for delta in step.deltas]


def _with_runs(batch: RecordBatch) -> RecordBatch:
    """Wraps a Kafka batch as Quorate's log stores it, because only that format can be read as runs of records."""
    return RecordBatch.wrap(batch) if isinstance(batch, KafkaRecordBatch) else batch


def _without_secrets(records: Sequence[AnyRecord | Run]) -> list[AnyRecord | Run]:
    return [record if isinstance(record, Run) else _redact(record) for record in records]


def _redact(record: AnyRecord) -> AnyRecord:
    """Removes a record's secrets.

    A secret config becomes a NoOp, because programs would mistake a placeholder for its value.
    """
    if isinstance(record, ConfigRecord):
        return _NO_OP if is_secret_config(record.resource_type, record.name) else record
    return without_secrets(record)
