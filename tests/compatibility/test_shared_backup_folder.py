"""Backups of many histories, written by this release and the previous one, share one folder and one name.

Real nodes make the histories: quorums with one cluster id, ensembles, and their restores, recoveries and empty
successors. The test knows which node each file came from, so it does not rely on the ids that it checks.
"""

import json
import pathlib
import random
import shutil
import subprocess
import sys
from typing import NamedTuple

import pytest
from kazoo.client import KazooClient

from quorate.disks.metadata_logs.backup_file import read_backup_header
from quorate.disks.metadata_logs.member_log import read_state
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.procedures.backups.rotation import Rotation
from tests.compatibility.releases import PREVIOUS, check_out
from tests.disks.directories import CLUSTER, WALL_MS
from tests.e2e.conftest import needs
from tests.rigs.commands import call_main, environment
from tests.rigs.ports import free_port

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

RUN_ALL = """
import json, sys, quorate
from quorate.cli.entry import main
assert quorate.__version__ == sys.argv[1], quorate.__file__
sys.exit(any(main(args) for args in json.load(sys.stdin)))
"""


def run_previous(source, commands):
    """Runs the previous release's commands in one process."""
    done = subprocess.run(
        [sys.executable, "-P", "-c", RUN_ALL, PREVIOUS],
        input=json.dumps([[*map(str, args)] for args in commands]),
        env=environment() | {"PYTHONPATH": str(source)},
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )
    assert done.returncode == 0, done.stderr


class Controller:
    """The only voter of a quorum. All of them have the same cluster id."""

    command = "controller"

    def __init__(self, root, name):
        self.directory, self.config = root / name, root / f"{name}.properties"
        self.address = f"127.0.0.1:{free_port()}"
        self.config.write_text(
            f"process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://{self.address}\n"
            f"controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={self.address}\n"
            f"metadata.log.dir={self.directory}\n"
        )

    def format(self):
        call_main("storage", "format", self.config, "--cluster-id", CLUSTER, "--standalone").checked()

    def write(self, name):
        quota = ("--client", name, "--add-config", "producer_byte_rate=1")
        call_main("quotas", "alter", *quota, "--bootstrap", self.address, "--timeout", 120).checked()

    def has(self, name):
        return name in repr([*LogFiles.at(self.directory).image().quotas.unordered()])


class Member:
    """The only member of an ensemble."""

    command = "zookeeper"

    def __init__(self, root, name):
        self.directory, self.config = root / name, root / f"{name}.cfg"
        self.address, self._client_port = f"127.0.0.1:{free_port()}", free_port()
        self.directory.mkdir()
        (self.directory / "myid").write_text("1\n")
        self.config.write_text(
            f"dataDir={self.directory}\nclientPort={self._client_port}\nclientPortAddress=127.0.0.1\n"
            f"standaloneEnabled=false\nserver.1={self.address}:3888\n"
        )

    def format(self):
        """Does nothing: a member formats its directory when it starts."""

    def write(self, name):
        client = KazooClient(f"127.0.0.1:{self._client_port}")
        client.start(timeout=120)
        try:
            client.ensure_path(f"/{name}")
        finally:
            client.stop()
            client.close()

    def has(self, name):
        return f"/{name}" in read_state(self.directory).tree.nodes


class Saved(NamedTuple):
    path: pathlib.Path
    node: Controller | Member
    is_of_previous_release: bool = False


def run_and_save(node, *writes):
    """Runs the node, and saves a backup from the leader after each write, and a last one from its directory."""
    paths = [node.directory.with_suffix(f".{number}") for number in range(len(writes) + 1)]
    command = [sys.executable, "-m", "quorate", node.command, "start", str(node.config)]
    with (
        node.directory.with_suffix(".out").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log, env=environment()) as process,
    ):
        try:
            for name, path in zip(writes, paths, strict=False):
                node.write(name)
                call_main("snapshot", "save", path, "--bootstrap", node.address, "--timeout", 120).checked()
        finally:
            process.kill()
    call_main("snapshot", "save", paths[-1], "--directory", node.directory).checked()
    return [Saved(path, node) for path in paths]


def save_histories(kind, root):
    root.mkdir()
    first, restored, recovered, namesake = (
        kind(root, name) for name in ("first", "restored", "recovered", "namesake")
    )
    first.format()
    saved = run_and_save(first, "oldest", "second")
    call_main("storage", "restore", saved[0].path, restored.config, "--yes").checked()
    shutil.copytree(first.directory, recovered.directory, dirs_exist_ok=True)
    call_main("storage", "recover", recovered.directory, "--yes").checked()
    # To a rotation, another cluster with this id looks just like a successor that has started empty.
    namesake.format()
    for node, writes in ((restored, "ab"), (recovered, "ab"), (namesake, "abcde")):
        saved += run_and_save(node, *writes)
    return saved


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    needs("git")
    return check_out(PREVIOUS, tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def backups(tmp_path_factory, source):
    root = tmp_path_factory.mktemp("histories")
    saved = [*save_histories(Controller, root / "quorums"), *save_histories(Member, root / "ensembles")]
    nodes = dict.fromkeys(backup.node for backup in saved)
    earlier = [Saved(node.directory.with_suffix(".previous"), node, True) for node in nodes]
    run_previous(
        source, (("snapshot", "save", path, "--directory", node.directory) for path, node, _ in earlier)
    )
    return [*saved, *earlier]


@pytest.fixture
def first_backups(tmp_path):
    """The backups of only one quorum and one ensemble, which take a quarter of the nodes' starts."""
    saved = []
    for kind in (Controller, Member):
        node = kind(tmp_path, f"first-{kind.command}")
        node.format()
        saved += run_and_save(node, "oldest", "second")
    return saved


def may_be_one_history(new, old):
    if old.is_of_previous_release:
        return read_backup_header(old.path).cluster_id == read_backup_header(new.path).cluster_id
    return old.node is new.node


def passes_the_other_tests(new, old):
    """Compares the cluster ids, offsets, epochs, confirmations and sizes."""
    ours, theirs = read_backup_header(new.path), read_backup_header(old.path)
    return (
        ours.cluster_id == theirs.cluster_id
        and ours.snapshot_id.offset >= theirs.snapshot_id.offset
        and ours.snapshot_id.epoch >= theirs.snapshot_id.epoch
        and ours.leader_confirmed >= theirs.leader_confirmed
        and 2 * new.path.stat().st_size >= old.path.stat().st_size
    )


@pytest.mark.full
def test_a_rotation_removes_only_the_surplus_of_its_own_history(backups, tmp_path):
    saved_by_the_id, removed_releases = 0, set()
    for seed in range(500):
        rng, folder, stored = random.Random(seed), tmp_path / str(seed), {}
        keep = rng.randint(1, 3)
        folder.mkdir()
        for step, new in enumerate(rng.choices(backups, k=30)):
            rotation = Rotation(folder, "quorate", WALL_MS + step)
            with rotation.storing() as path:
                shutil.copy(new.path, path)
            if not new.is_of_previous_release:
                rotated = rotation.remove_old(read_backup_header(rotation.path), keep)

                own = [path for path in reversed(stored) if may_be_one_history(new, stored[path])]
                others = stored.keys() - own
                surplus = {path for path in own[keep - 1 :] if passes_the_other_tests(new, stored[path])}
                assert {*folder.iterdir()} == {rotation.path, *stored} - surplus, (seed, step)
                assert ({*rotated.removed}, {*rotated.of_other_histories}) == (surplus, others), (seed, step)
                saved_by_the_id += sum(passes_the_other_tests(new, stored[path]) for path in others)
                removed_releases |= {stored.pop(path).is_of_previous_release for path in surplus}
            stored[rotation.path] = new
        shutil.rmtree(folder)
    assert (saved_by_the_id > 0, removed_releases) == (True, {False, True})


@pytest.mark.parametrize("fixture", ["first_backups", pytest.param("backups", marks=pytest.mark.full)])
def test_the_previous_release_verifies_and_restores_backups_with_a_history_id(
    request, fixture, source, tmp_path
):
    backups = request.getfixturevalue(fixture)
    current = [backup for backup in backups if not backup.is_of_previous_release]
    assert None not in {read_backup_header(backup.path).history_id for backup in current}
    commands = [("snapshot", "verify", backup.path) for backup in current]
    targets = [Controller(tmp_path, "controller"), Member(tmp_path, "member")]
    for target in targets:
        first = next(backup for backup in current if backup.node.command == target.command)
        commands.append(("storage", "restore", first.path, target.config, "--yes"))

    run_previous(source, commands)

    assert [(target.has("oldest"), target.has("second")) for target in targets] == [(True, False)] * 2
