"""Today's code continues the standby, the recovery, the drain and the feed of a release (`record_operations.py`)."""

import contextlib
import json
import pathlib
import random
import shutil
import subprocess

import pytest

import quorate
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.cluster_files import ClusterSpec, lay_out
from tests.cli.command import dev_cluster
from tests.compatibility.printed import without_new_members
from tests.compatibility.record_operations import DRAIN_FILE, PARTITIONS
from tests.compatibility.releases import archive, check_out, command_of, since
from tests.controller.recorded_kafka import RecordedKafka, fetches
from tests.disks.standby_directories import append, copy_to, topic
from tests.e2e.conftest import needs
from tests.rigs.archives import unpack
from tests.rigs.ports import PORTS

pytestmark = pytest.mark.parametrize("release", since("0.4.0"))


@pytest.fixture(autouse=True)
def recorded(release, tmp_path, monkeypatch):
    """What the release printed. Its files are in the working directory."""
    unpack(archive("operations", release), tmp_path)
    monkeypatch.chdir(tmp_path)
    return json.loads((tmp_path / "recorded.json").read_text())


@contextlib.contextmanager
def recovered_cluster():
    spec = ClusterSpec(controllers=1, brokers=2, cluster_id=json.loads(DRAIN_FILE.read_text())["cluster_id"])
    files = lay_out(pathlib.Path("cluster").absolute(), PORTS, random.Random(), spec)
    for node in files.nodes:
        shutil.rmtree(node.data)
        shutil.move(node.name, node.data)
    with dev_cluster(files.directory, spec) as ready:
        yield ready


@pytest.mark.sampled(1)
def test_offline_commands_print_the_same_for_kafkas_batches_and_a_recovery(recorded, run, tmp_path):
    assert all(batch.wraps_kafka_batch for batch in LogFiles.at(tmp_path / "standby").batches())
    assert LogFiles.at(tmp_path / "controller-1").image().recovery_state.is_raised

    for line, printed in recorded["offline"].items():
        assert without_new_members(run(line), printed) == printed, line


@pytest.mark.sampled(1)
async def test_a_standby_fetches_from_the_end_of_its_released_log(tmp_path):
    kafka = RecordedKafka()
    stored_end = kafka.end.offset
    append(kafka, topic("new"))

    await copy_to(kafka, tmp_path / "standby")

    assert min(offset for _, offset in fetches(kafka)) == stored_end
    assert LogFiles.at(tmp_path / "standby").image().topics.by_name("new")


@pytest.mark.sampled(1)
@pytest.mark.e2e
def test_a_feed_resumes_at_released_positions(recorded):
    positions = recorded["positions"]
    with recovered_cluster() as ready:
        with quorate.Feed(ready["bootstrap_controllers"], position=positions["before_recovery"]) as feed:
            assert next(feed).reason == "restored"
        with quorate.Feed(ready["bootstrap_controllers"], position=positions["after_recovery"]) as feed:
            first = next(feed)
            assert (first.reason, list(first.view.topics)) == ("resume", ["orders"])
            assert next(list(update.topics.created) for update in feed if update.topics.created) == ["later"]


@pytest.mark.e2e
@pytest.mark.slow
def test_a_released_drain_is_finished_and_the_release_reads_the_result(release, run, tmp_path):
    needs("git")
    directory = tmp_path / "cluster" / "controller-1"
    with recovered_cluster() as ready:
        run(f"brokers drain --id 101 --yes --bootstrap {ready['bootstrap']} --timeout 60")
        with quorate.Feed(ready["bootstrap_controllers"]) as feed:
            view = next(feed).view

    assert [partition.replicas for partition in view.topics["orders"].partitions.values()] == [
        (102,)
    ] * PARTITIONS
    assert view.configs == {("BROKER", "101"): {"leader.replication.throttled.rate": "5000000"}}
    assert not DRAIN_FILE.exists()

    verify = command_of(
        check_out(release, tmp_path / "source"), "log", "verify", str(directory), "-o", "json"
    )
    printed = [json.loads(subprocess.check_output(verify))]
    assert without_new_members(run(f"log verify {directory}"), printed) == printed
