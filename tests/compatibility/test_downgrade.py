"""`storage downgrade` agrees with what the previous release does with a directory and its settings."""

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
from tests.compatibility.releases import PREVIOUS, check_out, command_of
from tests.disks.directories import Disk, recovery_state, topic
from tests.e2e.conftest import needs
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def current_formats(disk):
    """Writes a snapshot in format 3, and the optional fields of quorum-state."""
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
    directory.elections.write(ElectionState(disk.epoch, participants=frozenset({uuid.UUID(int=7 << 64)})))
    directory.close()


def high_metadata_version(disk):
    disk.write([FeatureLevelRecord(name="metadata.version", feature_level=31)])


def recovered(disk):
    assert main(["storage", "recover", str(disk.path), "--yes"]) == 0


def recovered_live(disk):
    disk.write([recovery_state(1), FormerIsrRecord(topic_id=topic("a").topic_id, partitions=())])


STATES = [
    current_formats,
    *(
        pytest.param(state, marks=pytest.mark.full)
        for state in (high_metadata_version, recovered, recovered_live)
    ),
]


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    needs("git")
    return check_out(PREVIOUS, tmp_path_factory.mktemp("release"))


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


@pytest.mark.parametrize("prepare", STATES)
def test_the_release_runs_on_a_directory_that_downgrade_approves(prepare, source, tmp_path):
    port, log = free_port(), tmp_path / "controller.log"
    disk = Disk(tmp_path / "node", port=port)
    prepare(disk)

    code = main(["storage", "downgrade", str(disk.path), "--release", PREVIOUS])

    assert code == 0
    assert becomes_active(source, disk.path, port, log), log.read_text()


SETTINGS = {
    "quorate.log.level": "info",
    "quorate.metrics.jmx.exporter.config": "",
    "quorate.bootstrap.release.version": "4.0",
    "quorate.early.fencing.assume.no.proxy": "true",
    "quorate.former.principal.spelling.enable": "false",
}


def test_downgrade_names_the_settings_that_the_release_rejects(source, tmp_path, capsys):
    config = write_config(Disk(tmp_path / "node").path, 9093, SETTINGS)

    assert main(["storage", "downgrade", str(config), "--release", PREVIOUS, "--output=json"]) == 0

    printed = capsys.readouterr()
    command = command_of(source, "storage", "info", str(config))
    old = subprocess.run(command, capture_output=True, text=True, check=False)
    errors = old.stderr.partition("error: ")[2]  # the warnings before it name ignored keys
    rejected = sorted(key for key in SETTINGS if f"{key} = " in errors)
    assert bool(old.returncode) == bool(rejected), old.stderr
    assert json.loads(printed.out)["unsupported_settings"] == rejected
    assert sorted(key for key in SETTINGS if f"{key}: {PREVIOUS} does not support" in printed.err) == rejected
