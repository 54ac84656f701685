"""`storage downgrade` approves a directory exactly if the named release then becomes the active controller on it."""

import functools
import json
import subprocess
import uuid

import pytest

from quorate.cli.entry import main
from quorate.disks.metadata_logs.offline_log import LogFiles, described
from quorate.metadata.image.writer import packed_snapshot_records
from quorate.metadata.records import FeatureLevelRecord, FormerIsrRecord, KRaftVersionRecord
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import open_directory
from tests.compatibility.releases import COMMITS, RELEASES, check_out, command_of, since
from tests.disks.directories import Disk, recovery_state, topic
from tests.e2e.conftest import needs
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def current_formats(disk, *, has_lost_log=False):
    """Writes a snapshot in format 3, and the fields of quorum-state that 0.6.0 has added."""
    image = LogFiles.at(disk.path).image()
    voters = described(disk.path).voters.record()
    with disk.opened() as log:
        disk.snapshot(
            log,
            image.offset + 1,
            packed_snapshot_records(image),
            voters=voters,
            kraft_version=KRaftVersionRecord(k_raft_version=1),
        )
    directory = open_directory(disk.path, node_id=1, is_controller=True)
    directory.elections.write(
        ElectionState(disk.epoch, participants=frozenset({uuid.UUID(int=7 << 64)}), has_lost_log=has_lost_log)
    )
    directory.close()


def lost_log(disk):
    current_formats(disk, has_lost_log=True)


def high_metadata_version(disk):
    disk.write([FeatureLevelRecord(name="metadata.version", feature_level=31)])


def recovered_by_0_4(disk):
    disk.write([recovery_state(0)])


def recovered(disk):
    assert main(["storage", "recover", str(disk.path), "--yes"]) == 0


def recovered_live(disk):
    disk.write([recovery_state(1), FormerIsrRecord(topic_id=topic("a").topic_id, partitions=())])


APPROVED = {
    current_formats: RELEASES,
    lost_log: RELEASES,
    high_metadata_version: since("0.1.0"),
    recovered_by_0_4: since("0.4.0"),
    recovered: since("0.5.0"),
    recovered_live: since("0.6.0"),
}
IN_CI = {(current_formats, RELEASES[-1]), (recovered, "0.4.0"), (recovered_live, "0.5.0")}
CASES = [
    pytest.param(prepare, release, marks=() if (prepare, release) in IN_CI else pytest.mark.full)
    for prepare in APPROVED
    for release in RELEASES
    if prepare is not lost_log or release not in since("0.6.0")  # these wait for a leader
]


@pytest.fixture(scope="module")
def source_of(tmp_path_factory):
    needs("git")
    return functools.cache(lambda release: check_out(release, tmp_path_factory.mktemp("release")))


def write_config(directory, port, settings):
    config = directory.with_suffix(".properties")
    config.write_text(
        f"process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://localhost:{port}\n"
        f"controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:{port}\n"
        f"metadata.log.dir={directory}\n" + "".join(f"{key}={value}\n" for key, value in settings.items())
    )
    return config


def becomes_active(source, directory, port, log):
    """Starts a controller of the release. It registers itself only after it has replayed the whole log."""
    config = write_config(directory, port, {})
    command = command_of(source, "controller", "start", str(config))
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as node:
        try:
            wait_until(
                lambda: node.poll() is not None or LogFiles.at(directory).image().cluster.controllers,
                log.read_text,
                within_s=300,
                every_s=0.5,
            )
            return node.poll() is None
        finally:
            node.kill()


@pytest.mark.parametrize(("prepare", "release"), CASES)
def test_downgrade_approves_only_what_the_release_runs_on(prepare, release, source_of, tmp_path):
    port, log = free_port(), tmp_path / "controller.log"
    disk = Disk(tmp_path / "node", port=port)
    prepare(disk)

    code = main(["storage", "downgrade", str(disk.path), "--release", COMMITS[release]])

    assert code == (0 if release in APPROVED[prepare] else 1)
    assert becomes_active(source_of(release), disk.path, port, log) == (code == 0), log.read_text()


def test_downgrade_warns_that_earlier_releases_let_a_voter_without_its_log_vote(tmp_path, capsys):
    disk = Disk(tmp_path / "node")
    lost_log(disk)

    assert main(["storage", "downgrade", str(disk.path), "--release", "0.5.0"]) == 0
    assert "has lost its log" in capsys.readouterr().err
    assert main(["storage", "downgrade", str(disk.path), "--release", "0.6.0"]) == 0
    assert capsys.readouterr().err == ""


SETTINGS = {
    "quorate.log.level": "info",
    "quorate.authorizer.timeout.ms": "1000",
    "quorate.audit.log.file": "audit.log",
    "quorate.lead.when.unfit": "true",
    "quorate.bootstrap.voters": "1@localhost:9093",
    "quorate.early.fencing.enable": "false",
}


@pytest.mark.parametrize(
    "release", [pytest.param(name, marks=() if name == "0.5.0" else pytest.mark.full) for name in RELEASES]
)
def test_downgrade_names_the_settings_that_the_release_rejects(release, source_of, tmp_path, capsys):
    config = write_config(Disk(tmp_path / "node").path, 9093, SETTINGS)

    assert main(["storage", "downgrade", str(config), "--release", COMMITS[release], "--output=json"]) == 0

    printed = capsys.readouterr()
    command = command_of(source_of(release), "storage", "info", str(config))
    old = subprocess.run(command, capture_output=True, text=True, check=False)
    rejected = sorted(key for key in SETTINGS if f"{key} = " in old.stderr)
    assert bool(old.returncode) == bool(rejected), old.stderr
    assert json.loads(printed.out)["unsupported_settings"] == rejected
    assert sorted(key for key in SETTINGS if key in printed.err) == rejected
