"""Exports a directory as JSON documents: the newest snapshot's records, then those of the log after it.

    {"kind": "directory", "cluster_id", "node_id", "log_start", "log_end", "last_epoch", "snapshot"}
    {"kind": "snapshot", "snapshot", "offset", "epoch", "control", "type", "version", "data", …}     offsets of its own
    {"kind": "record",               "offset", "epoch", "control", "type", "version", "data", …}
    {"kind": "end", "records", "image_offset", "image_digest"}

A reader can check that it is complete: by the last line and its number of records.
"""

import pathlib
from collections.abc import Iterator
from typing import Any

from quorate.admin.text.record_text import log_record_document
from quorate.disks.metadata_logs.member_log import TreeBuilder
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import LOG_START
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.writer import digest
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.identity import ENSEMBLE_FORMAT
from quorate.server.snapshot_formats import in_small_batches


def exported(
    directory: pathlib.Path, info: DirectoryInfo, *, reveal: bool = False
) -> Iterator[dict[str, Any]]:
    """Yields the export's documents, one for each line of output.

    Raises:
        ReplayError, InvariantViolated: inconsistent records.
    """
    newest = next(
        (snapshot_id for snapshot_id in reversed(info.log.snapshots) if snapshot_id.offset > 0), LOG_START
    )
    yield {
        "kind": "directory",
        "cluster_id": info.meta.cluster_id,
        "node_id": info.meta.node_id,
        "log_start": info.log.start,
        "log_end": info.log.end.offset,
        "last_epoch": info.log.end.epoch,
        "snapshot": str(newest) if newest.offset else None,
    }
    files = LogFiles.at(directory)
    builder, count = TreeBuilder() if info.meta.format == ENSEMBLE_FORMAT else ImageBuilder(), 0
    if newest.offset:
        for batch in in_small_batches(files.snapshot_batches(newest)):
            for offset, record in enumerate(batch.records(), batch.base_offset):
                count += 1
                yield {
                    "kind": "snapshot",
                    "snapshot": str(newest),
                    **log_record_document(batch, offset, record, reveal=reveal),
                }
        builder.load_snapshot(newest, files.snapshot_batches(newest))
    for batch in files.batches(newest.offset):
        builder.add(batch)
        for offset, record in enumerate(batch.records(), batch.base_offset):
            count += 1
            yield {"kind": "record", **log_record_document(batch, offset, record, reveal=reveal)}
    if isinstance(builder, TreeBuilder):
        image_offset, image_digest = builder.end.offset - 1, builder.digest()
    else:
        image_offset, image_digest = (image := builder.image()).offset, digest(image).hex()
    yield {"kind": "end", "records": count, "image_offset": image_offset, "image_digest": image_digest}
