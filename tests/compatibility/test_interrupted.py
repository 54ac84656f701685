"""Today's code reads a release's live recovery, successor file and interrupted moves (`record_interrupted.py`)."""

import json
import random
import shutil
from collections import Counter

import pytest

import quorate
from quorate.controller.handlers.roll_call import roll_call_brokers
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.files import RealFiles
from quorate.raft.log.identity import read_meta
from quorate.raft.log.successors import MetSuccessors
from tests.cli.command import dev_cluster
from tests.compatibility.printed import without_new_members
from tests.compatibility.record_interrupted import MOVES, PARTITIONS
from tests.compatibility.releases import archive, since
from tests.rigs.archives import unpack
from tests.rigs.ports import PORTS


@pytest.fixture(autouse=True, params=since("0.5.0"))
def _released_files(request, tmp_path, monkeypatch):
    unpack(archive("interrupted", request.param), tmp_path)
    monkeypatch.chdir(tmp_path)


@pytest.mark.sampled(1)
def test_a_released_recovery_keeps_its_running_and_absent_brokers(run, tmp_path):
    image = LogFiles.at(tmp_path / "live").image()

    assert (sorted(roll_call_brokers(image)), sorted(image.absent_brokers)) == ([1, 2], [3])
    for line, printed in json.loads((tmp_path / "recorded.json").read_text()).items():
        assert without_new_members(run(line), printed) == printed, line


@pytest.mark.sampled(1)
def test_a_released_successor_file_applies_until_it_is_forgotten(run, tmp_path):
    directory = tmp_path / "replaced"
    cluster_id = read_meta(RealFiles(), directory).cluster_id
    assert MetSuccessors(directory, cluster_id).by_address

    (tmp_path / "controller.properties").write_text(
        f"process.roles=controller\nnode.id=2\nmetadata.log.dir={directory}\ncontroller.listener.names=CONTROLLER\n"
        "listeners=CONTROLLER://127.0.0.1:9093\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\n"
    )
    run("storage forget-successor controller.properties")

    assert not MetSuccessors(directory, cluster_id).by_address


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.parametrize(("move", "replicas_each"), [("rebalance", PARTITIONS // 2), ("factor", PARTITIONS)])
def test_a_released_move_is_finished_and_its_throttle_removed(run, tmp_path, move, replicas_each):
    state = tmp_path / move / "move.json"
    spec = ClusterSpec(controllers=1, brokers=2, cluster_id=json.loads(state.read_text())["cluster_id"])
    files = lay_out(tmp_path / "cluster", PORTS, random.Random(), spec)
    for node in files.nodes:
        shutil.rmtree(node.data)
        shutil.move(tmp_path / move / node.name, node.data)

    with dev_cluster(files.directory, spec) as ready:
        run(f"{MOVES[move]} --yes --state-file {state} --bootstrap {ready['bootstrap']} --timeout 60")
        with quorate.Feed(ready["bootstrap_controllers"]) as feed:
            view = next(feed).view

    partitions = view.topics["orders"].partitions.values()
    counts = Counter(broker for partition in partitions for broker in partition.replicas)
    assert counts == {101: replicas_each, 102: replicas_each}
    assert "throttled" not in str(dict(view.configs))
    assert not state.exists()
