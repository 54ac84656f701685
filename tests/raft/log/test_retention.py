"""Retention frees disk space even if the active segment never fills."""

from pathlib import Path

from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Offset
from quorate.raft.log.segments import LogConfig, SegmentedLog
from quorate.raft.retention import RetentionLimits, oldest_kept
from tests.raft.log.building import batch, everything, point, row, snapshot_batches, write_snapshot


def files_of(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.glob("*.log"))


def test_retention_inside_the_active_segment_starts_a_new_segment(tmp_path: Path) -> None:
    config = LogConfig(segment_outlived_bytes=200, preallocate_bytes=4096, reserve_bytes=4096)
    log, _ = SegmentedLog.open(RealFiles(), tmp_path, config)
    log.append(row(5), Offset(0))
    log.flush()
    write_snapshot(log, point(4, 1))
    log.drop_prefix(Offset(4), [])
    assert len(files_of(tmp_path)) == 1
    log.append([batch(10, 1)], Offset(10))
    assert len(files_of(tmp_path)) == 2

    log.append([batch(12, 1)], Offset(10))
    log.flush()
    assert len(files_of(tmp_path)) == 2  # once
    write_snapshot(log, point(10, 1))
    log.drop_prefix(Offset(10), [point(4, 1)])
    assert [name[:20] for name in files_of(tmp_path)] == [f"{10:020}"]
    assert everything(log) == [batch(10, 1), batch(12, 1)]
    log.close()
    again, _ = SegmentedLog.open(RealFiles(), tmp_path, config)
    assert everything(again) == [batch(10, 1), batch(12, 1)]
    again.close()


def test_retention_inside_a_small_segment_starts_no_new_segment(tmp_path: Path) -> None:
    config = LogConfig(preallocate_bytes=4096, reserve_bytes=4096)
    log, _ = SegmentedLog.open(RealFiles(), tmp_path, config)
    log.append(row(5), Offset(0))
    log.flush()
    write_snapshot(log, point(4, 1))
    log.drop_prefix(Offset(4), [])
    log.append([batch(10, 1)], Offset(10))
    assert len(files_of(tmp_path)) == 1
    log.close()


def test_append_after_an_installed_snapshot_uses_the_empty_segment(tmp_path: Path) -> None:
    """Retention had asked for a new segment before the snapshot was installed."""
    config = LogConfig(segment_outlived_bytes=200, preallocate_bytes=4096, reserve_bytes=4096)
    log, _ = SegmentedLog.open(RealFiles(), tmp_path, config)
    log.append(row(5), Offset(0))
    log.flush()
    write_snapshot(log, point(4, 1))
    log.drop_prefix(Offset(4), [])
    fetched = point(50, 2)
    log.write_snapshot_chunk(fetched, 0, b"".join(one.data for one in snapshot_batches(fetched, 1)))
    log.install_snapshot(fetched)

    log.append([batch(50, 2)], Offset(50))

    assert (files_of(tmp_path), everything(log)) == ([f"{50:020}.log"], [batch(50, 2)])
    log.close()


def test_a_short_segment_age_creates_a_bounded_number_of_files(tmp_path: Path) -> None:
    log, _ = SegmentedLog.open(RealFiles(), tmp_path, LogConfig(segment_ms=1, preallocate_bytes=4096))
    batches = row(100)
    log.append(batches, Offset(0))
    log.flush()
    assert len(files_of(tmp_path)) == 32
    assert everything(log) == list(batches)

    write_snapshot(log, point(4, 1))
    log.drop_prefix(Offset(4), [])
    assert len(files_of(tmp_path)) == 30
    log.append([batch(200, 1)], Offset(200))
    assert len(files_of(tmp_path)) == 31
    log.close()


def test_a_log_that_is_never_flushed_preallocates_only_its_last_segment(tmp_path: Path) -> None:
    log, _ = SegmentedLog.open(RealFiles(), tmp_path, LogConfig(segment_ms=1, preallocate_bytes=4096))
    log.append(row(3), Offset(0))

    assert [(tmp_path / name).stat().st_size == 4096 for name in files_of(tmp_path)] == [False, False, True]
    log.close()


def test_a_restart_accepts_a_held_snapshot_with_deleted_ones_after_it(tmp_path: Path) -> None:
    config = LogConfig(preallocate_bytes=4096, reserve_bytes=4096)
    log, _ = SegmentedLog.open(RealFiles(), tmp_path, config)
    log.append(row(5), Offset(0))
    log.flush()
    first, held, *between, newest = (point(end, 1) for end in (2, 4, 6, 8, 10))
    for one in (first, held, *between, newest):
        write_snapshot(log, one)
    log.drop_prefix(held.offset, [first, *between])
    log.close()

    again, _ = SegmentedLog.open(RealFiles(), tmp_path, config)

    assert again.summary().snapshots == (held, newest)
    assert everything(again)[-3:] == row(5)[-3:]
    assert oldest_kept(again.use(), RetentionLimits(max_bytes=0), 0) == newest
    again.drop_prefix(newest.offset, [held])
    assert [path.name[:20] for path in tmp_path.glob("*.checkpoint")] == [f"{10:020}"]
    again.close()
