"""A file system in memory that lets a test act in the middle of a flush."""

from collections.abc import Callable
from pathlib import Path

from quorate.metadata.files import Mode, read_whole
from quorate.raft.log.layout import FLUSHED, unpack_flushed_offset
from tests.raft.log.faulty_files import FaultyFile, FaultyFiles

HERE = Path("/directory")


class _File(FaultyFile):
    def fdatasync(self) -> None:
        """This flush does not cover later writes."""
        super().fdatasync()
        disk = self._disk
        assert isinstance(disk, InterruptedFiles)
        meanwhile, disk.meanwhile = disk.meanwhile, None
        if meanwhile is not None:
            meanwhile()

    def close(self) -> None:
        super().close()
        self._disk.closed.append(self._path.name)  # type: ignore[attr-defined]


class InterruptedFiles(FaultyFiles):
    """Calls `meanwhile` after the next fdatasync, before the flush continues."""

    def __init__(self) -> None:
        super().__init__()
        self.meanwhile: Callable[[], None] | None = None
        self.closed: list[str] = []

    def open(self, path: Path, mode: Mode) -> FaultyFile:
        file = super().open(path, mode)
        return _File(self, file._inode, path)

    def mark(self) -> int | None:
        return unpack_flushed_offset(read_whole(self, HERE / FLUSHED))
