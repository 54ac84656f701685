"""The reading of a log of disk writes, and the disks that are rebuilt from it. No guest runs."""

import json
import struct
from pathlib import Path

import pytest

from tests.machine import replay
from tests.machine.guest import FILE_SYSTEM_BYTES
from tests.machine.inside import BLOCK
from tests.machine.replay import SECTOR, Cut, Interval, Recording

BEGIN = ("begin", None)
FLUSH = struct.pack("<QQQ", 0, 0, replay.FLUSH).ljust(SECTOR, b"\0")


def write(position: int, data: bytes) -> bytes:
    return struct.pack("<QQQ", position // SECTOR, len(data) // SECTOR, 0).ljust(SECTOR, b"\0") + data


def read(tmp_path: Path, *entries: bytes) -> list[Interval]:
    log = tmp_path / "writes.log"
    log.write_bytes(b"rhswfsj".ljust(SECTOR, b"\0") + b"".join(entries))
    return list(replay.read_intervals(log))


def blocks(letters: str, first: int = 0) -> tuple[replay.Block, ...]:
    return tuple((position, letter.encode()) for position, letter in enumerate(letters, first))


def test_a_log_is_split_at_its_flushes_and_a_write_into_blocks(tmp_path):
    discard = struct.pack("<QQQ", 0, 64, replay.DISCARD).ljust(SECTOR, b"\0")
    report = write(FILE_SYSTEM_BYTES, json.dumps(["written", 7]).encode().ljust(BLOCK, b"\0"))

    intervals = read(
        tmp_path, write(BLOCK, b"a" * BLOCK + b"b" * SECTOR), discard, FLUSH, report, write(0, b"c" * BLOCK)
    )

    assert intervals == [
        Interval(((BLOCK, b"a" * BLOCK), (2 * BLOCK, b"b" * SECTOR)), ()),
        Interval(((0, b"c" * BLOCK),), (("written", 7),)),
    ]


def test_a_log_ends_at_an_entry_that_was_not_written(tmp_path):
    assert read(tmp_path, bytes(SECTOR), FLUSH) == [Interval((), ())]


def test_another_file_is_rejected(tmp_path):
    (tmp_path / "disk").write_bytes(bytes(SECTOR))

    with pytest.raises(ValueError, match="not a log"):
        list(replay.read_intervals(tmp_path / "disk"))


def test_a_cut_keeps_the_flushed_blocks_and_only_the_surviving_others(tmp_path):
    (tmp_path / "empty").write_text("....")
    intervals = Interval(blocks("ab"), ()), Interval(blocks("cde", first=1), ())
    recording, disk = Recording(tmp_path / "empty", intervals, None), tmp_path / "disk"
    cuts = [Cut(1, (0, 2)), Cut(0, (1,)), Cut(1, ()), Cut(1, (1,))]

    contents = [disk.read_text() for _ in replay.crashed_disks(recording, cuts, disk)]

    assert contents == [".b..", "ab..", "ac.e", "abd."]


def test_cuts_differ_and_cover_each_wanted_interval_of_the_job():
    reports = [(), (BEGIN,), (BEGIN, ("phase", "other")), (BEGIN, ("done", 0))]
    recording = Recording(Path(), tuple(Interval(blocks("abcdef"), so_far) for so_far in reports), None)

    cuts = replay.choose_cuts(recording, where=lambda so_far: ("phase", "other") not in so_far)

    assert len(set(cuts)) == len(cuts) >= 20
    assert {cut.interval for cut in cuts} == {1, 3}
    assert {Cut(1, ()), Cut(3, ())} <= set(cuts)


def test_a_sample_has_the_cut_that_follows_a_report():
    reports = [(BEGIN,)] * 100 + [(BEGIN, ("done", 0))] * 100
    recording = Recording(Path(), tuple(Interval(blocks("abcdef"), so_far) for so_far in reports), None)

    cuts = replay.choose_cuts(recording, at_most=4)

    assert len(cuts) == 4
    assert Cut(100, ()) in cuts
