"""Writing a recovered directory and discarding a copy, with a power loss at every single file operation."""

import random
import uuid
from pathlib import Path

import attrs
import pytest

from quorate.metadata.ids import Endpoint, Epoch, NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.recovery.new_quorum import (
    Restoration,
    exchange,
    restore_directory,
    with_recovery,
)
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import (
    FormatPlan,
    Quorum,
    discard_copy,
    format_directory,
    open_directory,
)
from quorate.raft.log.errors import AlreadyFormatted
from quorate.raft.log.identity import MetaProperties, read_meta
from quorate.raft.log.layout import META_PROPERTIES
from quorate.raft.log.segments import LogConfig
from tests.metadata.records.building import recovery
from tests.raft.log.building import point, row, snapshot_batches, voters
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds

CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"
SOURCE, TARGET = Path("/source"), Path("/target")
SMALL = LogConfig(preallocate_bytes=4096, reserve_bytes=4096)
RECOVERY = uuid.UUID(int=900)


def make_node(files: FaultyFiles, directory: Path, *, snapshot: bool = False) -> None:
    """A controller's directory with six records of epoch 4."""
    plan = FormatPlan(
        directory=directory,
        cluster_id=CLUSTER,
        node_id=NodeId(1),
        listener="CONTROLLER",
        is_controller=True,
        quorum=Quorum.STANDALONE,
        endpoint=Endpoint("CONTROLLER", "host1", 9093),
    )
    format_directory(plan, random.Random(1), files)
    opened = open_directory(directory, node_id=NodeId(1), is_controller=True, log_config=SMALL, files=files)
    opened.elections.write(ElectionState(Epoch(4), NodeId(1)))
    opened.log.append(row(3, epoch=4), opened.log.summary().end.offset)
    opened.log.flush()
    if snapshot:
        writer = opened.log.new_snapshot(point(4, 4))
        for one in snapshot_batches(point(4, 4)):
            writer.append(one)
        writer.finish()
    opened.close()


def test_power_loss_while_a_copy_is_discarded_leaves_a_usable_directory() -> None:
    """The result is a prefix of the old log, or an empty log with the recovery id."""
    stop, finished, seen = 1, 0, set()
    while not finished:
        files = FaultyFiles()
        make_node(files, SOURCE, snapshot=True)
        files.operations, files.stop_at = 0, stop
        try:
            discard_copy(SOURCE, RECOVERY, files)
            finished = stop
        except ProcessEnds:
            files.crash(random.Random(stop))
        files.stop_at = None
        stop += 1
        opened = open_directory(SOURCE, node_id=NodeId(1), is_controller=True, log_config=SMALL, files=files)
        summary = opened.log.summary()
        opened.close()
        assert opened.election.epoch == 4, "the election state is kept"
        seen.add((summary.end.offset, opened.meta.recovery_id))
        assert opened.meta.recovery_id in (None, RECOVERY)
        if opened.meta.recovery_id == RECOVERY:
            assert (summary.end.offset, summary.snapshots, summary.control) == (0, (), ())
    assert (0, RECOVERY) in seen
    assert (6, None) in seen
    assert finished > 10


def test_power_loss_during_restore_leaves_no_partial_directory() -> None:
    record = recovery(900, kind="restore", epoch=1004)
    plan = Restoration(
        target=TARGET,
        meta=MetaProperties(
            cluster_id=CLUSTER, node_id=NodeId(1), directory_id=uuid.UUID(int=1001), recovery_id=RECOVERY
        ),
        snapshot_id=point(1_000_006, 1004),
        voters=voters(1),
        image=with_recovery(MetadataImage.EMPTY, record),
    )
    stop, finished = 1, 0
    while not finished:
        files = FaultyFiles()
        files.stop_at = stop
        try:
            restore_directory(plan, files)
            finished = stop
        except ProcessEnds:
            pass
        files.crash(random.Random(stop))
        files.stop_at = None
        stop += 1
        if not finished and META_PROPERTIES not in files.names(TARGET):
            continue
        opened = open_directory(TARGET, node_id=NodeId(1), is_controller=True, log_config=SMALL, files=files)
        summary = opened.log.summary()
        opened.close()
        assert summary.end == point(1_000_006, 1004)
        assert (opened.election.epoch, opened.election.leader_id) == (1004, None)
    assert finished > 10


def test_exchange_renames_both_directories_and_overwrites_nothing(tmp_path: Path) -> None:
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "what").write_text(name)
    exchange(tmp_path / "old", tmp_path / "new", tmp_path / "aside")

    assert [(tmp_path / name / "what").read_text() for name in ("old", "aside")] == ["new", "old"]
    (tmp_path / "new").mkdir()
    with pytest.raises(AlreadyFormatted):
        exchange(tmp_path / "old", tmp_path / "new", tmp_path / "aside")


def test_discarding_a_copy_stores_the_recovery_id_in_meta_properties() -> None:
    files = FaultyFiles()
    make_node(files, SOURCE)
    before = read_meta(files, SOURCE)
    discard_copy(SOURCE, RECOVERY, files)

    assert before.recovery_id is None
    assert b"recovery" not in before.encode()
    assert read_meta(files, SOURCE) == attrs.evolve(before, recovery_id=RECOVERY)
