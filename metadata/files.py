"""Defines a file system interface, its real implementation, and helpers such as atomic file
replacement.

Tests substitute the interface to simulate a failing disk. A background thread frees large deleted files gradually.

`Files` and `File` are the interface of a directory and an open file; `RealFiles` implements it. Calls mirror the
system's: a write may be short, an error is an `OSError`. The helpers below add complete writes, complete reads, and the
atomic replacement of a file. Callers turn errors into `StorageFailed`.
"""

import contextlib
import errno
import os
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, Literal, Protocol

from quorate.metadata import ownership, system
from quorate.metadata.errors import StorageFailed
from quorate.metadata.path_checks import is_dir

Mode = Literal["read", "write", "update", "replace", "new"]
"""How a file is opened. For "read" and "write" it must exist, and for "new" it must not. "update" creates it if it
is missing, and "replace" creates or empties it.
"""

_FLAGS: Final[dict[Mode, int]] = {
    "read": os.O_RDONLY,
    "write": os.O_RDWR,
    "update": os.O_RDWR | os.O_CREAT,
    "replace": os.O_RDWR | os.O_CREAT | os.O_TRUNC,
    "new": os.O_RDWR | os.O_CREAT | os.O_EXCL,
}
_MAX_BUFFERS: Final = 1024  # IOV_MAX
_NOT_ALLOWED: Final = (errno.EACCES, errno.EPERM, errno.EROFS)
_READ_AT_ONCE: Final = 4 * 1024 * 1024
_COMPARE_AT_ONCE: Final = 64 * 1024  # stays in the processor's cache
UNKNOWN_FREE_BYTES: Final = 2**63 - 1
"""The free space of a file system that reports no size, such as ramfs. It is full only when a write fails."""
_LARGE_BYTES: Final = 32 * 1024 * 1024
"""The size above which a thread frees a removed file, because the kernel does that work in the last `close`."""
_FREE_BYTES: Final = 4 * 1024 * 1024
_FREE_PAUSE_S: Final = 0.2
_FREEING: Final = threading.BoundedSemaphore(8)
"""Limits the threads that free files, because each holds a descriptor. Further files are freed at once."""
MAX_UNFLUSHED_BYTES: Final = 1024 * 1024
"""How much of a snapshot may be unflushed. A flush of the log may have to wait for the flush of another file."""


class File(Protocol):
    """An open file. Positions are explicit, so two threads may use it concurrently."""

    def pread(self, size: int, position: int) -> bytes:
        """Reads up to `size` bytes, or fewer at the end of the file."""
        ...

    def pwritev(self, buffers: Sequence[bytes | memoryview], position: int) -> int:
        """Writes the buffers and returns the number of bytes written, which may be less than their total."""
        ...

    def fdatasync(self) -> None: ...

    def fsync(self) -> None: ...

    def ftruncate(self, size: int) -> None: ...

    def fallocate(self, position: int, size: int) -> None:
        """Allocates these bytes; new ones read as zeros, existing ones are kept."""
        ...

    def size(self) -> int: ...

    def identity(self) -> object:
        """Returns a value that is equal for two open files if they are the same file."""
        ...

    def try_lock(self, *, shared: bool = False) -> bool:
        """Takes the file's exclusive lock, until it is closed; False if another process has it.

        shared: only checks whether another process has it exclusively; works on a file opened for reading.
        """
        ...

    def close(self) -> None: ...


class Files(Protocol):
    """Directories and their entries."""

    def open(self, path: Path, mode: Mode) -> File: ...

    def names(self, directory: Path) -> list[str]:
        """The names in the directory, sorted.

        Raises:
            FileNotFoundError: there is no such directory.
        """
        ...

    def rename(self, source: Path, target: Path) -> None: ...

    def remove(self, path: Path) -> None: ...

    def sync_directory(self, directory: Path) -> None:
        """Makes created, renamed and removed names durable."""
        ...

    def make_directory(self, directory: Path) -> None:
        """Creates a directory and its parents, unless they exist."""
        ...

    def free_bytes(self, directory: Path) -> int: ...


class RealFile:
    """A file descriptor."""

    __slots__ = ("_fd", "_path", "_write_lock")

    def __init__(self, fd: int, path: Path) -> None:
        self._fd = fd
        self._path = path
        self._write_lock = threading.Lock()

    def pread(self, size: int, position: int) -> bytes:
        return os.pread(self._fd, size, position)

    def pwritev(self, buffers: Sequence[bytes | memoryview], position: int) -> int:
        with self._write_lock:
            return system.pwritev(self._fd, buffers, position)

    def fdatasync(self) -> None:
        system.fdatasync(self._fd)

    def fsync(self) -> None:
        system.fsync(self._fd)

    def ftruncate(self, size: int) -> None:
        os.ftruncate(self._fd, size)

    def fallocate(self, position: int, size: int) -> None:
        system.fallocate(self._fd, position, size, self._write_lock)

    def size(self) -> int:
        return os.fstat(self._fd).st_size

    def identity(self) -> object:
        stats = os.fstat(self._fd)
        return stats.st_dev, stats.st_ino

    def try_lock(self, *, shared: bool = False) -> bool:
        return system.try_lock(self._fd, shared=shared)

    def close(self) -> None:
        fd, self._fd = self._fd, -1
        if fd < 0:
            return
        stats = os.fstat(fd)
        if stats.st_nlink == 0 and stats.st_size > _LARGE_BYTES and _FREEING.acquire(blocking=False):
            with contextlib.suppress(RuntimeError):  # no thread can be started
                threading.Thread(target=_free, args=(fd, self._path.parent), name="free", daemon=True).start()
                return
            _FREEING.release()
        os.close(fd)


def _free(fd: int, directory: Path) -> None:
    try:
        _free_in_steps(fd, directory)
        os.close(fd)
    finally:
        _FREEING.release()


def _free_in_steps(fd: int, directory: Path) -> None:
    """Shrinks a removed file in steps: freeing it at once delays all flushes of the file system."""
    with contextlib.suppress(OSError):
        RealFiles().sync_directory(directory)  # otherwise a crash could bring back the shortened file
        if system.is_only_user(fd):
            for size in reversed(range(0, os.fstat(fd).st_size, _FREE_BYTES)):
                os.ftruncate(fd, size)
                time.sleep(_FREE_PAUSE_S)


def _keep_open_if_large(path: Path) -> contextlib.AbstractContextManager[object]:
    """Keeps a large file open while it is unlinked, so that `RealFile.close` frees its space."""
    with contextlib.suppress(OSError):
        if os.lstat(path).st_size > _LARGE_BYTES:
            return contextlib.closing(RealFile(os.open(path, os.O_RDWR), path))
    return contextlib.nullcontext()


class RealFiles:
    """The operating system's files. `ownership` decides about the owner and mode of new ones."""

    def open(self, path: Path, mode: Mode) -> File:
        return RealFile(ownership.open_file(path, _FLAGS[mode] | os.O_CLOEXEC), path)

    def names(self, directory: Path) -> list[str]:
        return sorted(os.listdir(directory))

    def rename(self, source: Path, target: Path) -> None:
        ownership.copy_access(target, source)
        with _keep_open_if_large(target):
            os.replace(source, target)

    def remove(self, path: Path) -> None:
        with _keep_open_if_large(path):
            os.unlink(path)

    def sync_directory(self, directory: Path) -> None:
        fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            system.fsync(fd)
        finally:
            os.close(fd)

    def make_directory(self, directory: Path) -> None:
        for path in (*reversed(directory.parents), directory):
            if not is_dir(path):
                ownership.make_directory(path)
                self.sync_directory(path.parent)

    def free_bytes(self, directory: Path) -> int:
        stats = os.statvfs(directory)
        if stats.f_blocks == 0 and stats.f_bavail == 0:
            return UNKNOWN_FREE_BYTES
        return stats.f_bavail * stats.f_frsize


class FilesWithAccess(RealFiles):
    """Real files for `replace_file`, where the caller chooses the mode and owner of the new file."""

    def __init__(self, permissions: int | None, owner: ownership.Owner | None = None) -> None:
        self._access = permissions, owner

    def open(self, path: Path, mode: Mode) -> File:
        if mode != "replace":
            return super().open(path, mode)
        path.unlink(missing_ok=True)  # another user may have a leftover open, or may have linked it
        return RealFile(ownership.open_with_access(path, *self._access), path)

    def rename(self, source: Path, target: Path) -> None:
        os.replace(source, target)


USER_FILES: Final = FilesWithAccess(None)
"""For files without secrets that other operators may need to read. The umask decides their mode."""


@contextlib.contextmanager
def failing_storage(action: str, path: Path) -> Iterator[None]:
    """Converts the system's errors to `StorageFailed`, with a text for operators."""
    try:
        yield
    except OSError as error:
        raise storage_failed(action, path, error) from error


def storage_failed(action: str, path: Path, error: OSError) -> StorageFailed:
    name = errno.errorcode.get(error.errno or 0, "no error number")
    if error.errno == errno.ENOSPC:
        why = "the file system is full, and the node's reserve is used up or too small"
        remedy = "free some space on this file system, then start the node again"
    elif error.errno in _NOT_ALLOWED:
        why = "this user lacks the permission"
        remedy = (
            "start the node as the user who owns the directory, or give it that directory;\n"
            "the file system must not be mounted read-only"
        )
    else:
        why = "after such an error the content of the disk is unknown, so nothing is retried"
        remedy = (
            "check the system log for disk errors, then start the node again;\n"
            "it reads the whole log and refuses to start if acknowledged data is missing"
        )
    what = f"{action} failed: {error.strerror or error} ({name})"
    return StorageFailed(what, where=str(path), why=why, remedy=remedy)


def write_fully(file: File, buffers: Sequence[bytes | memoryview], position: int) -> int:
    """Writes everything, also after short writes. Returns the position after it."""
    for first in range(0, len(buffers), _MAX_BUFFERS):
        group = buffers[first : first + _MAX_BUFFERS]
        size = sum(map(len, group))
        written = file.pwritev(group, position)
        position += written
        if written < size:
            position = _write_rest(file, memoryview(b"".join(group))[written:], position)
    return position


def _write_rest(file: File, rest: memoryview, position: int) -> int:
    while rest:
        written = file.pwritev([rest], position)
        if written <= 0:
            raise OSError(errno.EIO, "a write wrote nothing")
        position += written
        rest = rest[written:]
    return position


def read_fully(file: File, size: int, position: int) -> bytes:
    """Reads `size` bytes, or fewer at the end of the file, and continues after short reads."""
    data = file.pread(size, position)
    if len(data) == size or not data:
        return data
    parts = [data]
    missing = size - len(data)
    position += len(data)
    while missing and (more := file.pread(missing, position)):
        parts.append(more)
        missing -= len(more)
        position += len(more)
    return b"".join(parts)


def read_whole(files: Files, path: Path) -> bytes:
    file = files.open(path, "read")
    try:
        return read_fully(file, file.size(), 0)
    finally:
        file.close()


def replace_file(files: Files, path: Path, content: bytes, *, suffix: str = ".tmp") -> None:
    """Writes a temporary file, fsyncs, renames, fsyncs the directory: after a crash the old or the new file exists."""
    temporary = path.with_name(path.name + suffix)
    file = files.open(temporary, "replace")
    try:
        write_fully(file, [content], 0)
        file.fsync()
    finally:
        file.close()
    files.rename(temporary, path)
    files.sync_directory(path.parent)


def make_directory_like(model: Path, directory: Path, owner: ownership.Owner | None = None) -> None:
    """Creates a directory, unless it exists, and gives it the access of `model`, or its mode and this owner.

    Nothing is flushed in between. Otherwise a power cut would leave the default mode, which a repeated command would
    take for the operator's choice.
    """
    files, is_new = RealFiles(), not is_dir(directory)
    files.make_directory(directory.parent)
    ownership.make_directory(directory)
    ownership.copy_access(model, directory)
    if owner is not None:
        ownership.give(directory, owner)
    files.sync_directory(directory)
    if is_new:
        files.sync_directory(directory.parent)


def copy_file(files: Files, source: Path, target: Path) -> None:
    """Copies `source` to the new file `target`, and flushes the copy."""
    with (
        contextlib.closing(files.open(source, "read")) as reading,
        contextlib.closing(files.open(target, "new")) as writing,
    ):
        position = 0
        while chunk := read_fully(reading, _READ_AT_ONCE, position):
            position = write_fully(writing, [chunk], position)
        writing.fsync()


def only_zeros(file: File, position: int, size: int) -> bool:
    """Whether all bytes between `position` and `size` are zero."""
    while position < size:
        chunk = read_fully(file, min(_COMPARE_AT_ONCE, size - position), position)
        if not chunk:
            return True
        if chunk != bytes(len(chunk)):
            return False
        position += len(chunk)
    return True
