"""Stores the Raft log in segment files: appends, flushes, reads, truncation, snapshots and the deletion of old
data.

Files `<base offset>.log`, each a sequence of (prefix, batch); see `layout`. Disk space is allocated ahead in steps, so
that a full disk is detected between batches and not inside one. The newest batches are also kept in memory, because
followers fetch those, and so are the last that were read. Only the newest segments stay open; the others are opened
for each read. `recovery` opens the log, `snapshot_files` handles snapshots.

Two threads use it: the owner, and a worker in `flush` (or in a snapshot writer's `finish`). One lock guards their
shared state; it is never held during a system call.
"""

import contextlib
import errno
import threading
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import attrgetter
from pathlib import Path
from typing import Final, Self

import attrs

from quorate.metadata.errors import InvariantViolated, check
from quorate.metadata.files import Files, failing_storage, storage_failed, write_fully
from quorate.metadata.ids import LOG_START, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.raft.core.damage import Damage, DamagedRecords, KnownDamage
from quorate.raft.core.log_interface import (
    ANY_COUNT,
    LogPart,
    LogSummary,
    LogUse,
    SnapshotNotFound,
    SnapshotWriter,
    StorageFailed,
    no_callback,
)
from quorate.raft.log.batch_run import BatchRun
from quorate.raft.log.damage import set_aside_files
from quorate.raft.log.file_checks import FileLost, TailProbe, check_same_file, checking
from quorate.raft.log.history import StoredSnapshot
from quorate.raft.log.layout import FLUSHED, PREFIX_BYTES, pack_flushed_offset, snapshot_name
from quorate.raft.log.recovery import (
    RecoveryReport,
    Survey,
    recover,
    remove_segments,
    reset_segments,
    survey,
    write_mark,
)
from quorate.raft.log.reserve import Reserve
from quorate.raft.log.scan import ScannedBatch
from quorate.raft.log.segment import Segment
from quorate.raft.log.snapshot_files import (
    FetchedPart,
    FileSnapshotWriter,
    SnapshotReader,
    TransferCheck,
    is_damage,
    snapshot_damage,
)
from quorate.raft.log.snapshot_format import BadSnapshot

_BASE: Final = attrgetter("base")
_SEGMENTS_PER_CHECK: Final = 64
_OPEN_SEGMENTS: Final = 4
"""How many segments before the active one stay open, besides those that a running flush uses."""


@attrs.frozen(kw_only=True)
class LogConfig:
    """Segment, preallocation and cache limits of a log. The first two defaults are Kafka's."""

    segment_bytes: int = 1024 * 1024 * 1024
    """metadata.log.segment.bytes: a segment that would exceed it is followed by a new one."""
    segment_ms: int = 7 * 24 * 3600 * 1000
    """metadata.log.segment.ms: the age at which a new segment starts, measured by the batches' append times."""
    aged_segments_max: int = 32
    """A log with this many segments starts no further one because of age: a short age would give each batch a file."""
    segment_outlived_bytes: int = 1024 * 1024
    """If this much of the active segment is below the log start, a new segment starts: otherwise retention could free
    nothing before it is full."""
    preallocate_bytes: int = 16 * 1024 * 1024
    """The step of allocation; the next step is allocated when half of the last is used."""
    reserve_bytes: int = 8 * 1024 * 1024
    tail_cache_bytes: int = 16 * 1024 * 1024
    tail_cache_batches: int = 10_000


class SegmentedLog:
    """The file-backed implementation of `log_interface.Log`, which documents the shared methods."""

    def __init__(self, files: Files, directory: Path, config: LogConfig, recovered: Survey) -> None:
        self._files = files
        self._directory = directory
        self._config = config
        self._segments = recovered.segments
        self._recent: list[Segment] = []
        """The open segments before the active one, oldest first."""
        self._history = recovered.history
        self._roll_early = False
        """Most of the active segment is below the log start: the next batch starts a new one."""
        self._tail = BatchRun()
        self._older = BatchRun()
        """The batches that were last read from the files. After a restart, all brokers may fetch the same ones."""
        self._probe = TailProbe()
        self._next_checked = 0
        self._snapshots = SnapshotReader(files, directory)
        self._transfer_check: TransferCheck | None = None
        self.damage = KnownDamage(
            at_start=recovered.damage, file_names={damage.file_name for damage in recovered.damage}
        )
        self._left_out = [
            *(segment.path.name for segment in recovered.skipped),
            *(damage.file_name for damage in recovered.damage if damage.snapshot_id is not None),
        ]
        """The files that recovery has left out, and that `set_aside_damaged` renames."""
        self.reserve = Reserve(files, directory, config.reserve_bytes)
        self._fetched = FetchedPart(files, directory, self._failing, self.reserve)
        with failing_storage("Opening the flushed mark", directory):
            self._mark = files.open(directory / FLUSHED, "update")
        self._mark_is_named = True
        self._lock = threading.Lock()
        # The lock guards everything below.
        self._unflushed: dict[Segment, None] = {}
        self._new_names = False
        self._written_end = self._flushed_end = self._history.end_offset
        self._flushing: tuple[Segment, ...] | None = None
        self._dropped: list[Segment] = []
        self._failure: StorageFailed | None = None

    @classmethod
    def open(
        cls, files: Files, directory: Path, config: LogConfig | None = None, surveyed: Survey | None = None
    ) -> tuple[Self, RecoveryReport]:
        """Recovers and opens the log of an existing directory. A given survey must have used the mode "update".

        Raises:
            StorageRefused: the log must not be used. StorageFailed: an I/O error.
        """
        recovered = recover(files, directory, surveyed or survey(files, directory, "update"))
        log = cls(files, directory, config or LogConfig(), recovered)
        with failing_storage("Reserving disk space", directory):
            log.reserve.ensure()
        return log, recovered.report()

    def summary(self) -> LogSummary:
        return self._history.summary()

    # Writing

    def append(self, batches: Sequence[RecordBatch], flushed_to: Offset) -> None:
        self._raise_if_failed()
        if flushed_to > self._written_end:
            raise InvariantViolated(f"the flushed offset {flushed_to} is beyond the log end")
        for batch in batches:
            self._history.on_append(batch)
        for segment, group in self._assign_to_segments(batches):
            try:  # not `_failing`: every write passes here
                self._write(segment, group, flushed_to)
            except OSError as error:
                raise self._failed("Writing to the log", segment.path, error) from error
        for batch in batches:
            self._tail.append(batch)
        self._tail.shrink(self._config.tail_cache_bytes, self._config.tail_cache_batches)

    def _assign_to_segments(
        self, batches: Sequence[RecordBatch]
    ) -> Iterator[tuple[Segment, list[RecordBatch]]]:
        """Assigns batches to segments; creates new segments if needed."""
        active = self._segments[-1]
        group: list[RecordBatch] = []
        position = active.size
        first_time_ms = active.first_time_ms
        for batch in batches:
            size = PREFIX_BYTES + len(batch.data)
            early, self._roll_early = self._roll_early, False
            if position and (  # an empty segment already has the name that the new one would get
                early
                or position + size > self._config.segment_bytes
                or (
                    first_time_ms is not None
                    and batch.append_time_ms - first_time_ms >= self._config.segment_ms
                    and len(self._segments) < self._config.aged_segments_max
                )
            ):
                if group:
                    yield active, group
                active = self._roll(batch.base_offset)
                group, position, first_time_ms = [], 0, None
            if first_time_ms is None:
                first_time_ms = batch.append_time_ms
            group.append(batch)
            position += size
        if group:
            yield active, group

    def _write(self, segment: Segment, group: list[RecordBatch], flushed_to: Offset) -> None:
        end = segment.size + sum(PREFIX_BYTES + len(batch.data) for batch in group)
        if end > segment.allocated:
            self._allocate(segment, end)
        self.reserve.retry_if_full(lambda: segment.write(group, flushed_to))
        for batch in group:
            segment.index_batch(batch)
        with self._lock:
            # After the write: otherwise a concurrent flush of the segment could count these bytes as flushed.
            self._unflushed[segment] = None
            self._written_end = segment.end_offset

    def _allocate(self, segment: Segment, end: int) -> None:
        """Allocates a whole step; on a full disk only what is needed, finally from the reserve."""
        step = max(self._config.preallocate_bytes, 1)
        upto = max(min(-(-end // step) * step, self._config.segment_bytes), end)
        try:
            segment.allocate(upto)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            self.reserve.retry_if_full(lambda: segment.allocate(end))

    def _roll(self, base: Offset) -> Segment:
        with self._failing("Creating a segment", self._directory):
            fresh = self.reserve.retry_if_full(
                lambda: Segment.open(self._files, self._directory, base, "new")
            )
            full = self._segments[-1]
            full.trim(full.file)  # a broker never flushes
            full.seal()
        with self._lock:
            self._unflushed[full] = None  # a running flush may allocate ahead again
            self._segments.append(fresh)
            self._new_names = True
        self._recent.append(full)
        self._close_old_segments()
        return fresh

    def _close_old_segments(self) -> None:
        """Closes all but the newest segments, even unflushed ones, which a broker would otherwise keep open.

        A flush opens such a file again. That covers the writes of every descriptor, and Linux reports a write error
        that no descriptor has seen to the next one.
        """
        with self._lock:
            old = [
                recent for recent in self._recent[:-_OPEN_SEGMENTS] if recent not in (self._flushing or ())
            ]
            for segment in old:
                segment.is_open = False
        self._recent = [segment for segment in self._recent if segment.is_open]
        with self._failing("Closing a segment", self._directory):
            for segment in old:
                segment.close()

    def flush(self, durable: Callable[[], None] = no_callback) -> None:
        with self._lock:
            self._raise_if_failed()
            check(self._flushing is None, "two flushes at once")
            active = self._segments[-1]
            unflushed = tuple(self._unflushed)
            new_names, end = self._new_names, self._written_end
            self._unflushed.clear()
            self._new_names = False
            self._flushing = unflushed
        try:
            self._flush(unflushed, active, new_names=new_names)
            self._flushed_end = end
            durable()  # callers need not wait for the mark
            if unflushed:
                # Before the flush ends: a mark written during a truncation could exceed the new end.
                try:
                    write_fully(self._mark, [pack_flushed_offset(end, self._history.high_watermark)], 0)
                except OSError as error:
                    raise self._failed("Writing the flushed mark", self._directory, error) from error
        finally:
            with self._lock:
                self._flushing = None
                dropped, self._dropped = self._dropped, []
            for segment in dropped:
                segment.close()

    def _flush(self, unflushed: Sequence[Segment], active: Segment, *, new_names: bool) -> None:
        for segment in unflushed:
            try:
                if segment is active:
                    self._allocate_ahead(segment)
                    segment.file.fdatasync()
                else:
                    with segment.opened("write") as file:
                        segment.trim(file)
                        file.fdatasync()
            except FileLost as lost:
                if segment in self._segments:  # otherwise retention has deleted it meanwhile
                    self._failure = lost
                    raise
            except OSError as error:
                raise self._failed("Flushing the log", segment.path, error) from error
        if new_names:
            with self._failing("Flushing the directory", self._directory):
                self._files.sync_directory(self._directory)

    def _allocate_ahead(self, segment: Segment) -> None:
        step = self._config.preallocate_bytes
        upto = min(segment.allocated + step, self._config.segment_bytes)
        if segment.allocated - segment.size < step // 2 and upto > segment.allocated:
            # A full disk is no error yet; it becomes one when the allocated space is used.
            with contextlib.suppress(OSError):
                segment.allocate(upto)

    def mark_committed(self, high_watermark: Offset) -> None:
        self._history.on_commit(high_watermark)

    def truncate_to(self, end: Offset) -> None:
        self._raise_if_failed()
        self._check_no_flush("truncated")
        if end == self._history.end_offset:
            return
        self._history.on_truncate(end)
        self._probe.forget()
        keep = max(1, bisect_right(self._segments, end - 1, key=_BASE))
        remaining, removed = self._segments[:keep], self._segments[keep:]
        last = remaining[-1]
        with self._failing("Truncating the log", last.path):
            last.reopen()
            position = last.position_of(end)
            # First the mark: if it exceeded the new end, the truncation would look like lost data. It must not exceed
            # the flushed end either: a crash may still lose what is left below the new end.
            flushed_to = min(self._flushed_end, end)
            write_mark(self._files, self._directory, flushed_to, self._history.high_watermark, durable=True)
            remove_segments(self._files, self._directory, removed)
            last.truncate(position, end)
        self._segments = remaining
        self._tail.truncate_to(end)
        self._older.clear()
        self._forget_unflushed(end)

    def _forget_unflushed(self, end: Offset) -> None:
        remaining = set(self._segments)
        self._recent = [
            recent for recent in self._recent if recent in remaining and recent is not self._segments[-1]
        ]
        with self._lock:
            self._unflushed = {segment: None for segment in self._unflushed if segment in remaining}
            self._written_end = end
            self._flushed_end = min(self._flushed_end, end)
        self._forget_repaired_damage()

    # Reading

    def read(
        self, start: Offset, end: Offset, max_bytes: int, max_batches: int = ANY_COUNT
    ) -> list[RecordBatch]:
        tail_start = self._tail.start
        if tail_start is not None and start >= tail_start:
            return self._tail.read(start, end, max_bytes, max_batches)
        return self._read_older(start, end, max_bytes, max_batches)

    def _read_older(self, start: Offset, end: Offset, max_bytes: int, max_batches: int) -> list[RecordBatch]:
        """Reads batches from before the tail: from `_older` as far as it has them, and the rest from the files.

        `_older` always holds consecutive batches that equal those in the files. So a read that neither begins in it
        nor continues it starts it anew, and whatever removes batches from the log removes them there too.
        """
        older = self._older
        if older and older.batches[0].base_offset <= start < older.batches[-1].end_offset:
            first_uncached = older.batches[-1].end_offset
            cached = older.read(start, end, max_bytes, max_batches)
            is_full = len(cached) in (0, max_batches) or cached[-1].end_offset < first_uncached
            if is_full or first_uncached >= min(end, self._history.end_offset):
                return cached
        else:
            first_uncached = start
            if older and start != older.batches[-1].end_offset:
                older.clear()
        with self._failing("Reading the log", self._directory):
            added = self._read_files(first_uncached, end, max_bytes, max_batches)
        if first_uncached == start and not added:
            return []
        for batch in added:
            older.append(batch)
        batches = older.read(start, end, max_bytes, max_batches)
        older.shrink(self._config.tail_cache_bytes, self._config.tail_cache_batches)
        return batches

    def _read_files(self, start: Offset, end: Offset, max_bytes: int, max_batches: int) -> list[RecordBatch]:
        first = bisect_right(self._segments, start, key=_BASE) - 1
        for damage in self.damage.unrepaired:
            if damage.snapshot_id is None and damage.offset == start:
                raise DamagedRecords(str(damage))
        batches: list[RecordBatch] = []
        size = 0
        for entry in self._batches_from(max(first, 0), start):
            batch = entry.batch
            if batch.end_offset <= start:
                continue
            if batch.base_offset > start:
                break
            size += len(batch.data)
            if batch.end_offset > end or (batches and size > max_bytes) or len(batches) == max_batches:
                return batches
            batches.append(batch)
            start = batch.end_offset
        if batches:
            return batches
        if not self._history.start <= start < self._history.end_offset:
            raise ValueError(f"no batch holds offset {start}")
        segment = self._segments[first]
        segment.is_damaged = True
        damage = Damage(file_name=segment.path.name, why="no intact batch has that offset", offset=start)
        self._add_damage(damage)
        raise DamagedRecords(str(damage))

    def _batches_from(self, first: int, start: Offset) -> Iterator[ScannedBatch]:
        for segment in self._segments[first:]:
            yield from segment.scan_from(start)

    # Damage

    def _add_damage(self, damage: Damage) -> None:
        self._transfer_check = None
        with self._lock:
            self.damage.unrepaired += (damage,)
            self.damage.file_names.add(damage.file_name)

    def _forget_repaired_damage(self, rewritten: OffsetAndEpoch | None = None) -> None:
        """Forgets the damage in records and snapshots that the log no longer has, and in a rewritten snapshot."""
        with self._lock:
            history = self._history
            snapshot_ids = {snapshot.id for snapshot in history.stored_snapshots} - {rewritten}
            self.damage.unrepaired = tuple(
                damage
                for damage in self.damage.unrepaired
                if damage.snapshot_id in snapshot_ids
                or (damage.snapshot_id is None and history.start <= damage.offset < history.end_offset)
            )

    def set_aside_damaged(self) -> None:
        names, self._left_out, self.damage.at_start = self._left_out, [], ()
        self._roll_early |= self._segments[-1].is_damaged
        # The log does not need these files, and after an error the next start tries again.
        with contextlib.suppress(OSError):
            set_aside_files(self._files, self._directory, names)

    # Snapshots

    def new_snapshot(self, snapshot_id: OffsetAndEpoch) -> SnapshotWriter:
        self._raise_if_failed()
        return FileSnapshotWriter(
            self._files, self._directory, snapshot_id, self._add_snapshot, self._failing
        )

    def _add_snapshot(self, snapshot: StoredSnapshot) -> None:
        with self._lock:
            self._history.add_snapshot(snapshot)
        self._transfer_check = None
        self._forget_repaired_damage(rewritten=snapshot.id)

    def read_snapshot_chunk(
        self, snapshot_id: OffsetAndEpoch, position: int, max_bytes: int
    ) -> tuple[int, bytes]:
        if self.damage.has_snapshot(snapshot_id):
            raise SnapshotNotFound(f"snapshot {snapshot_id} is damaged")
        try:
            size, data = self._snapshots.chunk(snapshot_id, position, max_bytes)
            self._check_transfer(snapshot_id, position, data, size)
        except (BadSnapshot, StorageFailed) as error:
            cause = error.__cause__ if isinstance(error, StorageFailed) else error
            if cause is None or not is_damage(cause):
                raise
            self._add_damage(snapshot_damage(snapshot_id, cause))
            raise SnapshotNotFound(f"snapshot {snapshot_id} is damaged") from error
        return size, data

    def _check_transfer(self, snapshot_id: OffsetAndEpoch, position: int, data: bytes, size: int) -> None:
        running = self._transfer_check
        if position == 0 and (running is None or running.is_finished or running.snapshot_id != snapshot_id):
            running = self._transfer_check = TransferCheck(snapshot_id)
        if running is not None and running.snapshot_id == snapshot_id:
            running.add(position, data, size)

    def snapshot_records(self, snapshot_id: OffsetAndEpoch) -> Iterable[RecordBatch]:
        return self._noting_damage(snapshot_id, self._snapshots.batches(snapshot_id))

    def _noting_damage(
        self, snapshot_id: OffsetAndEpoch, batches: Iterator[RecordBatch]
    ) -> Iterator[RecordBatch]:
        try:
            yield from batches
        except (CorruptBatch, OSError) as error:
            if is_damage(error) and not self.damage.has_snapshot(snapshot_id):
                self._add_damage(snapshot_damage(snapshot_id, error))
                self._forget_repaired_damage()  # retention may have deleted it during the read
            raise

    def write_snapshot_chunk(self, snapshot_id: OffsetAndEpoch, position: int, data: bytes) -> None:
        self._raise_if_failed()
        self._fetched.write(snapshot_id, position, data)

    def install_snapshot(self, snapshot_id: OffsetAndEpoch) -> None:
        self._raise_if_failed()
        self._check_no_flush("replaced by a snapshot")
        snapshot = self._fetched.install(snapshot_id)
        with self._failing("Resetting the log to a snapshot", self._directory):
            fresh = reset_segments(self._files, self._directory, self._segments, snapshot_id.offset)
        self._segments = [fresh]
        self._add_snapshot(snapshot)
        self._history.on_reset(snapshot_id.offset)
        self._tail.clear()
        self._older.clear()
        self._forget_unflushed(snapshot_id.offset)

    def drop_prefix(self, start: Offset, snapshots: Sequence[OffsetAndEpoch]) -> None:
        self._raise_if_failed()
        newest = self._history.newest_snapshot
        check(newest is not None and newest.offset >= start, "the log would start after its newest snapshot")
        check(newest not in snapshots, "the newest snapshot must not be deleted")
        keep = next(
            (at for at, segment in enumerate(self._segments) if segment.end_offset > start),
            len(self._segments) - 1,
        )
        removed, self._segments = self._segments[:keep], self._segments[keep:]
        with self._failing("Deleting old segments", self._directory):
            # The oldest first: after a crash in between the log merely starts earlier.
            for segment in removed:
                self._files.remove(segment.path)
                self._files.sync_directory(self._directory)
            for snapshot_id in snapshots:
                if self.damage.has_snapshot(snapshot_id):
                    set_aside_files(self._files, self._directory, [snapshot_name(snapshot_id)])
                    continue
                with contextlib.suppress(FileNotFoundError):  # an operator may have freed space
                    self._files.remove(self._directory / snapshot_name(snapshot_id))
        self._close_dropped(removed)
        active = self._segments[-1]
        self._roll_early = active.base < start and (
            active.is_damaged or active.size >= self._config.segment_outlived_bytes
        )
        with self._lock:
            self._history.remove_snapshots(snapshots)
        # After a restart the log may start earlier, at its oldest segment: harmless.
        self._history.on_drop(max(start, self._history.start))
        self._tail.drop_below(start)
        self._older.drop_below(start)
        self._forget_repaired_damage()
        with self._failing("Reserving disk space", self._directory):
            self.reserve.ensure()

    def _close_dropped(self, removed: list[Segment]) -> None:
        """Closes deleted segments, except those of a running flush: they are closed when it ends."""
        self._recent = [segment for segment in self._recent if segment not in removed]
        with self._lock:
            for segment in removed:
                self._unflushed.pop(segment, None)
            busy = self._flushing or ()
            self._dropped += [segment for segment in removed if segment in busy]
        for segment in removed:
            if segment not in busy:
                segment.close()

    # Disk use and checks

    def use(self) -> LogUse:
        return LogUse(
            start=self._history.start,
            parts=tuple(LogPart(segment.end_offset, segment.size) for segment in self._segments),
            snapshots=self._history.snapshot_use(),
        )

    def check_files(self) -> None:
        """Checks the active segment, the newest snapshot, and some of the other segments in turn.

        Raises:
            FileLost: one was removed or replaced. StorageFailed: an I/O error.
        """
        active, first = self._segments[-1], self._next_checked % len(self._segments)
        others = self._segments[first : first + _SEGMENTS_PER_CHECK]
        self._next_checked = first + len(others)
        replaced_to = (self._history.newest_snapshot or LOG_START).offset
        for segment in dict.fromkeys((active, *others)):
            segment.is_needed = segment is active or segment.end_offset > replaced_to
            segment.check_file()
        self._probe.check(active.path, active.file, active.size)
        self._check_newest_snapshot()
        self._check_mark()

    def _check_newest_snapshot(self) -> None:
        """Notes a changed size as damage, because the replica can still write a new snapshot from its state."""
        # This is read first, because a worker thread may be replacing a damaged snapshot with one of another size.
        damaged = [damage.snapshot_id for damage in self.damage.unrepaired]
        for newest in self._history.snapshot_use()[-1:]:
            if newest.id in damaged:
                return
            if newest.id.offset == 0 and self._history.end_offset > 0:
                return  # the log has its voters
            path = self._directory / snapshot_name(newest.id)
            with checking(path), contextlib.closing(self._files.open(path, "read")) as file:
                if (size := file.size()) == newest.byte_count:
                    return
                if newest.id.offset == 0:  # an empty log has no state from which to replace the first voters
                    raise FileLost(path, "replaced")
                error = BadSnapshot(f"it has {size} bytes, but was written with {newest.byte_count}")
                self._add_damage(snapshot_damage(newest.id, error))

    def _check_mark(self) -> None:
        """Checks that the flushed mark has not been replaced. A removed mark does no harm.

        Only the mark stays open permanently. So it reveals a copy of the directory, which this node has not locked,
        even after all segments were renewed.
        """
        try:
            if self._mark_is_named:
                check_same_file(self._files, self._directory / FLUSHED, self._mark, 0)
        except FileLost as lost:
            if lost.how != "removed":
                raise
            self._mark_is_named = False

    def free_bytes(self) -> int:
        with failing_storage("Reading the free disk space", self._directory):
            return self.reserve.free_bytes()

    def close(self) -> None:
        for segment in self._segments:
            segment.close()
        self._mark.close()
        self._fetched.close()

    def _check_no_flush(self, action: str) -> None:
        with self._lock:
            check(self._flushing is None, f"the log is {action} while a flush runs")

    def _raise_if_failed(self) -> None:
        if self._failure is not None:
            raise self._failure

    @contextlib.contextmanager
    def _failing(self, action: str, path: Path) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise self._failed(action, path, error) from error
        except FileLost as lost:
            self._failure = lost
            raise

    def _failed(self, action: str, path: Path, error: OSError) -> StorageFailed:
        """Remembers the first error. Nothing is retried after it: pages may be marked clean without being on disk."""
        self._failure = storage_failed(action, path, error)
        return self._failure
