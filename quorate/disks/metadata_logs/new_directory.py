"""Provides the shared steps with which a recovery, restore or import creates a metadata directory: it locks the
directory, clears an interrupted attempt, encodes an image as a snapshot, and writes meta.properties last.
"""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorate.ensemble.storage.old_journal import FENCE
from quorate.metadata.files import (
    Files,
    failing_storage,
)
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import snapshot_records
from quorate.metadata.records import (
    KRaftVersionRecord,
    VotersRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.errors import AFTER_MOVING_AWAY, AlreadyFormatted, QuorumStateRefused
from quorate.raft.log.identity import DirectoryLock, MetaProperties, refuse_retired, staging_meta
from quorate.raft.log.layout import (
    BOOTSTRAP,
    FLUSHED,
    QUORUM_STATE,
    RESERVE,
    STAGED_META,
    occupants,
)
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.snapshot_format import SnapshotComposer

MYID: Final = "myid"
_LEFTOVER: Final = re.compile(
    rf"({MYID}|{re.escape(FENCE)}|bootstrap\.checkpoint|quorum-state|\d{{20}}-\d{{10}}\.checkpoint)"
    r"(\.tmp|\.own\.part)?"
)
"""The files of a new quorum or ensemble. A directory on which a node has run has segments too."""
_IMPORT_LEFTOVER: Final = re.compile(rf"{_LEFTOVER.pattern}|\d{{20}}\.log|{FLUSHED}|{RESERVE}")


def sealed(
    snapshot_id: OffsetAndEpoch, image: MetadataImage, voters: VotersRecord | None
) -> Iterator[RecordBatch]:
    """The batches of a snapshot of an image."""
    wall_ms = image.provenance.append_time_ms
    composer = SnapshotComposer(snapshot_id, wall_ms=wall_ms)
    yield composer.header(
        last_contained_log_timestamp=wall_ms,
        kraft_version=None if voters is None else KRaftVersionRecord(k_raft_version=1),
        voters=voters,
    )
    yield from composer.data(snapshot_records(image))
    yield composer.footer()


@contextlib.contextmanager
def creating_directory(
    files: Files, target: Path, meta: MetaProperties, *, imported: ElectionState | None = None
) -> Iterator[None]:
    """Creates a metadata directory, and replaces the files of an interrupted attempt.

    meta.properties is put in place last, after the block has written the other files. An import, which writes a log
    too, passes the election state that it will write as `imported`.
    """
    with claiming_directory(files, target, imported), staging_meta(files, target, meta):
        yield


@contextlib.contextmanager
def claiming_directory(files: Files, target: Path, imported: ElectionState | None = None) -> Iterator[None]:
    """Locks a missing, empty or unfinished directory, and removes what an interrupted attempt has left."""
    with failing_storage("Creating the directory", target):
        files.make_directory(target)
        check_can_create(files, target, imported)
        with DirectoryLock.held(files, target):
            check_can_create(files, target, imported)  # another command may have finished meanwhile
            for name in occupants(files.names(target)):
                if name != MYID:  # the operator may have written it
                    files.remove(target / name)
            yield


def is_unfinished(files: Files, directory: Path) -> bool:
    """Tells whether a directory has nothing but the partial output of an interrupted recovery or restore."""
    try:
        names = files.names(directory)
    except OSError:
        return False
    return STAGED_META in names and all(_LEFTOVER.fullmatch(name) for name in occupants(names))


def _is_unfinished_import(files: Files, directory: Path, imported: ElectionState) -> bool:
    """Tells whether a directory has nothing but the partial output of an interrupted import.

    A node removes the marker when it opens its directory. Before that, a directory that was formatted later has
    another quorum-state than the import's.
    """
    names = files.names(directory)
    if STAGED_META not in names or not all(map(_IMPORT_LEFTOVER.fullmatch, occupants(names))):
        return False
    try:
        return QUORUM_STATE not in names or QuorumStateFile(files, directory).read() == imported
    except QuorumStateRefused:
        return False


def check_is_empty(files: Files, target: Path) -> None:
    refuse_retired(target)
    if names := occupants(files.names(target)):
        is_controller = BOOTSTRAP in names and MYID not in names
        raise occupied(target, f"it holds {names[0]}", is_controller=is_controller)


def check_can_create(files: Files, target: Path, imported: ElectionState | None = None) -> None:
    if imported is not None and _is_unfinished_import(files, target, imported):
        return
    if not is_unfinished(files, target):
        check_is_empty(files, target)


def occupied(target: Path, why: str, *, is_controller: bool = False) -> AlreadyFormatted:
    remedy = "name another directory, or move this one away"
    return AlreadyFormatted(
        "The directory is not empty",
        where=target,
        why=f"{why}; existing files are never overwritten",
        remedy=f"{remedy}.\n{AFTER_MOVING_AWAY}" if is_controller else remedy,
    )
