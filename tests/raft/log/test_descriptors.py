"""A log holds a few descriptors, however many segments it has, and still notices when a closed segment changes."""

import random
import shutil
import threading
from contextlib import closing, nullcontext
from pathlib import Path

import pytest

from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Offset
from quorate.raft.log.file_checks import FileLost
from quorate.raft.log.layout import segment_name
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.log.building import everything, point, row, write_snapshot
from tests.raft.log.faulty_files import FaultyFiles
from tests.raft.log.interrupted_files import HERE, InterruptedFiles

ONE_BATCH_PER_SEGMENT = LogConfig(
    segment_bytes=1, preallocate_bytes=1, reserve_bytes=100, tail_cache_batches=1
)
MAX_OPEN = 8


class CountingFiles(RealFiles):
    """Remembers the highest number of files that were open at once."""

    def __init__(self):
        self.held, self.peak = [], 0

    def open(self, path, mode):
        file = super().open(path, mode)
        self.held = [one for one in (*self.held, file) if one._fd >= 0]
        self.peak = max(self.peak, len(self.held))
        return file


def opened(files, directory):
    return SegmentedLog.open(files, directory, ONE_BATCH_PER_SEGMENT)[0]


@pytest.mark.parametrize("flushes", [True, False], ids=["voter", "broker"])
def test_a_log_of_many_segments_is_written_read_truncated_and_recovered_with_few_descriptors(
    tmp_path, flushes
):
    files, batches = CountingFiles(), row(40)
    rewritten = [*batches[:10], *row(20, base=20, epoch=2)]
    with closing(opened(files, tmp_path)) as log:
        log.append(batches, Offset(0))
        if flushes:
            log.flush()
        assert everything(log) == batches
        log.check_files()
        log.truncate_to(Offset(20))
        log.append(rewritten[10:], Offset(0))
        log.check_files()
    with closing(opened(files, tmp_path)) as log:
        assert everything(log) == rewritten

    assert len(list(tmp_path.glob("*.log"))) == 30
    assert files.peak <= MAX_OPEN
    assert all(file._fd < 0 for file in files.held)


def test_recovery_removes_many_segments_after_a_torn_tail_with_few_descriptors(tmp_path):
    files = CountingFiles()
    with closing(opened(files, tmp_path)) as log:
        log.append(row(40), Offset(0))
    (tmp_path / segment_name(Offset(4))).write_bytes(b"torn")

    with closing(opened(files, tmp_path)) as log:
        assert everything(log) == row(2)
    assert files.peak <= MAX_OPEN


@pytest.mark.parametrize("seed", range(5))
def test_a_flush_makes_segments_durable_that_were_closed_before_it(seed):
    files = FaultyFiles()
    log = opened(files, HERE)
    log.append(row(20), Offset(0))

    log.flush()
    files.crash(random.Random(seed))

    assert everything(opened(files, HERE)) == row(20)


def test_appends_during_a_flush_do_not_close_the_segments_that_it_uses():
    files, closed = InterruptedFiles(), []
    log = opened(files, HERE)
    log.append(row(3), Offset(0))

    def meanwhile():
        files.closed.clear()
        log.append(row(20, base=6), Offset(0))
        closed.extend(files.closed)

    files.meanwhile = meanwhile
    log.flush()
    log.append(row(1, base=46), Offset(0))

    flushed = {segment_name(Offset(base)) for base in (0, 2, 4)}
    assert closed
    assert flushed.isdisjoint(closed)
    assert flushed <= set(files.closed)


def test_a_flush_skips_closed_segments_that_retention_deletes_meanwhile():
    files = InterruptedFiles()
    log = opened(files, HERE)
    log.append(row(20), Offset(0))
    write_snapshot(log, point(20, 1))
    files.meanwhile = lambda: log.drop_prefix(Offset(20), [])

    log.flush()

    assert files.mark() == 40


def replace_with_a_copy(path: Path):
    Path(shutil.copy(path, path.with_name("copy"))).rename(path)


CHANGES = {
    "removed": Path.unlink,
    "replaced": replace_with_a_copy,
    "truncated": lambda path: path.write_bytes(path.read_bytes()[:-1]),
    "overwritten": lambda path: path.write_bytes(bytes(path.stat().st_size)),
}
USES = {
    "check": SegmentedLog.check_files,
    "read": everything,
    "flush": SegmentedLog.flush,
    "truncate": lambda log: log.truncate_to(Offset(4)),
}


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("change", CHANGES)
def test_every_use_of_a_closed_segment_reports_that_its_file_has_changed(tmp_path, change, use):
    path = tmp_path / segment_name(Offset(2))
    with closing(opened(RealFiles(), tmp_path)) as log:
        log.append(row(8), Offset(0))
        CHANGES[change](path)

        with pytest.raises(FileLost) as raised:
            USES[use](log)
        assert (raised.value.path, raised.value.how) == (path, change)
        assert path.exists() == (change != "removed")
        with pytest.raises(FileLost):
            log.flush()


def test_removing_many_large_files_holds_few_descriptors(tmp_path, monkeypatch):
    resume = threading.Event()
    monkeypatch.setattr("quorate.metadata.files._free_in_steps", lambda *_: resume.wait())
    counts = []
    for _ in range(2):  # the second round shows that the threads were given back
        resume.clear()
        for _ in range(20):
            with closing(RealFiles().open(tmp_path / "large", "new")) as file:
                file.ftruncate(33 * 2**20)
            RealFiles().remove(tmp_path / "large")
        threads = [thread for thread in threading.enumerate() if thread.name == "free"]
        resume.set()
        for thread in threads:
            thread.join()
        counts.append(len(threads))

    assert counts == [8, 8]


@pytest.mark.parametrize(("snapshot_end", "is_lost"), [(2, True), (4, False)])
def test_a_flipped_bit_at_a_closed_segments_end_stops_a_node_only_if_a_start_needs_it(
    tmp_path, snapshot_end, is_lost
):
    path = tmp_path / segment_name(Offset(2))
    with closing(opened(RealFiles(), tmp_path)) as log:
        log.append(row(8), Offset(0))
        log.flush()
        write_snapshot(log, point(snapshot_end, 1))
        content = path.read_bytes()
        path.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))

        with pytest.raises(FileLost, match="was overwritten") if is_lost else nullcontext():
            log.check_files()
