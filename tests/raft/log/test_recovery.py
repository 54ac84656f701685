"""Recovery of damaged files, one test for each rule.

The rules depend on whether the node had acknowledged the data. `log_of` writes batches of two records. Data that is
missing below the bound of a later batch or of the flushed mark stops the start.
"""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from crc32c import crc32c

from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Offset
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.log.errors import (
    CorruptLog,
    LogStartsTooLate,
    SnapshotRefused,
    StorageRefused,
    UnknownRecord,
)
from quorate.raft.log.layout import (
    FLUSHED,
    PREFIX_BYTES,
    pack_flushed_offset,
    pack_prefix,
    segment_name,
    snapshot_name,
)
from quorate.raft.log.recovery import RecoveryReport, survey
from tests.raft.log.building import (
    batch,
    control,
    everything,
    fetch_snapshot,
    point,
    row,
    snapshot_batches,
    snapshot_bytes,
    voters,
)
from tests.raft.log.damaged_logs import (
    BATCH,
    ONE_EACH,
    REFUSALS,
    flip,
    hole_inside,
    log_of,
    open_log,
    overwrite,
    placed,
    segment,
    snapshot_digest,
    starts_too_late,
    unknown_type,
)
from tests.raft.log.golden import error_text_of, expected


def reopened(directory: Path) -> tuple[list[RecordBatch], RecoveryReport]:
    """Opens the log twice. The second recovery must find the same batches and change nothing."""
    log, report = open_log(directory)
    found, summary = list(everything(log)), log.summary()
    log.close()
    again, second = open_log(directory)
    assert again.summary() == summary
    assert everything(again) == found
    assert (second.torn, second.dropped, second.removed_parts) == (None, None, ())
    again.close()
    return found, report


def tree(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in sorted(directory.iterdir())}


# ---- torn tails ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("at", [0, 5, PREFIX_BYTES - 1, PREFIX_BYTES, PREFIX_BYTES + 9, BATCH - 1])
@pytest.mark.parametrize("flushed", [0, 4])
def test_a_torn_tail_at_or_above_the_flushed_bound_is_truncated_and_reported(
    tmp_path: Path, at: int, flushed: int
) -> None:
    log_of(tmp_path, row(5), flushed=flushed)
    flip(segment(tmp_path), 2 * BATCH + at)
    found, report = reopened(tmp_path)

    assert found == row(2)
    assert report.torn is not None
    assert (report.torn.offset, report.torn.position) == (4, 2 * BATCH)
    assert report.torn.flushed_to == flushed
    assert report.torn.name == "00000000000000000000.log"
    text = "\n".join(report.lines())
    assert f"torn tail truncated at offset 4 (byte {2 * BATCH} of 00000000000000000000.log: " in text
    assert f"known to be flushed: offset {flushed}" in text


def test_truncated_batches_do_not_return_after_later_appends(tmp_path: Path) -> None:
    """Intact batches after the torn one stay removed, even where nothing overwrites them."""
    log_of(tmp_path, row(5))
    flip(segment(tmp_path), 2 * BATCH + 3)
    log, _ = open_log(tmp_path)
    log.append([batch(4, 2)], Offset(4))
    log.flush()
    log.close()
    found, _ = reopened(tmp_path)

    assert found == [*row(2), batch(4, 2)]


@pytest.mark.parametrize("size", [2 * BATCH + 1, 2 * BATCH + PREFIX_BYTES, 3 * BATCH - 1])
def test_a_file_that_ends_inside_a_batch_is_truncated(tmp_path: Path, size: int) -> None:
    log_of(tmp_path, row(3), flushed=4)
    with segment(tmp_path).open("r+b") as file:
        file.truncate(size)
    found, report = reopened(tmp_path)

    assert found == row(2)
    assert report.torn is not None
    assert report.torn.offset == 4


@pytest.mark.parametrize("zeros", [0, 1, 4096, 3 * 1024 * 1024])
def test_trailing_zeros_are_a_clean_end_of_the_log(tmp_path: Path, zeros: int) -> None:
    log_of(tmp_path, row(3), flushed=6)
    data = segment(tmp_path).read_bytes()[: 3 * BATCH]
    segment(tmp_path).write_bytes(data + bytes(zeros))
    found, report = reopened(tmp_path)

    assert found == row(3)
    assert report.torn is None


def test_zeros_followed_by_data_are_a_torn_tail(tmp_path: Path) -> None:
    log_of(tmp_path, row(4), flushed=2)
    overwrite(segment(tmp_path), BATCH, bytes(BATCH))
    found, report = reopened(tmp_path)

    assert found == row(1)
    assert report.torn is not None
    assert report.torn.offset == 2


def test_zeros_below_the_flushed_bound_raise_corrupt_log(tmp_path: Path) -> None:
    log_of(tmp_path, row(3), flushed=6)
    overwrite(segment(tmp_path), 2 * BATCH, bytes(BATCH))
    with pytest.raises(CorruptLog) as refused:
        open_log(tmp_path)

    assert refused.value.offset == 4


def test_segments_after_a_torn_tail_are_removed(tmp_path: Path) -> None:
    log_of(tmp_path, row(4), config=ONE_EACH)
    flip(segment(tmp_path, 2), 30)
    found, report = reopened(tmp_path)

    assert found == row(1)
    assert report.torn is not None
    assert report.torn.removed == (segment_name(Offset(4)), segment_name(Offset(6)))
    assert not segment(tmp_path, 4).exists()
    assert not segment(tmp_path, 6).exists()


def test_a_segment_that_never_reached_the_disk_is_a_torn_tail(tmp_path: Path) -> None:
    """The next segment's name may reach the disk before the previous segment's bytes."""
    log_of(tmp_path, row(4), config=ONE_EACH, flushed=2)
    segment(tmp_path, 2).unlink()
    found, report = reopened(tmp_path)

    assert found == row(1)
    assert report.torn is not None
    assert report.torn.offset == 2


# ---- below the bound -----------------------------------------------------------------------------------


def test_corruption_below_the_flushed_bound_of_a_later_batch_raises(tmp_path: Path) -> None:
    log, _ = open_log(tmp_path)
    log.append(row(3), Offset(0))
    log.flush()
    log.append([batch(6)], Offset(6))
    log.append([batch(8)], Offset(6))
    log.close()
    (tmp_path / FLUSHED).unlink()
    pristine = tree(tmp_path)

    for bad, refuses in ((0, True), (1, True), (2, True), (3, False), (4, False)):
        for name, content in pristine.items():
            (tmp_path / name).write_bytes(content)
        (tmp_path / FLUSHED).unlink(missing_ok=True)
        flip(segment(tmp_path), bad * BATCH + 40)
        if refuses:
            with pytest.raises(CorruptLog) as refused:
                open_log(tmp_path)
            assert (refused.value.offset, refused.value.position) == (2 * bad, bad * BATCH)
        else:
            found, _ = reopened(tmp_path)
            assert found == row(bad)


def test_corruption_below_the_flushed_bound_in_a_later_segment_raises(tmp_path: Path) -> None:
    log, _ = open_log(tmp_path, ONE_EACH)
    log.append(row(2), Offset(0))
    log.flush()
    log.append([batch(4)], Offset(4))
    log.close()
    (tmp_path / FLUSHED).unlink()
    flip(segment(tmp_path, 0), 30)
    with pytest.raises(CorruptLog) as refused:
        open_log(tmp_path)

    assert refused.value.path == segment(tmp_path, 0)


@pytest.mark.parametrize("bad", range(5))
def test_corruption_raises_only_below_the_flushed_mark(tmp_path: Path, bad: int) -> None:
    log_of(tmp_path, row(5), flushed=6)
    flip(segment(tmp_path), bad * BATCH + 40)
    if bad < 3:
        with pytest.raises(CorruptLog):
            open_log(tmp_path)
    else:
        found, _ = reopened(tmp_path)
        assert found == row(bad)


def test_every_flush_updates_the_flushed_mark(tmp_path: Path) -> None:
    log, _ = open_log(tmp_path)
    for index, one in enumerate(row(4)):
        log.append([one], Offset(0))
        assert (tmp_path / FLUSHED).read_bytes() == pack_flushed_offset(Offset(2 * index))
        log.flush()
        assert (tmp_path / FLUSHED).read_bytes() == pack_flushed_offset(Offset(2 * index + 2))
    log.truncate_to(Offset(4))
    assert (tmp_path / FLUSHED).read_bytes() == pack_flushed_offset(Offset(4))
    log.close()


def test_flush_reports_durability_before_it_writes_the_mark(tmp_path: Path) -> None:
    log, _ = open_log(tmp_path)
    marks = []
    log.append(row(1), Offset(0))
    log.flush(lambda: marks.append((tmp_path / FLUSHED).read_bytes()))
    assert marks == [pack_flushed_offset(Offset(0))]
    assert (tmp_path / FLUSHED).read_bytes() == pack_flushed_offset(Offset(2))
    log.close()


def test_truncation_does_not_raise_the_mark_above_the_flushed_end(tmp_path: Path) -> None:
    """Offsets 2 to 6 are not flushed. After a truncation to 6, a crash may still lose them."""
    log, _ = open_log(tmp_path, ONE_EACH)
    log.append(row(1), Offset(0))
    log.flush()
    log.append(row(3, base=2), Offset(2))
    log.truncate_to(Offset(6))
    assert (tmp_path / FLUSHED).read_bytes() == pack_flushed_offset(Offset(2))
    log.close()


@pytest.mark.parametrize(
    "content", [b"", b"\1", bytes(12), b"\xff" * 12, pack_flushed_offset(Offset(6))[:11]]
)
def test_recovery_ignores_an_invalid_flushed_mark(tmp_path: Path, content: bytes) -> None:
    log_of(tmp_path, row(3))
    (tmp_path / FLUSHED).write_bytes(content)
    flip(segment(tmp_path), 40)
    found, _ = reopened(tmp_path)

    assert found == []


def test_a_failed_recovery_changes_no_file(tmp_path: Path) -> None:
    log_of(tmp_path, row(5), flushed=6)
    (tmp_path / "x.part").write_bytes(b"x")
    flip(segment(tmp_path), BATCH + 40)
    before = tree(tmp_path)
    with pytest.raises(CorruptLog):
        open_log(tmp_path)

    assert tree(tmp_path) == before


def test_a_survey_changes_no_file(tmp_path: Path) -> None:
    log_of(tmp_path, row(5))
    (tmp_path / "x.part").write_bytes(b"x")
    flip(segment(tmp_path), BATCH + 40)
    before = tree(tmp_path)
    found = survey(RealFiles(), tmp_path, "read")
    found.close()

    assert tree(tmp_path) == before
    assert found.torn is not None
    assert found.torn.offset == 2
    assert found.parts == ("x.part",)


# ---- misdirected writes --------------------------------------------------------------------------------


@pytest.mark.parametrize("target", [1, 3])
def test_a_batch_copied_to_another_position_is_a_torn_tail(tmp_path: Path, target: int) -> None:
    log_of(tmp_path, row(4), flushed=2)
    data = segment(tmp_path).read_bytes()
    overwrite(segment(tmp_path), target * BATCH, data[2 * BATCH : 3 * BATCH])
    found, report = reopened(tmp_path)

    assert found == row(target)
    assert report.torn is not None


def test_a_batch_copied_into_another_segment_is_a_torn_tail(tmp_path: Path) -> None:
    log_of(tmp_path, row(3), config=ONE_EACH, flushed=2)
    shutil.copyfile(segment(tmp_path, 4), segment(tmp_path, 2))
    found, _ = reopened(tmp_path)

    assert found == row(1)


def test_recovery_ignores_the_flushed_bound_of_a_copied_prefix(tmp_path: Path) -> None:
    """A prefix inside a record's value, or at a wrong position, is invalid."""
    log_of(tmp_path, row(3))
    flip(segment(tmp_path), BATCH + 40)
    stray = placed(batch(6), base=0, position=3 * BATCH, flushed=6)
    overwrite(segment(tmp_path), 3 * BATCH + 7, stray)
    found, _ = reopened(tmp_path)

    assert found == row(1)


# ---- snapshots and the log -----------------------------------------------------------------------------


def test_a_log_that_ends_before_the_newest_snapshot_is_dropped(tmp_path: Path) -> None:
    log_of(tmp_path, row(3))
    (tmp_path / snapshot_name(point(100, 4))).write_bytes(snapshot_bytes(point(100, 4), 1))
    found, report = reopened(tmp_path)

    assert found == []
    assert report.end == point(100, 4)
    assert report.dropped is not None
    assert "log from offset 0 to 6@1 dropped in favour of snapshot 100@4" in report.lines()


@pytest.mark.parametrize(("epoch", "dropped"), [(1, False), (2, True)])
def test_a_log_that_disagrees_with_the_snapshots_epoch_is_dropped(
    tmp_path: Path, epoch: int, dropped: bool
) -> None:
    log_of(tmp_path, row(5))
    (tmp_path / snapshot_name(point(4, epoch))).write_bytes(snapshot_bytes(point(4, epoch)))
    found, report = reopened(tmp_path)

    assert (report.dropped is not None) == dropped
    assert found == ([] if dropped else row(5))
    assert report.end == (point(4, 2) if dropped else point(10, 1))


def test_a_log_that_starts_at_or_before_its_snapshot_is_kept(tmp_path: Path) -> None:
    log_of(tmp_path, row(4), config=ONE_EACH, flushed=8)
    (tmp_path / snapshot_name(point(4, 1))).write_bytes(snapshot_bytes(point(4, 1)))
    segment(tmp_path, 0).unlink()
    segment(tmp_path, 2).unlink()
    found, report = reopened(tmp_path)

    assert found == row(2, base=4)
    assert (report.start, report.end) == (4, point(8, 1))


def test_recovery_removes_unfinished_files(tmp_path: Path) -> None:
    log, _ = open_log(tmp_path)
    log.append(row(3), Offset(0))
    log.flush()
    own = log.new_snapshot(point(4, 1))
    own.append(snapshot_batches(point(4, 1))[0])
    fetch_snapshot(log, point(100, 2), snapshot_bytes(point(100, 2)))
    log.close()
    (tmp_path / "quorum-state.tmp").write_bytes(b"{")
    _, report = reopened(tmp_path)

    assert report.removed_parts == (
        "00000000000000000004-0000000001.checkpoint.own.part",
        "00000000000000000100-0000000002.checkpoint.fetched.part",
        "quorum-state.tmp",
    )
    assert report.snapshots == ()


def test_recovery_rebuilds_epochs_and_voters_across_segments(tmp_path: Path) -> None:
    log, _ = open_log(tmp_path, ONE_EACH)
    log.append([batch(0, 1), control(2, 2, voters(1)), batch(3, 7)], Offset(0))
    log.flush()
    summary = log.summary()
    log.close()
    log, _ = open_log(tmp_path)

    assert log.summary() == summary
    assert log.summary().control == ((Offset(2), voters(1)),)
    log.close()


# ---- refusals, with their texts --------------------------------------------------------------------------


@pytest.mark.parametrize("name", REFUSALS)
def test_recovery_errors_match_their_golden_texts(tmp_path: Path, name: str) -> None:
    assert error_text_of(REFUSALS[name], tmp_path) == expected(name)


@pytest.mark.parametrize(
    ("case", "kind"),
    [
        (unknown_type, UnknownRecord),
        (snapshot_digest, SnapshotRefused),
        (starts_too_late, LogStartsTooLate),
        (hole_inside, CorruptLog),
    ],
)
def test_each_kind_of_damage_raises_its_own_error_class(
    tmp_path: Path, case: Callable[[Path], str], kind: type[StorageRefused]
) -> None:
    case(tmp_path)
    with pytest.raises(kind):
        open_log(tmp_path)


def test_a_start_decodes_only_the_first_records_and_verification_all(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unknown_type(tmp_path)
    monkeypatch.setattr("quorate.raft.log.recovery._DECODED_AT_START", 4)
    survey(RealFiles(), tmp_path, "update").close()
    with pytest.raises(UnknownRecord):
        survey(RealFiles(), tmp_path, "read")


def test_recovery_rejects_an_invalid_header_with_a_matching_crc(tmp_path: Path) -> None:
    """Invalid header fields are rejected even if the CRC matches."""
    log_of(tmp_path, row(1), flushed=4)
    data = bytearray(batch(2).data)
    data[8] = 9  # the format
    data[4:8] = crc32c(bytes(data[8:])).to_bytes(4, "big")
    overwrite(segment(tmp_path), BATCH, pack_prefix(Offset(0), BATCH, Offset(0), bytes(data)) + bytes(data))
    with pytest.raises(CorruptLog):
        open_log(tmp_path)


def test_the_report_labels_its_counts_so_that_a_count_of_one_reads_well(tmp_path: Path) -> None:
    _, report = reopened(tmp_path)

    assert report.lines()[0].endswith("(batches: 0, segments: 1, snapshots: 0)")
