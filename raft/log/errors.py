"""Defines the errors for a metadata directory that a node refuses to start on, or that `storage format` refuses to
write.

Each has its own exception, whose text says what, where, why and what to do. None is ever skipped or repaired silently:
a replica with an uncertain disk could vote twice, or lose acknowledged records.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import Offset
from quorate.raft.core.log_interface import StorageFailed

REPLACE: str = (
    "this replica may have lost acknowledged data, so it must rejoin as a new one:\n"
    "run `quorate storage set-aside`, which keeps the old files,\n"
    "and `quorate storage format --no-initial-controllers`;\n"
    "then start the node, and if it was a voter run `quorate quorum replace-controller`;\n"
    "everything is then fetched from the quorum. If no majority of the voters is left, keep the directory:\n"
    "`quorate storage recover` reads what is intact in it (docs/recovery.md)"
)
"""The remedy after data loss."""
AFTER_MOVING_AWAY: str = (
    "If its quorum still exists, then run `quorate storage format --no-initial-controllers` to join it.\n"
    "For a new quorum with --initial-controllers, generate new directory ids, because an id must not be used twice"
)
"""The warning that follows advice to move a controller's directory away."""
NOT_NEEDED: str = (
    "nothing is lost: the newest snapshot and the log after it are intact, and this release starts with them.\n"
    "Check the disk. You can delete a damaged older snapshot, but do not delete a segment: the next start sets it\n"
    "aside, or leaves it to retention if it also has later records. Until the file is gone, release 0.10.0 may\n"
    "refuse this directory"
)
"""The remedy for damage in what a start does not need."""
_REPLACE_MEMBER: str = (
    "run `quorate storage set-aside`, and start the member: it fetches everything from the other members, and\n"
    "then votes again. That needs a majority without it. Otherwise, and for a standalone server, keep the files:\n"
    "`quorate storage recover` reads what is intact in it (docs/recovery.md)"
)


class StorageRefused(ExplainedError):
    """Raised when a directory or a file cannot be used. It always says what, where, why and what to do."""

    def __init__(self, what: str, *, where: Path | str, why: str, remedy: str) -> None:
        super().__init__(what, where=str(where), why=why, remedy=remedy)


@contextlib.contextmanager
def with_ensemble_remedies() -> Iterator[None]:
    """Adapts the remedies of storage errors, which are written for controllers, to a ZooKeeper ensemble member."""
    try:
        yield
    except (StorageRefused, StorageFailed, ExceptionGroup) as error:
        _reword_failures(error)
        raise


def _reword_failures(error: BaseException) -> None:
    """Rewrites an error's remedy. A running member fails in one of its tasks, so the error may be in a group."""
    if isinstance(error, ExceptionGroup):
        for inner in error.exceptions:
            _reword_failures(inner)
    elif isinstance(error, StorageRefused | StorageFailed) and error.remedy is not None:
        error.remedy = error.remedy.replace(REPLACE, _REPLACE_MEMBER).replace("metadata.log.dir", "dataDir")


class NotFormatted(StorageRefused):
    """There is no metadata directory."""


class HalfFormatted(StorageRefused):
    """`storage format` was interrupted."""


class IdentityLost(StorageRefused):
    """There is data, but `meta.properties` is missing or unreadable."""


class ForeignDirectory(StorageRefused):
    """The directory of another program, or of a later format."""


class MemberDirectory(ForeignDirectory):
    """Kafka's metadata is needed, and the directory is a ZooKeeper member's."""

    def __init__(self, where: Path | str, subject: str = "This directory") -> None:
        super().__init__(
            f"{subject} belongs to a ZooKeeper ensemble.",
            where=where,
            why="it has a tree of znodes, and this command needs the metadata of a Kafka cluster",
            remedy="`quorate zookeeper ls`, `get` and `dump` read the tree, with --directory or --zookeeper;\n"
            "`quorate log` reads a member's records, and `quorate quorum` asks a quorum port",
        )


class IdentityMismatch(StorageRefused):
    """The directory belongs to another cluster or another node."""


class AlreadyFormatted(StorageRefused):
    """`storage format` on a directory that has an identity."""


class FormatRefused(StorageRefused):
    """`storage format` has contradictory arguments."""


class DirectoryLocked(StorageRefused):
    """Another process uses the directory."""


class QuorumStateRefused(StorageRefused):
    """The quorum-state file is missing, corrupt, or older than the log."""


class SnapshotRefused(StorageRefused):
    """A snapshot is corrupt."""


class LogStartsTooLate(StorageRefused):
    """Records between the newest snapshot and the log's start are missing."""


class CorruptLog(StorageRefused):
    """The log is not what this node wrote: a corrupt batch below the flushed bound, a gap, decreasing epochs.

    `offset` is the first wrong offset, `position` its byte in the file `where`.
    """

    def __init__(
        self, what: str, *, path: Path, position: int, offset: Offset, why: str, remedy: str = REPLACE
    ) -> None:
        self.path = path
        self.position = position
        self.offset = offset
        super().__init__(what, where=f"{path}, byte {position}, offset {offset}", why=why, remedy=remedy)


class UnknownRecord(CorruptLog):
    """A valid batch has records that this version cannot read."""


class HalfSetAside(StorageRefused):
    """Raised when an interrupted `storage set-aside` or `storage join` has left part of the log in another folder."""

    def __init__(self, directory: Path) -> None:
        super().__init__(
            "The files of this directory are only half set aside",
            where=directory,
            why="`quorate storage set-aside` or `quorate storage join` was interrupted",
            remedy="run that command again; no data is lost",
        )
