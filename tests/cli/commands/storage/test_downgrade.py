"""The tools read snapshots in formats 2 and 3 like those in format 1, and `storage downgrade` converts them."""

import json

import pytest

from quorate.console.history import History
from quorate.console.stored_log import StoredLog
from quorate.disks.metadata_logs.earlier_releases import RELEASES
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.image.writer import digest, packed_snapshot_records, snapshot_records
from quorate.metadata.records import FeatureLevelRecord
from quorate.raft.log.layout import snapshot_name
from tests.disks.directories import Disk, recovery_state
from tests.metadata.image.format_2 import in_format_2
from tests.metadata.image.snapshots import LEVEL, topic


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


@pytest.fixture(params=[in_format_2, packed_snapshot_records])
def packed(tmp_path, request):
    return node_with(tmp_path / "packed", request.param)


@pytest.mark.sampled(1)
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


def test_log_verify_names_only_a_wrong_index_and_downgrade_removes_it(run, tmp_path):
    right = str(node_with(tmp_path / "right", in_format_2).parent)
    wrong = str(node_with(tmp_path / "wrong", lambda image: in_format_2(image, lost_keys=1)).parent)
    assert ["wrong index" in run("log", "verify", one).out for one in (right, wrong)] == [False, True]
    assert run("log", "verify", wrong).code == run("storage", "downgrade", wrong).code == 0
    assert "wrong index" not in run("log", "verify", wrong).out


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


def level(value, name="metadata.version"):
    return [FeatureLevelRecord(name=name, feature_level=value)]


def take_snapshot(disk):
    image = LogFiles.at(disk.path).image()
    with disk.opened() as log:
        disk.snapshot(log, image.offset + 1, packed_snapshot_records(image))


def test_a_lowered_level_stops_the_first_release_until_a_snapshot_covers_it(run, tmp_path):
    disk = Disk(tmp_path / "node", batches=(level(30), level(31)))
    take_snapshot(disk)
    disk.write(level(30))
    words = ("storage", "downgrade", str(disk.path))
    before = {file.name: file.read_bytes() for file in disk.path.glob("*.checkpoint")}

    for release in ("0491d6f", "0.1.0"):
        refused = run(*words, "--release", release)
        assert refused.code == 1
        assert "metadata.version 31 at offset 2 was lowered only at offset 3" in refused.err
        assert "`has snapshot` with an offset above 3" in refused.err
    assert {file.name: file.read_bytes() for file in disk.path.glob("*.checkpoint")} == before
    warned = run(*words, "--output=json")
    assert (warned.code, warned.err.count("warning: the first 0.1.0")) == (0, 1)
    assert json.loads(warned.out)["unsupported_levels"] == [
        {"feature": "metadata.version", "level": 31, "offset": 2}
    ]
    assert run(*words, "--release", "2c718cc").code == 0

    take_snapshot(disk)
    ready = run(*words, "--release", "0491d6f")
    assert (ready.code, ready.err) == (0, "")


@pytest.mark.parametrize(
    ("batches", "remedy"),
    [
        ((level(31),), "features downgrade --feature metadata.version=30"),
        ((level(31), level(30), level(31)), "features downgrade --feature metadata.version=30"),
        ((level(32),), "cannot be lowered"),
        ((level(30), level(2, "share.version")), "features downgrade --feature share.version=1"),
        ((level(30), level(2, "share.version"), level(1, "share.version")), None),
    ],
)
def test_downgrade_refuses_a_level_in_force_that_the_named_release_lacks(run, tmp_path, batches, remedy):
    disk = Disk(tmp_path / "node", batches=batches)

    ran = run("storage", "downgrade", str(disk.path), "--release", "0491d6f")

    assert ran.code == (1 if remedy else 0)
    assert (remedy or "") in ran.err


@pytest.mark.parametrize("in_snapshot", [False, True])
@pytest.mark.parametrize(("version", "too_old", "needed"), [(0, "0.3.0", "0.4.0"), (1, "0.4.0", "0.5.0")])
def test_downgrade_refuses_a_recovery_record_that_the_release_lacks(
    run, tmp_path, version, too_old, needed, in_snapshot
):
    disk = Disk(tmp_path / "node", batches=(level(30), [recovery_state(version)]))
    if in_snapshot:
        take_snapshot(disk)

    refused = run("storage", "downgrade", str(disk.path), "--release", too_old)

    assert refused.code == 1
    assert f"No release before {needed}" in refused.err
    with disk.opened():  # a check without a conversion also works while the node runs
        assert run("storage", "downgrade", str(disk.path), "--release", needed).code == 0


def test_downgrade_names_the_releases_for_an_unknown_one(run, tmp_path):
    ran = run("storage", "downgrade", str(tmp_path), "--release", "0.0.9")

    assert (ran.code, "0491d6f" in ran.err) == (2, True)


def test_downgrade_of_a_directory_names_every_key_that_the_release_rejects(run, plain):
    printed = run("storage", "downgrade", str(plain.parent), "--release", "0.5.0").out

    assert "quorate.auto.format" in printed
    assert "quorate.bootstrap.voters" in printed
    assert "quorate.lead.when.unfit" not in printed


def test_releases_before_0_3_0_reject_only_a_python_authorizer():
    key, standard = "authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

    assert RELEASES["0.2.0"].rejects(key, "site_rules:Authorizer")
    assert not RELEASES["0.2.0"].rejects(key, standard)
    assert not RELEASES["0.3.0"].rejects(key, "site_rules:Authorizer")
