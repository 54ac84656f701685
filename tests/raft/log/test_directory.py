"""Formatting and opening a metadata directory: the files, the errors and their texts."""

import os
import random
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

import attrs
import pytest

from quorate.disks.metadata_logs.new_directory import creating_directory
from quorate.metadata.files import File, Mode, RealFiles
from quorate.metadata.ids import LOG_START, Endpoint, Epoch, NodeId, Offset, ReplicaKey
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.voters import VoterHistory
from quorate.raft.log.directory import (
    Formatted,
    OpenDirectory,
    Quorum,
    describe_directory,
    format_directory,
    open_directory,
)
from quorate.raft.log.errors import (
    AlreadyFormatted,
    DirectoryLocked,
    FormatRefused,
    HalfFormatted,
    NotFormatted,
    QuorumStateRefused,
    StorageRefused,
)
from quorate.raft.log.identity import DirectoryLock
from quorate.raft.log.layout import (
    BOOTSTRAP,
    LOCK,
    META_PROPERTIES,
    PART_SUFFIX,
    QUORUM_STATE,
    segment_name,
    snapshot_name,
)
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.snapshot_format import SnapshotComposer
from tests.raft.log.building import everything, point, row
from tests.raft.log.directories import (
    CLUSTER,
    REFUSALS,
    SMALL,
    VERSION,
    VOTERS,
    damage_quorum_state,
    formatted,
    opened,
    opening_error,
    plan,
)
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds
from tests.raft.log.golden import error_text_of, expected


def voters_of(found: OpenDirectory) -> VoterHistory:
    return VoterHistory.of(found.log.summary().control)


# ---- formatting ------------------------------------------------------------------------------------------


def test_standalone_format_makes_the_node_the_only_voter(tmp_path: Path) -> None:
    done = formatted(tmp_path / "new" / "directory")
    found = opened(tmp_path / "new" / "directory")

    assert not done.already
    assert found.meta == done.meta
    assert (found.meta.cluster_id, found.meta.node_id) == (CLUSTER, 1)
    history = voters_of(found)
    assert history.kraft_version == 1
    assert [history.last.key(one) for one in history.last.ids] == [
        ReplicaKey(NodeId(1), done.meta.directory_id)
    ]
    assert found.log.summary().snapshots == (LOG_START,)
    assert found.log.summary().end == LOG_START
    assert found.election == ElectionState.primordial()
    assert found.bootstrap == (VERSION,)
    found.close()


def test_initial_controllers_are_formatted_with_the_same_voters(tmp_path: Path) -> None:
    """Each has the directory id that the list gives it, and the same voters."""
    told_voters = []
    for voter in VOTERS:
        directory = tmp_path / str(voter.id)
        wanted = attrs.evolve(
            plan(directory, Quorum.INITIAL_CONTROLLERS),
            node_id=voter.id,
            endpoint=Endpoint("CONTROLLER", voter.host, voter.port),
        )
        done = format_directory(wanted, random.Random(voter.id))
        assert done.meta.directory_id == voter.directory_id
        found = open_directory(directory, node_id=voter.id, is_controller=True, log_config=SMALL)
        told_voters.append(found.log.summary().control)
        found.close()

    assert told_voters[0] == told_voters[1] == told_voters[2]
    last = VoterHistory.of(told_voters[0]).last
    assert {last.key(one) for one in last.ids} == {ReplicaKey(one.id, one.directory_id) for one in VOTERS}


def test_format_without_initial_controllers_writes_no_voters(tmp_path: Path) -> None:
    formatted(tmp_path, Quorum.NONE)
    found = opened(tmp_path)

    assert found.log.summary().control == ()
    assert found.log.summary().snapshots == ()
    assert found.bootstrap == (VERSION,)
    found.close()


def test_formatting_a_wiped_disk_gives_a_new_directory_id(tmp_path: Path) -> None:
    first = formatted(tmp_path / "one", seed=1).meta.directory_id
    second = formatted(tmp_path / "two", seed=2).meta.directory_id

    assert first != second


def test_ignore_formatted_changes_nothing(tmp_path: Path) -> None:
    first = formatted(tmp_path)
    before = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    again = format_directory(attrs.evolve(plan(tmp_path), ignore_formatted=True), random.Random(9))

    assert again == Formatted(meta=first.meta, already=True)
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == before


@pytest.mark.parametrize("other", [{"node_id": NodeId(2)}, {"cluster_id": "AAAAAAAAAAAAAAAAAAAAAQ"}])
def test_ignore_formatted_still_fails_for_another_node_or_cluster(
    tmp_path: Path, other: dict[str, Any]
) -> None:
    formatted(tmp_path)
    wanted = attrs.evolve(plan(tmp_path), ignore_formatted=True, **other)
    advice = "set node.id to 1" if "node_id" in other else f"give --cluster-id {CLUSTER}"
    with pytest.raises(AlreadyFormatted, match=advice) as caught:
        format_directory(wanted, random.Random(1))
    assert "--ignore-formatted" not in caught.value.remedy


@pytest.mark.parametrize("quorum", list(Quorum))
def test_an_interrupted_format_can_be_repeated(quorum: Quorum) -> None:
    """The format crashes at each operation and is repeated with other arguments. No old file remains."""
    directory = Path("/directory")
    stop, interrupted = 1, True
    while interrupted:
        files = FaultyFiles()
        files.stop_at = stop
        try:
            format_directory(plan(directory), random.Random(1), files)
        except ProcessEnds:
            files.crash(random.Random(stop))
        else:
            interrupted = False
        stop += 1
        if META_PROPERTIES in files.names(directory):
            quorum_then, seed = Quorum.STANDALONE, 1
        else:
            quorum_then, seed = quorum, 2
            format_directory(plan(directory, quorum), random.Random(2), files)
        clean = FaultyFiles()
        format_directory(plan(directory, quorum_then), random.Random(seed), clean)
        assert content(files) == content(clean)
    assert stop > 10


def content(files: FaultyFiles) -> dict[str, bytes]:
    return {
        name: bytes(inode.now)
        for name, inode in files.names_now.items()
        if name != LOCK and not name.endswith(".tmp")
    }


def test_every_file_of_a_format_is_durable() -> None:
    directory = Path("/directory")
    files = FaultyFiles()
    format_directory(plan(directory), random.Random(1), files)
    before = content(files)
    files.crash(random.Random(0))

    assert content(files) == before
    found = open_directory(directory, node_id=NodeId(1), is_controller=True, files=files)
    assert found.bootstrap == (VERSION,)
    found.close()


@pytest.mark.parametrize(
    "wrong",
    [
        {"quorum": Quorum.STANDALONE, "is_controller": False},
        {"quorum": Quorum.STANDALONE, "endpoint": None},
        {"quorum": Quorum.INITIAL_CONTROLLERS, "initial": VOTERS[:1]},
        {"quorum": Quorum.INITIAL_CONTROLLERS, "is_controller": False},
    ],
)
def test_a_contradictory_format_plan_creates_no_files(tmp_path: Path, wrong: dict[str, Any]) -> None:
    with pytest.raises(FormatRefused):
        format_directory(attrs.evolve(plan(tmp_path / "d"), **wrong), random.Random(1))

    assert not (tmp_path / "d").exists()


# ---- opening -----------------------------------------------------------------------------------------------


def test_a_reopened_directory_has_the_same_vote_and_log(tmp_path: Path) -> None:
    formatted(tmp_path)
    found = opened(tmp_path)
    vote = ElectionState(Epoch(3), NodeId(2), ReplicaKey(NodeId(2), uuid.UUID(int=77)))
    found.elections.write(vote)
    found.log.append(row(2, epoch=3), Offset(0))
    found.log.flush()
    found.close()
    found = opened(tmp_path)

    assert found.election == vote
    assert everything(found.log) == row(2, epoch=3)
    found.close()


@pytest.mark.parametrize("damage", ["missing", "flipped", "older"])
def test_a_broker_recreates_an_unusable_quorum_state(tmp_path: Path, damage: str) -> None:
    """A broker never votes, so it may start without the file."""
    formatted(tmp_path, Quorum.NONE)
    damage_quorum_state(tmp_path, damage)
    found = opened(tmp_path, is_controller=False)
    last = found.log.summary().end.epoch

    assert found.election == ElectionState(last)
    assert QuorumStateFile(RealFiles(), tmp_path).read() == ElectionState(last)
    found.close()


@pytest.mark.parametrize("damage", ["missing", "flipped", "older"])
def test_a_refused_directory_is_not_left_locked(tmp_path: Path, damage: str) -> None:
    formatted(tmp_path)
    damage_quorum_state(tmp_path, damage)
    for _ in range(2):
        with pytest.raises(QuorumStateRefused):
            opened(tmp_path)


def _leave_work_for_recovery(directory: Path) -> None:
    """A log with a torn tail, and a snapshot that was never finished."""
    formatted(directory)
    found = opened(directory)
    found.elections.write(ElectionState(Epoch(5)))
    found.log.append(row(2, epoch=5), Offset(0))
    found.log.flush()
    found.close()
    with (directory / segment_name(Offset(0))).open("ab") as segment:
        segment.write(b"torn" * 20)
    (directory / (snapshot_name(LOG_START) + PART_SUFFIX)).write_bytes(b"half")


def _contents(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir() if path.name != LOCK}


@pytest.mark.parametrize("damage", ["missing", "flipped", "older copy", "bootstrap"])
def test_a_refused_start_changes_nothing(tmp_path: Path, damage: str) -> None:
    """An operator finds the directory as the crash left it, including the torn tail."""
    _leave_work_for_recovery(tmp_path)
    match damage:
        case "missing":
            (tmp_path / QUORUM_STATE).unlink()
        case "flipped":
            (tmp_path / QUORUM_STATE).write_bytes(b"?")
        case "older copy":
            QuorumStateFile(RealFiles(), tmp_path).write(ElectionState(Epoch(4)))
        case _:
            (tmp_path / BOOTSTRAP).write_bytes(b"?")
    before = _contents(tmp_path)
    for _ in range(2):
        with pytest.raises(StorageRefused):
            opened(tmp_path)

    assert _contents(tmp_path) == before


def test_a_start_after_a_refused_one_still_recovers_the_torn_tail(tmp_path: Path) -> None:
    _leave_work_for_recovery(tmp_path)
    found = opened(tmp_path)

    assert found.report.torn is not None
    assert found.report.removed_parts == (snapshot_name(LOG_START) + PART_SUFFIX,)
    assert everything(found.log) == row(2, epoch=5)
    found.close()


def test_start_is_refused_if_quorum_state_is_older_than_a_dropped_log(tmp_path: Path) -> None:
    """The epochs of a log that recovery would drop count too."""
    formatted(tmp_path)
    found = opened(tmp_path)
    found.elections.write(ElectionState(Epoch(6)))
    found.log.append(row(2, epoch=5), Offset(0))
    found.log.flush()
    composer = SnapshotComposer(point(20, 6), wall_ms=0)
    batches = [composer.header(last_contained_log_timestamp=0), *composer.data((VERSION,)), composer.footer()]
    found.close()
    (tmp_path / snapshot_name(point(20, 6))).write_bytes(b"".join(batch.data for batch in batches))
    QuorumStateFile(RealFiles(), tmp_path).write(ElectionState(Epoch(5)))
    before = _contents(tmp_path)
    with pytest.raises(QuorumStateRefused, match="the log has records of epoch 6"):
        opened(tmp_path)

    assert _contents(tmp_path) == before


class _ReadBytes(RealFiles):
    """Counts the bytes of the log that are read."""

    def __init__(self) -> None:
        self.log_bytes = 0

    def open(self, path: Path, mode: Mode) -> File:
        file = super().open(path, mode)
        if path.suffix != ".log":
            return file
        pread = file.pread

        def counted(size: int, position: int) -> bytes:
            data = pread(size, position)
            self.log_bytes += len(data)
            return data

        return _Counted(file, counted)


class _Counted:
    def __init__(self, file: File, pread: Callable[[int, int], bytes]) -> None:
        self._file = file
        self.pread = pread

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)


def test_opening_a_directory_reads_the_log_only_once(tmp_path: Path) -> None:
    formatted(tmp_path)
    found = opened(tmp_path)
    found.elections.write(ElectionState(Epoch(1)))
    found.log.append(row(9), Offset(0))
    found.log.flush()
    found.close()
    looked, started = _ReadBytes(), _ReadBytes()
    describe_directory(tmp_path, looked)
    open_directory(tmp_path, node_id=NodeId(1), is_controller=True, log_config=SMALL, files=started).close()

    assert 0 < started.log_bytes == looked.log_bytes


def test_every_flipped_bit_in_quorum_state_is_detected(tmp_path: Path) -> None:
    elections = QuorumStateFile(RealFiles(), tmp_path)
    vote = ElectionState(Epoch(3), NodeId(2), ReplicaKey(NodeId(2), uuid.UUID(int=77)))
    elections.write(vote)
    path = tmp_path / QUORUM_STATE
    good = path.read_bytes()
    for bit in range(8 * len(good)):
        data = bytearray(good)
        data[bit // 8] ^= 1 << bit % 8
        path.write_bytes(data)
        try:
            assert elections.read() == vote  # the line's end may be another blank
        except QuorumStateRefused:
            continue


def test_describe_directory_changes_no_file(tmp_path: Path) -> None:
    done = formatted(tmp_path)
    found = opened(tmp_path)
    found.log.append(row(2), Offset(0))
    found.log.flush()
    found.elections.write(ElectionState(Epoch(1)))
    before = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    info = describe_directory(tmp_path)  # beside the running node

    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == before
    assert (info.meta, info.election, info.kraft_version) == (done.meta, ElectionState(Epoch(1)), 1)
    assert tuple(info.voters.keys.values()) == (ReplicaKey(NodeId(1), done.meta.directory_id),)
    assert info.log.end.offset == 4
    found.close()


def test_the_lock_can_be_taken_again_after_its_release(tmp_path: Path) -> None:
    lock = DirectoryLock.take(RealFiles(), tmp_path)
    with pytest.raises(DirectoryLocked, match=f"held by process {os.getpid()}"):
        DirectoryLock.take(RealFiles(), tmp_path)
    lock.release()
    DirectoryLock.take(RealFiles(), tmp_path).release()


# ---- refusals, with their texts ------------------------------------------------------------------------------


@pytest.mark.parametrize("name", REFUSALS)
def test_directory_errors_match_their_golden_texts(tmp_path: Path, name: str) -> None:
    assert error_text_of(REFUSALS[name], tmp_path) == expected(name)


@pytest.mark.parametrize("name", ["lost+found", ".snapshot", ".DS_Store", "..data"])
def test_a_new_volume_with_lost_and_found_counts_as_empty(tmp_path: Path, name: str) -> None:
    volume = tmp_path / "volume"
    (volume / name).mkdir(parents=True)

    assert error_text_of(opening_error, volume) == expected("not-formatted")
    with creating_directory(RealFiles(), volume, formatted(tmp_path / "other").meta):
        pass


def test_a_directory_with_foreign_files_is_neither_empty_nor_half_formatted(tmp_path: Path) -> None:
    volume = tmp_path / "volume"
    (volume / "notes").mkdir(parents=True)

    with pytest.raises(NotFormatted, match="it holds notes"):
        opened(volume)
    other = formatted(tmp_path / "other").meta
    with (
        pytest.raises(AlreadyFormatted, match="it holds notes"),
        creating_directory(RealFiles(), volume, other),
    ):
        pass


def test_a_half_formatted_directory_does_not_open_but_can_be_formatted(tmp_path: Path) -> None:
    formatted(tmp_path)
    (tmp_path / META_PROPERTIES).unlink()
    with pytest.raises(HalfFormatted):
        opened(tmp_path)
    formatted(tmp_path, Quorum.NONE)
    found = opened(tmp_path)

    assert found.log.summary().snapshots == ()
    found.close()
