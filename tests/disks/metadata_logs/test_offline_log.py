"""Reading metadata directories at any offset, and the findings of `log verify`."""

import contextlib
import itertools
import os

import pytest

from quorate.disks.metadata_logs import offline_log, quorate_log
from quorate.disks.metadata_logs.offline_log import LogFiles, Piece, UnreadableTail
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, failing_storage
from quorate.metadata.ids import NodeId, Offset
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log import identity
from quorate.raft.log.directory import describe_directory, open_directory
from quorate.raft.log.errors import CorruptLog, QuorumStateRefused
from quorate.raft.log.layout import LOCK
from tests.disks.directories import BATCHES, ENDS, Disk, image_at, topic


@pytest.fixture
def disk(tmp_path):
    return Disk(tmp_path / "data")


def _names(image):
    return list(image.topics.names())


def _flip(path, position):
    content = bytearray(path.read_bytes())
    content[position] ^= 0x40
    path.write_bytes(content)


def test_every_batch_is_read_with_its_position(disk):
    pieces = list(LogFiles.at(disk.path).pieces())

    assert [piece.batch.base_offset for piece in pieces] == [0, 1, 2, 4, 5]
    assert [piece.batch.is_control for piece in pieces] == [True, False, False, False, False]
    assert pieces[0].position == 0
    assert all(earlier.position < later.position for earlier, later in itertools.pairwise(pieces))


def test_the_image_is_available_at_the_end_of_every_batch(disk):
    files = LogFiles.at(disk.path)

    assert _names(files.image()) == ["a", "b", "c"]
    assert [_names(image_at(files.path, Offset(end - 1))) for end in ENDS] == [
        [],
        ["a", "b"],
        ["a", "b"],
        ["a", "b", "c"],
    ]
    assert [image_at(files.path, Offset(end - 1)).offset for end in ENDS] == [1, 3, 4, 5]


def test_an_offset_inside_a_batch_gives_the_image_before_it_with_a_note(disk, run):
    control, inside, end = (
        run("image", "ls", "/topics/byName", "--offset", offset, "--directory", str(disk.path)).checked()
        for offset in ("0", "2", "3")
    )

    assert (inside.out, end.out) == ("", "a/\nb/\n")
    assert "this is the image before it, at offset 1" in inside.err
    assert control.err == end.err == ""


@pytest.mark.parametrize("offset", [6, 100])
def test_there_is_no_image_after_the_log_end(disk, offset):
    with pytest.raises(Refused, match="does not reach offset"):
        image_at(disk.path, Offset(offset))


def test_the_image_is_read_from_a_snapshot_after_the_log_prefix_is_deleted(disk):
    records = [*BATCHES[0], topic("a"), topic("b")]
    with disk.opened() as log:
        disk.snapshot(log, 4, records)
        before = LogFiles.at(disk.path).image()
        log.drop_prefix(Offset(4), [])
    after = LogFiles.at(disk.path).image()

    assert _names(after) == _names(before) == ["a", "b", "c"]
    assert before == after
    assert _names(image_at(disk.path, Offset(3))) == ["a", "b"]


def test_the_path_of_a_snapshot_file_gives_its_batches(disk):
    with disk.opened() as log:
        disk.snapshot(log, 4, [*BATCHES[0], topic("a")])
    pieces = list(LogFiles.at(disk.path / "00000000000000000004-0000000001.checkpoint").pieces())

    assert [piece.batch.is_control for piece in pieces] == [True, False, True]


def test_the_end_of_the_intact_batches_is_reported_with_position_and_reason(disk):
    *_, last = [piece for piece in LogFiles.at(disk.path).pieces() if isinstance(piece, Piece)]
    _flip(disk.segment, last.position + 40)

    *kept, end = LogFiles.at(disk.path).pieces()

    assert [piece.batch.base_offset for piece in kept] == [0, 1, 2, 4]
    assert isinstance(end, UnreadableTail)
    assert end.position == last.position
    assert "crc" in end.why


def test_verify_accepts_an_intact_directory(disk):
    with disk.opened() as log:
        disk.snapshot(log, 4, [*BATCHES[0], topic("a"), topic("b")])

    found = verify_directory(disk.path)

    assert [(str(one.id), one.records, one.agrees) for one in found.snapshots] == [("4@1", 3, True)]
    assert (found.offset, found.info.log.end.offset) == (5, 6)


def test_verify_reports_an_intact_snapshot_that_differs_from_the_log(disk):
    with disk.opened() as log:
        disk.snapshot(log, 4, [*BATCHES[0], topic("a")])

    with pytest.raises(Refused, match=r"(?s)Snapshot 4@1 differs from the log.*topic 'b' is only in the log"):
        verify_directory(disk.path)


def test_verify_accepts_a_snapshot_whose_log_was_deleted(disk):
    with disk.opened() as log:
        disk.snapshot(log, 6, [*BATCHES[0], *map(topic, "abc")])
        log.drop_prefix(Offset(6), [])
    disk.segment.unlink(missing_ok=True)

    found = verify_directory(disk.path)

    assert [one.agrees for one in found.snapshots if one.id.offset == 6] in ([None], [True])
    assert found.offset == 5


def test_verify_reports_damage_below_the_flushed_offset(disk):
    pieces = list(LogFiles.at(disk.path).pieces())
    _flip(disk.segment, pieces[1].position + 40)

    with pytest.raises(CorruptLog):
        verify_directory(disk.path)


def test_verify_reports_a_quorum_state_older_than_the_log(disk):
    opened = open_directory(disk.path, node_id=NodeId(1), is_controller=True)
    opened.elections.write(ElectionState.primordial())
    opened.close()

    with pytest.raises(QuorumStateRefused, match="older than the log"):
        verify_directory(disk.path)


# ---- beside a running node -----------------------------------------------------------------------------------


@pytest.fixture
def half_written(disk):
    """A running node whose last batch is incomplete. Yields a function that completes it."""
    with disk.opened():
        *_, last = LogFiles.at(disk.path).pieces()
        whole = disk.segment.read_bytes()
        end = last.position + len(last.batch.data) // 2
        (disk.path / "flushed").write_bytes(b"")
        disk.segment.write_bytes(whole[:end] + bytes(len(whole) - end))
        yield lambda: disk.segment.write_bytes(whole)


def test_an_unfinished_batch_of_a_running_node_is_not_a_torn_tail(disk, half_written):
    beside, info = verify_directory(disk.path), describe_directory(disk.path)

    assert info.process == beside.info.process == str(os.getpid())
    assert (info.log.end.offset, beside.offset) == (5, 4)
    assert info.log.lines()[1:] == beside.info.log.lines()[1:] == ()


def test_an_unfinished_batch_of_a_stopped_node_is_a_torn_tail(disk):
    content = disk.segment.read_bytes()
    *_, last = LogFiles.at(disk.path).pieces()
    (disk.path / "flushed").write_bytes(b"")
    disk.segment.write_bytes(content[: last.position + 40] + bytes(len(content) - last.position - 40))

    info = describe_directory(disk.path)

    assert info.process is None
    assert "torn tail truncated at offset 5" in info.log.lines()[1]


def test_a_batch_that_is_completed_during_the_read_is_returned(disk, half_written, monkeypatch):
    def running_on(_path):
        half_written()
        return "1"

    monkeypatch.setattr(quorate_log, "running_on", running_on)

    assert [piece.batch.base_offset for piece in LogFiles.at(disk.path).pieces()] == [0, 1, 2, 4, 5]


@pytest.mark.parametrize(
    ("runs", "wrong", "reads"),
    [
        (True, ["a", "b", "c"], 4),
        (True, ["a", "b", "b"], 3),
        (True, ["a", "a"], 2),
        (False, ["a"], 1),
    ],
)
def test_reading_a_running_nodes_directory_retries_until_an_error_repeats(disk, runs, wrong, reads):
    left, done = list(wrong), []

    def read():
        done.append(1)
        if left:
            raise FileNotFoundError(left.pop(0))
        return "read"

    with disk.opened() if runs else contextlib.nullcontext():
        if reads > len(wrong):
            assert offline_log.read_consistently(disk.path, read) == "read"
        else:
            with pytest.raises(FileNotFoundError, match=wrong[-1]):
                offline_log.read_consistently(disk.path, read)

    assert len(done) == reads


def test_a_reader_that_probes_the_lock_does_not_block_a_nodes_start(disk, monkeypatch):
    looker = RealFiles().open(disk.path / LOCK, "read")
    assert looker.try_lock(shared=True)
    monkeypatch.setattr(identity.time, "sleep", lambda _seconds: looker.close())

    with disk.opened():
        assert offline_log.running_on(disk.segment) == str(os.getpid())


def test_a_segment_deleted_after_it_was_listed_is_skipped(disk):
    """A node runs on the directory."""
    files = LogFiles.at(disk.path)
    (segment,) = files.segments
    gone = segment.with_name(f"{1:020}.log")
    pieces = LogFiles(path=disk.path, segments=(gone, segment), snapshots=()).pieces()
    assert [piece.batch.base_offset for piece in pieces] == [0, 1, 2, 4, 5]
    with pytest.raises(FileNotFoundError):
        list(LogFiles(path=gone, segments=(gone,), snapshots=()).pieces())


def test_two_files_that_retention_deletes_during_two_reads_are_not_damage(disk):
    deleted = [disk.path / "1.log", disk.path / "2.log"]

    def read():
        with failing_storage("Reading the log", disk.path):
            return RealFiles().open(deleted.pop(), "read") if deleted else "intact"

    with disk.opened():
        assert offline_log.read_consistently(disk.path, read) == "intact"


def test_a_read_that_keeps_racing_with_the_node_reports_that(disk):
    places = itertools.count()

    def read():
        raise FileNotFoundError(next(places))

    with disk.opened(), pytest.raises(Refused, match="kept changing"):
        offline_log.read_consistently(disk.path, read)
