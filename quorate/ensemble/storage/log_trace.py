"""Detects a lost dataLogDir by the *trace*, a file in dataDir that names the last log directory (shell, synchronous).

With a dataLogDir, dataDir has only myid. If that volume is not mounted, or the key is removed, the member would look
like a new one, and could bootstrap an empty ensemble. The trace shows that it has run before, so the start is refused.
A start is also refused if dataLogDir now names an outdated copy of the last log directory.
"""

import os
from pathlib import Path
from typing import Final

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.storage.source import SourceRefused
from quorate.metadata.files import Files, read_whole, replace_file
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.directory import describe_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import ENSEMBLE_FORMAT

TRACE: Final = "quorate-log-directory"
_MAX_PATH_BYTES: Final = 4096


class LogMissing(SourceRefused):
    """The member has run before, but its directory has no log."""


def traced_directory(files: Files, data_dir: Path) -> Path | None:
    """Returns where the member of this dataDir last had its log, or None if it was in dataDir or it has never run."""
    try:
        if TRACE not in files.names(data_dir):
            return None
    except FileNotFoundError, NotADirectoryError, PermissionError:
        return None
    content = read_whole(files, data_dir / TRACE)[:_MAX_PATH_BYTES]
    return Path(os.fsdecode(content.removesuffix(b"\n").replace(b"\0", b"")))


def update_trace_file(config: MemberConfig, files: Files) -> tuple[str, ...]:
    """Writes, updates or removes the trace, and returns lines for the operator.

    The member calls it once the directory has a log, and before it serves.
    """
    data_dir = _data_dir(config)
    log_directory = None if _is_same(data_dir, config.directory) else config.directory.absolute()
    try:
        if traced_directory(files, data_dir) == log_directory:
            return ()
        if log_directory is None:
            files.remove(data_dir / TRACE)
            files.sync_directory(data_dir)
        else:
            files.make_directory(data_dir)
            replace_file(files, data_dir / TRACE, os.fsencode(log_directory) + b"\n")
    except OSError as error:  # a dataDir with only myid may be a read-only mount
        return (
            f"cannot write {data_dir / TRACE} ({error.strerror}): if dataLogDir is lost, this member starts empty",
        )
    return ()


def check_trace(config: MemberConfig, files: Files, *, has_tree: bool) -> None:
    """Compares the configured directory with the trace. `has_tree` says whether that directory has any data.

    Raises:
        SourceRefused: the member has run on a log that is not the one in this directory.
    """
    data_dir = _data_dir(config)
    trace = data_dir / TRACE
    configured_dir = config.directory
    previous_dir = traced_directory(files, data_dir)
    if previous_dir is None:
        return
    has_moved = not _is_same(previous_dir, configured_dir)
    if not has_tree:
        how_to_restore = (
            f"set dataLogDir={previous_dir} again, or move that directory's files to {configured_dir}"
            if has_moved
            else "mount the volume of dataLogDir, or put its files back"
        )
        raise LogMissing(
            "This member has run before, but its log is missing",
            where=configured_dir,
            why=f"{trace} says that the log was in {previous_dir}. An empty member could issue old zxids again",
            remedy=f"if the log still exists, {how_to_restore}.\n"
            "If another member was recovered or restored, start that one first, and then this one again.\n"
            f"If the log is lost, and the others are a majority, move {trace} away: the member then fetches the log.\n"
            "Otherwise use `quorate storage recover` or `quorate storage restore`, on one member only.\n"
            "To begin again with an empty tree, move that file away too",
        )
    if has_moved and _is_ahead(previous_dir, configured_dir, files):
        raise SourceRefused(
            "This directory is an outdated copy of the member's log",
            where=configured_dir,
            why=f"{trace} says that the member last ran on {previous_dir}, and the log there is longer",
            remedy=f"set dataLogDir={previous_dir} again. To start on the copy, "
            f"without the later writes, move {trace} away",
        )


def _is_ahead(previous_dir: Path, configured_dir: Path, files: Files) -> bool:
    """Tells whether `configured_dir` is a copy of `previous_dir` that lacks its latest records."""
    try:
        original = describe_directory(previous_dir, files, form=ENSEMBLE_FORMAT)
        configured = describe_directory(configured_dir, files, form=ENSEMBLE_FORMAT)
    except StorageRefused, StorageFailed:
        return False
    is_copy = original.meta == configured.meta  # a restored or recovered directory has another identity
    return is_copy and original.log.end.offset > configured.log.end.offset


def _data_dir(config: MemberConfig) -> Path:
    return config.data_dir or config.directory


def _is_same(first: Path, second: Path) -> bool:
    return os.path.realpath(first) == os.path.realpath(second)
