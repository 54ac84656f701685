"""Replaces truncated replicas with complete logs on a broker's disks, and updates their checkpoints and topic ids,
for `migrate offline repair`. The replaced replicas are kept outside the log directories.

Each function can be interrupted anywhere, and run again.
"""

import errno
import itertools
import os
import shutil
from collections.abc import Iterable, Sequence
from typing import Final

import attrs

from quorate.disks.kafka_disks import log_dirs, segments
from quorate.disks.kafka_disks.log_dirs import CLEAN_SHUTDOWN, LogDir
from quorate.metadata.ids import uuid_from_text
from quorate.procedures.offline_migration import host_files
from quorate.procedures.offline_migration.repairs.damage import LEAVING, Log, PartitionLogs, leaving_name

_INCOMING: Final = "quorate-offline.incoming"
_NOT_COPIED: Final = (".index", ".timeindex", ".deleted")
"""Kafka rebuilds these indexes. Those of a stray are preallocated, and would take 20 MB."""


@attrs.frozen(kw_only=True)
class Replacement:
    """A truncated replica, and the complete log that replaces it."""

    holding: PartitionLogs
    source: Log

    @property
    def is_own_stray(self) -> bool:
        return self.source in self.holding.strays

    @property
    def directory(self) -> str:
        return os.path.dirname(self.source.path) if self.is_own_stray else self.holding.directory

    @property
    def path(self) -> str:
        return f"{self.directory}/{self.holding.name}"

    @property
    def new_messages(self) -> int:
        """The number of messages written in KRaft mode that are removed together with the short replica."""
        return 0 if self.holding.replica is None else self.holding.replica.new_messages


def is_own_directory(name: str) -> bool:
    """Tells whether a directory with this name was left by an interrupted repair."""
    return name == _INCOMING or name.endswith(LEAVING)


def copy_log(source: str, target: str, like: os.stat_result) -> None:
    """Copies a log to `target`, which appears only when complete. It gets the owner and permissions of `like`."""
    parent = os.path.dirname(target)
    partial = f"{parent}/{_INCOMING}"
    _discard_partial_copy(parent)
    host_files.make_directory(partial, like)
    for name in os.listdir(source):
        if not name.endswith(_NOT_COPIED) and os.path.isfile(f"{source}/{name}"):
            host_files.copy_file(f"{source}/{name}", f"{partial}/{name}", like)
    host_files.flush(partial)
    os.rename(partial, target)
    host_files.flush(parent)


def replace(directory: LogDir, replacements: Sequence[Replacement], aside: str) -> None:
    """Replaces short replicas with their sources. The checkpoints describe the short logs, so they change first."""
    force_recovery(directory, [replacement.holding.name for replacement in replacements], aside)
    expected = {replacement.holding.name: replacement.holding.expected for replacement in replacements}
    starts = {name: partition.start_offset for name, partition in expected.items()}
    ends = {name: partition.end_offset for name, partition in expected.items()}
    host_files.update_checkpoint(directory, log_dirs.START_OFFSETS, starts)
    host_files.update_checkpoint(directory, log_dirs.HIGH_WATERMARKS, ends)
    for replacement in replacements:
        if replacement.holding.replica is not None:
            mark_leaving(replacement.holding.replica.path)
        if replacement.is_own_stray:
            os.rename(replacement.source.path, replacement.path)
        else:
            copy_log(replacement.source.path, replacement.path, os.stat(directory.path))
    host_files.flush(directory.path)


def force_recovery(directory: LogDir, replicas: Iterable[str], aside: str) -> None:
    """Makes Kafka recover these logs at its next start.

    After a clean shutdown it would trust indexes that were never closed, and date the messages to 1970.
    """
    host_files.update_checkpoint(directory, log_dirs.RECOVERY_POINTS, dict.fromkeys(replicas, 0))
    if os.path.exists(marker := f"{directory.path}/{CLEAN_SHUTDOWN}"):
        _move_out(marker, aside)


def write_topic_ids(directory: LogDir, holdings: Iterable[PartitionLogs]) -> None:
    present, written = set(directory.replicas), []
    for holding in holdings:
        path = f"{directory.path}/{holding.name}"
        if holding.name in present and segments.read_topic_id(path) is None:
            content = segments.topic_id_bytes(uuid_from_text(holding.expected.topic_id))
            host_files.write_file(f"{path}/{segments.TOPIC_ID_FILE}", content, os.stat(path))
            written.append(path)
    host_files.flush_all(written, segments.TOPIC_ID_FILE)


def mark_leaving(path: str) -> None:
    """Renames a directory in place before it is moved out, because a move to another file system is not atomic."""
    parent, name = os.path.split(path)
    os.rename(path, f"{parent}/{leaving_name(name)}")
    host_files.flush(parent)


def move_out_leaving(directory: str, aside: str) -> None:
    _discard_partial_copy(directory)
    for name in sorted(os.listdir(directory)):
        if name.endswith(LEAVING):
            _move_out(f"{directory}/{name}", aside)


def _discard_partial_copy(directory: str) -> None:
    if os.path.exists(partial := f"{directory}/{_INCOMING}"):
        shutil.rmtree(partial)


def _move_out(path: str, aside: str) -> None:
    parent, name = os.path.split(path)
    os.makedirs(aside, mode=0o700, exist_ok=True)
    host_files.flush(os.path.dirname(aside))
    first = f"{aside}/{name.removesuffix(LEAVING)}"
    candidates = itertools.chain([first], (f"{first}.{number}" for number in itertools.count(2)))
    target = next(candidate for candidate in candidates if not os.path.lexists(candidate))
    try:
        os.rename(path, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        _move_to_other_file_system(path, target)
    host_files.flush(aside)
    host_files.flush(parent)


def _move_to_other_file_system(path: str, target: str) -> None:
    """Copies a file or directory, and deletes the original only when the whole copy is durable."""

    def copy(source: str, to: str) -> None:
        host_files.copy_file(source, to, os.stat(source))

    is_directory = os.path.isdir(path)
    if is_directory:
        shutil.copytree(path, target, copy_function=copy)
    else:
        copy(path, target)
    host_files.flush(target)
    host_files.flush(os.path.dirname(target))
    if is_directory:
        shutil.rmtree(path)
    else:
        os.unlink(path)
