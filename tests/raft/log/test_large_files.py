"""No call of the event loop reads, flushes or frees a whole snapshot."""

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import attrs
import pytest

from quorate.metadata.files import RealFile, RealFiles
from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import CorruptBatch
from quorate.raft import snapshot_writer
from quorate.raft.core.core import RaftCore
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.state import QuorumConfig
from quorate.raft.disk.free_space import FreeSpace
from quorate.raft.log import snapshot_files
from quorate.raft.log.errors import SnapshotRefused
from quorate.raft.log.layout import snapshot_name
from quorate.raft.log.recovery import survey
from quorate.raft.log.segments import SegmentedLog
from quorate.raft.node import write_in_slices
from quorate.raft.state_machine import SnapshotSource
from tests.raft.log.building import fetch_snapshot, point, snapshot_batches, snapshot_bytes

ID = point(100, 3)


@pytest.fixture
def log(tmp_path: Path) -> Iterator[SegmentedLog]:
    with closing(SegmentedLog.open(RealFiles(), tmp_path)[0]) as opened:
        yield opened


@pytest.mark.parametrize("chunk", [1, 50, 200])
def test_a_fetched_snapshot_is_checked_and_flushed_as_it_arrives(
    log: SegmentedLog, monkeypatch: pytest.MonkeyPatch, chunk: int
) -> None:
    data, flushed = snapshot_bytes(ID, data=5), []
    monkeypatch.setattr(snapshot_files, "MAX_UNFLUSHED_BYTES", 200)
    monkeypatch.setattr(RealFile, "fdatasync", lambda file: flushed.append(file.size()))
    monkeypatch.delattr(RealFile, "pread")

    fetch_snapshot(log, ID, data, chunk=chunk)
    assert flushed == [200, 400]
    log.install_snapshot(ID)
    assert [(one.id, one.byte_count) for one in log.use().snapshots] == [(ID, len(data))]


def test_install_rejects_every_corruption_of_a_fetched_snapshot(log: SegmentedLog) -> None:
    data = snapshot_bytes(ID, data=1)
    flipped = [data[:at] + bytes([byte ^ 0x10]) + data[at + 1 :] for at, byte in enumerate(data)]
    for damaged in (*flipped, *[data[:at] for at in range(1, len(data))], data + b"\0", data + data):
        fetch_snapshot(log, ID, damaged)
        with pytest.raises(CorruptBatch):
            log.install_snapshot(ID)


async def test_a_local_snapshot_is_flushed_in_parts_by_a_thread(
    log: SegmentedLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = QuorumConfig(replica=ReplicaKey(NodeId(1)), cluster_id="c")
    core, threads = RaftCore(config, ElectionState.primordial(), log.summary(), Random(1)), []
    monkeypatch.setattr(snapshot_writer, "MAX_UNFLUSHED_BYTES", 1500)
    monkeypatch.setattr(RealFile, "fdatasync", lambda _: threads.append(threading.current_thread()))

    source = SnapshotSource(ID, 0, iter([NoOpRecord()] * 1920))
    batches = snapshot_writer.snapshot_batches(core.log.voters, source)
    await write_in_slices(snapshot_writer.SnapshotWrite(source, batches, log, FreeSpace(log.free_bytes, 0)))

    assert len(threads) == 3
    assert threading.current_thread() not in threads


LARGE = 33 * 2**20


@pytest.fixture
def large(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr("quorate.metadata.files._FREE_PAUSE_S", 0)
    with closing(RealFiles().open(tmp_path / "large", "new")) as file:
        file.ftruncate(LARGE)
    return tmp_path / "large"


def until_freed() -> None:
    for thread in threading.enumerate():
        if thread.name == "free":
            thread.join()


@pytest.mark.parametrize("replaced", [False, True])
def test_a_large_file_shrinks_in_steps_once_its_removal_is_durable(
    large: Path, monkeypatch: pytest.MonkeyPatch, replaced: bool
) -> None:
    calls: list[object] = []
    monkeypatch.setattr("fcntl.fcntl", lambda *_: None)  # not every file system has leases
    monkeypatch.setattr(os, "fsync", lambda _: calls.append(threading.current_thread().name))
    monkeypatch.setattr(os, "ftruncate", lambda _, size: calls.append(size // 2**20))
    if replaced:
        large.with_name("new").touch()
        RealFiles().rename(large.with_name("new"), large)
    else:
        RealFiles().remove(large)
    until_freed()
    assert calls == (["free", *range(32, -1, -4)] if sys.platform == "linux" else [])


def test_a_reader_keeps_all_of_a_removed_file(large: Path) -> None:
    with large.open("rb") as reader:
        RealFiles().remove(large)
        until_freed()
        assert os.fstat(reader.fileno()).st_size == LARGE


def test_a_hard_link_keeps_all_of_a_removed_file(large: Path) -> None:
    large.with_name("backup").hardlink_to(large)
    RealFiles().remove(large)
    until_freed()
    assert large.with_name("backup").stat().st_size == LARGE


def test_a_start_checks_a_large_snapshot_without_its_digest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_files, "_HASHED_AT_START", 0)
    batches = snapshot_batches(ID)
    batches[2] = snapshot_batches(ID, fill=21)[2]
    content, path = b"".join(one.data for one in batches), tmp_path / snapshot_name(ID)
    path.write_bytes(content)
    with pytest.raises(SnapshotRefused, match="SHA-256"):
        survey(RealFiles(), tmp_path, "read")
    log, _ = SegmentedLog.open(RealFiles(), tmp_path)
    with closing(log), pytest.raises(CorruptBatch, match="SHA-256"):
        list(log.snapshot_records(ID))
    path.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    with pytest.raises(SnapshotRefused, match="crc"):
        SegmentedLog.open(RealFiles(), tmp_path)


def test_a_start_reads_only_the_header_of_a_large_snapshot_that_is_not_the_newest(tmp_path, monkeypatch):
    monkeypatch.setattr(snapshot_files, "_HASHED_AT_START", 0)
    older = attrs.evolve(ID, offset=ID.offset - 1)
    for one in (older, ID):
        content = b"".join(batch.data for batch in snapshot_batches(one))
        (tmp_path / snapshot_name(one)).write_bytes(content if one == ID else content[:-1])
    assert [damage.snapshot_id for damage in survey(RealFiles(), tmp_path, "read").damage] == [older]
    log, report = SegmentedLog.open(RealFiles(), tmp_path)
    with closing(log):
        assert report.snapshots == (older, ID)
