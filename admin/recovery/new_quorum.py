"""Directories of a new quorum from one node's log or from a backup (`quorate storage recover|restore`).

Existing files are never changed. A recovered directory is a copy of the source with two more batches. Its
`meta.properties` is written last. Only then, if requested, does it take the source's name, and the source is renamed.
To roll back, rename both.

A restored directory has one snapshot, the backup's image with new voters, and an empty log. Its offsets and epochs
start far above the backup's, so they never collide with what the old cluster wrote after the backup.
"""

from pathlib import Path
from typing import Final

import attrs

from quorate.admin.directories.new_directory import creating_directory, occupied, sealed
from quorate.metadata.ids import Epoch, OffsetAndEpoch, ReplicaKey
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.recovery_ids import unelected_epoch
from quorate.metadata.raft.log.directory import first_snapshot
from quorate.metadata.raft.log.errors import StorageRefused
from quorate.metadata.raft.log.files import (
    Files,
    RealFiles,
    copy_file,
    failing_storage,
    replace_file,
)
from quorate.metadata.raft.log.identity import DirectoryLock, MetaProperties
from quorate.metadata.raft.log.layout import (
    BOOTSTRAP,
    FLUSHED,
    META_PROPERTIES,
    segment_base,
    snapshot_id_of,
)
from quorate.metadata.raft.log.ownership import copy_access
from quorate.metadata.raft.log.quorum_state_file import QuorumStateFile
from quorate.metadata.raft.log.segments import SegmentedLog
from quorate.metadata.raft.log.snapshot_files import FileSnapshotWriter
from quorate.metadata.records import (
    AbortTransactionRecord,
    QuorumRecoveryRecord,
    Voter,
    VotersRecord,
    features,
)
from quorate.metadata.records.batch import RecordBatch

OFFSETS_SKIPPED: Final = 1_000_000
"""The gap between the end of a backup and the first offset of a restored log."""


class SourceChanged(StorageRefused):
    """The directory has changed since it was compared."""

    @classmethod
    def of(cls, source: Path, end: OffsetAndEpoch, before: OffsetAndEpoch) -> "SourceChanged":
        return cls(
            "The log has changed",
            where=source,
            why=f"it ends at {end} now, and ended at {before} when it was compared with the others",
            remedy="make sure that no process writes there, delete any new directory, and run the command again",
        )


@attrs.frozen(kw_only=True)
class Recovery:
    """The directory to create from a log. `meta`: its identity, with a new directory id."""

    source: Path
    target: Path
    end: OffsetAndEpoch
    """The end of the source's log when it was compared."""
    meta: MetaProperties
    voter: Voter
    record: QuorumRecoveryRecord
    transaction_open: bool
    append_time_ms: int


def recover_directory(plan: Recovery, files: Files | None = None) -> None:
    """Creates the target, which must be missing or empty. Only reads the source, and holds its lock meanwhile.

    It gets the source's owner and modes, unless it was prepared for a user.

    Raises:
        AlreadyFormatted: the target is not empty. DirectoryLocked: a process uses the source.
        SourceChanged: its log has another end than before.
        StorageRefused: a node would not start with the source. StorageFailed: disk error.
    """
    files = files or RealFiles()
    source = DirectoryLock.take(files, plan.source)
    try:
        keeps_owner = plan.target.is_dir() and plan.target.stat().st_uid != 0
        with creating_directory(files, plan.target, plan.meta):
            if not keeps_owner:
                copy_access(plan.source, plan.target)
            _copy(files, plan.source, plan.target)
            _append(files, plan)
            # The node starts as Resigned leader of this epoch, and starts an election in a higher one.
            own = ReplicaKey(plan.meta.node_id, plan.meta.directory_id)
            election = ElectionState(Epoch(plan.record.epoch), own.id, own)
            QuorumStateFile(files, plan.target).write(election)
        if not keeps_owner:
            _copy_access_of_files(files, plan.source, plan.target)
    finally:
        source.release()


def exchange(directory: Path, made: Path, aside: Path, files: Files | None = None) -> None:
    """`directory` becomes `aside`, `made` becomes `directory`; after a crash in between, the names show which is which.

    Raises:
        AlreadyFormatted: `aside` exists. StorageFailed: renaming failed.
    """
    files = files or RealFiles()
    if aside.exists():
        raise occupied(aside, "it exists")
    with failing_storage("Renaming the directories", directory):
        files.rename(directory, aside)
        files.rename(made, directory)
        files.sync_directory(directory.parent)


@attrs.frozen(kw_only=True)
class Restoration:
    """The directory to create from a backup, for one of the new voters."""

    target: Path
    meta: MetaProperties
    snapshot_id: OffsetAndEpoch
    voters: VotersRecord
    image: MetadataImage
    """The backup's image with the audit record."""


def restore_directory(plan: Restoration, files: Files | None = None) -> None:
    """Creates the target, which must be missing or empty.

    Raises:
        AlreadyFormatted: the target is not empty. StorageFailed: disk error.
    """
    files = files or RealFiles()
    with (
        creating_directory(files, plan.target, plan.meta),
        failing_storage("Restoring the directory", plan.target),
    ):
        level = plan.image.features.metadata_version
        first = first_snapshot(None, features.format_records(level))
        replace_file(files, plan.target / BOOTSTRAP, first)
        _write_snapshot(files, plan)
        election = ElectionState(plan.snapshot_id.epoch, origin=plan.snapshot_id.offset)
        QuorumStateFile(files, plan.target).write(election)


def with_recovery(image: MetadataImage, record: QuorumRecoveryRecord) -> MetadataImage:
    """The image with the audit record."""
    delta = MetadataDelta(image)
    delta.replay(record)
    return delta.apply(image.provenance)


def _copy(files: Files, source: Path, target: Path) -> None:
    with failing_storage("Copying the directory", source):
        for name in files.names(source):
            is_log = segment_base(name) is not None or snapshot_id_of(name) is not None
            if is_log or name in (FLUSHED, BOOTSTRAP):
                copy_file(files, source / name, target / name)
        files.sync_directory(target)


def _copy_access_of_files(files: Files, source: Path, target: Path) -> None:
    """A file that the source lacks is a new segment, which becomes like the source's last one."""
    known = files.names(source)
    last_segment = max((name for name in known if segment_base(name) is not None), default=META_PROPERTIES)
    for name in files.names(target):
        if (target / name).is_file():
            copy_access(source / (name if name in known else last_segment), target / name)


def _append(files: Files, plan: Recovery) -> None:
    log, _ = SegmentedLog.open(files, plan.target)
    try:
        end = log.summary().end
        if end != plan.end:
            raise SourceChanged.of(plan.source, end, plan.end)
        batches = first_batches(
            end,
            plan.voter,
            plan.record,
            transaction_open=plan.transaction_open,
            append_time_ms=plan.append_time_ms,
        )
        log.append(batches, end.offset)
        log.flush()
    finally:
        log.close()


def _write_snapshot(files: Files, plan: Restoration) -> None:
    writer = FileSnapshotWriter(files, plan.target, plan.snapshot_id, lambda held: None, failing_storage)
    for batch in sealed(plan.snapshot_id, plan.image, plan.voters):
        writer.append(batch)
    writer.finish()


def first_batches(
    end: OffsetAndEpoch,
    voter: Voter,
    record: QuorumRecoveryRecord,
    *,
    transaction_open: bool = False,
    append_time_ms: int,
) -> tuple[RecordBatch, RecordBatch]:
    """The batches appended at `end` by a recovery: the new voter set with its one voter, and the audit record.

    The leader in the first record was not elected, and never leads that epoch: it starts as Resigned. The empty list of
    granted votes marks a voter set that an operator decided. An open transaction is aborted first: otherwise the audit
    record would be dropped with it.
    """
    control = unelected_epoch(end, Epoch(record.epoch), VotersRecord(voters=(voter,)), append_time_ms)
    abort = AbortTransactionRecord(reason="The quorum was recovered without the controller that began it.")
    audit = RecordBatch.seal(
        [abort, record] if transaction_open else [record],
        base_offset=control.end_offset,
        epoch=Epoch(record.epoch),
        append_time_ms=append_time_ms,
    )
    return control, audit
