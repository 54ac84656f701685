"""`storage downgrade` leads back to release 0.3.0 from a directory with batches of Kafka's controllers."""

import json
import pathlib
import shutil
import subprocess

import pytest
import trio

from quorate.disks.metadata_logs.kraft_import import read_source
from quorate.disks.metadata_logs.offline_log import LogFiles, described, node_directories
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.writer import snapshot_records
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch, read_batch
from quorate.raft.log.snapshot_format import SnapshotComposer
from tests.compatibility.releases import check_out, command_of
from tests.controller.recorded_kafka import RecordedKafka
from tests.disks.directories import WALL_MS, Disk, topic
from tests.disks.metadata_logs.kraft_imports import imported
from tests.disks.standby_directories import append_unknown, copy_to
from tests.e2e.conftest import needs
from tests.metadata.records.kafka_logs import ARTEFACTS
from tests.rigs.ports import free_port

LARGE = (NoOpRecord(),) * 10_001


def wrapped(records, offset):
    kafkas = KafkaBatch(
        base_offset=offset, epoch=Epoch(1), append_time_ms=WALL_MS, is_control=False, records=tuple(records)
    )
    return RecordBatch.wrap(read_batch(encode_batch(kafkas)))


def write_wrapped(disk, records):
    with disk.opened() as log:
        end = log.summary().end.offset
        log.append([wrapped(records, end)], flushed_to=end)
        log.flush()


def write_wrapped_snapshot(disk):
    """A node stores such a snapshot if it could not decode it when it arrived."""
    image = LogFiles.at(disk.path).image()
    snapshot_id = OffsetAndEpoch(Offset(image.offset + 1), Epoch(1))
    composer = SnapshotComposer(snapshot_id, wall_ms=WALL_MS)
    header = composer.header(
        last_contained_log_timestamp=WALL_MS, voters=described(disk.path).voters.record()
    )
    with disk.opened() as log:
        writer = log.new_snapshot(snapshot_id)
        writer.append(header)
        writer.append(composer.sealed_data(wrapped(snapshot_records(image), header.end_offset)))
        writer.append(composer.footer())
        writer.finish()


def mixed_disk(path, port=9093):
    """It has format 2 in a snapshot, in a large batch before that, and in a tail between batches of its own."""
    disk = Disk(path, port=port)
    write_wrapped(disk, [topic("early"), *LARGE])
    write_wrapped_snapshot(disk)
    write_wrapped(disk, [topic("late")])
    disk.write([topic("own")])
    write_wrapped(disk, [topic("tail"), NoOpRecord()])
    return disk


def records_in(directory):
    return [
        (offset, batch.epoch, batch.append_time_ms, record)
        for batch in LogFiles.at(directory).batches()
        for offset, record in enumerate(batch.records(), batch.base_offset)
    ]


def has_format_2(directory):
    files = LogFiles.at(directory)
    in_snapshots = [batch for snapshot_id in files.snapshots for batch in files.snapshot_batches(snapshot_id)]
    return any(batch.wraps_kafka_batch for batch in (*in_snapshots, *files.batches()))


def contents(directory):
    return {path.name: path.read_bytes() for path in directory.glob("0*")}


def downgrade(run, directory):
    return run("storage", "downgrade", str(directory), "--release", "0.3.0", "--output=json")


def test_downgrade_converts_the_log_and_a_snapshot_once_and_keeps_every_record(run, tmp_path):
    disk = mixed_disk(tmp_path / "node")
    records, verified = records_in(disk.path), verify_directory(disk.path)

    first, second = (json.loads(downgrade(run, disk.path).out) for _ in range(2))

    assert (first["converted_batches"], len(first["converted"])) == (3, 1)
    assert (second["converted_batches"], second["converted"]) == (0, [])
    assert not has_format_2(disk.path)
    assert records_in(disk.path) == records
    after = verify_directory(disk.path)
    assert (after.digest, after.info.voters) == (verified.digest, verified.info.voters)
    assert after.info.log.flushed_to == verified.info.log.flushed_to


def test_downgrade_keeps_the_boundaries_of_a_real_log_and_warns_of_kafkas_voters(run, tmp_path):
    directory = tmp_path / "standby"
    kafka = RecordedKafka()
    trio.run(copy_to, kafka, directory)
    shutil.copytree(directory, tmp_path / "before")

    ran = downgrade(run, directory)

    assert (ran.code, "this log has voters of Apache Kafka" in ran.err) == (0, True)
    assert not has_format_2(directory)
    assert [batch.end for batch in LogFiles.at(directory).batches()] == [batch.end for batch in kafka.batches]
    assert json.loads(run("log", "diff", str(directory), str(tmp_path / "before"), "-o", "json").out)[
        "parting"
    ]["same"]


def test_downgrade_refuses_to_cut_a_batch_that_may_be_uncommitted(run, tmp_path):
    disk = mixed_disk(tmp_path / "node")
    write_wrapped(disk, LARGE)
    before = contents(disk.path)

    ran = downgrade(run, disk.path)

    assert (ran.code, "10,001 records" in ran.out) == (1, True)
    assert contents(disk.path) == before


def test_downgrade_refuses_an_unknown_record(run, tmp_path):
    kafka = RecordedKafka()
    append_unknown(kafka)
    trio.run(copy_to, kafka, tmp_path / "standby")
    before = contents(tmp_path / "standby")

    ran = downgrade(run, tmp_path / "standby")

    assert (ran.code, "api key 127" in ran.out) == (1, True)
    assert contents(tmp_path / "standby") == before


def test_an_interrupted_downgrade_leaves_a_whole_log_and_can_be_repeated(run, tmp_path, monkeypatch):
    disk = Disk(tmp_path / "node")
    write_wrapped(disk, [topic("tail")])
    records = records_in(disk.path)

    def fail(*_):
        raise OSError(5, "Input/output error")

    with monkeypatch.context() as patched:
        patched.setattr(RealFiles, "rename", fail)
        assert downgrade(run, disk.path).code == 1
    assert records_in(disk.path) == records

    assert downgrade(run, disk.path).code == 0
    assert (records_in(disk.path), has_format_2(disk.path)) == (records, False)
    assert not list(disk.path.glob("*.tmp"))


def test_downgrade_drops_only_a_torn_tail(run, tmp_path):
    disk = Disk(tmp_path / "node")
    write_wrapped(disk, [topic("tail")])
    records = records_in(disk.path)
    disk.segment.write_bytes(disk.segment.read_bytes()[:4096] + b"torn")

    assert downgrade(run, disk.path).code == 0
    assert records_in(disk.path) == records


@pytest.mark.slow
def test_a_cluster_without_kafkas_controllers_writes_no_batch_in_format_2(run, cluster):
    assert run("topics", "create", "--topic", "orders", "--bootstrap", cluster["bootstrap"]).code == 0
    nodes = node_directories(pathlib.Path(cluster["controllers"][0]["config"]).parent)

    assert len(nodes) == len(cluster["controllers"]) + len(cluster["brokers"])
    assert any(LogFiles.at(directory).image().topics.topic_count for directory in nodes)
    assert not any(map(has_format_2, nodes))


def test_an_import_of_kafkas_log_writes_no_batch_in_format_2(tmp_path):
    source = tmp_path / "kafka"
    log = shutil.copytree(ARTEFACTS / "log-4.3.1", source / "__cluster_metadata-0")
    shutil.move(log / "meta.properties", source)

    imported(read_source([source]), tmp_path / "node")

    assert not has_format_2(tmp_path / "node")


@pytest.mark.slow
def test_release_0_3_0_commits_the_converted_tail(run, tmp_path):
    needs("git")
    release, port = check_out("2ff1c58", tmp_path / "release"), free_port()
    disk = mixed_disk(tmp_path / "node", port)
    config = tmp_path / "controller.properties"
    config.write_text(
        f"process.roles=controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\nmetadata.log.dir={disk.path}\n"
        f"listeners=CONTROLLER://localhost:{port}\ncontroller.quorum.bootstrap.servers=localhost:{port}\n"
    )
    verify = command_of(release, "log", "verify", str(disk.path))
    assert subprocess.run(verify, capture_output=True, check=False).returncode == 1

    assert downgrade(run, disk.path).code == 0

    start = command_of(release, "controller", "start", str(config), "--stop-at-eof")
    with subprocess.Popen(start, stdin=subprocess.PIPE):
        listed = run("image", "ls", "/topics/byName", "--bootstrap", f"localhost:{port}", "--timeout", "120")
    assert listed.out.split() == ["a/", "b/", "c/", "early/", "late/", "own/", "tail/"], listed
