"""Damage that need not stop a node: in older snapshots, in the log before the newest one, and in what a read finds.

The log has ten batches of two records. Its snapshots end at offsets 4, 8 and 12.
"""

import errno
import os
import random
from contextlib import closing
from pathlib import Path

import pytest

from quorate.metadata.files import RealFile, RealFiles
from quorate.metadata.ids import Offset
from quorate.metadata.records.batch import CorruptBatch
from quorate.raft.append_times import append_time_before
from quorate.raft.core.damage import DamagedRecords
from quorate.raft.core.log_interface import SnapshotNotFound, StorageFailed
from quorate.raft.core.messages import UNKNOWN_TIME
from quorate.raft.log.damage import MAX_EARLIER_FILES, set_aside_files
from quorate.raft.log.directory import describe_directory
from quorate.raft.log.errors import CorruptLog, SnapshotRefused
from quorate.raft.log.file_checks import FileLost
from quorate.raft.log.layout import BOOTSTRAP, FLUSHED, MAGIC, PREFIX_BYTES, QUORUM_STATE, snapshot_name
from quorate.raft.log.recovery import survey
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.log.building import batch, everything, point, snapshot_batches, voters, write_snapshot
from tests.raft.log.damaged_logs import CONFIG, ONE_EACH, flip, mark, open_log, overwrite, segment
from tests.raft.log.directories import formatted, opened
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds

BATCHES = [batch(base, 1 if base < 16 else 2) for base in range(0, 20, 2)]
NEWEST = point(12, 1)
LAYOUTS = pytest.mark.parametrize("config", [CONFIG, ONE_EACH], ids=["one segment", "ten segments"])


def fill(log: SegmentedLog, end: int = 20) -> None:
    log.append(BATCHES[: end // 2], Offset(0))
    log.mark_committed(Offset(12))
    log.flush()
    for offset in (4, 8, 12):
        write_snapshot(log, point(offset, 1), 1, 2, 3)
    log.close()


def position_of(offset: int) -> int:
    return sum(PREFIX_BYTES + len(earlier.data) for earlier in BATCHES[: offset // 2])


def damage_batch(directory: Path, offset: int, byte: int = 40) -> None:
    if segment(directory, offset).exists():
        flip(segment(directory, offset), byte)
    else:
        flip(segment(directory), position_of(offset) + byte)


def contents(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def set_aside_names(directory: Path) -> list[str]:
    return sorted(path.stem for path in directory.glob("*.damaged"))


@LAYOUTS
@pytest.mark.parametrize("byte", [0, PREFIX_BYTES + 3, 40], ids=["prefix", "length", "body"])
@pytest.mark.parametrize(("offsets", "start"), [([0], 4), ([2], 4), ([4], 8), ([10], 12), ([0, 6], 8)])
def test_the_log_begins_at_the_first_snapshot_beyond_the_damage(
    tmp_path: Path, config: LogConfig, byte: int, offsets: list[int], start: int
) -> None:
    fill(open_log(tmp_path, config)[0])
    for offset in offsets:
        damage_batch(tmp_path, offset, byte)
    before = contents(tmp_path)

    for _ in range(2):
        log, report = open_log(tmp_path, config)
        with closing(log):
            assert (report.start, report.end, report.torn) == (start, point(20, 2), None)
            assert [damage.offset for damage in report.damage] == offsets
            assert everything(log) == BATCHES[start // 2 :]
            assert log.summary().control[-1][1] == voters(1, 2, 3)
        assert contents(tmp_path) == before


@LAYOUTS
@pytest.mark.parametrize("offsets", [[12], [18], [2, 14], [10, 12]])
def test_damage_after_the_newest_snapshot_is_refused_and_changes_nothing(
    tmp_path: Path, config: LogConfig, offsets: list[int]
) -> None:
    fill(open_log(tmp_path, config)[0])
    flip(tmp_path / snapshot_name(point(4, 1)), 60)
    for offset in offsets:
        damage_batch(tmp_path, offset)
    before = contents(tmp_path)

    with pytest.raises(CorruptLog, match="may have lost acknowledged data"):
        open_log(tmp_path, config)
    assert contents(tmp_path) == before


def test_a_damaged_newest_snapshot_is_refused_despite_intact_older_ones(tmp_path: Path) -> None:
    fill(open_log(tmp_path)[0])
    flip(tmp_path / snapshot_name(NEWEST), 60)
    with pytest.raises(SnapshotRefused):
        open_log(tmp_path)


def test_records_after_the_snapshot_survive_earlier_damage_without_a_flushed_mark(tmp_path: Path) -> None:
    fill(open_log(tmp_path)[0])
    mark(tmp_path, 0)
    damage_batch(tmp_path, 2)
    with closing(open_log(tmp_path)[0]) as log:
        assert everything(log) == BATCHES[2:]


def test_a_damaged_older_snapshot_costs_only_itself(tmp_path: Path) -> None:
    fill(open_log(tmp_path)[0])
    name = snapshot_name(point(8, 1))
    flip(tmp_path / name, 60)
    with closing(open_log(tmp_path)[0]) as log:
        assert (log.summary().snapshots, everything(log)) == ((point(4, 1), NEWEST), BATCHES)
        assert (log.damage.file_names, set_aside_names(tmp_path)) == ({name}, [])
        log.set_aside_damaged()
    assert set_aside_names(tmp_path) == [name]
    with closing(open_log(tmp_path)[0]) as log:
        assert not log.damage.file_names


def test_a_damaged_snapshot_cannot_be_the_start_of_the_log(tmp_path: Path) -> None:
    fill(open_log(tmp_path)[0])
    damage_batch(tmp_path, 0)
    flip(tmp_path / snapshot_name(point(4, 1)), 60)
    with closing(open_log(tmp_path)[0]) as log:
        assert log.summary().start == 8


def test_only_segments_without_later_records_are_set_aside(tmp_path: Path) -> None:
    fill(open_log(tmp_path, ONE_EACH)[0])
    segment(tmp_path, 4).unlink()
    with closing(open_log(tmp_path, ONE_EACH)[0]) as log:
        log.set_aside_damaged()
        assert everything(log) == BATCHES[4:]
    assert set_aside_names(tmp_path) == [segment(tmp_path, base).name for base in (0, 2)]


@pytest.mark.parametrize("is_zeroed", [False, True])
@pytest.mark.parametrize("flushed_mark", [11, 12], ids=["before the snapshot", "at the snapshot"])
def test_damage_from_before_the_snapshot_to_the_end_of_the_log_is_refused(
    tmp_path: Path, flushed_mark: int, is_zeroed: bool
) -> None:
    fill(open_log(tmp_path)[0])
    mark(tmp_path, flushed_mark)  # a power failure has lost its later updates
    if is_zeroed:
        overwrite(segment(tmp_path), position_of(10), bytes(position_of(20) - position_of(10)))
    else:
        os.truncate(segment(tmp_path), position_of(10))
    before = contents(tmp_path)

    with pytest.raises(CorruptLog, match="may have lost acknowledged data"):
        open_log(tmp_path)
    assert contents(tmp_path) == before


def test_a_log_with_skipped_damage_can_be_truncated_to_its_start_and_continued(tmp_path: Path) -> None:
    fill(open_log(tmp_path)[0])
    damage_batch(tmp_path, 10)
    with closing(open_log(tmp_path)[0]) as log:
        log.truncate_to(Offset(12))
        log.append([batch(12, 3)], Offset(12))
        log.flush()
    with closing(open_log(tmp_path)[0]) as log:
        assert everything(log) == [batch(12, 3)]


def test_retention_can_delete_an_active_segment_that_has_damage(tmp_path: Path) -> None:
    fill(open_log(tmp_path)[0])
    damage_batch(tmp_path, 2)
    with closing(open_log(tmp_path)[0]) as log:
        log.set_aside_damaged()
        log.append([batch(20, 2)], Offset(20))
        log.flush()
        write_snapshot(log, point(22, 2), 1)
        log.drop_prefix(Offset(22), [])
    assert not segment(tmp_path).exists()


@pytest.mark.parametrize("end", [14, 20])
def test_a_crash_at_any_step_of_a_start_with_damage_loses_nothing(end: int) -> None:
    directory = Path("/node")
    for stop in range(1, 200):
        files = FaultyFiles()
        fill(SegmentedLog.open(files, directory, ONE_EACH)[0], end)
        files.names_now[segment(directory, 10).name].now[40] ^= 1
        files.names_now[snapshot_name(point(4, 1))].now[60] ^= 1
        for inode in files.names_now.values():
            inode.flush()
        files.stop_at = files.operations + stop
        try:
            SegmentedLog.open(files, directory, ONE_EACH)[0].set_aside_damaged()
        except ProcessEnds:
            files.crash(random.Random(stop))
        else:
            assert stop > 20
            return
        log, _ = SegmentedLog.open(files, directory, ONE_EACH)
        log.set_aside_damaged()
        assert (log.summary().end, everything(log)) == (BATCHES[end // 2 - 1].end, BATCHES[6 : end // 2])
        assert survey(files, directory, "read").damage == ()
    raise AssertionError("the start never ended")


def test_the_number_of_files_from_earlier_damage_is_limited(tmp_path: Path) -> None:
    for name in "abcdefgh":
        (tmp_path / name).touch()
        set_aside_files(RealFiles(), tmp_path, [name])
    assert set_aside_names(tmp_path) == [*"abcdefgh"[-MAX_EARLIER_FILES - 1 :]]


def test_damaged_bootstrap_records_do_not_stop_a_controller_that_has_a_snapshot(tmp_path: Path) -> None:
    formatted(tmp_path)
    with closing(opened(tmp_path)) as directory:
        directory.log.append([batch(0, 0)], Offset(0))
        directory.log.flush()
        write_snapshot(directory.log, point(2, 0), 1)
    flip(tmp_path / BOOTSTRAP, 60)
    before = contents(tmp_path)

    with closing(opened(tmp_path)) as directory:
        directory.log.set_aside_damaged()
        assert directory.log.damage.file_names == {BOOTSTRAP}
    assert all(contents(tmp_path)[name] == before[name] for name in (BOOTSTRAP, FLUSHED, QUORUM_STATE))
    with pytest.raises(SnapshotRefused, match="nothing is lost"):
        describe_directory(tmp_path).log.refuse_damage(tmp_path)


# ---- while the log is open -----------------------------------------------------------------------------


def test_a_read_of_a_damaged_batch_leaves_the_other_batches_readable(tmp_path: Path) -> None:
    fill(open_log(tmp_path)[0])
    with closing(open_log(tmp_path)[0]) as log:
        damage_batch(tmp_path, 6)
        assert log.read(Offset(0), Offset(20), 10_000) == BATCHES[:3]
        with pytest.raises(DamagedRecords):
            log.read(Offset(6), Offset(20), 10_000)
        assert append_time_before(log, Offset(8)) == UNKNOWN_TIME
        assert log.read(Offset(8), Offset(20), 10_000) == BATCHES[4:]
        assert log.damage.unrepaired[0].offset == 6

        log.drop_prefix(Offset(8), [point(4, 1)])
        assert (log.damage.unrepaired, log.damage.file_names) == ((), {segment(tmp_path).name})


def transfer(log: SegmentedLog, chunk_bytes: int, limit: int = 10_000) -> bytes:
    data, size = b"", 1
    while len(data) < min(size, limit):
        size, chunk = log.read_snapshot_chunk(NEWEST, len(data), chunk_bytes)
        data += chunk
    return data


@pytest.mark.parametrize("byte", [1, 60, 400, -1])
def test_a_transfer_finds_damage_in_the_snapshot_and_ends_once_it_is_rewritten(
    tmp_path: Path, byte: int
) -> None:
    fill(open_log(tmp_path)[0])
    with closing(open_log(tmp_path)[0]) as log:
        transfer(log, 70, limit=100)  # this reader gives up
        assert transfer(log, 64) == b"".join(part.data for part in snapshot_batches(NEWEST, 1, 2, 3))
        flip(tmp_path / snapshot_name(NEWEST), byte)
        with pytest.raises(SnapshotNotFound):
            transfer(log, 64)
        assert log.damage.has_snapshot(NEWEST)

        rewritten = write_snapshot(log, NEWEST, 1)
        log.check_files()
        assert (transfer(log, 64), log.damage.unrepaired) == (rewritten, ())


def test_loading_a_damaged_snapshot_for_a_conversion_notes_the_damage(tmp_path: Path) -> None:
    fill(open_log(tmp_path)[0])
    with closing(open_log(tmp_path)[0]) as log:
        flip(tmp_path / snapshot_name(NEWEST), 400)
        with pytest.raises(CorruptBatch):
            list(log.snapshot_records(NEWEST))
        assert log.damage.has_snapshot(NEWEST)


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOMEM], ids=errno.errorcode.get)
@pytest.mark.parametrize("is_converted", [False, True])
def test_an_unreadable_sector_of_a_served_snapshot_is_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int, is_converted: bool
) -> None:
    def fail(*_: object) -> bytes:
        raise OSError(code, os.strerror(code))

    fill(open_log(tmp_path)[0])
    with closing(open_log(tmp_path)[0]) as log:
        monkeypatch.setattr(RealFile, "pread", fail)
        served = SnapshotNotFound if code == errno.EIO else StorageFailed
        with pytest.raises(OSError if is_converted else served):
            list(log.snapshot_records(NEWEST) if is_converted else transfer(log, 64))
        assert log.damage.has_snapshot(NEWEST) == (code == errno.EIO)


@pytest.mark.parametrize("base", [0, 10], ids=["closed", "open"])
def test_a_truncated_segment_before_the_newest_snapshot_is_only_damage(tmp_path: Path, base: int) -> None:
    log, _ = open_log(tmp_path, ONE_EACH)
    with closing(log):
        log.append(BATCHES[:8], Offset(0))
        log.flush()
        write_snapshot(log, NEWEST, 1)
        log._tail.clear()  # as if the batches had been written long ago
        os.truncate(segment(tmp_path, base), 30)
        log.check_files()
        with pytest.raises(DamagedRecords):
            log.read(Offset(base), Offset(16), 10_000)

        os.truncate(segment(tmp_path, 12), 30)
        with pytest.raises(FileLost, match="was truncated"):
            log.check_files()


def test_batches_that_a_running_node_appends_during_a_survey_are_not_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    later, pread = BATCHES[2:], RealFile.pread

    def read_and_append(file: RealFile, size: int, position: int) -> bytes:
        data = pread(file, size, position)
        while later and data.startswith(MAGIC):
            log.append(later[:1], later.pop(0).base_offset)
            log.flush()
        return data

    with closing(open_log(tmp_path)[0]) as log:
        log.append(BATCHES[:2], Offset(0))
        monkeypatch.setattr(RealFile, "pread", read_and_append)
        with closing(survey(RealFiles(), tmp_path, "read")) as surveyed:
            assert (surveyed.history.end_offset, surveyed.torn, surveyed.damage) == (20, None, ())
