"""The owner and mode of files and directories that are created or replaced.

Operators run offline tools as root, and nodes as a user of their own. So what root creates belongs to the owner of the
directory that it is in, and what replaces a file has that file's owner and mode. A command that knows the node's user
names it with `owned_by`.

Changes go through descriptors of files that this process created: in another user's directory a name may have become
a link to any file.
"""

import contextlib
import contextvars
import os
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple, Self

from quorate.metadata.path_checks import is_dir

_OPEN: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
_FILE_MODE: Final = 0o640
PRIVATE: Final = 0o600


class Owner(NamedTuple):
    uid: int
    gid: int

    @classmethod
    def of(cls, path: Path) -> Self:
        stats = path.stat()
        return cls(stats.st_uid, stats.st_gid)


_OWNERS: Final[contextvars.ContextVar[Mapping[Path, Owner]]] = contextvars.ContextVar("owners")


@contextlib.contextmanager
def owned_by(owners: Mapping[Path, Owner]) -> Iterator[None]:
    """Names the user to whom each directory belongs, for the duration of the block.

    If this process is root, what it creates in such a directory, or as one of its parents, gets that owner.
    """
    token = _OWNERS.set(owners)
    try:
        yield
    finally:
        _OWNERS.reset(token)


def give(path: Path, owner: Owner) -> None:
    """Changes the owner of a file or directory if this process runs as root. It does not follow links."""
    with contextlib.suppress(OSError):
        fd = os.open(path, _OPEN)
        try:
            stats = os.fstat(fd)
            if os.geteuid() == 0 and (stat.S_ISDIR(stats.st_mode) or stats.st_nlink == 1):
                os.fchown(fd, *owner)
        finally:
            os.close(fd)


def open_file(path: Path, flags: int) -> int:
    """Opens a file like `os.open`. A file that root creates is given to the owner of its directory."""
    if not flags & os.O_CREAT or os.geteuid() != 0:
        return os.open(path, flags, _FILE_MODE)
    try:
        fd = os.open(path, flags | os.O_EXCL, _FILE_MODE)
    except FileExistsError:
        if flags & os.O_EXCL:
            raise
        return os.open(path, flags, _FILE_MODE)
    _inherit(fd, path)
    return fd


def open_with_access(path: Path, mode: int | None, owner: Owner | None) -> int:
    """Creates or empties a file, and gives it this mode and owner before it has any content. It follows no link.

    Without a mode, the umask decides. Only root can give a file away; any other user sets the group, if it is a member.
    """
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC
    fd = os.open(path, flags, 0o666 if mode is None else PRIVATE)
    try:
        if owner is not None and os.geteuid() == 0:
            os.fchown(fd, *owner)
        elif owner is not None:
            with contextlib.suppress(PermissionError):
                os.fchown(fd, -1, owner.gid)
        if mode is not None:
            os.fchmod(fd, mode)
    except OSError:
        os.close(fd)
        raise
    return fd


def make_directory(path: Path) -> None:
    """Creates one directory, unless it exists; root gives it to the owner of its parent."""
    try:
        path.mkdir()
    except FileExistsError:
        if not is_dir(path):
            raise
        return
    if os.geteuid() == 0:
        fd = os.open(path, _OPEN | os.O_DIRECTORY)
        _inherit(fd, path)
        os.close(fd)


def copy_access(model: Path, path: Path) -> None:
    """Gives a new file or directory the mode, group and owner of `model`, if that exists.

    Only root can give a file away, and some file systems have no owners. Then as much is copied as the system allows.
    """
    with contextlib.suppress(OSError):
        desired, actual = model.stat(), path.lstat()
        if _access(desired) == _access(actual) or (stat.S_ISREG(actual.st_mode) and actual.st_nlink > 1):
            return
        fd = os.open(path, _OPEN)
        try:
            for user, group in ((-1, desired.st_gid), (desired.st_uid, -1)):
                with contextlib.suppress(OSError):
                    os.fchown(fd, user, group)
            os.fchmod(fd, stat.S_IMODE(desired.st_mode))
        finally:
            os.close(fd)


def has_same_access(model: Path, path: Path) -> bool:
    return _access(model.stat()) == _access(path.stat())


def _access(stats: os.stat_result) -> tuple[int, int, int]:
    return stats.st_uid, stats.st_gid, stat.S_IMODE(stats.st_mode)


def _inherit(fd: int, path: Path) -> None:
    """Gives a new file its directory's owner, or the group through which root shares it, as in a Kubernetes volume."""
    with contextlib.suppress(OSError):  # a file system without owners
        owners = _OWNERS.get({})
        below = [directory for directory in owners if directory.is_relative_to(path)]
        for directory in (*below, *path.parents):
            if directory in owners:
                os.fchown(fd, *owners[directory])
                return
        parent = path.parent.stat()
        if parent.st_mode & stat.S_ISVTX:
            return  # such as /tmp: everything in it belongs to its creator
        if parent.st_uid != 0:
            os.fchown(fd, parent.st_uid, parent.st_gid)
        elif parent.st_gid != 0 and parent.st_mode & stat.S_IWGRP:
            os.fchown(fd, -1, parent.st_gid)
            mode = stat.S_IMODE(os.fstat(fd).st_mode)
            os.fchmod(fd, mode | (mode & stat.S_IRWXU) >> 3)
