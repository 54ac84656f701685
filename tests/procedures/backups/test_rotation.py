"""`snapshot rotate` removes only backups that the new one supersedes."""

import contextlib
import itertools
import json
import random
import shutil

import attrs
import pytest

from quorate.cli.commands import snapshot
from quorate.cli.entry import main
from quorate.metadata.files import RealFiles
from quorate.metadata.records import NoOpRecord
from quorate.procedures.backups import backup
from quorate.procedures.backups.rotation import Rotation
from quorate.raft.log.identity import DirectoryLock
from quorate.raft.log.quorum_state_file import QuorumStateFile
from tests.cli.commands.documented_json import check_documented
from tests.controller.cluster_state import ClusterState
from tests.disks.directories import BATCHES, WALL_MS, Disk
from tests.rigs.ports import PORTS

HOUR_MS = 3_600_000


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "backups").mkdir()
    return tmp_path / "backups"


@pytest.fixture
def disk(tmp_path):
    return Disk(tmp_path / "node")


@pytest.fixture
def rotate(folder, monkeypatch, capsys):
    """Each run is an hour later."""
    monkeypatch.setattr(snapshot, "wall_ms", itertools.count(WALL_MS, HOUR_MS).__next__)
    monkeypatch.delenv("QUORATE_BOOTSTRAP", raising=False)

    def run(disk, *more, keep=1, code=0):
        words = [str(folder), f"--keep={keep}", f"--fallback-directory={disk.path}", *more]
        assert main(["snapshot", "rotate", *words, "-o", "json"]) == code
        return json.loads(capsys.readouterr().out)

    return run


def stored(folder):
    return sorted(map(str, folder.glob("*.backup")))


def with_history(path, history_id, **options):
    disk = Disk(path, **options)
    elections = QuorumStateFile(RealFiles(), path)
    elections.write(attrs.evolve(elections.read(), history_id=history_id))
    return disk


def test_rotation_keeps_the_newest_backups_and_records_the_last_time(rotate, disk, folder):
    runs = [rotate(disk, keep=3) for _ in range(5)]

    assert stored(folder) == [one["file"] for one in runs[2:]]
    assert runs[-1]["removed"] == [runs[1]["file"]]
    assert f" {(WALL_MS + 4 * HOUR_MS) // 1000}\n" in (folder / "quorate.prom").read_text()
    check_documented("snapshot rotate", runs[-1])


def test_a_dry_run_names_the_backup_that_may_go_and_changes_nothing(rotate, disk, folder):
    rotate(disk)
    before = stored(folder)
    (old,) = folder.glob("*.backup")

    assert f"remove {old}" in str(rotate(disk, "--dry-run"))
    assert stored(folder) == before


@pytest.mark.parametrize("other", [{"history_id": 2}, {"history_id": 1, "cluster_id": "another"}])
def test_backups_of_another_history_are_named_and_neither_removed_nor_counted(
    rotate, folder, tmp_path, other
):
    first, second = with_history(tmp_path / "first", 1), with_history(tmp_path / "second", **other)
    files = [rotate(disk, keep=2)["file"] for disk in (second, first, first, second)]
    others = [files[3], files[0]]

    would = rotate(first, "--dry-run", keep=2)["would"]
    last = rotate(first, keep=2)

    assert (last["removed"], last["other_histories"], last["spared"]) == ([files[1]], others, others)
    assert stored(folder) == [files[0], files[2], files[3], last["file"]]
    assert [text.split(",")[0] for text in would[1:]] == [
        f"remove {files[1]}",
        *(f"keep {path}" for path in others),
    ]


def test_the_text_names_each_backup_of_another_history(rotate, folder, tmp_path, capsys):
    other = with_history(tmp_path / "other", 1)
    files = [rotate(other, keep=2)["file"] for _ in range(2)]
    own = with_history(tmp_path / "own", 2)

    assert main(["snapshot", "rotate", str(folder), "--keep=1", f"--fallback-directory={own.path}"]) == 0

    printed = capsys.readouterr()
    assert all(f"{path}, which belongs to another history" in printed.out for path in files)
    assert "kept 2 backups of another cluster" in printed.err


@pytest.mark.parametrize(("old_id", "new_id"), [(1, 1), (None, 1), (1, None)])
@pytest.mark.parametrize(("new_batches", "is_removed"), [(BATCHES, True), (BATCHES[:-1], False)])
def test_offsets_decide_if_the_history_ids_do_not_differ(
    rotate, tmp_path, old_id, new_id, new_batches, is_removed
):
    old = rotate(with_history(tmp_path / "old", old_id))["file"]

    last = rotate(with_history(tmp_path / "new", new_id, batches=new_batches))

    assert (last["removed" if is_removed else "spared"], last["other_histories"]) == ([old], [])


def test_a_file_with_a_garbled_history_id_is_spared_and_does_not_count(rotate, folder, tmp_path):
    disk = with_history(tmp_path / "node", 1)
    good, garbled = (rotate(disk, keep=2)["file"] for _ in range(2))
    path = folder / garbled
    path.write_bytes(path.read_bytes().replace(b'"history_id": 1', b'"history_id": []'))

    last = rotate(disk, keep=2)

    assert (stored(folder), last["spared"]) == ([good, garbled, last["file"]], [garbled])


def test_rotation_leaves_foreign_and_later_files(rotate, disk, folder):
    first = rotate(disk)["file"]
    for name in ("by-hand", "quorate-test-20200101T000000.000Z", "quorate-20990101T000000.000Z"):
        shutil.copy(first, folder / f"{name}.backup")
    (folder / "quorate-20200101T000000.000Z.backup").write_text("notes")
    (folder / "quorate-20200102T000000.000Z.backup").mkdir()
    (folder / "quorate-20200103T000000.000Z.backup").symlink_to("by-hand.backup")
    before = set(stored(folder))

    second = rotate(disk)["file"]

    assert before.symmetric_difference(stored(folder)) == {first, second}


@pytest.mark.parametrize("emptied", [{"cluster_id": "another"}, {"batches": BATCHES[:1]}])
def test_a_cluster_that_lost_its_data_does_not_push_out_its_backups(rotate, disk, folder, tmp_path, emptied):
    good = rotate(disk)["file"]
    empty = Disk(tmp_path / "empty", **emptied)
    rotate(empty)

    last = rotate(empty)

    assert (stored(folder), last["spared"]) == ([good, last["file"]], [good])


def test_an_emptied_cluster_that_has_passed_the_old_offset_leaves_its_backup(folder):
    full, emptied = ClusterState(), ClusterState()
    for broker in range(20):
        full.add_broker(broker)
    while emptied.image.offset <= full.image.offset:
        emptied.replay([NoOpRecord()])

    for hour, cluster in enumerate([full, emptied, emptied]):
        rotation = Rotation(folder, "quorate", WALL_MS + hour * HOUR_MS)
        with rotation.storing() as path:
            written = backup.write_backup(path, "same", cluster.image, None)
        rotation.remove_old(written, keep=1)

    offsets = [backup.read_backup(path).image.offset for path in sorted(folder.glob("*.backup"))]
    assert offsets == [full.image.offset, emptied.image.offset]


def test_the_fallback_is_unconfirmed_and_leaves_the_confirmed_backup(rotate, disk, folder):
    lock = DirectoryLock.take(RealFiles(), disk.path)
    confirmed = rotate(disk)
    lock.release()

    last = rotate(disk, f"--bootstrap=127.0.0.1:{PORTS.reserve(random.Random())}", "--timeout=1")

    assert (confirmed["leader_confirmed"], last["leader_confirmed"]) == (True, False)
    assert stored(folder) == [confirmed["file"], last["file"]]
    assert 'confirmed{backup="quorate"} 0' in (folder / "quorate.prom").read_text()


def test_rotation_reports_damage_in_the_nodes_directory_and_still_saves_a_backup(rotate, disk, folder):
    rotate(disk)
    assert 'damaged{backup="quorate"} 0' in (folder / "quorate.prom").read_text()
    (disk.path / "quorum-state").write_text("damaged")

    saved = rotate(disk, keep=2)

    assert saved["file"] in stored(folder)
    assert 'damaged{backup="quorate"} 1' in (folder / "quorate.prom").read_text()


def test_a_backup_counts_even_if_the_check_of_the_directory_is_killed(rotate, disk, folder, monkeypatch):
    def killed(directory):
        raise SystemExit(137)

    monkeypatch.setattr(snapshot, "check_directory", killed)
    with contextlib.suppress(SystemExit):
        rotate(disk, code=137)

    assert f" {WALL_MS // 1000}\n" in (folder / "quorate.prom").read_text()


def test_a_backup_that_fails_its_verification_changes_nothing(rotate, disk, folder, monkeypatch):
    rotate(disk)
    before = {path: path.read_bytes() for path in folder.iterdir()}
    (folder / "quorate-20200101T000000.000Z.part.tmp").write_text("left by a killed run")
    monkeypatch.setattr(backup, "write_backup_file", lambda path, content: path.write_bytes(content[:-1]))

    rotate(disk, code=1)

    assert {path: path.read_bytes() for path in folder.iterdir()} == before


def test_rotation_refuses_a_path_as_its_name_and_a_missing_folder(rotate, disk, folder):
    rotate(disk, "--name=../other", code=2)
    folder.rmdir()
    rotate(disk, code=1)

    assert not folder.exists()


@pytest.mark.e2e
def test_rotate_asks_the_servers_of_the_command_config_before_its_fallback(run, cluster, tmp_path):
    config = tmp_path / "client.properties"
    config.write_text(f"bootstrap.controllers={cluster['bootstrap_controllers']}\n")
    options = ("--command-config", str(config), "--fallback-directory", str(tmp_path / "missing"))

    ran = run("snapshot", "rotate", str(tmp_path), "--keep", "1", *options, "--output", "json")

    assert json.loads(ran.out)["leader_confirmed"]
    assert "damaged" not in (tmp_path / "quorate.prom").read_text()
