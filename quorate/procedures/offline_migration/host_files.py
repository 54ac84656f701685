"""Writes, copies and syncs files on a Kafka broker's host for the offline migration, keeping owners and modes. It
also takes Kafka's log directory locks, so that the broker cannot start meanwhile.

A process may be killed between any two calls. What it leaves has a fixed name, and the next run removes it.
"""

import contextlib
import os
import shutil
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from quorate.disks.kafka_disks.host_blockers import Blocked, host_blocker, raise_if_any
from quorate.disks.kafka_disks.log_dirs import (
    LOCK,
    Broker,
    LogDir,
    checkpoint,
    in_use,
    read_only,
    running,
)
from quorate.disks.kafka_disks.meta_properties import META
from quorate.metadata import system
from quorate.metadata.files import FilesWithAccess, RealFile, replace_file, write_fully
from quorate.metadata.findings import Finding
from quorate.metadata.ownership import Owner, open_with_access

_TEMPORARY: Final = ".quorate-tmp"
_OWN_LOCK: Final = "quorate-offline.lock"
_READ_WRITE: Final = 0o666


def write_file(path: str, data: bytes, like: os.stat_result) -> None:
    """Writes a file in place, with the owner and permissions of `like`."""
    with contextlib.closing(RealFile(open_with_access(Path(path), *_access(like)), Path(path))) as file:
        write_fully(file, [data], 0)


def replace_durably(path: str, data: bytes, like: os.stat_result) -> None:
    """Replaces a file atomically, with the owner and permissions of `like`."""
    replace_file(FilesWithAccess(*_access(like)), Path(path), data, suffix=_TEMPORARY)


def _access(like: os.stat_result) -> tuple[int, Owner]:
    mode = stat.S_IMODE(like.st_mode)
    return mode & _READ_WRITE if stat.S_ISDIR(like.st_mode) else mode, Owner(like.st_uid, like.st_gid)


def update_checkpoint(directory: LogDir, name: str, offsets: Mapping[str, int]) -> None:
    """Sets the offsets of these replicas in one of Kafka's checkpoint files."""
    updated = {**checkpoint(directory, name), **offsets}
    rows = [f"{' '.join(replica.rsplit('-', 1))} {offset}\n" for replica, offset in updated.items()]
    content = f"0\n{len(rows)}\n{''.join(rows)}".encode()
    replace_durably(f"{directory.path}/{name}", content, os.stat(f"{directory.path}/{META}"))


def copy_file(source: str, target: str, like: os.stat_result) -> None:
    """Copies a file durably, and keeps its modification time, by which Kafka dates messages of format v0."""
    write_file(target, b"", like)
    shutil.copyfile(source, target)
    original = os.stat(source)
    os.utime(target, ns=(original.st_atime_ns, original.st_mtime_ns))
    flush(target)


def make_directory(path: str, like: os.stat_result) -> None:
    os.mkdir(path)
    if os.geteuid() == 0:
        os.chown(path, like.st_uid, like.st_gid)
    os.chmod(path, stat.S_IMODE(like.st_mode))


def remove_temporary(path: str) -> None:
    remove(path + _TEMPORARY)


def remove(path: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)


def flush(path: str) -> None:
    fd = os.open(path, os.O_RDONLY)
    try:
        system.fsync(fd)
    finally:
        os.close(fd)


def flush_all(directories: Iterable[str], name: str) -> None:
    """Makes the file of this name, or its absence, durable in each directory: one call for each file system."""
    flushed: set[int] = set()
    for directory in directories:
        device = os.stat(directory).st_dev
        if device in flushed:
            continue
        fd = os.open(directory, os.O_RDONLY)
        try:
            if system.sync_file_system(fd):
                flushed.add(device)
            else:
                with contextlib.suppress(FileNotFoundError):
                    flush(f"{directory}/{name}")
                system.fsync(fd)
        finally:
            os.close(fd)


def not_owned(paths: Iterable[str]) -> Iterator[Finding]:
    """Yields a blocker for each path that another user owns, unless this process runs as root."""
    user = os.geteuid()
    for path in paths:
        if user not in (0, owner := os.stat(path).st_uid):
            message = f"it belongs to user {owner}, and this command runs as user {user}"
            yield host_blocker(
                code="owner", path=path, message=message, remedy="run it as the broker's user, or as root"
            )


@contextlib.contextmanager
def locked(broker: Broker, *, dry_run: bool) -> Iterator[None]:
    """Locks a broker's log directories, so that it cannot start. A dry run only checks that it is not running.

    Raises:
        Blocked
    """
    paths: Sequence[str] = [log_dir.path for log_dir in broker.directories]
    raise_if_any(broker.id, [*running(broker), *not_owned(paths), *read_only(paths)])
    with contextlib.ExitStack() as stack:
        for path in () if dry_run else paths:
            stack.enter_context(_lock(broker.id, path))
        yield


@contextlib.contextmanager
def _lock(broker: int, directory: str) -> Iterator[None]:
    """Holds Kafka's lock on one log directory.

    Kafka removes its lock file at a clean shutdown. One that is created here has a second name that marks it for
    removal.
    """
    path, own = f"{directory}/{LOCK}", f"{directory}/{_OWN_LOCK}"
    if not os.path.lexists(path):
        write_file(own, b"", os.stat(directory))
        with contextlib.suppress(FileExistsError):
            os.link(own, path)
    fd = os.open(path, os.O_RDWR | os.O_NOFOLLOW)
    try:
        if not system.try_lock(fd, shared=False) or not system.is_file_at(fd, path):
            raise Blocked(broker, [in_use(directory, system.lock_holder(fd))])
        try:
            yield
        finally:
            if system.is_file_at(fd, own):
                remove(path)
            remove(own)
    finally:
        os.close(fd)
