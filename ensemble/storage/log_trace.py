"""The file in dataDir that names the member's dataLogDir (shell, synchronous).

With a dataLogDir, dataDir has only myid. Without this file, a member whose log is lost would look like a new one.
"""

import os
from pathlib import Path
from typing import Final

from quorate.ensemble.config import MemberConfig
from quorate.ensemble.storage.source import SourceRefused
from quorate.metadata.raft.core.log_interface import StorageFailed
from quorate.metadata.raft.log.directory import describe_directory
from quorate.metadata.raft.log.errors import StorageRefused
from quorate.metadata.raft.log.files import Files, read_whole, replace_file
from quorate.metadata.raft.log.identity import ENSEMBLE_FORMAT

TRACE: Final = "quorate-log-directory"
_MAX_PATH_BYTES: Final = 4096


class LogMissing(SourceRefused):
    """The member has run before, but its directory has no log."""


def traced_directory(files: Files, data_dir: Path) -> Path | None:
    """Where the member of this dataDir last had its log. None: in dataDir itself, or it has never run."""
    try:
        if TRACE not in files.names(data_dir):
            return None
    except (FileNotFoundError, NotADirectoryError, PermissionError):
        return None
    content = read_whole(files, data_dir / TRACE)[:_MAX_PATH_BYTES]
    return Path(os.fsdecode(content.removesuffix(b"\n").replace(b"\0", b"")))


def leave_trace(config: MemberConfig, files: Files) -> tuple[str, ...]:
    """Comes once the directory has a log, and before the member serves. Returns lines for the operator."""
    data_dir = _data_dir(config)
    wanted = None if _is_same(data_dir, config.directory) else config.directory.absolute()
    try:
        if traced_directory(files, data_dir) == wanted:
            return ()
        if wanted is None:
            files.remove(data_dir / TRACE)
            files.sync_directory(data_dir)
        else:
            files.make_directory(data_dir)
            replace_file(files, data_dir / TRACE, os.fsencode(wanted) + b"\n")
    except OSError as error:  # a dataDir with only myid may be a read-only mount
        return (
            f"cannot write {data_dir / TRACE} ({error.strerror}): if dataLogDir is lost, this member starts empty",
        )
    return ()


def check_trace(config: MemberConfig, files: Files, *, has_tree: bool) -> None:
    """`has_tree`: whether the configured directory has one.

    Raises:
        SourceRefused: the member has run on a log that is not the one in this directory.
    """
    trace, here = _data_dir(config) / TRACE, config.directory
    former = traced_directory(files, trace.parent)
    if former is None:
        return
    has_moved = not _is_same(former, here)
    if not has_tree:
        back = (
            f"set dataLogDir={former} again, or move that directory's files to {here}"
            if has_moved
            else "mount the volume of dataLogDir, or put its files back"
        )
        raise LogMissing(
            "This member has run before, but its log is missing",
            where=here,
            why=f"{trace} says that the log was in {former}. An empty member could issue old zxids again",
            remedy=f"if the log still exists, {back}.\n"
            "If another member was recovered or restored, start that one first, and then this one again.\n"
            f"If the log is lost, and the others are a majority, move {trace} away: the member then fetches the log.\n"
            "Otherwise use `quorate storage recover` or `quorate storage restore`, on one member only.\n"
            "To begin again with an empty tree, move that file away too",
        )
    if has_moved and _is_ahead(former, here, files):
        raise SourceRefused(
            "This directory is an outdated copy of the member's log",
            where=here,
            why=f"{trace} says that the member last ran on {former}, and the log there is longer",
            remedy=f"set dataLogDir={former} again. To start on the copy, without the later writes, move {trace} away",
        )


def _is_ahead(former: Path, here: Path, files: Files) -> bool:
    """A restored or recovered directory has another identity, so it is no copy."""
    try:
        old, new = (describe_directory(one, files, form=ENSEMBLE_FORMAT) for one in (former, here))
    except (StorageRefused, StorageFailed):
        return False
    return old.meta == new.meta and old.log.end.offset > new.log.end.offset


def _data_dir(config: MemberConfig) -> Path:
    return config.data_dir or config.directory


def _is_same(one: Path, other: Path) -> bool:
    return os.path.realpath(one) == os.path.realpath(other)
