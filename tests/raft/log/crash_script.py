"""Seeded operations on a log, and the checks of what it recovers after a power failure."""

import random
from pathlib import Path

import attrs

from quorate.metadata.ids import LOG_START, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.log.building import (
    batch,
    everything,
    fetch_snapshot,
    point,
    row,
    snapshot_batches,
    snapshot_bytes,
)
from tests.raft.log.faulty_files import FaultyFiles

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
