"""Today's code reads a release's bootstrap, demotion, former ISRs and discarded records (`record_voters.py`)."""

import contextlib
import json
import random
import shutil

import pytest

import quorate
from quorate.disks.metadata_logs.offline_log import LogFiles, described
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.files import RealFiles
from quorate.raft.bootstrap.storage import BootstrapDirectory
from quorate.raft.log.directory import open_directory
from quorate.raft.log.discarded import DiscardedRecords
from quorate.raft.log.layout import FLUSHED, unpack_high_watermark
from tests.cli.command import dev_cluster
from tests.compatibility.printed import without_new_members
from tests.compatibility.record_voters import FORMER_ISRS
from tests.compatibility.releases import archive, since
from tests.rigs.archives import unpack
from tests.rigs.ports import PORTS


@pytest.fixture(autouse=True, params=since("0.6.0"))
def _released_files(request, tmp_path, monkeypatch):
    unpack(archive("voters", request.param), tmp_path)
    monkeypatch.chdir(tmp_path)


def test_offline_commands_print_the_same_for_a_bootstrapped_voter_and_discarded_records(run, tmp_path):
    for line, printed in json.loads((tmp_path / "recorded.json").read_text()).items():
        assert without_new_members(run(line), printed) == printed, line


def test_a_released_bootstrap_keeps_its_reserved_id_participants_and_high_watermark(tmp_path):
    waiting = BootstrapDirectory(
        files=RealFiles(), path=tmp_path / "waiting", node_id=1, listener="CONTROLLER", voters=()
    )
    info = described(tmp_path / "voter-1")

    assert waiting.prepare(random.Random(1)).directory_id == info.meta.directory_id
    assert info.election.participants == {voter.voter_directory_id for voter in info.voters.record().voters}
    assert 0 < unpack_high_watermark((tmp_path / "voter-1" / FLUSHED).read_bytes()) <= info.log.end.offset


def test_a_released_directory_keeps_its_former_isrs_lost_log_and_discarded_records(tmp_path):
    path = tmp_path / "faults"

    assert tuple(former for _, _, former in LogFiles.at(path).image().former_isrs) == FORMER_ISRS
    with contextlib.closing(open_directory(path, node_id=1, is_controller=True)) as directory:
        assert directory.election.has_lost_log
        assert len(DiscardedRecords(path, directory.log).delete_expired(wall_ms=2**62, spare_bytes=0)) == 2


@pytest.mark.e2e
@pytest.mark.slow
def test_a_released_demotion_is_undone(run, tmp_path):
    state = tmp_path / "demoted-brokers.json"
    spec = ClusterSpec(controllers=1, brokers=2, cluster_id=json.loads(state.read_text())["cluster_id"])
    files = lay_out(tmp_path / "cluster", PORTS, random.Random(), spec)
    for node in files.nodes:
        shutil.rmtree(node.data)
        shutil.move(node.name, node.data)

    with dev_cluster(files.directory, spec) as ready:
        bootstrap = f"--bootstrap {ready['bootstrap']} --timeout 60"
        run(f"brokers wait --id 101 {bootstrap}")
        run(f"brokers demote --id 101 --undo {bootstrap}")
        with quorate.Feed(ready["bootstrap_controllers"]) as feed:
            partitions = next(feed).view.topics["orders"].partitions

    assert [partitions[0].replicas, partitions[1].replicas] == [(101, 102), (102, 101)]
    assert not state.exists()
