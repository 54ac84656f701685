"""Writes a recovered controller's metadata directory, and swaps it with the old one by renaming, for `quorate
storage recover` and `quorate storage restore`.

Existing files are never changed. The new directory has one snapshot and an empty log. A broker acts on each state that
it loads, so it must never be served the history before that snapshot: it would set aside the topics created later.

`meta.properties` is written last. Only then may the directory take the name of an old one, which is renamed.
"""

import glob
import os
from pathlib import Path

import attrs

from quorate.disks.metadata_logs.new_directory import creating_directory, occupied, sealed
from quorate.metadata.files import (
    Files,
    RealFiles,
    failing_storage,
    replace_file,
)
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.ownership import copy_access
from quorate.metadata.path_checks import exists, is_dir, is_file
from quorate.metadata.records import (
    QuorumRecoveryRecord,
    VotersRecord,
    features,
)
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import first_snapshot
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import MetaProperties
from quorate.raft.log.layout import (
    BOOTSTRAP,
    META_PROPERTIES,
    STAGED_META,
    segment_base,
    snapshot_id_of,
)
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.snapshot_files import FileSnapshotWriter


class SourceChanged(StorageRefused):
    """The directory has changed since it was compared."""

    @classmethod
    def of(cls, source: Path, end: OffsetAndEpoch, before: OffsetAndEpoch) -> SourceChanged:
        return cls(
            "The log has changed",
            where=source,
            why=f"it ends at {end} now, and ended at {before} when it was compared with the others",
            remedy="make sure that no process writes there, delete any new directory, and run the command again",
        )


def exchange(directory: Path, recovered: Path, aside: Path, files: Files | None = None) -> None:
    """Renames `directory` to `aside`, and puts the new directory in its place. After a crash, the names tell them
    apart.

    Raises:
        AlreadyFormatted: `aside` exists. StorageFailed: renaming failed.
    """
    files = files or RealFiles()
    if exists(aside):
        raise occupied(aside, "it exists")
    with failing_storage("Renaming the directories", directory):
        files.rename(directory, aside)
        files.rename(recovered, directory)
        files.sync_directory(directory.parent)


def undo_interrupted_exchange(directory: Path) -> None:
    """Gives the old directory its name back, if `exchange` was interrupted between its two renames."""
    if os.path.exists(directory):  # unlike Path.exists, it tolerates an unreadable parent
        return
    home, files = Path(os.path.realpath(directory)), RealFiles()
    prefix = f"{home}.recovered-"
    for recovered in glob.glob(f"{glob.escape(prefix)}*"):
        aside = Path(f"{home}.before-{recovered.removeprefix(prefix)}")
        if is_dir(aside):
            with failing_storage("Renaming the directory", aside):
                files.rename(aside, home)
                files.sync_directory(home.parent)
            return


@attrs.frozen(kw_only=True)
class Restoration:
    """The directory to create for one of the new voters."""

    target: Path
    meta: MetaProperties
    snapshot_id: OffsetAndEpoch
    voters: VotersRecord
    image: MetadataImage
    """The initial image, including the audit record of the recovery."""


def restore_directory(plan: Restoration, files: Files | None = None, *, like: Path | None = None) -> None:
    """Creates the target, which must be missing, empty or unfinished. Its files get the access of those in `like`.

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
        if like is not None:
            _copy_access_of_files(like, plan.target)


def with_recovery(image: MetadataImage, record: QuorumRecoveryRecord) -> MetadataImage:
    """The image with the audit record."""
    delta = MetadataDelta(image)
    delta.replay(record)
    return delta.apply(image.provenance)


def _copy_access_of_files(source: Path, target: Path) -> None:
    """Gives each file of a new directory the owner and mode of its namesake in the old one, or else of the old log."""
    files = RealFiles()
    source_names = files.names(source)
    like_log = max(
        (name for name in source_names if segment_base(name) is not None or snapshot_id_of(name)),
        default=None,
    )
    for name in files.names(target):
        final_name = META_PROPERTIES if name == STAGED_META else name
        model = final_name if final_name in source_names else like_log
        if model is not None and is_file(target / name):
            copy_access(source / model, target / name)


def _write_snapshot(files: Files, plan: Restoration) -> None:
    writer = FileSnapshotWriter(files, plan.target, plan.snapshot_id, lambda _snapshot: None, failing_storage)
    for batch in sealed(plan.snapshot_id, plan.image, plan.voters):
        writer.append(batch)
    writer.finish()
