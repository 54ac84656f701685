"""Recovery of a log after a crash: keeps valid batches, refuses lost data, truncates a torn tail.

The criterion is whether this node has acknowledged the data, in its next Fetch or by counting itself. It acknowledges
flushed data only, and every batch and the flushed mark have a lower bound of the flushed end offset.

    batches      good good good BAD  …  good
    bound                  ^            ^ flushed up to this offset
                below: lost, refuse     at or above: torn, truncate from BAD on, whatever follows

The kernel writes unflushed pages in any order. So valid batches after a corrupt one prove nothing, only their bounds
do. `survey` reads and decides without changes (as `quorate log verify`); `recover` makes the changes.

A missing segment above every bound is also a torn tail, since a normal crash can cause it; below a bound the log is
refused.

A start needs only the newest snapshot and the log after it, so one rule covers damage before that: reading resumes at
the next intact batch or segment, provided that this is not beyond the newest snapshot's end. The log then begins at
the first intact snapshot from there on. No file is changed for that, so each later start comes to the same result.
The node sets aside what it has left out once it has loaded the snapshot (`Log.set_aside_damaged`).
Damage that reaches the end of the log is never skipped: a bound can be out of date, so nothing shows where it ended.
"""

from pathlib import Path
from typing import Final

import attrs

from quorate.metadata.files import Files, Mode, failing_storage, read_whole, write_fully
from quorate.metadata.ids import FIRST_OFFSET, LOG_START, Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records.codec import MalformedRecord
from quorate.raft.core.damage import Damage
from quorate.raft.log.errors import (
    NOT_NEEDED,
    REPLACE,
    CorruptLog,
    LogStartsTooLate,
    SnapshotRefused,
    UnknownRecord,
)
from quorate.raft.log.history import LogHistory
from quorate.raft.log.layout import (
    FLUSHED,
    PART_SUFFIX,
    TEMPORARY_SUFFIX,
    pack_flushed_offset,
    segment_base,
    segment_name,
    snapshot_name,
    unpack_flushed_offset,
    unpack_high_watermark,
)
from quorate.raft.log.scan import ScannedBatch, has_batch_at, next_intact, prefixes_from, scan
from quorate.raft.log.segment import Segment
from quorate.raft.log.snapshot_files import snapshot_refusal, stored_snapshots

_DECODED_AT_START: Final = 5_000
"""How many records after the snapshot a starting node decodes here. It finds a later unknown record when it replays."""
_NEWER_RELEASE: Final = (
    "start the release that wrote it again;\n"
    "a node cannot be downgraded below a release whose records it has stored"
)


@attrs.frozen(kw_only=True)
class TornTail:
    """The end of a log that recovery truncates: bytes that were never flushed, and so never acknowledged."""

    name: str
    position: int
    offset: Offset
    """The new log end offset."""
    reason: str
    flushed_to: Offset
    """The highest known bound; never above `offset`."""
    removed: tuple[str, ...]
    """The removed segments after it."""


@attrs.frozen(kw_only=True)
class DroppedLog:
    """A log that a snapshot replaces: the node crashed between the two steps of installing it."""

    start: Offset
    end: OffsetAndEpoch
    snapshot: OffsetAndEpoch


@attrs.frozen(kw_only=True)
class SkippedDamage(Damage):
    """Damage in the log before the newest snapshot, and the byte of its segment at which it begins."""

    position: int


@attrs.frozen(kw_only=True)
class RecoveryReport:
    """The result of recovery; the shell logs `lines()`."""

    start: Offset
    end: OffsetAndEpoch
    flushed_to: Offset
    segments: int
    batches: int
    snapshots: tuple[OffsetAndEpoch, ...]
    torn: TornTail | None
    dropped: DroppedLog | None
    removed_parts: tuple[str, ...]
    damage: tuple[Damage, ...] = ()
    """The damage in what a start does not need. The other fields describe the log without it."""

    def refuse_damage(self, directory: Path) -> None:
        """Raises StorageRefused for any damage, on behalf of a caller that needs all files and not only a start."""
        for damage in self.damage:
            if isinstance(damage, SkippedDamage):
                raise CorruptLog(
                    f"The log is damaged at offset {damage.offset}, before the newest snapshot",
                    path=directory / damage.file_name,
                    position=damage.position,
                    offset=damage.offset,
                    why=damage.why,
                    remedy=NOT_NEEDED,
                )
            if damage.snapshot_id is not None:
                raise snapshot_refusal(directory, damage.snapshot_id, damage.why, NOT_NEEDED)
            raise SnapshotRefused(
                f"{damage.file_name} is damaged",
                where=directory / damage.file_name,
                why=damage.why,
                remedy="nothing is lost, and this release starts without it. Check the disk",
            )

    def lines(self) -> tuple[str, ...]:
        lines = [
            (
                f"the log holds offsets {self.start} to {self.end.offset}, last epoch {self.end.epoch} "
                f"(batches: {self.batches}, segments: {self.segments}, snapshots: {len(self.snapshots)})"
            )
        ]
        if self.torn is not None:
            torn = self.torn
            lines.append(
                f"torn tail truncated at offset {torn.offset} (byte {torn.position} of {torn.name}: {torn.reason}); "
                f"known to be flushed: offset {torn.flushed_to}"
            )
            if torn.removed:
                lines.append("segments after the torn tail removed: " + ", ".join(torn.removed))
        if self.dropped is not None:
            dropped = self.dropped
            lines.append(
                f"log from offset {dropped.start} to {dropped.end} dropped in favour of snapshot {dropped.snapshot}"
            )
        if self.removed_parts:
            lines.append("unfinished files removed: " + ", ".join(self.removed_parts))
        lines += [f"{damage}, but a start does not need that part" for damage in self.damage]
        return tuple(lines)


@attrs.define(kw_only=True)
class Survey:
    """The result of reading a log directory before recovery: the last segment is open, and nothing is changed yet."""

    segments: list[Segment]
    after_tear: list[Segment]
    """Segments after a torn tail."""
    history: LogHistory
    batches: int
    flushed_to: Offset
    torn: TornTail | None
    dropped: DroppedLog | None
    parts: tuple[str, ...]
    damage: tuple[Damage, ...]
    skipped: list[Segment]
    """The closed segments that end before the place where reading resumed after damage."""

    def close(self) -> None:
        for segment in (*self.segments, *self.after_tear):
            segment.close()

    @property
    def last_epoch(self) -> Epoch:
        """The last epoch of the log or of a snapshot, whichever recovery keeps."""
        epochs = [self.history.summary().end.epoch]
        if self.dropped is not None:
            epochs.append(self.dropped.snapshot.epoch)
        return max(epochs)

    def report(self) -> RecoveryReport:
        summary = self.history.summary()
        return RecoveryReport(
            start=summary.start,
            end=summary.end,
            flushed_to=self.flushed_to,
            segments=len(self.segments),
            batches=self.batches,
            snapshots=summary.snapshots,
            torn=self.torn,
            dropped=self.dropped,
            removed_parts=self.parts,
            damage=self.damage,
        )


def survey(files: Files, directory: Path, mode: Mode) -> Survey:
    """Reads the whole log without changes. Files are opened in `mode`; the caller closes them.

    Raises:
        StorageRefused: a reason not to start.
        StorageFailed: an I/O error.
    """
    with failing_storage("Reading the log", directory):
        names = files.names(directory)
        snapshots, damaged_snapshots = stored_snapshots(files, directory, names, mode)
        newest = snapshots[-1].id if snapshots else None
        mark = read_whole(files, directory / FLUSHED) if FLUSHED in names else b""
        surveyor = _Surveyor(files, directory, mode, replayed_from=newest.offset if newest else Offset(0))
        try:
            for base in sorted(base for name in names if (base := segment_base(name)) is not None):
                surveyor.take(base)
            surveyed = surveyor.finish(unpack_flushed_offset(mark) or FIRST_OFFSET, newest)
            surveyed.history.on_commit(unpack_high_watermark(mark))
            for snapshot in snapshots:
                surveyed.history.add_snapshot(snapshot)
            _compare_with_snapshot(surveyed, newest, directory)
            _begin_after_damage(surveyed)
            surveyed.damage += tuple(damaged_snapshots)
        except BaseException:
            surveyor.close()
            raise
        surveyed.parts = tuple(name for name in names if name.endswith((PART_SUFFIX, TEMPORARY_SUFFIX)))
        return surveyed


def recover(files: Files, directory: Path, surveyed: Survey) -> Survey:
    """Makes the repairs that a survey has found necessary. The survey must have used the mode "update".

    Afterwards everything in the history is durable: the node may acknowledge its log end offset.

    Raises:
        StorageFailed: an I/O error.
    """
    with failing_storage("Recovering the log", directory):
        for name in surveyed.parts:
            files.remove(directory / name)
        remove_segments(files, directory, surveyed.after_tear)
        surveyed.after_tear = []
        if surveyed.torn is not None:
            surveyed.segments[-1].truncate(surveyed.torn.position, surveyed.torn.offset)
        if surveyed.dropped is not None:
            replaced, surveyed.skipped = [*surveyed.skipped, *surveyed.segments], []
            surveyed.segments = [reset_segments(files, directory, replaced, surveyed.dropped.snapshot.offset)]
            surveyed.history.on_reset(surveyed.dropped.snapshot.offset)
        if not surveyed.segments:
            surveyed.segments = [Segment.open(files, directory, surveyed.history.end_offset, "new")]
        _make_durable(files, directory, surveyed)
        write_mark(
            files, directory, surveyed.history.end_offset, surveyed.history.high_watermark, durable=False
        )
    return surveyed


def remove_segments(files: Files, directory: Path, segments: list[Segment]) -> None:
    """Removes the last segment first, each durably: a crash in between must not leave a gap."""
    for segment in reversed(segments):
        segment.close()
        files.remove(segment.path)
        files.sync_directory(directory)


def reset_segments(files: Files, directory: Path, segments: list[Segment], base: Offset) -> Segment:
    """Replaces all segments with an empty one. The snapshot that ends at `base` is already durable."""
    write_mark(files, directory, Offset(0), durable=True)
    remove_segments(files, directory, segments)
    fresh = Segment.open(files, directory, base, "new")
    fresh.file.fsync()
    files.sync_directory(directory)
    return fresh


def write_mark(
    files: Files, directory: Path, flushed_to: Offset, high_watermark: Offset = FIRST_OFFSET, *, durable: bool
) -> None:
    """Writes the flushed mark. It must be durable if it decreases: above the log end it would look like lost data."""
    file = files.open(directory / FLUSHED, "update")
    try:
        write_fully(file, [pack_flushed_offset(flushed_to, high_watermark)], 0)
        if durable:
            file.fsync()
    finally:
        file.close()
    if durable:
        files.sync_directory(directory)


def _make_durable(files: Files, directory: Path, surveyed: Survey) -> None:
    """Flushes everything, and first writes the data above the bound again, in place.

    The data read may be in memory only. After a failed fsync of the previous process it may even be marked clean
    without being on disk, and such pages are never written again.
    """
    for segment in surveyed.segments:
        with segment.opened("write") as file:
            if segment.end_offset > surveyed.flushed_to:
                segment.rewrite_from(file, max(surveyed.flushed_to, surveyed.history.start))
            file.fsync()
    files.sync_directory(directory)


class _Surveyor:
    """Reads the segments in order and remembers where valid data ends."""

    def __init__(self, files: Files, directory: Path, mode: Mode, *, replayed_from: Offset) -> None:
        self._files = files
        self._directory = directory
        self._mode: Mode = mode
        self._replayed_from = replayed_from
        self._segments: list[Segment] = []
        self._after_tear: list[Segment] = []
        self._history = LogHistory()
        self._last_epoch = Epoch(0)
        self._batches = 0
        self._flushed_to = Offset(0)
        self._bound_source = ""
        self._stop: tuple[Segment, int, str] | None = None
        self._has_batches_after_stop = False
        self._damage: list[Damage] = []
        self._skipped: list[Segment] = []

    def close(self) -> None:
        for segment in (*self._segments, *self._after_tear):
            segment.close()

    def take(self, base: Offset) -> None:
        """Opens and reads the next segment. After a torn tail, it only searches the segment for flushed offsets."""
        segment = Segment.open(self._files, self._directory, base, self._mode)
        end = self._history.end_offset
        if not self._segments:
            self._history.on_reset(base)
        elif self._stop is None and base < end:
            segment.close()
            self._refuse_overlap(segment, end)
        elif self._stop is None and base > end:
            last = self._segments[-1]
            self._stop = (
                last,
                last.size,
                f"offsets {end} to {base - 1} are missing, {segment.path.name} follows",
            )
        if self._stop is not None and not self._has_batches_after_stop and self._may_resume_at(base):
            self._resume_at(base, self._stop, kept_segments=0)
        if self._stop is not None:
            self._has_batches_after_stop = True
            self._after_tear.append(segment)
            self._look_for_bounds(segment, 0)
            segment.close()
            return
        self._segments.append(segment)
        if len(self._segments) > 1:
            self._segments[-2].seal()
            self._segments[-2].close()
        self._read(segment)

    def finish(self, mark: Offset, newest: OffsetAndEpoch | None) -> Survey:
        """Returns the survey. Raises CorruptLog if data below a known flushed offset is missing."""
        self._raise_flushed_bound(mark, f"the file {FLUSHED}")
        if not self._segments and newest is not None:
            self._history.on_reset(newest.offset)
        end = self._history.end_offset
        if self._flushed_to > end:
            self._refuse_lost(end)
        torn = None
        if self._stop is not None:
            segment, position, reason = self._stop
            torn = TornTail(
                name=segment.path.name,
                position=position,
                offset=end,
                reason=reason,
                flushed_to=self._flushed_to,
                removed=tuple(gone.path.name for gone in self._after_tear),
            )
        return Survey(
            segments=self._segments,
            after_tear=self._after_tear,
            history=self._history,
            batches=self._batches,
            flushed_to=self._flushed_to,
            torn=torn,
            dropped=None,
            parts=(),
            damage=tuple(self._damage),
            skipped=self._skipped,
        )

    def _read(self, segment: Segment) -> None:
        size = segment.file.size()
        while (stop := self._read_intact(segment, size)) is not None:
            if has_batch_at(segment.file, segment.base, segment.size, size):
                continue  # a running node has appended that batch since the scan read the file
            intact = next_intact(segment.file, segment.base, segment.size, size)
            if intact is None or not self._may_resume_at(intact.batch.base_offset):
                self._stop, self._has_batches_after_stop = stop, intact is not None
                self._look_for_bounds(segment, segment.size)
                return
            self._resume_at(intact.batch.base_offset, stop, kept_segments=1)
            segment.skip_to(intact)

    def _read_intact(self, segment: Segment, size: int) -> tuple[Segment, int, str] | None:
        """Reads the segment's next batches. If invalid bytes follow them, it returns where and why."""
        name = segment.path.name
        for entry in scan(segment.file, segment.base, segment.size, size):
            if isinstance(entry, ScannedBatch):
                self._check_chain(segment, entry)
                self._history.on_append(entry.batch)
                segment.index_batch(entry.batch)
                self._batches += 1
                self._last_epoch = entry.batch.epoch
                self._raise_flushed_bound(entry.flushed_to, f"the batch at byte {entry.position} of {name}")
            elif entry.bad is not None:
                return segment, entry.position, entry.bad
        return None

    def _may_resume_at(self, offset: Offset) -> bool:
        """Tells whether the newest snapshot replaces all the records that would be skipped.

        Safety rule: no record at or after its end is ever skipped. Otherwise: A and B commit x, and A dies. B's copy of
        x is damaged, and B starts without it. C, which never had x, wins with B's vote.
        """
        return self._history.end_offset <= offset <= self._replayed_from

    def _resume_at(self, offset: Offset, stop: tuple[Segment, int, str], *, kept_segments: int) -> None:
        """Notes the damage at `stop`, and forgets the log before `offset`, except for its last `kept_segments`."""
        damaged, position, why = stop
        self._damage.append(
            SkippedDamage(
                file_name=damaged.path.name, why=why, offset=self._history.end_offset, position=position
            )
        )
        while len(self._segments) > kept_segments:
            self._skipped.append(self._segments.pop(0))
            self._skipped[-1].close()
        self._history.on_reset(offset)
        self._batches, self._stop = 0, None

    def _check_chain(self, segment: Segment, entry: ScannedBatch) -> None:
        batch = entry.batch
        end = self._history.end_offset
        if batch.base_offset != end:
            raise CorruptLog(
                f"The log has a hole: offset {end} is missing",
                path=segment.path,
                position=entry.position,
                offset=end,
                why=f"an intact batch with offset {batch.base_offset} is where offset {end} was expected",
            )
        if batch.epoch < self._last_epoch:
            raise CorruptLog(
                f"Epochs go backwards at offset {end}",
                path=segment.path,
                position=entry.position,
                offset=end,
                why=f"a batch of epoch {batch.epoch} follows one of epoch {self._last_epoch}; no leader writes that",
            )
        if batch.wraps_kafka_batch and not batch.is_control:
            return  # a standby stores records that it cannot replay, and must still start
        is_checked = self._mode == "read" or batch.base_offset < self._replayed_from + _DECODED_AT_START
        if (is_checked and batch.end_offset > self._replayed_from) or batch.is_control:
            self._check_records(segment, entry)

    def _check_records(self, segment: Segment, entry: ScannedBatch) -> None:
        try:
            entry.batch.records()
        except MalformedRecord as error:
            raise UnknownRecord(
                f"The records at offset {entry.batch.base_offset} cannot be read",
                path=segment.path,
                position=entry.position,
                offset=entry.batch.base_offset,
                why=f"the batch is intact, but: {error}",
                remedy=_NEWER_RELEASE,
            ) from error

    def _look_for_bounds(self, segment: Segment, position: int) -> None:
        size = segment.file.size()
        for at, flushed_to in prefixes_from(segment.file, segment.base, position, size):
            self._raise_flushed_bound(flushed_to, f"the batch at byte {at} of {segment.path.name}")

    def _raise_flushed_bound(self, flushed_to: Offset, source: str) -> None:
        """Raises the offset up to which the log is known to have been flushed, and remembers the evidence."""
        if flushed_to > self._flushed_to:
            self._flushed_to = flushed_to
            self._bound_source = source

    def _refuse_overlap(self, segment: Segment, end: Offset) -> None:
        raise CorruptLog(
            f"Two segments hold offset {segment.base}",
            path=segment.path,
            position=0,
            offset=segment.base,
            why=f"the segments before it go up to offset {end}; this file, or one of them, does not belong here",
        )

    def _refuse_lost(self, end: Offset) -> None:
        why = f"{self._bound_source} says that everything below offset {self._flushed_to} had been flushed"
        if self._stop is not None:
            segment, position, reason = self._stop
            why = f"{reason}; and {why}"
        elif self._segments:
            segment = self._segments[-1]
            position = segment.size
        else:
            raise CorruptLog(
                f"All segments are missing; offsets {end} to {self._flushed_to - 1} are lost",
                path=self._directory / segment_name(end),
                position=0,
                offset=end,
                why=why,
            )
        raise CorruptLog(
            f"The log is damaged at offset {end}, below what this node had flushed",
            path=segment.path,
            position=position,
            offset=end,
            why=f"{why}, so this is lost data and not a torn tail",
        )


def _begin_after_damage(surveyed: Survey) -> None:
    """Moves the start of a log with skipped damage to the first snapshot that the remaining records continue."""
    history = surveyed.history
    if surveyed.dropped is not None:  # it is deleted, and what had not been flushed of it may simply be torn
        surveyed.damage = tuple(damage for damage in surveyed.damage if damage.offset < surveyed.flushed_to)
    elif surveyed.damage:
        ends = (snapshot.id.offset for snapshot in history.stored_snapshots)
        history.on_drop(min(end for end in ends if end >= history.start))


def _compare_with_snapshot(surveyed: Survey, newest: OffsetAndEpoch | None, directory: Path) -> None:
    history = surveyed.history
    needed = newest or LOG_START
    if history.start > needed.offset:
        raise LogStartsTooLate(
            f"The log starts at offset {history.start}, after the end of every snapshot",
            where=directory / segment_name(history.start),
            why=f"offsets {needed.offset} to {history.start - 1} are missing: "
            + (f"the newest snapshot is {snapshot_name(newest)}" if newest else "there is no snapshot"),
            remedy=REPLACE,
        )
    if newest is not None and not history.agrees_with(newest):
        end = OffsetAndEpoch(history.end_offset, history.summary().end.epoch)
        surveyed.dropped = DroppedLog(start=history.start, end=end, snapshot=newest)
