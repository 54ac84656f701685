"""Operations on the log while a worker flushes it. The flush is interrupted at a chosen system call, where it holds no
lock. One thread thus reproduces an interleaving of two."""

import random
from collections.abc import Callable

import pytest

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Offset
from quorate.raft.log.layout import segment_name
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.log.building import (
    batch,
    everything,
    fetch_snapshot,
    point,
    row,
    snapshot_bytes,
    write_snapshot,
)
from tests.raft.log.faulty_files import FaultyFiles
from tests.raft.log.interrupted_files import HERE, InterruptedFiles

TWO_A_SEGMENT = LogConfig(segment_bytes=300, preallocate_bytes=100, reserve_bytes=100)


def opened(files: FaultyFiles) -> SegmentedLog:
    log, _ = SegmentedLog.open(files, HERE, TWO_A_SEGMENT)
    return log


@pytest.mark.parametrize("seed", range(30))
@pytest.mark.parametrize("flushed_again", [False, True])
def test_batches_appended_during_a_flush_are_covered_by_the_next_flush(
    seed: int, flushed_again: bool
) -> None:
    """Into the segment that is being flushed, and, after a roll, into others."""
    files = InterruptedFiles()
    log = opened(files)
    before, meanwhile = row(1), row(6, base=2)
    log.append(before, Offset(0))
    files.meanwhile = lambda: log.append(meanwhile, Offset(0))
    log.flush()
    assert files.mark() == 2
    assert everything(log) == before + meanwhile

    if flushed_again:
        log.flush()
        assert files.mark() == 14
    files.crash(random.Random(seed))
    left = everything(opened(files))

    assert left == (before + meanwhile)[: len(left)]
    assert len(left) >= (7 if flushed_again else 1)


def test_some_crashes_lose_batches_appended_during_a_flush() -> None:
    """Otherwise the test above would prove nothing."""
    lengths = set()
    for seed in range(30):
        files = InterruptedFiles()
        log = opened(files)
        log.append(row(1), Offset(0))
        files.meanwhile = lambda log=log: log.append(row(6, base=2), Offset(0))  # type: ignore[misc]
        log.flush()
        files.crash(random.Random(seed))
        lengths.add(len(everything(opened(files))))

    assert min(lengths) == 1
    assert len(lengths) > 2


def misuses(log: SegmentedLog) -> dict[str, Callable[[], None]]:
    return {
        "cut": lambda: log.truncate_to(Offset(2)),
        "install": lambda: log.install_snapshot(point(50, 2)),
        "flush": log.flush,
    }


@pytest.mark.parametrize("misuse", ["cut", "install", "flush"])
def test_truncate_install_and_flush_raise_during_a_flush_and_change_nothing(misuse: str) -> None:
    files = InterruptedFiles()
    log = opened(files)
    log.append(row(3), Offset(0))
    fetch_snapshot(log, point(50, 2), snapshot_bytes(point(50, 2)))
    before = log.summary()
    raised: list[str] = []

    def meanwhile() -> None:
        with pytest.raises(InvariantViolated) as caught:
            misuses(log)[misuse]()
        raised.append(str(caught.value))

    files.meanwhile = meanwhile
    log.flush()

    assert len(raised) == 1
    assert log.summary() == before
    assert files.mark() == 6
    log.truncate_to(Offset(2))
    log.install_snapshot(point(50, 2))
    assert log.summary().end == point(50, 2)
    log.close()


def test_a_deleted_segment_stays_open_until_the_running_flush_ends() -> None:
    """A broker does not wait for its disk, so its snapshot may end after its flushed end."""
    files = InterruptedFiles()
    log = opened(files)
    log.append(row(6), Offset(0))
    write_snapshot(log, point(8, 1))
    first = segment_name(Offset(0))
    closed_during_flush: list[str] = []

    def meanwhile() -> None:
        files.closed.clear()
        log.drop_prefix(Offset(8), [])
        closed_during_flush.extend(files.closed)

    files.meanwhile = meanwhile
    log.flush()

    assert first not in files.names(HERE)
    assert first not in closed_during_flush
    assert first in files.closed
    assert everything(log) == row(6)[4:]
    log.append([batch(12, 1)], Offset(12))
    log.flush()
    assert files.mark() == 14
    log.close()


def test_a_snapshot_finished_by_a_worker_is_in_the_next_summary() -> None:
    """The worker renames it while the owner keeps asking and appending."""
    files = InterruptedFiles()
    log = opened(files)
    log.append(row(3), Offset(0))

    def meanwhile() -> None:
        log.summary()
        write_snapshot(log, point(4, 1))
        assert log.summary().snapshots == (point(4, 1),)
        log.append(row(1, base=6), Offset(0))

    files.meanwhile = meanwhile
    log.flush()

    assert log.summary().snapshots == (point(4, 1),)
    assert log.summary().end == point(8, 1)
    log.close()
