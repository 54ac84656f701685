"""The log recovers all flushed data after a power failure at any operation, and after I/O errors.

A seeded script of appends, flushes, truncations, snapshots and installs runs on `FaultyFiles`. It then runs again and
crashes at operation n, for every n. `Expected` records what was durable by then.
"""

import contextlib
import errno
import random
from contextlib import nullcontext
from pathlib import Path

import attrs
import pytest

from quorate.metadata.ids import LOG_START, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.log_interface import StorageFailed
from quorate.metadata.raft.log.quorum_state_file import QuorumStateFile
from quorate.metadata.raft.log.segments import LogConfig, SegmentedLog
from quorate.metadata.records.batch import RecordBatch
from tests.metadata.raft.log.building import (
    batch,
    everything,
    fetch_snapshot,
    point,
    row,
    snapshot_batches,
    snapshot_bytes,
)
from tests.metadata.raft.log.faulty_files import FaultyFiles, ProcessEnds

HERE = Path("/directory")
CONFIG = LogConfig(segment_bytes=1500, preallocate_bytes=1024, reserve_bytes=600, tail_cache_batches=2)
STEPS = 14


def open_log(files: FaultyFiles, config: LogConfig = CONFIG) -> SegmentedLog:
    log, _ = SegmentedLog.open(files, HERE, config)
    return log


@attrs.define
class Expected:
    """The content that recovery may find. Batches from `flushed` on may be missing."""

    start: int = 0
    batches: list[RecordBatch] = attrs.field(factory=list)
    """The log's batches, flushed or not. During a truncation or an install: those from before it."""
    flushed: int = 0
    base: OffsetAndEpoch = LOG_START
    """The start of an empty log: the end of the installed snapshot."""
    installing: OffsetAndEpoch | None = None
    cutting: int | None = None
    dropping: int = 0
    voted: int = 0
    voting: int = 0
    snapshots: set[OffsetAndEpoch] = attrs.field(factory=set)
    """Must survive a crash."""
    possible: set[OffsetAndEpoch] = attrs.field(factory=set)
    mark: int = 0

    @property
    def end(self) -> int:
        return self.batches[-1].end_offset if self.batches else self.base.offset

    @property
    def epoch(self) -> int:
        return self.batches[-1].epoch if self.batches else self.base.epoch


class Script:
    """Seeded operations on a log. Each records its possible outcomes, runs, then records its result."""

    def __init__(self, seed: int, files: FaultyFiles, expected: Expected) -> None:
        self.rng = random.Random(seed)
        self.files = files
        self.expected = expected

    def run(self, steps: int = STEPS) -> None:
        log = open_log(self.files)
        elections = QuorumStateFile(self.files, HERE)
        for _ in range(steps):
            step = self.rng.choices(
                (self.append, self.flush, self.cut, self.snapshot, self.install, self.drop),
                (10, 6, 3, 3, 1, 2),
            )[0]
            step(log)
            if self.rng.random() < 0.2:
                self.vote(elections)
            if self.rng.random() < 0.08:
                log.close()
                log = open_log(self.files)
                self.expected.flushed = self.expected.end
        log.close()

    def append(self, log: SegmentedLog) -> None:
        known, rng = self.expected, self.rng
        added: list[RecordBatch] = []
        end, epoch = known.end, max(1, known.epoch) + (rng.random() < 0.3)
        for _ in range(rng.randint(1, 4)):
            known.mark += 1
            fill = rng.choice((5, 100, 500, 1100))
            added.append(batch(end, epoch, count=rng.randint(1, 3), fill=fill, mark=known.mark))
            end = added[-1].end_offset
        known.batches += added
        log.append(added, Offset(known.flushed))

    def flush(self, log: SegmentedLog) -> None:
        log.flush()
        self.expected.flushed = self.expected.end

    def cut(self, log: SegmentedLog) -> None:
        known = self.expected
        lowest = max((one.offset for one in known.possible), default=0)
        ends = [one.end_offset for one in known.batches if one.end_offset >= max(lowest, known.start)]
        if not ends:
            return
        end = self.rng.choice(ends)
        known.cutting = end
        # Batches after the truncation point are no longer guaranteed.
        known.flushed = min(known.flushed, end)
        log.truncate_to(Offset(end))
        known.batches = [one for one in known.batches if one.end_offset <= end]
        known.cutting = None

    def snapshot(self, log: SegmentedLog) -> None:
        known = self.expected
        newest = max((one.offset for one in known.possible), default=0)
        ends = [one.end for one in known.batches if newest < one.end_offset <= known.flushed]
        if not ends:
            return
        snapshot_id = self.rng.choice(ends)
        known.possible.add(snapshot_id)
        writer = log.new_snapshot(snapshot_id)
        for one in snapshot_batches(snapshot_id, 1):
            writer.append(one)
        writer.finish()
        known.snapshots.add(snapshot_id)

    def install(self, log: SegmentedLog) -> None:
        known = self.expected
        snapshot_id = point(known.end + self.rng.randint(1, 50), known.epoch + 1)
        known.installing = snapshot_id
        known.possible.add(snapshot_id)
        fetch_snapshot(log, snapshot_id, snapshot_bytes(snapshot_id, 1, 2), chunk=300)
        log.install_snapshot(snapshot_id)
        known.base, known.batches, known.start = snapshot_id, [], snapshot_id.offset
        known.flushed = snapshot_id.offset
        known.dropping = 0
        known.snapshots.add(snapshot_id)
        known.installing = None

    def drop(self, log: SegmentedLog) -> None:
        known = self.expected
        ids = sorted(known.snapshots, key=lambda one: one.offset)
        if not ids:
            return
        known.dropping = max(known.dropping, ids[-1].offset)
        known.snapshots = {ids[-1]}
        log.drop_prefix(Offset(ids[-1].offset), ids[:-1])

    def vote(self, elections: QuorumStateFile) -> None:
        self.expected.voting += 1
        epoch = self.expected.voting
        elections.write(ElectionState(Epoch(epoch), None, ReplicaKey(NodeId(epoch % 5))))
        self.expected.voted = epoch


def check_recovered_log(files: FaultyFiles, known: Expected) -> SegmentedLog:
    """The log opens, has every flushed batch, and has no batch that was never written."""
    log = open_log(files)
    found, summary = list(everything(log)), log.summary()
    ids = set(summary.snapshots)
    assert known.snapshots <= ids <= known.possible
    if known.installing is not None and summary.start == known.installing.offset and known.installing in ids:
        assert found == []
        assert summary.end == known.installing
        return log
    assert summary.end.offset >= known.flushed
    assert summary.start <= max(known.start, known.dropping)
    by_base = {one.base_offset: one for one in known.batches}
    kept = [one for one in found if one.end_offset > known.start]
    for one in kept:
        assert one.data == by_base[one.base_offset].data
    assert summary.end == (kept[-1].end if kept else summary.end)
    return log


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_flushed_data_survives_a_crash_at_every_operation(seed: int) -> None:
    whole = FaultyFiles()
    Script(seed, whole, Expected()).run()
    step = max(1, whole.operations // 150)
    for stop in range(1 + seed % step, whole.operations + 1, step):
        files, known = FaultyFiles(), Expected()
        files.stop_at = stop
        script = Script(seed, files, known)
        with pytest.raises(ProcessEnds):
            script.run()
        files.crash(random.Random(f"{seed} {stop}"))
        check_the_vote(files, known)
        check_recovered_log(files, known).close()
        files.crash(random.Random(f"{seed} {stop} again"))
        log = check_recovered_log(files, known)
        check_log_is_usable(files, known, log, seed)


def check_the_vote(files: FaultyFiles, known: Expected) -> None:
    """The election state is the last one written, or the one that was being written."""
    if known.voted == 0:
        return
    found = QuorumStateFile(files, HERE).read()
    assert known.voted <= found.epoch <= known.voting
    assert found.voted == ReplicaKey(NodeId(found.epoch % 5))


def check_log_is_usable(files: FaultyFiles, known: Expected, log: SegmentedLog, seed: int) -> None:
    """The recovered log accepts appends, and truncated bytes do not return."""
    found, summary = list(everything(log)), log.summary()
    later = row(3, base=summary.end.offset, epoch=summary.end.epoch + 1, fill=300)
    log.append(later[:2], summary.end.offset)
    log.flush()
    log.append(later[2:], later[1].end_offset)
    files.crash(random.Random(seed))
    log = open_log(files)
    after = list(everything(log))
    assert after[: len(found) + 2] == [*found, *later[:2]]
    assert after[len(found) + 2 :] in ([], later[2:])
    log.close()


@pytest.mark.parametrize("seed", range(20))
def test_recovery_succeeds_after_a_crash_during_recovery(seed: int) -> None:
    """The first crash is followed by one at every operation of the recovery."""
    rng = random.Random(seed)
    for stop in range(1, 200):
        files, known = FaultyFiles(), Expected()
        files.stop_at = 60 + rng.randint(0, 60)
        with contextlib.suppress(ProcessEnds):
            Script(seed, files, known).run()
        files.crash(random.Random(f"{seed} first"))
        files.operations, files.stop_at = 0, stop
        try:
            open_log(files).close()
        except ProcessEnds:
            files.crash(random.Random(f"{seed} {stop}"))
            check_recovered_log(files, known).close()
        else:
            return
    raise AssertionError("recovery never ended")


def test_short_writes_and_reads_are_continued() -> None:
    files = FaultyFiles()
    files.short = random.Random(3)
    log = open_log(files)
    batches = [batch(2 * index, fill=700) for index in range(6)]
    log.append(batches, Offset(0))
    log.flush()
    assert log.read(Offset(0), Offset(12), 1 << 20) == batches
    log.close()
    files.crash(random.Random(0))
    log = open_log(files)
    assert everything(log) == batches
    log.close()


# ---- errors ----------------------------------------------------------------------------------------------


def test_a_failed_fsync_is_never_retried() -> None:
    files = FaultyFiles()
    log = open_log(files)
    log.append(row(1), Offset(0))
    log.flush()
    log.append(row(1, base=2), Offset(2))
    files.fail = {"fsync": errno.EIO}
    with pytest.raises(StorageFailed, match="Flushing the log failed"):
        log.flush()
    files.fail = {}
    for call in (
        log.flush,
        lambda: log.append(row(1, base=4), Offset(2)),
        lambda: log.truncate_to(Offset(2)),
        lambda: log.new_snapshot(point(2, 1)),
        lambda: log.write_snapshot_chunk(point(9, 9), 0, b"x"),
        lambda: log.install_snapshot(point(9, 9)),
        lambda: log.drop_prefix(Offset(0), ()),
    ):
        with pytest.raises(StorageFailed, match="Flushing the log failed"):
            call()

    assert files.synced_after_failure == []
    files.crash(random.Random(1))
    log = open_log(files)
    assert everything(log)[:1] == row(1)
    log.close()


def test_recovery_rewrites_pages_that_a_failed_fsync_marked_clean() -> None:
    """Only the process ended, not the machine: the pages are readable, clean, and not on disk."""
    files = FaultyFiles()
    log = open_log(files)
    log.append(row(2), Offset(0))
    files.fail = {"fsync": errno.EIO}
    with pytest.raises(StorageFailed):
        log.flush()
    log.close()
    files.fail = {}
    log = open_log(files)
    found = everything(log)
    log.close()
    files.crash(random.Random(0))
    log = open_log(files)

    assert everything(log) == found == row(2)
    log.close()


@pytest.mark.parametrize("kind", ["fsync", "rename", "names", "write"])
def test_a_snapshot_error_fails_the_log_only_if_the_directory_flush_failed(kind: str) -> None:
    files = FaultyFiles()
    log = open_log(files)
    log.append(row(2), Offset(0))
    log.flush()
    writer = log.new_snapshot(point(4, 1))
    files.fail = {kind: errno.EIO}
    with pytest.raises(StorageFailed):  # noqa: PT012
        for one in snapshot_batches(point(4, 1)):
            writer.append(one)
        writer.finish()
    files.fail = {}

    writer.abort()

    assert log.summary().snapshots == ()
    assert not any(name.endswith(".part") for name in files.names_now)
    with pytest.raises(StorageFailed) if kind == "names" else nullcontext():
        log.append(row(1, base=4), Offset(4))


@pytest.mark.parametrize("kind", ["fsync", "rename", "names", "open"])
def test_an_error_during_snapshot_installation_fails_the_log(kind: str) -> None:
    files = FaultyFiles()
    log = open_log(files)
    log.append(row(2), Offset(0))
    log.flush()
    fetch_snapshot(log, point(50, 3), snapshot_bytes(point(50, 3)))
    files.fail = {kind: errno.EIO}
    with pytest.raises(StorageFailed):
        log.install_snapshot(point(50, 3))
    files.fail = {}
    with pytest.raises(StorageFailed):
        log.append(row(1, base=4), Offset(4))


@pytest.mark.parametrize("kind", ["fsync", "rename", "names", "write"])
def test_a_failed_vote_write_raises_and_leaves_a_readable_file(kind: str) -> None:
    files = FaultyFiles()
    elections = QuorumStateFile(files, HERE)
    elections.write(ElectionState(Epoch(1)))
    files.fail = {kind: errno.EIO}
    with pytest.raises(StorageFailed, match="Writing the vote failed"):
        elections.write(ElectionState(Epoch(2)))
    files.crash(random.Random(2))

    assert elections.read().epoch in (1, 2)


# ---- a full disk -------------------------------------------------------------------------------------------


def fill_up(log: SegmentedLog) -> tuple[int, bool]:
    """Appends until the disk is full. Returns the log end, and whether the reserve was used before."""
    end, used_reserve = 0, False
    while end < 10_000:
        try:
            log.append([batch(end, fill=300)], Offset(0))
        except StorageFailed as failed:
            if "the file system is full" not in str(failed):
                raise
            return end, used_reserve
        used_reserve = used_reserve or log.free_bytes() == 0
        end += 2
    raise AssertionError("the disk never was full")


@pytest.mark.parametrize("preallocate", [512, 4096])
def test_a_full_disk_is_reported_while_the_reserve_still_takes_writes(preallocate: int) -> None:
    """Also where a step of preallocation is larger than the reserve: then single batches still fit in."""
    files = FaultyFiles(capacity=20_000)
    config = LogConfig(segment_bytes=1 << 20, preallocate_bytes=preallocate, reserve_bytes=2048)
    log = open_log(files, config)
    assert log.free_bytes() > 0
    end, used_reserve = fill_up(log)

    assert used_reserve
    assert log.free_bytes() == 0
    with pytest.raises(StorageFailed):
        log.flush()
    files.capacity = None
    files.crash(random.Random(0))
    log = open_log(files, config)
    assert log.summary().end.offset <= end
    assert log.free_bytes() > 0
    log.close()


def test_a_start_without_space_for_the_reserve_reports_no_free_bytes() -> None:
    files = FaultyFiles(capacity=1000)
    log = open_log(files, LogConfig(preallocate_bytes=512, reserve_bytes=2048))

    assert log.free_bytes() == 0
    assert "reserve" not in files.names(HERE)
    log.append(row(1), Offset(0))
    log.flush()
    assert everything(log) == row(1)
    log.close()
