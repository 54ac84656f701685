"""The tools read snapshots in format 2 like those in format 1, and `storage downgrade` converts them."""

import json

import pytest

from quorate.admin.console.history import History
from quorate.admin.directories.offline_log import LogFiles
from quorate.admin.directories.stored_log import StoredLog
from quorate.metadata.image.writer import digest, packed_snapshot_records, snapshot_records
from quorate.metadata.raft.log.layout import snapshot_name
from tests.admin.disks import Disk
from tests.metadata.image.test_packed import LEVEL, topic, with_wrong_index


def node_with(path, records_of):
    """The snapshot file of a new directory."""
    disk = Disk(path, batches=([LEVEL], [*topic(1, {0: 3, 1: 1})], [*topic(2, {70: 2})]))
    image = LogFiles.at(path).image()
    with disk.opened() as log:
        disk.snapshot(log, image.offset + 1, records_of(image))
    return path / snapshot_name(LogFiles.at(path).snapshots[-1])


@pytest.fixture
def plain(tmp_path):
    return node_with(tmp_path / "plain", snapshot_records)


@pytest.fixture
def packed(tmp_path):
    return node_with(tmp_path / "packed", packed_snapshot_records)


@pytest.mark.parametrize("words", ["log dump FILE", "log export DIRECTORY", "log verify DIRECTORY"])
def test_a_command_prints_the_same_for_both_formats(run, plain, packed, words):
    printed = []
    for file in (plain, packed):
        paths = {"FILE": str(file), "DIRECTORY": str(file.parent)}
        ran = run(*(paths.get(word, word) for word in words.split()), "--output=json")
        assert ran.code == 0, ran
        printed.append(ran.out.replace(str(file.parent), ""))
    assert printed[0] == printed[1] != ""


def test_log_dump_reports_where_a_snapshot_in_format_2_is_cut(run, packed):
    packed.write_bytes(packed.read_bytes()[:-1])
    ran = run("log", "dump", str(packed))
    assert ran.out.count("PARTITION_RECORD") == 3
    assert "The intact batches end at" in ran.err


def test_the_console_loads_a_snapshot_in_format_2(packed):
    (snapshot,), history = StoredLog.at(packed).history(), History(1 << 20)
    history.load_snapshot(snapshot.id, snapshot.batches)
    assert history.window().steps[-1].state.image.topics.partition_count == 3


def test_log_verify_finds_a_wrong_index_and_downgrade_removes_it(run, tmp_path):
    directory = str(
        node_with(tmp_path / "n", lambda image: packed_snapshot_records(with_wrong_index(image))).parent
    )
    ran = run("log", "verify", directory)
    assert ran.code == 1
    assert "differs from its partitions" in ran.out + ran.err
    assert run("storage", "downgrade", directory).code == run("log", "verify", directory).code == 0


def test_downgrade_writes_the_bytes_of_format_1_once(run, plain, packed):
    before = digest(LogFiles.at(packed.parent).image())
    converted = [
        json.loads(run("storage", "downgrade", str(packed.parent), "--output=json").out)["converted"]
        for _ in range(2)
    ]
    assert converted == [["7@1"], []]
    assert packed.read_bytes() == plain.read_bytes()
    assert digest(LogFiles.at(packed.parent).image()) == before


def test_downgrade_refuses_a_directory_that_is_in_use(run, tmp_path):
    disk = Disk(tmp_path / "node")
    with disk.opened():
        assert run("storage", "downgrade", str(disk.path)).code == 1
