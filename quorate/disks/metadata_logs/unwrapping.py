"""Rewrites a metadata log for a downgrade. Batches written by Kafka controllers (format 2) are converted to
Quorate's format 1, which releases before 0.4.0 can read.

A batch keeps its offsets, epoch, time and flush mark. The node's log therefore still matches those of its peers,
and the quorum may still commit or truncate an uncommitted tail. Each file is replaced atomically.

Safety rule: a batch that is too large for format 1 is split only if a snapshot covers it. Otherwise the node could
become the leader and commit only the first piece. Its peers have the whole batch, and can neither keep nor truncate
half of it.
"""

import contextlib
import pathlib
from collections.abc import Iterator

import attrs

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.salvage import batches_between
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import File, Files, failing_storage, write_fully
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import sealed, split_if_too_large
from quorate.metadata.records.codec import MalformedRecord
from quorate.raft.log.layout import TEMPORARY_SUFFIX, pack_prefix, segment_base, snapshot_name
from quorate.raft.log.recovery import RecoveryReport, recover, survey
from quorate.raft.log.scan import ScannedBatch, scan
from quorate.server.snapshot_formats import unwrapped


@attrs.frozen(kw_only=True)
class WrappedBatches:
    """Where a directory has batches in format 2."""

    log_batches: int = 0
    snapshots: tuple[OffsetAndEpoch, ...] = ()


def find_wrapped(directory: pathlib.Path, log: RecoveryReport) -> WrappedBatches:
    """Finds the batches in format 2, and checks that each can be converted. It changes nothing.

    Raises:
        Refused: one of them cannot be converted.
    """
    files = LogFiles.at(directory)
    snapshots = []
    for snapshot_id in log.snapshots:
        if any(batch.wraps_kafka_batch for batch in files.snapshot_batches(snapshot_id)):
            with _refusing_unknown_records(directory / snapshot_name(snapshot_id)):
                for _ in unwrapped(files.snapshot_batches(snapshot_id)):
                    pass
            snapshots.append(snapshot_id)
    covered = log.snapshots[-1].offset if log.snapshots else 0
    count = 0
    for batch in batches_between(files, log.start, log.end.offset):
        if batch.wraps_kafka_batch:
            count += 1
            with _refusing_unknown_records(directory):
                pieces = _in_format_1(batch)
            if len(pieces) > 1 and batch.end_offset > covered:
                raise _too_large(batch, directory)
    return WrappedBatches(log_batches=count, snapshots=tuple(snapshots))


def unwrap_log(files: Files, directory: pathlib.Path) -> None:
    """Rewrites the segments that have batches in format 2. The caller holds the lock, and has called `find_wrapped`.

    Raises:
        StorageFailed: an I/O error. The directory stays usable.
    """
    surveyed = survey(files, directory, "update")
    try:
        recover(files, directory, surveyed)  # removes a torn tail, as a start would
    finally:
        surveyed.close()
    for name in files.names(directory):
        base = segment_base(name)
        if base is not None:
            with failing_storage("Converting the log", directory / name):
                _unwrap_segment(files, directory / name, base)


def _unwrap_segment(files: Files, path: pathlib.Path, base: Offset) -> None:
    temporary = path.with_name(path.name + TEMPORARY_SUFFIX)
    with contextlib.closing(files.open(path, "read")) as source:
        if not any(stored.batch.wraps_kafka_batch for stored in _stored_batches(source, base)):
            return
        with contextlib.closing(files.open(temporary, "replace")) as target:
            position = 0
            for stored in _stored_batches(source, base):
                for batch in _in_format_1(stored.batch):
                    prefix = pack_prefix(base, position, stored.flushed_to, batch.data)
                    position = write_fully(target, [prefix, batch.data], position)
            target.fsync()
    files.rename(temporary, path)
    files.sync_directory(path.parent)


def _stored_batches(file: File, base: Offset) -> Iterator[ScannedBatch]:
    """Yields a segment's batches. Safety rule: it never ends early, or the copy would lack the rest."""
    for stored in scan(file, base, 0, file.size()):
        if isinstance(stored, ScannedBatch):
            yield stored
        elif stored.bad is not None:
            raise Refused(
                "The log is damaged.", why=f"byte {stored.position} of segment {base}: {stored.bad}"
            )


def _in_format_1(batch: RecordBatch) -> list[RecordBatch]:
    if not batch.wraps_kafka_batch:
        return [batch]
    parts = split_if_too_large(batch.records())
    return list(
        sealed(parts, batch.base_offset, batch.epoch, batch.append_time_ms, is_control=batch.is_control)
    )


@contextlib.contextmanager
def _refusing_unknown_records(where: pathlib.Path) -> Iterator[None]:
    try:
        yield
    except MalformedRecord as error:
        raise Refused(
            "The Kafka controllers have written a record that cannot be converted. Nothing was changed.",
            where=str(where),
            why=f"neither this release nor an earlier one knows it: {error}",
            remedy="this directory needs a later release of Quorate",
        ) from error


def _too_large(batch: RecordBatch, directory: pathlib.Path) -> Refused:
    return Refused(
        "A batch from the Kafka controllers is too large for earlier releases. Nothing was changed.",
        where=str(directory),
        why=f"the batch at offset {batch.base_offset} has {batch.record_count:,} records and {len(batch.data):,} "
        "bytes. It can be split only when a snapshot covers it",
        remedy="start this node with the current release and metadata.log.max.snapshot.interval.ms=1000 until it\n"
        f"logs `has snapshot` with an offset of at least {batch.end_offset}. Then stop it, remove that setting, and\n"
        "run this command again",
    )
