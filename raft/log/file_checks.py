"""Checks that a running node's files are still the ones in its directory.

A process can keep writing and flushing a file that was unlinked. Its acknowledgements would look durable, but the
next start would find nothing. So a node checks its files every second, and exits if one that it needs has changed.
"""

import errno
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final, NamedTuple, Self

from quorate.metadata.files import File, Files, Mode, read_fully, storage_failed
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.errors import REPLACE

_PROBE_BYTES: Final = 64
_NO_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)
_MISSING_FILE_ERRNOS: Final = (errno.ENOENT, errno.ENOTDIR, errno.EISDIR)


class FileLost(StorageFailed):
    """Another process has removed or replaced a file. `how`: "removed", "replaced" or the like."""

    def __init__(self, path: Path, how: str, remedy: str = REPLACE) -> None:
        self.path = path
        self.how = how
        why = "a restart would not find what this node has acknowledged, so it stops"
        super().__init__(
            f"{path.name} was {how} while the node was running",
            where=str(path),
            why=why,
            remedy="find what changed the directory: a cleaner of temporary files, a mount, a restore.\n"
            f"If the files were only moved, move them back and start the node. Otherwise:\n{remedy}",
        )


@contextmanager
def checking(path: Path) -> Iterator[None]:
    """Converts OSError to FileLost or StorageFailed. A lack of descriptors or memory only skips this check."""
    try:
        yield
    except OSError as error:
        if error.errno in _MISSING_FILE_ERRNOS:
            raise FileLost(path, "removed") from error
        if error.errno not in _NO_RESOURCES:
            raise storage_failed("Checking the files", path, error) from error


def check_same_file(files: Files, path: Path, file: File, written: int) -> None:
    """Checks that `path` still names the open file, with at least `written` bytes."""
    with checking(path), closing(files.open(path, "read")) as named:
        if named.identity() != file.identity():
            raise FileLost(path, "replaced")
        if named.size() < written:
            raise FileLost(path, "truncated")


class Fingerprint(NamedTuple):
    """Recognizes a file that was closed. Its identity is not enough: a new file may get the same inode number."""

    identity: object
    written: int
    last_bytes: bytes

    @classmethod
    def of(cls, file: File, written: int) -> Self:
        position = max(0, written - _PROBE_BYTES)
        return cls(file.identity(), written, read_fully(file, written - position, position))

    def open(self, files: Files, path: Path, mode: Mode, may_differ: Callable[[File], bool]) -> File:
        """Opens the file again. `may_differ` tells whether other or missing last bytes in the same file are acceptable.

        Raises:
            FileLost: it was removed, replaced, truncated or overwritten. OSError: any other error.
        """
        try:
            file = files.open(path, mode)
        except OSError as error:
            if error.errno in _MISSING_FILE_ERRNOS:
                raise FileLost(path, "removed") from error
            raise
        try:
            actual = self.of(file, self.written)
            if actual.identity != self.identity:
                raise FileLost(path, "replaced")
            if actual.last_bytes != self.last_bytes and not may_differ(file):
                is_short = len(actual.last_bytes) < len(self.last_bytes)
                raise FileLost(path, "truncated" if is_short else "overwritten")
        except BaseException:
            file.close()
            raise
        return file


class TailProbe:
    """Notices an older copy that is written over a file in place, as `cp` does: its size may not change."""

    def __init__(self) -> None:
        self._seen: tuple[File, int, bytes] | None = None

    def check(self, path: Path, file: File, written: int) -> None:
        """Checks that the tail seen at the previous call is unchanged, and remembers the current tail."""
        with checking(path):
            if self._seen is not None and self._seen[0] is file:
                _, position, expected = self._seen
                if read_fully(file, len(expected), position) != expected:
                    raise FileLost(path, "overwritten")
            position = max(0, written - _PROBE_BYTES)
            self._seen = file, position, read_fully(file, written - position, position)

    def forget(self) -> None:
        """Forgets the remembered bytes, because the owner itself truncates the file."""
        self._seen = None
