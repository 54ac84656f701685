"""Saves the records that a controller or an ensemble member is about to remove because the leader's log differs.

Raft only truncates records that were never committed, and only replaces a log with a snapshot that contains it. That
no longer holds if another voter's directory was reverted, or created again with its old id. This node may then have
the last copy of an acknowledged record. It stops if it can tell (`safeguards.reverted_log`). It cannot tell if it has
not heard of the commit, or if the leader has deleted that part of its log. So it always saves what it removes.

Each copy is a folder `.discarded/<log end offset>-<epoch>` that the offline tools can read. The node never reads it.

A node that cannot write a copy warns and continues.
"""

import contextlib
import os
import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from quorate.metadata.files import RealFiles, copy_file
from quorate.metadata.ids import FIRST_OFFSET, Offset
from quorate.metadata.path_checks import exists
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import LeaderChangeRecord
from quorate.metadata.records.declare import Record
from quorate.raft.core.log_interface import MAX_BATCHES_PER_READ, Log
from quorate.raft.log.layout import (
    BOOTSTRAP,
    DISCARDED,
    META_PROPERTIES,
    QUORUM_STATE,
    segment_base,
    snapshot_name,
)
from quorate.raft.log.segment import Segment

MAX_COPIES: Final = 16
MAX_AGE_MS: Final = 7 * 24 * 3600 * 1000
MAX_NEWER_BYTES: Final = 256 * 1024 * 1024
"""A copy is deleted once the newer ones exceed this size. Its own size does not count, so a large log is kept too."""
_READ_BYTES: Final = 1024 * 1024
_FOLDER_NAME: Final = re.compile(r"[0-9]+-[0-9]+(-[0-9]+)?")


class _Copy(NamedTuple):
    saved_ms: float
    path: Path
    byte_count: int


class DiscardedRecords:
    """The saved copies in one metadata directory. Only one thread may use this object at a time."""

    def __init__(self, directory: Path, log: Log, no_op_types: tuple[type[Record], ...] = ()) -> None:
        """`no_op_types` are the records that an idle leader appends, which are not worth saving."""
        self._skipped_types: tuple[type[Record], ...] = (LeaderChangeRecord, *no_op_types)
        self._files = RealFiles()
        self._directory = directory
        self._log = log
        self._copies = self._list_copies()

    def save_tail(self, start: Offset) -> Path | None:
        """Saves the batches from `start` on, and returns the folder, or None if they change nothing.

        Raises:
            OSError: nothing was saved.
        """
        if not any(map(self._has_changes, self._batches_from(start))):
            return None
        return self._save(lambda folder: self._write_tail(folder, start))

    def save_log(self) -> Path | None:
        """Saves all segments and the newest snapshot, and returns the folder, or None if the log is empty.

        Raises:
            OSError: nothing was saved.
        """
        return self._save(self._link_log) if self._log.summary().end.offset > 0 else None

    def delete_expired(self, wall_ms: int, spare_bytes: int) -> list[Path]:
        """Deletes the oldest copies until the rest are within the limits, and returns their folders.

        `spare_bytes` is the free space beyond what the node needs. If it is negative, copies make up for it.
        """
        deleted = []
        while self._copies:
            oldest, total_bytes = self._copies[0], sum(copy.byte_count for copy in self._copies)
            if (
                len(self._copies) <= MAX_COPIES
                and wall_ms - oldest.saved_ms <= MAX_AGE_MS
                and total_bytes - oldest.byte_count <= MAX_NEWER_BYTES
                and spare_bytes >= 0
            ):
                break
            self._delete(self._copies.pop(0).path)
            spare_bytes += oldest.byte_count
            deleted.append(oldest.path)
        return deleted

    def _save(self, fill: Callable[[Path], None]) -> Path:
        end = self._log.summary().end
        folder = self._directory / DISCARDED / f"{end.offset}-{end.epoch}"
        repeats = 0
        while exists(folder):  # another history may have ended at the same position
            repeats += 1
            folder = folder.with_name(f"{end.offset}-{end.epoch}-{repeats}")
        try:
            self._files.make_directory(folder)
            self._link(META_PROPERTIES, folder)
            fill(folder)
            self._files.sync_directory(folder)
        except OSError:
            self._delete(folder)
            raise
        finally:
            self._copies = self._list_copies()
        return folder

    def _batches_from(self, start: Offset) -> Iterator[RecordBatch]:
        end = self._log.summary().end.offset
        while start < end:
            batches = self._log.read(start, end, _READ_BYTES, MAX_BATCHES_PER_READ)
            yield from batches
            start = batches[-1].end_offset

    def _has_changes(self, batch: RecordBatch) -> bool:
        """Tells whether a batch may have more than the record that a new or an idle leader appends."""
        with contextlib.suppress(ValueError):  # a standby stores records that it cannot decode
            return batch.record_count != 1 or not isinstance(batch.records()[0], self._skipped_types)
        return True

    def _write_tail(self, folder: Path, start: Offset) -> None:
        with contextlib.closing(Segment.open(self._files, folder, start, "new")) as segment:
            for batch in self._batches_from(start):
                segment.write([batch], FIRST_OFFSET)
                segment.index_batch(batch)
            segment.file.fsync()

    def _link_log(self, folder: Path) -> None:
        snapshots = [snapshot_name(snapshot_id) for snapshot_id in self._log.summary().snapshots[-1:]]
        for name in self._files.names(self._directory):
            if segment_base(name) is not None or name in (*snapshots, QUORUM_STATE, BOOTSTRAP):
                self._link(name, folder)

    def _link(self, name: str, folder: Path) -> None:
        """Adds a file to a copy with a hard link, or copies it on a file system that has none."""
        try:
            os.link(self._directory / name, folder / name)
        except OSError:
            copy_file(self._files, self._directory / name, folder / name)

    def _delete(self, folder: Path) -> None:
        with contextlib.suppress(OSError):
            for name in self._files.names(folder):
                self._files.remove(folder / name)  # frees a large file gradually
        shutil.rmtree(folder, ignore_errors=True)

    def _list_copies(self) -> list[_Copy]:
        """Lists the copies, oldest first. An operator may move them away or rename them at any time."""
        copies = []
        with contextlib.suppress(OSError):
            for folder in (self._directory / DISCARDED).iterdir():
                if _FOLDER_NAME.fullmatch(folder.name) and not folder.is_symlink():
                    with contextlib.suppress(OSError):
                        byte_count = sum(file.stat().st_size for file in folder.iterdir())
                        copies.append(_Copy(folder.stat().st_mtime * 1000, folder, byte_count))
        return sorted(copies)
