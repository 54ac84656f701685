"""Compares the metadata logs of two directories: where they diverge, and which records each has after that point.
It also lists the topics that exist in only one of two metadata images.

Written batches are never split or merged, so equal logs have equal batches. They are compared batch by batch, from the
first offset that both still have. Records in a snapshot cannot be compared one by one; then only the images are
compared (`topic_changes`).
"""

import pathlib
from collections.abc import Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.admin.text.record_text import kind_name, record_document
from quorate.admin.text.wording import plural
from quorate.disks.metadata_logs.offline_log import LogFiles, describe_any_directory
from quorate.disks.metadata_logs.salvage import batches_between
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch, uuid_to_text
from quorate.metadata.image.changes import difference
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.kafka_format import decoded, encode_batch
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.recovery import RecoveryReport
from quorate.server.kafka_brokers.fetch import in_kafka_format

FIRST_SHOWN: Final = 20
_UNKNOWN: Final = "UNKNOWN_RECORD"


@attrs.define(kw_only=True)
class Tail:
    """The records of one log after the point of divergence."""

    first: Offset
    end: Offset
    epochs: tuple[Epoch, ...] = ()
    types: dict[str, int] = attrs.Factory(dict)
    """The number of records of each type."""
    shown: list[tuple[Offset, Epoch, Any]] = attrs.Factory(list)
    """The offset, epoch and content of the first `FIRST_SHOWN` records."""

    @property
    def count(self) -> int:
        return sum(self.types.values())

    def add(self, batch: RecordBatch) -> None:
        if batch.epoch not in self.epochs:
            self.epochs = (*self.epochs, batch.epoch)
        try:
            records = batch.records()
        except MalformedRecord:  # a standby copies what it cannot replay
            self.types[_UNKNOWN] = self.types.get(_UNKNOWN, 0) + batch.record_count
            return
        for offset, record in enumerate(records, batch.base_offset):
            name = kind_name(record)
            self.types[name] = self.types.get(name, 0) + 1
            if len(self.shown) < FIRST_SHOWN:
                self.shown.append((Offset(offset), batch.epoch, record))

    def text(self) -> str:
        """Summarizes the records in one line, with their count, offsets, epochs and types."""
        if not self.count:
            return "nothing"
        kinds = ", ".join(f"{self.types[name]} {name}" for name in sorted(self.types))
        epochs = ", ".join(map(str, self.epochs))
        return (
            f"{plural(self.count, 'record')}, offsets {self.first} to {self.end - 1}, epoch {epochs}: {kinds}"
        )

    def document(self, *, reveal: bool = False) -> dict[str, Any]:
        return {
            "records": self.count,
            "first_offset": self.first if self.count else None,
            "last_offset": self.end - 1 if self.count else None,
            "epochs": list(self.epochs),
            "types": dict(sorted(self.types.items())),
            "shown": [
                {"offset": offset, "epoch": epoch, **record_document(record, reveal=reveal)}
                for offset, epoch, record in self.shown
            ],
        }


@attrs.frozen(kw_only=True)
class Divergence:
    """The comparison of two logs."""

    compared_from: Offset | None
    """The first offset that both logs contain, or None if they do not overlap."""
    at: OffsetAndEpoch
    """The logs are equal up to here; the epoch is that of the last common record."""
    left: Tail
    right: Tail

    @property
    def same(self) -> bool:
        return self.compared_from is not None and not self.left.count and not self.right.count

    @property
    def diverge(self) -> bool:
        """Whether both logs have records after `at`. Those of one log were never committed, or were truncated
        elsewhere.
        """
        return bool(self.left.count and self.right.count)

    def document(self, *, reveal: bool = False) -> dict[str, Any]:
        return {
            "same": self.same,
            "compared_from": self.compared_from,
            "part_at": {"offset": self.at.offset, "epoch": self.at.epoch},
            "diverge": self.diverge,
            "left": self.left.document(reveal=reveal),
            "right": self.right.document(reveal=reveal),
        }


def compare(left: pathlib.Path, right: pathlib.Path) -> Divergence:
    """Compares the logs of two directories without changing them.

    Raises:
        StorageRefused: a node would not start with one of them.
        Refused: they belong to different clusters.
    """
    infos = describe_any_directory(left), describe_any_directory(right)
    if infos[0].meta.cluster_id != infos[1].meta.cluster_id:
        raise Refused(
            "These logs belong to different clusters.",
            where=f"{left}, {right}",
            why=f"one belongs to cluster {infos[0].meta.cluster_id}, the other to {infos[1].meta.cluster_id}",
        )
    return compare_logs(left, infos[0].log, right, infos[1].log)


def compare_logs(
    left: pathlib.Path, left_log: RecoveryReport, right: pathlib.Path, right_log: RecoveryReport
) -> Divergence:
    """Compares two logs like `compare`, using recovery reports that were already read."""
    start = max(left_log.start, right_log.start)
    if start > min(left_log.end.offset, right_log.end.offset):
        return _without_overlap(left, left_log, right, right_log)
    left_batches, right_batches = _batches(left, left_log, start), _batches(right, right_log, start)
    known_ends = (*left_log.snapshots, *right_log.snapshots, left_log.end, right_log.end)
    at = next((end for end in known_ends if end.offset == start), OffsetAndEpoch(start, Epoch(0)))
    left_batch, right_batch = next(left_batches, None), next(right_batches, None)
    while left_batch is not None and right_batch is not None and _equal(left_batch, right_batch):
        at = left_batch.end
        left_batch, right_batch = next(left_batches, None), next(right_batches, None)
    return Divergence(
        compared_from=start,
        at=at,
        left=_tail(at.offset, left_log, left_batch, left_batches),
        right=_tail(at.offset, right_log, right_batch, right_batches),
    )


def _equal(left: RecordBatch, right: RecordBatch) -> bool:
    """Compares two batches. Those in different formats are equal if a Kafka node would get the same records from
    both.
    """
    if type(left) is type(right) and left.wraps_kafka_batch == right.wraps_kafka_batch:
        return left.data == right.data
    if in_kafka_format(left) == in_kafka_format(right):
        return True
    # A batch that was imported from Kafka has the same records, but Kafka may have framed them differently.
    try:
        return encode_batch(decoded(left)) == encode_batch(decoded(right))
    except MalformedRecord:
        return False


def _batches(directory: pathlib.Path, log: RecoveryReport, start: Offset) -> Iterator[RecordBatch]:
    """The batches that recovery would keep."""
    if start >= log.end.offset:
        return iter(())
    return batches_between(LogFiles.at(directory), start, log.end.offset)


def _tail(first: Offset, log: RecoveryReport, batch: RecordBatch | None, rest: Iterator[RecordBatch]) -> Tail:
    tail = Tail(first=first, end=log.end.offset)
    while batch is not None:
        tail.add(batch)
        batch = next(rest, None)
    return tail


def _without_overlap(
    left: pathlib.Path, left_log: RecoveryReport, right: pathlib.Path, right_log: RecoveryReport
) -> Divergence:
    """Compares logs without common offsets: one starts from a snapshot after the other's end."""
    first = min(left_log.end.offset, right_log.end.offset)

    def beyond(directory: pathlib.Path, log: RecoveryReport) -> Tail:
        tail = Tail(first=max(first, log.start), end=log.end.offset)
        if log.end.offset > first:
            for batch in _batches(directory, log, tail.first):
                tail.add(batch)
        return tail

    end = left_log.end if left_log.end.offset == first else right_log.end
    return Divergence(compared_from=None, at=end, left=beyond(left, left_log), right=beyond(right, right_log))


@attrs.frozen(kw_only=True)
class TopicChanges:
    """How the topics change if one image replaces another."""

    lost: Mapping[str, str]
    """The names of the topics that exist only in the replaced image, by topic id."""
    back: Mapping[str, str]
    """The names of the topics that exist only in the new image, by topic id."""


def topic_changes(replacement: MetadataImage, replaced: MetadataImage) -> TopicChanges:
    """Compares the topics by id, so a topic that was recreated with the same name is in both `lost` and `back`."""
    changes = difference(replaced, replacement)
    return TopicChanges(
        lost={uuid_to_text(topic.id): topic.name for topic in changes.deleted_topics.values()},
        back={uuid_to_text(topic_id): name for topic_id, name in changes.created_topics.items()},
    )


def log_range_text(info: DirectoryInfo) -> str:
    """Describes a log's offset range, last epoch and flushed offset in one line."""
    log = info.log
    return (
        f"offsets {log.start} to {log.end.offset}, last epoch {log.end.epoch}, "
        f"flushed up to {log.flushed_to} at least"
    )
