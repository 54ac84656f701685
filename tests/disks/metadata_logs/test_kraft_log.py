"""Directories that Kafka's controllers wrote: intact, copied in parts, torn, damaged, and in use."""

import json
import re
import shutil
import socket
import struct
import subprocess
import sys

import attrs
import pytest
from crc32c import crc32c

from quorate.admin.text.record_text import record_document
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.disks.metadata_logs import kraft_log
from quorate.disks.metadata_logs.kraft_directory import KraftDirectoryRefused, read_kraft_directory
from quorate.disks.metadata_logs.kraft_import import read_source
from quorate.disks.metadata_logs.kraft_log import PARTITION
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.history.stored_log import StoredLog
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.writer import digest
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.kafka_format import decoded, encode_batch, read_batches
from quorate.procedures.backups.backup import write_backup
from quorate.raft.log.layout import segment_name
from tests.disks.directories import Disk, image_at
from tests.disks.metadata_logs.kraft_imports import finalized, imported
from tests.metadata.records.kafka_logs import ARTEFACTS
from tests.procedures.offline_migration.hosts import tree
from tests.procedures.recovery.site import Site

CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"
SEGMENT = f"{PARTITION}/{segment_name(0)}"
SNAPSHOT = f"{PARTITION}/00000000000000000255-0000000004.checkpoint"


@pytest.fixture
def data(tmp_path):
    """The log directory of a controller of 3.9.2: offsets 0 to 304."""
    path = tmp_path / "data"
    shutil.copytree(ARTEFACTS / "log-3.9.2", path / PARTITION)
    for name in ("meta.properties", "bootstrap.checkpoint"):
        (path / PARTITION / name).rename(path / name)
    return path


def _batches(path):
    return list(read_batches(path.read_bytes()))


def _write(path, batches, rest=b""):
    path.write_bytes(b"".join(batch.data for batch in batches) + rest)


@pytest.mark.parametrize("release", ["3.9.2", "4.3.1"])
def test_log_dump_shows_the_same_batch_positions_as_kafkas_dump(run, release):
    dumps = list((ARTEFACTS / f"log-{release}").glob("*.dump.txt"))
    assert len(dumps) == 3
    for dump in dumps:
        ran = run("log", "dump", str(dump).removesuffix(".dump.txt"), "--batches-only", "--output", "json")
        ours = [
            (one["base_offset"], one["position"], one["bytes"])
            for one in map(json.loads, ran.out.splitlines())
        ]
        theirs = re.findall(r"baseOffset: (\d+) .* position: (\d+) .* size: (\d+)", dump.read_text())
        assert ours == [tuple(map(int, one)) for one in theirs] != []


@pytest.mark.parametrize("release", ["3.9.2", "4.3.1"])
def test_log_dump_shows_the_records_that_the_general_decoder_reads(run, release):
    segment = ARTEFACTS / f"log-{release}" / segment_name(0)
    ran = run("log", "dump", str(segment), "--output", "json").checked()
    expected = [record_document(record) for batch in _batches(segment) for record in batch.records()]
    assert [
        {key: line[key] for key in expected[0]} for line in map(json.loads, ran.out.splitlines())
    ] == expected


@pytest.mark.parametrize("name", ["data", f"data/{PARTITION}", "server.properties"])
def test_storage_info_finds_the_log(run, data, name):
    (data.parent / "server.properties").write_text(
        f"process.roles=broker,controller\nlog.dirs={data},/other\n"
    )
    ran = run("storage", "info", str(data.parent / name), "--output", "json")
    info = json.loads(ran.out)
    assert (ran.err, info["cluster_id"], info["log_end"], info["process"]) == ("", CLUSTER, 305, None)
    assert (info["voters"], info["election"]["leader_id"]) == (["3001", "3002", "3003"], 3001)


def test_a_copy_without_meta_properties_can_be_read_but_not_verified(run, data):
    copy = str((data / PARTITION).rename(data.parent / "copy"))
    assert "3.9-IV0" in run("image", "cat", "/features", "-d", copy).out
    assert "copy the node's meta.properties" in run("log", "verify", copy).err


def test_import_reads_the_escapes_in_the_cluster_id_that_java_wrote(data):
    meta = data / "meta.properties"
    meta.write_text(meta.read_text() + "cluster.id=c2hvcA\\=\\=\n")
    assert read_source([data]).chosen.cluster_id == "c2hvcA=="

    meta.write_text(meta.read_text() + "cluster.id=a\\nnode.id\\=2\n")
    with pytest.raises(Refused, match="cluster id cannot be stored"):
        read_source([data])


def test_a_snapshot_file_has_the_image_at_its_offset(data):
    assert LogFiles.at(data / SNAPSHOT).image() == image_at(data, 254)


def test_log_tail_with_changes_hides_no_op_records(run, data):
    lines = run("log", "tail", "-d", str(data), "--from", "0").out.splitlines()
    changes = run("log", "tail", "-d", str(data), "--changes").out.splitlines()
    assert changes == [line for line in lines if "NO_OP" not in line][-10:] != lines[-10:]


@pytest.mark.parametrize(("kept", "zeros"), [(20, 0), (65, 0), (65, 4096), (0, 4096)])
def test_a_torn_tail_is_not_damage(run, data, kept, zeros):
    *whole, last = _batches(data / SEGMENT)
    _write(data / SEGMENT, whole, last.data[:kept] + bytes(zeros))
    ran = run("log", "verify", str(data))
    assert (ran.code, f"torn tail truncated at offset {last.base_offset}" in ran.out) == (0, kept > 0)


@pytest.mark.parametrize(
    ("at", "written"),
    [(7, b"\xee"), (8, b"\x7f"), (12, b"\x01"), (16, b"\x07"), (63, b"\xee"), (0, bytes(200))],
    ids=["offset", "length", "epoch", "magic", "record", "zeros"],
)
@pytest.mark.parametrize("index", [0, -10])
def test_damage_before_intact_batches_is_not_a_torn_tail(run, data, index, at, written):
    position = list(LogFiles.at(data).pieces())[index].position
    with (data / SEGMENT).open("r+b") as file:
        file.seek(position + at)
        file.write(written)
    ran = run("log", "verify", str(data))
    assert (ran.code, ran.err.splitlines()[0]) == (1, "This metadata log of Apache Kafka is damaged")
    with pytest.raises(KraftDirectoryRefused, match="cannot be imported"):
        read_kraft_directory(data)


@pytest.mark.parametrize(("missing", "why"), [(0, "with a header"), (1, "is next"), (-1, "with a footer")])
def test_an_incomplete_snapshot_is_refused(run, data, missing, why):
    batches = _batches(data / SNAPSHOT)
    del batches[missing]
    _write(data / SNAPSHOT, batches)
    assert why in run("image", "ls", "-d", str(data)).err


def test_a_record_of_a_later_release_is_not_a_torn_tail(run, data):
    *whole, last = _batches(data / SEGMENT)
    content = bytearray(encode_batch(attrs.evolve(decoded(last), records=(NoOpRecord(),))))
    content[-4] = 90  # the record's type
    content[17:21] = crc32c(content[21:]).to_bytes(4)
    _write(data / SEGMENT, whole, content)
    ran = run("log", "verify", str(data))
    assert ran.code == 1
    assert re.search(f"(?s)offset {last.base_offset}: unknown record.*later release", ran.err)


def test_log_verify_reports_a_damaged_quorum_state_file(run, data):
    (data / PARTITION / "quorum-state").write_text("[]")
    assert "quorum-state file of this node of Apache Kafka is damaged" in run("log", "verify", str(data)).err


def test_a_running_node_is_named_and_its_unfinished_batch_is_ignored(run, data):
    *whole, last = _batches(data / SEGMENT)
    _write(data / SEGMENT, whole, last.data[:30])
    hold = "import fcntl; f = open('.lock', 'w'); fcntl.lockf(f, fcntl.LOCK_EX); print(flush=True); open(0).read()"
    with subprocess.Popen(
        [sys.executable, "-c", hold], cwd=data, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as node:
        node.stdout.readline()
        found = json.loads(run("log", "verify", str(data), "--output", "json").out)
        with pytest.raises(KraftDirectoryRefused, match="A process is using"):
            read_kraft_directory(data)
    assert (found["process"], found["findings"]) == (str(node.pid), [])


@pytest.mark.parametrize("rolled", [False, True])
def test_following_a_log_continues_after_the_last_batch(data, rolled):
    batches = _batches(data / SEGMENT)
    last = list(LogFiles.at(data).pieces())[99]
    if rolled:
        _write(data / SEGMENT, batches[:150])
        _write(data / PARTITION / segment_name(batches[150].base_offset), batches[150:])
    assert [piece.batch for piece in LogFiles.at(data).pieces_after(last)] == batches[100:]


def test_log_diff_compares_a_kafka_log_with_a_quorate_log(run, data, tmp_path):
    ours = imported(read_source([data]), tmp_path / "ours").directory
    assert "Equal from offset 255 to 305" in run("log", "diff", str(data), str(ours)).out
    *whole, last = _batches(data / SEGMENT)
    _write(data / SEGMENT, whole, encode_batch(attrs.evolve(decoded(last), epoch=5)))
    ran = run("log", "diff", str(data), str(ours))
    assert ran.code == 10
    assert f"equal up to offset {last.base_offset};" in ran.err


@pytest.mark.parametrize("inside", ["", PARTITION])
def test_recovery_continues_from_kafkas_directory_and_leaves_it_unchanged(
    data, inside, tmp_path_factory, capsys
):
    site, before = Site(tmp_path_factory.mktemp("site"), capsys), tree(data)
    options = ["--config", site.controller_config(4000), "--yes", "--ignore-live-voters"]
    site.run("storage", "recover", data / inside, *options, "--accept-message-loss")

    assert site.image().topics == LogFiles.at(data).image().topics
    assert site.image().topics.topic_count > 0
    assert tree(data) == before


def _replayed(path):
    builder, pieces = ImageBuilder(), list(StoredLog.at(path).history())
    for piece in pieces:
        if isinstance(piece, LoadedSnapshot):
            builder.load_snapshot(piece.id, piece.batches)
        else:
            builder.add(piece)
    return pieces[0], digest(builder.image())


def test_history_begins_at_the_oldest_state(data, tmp_path):
    image, batches = LogFiles.at(data).image(), _batches(data / SEGMENT)
    assert _replayed(data) == (batches[0], digest(image))
    (data / SEGMENT).unlink()
    _write(data / PARTITION / segment_name(batches[100].base_offset), batches[100:])
    write_backup(tmp_path / "backup", CLUSTER, image, None)
    for path, start in ((data, 255), (tmp_path / "backup", 305)):
        first, found = _replayed(path)
        assert (first.id.offset, found, StoredLog.at(path).cluster_id) == (start, digest(image), CLUSTER)
    ours = Disk(tmp_path / "ours").path
    assert _replayed(ours)[1] == digest(LogFiles.at(ours).image())


def test_the_offset_index_is_used_only_if_it_points_to_a_matching_batch(data):
    pieces = list(LogFiles.at(data).pieces())
    indexed, start = pieces[100], pieces[110].batch.base_offset
    for position in (indexed.position, indexed.position + 1, pieces[120].position, 10**9):
        entry = struct.pack(">II", indexed.batch.end_offset - 1, position)
        (data / SEGMENT).with_suffix(".index").write_bytes(entry + bytes(80))
        assert kraft_log.position_before(data / SEGMENT, start) == (
            position if position == indexed.position else 0
        )
        assert list(LogFiles.at(data).pieces(start)) == pieces[110:]


@pytest.mark.parametrize(("level", "shown"), [(21, "Restored"), (20, "upgrade --metadata 3.9-IV0")])
def test_a_backup_of_kafkas_quorum_is_restored_only_at_supported_levels(run, data, tmp_path, level, shown):
    write_backup(
        tmp_path / "backup", CLUSTER, LogFiles.at(finalized(data, {"metadata.version": level})).image(), None
    )
    config = tmp_path / "controller.properties"
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = "{}:{}".format(*unused.getsockname())
        config.write_text(
            f"node.id=11\nprocess.roles=controller\ncontroller.listener.names=C\nlisteners=C://{address}\n"
            f"controller.quorum.bootstrap.servers={address}\nmetadata.log.dir={tmp_path / 'ours'}\n"
        )
        ran = run("storage", "restore", str(tmp_path / "backup"), str(config))
    assert shown in ran.out + ran.err
    assert (tmp_path / "ours").exists() == (ran.code == 0) == (level == 21)
