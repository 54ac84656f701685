"""The directory of a local cluster is created once and reused. It is never created again after a node has run."""

import json
import random

import pytest

from quorate.controller.config import ControllerConfig
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.command_errors import Refused
from quorate.network.ports import HeldPorts
from quorate.raft.log.directory import describe_directory


@pytest.fixture
def make(tmp_path):
    """Lays out a cluster in a directory, and releases its ports at once."""

    def lay(seed=1, name="c", **wanted):
        with HeldPorts() as ports:
            return lay_out(tmp_path / name, ports, random.Random(seed), ClusterSpec(**wanted))

    return lay


def test_a_new_cluster_is_formatted_with_one_quorum(make):
    files = make()

    infos = [describe_directory(node.data) for node in files.controllers]
    assert [info.meta.node_id for info in infos] == [1, 2, 3]
    assert {info.meta.cluster_id for info in infos} == {files.cluster_id}
    assert len({tuple(info.voters.keys.values()) for info in infos}) == 1
    assert [(voter.id, voter.directory_id) for voter in infos[0].voters.keys.values()] == [
        (info.meta.node_id, info.meta.directory_id) for info in infos
    ]
    assert [node.id for node in files.brokers] == [101, 102]
    assert len({node.port for node in files.nodes}) == 5


def test_a_written_controller_configuration_loads_without_warnings(make):
    files = make(controller_settings={"quorate.log.level": "debug"})

    for node in files.controllers:
        config, warnings = ControllerConfig.load(node.config, {})
        assert (config.node_id, config.metadata_log_dir, config.log_level) == (node.id, node.data, "debug")
        assert config.listeners[0].port == node.port
        assert ",".join(map(str, config.bootstrap_servers)) == files.bootstrap_controllers
        assert warnings == ()


def test_lay_out_returns_the_existing_cluster_of_a_directory(make):
    first = make(seed=1)

    assert make(seed=2) == first


def test_lay_out_adds_missing_brokers_and_omits_surplus_ones(make):
    first = make(brokers=1)

    more = make(seed=2, brokers=3)
    fewer = make(seed=3, brokers=2)
    as_before = make(seed=4)

    assert more.brokers[:1] == first.brokers
    assert [node.id for node in more.brokers] == [101, 102, 103]
    assert describe_directory(more.brokers[2].data).meta.cluster_id == first.cluster_id
    assert fewer.brokers == more.brokers[:2]
    assert as_before.brokers == more.brokers


def test_lay_out_refuses_another_number_of_controllers(make):
    first = make(controllers=1)

    with pytest.raises(Refused, match="1 controller, not 3"):
        make(controllers=3)
    assert make(controllers=1) == first


def test_an_unfinished_layout_is_created_again(make, tmp_path):
    files = make()
    identity = describe_directory(files.controllers[0].data).meta.directory_id
    (tmp_path / "c" / "cluster.json").rename(tmp_path / "c" / "cluster.json.unfinished")

    again = make(seed=2, controllers=1, brokers=0)

    assert [node.id for node in again.controllers] == [1]
    assert describe_directory(again.controllers[0].data).meta.directory_id != identity
    assert sorted(path.name for path in (tmp_path / "c").iterdir()) == [
        "cluster.json",
        "controller-1",
        "controller-1.toml",
    ]


def test_lay_out_never_removes_other_files(make, tmp_path):
    directory = tmp_path / "c"
    directory.mkdir()
    (directory / "cluster.json.unfinished").touch()
    (directory / "letter.txt").write_text("dear")

    with pytest.raises(Refused, match="used for something else"):
        make()
    assert (directory / "letter.txt").read_text() == "dear"


def test_a_wiped_voter_is_not_recreated(make):
    """Its directory is missing at the next start: the node itself must refuse, or it would vote a second time."""
    files = make(controllers=1)
    for path in files.controllers[0].data.iterdir():
        path.unlink()
    files.controllers[0].data.rmdir()

    assert make(seed=2) == files
    assert not files.controllers[0].data.exists()


@pytest.mark.parametrize("content", ["", "[]", "{}", "not json"])
def test_lay_out_refuses_a_damaged_cluster_json(make, tmp_path, content):
    make()
    (tmp_path / "c" / "cluster.json").write_text(content)

    with pytest.raises(Refused, match="cannot be read"):
        make()


def test_lay_out_refuses_a_path_that_is_a_file(make, tmp_path):
    (tmp_path / "c").write_text("")

    with pytest.raises(Refused, match="cannot be created"):
        make()


def test_cluster_json_has_the_cluster_id(make, tmp_path):
    files = make()

    assert json.loads((tmp_path / "c" / "cluster.json").read_text()) == {"cluster_id": files.cluster_id}
