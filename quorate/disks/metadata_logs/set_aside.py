"""Moves a stopped node's log into a hidden folder of its directory: `quorate storage set-aside`. Nothing is deleted.

The folder is inside, because the directory is often a mount point. A Kafka broker accepts no unknown folder in a log
directory, so its folder is inside __cluster_metadata-0. Each folder has the layout of a node's directory.

    1. `SETTING_ASIDE` is created       from here on the node does not start, and a second run continues
    2. the files are moved into it
    3. it is renamed to .set-aside-N    the commit
"""

import contextlib
import json
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from quorate.disks.kafka_disks.log_dirs import METADATA_LOG
from quorate.disks.kafka_disks.segments import TOPIC_ID_FILE
from quorate.ensemble.storage.conversion import is_conversion_file
from quorate.ensemble.storage.log_trace import TRACE
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import Files, failing_storage, read_whole, replace_file
from quorate.metadata.ids import ZERO_UUID, uuid_to_text
from quorate.metadata.ownership import copy_access
from quorate.metadata.path_checks import is_dir
from quorate.raft.log import layout
from quorate.raft.log.errors import DirectoryLocked, HalfSetAside
from quorate.raft.log.identity import DirectoryLock, refuse_retired
from quorate.raft.log.layout import META_PROPERTIES, QUORUM_STATE, SETTING_ASIDE

_SET_ASIDE_FOLDER: Final = re.compile(re.escape(layout.SET_ASIDE_PREFIX) + "([0-9]{1,9})")
_NODE_FILES: Final = (
    META_PROPERTIES,
    QUORUM_STATE,
    METADATA_LOG,
    TRACE,
    layout.BOOTSTRAP,
    layout.DISCARDED,
    layout.FLUSHED,
    layout.IMAGE_CACHE,
    layout.JOINS,
    layout.REFUSED_LOGS,
    layout.RESERVE,
    layout.RESERVED_ID,
    layout.STAGED_META,
    layout.SUCCESSOR,
)
_LOG_FILE: Final = re.compile(r"[0-9]{20}[.-].*")
_INTERRUPTED: Final = b'"`quorate storage set-aside` was interrupted. Run it again."\n'
"""A deliberately invalid quorum-state. A Kafka broker refuses to start with it, and prints this text."""


def set_aside(files: Files, directory: Path) -> Path | None:
    """Moves a node's files into a new folder, which leaves the directory unformatted.

    Returns the folder, or None if there was nothing to move.

    Files that no node has written, such as myid and certificates, stay.

    Raises:
        Refused: the node is running, or the directory has messages. StorageFailed: an I/O error.
    """
    if not is_dir(directory) or not _was_used(files, directory):
        return None
    with failing_storage("Setting the files aside", directory), _lock_directory(files, directory):
        names = [name for name in files.names(directory) if is_node_file(name)]
        if not names and SETTING_ASIDE not in files.names(directory):
            _check_has_no_partitions(directory)
            return None
        # Neither Kafka nor an earlier release knows the folder, but they refuse a log without meta.properties.
        first = [name for name in names if name == META_PROPERTIES]
        return move_aside(files, directory, first, [name for name in names if name not in first])


def move_aside(files: Files, directory: Path, *groups: Iterable[str]) -> Path:
    """Moves groups of files of a locked directory into a new folder, and returns that folder.

    Each group is flushed before the next one moves. The module's docstring describes the steps.
    """
    _check_has_no_partitions(directory)
    folder = _begin(files, directory)
    for names in groups:
        move_files(files, names, directory, folder)
    return _commit(files, directory)


def set_aside_for_kafka_broker(files: Files, directory: Path, epoch: int) -> Path | None:
    """Sets aside only a Kafka broker's metadata log. The broker then ignores leaders of epochs below `epoch`."""
    log = directory / METADATA_LOG
    with failing_storage("Setting the metadata log aside", log), _lock_directory(files, directory):
        files.make_directory(log)
        folder = None
        if _has_records(log) or SETTING_ASIDE in files.names(log):
            folder = _move_kafka_log(files, log)
        state = {
            "leaderId": -1,
            "leaderEpoch": epoch,
            "votedId": -1,
            "votedDirectoryId": uuid_to_text(ZERO_UUID),
            "data_version": 1,
        }
        replace_file(files, log / QUORUM_STATE, json.dumps(state).encode())
        return folder


def set_aside_folders(directory: Path) -> list[Path]:
    """Returns what was set aside in a node's directory, oldest first."""
    return [*_folders_by_number(directory / METADATA_LOG).values(), *_folders_by_number(directory).values()]


def current_or_set_aside_log(directory: Path) -> Path:
    """Returns the directory if it has a log, or else the newest log that was set aside there, if any.

    Raises:
        HalfSetAside: the log is split between the directory and the folder.
    """
    if is_dir(directory / SETTING_ASIDE) or is_dir(directory / METADATA_LOG / SETTING_ASIDE):
        raise HalfSetAside(directory)
    for candidate in (directory, *reversed(set_aside_folders(directory))):
        if _has_records(candidate) or _has_records(candidate / METADATA_LOG):
            return candidate
    return directory


def _move_kafka_log(files: Files, log: Path) -> Path:
    folder = _begin(files, log)
    target = folder / METADATA_LOG
    files.make_directory(target)
    replace_file(files, folder / META_PROPERTIES, read_whole(files, log.parent / META_PROPERTIES))
    names = layout.occupants(files.names(log))
    if QUORUM_STATE in names and (state := read_whole(files, log / QUORUM_STATE)) != _INTERRUPTED:
        replace_file(files, target / QUORUM_STATE, state)
    replace_file(files, log / QUORUM_STATE, _INTERRUPTED)
    move_files(files, [name for name in names if not name.startswith(QUORUM_STATE)], log, target)
    return _commit(files, log)


def _was_used(files: Files, directory: Path) -> bool:
    """Returns whether a node has used the directory. A member that waits for its peers has only a lock file."""
    with failing_storage("Reading the directory", directory):
        names = files.names(directory)
    return any(name in (SETTING_ASIDE, layout.LOCK) or is_node_file(name) for name in names)


def is_node_file(name: str) -> bool:
    name = name.removesuffix(layout.TEMPORARY_SUFFIX)
    return name in _NODE_FILES or _LOG_FILE.fullmatch(name) is not None or is_conversion_file(name)


def _has_records(directory: Path) -> bool:
    """Returns whether a directory has any record. A node that has fetched nothing has an empty or zeroed segment."""
    for path in _entries(directory):
        snapshot_id = layout.snapshot_id_of(path.name)
        if snapshot_id is not None and snapshot_id.offset > 0:
            return True
        if layout.segment_base(path.name) is not None:
            with failing_storage("Reading the log", path), path.open("rb") as segment:
                if any(segment.read(layout.PREFIX_CHECK_BYTES)):
                    return True
    return False


def _entries(directory: Path) -> Sequence[Path]:
    with failing_storage("Reading the directory", directory):
        return list(directory.iterdir()) if is_dir(directory) else ()


def _check_has_no_partitions(directory: Path) -> None:
    for file in directory.glob(f"*/{TOPIC_ID_FILE}"):
        if file.parent.name != METADATA_LOG:
            raise Refused(
                "This is a log directory of a Kafka broker.",
                where=str(directory),
                why=f"it has the partition {file.parent.name}, which needs its {META_PROPERTIES}",
                remedy="name the broker's configuration file, or give this node another metadata.log.dir",
            )


def _lock_directory(files: Files, directory: Path) -> contextlib.ExitStack:
    """Takes the directory lock, which Kafka uses too, so that a service manager cannot start the node meanwhile."""
    refuse_retired(directory)  # once it is empty, a service could format it as a second voter
    stack = contextlib.ExitStack()
    try:
        stack.enter_context(DirectoryLock.held(files, directory))
    except DirectoryLocked as error:
        raise Refused(
            "The node is running.",
            where=str(directory / layout.LOCK),
            why="a process holds this lock",
            remedy="stop the node, and run this command again",
        ) from error
    return stack


def _begin(files: Files, directory: Path) -> Path:
    folder = directory / SETTING_ASIDE
    files.make_directory(folder)
    copy_access(directory, folder)
    files.sync_directory(directory)
    return folder


def move_files(files: Files, names: Iterable[str], source: Path, target: Path) -> None:
    """Moves files into `target`, and adds `.later` to a name that exists there.

    Such a file was written after an interruption. The first file keeps the name, because it belongs to the log.
    """
    taken = set(files.names(target))
    for name in names:
        new_name = name
        while new_name in taken:
            new_name += ".later"
        files.rename(source / name, target / new_name)
    files.sync_directory(target)
    files.sync_directory(source)


def _commit(files: Files, directory: Path) -> Path:
    folder = directory / f"{layout.SET_ASIDE_PREFIX}{max(_folders_by_number(directory), default=0) + 1}"
    files.rename(directory / SETTING_ASIDE, folder)
    files.sync_directory(directory)
    return folder


def _folders_by_number(directory: Path) -> dict[int, Path]:
    folders = {
        int(match[1]): path
        for path in _entries(directory)
        if (match := _SET_ASIDE_FOLDER.fullmatch(path.name))
    }
    return dict(sorted(folders.items()))
