"""The log recovers all flushed data after a power failure at any operation, and after I/O errors.

A seeded script of appends, flushes, truncations, snapshots and installs runs on `FaultyFiles`. It then runs again and
crashes at operation n, for every n. `Expected` records what was durable by then.
"""

import contextlib
import errno
import random
from contextlib import nullcontext

import pytest

from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.log_interface import StorageFailed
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
from tests.raft.log.crash_script import (
    HERE,
    Expected,
    Script,
    check_log_is_usable,
    check_recovered_log,
    open_log,
)
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds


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


@pytest.mark.sampled(2)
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
