"""Offline tools keep the owner and mode of what they replace, and leave a node's directory usable by its owner."""

import os
import shutil
import stat

import pytest

from quorate.cli.commands.zookeeper.tree import _write as write_dump
from quorate.cli.entry import main
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata import system
from quorate.metadata.files import RealFiles, replace_file
from quorate.procedures.backups.backup import write_backup
from quorate.raft.log.retired import TAKE_OVER
from quorate.zookeeper.tree_dump import Dump
from tests import ROOT
from tests.disks.directories import CLUSTER, Disk
from tests.disks.metadata_logs.swap_rig import Host
from tests.zookeeper.kafka_znodes.trees import real

OWN = (os.geteuid(), os.getegid())
NODE = (54321, 54322) if os.geteuid() == 0 else OWN
"""The node's user and group. Only root can test with another user than its own."""


def access(path):
    found = path.stat()
    return found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)


def give(path, mode, owner=NODE):
    os.chown(path, *owner)
    path.chmod(mode)
    return path


def owners(directory):
    return {access(path)[:2] for path in (directory, *directory.rglob("*"))}


@pytest.fixture
def home(tmp_path):
    """As /var/lib/quorate."""
    (tmp_path / "home").mkdir()
    return give(tmp_path / "home", 0o750)


@pytest.fixture
def source(tmp_path):
    """A private metadata directory of the node, in a directory of whoever runs the tools."""
    path = Disk(tmp_path / "source", port=15999).path
    (path / ".lock").unlink()
    for file in path.iterdir():
        give(file, 0o600)
    return give(path, 0o700)


def config(directory, tmp_path):
    text = (ROOT / "configs" / "controller-1.toml").read_text()
    path = tmp_path / "controller.toml"
    path.write_text(text.replace("data/controller-1", str(directory)).replace("node.id = 1", "node.id = 9"))
    return str(path)


def recover(*words):
    assert main(["storage", "recover", "--yes", "--ignore-live-voters", *map(str, words)]) == 0


@pytest.mark.parametrize(
    "tool", ["format", "format for kafka", "restore", "import-kraft", "export-kraft", "recover"]
)
def test_a_new_directory_belongs_to_the_owner_of_its_parent(tool, home, source, tmp_path):
    target, backup, kafka = home / "below" / "data", tmp_path / "backup", tmp_path / "kafka"
    write_backup(backup, CLUSTER, LogFiles.at(source).built().image(), None)
    export = ["export-kraft", str(source), "--node-id=1", "--static=1"]
    assert main(["storage", *export, f"--into={kafka}"]) == 0
    broker = tmp_path / "broker.properties"
    broker.write_text(f"process.roles=broker\nnode.id=7\nlog.dirs={target}\n")
    words = {
        "format": ["format", config(target, tmp_path), f"--cluster-id={CLUSTER}", "--standalone"],
        "format for kafka": ["format", str(broker), f"--cluster-id={CLUSTER}", "--kafka-broker"],
        "restore": ["restore", str(backup), config(target, tmp_path)],
        "import-kraft": ["import-kraft", str(kafka), "--config", config(target, tmp_path)],
        "export-kraft": [*export, f"--into={target}"],
        "recover": ["recover", str(source), "--yes", "--ignore-live-voters", f"--into={target}"],
    }

    assert main(["storage", *words[tool]]) == 0

    assert (target / "meta.properties").exists()
    assert owners(home) == owners(source) == {NODE}


def test_a_recovered_directory_has_the_owner_and_modes_of_the_old_one(source):
    give(source / "meta.properties", 0o604)

    recover(source)

    (aside,) = source.parent.glob("source.before-*")
    assert access(source) == (*NODE, 0o700)
    made = {one.name: access(one) for one in source.iterdir()}
    assert all(made[one.name] == access(one) for one in aside.iterdir() if one.name in made)
    assert {found for name, found in made.items() if name.startswith("0")} == {(*NODE, 0o600)}
    assert access(source / "meta.properties") == (*NODE, 0o604)
    assert owners(aside) == {NODE}


def access_at_each_flush(monkeypatch, *paths):
    """Returns a set that collects the owners and modes with which a power cut could leave these paths."""
    flushed = set()
    monkeypatch.setattr(system, "fsync", lambda _: flushed.update(map(access, filter(os.path.exists, paths))))
    return flushed


def test_a_recovery_flushes_its_directory_and_identity_only_with_their_access(source, home, monkeypatch):
    flushed = access_at_each_flush(monkeypatch, home / "new", home / "new" / "meta.properties")

    recover(source, "--into", home / "new")

    assert flushed == {(*NODE, 0o700), (*NODE, 0o600)}


def test_a_repeated_recovery_gives_its_files_the_old_modes(source, tmp_path):
    (tmp_path / "new").mkdir()

    recover(source, "--into", give(tmp_path / "new", 0o700))  # as an interrupted attempt leaves it

    assert {access(path) for path in (tmp_path / "new").glob("[!.]*")} == {(*NODE, 0o600)}


def test_a_take_over_flushes_its_new_directory_only_with_the_mode_of_the_source(home, monkeypatch):
    host = Host(home)
    host.kafka.chmod(0o700)
    give(host.partition / "quorum-state", 0o600)
    flushed = access_at_each_flush(monkeypatch, host.quorate)

    host.swap(TAKE_OVER)

    assert flushed == {(*NODE, 0o700)}


def test_recovering_into_a_directory_of_another_user_keeps_that_user(source, tmp_path, capsys):
    other = (54400, 54400) if os.geteuid() == 0 else OWN
    (tmp_path / "new").mkdir()

    recover(source, "--into", give(tmp_path / "new", 0o750, other))

    assert owners(tmp_path / "new") == {other}
    assert access(tmp_path / "new")[2] == 0o750
    assert (f"run: chown -R {NODE[0]} " in capsys.readouterr().err) == (other != NODE)


def test_recovering_through_a_link_keeps_the_link(source, home):
    link = home / "data"
    link.symlink_to(source)
    before = (source / "meta.properties").read_text()

    recover(link)

    assert ([*home.iterdir()], link.resolve()) == ([link], source)
    assert (link / "meta.properties").read_text() != before


def test_a_dump_keeps_owner_mode_and_link_of_the_file_it_replaces(tmp_path):
    file, link = tmp_path / "dump.jsonl", tmp_path / "latest.jsonl"
    file.write_text("old")
    link.symlink_to(give(file, 0o600))

    write_dump(link, Dump(real("small")))

    assert (link.is_symlink(), access(file)) == (True, (*NODE, 0o600))
    assert "/brokers/ids/1" in file.read_text()


def test_a_volume_that_is_shared_through_its_group_stays_writable_for_it(home, tmp_path):
    give(home, 0o2770, (OWN[0], NODE[1]))

    assert main(["storage", "format", config(home / "data", tmp_path), f"--cluster-id={CLUSTER}", "-s"]) == 0

    made = [home / "data", *(home / "data").iterdir()]
    assert {access(one)[1] for one in made} == {NODE[1]}
    assert os.geteuid() != 0 or all(access(one)[2] & stat.S_IWGRP for one in made)


def test_owners_are_not_changed_in_a_sticky_directory_or_through_a_link(home, tmp_path):
    foreign = tmp_path / "foreign"
    foreign.write_text("")
    before = access(foreign)
    (home / ".lock").symlink_to(foreign)
    RealFiles().open(home / ".lock", "update").close()
    shutil.rmtree(home)
    home.mkdir()

    replace_file(RealFiles(), give(home, 0o1777) / "backup", b"secret")

    assert access(foreign) == before
    assert access(home / "backup")[0] == OWN[0]
