"""Records are saved before a truncation or a snapshot removes them, and the copies are bounded."""

import errno
import os
import shutil
import uuid
from contextlib import closing
from unittest.mock import Mock

import pytest

from quorate.metadata.files import RealFile, RealFiles
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.effects import Effects
from quorate.raft.effects_executor import effect_steps
from quorate.raft.log import discarded
from quorate.raft.log.discarded import MAX_AGE_MS, MAX_COPIES, DiscardedRecords
from quorate.raft.log.layout import DISCARDED, META_PROPERTIES
from quorate.raft.log.scan import ScannedBatch, scan
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.log.building import batch, everything, point, row, snapshot_bytes, write_snapshot
from tests.raft.node_rig import running

CONFIG = LogConfig(segment_bytes=300, preallocate_bytes=512, reserve_bytes=512, tail_cache_batches=1)
BATCHES = row(6)
PLENTY = 2**40


def opened(directory):
    return closing(SegmentedLog.open(RealFiles(), directory, CONFIG)[0])


@pytest.fixture
def log(tmp_path):
    (tmp_path / META_PROPERTIES).write_text("node.id=1\n")
    with opened(tmp_path) as log:
        log.append(BATCHES, 0)
        log.flush()
        yield log


async def execute(clock, directory, log, effects):
    """Executes effects on the log, with a node that saves what they discard."""
    async with running(clock, discarded=DiscardedRecords(directory, log)) as rig:
        for step in effect_steps(effects, Mock(log=log, save_discarded=rig.node.save_discarded)):
            if callable(step):
                step()


def saved_copies(directory, log, count):
    """Saves copies at the seconds 0, 1, 2 and so on."""
    folders = []
    for second in range(count):
        end = log.summary().end.offset
        log.append([batch(end)], 0)
        folders.append(DiscardedRecords(directory, log).save_tail(end))
        os.utime(folders[-1], (second, second))
    return folders


def size_of(folders):
    return sum(file.stat().st_size for folder in folders for file in folder.iterdir())


async def test_truncated_batches_are_saved(mock_clock, tmp_path, log, monkeypatch):
    monkeypatch.setattr(discarded, "_READ_BYTES", 1)

    await execute(mock_clock, tmp_path, log, Effects(truncate_to=2))

    assert everything(log) == BATCHES[:1]
    with closing(RealFiles().open(tmp_path / DISCARDED / "12-1" / f"{2:020}.log", "read")) as file:
        entries = list(scan(file, 2, 0, file.size()))
    assert [entry.batch for entry in entries if isinstance(entry, ScannedBatch)] == BATCHES[1:]


@pytest.mark.parametrize("has_links", [True, False])
async def test_a_log_that_a_snapshot_replaces_is_saved(mock_clock, tmp_path, log, monkeypatch, has_links):
    if not has_links:
        monkeypatch.setattr(os, "link", Mock(side_effect=PermissionError))
    old, new = point(4, 1), point(50, 2)
    write_snapshot(log, old, 1)
    log.write_snapshot_chunk(new, 0, snapshot_bytes(new, 1))

    await execute(mock_clock, tmp_path, log, Effects(install_snapshot=new))
    log.drop_prefix(new.offset, [old])

    with opened(tmp_path / DISCARDED / "12-1") as copy:
        assert (everything(copy), copy.summary().snapshots) == (BATCHES, (old,))


async def test_a_log_that_a_recovery_replaces_is_saved(mock_clock, tmp_path, log):
    await execute(mock_clock, tmp_path, log, Effects(superseded_by=uuid.UUID(int=1)))

    with opened(tmp_path / DISCARDED / "12-1") as copy:
        assert everything(copy) == BATCHES


async def test_a_copy_that_cannot_be_written_does_not_stop_the_node(mock_clock, tmp_path, log, monkeypatch):
    write = RealFile.pwritev

    def write_unless_copy(file, *arguments):
        if DISCARDED in file._path.parts:
            raise OSError(errno.ENOSPC, "full")
        return write(file, *arguments)

    monkeypatch.setattr(RealFile, "pwritev", write_unless_copy)

    await execute(mock_clock, tmp_path, log, Effects(truncate_to=2))

    assert everything(log) == BATCHES[:1]
    assert not any((tmp_path / DISCARDED).iterdir())


def test_no_op_records_and_empty_logs_are_not_saved(tmp_path, log):
    log.append([RecordBatch.seal([NoOpRecord()], base_offset=12, epoch=1, append_time_ms=0)], 0)
    assert DiscardedRecords(tmp_path, log, (NoOpRecord,)).save_tail(12) is None
    log.truncate_to(0)
    assert DiscardedRecords(tmp_path, log).save_log() is None


def test_copies_are_bounded_in_count_age_and_bytes(tmp_path, log, monkeypatch):
    folders = saved_copies(tmp_path, log, MAX_COPIES + 1)
    copies = DiscardedRecords(tmp_path, log)

    assert copies.delete_expired(0, PLENTY) == folders[:1]
    assert copies.delete_expired(MAX_AGE_MS + 2_000, PLENTY) == folders[1:2]
    monkeypatch.setattr(discarded, "MAX_NEWER_BYTES", size_of(folders[4:]))
    assert copies.delete_expired(0, PLENTY) == folders[2:3]
    assert copies.delete_expired(0, 0) == []
    assert copies.delete_expired(0, -1) == folders[3:4]
    assert set((tmp_path / DISCARDED).iterdir()) == set(folders[4:])


def test_a_second_copy_with_the_same_log_end_does_not_replace_the_first(tmp_path, log):
    copies = DiscardedRecords(tmp_path, log)
    first, second = copies.save_tail(2), copies.save_tail(10)

    assert size_of([first]) > size_of([second])
    assert copies.delete_expired(0, -PLENTY) == [first, second]


def test_an_operator_may_rename_or_delete_copies(tmp_path, log):
    first, second = saved_copies(tmp_path, log, 2)
    kept = first.rename(first.with_name("keep"))
    copies = DiscardedRecords(tmp_path, log)
    shutil.rmtree(second)

    copies.delete_expired(0, -PLENTY)

    assert list((tmp_path / DISCARDED).iterdir()) == [kept]


async def test_a_node_deletes_copies_before_it_is_short_of_space(mock_clock, tmp_path, log):
    copies = DiscardedRecords(tmp_path, log)
    folder = copies.save_log()
    async with running(mock_clock, discarded=copies, floor_bytes=1_000) as rig:
        await rig.pass_ms(1_100)
        assert folder.exists()
        rig.log.room = 1_200
        await rig.pass_ms(1_100)
        assert not folder.exists()
