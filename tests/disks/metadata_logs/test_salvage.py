"""The last resort needs only the newest intact snapshot and the log after it, in every kind of directory."""

import contextlib
import json
import shutil

import pytest

from quorate.cli.entry import main
from quorate.disks.metadata_logs.member_log import read_state, salvaged_tree
from quorate.disks.metadata_logs.offline_log import LogFiles, describe_any_directory
from quorate.disks.metadata_logs.salvage import salvage
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.writer import digest
from quorate.metadata.records import KRaftVersionRecord
from quorate.procedures.backups.backup import read_backup
from quorate.procedures.recovery import recover, sources
from quorate.procedures.recovery.recovery_text import loss_warnings
from quorate.raft.log.directory import open_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.layout import snapshot_name
from quorate.raft.log.segments import LogConfig
from tests import ROOT
from tests.disks.directories import BATCHES, CLUSTER, Disk, topic
from tests.rigs.archives import unpack

ARTEFACTS = ROOT / "tests/artefacts"


@pytest.fixture(params=["controller", "broker", "member", "kafka"])
def node(request, tmp_path):
    """A directory with a snapshot, the whole log before it, and several batches after it."""
    if request.param == "kafka":
        path = shutil.copytree(ARTEFACTS / "kafka/upgraded-4.4.0", tmp_path / "node")
        newest_snapshot(path).unlink()
        return path
    if request.param == "member":
        unpack(ARTEFACTS / "quorate/ensemble-0.3.0.tar.xz", tmp_path)
        return tmp_path / "three" / "2"
    disk = Disk(tmp_path / "node")
    with disk.opened() as log:
        disk.snapshot(log, 2, BATCHES[0])
        disk.snapshot(log, 4, [*BATCHES[0], *BATCHES[1]])
    disk.lead(5)
    disk.write([topic("last")])
    if request.param == "broker":
        (disk.path / "bootstrap.checkpoint").unlink()
    return disk.path


def only(*kinds):
    return pytest.mark.parametrize("node", kinds, indirect=True)


def newest_snapshot(node):
    files = LogFiles.at(node)
    return files.path / snapshot_name(files.snapshots[-1])


def pieces_after_snapshot(node):
    files = LogFiles.at(node)
    return list(files.pieces(files.snapshots[-1].offset))


def flip(path, position):
    with path.open("r+b") as file:
        file.seek(position)
        byte = file.read(1)[0]
        file.seek(position)
        file.write(bytes([byte ^ 0x10]))


def digest_of(found):
    return salvaged_tree(found).digest() if found.is_member else digest(found.built().image()).hex()


def contents(node):
    return {path: path.read_bytes() for path in node.rglob("*") if path.is_file()}


def damage_all_that_is_not_needed(node):
    files = LogFiles.at(node)
    older = [files.path / snapshot_name(id) for id in files.snapshots[:-1]]
    for path in (*older, files.segments[0]):
        flip(path, 70)
    files.segments[0].with_suffix(".index").write_bytes(b"\x01" * 16)
    (files.path / "quorum-state").write_bytes(b"\xff")
    (node / "meta.properties").unlink()
    return {"quorum-state", "meta.properties", files.segments[0].name, *(path.name for path in older)}


def test_an_intact_directory_is_read_as_its_node_reads_it(node):
    found, strict = salvage(node), describe_any_directory(node)

    assert (found.damage, found.cut_short, found.info.log.torn) == ((), None, None)
    assert (found.info.meta, found.info.election) == (strict.meta, strict.election)
    assert (found.info.log.start, found.info.log.end) == (strict.log.start, strict.log.end)
    assert found.info.voters == strict.voters
    assert digest_of(found) == verify_directory(node).digest


@pytest.mark.sampled(1)
def test_damage_in_files_that_are_not_needed_is_named_and_costs_nothing(node):
    whole = verify_directory(node)
    damaged = damage_all_that_is_not_needed(node)
    before = contents(node)

    found = salvage(node)

    assert {line.split()[0] for line in found.damage} == damaged
    assert (found.cut_short, found.info.log.end, digest_of(found)) == (None, whole.info.log.end, whole.digest)
    assert contents(node) == before


@pytest.mark.slow
@only("controller", "kafka")
def test_no_byte_of_the_batch_before_the_snapshot_matters(node):
    whole, first = salvage(node), pieces_after_snapshot(node)[0]
    last = next(LogFiles.at(node).pieces(whole.snapshot.offset - 1))
    for position in range(last.position, min(first.position, last.position + 64)):
        flip(last.path, position)
        found = salvage(node)
        flip(last.path, position)

        assert (found.cut_short, found.info.log.end) == (None, whole.info.log.end), position
        assert found.known_epoch == whole.known_epoch


@pytest.mark.sampled(1)
def test_the_log_replaces_a_damaged_newest_snapshot(node):
    snapshot = newest_snapshot(node)
    content = snapshot.read_bytes()
    snapshot.unlink()
    whole = verify_directory(node)
    snapshot.write_bytes(content[:-1])

    found = salvage(node)

    assert [line.split()[0] for line in found.damage] == [snapshot.name]
    assert (found.cut_short, digest_of(found)) == (None, whole.digest)


@only("controller")
def test_a_damaged_snapshot_beyond_the_log_is_a_loss(node):
    (node / "00000000000000000090-0000000008.checkpoint").write_bytes(b"?")

    found = salvage(node)

    assert (found.known_epoch, "had snapshot 90@8" in found.cut_short) == (8, True)


def test_a_torn_write_is_neither_damage_nor_a_loss(node):
    last = pieces_after_snapshot(node)[-1]
    last.path.write_bytes(last.path.read_bytes()[: last.position + 30])
    (node / "flushed").unlink(missing_ok=True)

    found = salvage(node)

    assert (found.damage, found.cut_short) == ((), None)
    assert found.info.log.torn.offset == found.info.log.end.offset == last.batch.base_offset


@pytest.mark.sampled(3)
@pytest.mark.parametrize("byte", [7, 13, 40], ids=["offset of Kafka", "epoch of Kafka", "checksummed"])
def test_damage_after_the_snapshot_cuts_the_log_short_and_prevents_a_backup(node, byte, tmp_path):
    whole = salvage(node)
    piece = next(one for one in pieces_after_snapshot(node) if not one.batch.is_control)
    flip(piece.path, piece.position + byte)
    (whole.files.path / "quorum-state").unlink()

    found = salvage(node)

    assert f"ends at offset {piece.batch.base_offset}, but" in found.cut_short
    assert found.known_epoch == whole.info.log.end.epoch
    assert main(["snapshot", "save", str(tmp_path / "backup"), "--directory", str(node)]) == 1
    assert not (tmp_path / "backup").exists()


def test_a_log_that_a_fetched_snapshot_has_replaced_is_not_replayed(tmp_path):
    leader = Disk(tmp_path / "leader", batches=BATCHES[:1])
    follower = Disk.copy_of(leader, tmp_path / "follower")
    leader.write([topic("committed")])
    with leader.opened() as log:
        leader.snapshot(log, 3, [*BATCHES[0], topic("committed")])
    follower.lead(2)
    follower.write([topic("never committed")])
    shutil.copy(newest_snapshot(leader.path), follower.path)

    found = salvage(follower.path)

    assert (list(found.built().image().topics.names()), found.cut_short) == (["committed"], None)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("content", [b"", b"\0\xff" * 50, b"cluster.id=x\nnode.", b"quorate.format=zook"])
def test_a_garbled_identity_counts_as_lost(node, content):
    whole = salvage(node)
    (node / "meta.properties").write_bytes(
        content.replace(b"quorate", b"") if whole.files.is_kafka else content
    )

    found = salvage(node)

    assert (found.has_identity, found.is_member, digest_of(found)) == (
        False,
        whole.is_member,
        digest_of(whole),
    )


@only("controller")
def test_the_directory_of_a_later_release_is_refused(node):
    meta = node / "meta.properties"
    meta.write_text(meta.read_text().replace("format=1", "format=2"))

    with pytest.raises(StorageRefused, match="a later release wrote it"):
        salvage(node)


@only("controller", "broker", "kafka")
def test_a_backup_of_metadata_without_an_identity_needs_the_cluster_id(node, tmp_path, capsys):
    whole = verify_directory(node)
    save = ["snapshot", "save", str(tmp_path / "backup"), "--directory", str(node)]
    assert main([*save, "--cluster-id", "another"]) == 1
    damage_all_that_is_not_needed(node)

    assert main(save) == 1
    assert "add --cluster-id" in capsys.readouterr().err
    assert main([*save, "--cluster-id", CLUSTER]) == 0
    assert "meta.properties is damaged: it is missing" in capsys.readouterr().err
    backup = read_backup(tmp_path / "backup")
    assert (backup.cluster_id, backup.image_digest) == (CLUSTER, whole.digest)


@only("member")
def test_a_damaged_member_is_dumped_saved_and_recovered(node, tmp_path, capsys):
    damaged = damage_all_that_is_not_needed(node)
    for words in (
        ["zookeeper", "dump", str(tmp_path / "dump"), "--directory"],
        ["snapshot", "save", str(tmp_path / "backup"), "--directory"],
        ["storage", "recover", "--yes", "--ignore-live-voters"],
    ):
        assert main([*words, str(node)]) == 0
        printed = "".join(capsys.readouterr())
        assert [name for name in damaged if name not in printed] == []

    assert verify_directory(node).info.meta.node_id == 2
    assert "/in-log/ttl" in (tmp_path / "dump").read_text()
    assert "/in-log/ttl" in read_state(tmp_path / "backup").tree.nodes
    assert "/in-log/ttl" in read_state(node).tree.nodes


@only("member")
def test_a_member_without_any_id_is_told_to_write_myid(node, capsys):
    (node / "meta.properties").unlink()
    (node / "myid").unlink()

    assert main(["storage", "recover", str(node), "--dry-run"]) == 1
    assert "into a file myid" in capsys.readouterr().err


def test_recover_takes_a_lost_cluster_id_from_another_directory_or_the_option(tmp_path, capsys):
    older = Disk(tmp_path / "older")
    newer = Disk.copy_of(older, tmp_path / "newer")
    newer.write([topic("new")])
    (newer.path / "meta.properties").unlink()

    with pytest.raises(Refused, match="add --cluster-id"):
        sources.read_sources([newer.path])
    for more in ([str(older.path)], ["--cluster-id", CLUSTER]):
        assert main(["storage", "recover", str(newer.path), *more, "--dry-run", "-o", "json"]) == 0
        report = json.loads(capsys.readouterr().out)
        assert (report["cluster_id"], report["chosen"]) == (CLUSTER, str(newer.path))


def test_recover_needs_from_if_every_log_is_cut_short(tmp_path):
    disk = Disk(tmp_path / "node")
    flip(disk.segment, pieces_after_snapshot(disk.path)[-2].position)
    shown = sources.read_sources([disk.path])

    with pytest.raises(StorageRefused, match="--from"):
        recover.choose(shown, None, 0)
    choice = recover.choose(shown, disk.path, 0)
    assert sorted(choice.image.topics.names()) == ["a", "b"]
    assert loss_warnings(choice), "a log that is cut short does not vouch for its voter"


def test_recover_reports_a_snapshot_that_differs_from_the_log(tmp_path):
    disk = Disk(tmp_path / "node")
    voters = describe_any_directory(disk.path).voters.record()
    with disk.opened() as log:
        disk.snapshot(log, 4, BATCHES[0])
        disk.append(log, [KRaftVersionRecord(k_raft_version=1), voters], control=True)

    choice = recover.choose(sources.read_sources([disk.path]), None, 0)

    assert "differs from the log" in choice.sources[0].findings()[0]


@pytest.mark.parametrize("harm", ["removed", "emptied", "overwritten"])
@pytest.mark.parametrize(("base", "end"), [(0, 6), (2, 6), (4, 4), (5, 5)])
def test_a_lost_segment_costs_records_only_after_the_snapshot(tmp_path, base, end, harm):
    disk = Disk(tmp_path / "node", batches=())
    opened = open_directory(disk.path, node_id=1, is_controller=True, log_config=LogConfig(segment_bytes=1))
    with contextlib.closing(opened):
        for records in BATCHES:
            disk.append(opened.log, records)
        disk.snapshot(opened.log, 4, [*BATCHES[0], *BATCHES[1]])
    segment = disk.path / f"{base:020}.log"
    segment.unlink()
    if harm != "removed":
        segment.write_bytes(b"" if harm == "emptied" else b"x" * 200)

    found = salvage(disk.path)

    assert (found.built().image().offset + 1, found.cut_short is None) == (end, end == 6)


@only("controller", "broker", "kafka")
def test_a_damaged_copy_of_the_metadata_becomes_a_sound_controller(node, tmp_path):
    topics = sorted(LogFiles.at(node).image().topics.names())
    damage_all_that_is_not_needed(node)
    config = tmp_path / "controller.properties"
    config.write_text(
        "process.roles=controller\nnode.id=77\ncontroller.listener.names=CONTROLLER\n"
        "listeners=CONTROLLER://127.0.0.1:9093\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\n"
        f"metadata.log.dir={tmp_path / 'new'}\n"
    )
    options = [f"--config={config}", f"--cluster-id={CLUSTER}", "--ignore-live-voters", "--yes"]

    assert main(["storage", "recover", str(node), *options, "--accept-message-loss"]) == 0

    assert verify_directory(tmp_path / "new").info.meta.cluster_id == CLUSTER
    assert sorted(LogFiles.at(tmp_path / "new").image().topics.names()) == topics
