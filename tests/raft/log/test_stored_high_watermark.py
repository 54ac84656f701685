"""The `flushed` file keeps a lower bound of the high watermark across restarts."""

from contextlib import closing

import pytest

from quorate.metadata.files import RealFiles
from quorate.raft.log.layout import FLUSHED, MARK_BYTES, pack_flushed_offset, unpack_high_watermark
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.log.building import batch, row


def opened(directory):
    config = LogConfig(preallocate_bytes=512, reserve_bytes=512)
    return closing(SegmentedLog.open(RealFiles(), directory, config)[0])


def test_it_survives_restarts_truncations_and_a_lower_report(tmp_path):
    with opened(tmp_path) as log:
        log.append(row(5), 0)
        log.mark_committed(4)
        log.flush()
    with opened(tmp_path) as log:
        log.mark_committed(2)
        log.append([batch(10)], 0)
        log.flush()
        log.truncate_to(6)

    for _ in range(2):
        with opened(tmp_path) as log:
            assert log.summary().high_watermark == 4


@pytest.mark.parametrize(("flushed", "committed", "stored"), [(8, 4, 4), (4, 8, 4), (2**63 - 1,) * 3])
def test_it_covers_only_flushed_records(flushed, committed, stored):
    assert unpack_high_watermark(pack_flushed_offset(flushed, committed)) == stored


def test_it_is_ignored_after_an_earlier_release_has_changed_the_log(tmp_path):
    with opened(tmp_path) as log:
        log.append(row(5), 0)
    (tmp_path / FLUSHED).write_bytes(
        pack_flushed_offset(10)[:MARK_BYTES] + pack_flushed_offset(8, 4)[MARK_BYTES:]
    )

    with opened(tmp_path) as log:
        assert log.summary().high_watermark == 0


def test_a_short_or_damaged_file_has_none():
    content = pack_flushed_offset(8, 4)
    for position in range(len(content)):
        assert unpack_high_watermark(content[:position]) == 0
        for bit in range(8):
            damaged = bytearray(content)
            damaged[position] ^= 1 << bit
            assert unpack_high_watermark(bytes(damaged)) == 0
