"""Keeps a preallocated file, and deletes it when the disk is full, so that the node can still store records and
votes.
"""

import contextlib
import errno
from collections.abc import Callable
from pathlib import Path

from quorate.metadata.files import Files
from quorate.raft.log.layout import RESERVE


class Reserve:
    """A preallocated file whose space is released when the disk is full.

    When a write finds the disk full, the file is deleted and the write retried, once. Until the file exists again,
    `free_bytes` returns 0. So the node rejects writes and a leader resigns, with disk space left for its votes.
    """

    def __init__(self, files: Files, directory: Path, size: int) -> None:
        self._files = files
        self._directory = directory
        self._path = directory / RESERVE
        self._size = size
        self._held = False

    def ensure(self) -> bool:
        """Creates the reserve file unless it exists. Returns False if there is no disk space for it."""
        if self._held:
            return True
        file = self._files.open(self._path, "update")
        try:
            file.fallocate(0, self._size)
            self._held = True
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
        finally:
            file.close()
        if not self._held:
            self._files.remove(self._path)  # it may have used the last blocks
        return self._held

    def release(self) -> bool:
        """Deletes the reserve file. Returns False if the reserve was not held."""
        if not self._held:
            return False
        self._held = False
        with contextlib.suppress(FileNotFoundError):  # an operator may have freed space
            self._files.remove(self._path)
        self._files.sync_directory(self._directory)  # only then the file system reuses the blocks
        return True

    def retry_if_full[T](self, write: Callable[[], T]) -> T:
        """Calls `write`, and again without the reserve if the disk is full. `write` must be repeatable."""
        try:
            return write()
        except OSError as error:
            if error.errno != errno.ENOSPC or not self.release():
                raise
            return write()

    def free_bytes(self) -> int:
        """The free disk space; 0 while the reserve does not exist. Creates the reserve when there is space again:
        otherwise a node with a briefly full disk would reject writes until its restart."""
        free = self._files.free_bytes(self._directory)
        if not self._held and free > self._size and self.ensure():
            free = self._files.free_bytes(self._directory)
        return free if self._held else 0
