"""Manages one segment file of the log: appends, preallocation, reads through a sparse offset index, and truncation."""

from array import array
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from pathlib import Path
from typing import Final, Self

from quorate.metadata.errors import InvariantViolated, check
from quorate.metadata.files import File, Files, Mode, read_fully, write_fully
from quorate.metadata.ids import Offset
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.log.file_checks import Fingerprint, check_same_file, checking
from quorate.raft.log.layout import PREFIX_BYTES, pack_prefix, segment_name
from quorate.raft.log.scan import ScannedBatch, Stop, next_intact, scan

_INDEX_INTERVAL: Final = 64 * 1024
_COPY_CHUNK: Final = 4 * 1024 * 1024


class Segment:
    """A log segment: the batches from `base` to `end_offset` in the file's first `size` bytes, followed by zeros.

    The index is sparse: one entry per 64 KiB has the position of a batch. It is never written: recovery reads every
    byte anyway, and rebuilds it.

    A log may have more segments than a process has descriptors. So a segment that gets no more batches is sealed and
    may be closed; `opened` then opens its file for each use.
    """

    __slots__ = (
        "_files",
        "_fingerprint",
        "_offsets",
        "_positions",
        "allocated",
        "base",
        "end_offset",
        "file",
        "first_time_ms",
        "is_damaged",
        "is_needed",
        "is_open",
        "path",
        "size",
    )

    def __init__(self, files: Files, file: File, path: Path, base: Offset) -> None:
        self._files = files
        self._fingerprint: Fingerprint | None = None
        self.file = file
        self.is_open = True
        """Whether `file` may be used."""
        self.is_damaged = False
        """Whether damage was found between its batches."""
        self.is_needed = True
        """Whether a start may need its records. That ends once the newest snapshot replaces all of them."""
        self.path = path
        self.base = base
        self.end_offset = base
        self.size = 0
        self.allocated = file.size()
        self.first_time_ms: int | None = None
        self._offsets = array("q")
        self._positions = array("q")

    @classmethod
    def open(cls, files: Files, directory: Path, base: Offset, mode: Mode) -> Self:
        path = directory / segment_name(base)
        return cls(files, files.open(path, mode), path, base)

    def seal(self) -> None:
        """Records how the file is recognized after it was closed."""
        self._fingerprint = Fingerprint.of(self.file, self.size)

    def opened(self, mode: Mode) -> AbstractContextManager[File]:
        """Returns a context manager for the file, which opens it if it was closed. Raises FileLost or OSError."""
        return nullcontext(self.file) if self.is_open else closing(self._open_sealed(mode))

    def reopen(self) -> None:
        """Keeps the file open again, for appends. Raises: FileLost, OSError."""
        if not self.is_open:
            self.file, self.is_open = self._open_sealed("write"), True

    def _open_sealed(self, mode: Mode) -> File:
        if self._fingerprint is None:
            raise InvariantViolated(f"the segment {self.path.name} was closed before it was sealed")
        return self._fingerprint.open(self._files, self.path, mode, self._has_harmless_damage)

    def _has_harmless_damage(self, file: File) -> bool:
        """Tells a damaged or truncated end of an unneeded segment from intact batches of another log."""
        if self.is_needed:
            return False
        entries = scan(file, self.base, self._positions[-1] if self._positions else 0, self.size)
        return any(isinstance(entry, Stop) and entry.position < self.size for entry in entries)

    def check_file(self) -> None:
        """Checks that the path still names this segment. Raises: FileLost, StorageFailed."""
        if self.is_open:
            check_same_file(self._files, self.path, self.file, self.size if self.is_needed else 0)
        else:
            with checking(self.path):
                self._open_sealed("read").close()

    def index_batch(self, batch: RecordBatch) -> None:
        """Adds a batch at the end to the index."""
        position = self.size
        if self.first_time_ms is None:
            self.first_time_ms = batch.append_time_ms
        if not self._positions or position >= self._positions[-1] + _INDEX_INTERVAL:
            self._offsets.append(batch.base_offset)
            self._positions.append(position)
        self.size = position + PREFIX_BYTES + len(batch.data)
        self.end_offset = batch.end_offset

    def skip_to(self, entry: ScannedBatch) -> None:
        """Continues the index at an intact batch that follows damage. The file is not changed."""
        self.is_damaged = True
        self.size, self.end_offset = entry.position, entry.batch.base_offset
        self._offsets.append(self.end_offset)
        self._positions.append(self.size)

    def write(self, batches: Sequence[RecordBatch], flushed_to: Offset) -> None:
        """Appends with one system call; does not call `index_batch`, so it can be retried."""
        buffers: list[bytes] = []
        position = self.size
        for batch in batches:
            buffers.append(pack_prefix(self.base, position, flushed_to, batch.data))
            buffers.append(batch.data)
            position += PREFIX_BYTES + len(batch.data)
        write_fully(self.file, buffers, self.size)

    def allocate(self, upto: int) -> None:
        """Allocates disk space up to that position, if needed."""
        if upto > self.allocated:
            self.file.fallocate(self.allocated, upto - self.allocated)
            self.allocated = upto

    def scan_from(self, offset: Offset) -> Iterator[ScannedBatch]:
        """Yields the intact batches from shortly before `offset` to the end. Damage shows as a gap in their offsets."""
        at = bisect_right(self._offsets, offset) - 1
        position: int | None = self._positions[at] if at >= 0 else 0
        with self.opened("read") as file:
            while position is not None:
                for entry in scan(file, self.base, position, self.size):
                    if isinstance(entry, Stop):
                        intact = next_intact(file, self.base, entry.position, self.size)
                        position = None if intact is None else intact.position
                    else:
                        yield entry

    def position_of(self, end: Offset) -> int:
        """The position of the batch that starts at `end`, or would start there."""
        if end == self.end_offset:
            return self.size
        for entry in self.scan_from(end):
            if entry.batch.base_offset >= end:
                check(
                    entry.batch.base_offset == end, f"offset {end} lies inside a batch, or in a damaged one"
                )
                return entry.position
        check(False, f"offset {end} does not lie in the segment {self.path.name}")
        raise AssertionError  # for type checkers: `check` has raised

    def truncate(self, position: int, end: Offset) -> None:
        """Durably truncates the segment at the byte `position`, where the offset `end` begins."""
        self.file.ftruncate(position)
        self.file.fsync()
        self.allocated = self.size = position
        self.end_offset = end
        keep = bisect_right(self._positions, position - 1)
        del self._offsets[keep:]
        del self._positions[keep:]
        if position == 0:
            self.first_time_ms = None

    def trim(self, file: File) -> None:
        """Frees the disk space after the last batch; nothing more is written here."""
        if self.allocated > self.size:
            file.ftruncate(self.size)
            self.allocated = self.size

    def rewrite_from(self, file: File, offset: Offset) -> int:
        """Writes the bytes of all batches from `offset` on again, in place. Returns how many bytes."""
        at = bisect_right(self._offsets, offset) - 1
        first = position = self._positions[at] if at >= 0 else 0
        while position < self.size:
            chunk = read_fully(file, min(_COPY_CHUNK, self.size - position), position)
            position = write_fully(file, [chunk], position)
        return position - first

    def close(self) -> None:
        self.is_open = False
        self.file.close()
