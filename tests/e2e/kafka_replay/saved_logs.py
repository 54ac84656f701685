"""Saves logs in Kafka's form, each in a folder with one segment and some snapshots."""

import pathlib
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import FIRST_OFFSET, OffsetAndEpoch
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.writer import packed_snapshot_records, snapshot_records
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.log.layout import segment_name, snapshot_name
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.server.kafka_brokers.fetch import in_kafka_format
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from tests.controller.model import histories

_WRITERS: Final = (snapshot_records, packed_snapshot_records, snapshot_records)
"""A log gets a snapshot from each, at equal distances. Formats 1 and 3 are converted by different code."""


def save_history(seed: int, into: pathlib.Path) -> None:
    """Runs a history of the controller's model, and saves what was committed. Even seeds have a mixed quorum."""
    save(histories.run(seed, is_mixed=seed % 2 == 0), into / f"history-{seed}")


def save_directory(directory: pathlib.Path, into: pathlib.Path) -> None:
    """Saves the log and the snapshots of a stopped controller, unless it never got any metadata.

    Kafka's loader would publish no image of such a log, and its authorizer would log that as an error.
    """
    files = LogFiles.at(directory)
    batches = [*files.batches()]
    stored = [snapshot_id for snapshot_id in files.snapshots if snapshot_id.offset > 0]
    if not stored and all(batch.is_control for batch in batches):
        return
    folder = into / directory.name
    save(batches, folder)
    for snapshot_id in stored:
        save_snapshot(snapshot_id, files.snapshot_batches(snapshot_id), folder)


def save(batches: Sequence[RecordBatch], folder: pathlib.Path) -> None:
    """Saves a log. If it has its start, it also gets snapshots: few tests last until a node writes one."""
    save_log(batches, folder)
    if batches and batches[0].base_offset == 0:
        for snapshot_id, snapshot in _snapshots(batches):
            save_snapshot(snapshot_id, snapshot, folder)


def save_log(batches: Iterable[RecordBatch], folder: pathlib.Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    (folder / segment_name(FIRST_OFFSET)).write_bytes(b"".join(map(in_kafka_format, batches)))


def save_snapshot(snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch], folder: pathlib.Path) -> None:
    (folder / snapshot_name(snapshot_id)).write_bytes(b"".join(snapshot_in_kafka_format(batches)))


def _snapshots(batches: Sequence[RecordBatch]) -> Iterator[tuple[OffsetAndEpoch, list[RecordBatch]]]:
    due = {len(batches) * part // len(_WRITERS): write for part, write in enumerate(_WRITERS, 1)}
    builder = ImageBuilder()
    has_metadata = False
    for count, batch in enumerate(batches, 1):
        builder.add(batch)
        has_metadata |= not batch.is_control
        if count in due and has_metadata and not builder.transaction_open:
            composer = SnapshotComposer(batch.end, wall_ms=batch.append_time_ms)
            header = composer.header(last_contained_log_timestamp=batch.append_time_ms)
            yield batch.end, [header, *composer.data(due[count](builder.image())), composer.footer()]
