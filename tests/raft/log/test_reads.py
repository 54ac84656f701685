"""Reads of batches that are older than the log's cached tail."""

import random
from contextlib import closing

import pytest

from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Offset
from quorate.raft.log.memory import MemoryLog
from quorate.raft.log.segment import Segment
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.log.building import row


def opened(directory, cached):
    config = LogConfig(
        segment_bytes=2000, preallocate_bytes=512, reserve_bytes=512, tail_cache_batches=cached
    )
    return closing(SegmentedLog.open(RealFiles(), directory, config)[0])


def write(directory, batches):
    with opened(directory, 1) as log:
        log.append(batches, Offset(0))
        log.flush()


def test_after_a_restart_the_files_are_read_once_for_all_brokers(tmp_path, monkeypatch):
    write(tmp_path, batches := row(60))
    scans, scan_from = [], Segment.scan_from
    monkeypatch.setattr(Segment, "scan_from", lambda *given: scans.append(given) or scan_from(*given))
    with opened(tmp_path, 100) as log:

        def fetch_all():
            return [one for start in (0, 50, 100) for one in log.read(Offset(start), Offset(120), 10**6, 25)]

        assert fetch_all() == batches
        assert scans
        scans.clear()
        assert fetch_all() == batches
        assert not scans


@pytest.mark.parametrize("seed", range(12))
def test_drawn_reads_and_truncations_give_what_a_log_in_memory_gives(tmp_path, seed):
    rng, model = random.Random(seed), MemoryLog()
    write(tmp_path, row(40))
    model.append(row(40), Offset(0))
    with opened(tmp_path, rng.choice([1, 6, 100])) as log:
        for epoch in range(2, 6):
            for _ in range(150):
                start = rng.randrange(80)
                limits = rng.randint(start + 1, 80), rng.choice([1, 700, 10**6]), rng.choice([1, 5, 1000])
                assert log.read(start, *limits) == model.read(start, *limits)
            kept = rng.randrange(1, 40)
            for side in (log, model):
                side.truncate_to(Offset(2 * kept))
                side.append(row(40 - kept, base=2 * kept, epoch=epoch), Offset(0))
