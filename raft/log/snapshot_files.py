"""Writes, validates and reads snapshot files, both this node's own and those fetched from the leader in chunks.

Only a complete, durable snapshot has a name `<offset>-<epoch>.checkpoint`. `*.part` files are unfinished; they are
removed at a restart.
"""

import errno
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, suppress
from pathlib import Path
from typing import Final

from quorate.metadata.errors import InvariantViolated, check
from quorate.metadata.files import (
    MAX_UNFLUSHED_BYTES,
    File,
    Files,
    Mode,
    failing_storage,
    read_fully,
    write_fully,
)
from quorate.metadata.ids import LOG_START, OffsetAndEpoch
from quorate.metadata.records.batch import MAX_STORED_BATCH_BYTES, CorruptBatch, RecordBatch
from quorate.raft.core.damage import Damage
from quorate.raft.core.log_interface import SnapshotNotFound
from quorate.raft.log.errors import REPLACE, SnapshotRefused
from quorate.raft.log.history import StoredSnapshot
from quorate.raft.log.layout import (
    FETCHED_PART_SUFFIX,
    OWN_PART_SUFFIX,
    snapshot_id_of,
    snapshot_name,
)
from quorate.raft.log.reserve import Reserve
from quorate.raft.log.scan import Window
from quorate.raft.log.snapshot_format import BadSnapshot, SnapshotChecker

_LENGTH_BYTES: Final = 4
_HASHED_AT_START: Final = 16 * 1024 * 1024
"""The largest snapshot whose SHA-256 a starting node checks.

For a larger snapshot, a starting node checks only CRCs, offsets and the footer's count. The SHA-256 would take four
times as long. It is checked when the snapshot is loaded or fetched, and by `quorate log verify`. If such a snapshot
is not the newest, the node reads only the header: it will neither load nor offer it.
"""

Failing = Callable[[str, Path], AbstractContextManager[None]]
"""A function like `failing_storage` that also marks the whole log as failed. It takes an action and a path."""


def read_batches(file: File) -> Iterator[tuple[int, RecordBatch]]:
    """Yields the position and the batch for every batch in a snapshot file.

    Raises:
        CorruptBatch: with the position in its text.
    """
    size = file.size()
    window = Window(file, size)
    position = 0
    while position < size:
        head = window.at(position, _LENGTH_BYTES)
        length = _LENGTH_BYTES + int.from_bytes(head[:_LENGTH_BYTES], "big")
        try:
            batch = RecordBatch.decode(window.at(position, min(length, MAX_STORED_BATCH_BYTES)))
        except CorruptBatch as error:
            raise CorruptBatch(f"byte {position}: {error}") from error
        yield position, batch
        position += len(batch.data)


def _check_snapshot_file(
    file: File, snapshot_id: OffsetAndEpoch, mode: Mode, *, is_newest: bool
) -> StoredSnapshot:
    """Reads and validates the file; see `_HASHED_AT_START`.

    Raises:
        CorruptBatch, BadSnapshot: it is not a complete snapshot with that id.
    """
    is_thorough = mode == "read" or file.size() <= _HASHED_AT_START
    checker = SnapshotChecker(snapshot_id, with_digest=is_thorough)
    for _, batch in read_batches(file):
        checker.add(batch)
        if not (is_thorough or is_newest):
            return StoredSnapshot.of(checker.so_far(), file.size())
    return StoredSnapshot.of(checker.finish(), file.size())


def stored_snapshots(
    files: Files, directory: Path, names: Sequence[str], mode: Mode
) -> tuple[list[StoredSnapshot], list[Damage]]:
    """Validates every snapshot of the directory, and returns the intact ones and the damage in older ones.

    `mode` is that of the survey.

    Raises:
        SnapshotRefused: the newest is corrupt; the others cannot replace it.
    """
    snapshots, damaged = [], []
    snapshot_ids = [*filter(None, map(snapshot_id_of, names))]
    for snapshot_id in snapshot_ids:
        is_newest = snapshot_id == snapshot_ids[-1]
        try:
            with closing(files.open(directory / snapshot_name(snapshot_id), "read")) as file:
                snapshots.append(_check_snapshot_file(file, snapshot_id, mode, is_newest=is_newest))
        except (CorruptBatch, BadSnapshot) as error:
            if is_newest:
                raise snapshot_refusal(directory, snapshot_id, str(error), REPLACE) from error
            damaged.append(snapshot_damage(snapshot_id, error))
        except OSError as error:
            if is_newest or not is_damage(error):
                raise
            damaged.append(snapshot_damage(snapshot_id, error))
    return snapshots, damaged


def is_damage(error: BaseException) -> bool:
    """Tells whether the error of a read means that the file has wrong bytes or an unreadable sector."""
    if isinstance(error, OSError):
        return error.errno == errno.EIO
    return isinstance(error, CorruptBatch | BadSnapshot)


def snapshot_damage(snapshot_id: OffsetAndEpoch, error: BaseException) -> Damage:
    name = snapshot_name(snapshot_id)
    return Damage(file_name=name, why=str(error), offset=snapshot_id.offset, snapshot_id=snapshot_id)


def snapshot_refusal(directory: Path, snapshot_id: OffsetAndEpoch, why: str, remedy: str) -> SnapshotRefused:
    return SnapshotRefused(
        f"Snapshot {snapshot_id} is damaged",
        where=directory / snapshot_name(snapshot_id),
        why=f"{why}. It was intact when it was written, so it was corrupted on disk",
        remedy=remedy,
    )


class FileSnapshotWriter:
    """Writes a snapshot of this node. See `log_interface.SnapshotWriter`.

    An error in its own file does not mark the log as failed. A failed flush of the directory does.
    """

    def __init__(
        self,
        files: Files,
        directory: Path,
        snapshot_id: OffsetAndEpoch,
        on_finished: Callable[[StoredSnapshot], None],
        failing: Failing,
    ) -> None:
        self._files = files
        self._failing = failing
        self._target = directory / snapshot_name(snapshot_id)
        self._part = self._target.with_name(self._target.name + OWN_PART_SUFFIX)
        self._id = snapshot_id
        self._checker = SnapshotChecker(snapshot_id)
        self._position = 0
        self._on_finished = on_finished
        with failing_storage("Creating a snapshot", self._part):
            self._file: File | None = files.open(self._part, "replace")

    def append(self, batch: RecordBatch) -> None:
        if self._file is None:
            raise InvariantViolated("a batch for a snapshot that is finished")
        try:
            self._checker.add(batch)
        except BadSnapshot as error:
            raise InvariantViolated(f"snapshot {self._id} is malformed: {error}") from error
        with failing_storage("Writing a snapshot", self._part):
            self._position = write_fully(self._file, [batch.data], self._position)

    def flush(self) -> None:
        if self._file is not None:
            with failing_storage("Flushing a snapshot", self._part):
                self._file.fdatasync()

    def finish(self) -> None:
        if self._file is None:
            raise InvariantViolated("a snapshot is finished once")
        try:
            checked = self._checker.finish()
        except BadSnapshot as error:
            raise InvariantViolated(f"snapshot {self._id} is malformed: {error}") from error
        with failing_storage("Making a snapshot durable", self._part):
            self._file.fsync()
            self._files.rename(self._part, self._target)
            file, self._file = self._file, None
            file.close()
        with self._failing("Making a snapshot durable", self._target.parent):
            self._files.sync_directory(self._target.parent)
        self._on_finished(StoredSnapshot.of(checked, self._position))

    def abort(self) -> None:
        if self._file is not None:
            file, self._file = self._file, None
            with suppress(OSError):  # the next start removes what is left
                file.close()
            with suppress(OSError):
                self._files.remove(self._part)


class _ChunkChecker:
    """Validates a snapshot as its chunks arrive; `finish` reports the first error."""

    def __init__(self, snapshot_id: OffsetAndEpoch) -> None:
        self._checker = SnapshotChecker(snapshot_id)
        self._unparsed = bytearray()
        self._position = 0
        self._problem: str | None = None

    def add(self, chunk: bytes) -> None:
        rest = self._unparsed
        if self._problem is None:
            rest += chunk
        while len(rest) >= (
            size := min(_LENGTH_BYTES + int.from_bytes(rest[:_LENGTH_BYTES]), MAX_STORED_BATCH_BYTES)
        ):
            self._take(size)

    def _take(self, size: int) -> None:
        try:
            self._checker.add(RecordBatch.decode(bytes(self._unparsed[:size])))
        except (CorruptBatch, BadSnapshot) as error:
            self._problem = f"byte {self._position}: {error}"
            self._unparsed.clear()
        del self._unparsed[:size]
        self._position += size

    def check_so_far(self) -> None:
        """Raises BadSnapshot if one of the complete batches is damaged."""
        if self._problem is not None:
            raise BadSnapshot(self._problem)

    def finish(self) -> StoredSnapshot:
        """Returns the snapshot's metadata. Raises BadSnapshot if it is damaged or incomplete."""
        if self._unparsed:
            self._take(len(self._unparsed))
        self.check_so_far()
        return StoredSnapshot.of(self._checker.finish(), self._position)


class TransferCheck:
    """Validates a stored snapshot from the chunks that are served, so that the check needs no read of its own.

    All readers of the snapshot share one check, which the foremost of them advances.
    """

    def __init__(self, snapshot_id: OffsetAndEpoch) -> None:
        self.snapshot_id = snapshot_id
        self.is_finished = False
        self._checker = _ChunkChecker(snapshot_id)
        self._position = 0

    def add(self, position: int, chunk: bytes, size: int) -> None:
        """Checks the part of a chunk that continues the earlier ones. Raises BadSnapshot if it finds damage."""
        if not position <= self._position < position + len(chunk):
            return
        self._checker.add(chunk[self._position - position :])
        self._position = position + len(chunk)
        self._checker.check_so_far()
        if self._position >= size:
            self.is_finished = True
            self._checker.finish()


class FetchedPart:
    """The snapshot that is being fetched: at most one at a time."""

    def __init__(self, files: Files, directory: Path, failing: Failing, reserve: Reserve) -> None:
        self._files = files
        self._failing = failing
        self._reserve = reserve
        self._directory = directory
        self._id: OffsetAndEpoch | None = None
        self._file: File | None = None
        self._checker = _ChunkChecker(LOG_START)
        self._size = 0

    def write(self, snapshot_id: OffsetAndEpoch, position: int, data: bytes) -> None:
        if position == 0:
            self.discard()
            self._id, self._checker = snapshot_id, _ChunkChecker(snapshot_id)
            with self._failing("Creating a fetched snapshot", self._path(snapshot_id)):
                self._file = self._files.open(self._path(snapshot_id), "replace")
        file = self._current(snapshot_id)
        check(position == self._size, f"snapshot {snapshot_id} has {self._size} bytes so far, not {position}")
        with self._failing("Writing a fetched snapshot", self._path(snapshot_id)):
            self._size = self._reserve.retry_if_full(lambda: write_fully(file, [data], position))
            if self._size // MAX_UNFLUSHED_BYTES > position // MAX_UNFLUSHED_BYTES:
                file.fdatasync()
        self._checker.add(data)

    def install(self, snapshot_id: OffsetAndEpoch) -> StoredSnapshot:
        """Renames a complete snapshot to its final name.

        Raises:
            CorruptBatch: it is not a snapshot; the file is removed.
        """
        file = self._current(snapshot_id)
        part = self._path(snapshot_id)
        try:
            snapshot = self._checker.finish()
        except BadSnapshot as error:
            self.discard()
            raise CorruptBatch(f"fetched snapshot {snapshot_id}: {error}") from error
        with self._failing("Making a fetched snapshot durable", part):
            file.fsync()
            self._close()
            self._files.rename(part, self._directory / snapshot_name(snapshot_id))
            self._files.sync_directory(self._directory)
        return snapshot

    def discard(self) -> None:
        if self._id is not None:
            part = self._path(self._id)
            self._close()
            with self._failing("Deleting an incomplete snapshot", part):
                self._files.remove(part)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()

    def _current(self, snapshot_id: OffsetAndEpoch) -> File:
        if self._file is None or self._id != snapshot_id:
            raise InvariantViolated(f"snapshot {snapshot_id} is not being fetched")
        return self._file

    def _close(self) -> None:
        if self._file is not None:
            self._file.close()
        self._file = None
        self._id = None
        self._size = 0

    def _path(self, snapshot_id: OffsetAndEpoch) -> Path:
        return self._directory / (snapshot_name(snapshot_id) + FETCHED_PART_SUFFIX)


class SnapshotReader:
    """Reads the complete snapshots of a directory."""

    def __init__(self, files: Files, directory: Path) -> None:
        self._files = files
        self._directory = directory

    def chunk(self, snapshot_id: OffsetAndEpoch, position: int, max_bytes: int) -> tuple[int, bytes]:
        file = self._open(snapshot_id)
        try:
            with failing_storage("Reading a snapshot", self._path(snapshot_id)):
                size = file.size()
                if not 0 <= position < size:
                    raise ValueError(
                        f"position {position} is not inside snapshot {snapshot_id} of {size} bytes"
                    )
                return size, read_fully(file, min(max_bytes, size - position), position)
        finally:
            file.close()

    def batches(self, snapshot_id: OffsetAndEpoch) -> Iterator[RecordBatch]:
        """Returns a snapshot's batches. The file is opened at once, so a missing snapshot raises here."""
        return self._checked_batches(self._open(snapshot_id), snapshot_id)

    def _checked_batches(self, file: File, snapshot_id: OffsetAndEpoch) -> Iterator[RecordBatch]:
        checker = SnapshotChecker(snapshot_id)
        try:
            for _, batch in read_batches(file):
                checker.add(batch)
                yield batch
            checker.finish()
        except BadSnapshot as error:
            raise CorruptBatch(f"snapshot {snapshot_id}: {error}") from error
        finally:
            file.close()

    def _open(self, snapshot_id: OffsetAndEpoch) -> File:
        try:
            return self._files.open(self._path(snapshot_id), "read")
        except FileNotFoundError as error:
            raise SnapshotNotFound(f"there is no snapshot {snapshot_id}") from error

    def _path(self, snapshot_id: OffsetAndEpoch) -> Path:
        return self._directory / snapshot_name(snapshot_id)
