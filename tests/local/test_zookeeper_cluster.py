"""The directory of a cluster in ZooKeeper mode."""

import json
import random
import shutil

from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.local.zookeeper_cluster import lay_out
from quorate.network.ports import HeldPorts


def members_of(directory, **options):
    with HeldPorts() as ports:
        return lay_out(directory, ports, random.Random(), **options).members


def test_a_copied_directory_keeps_its_settings_and_uses_its_own_data(tmp_path):
    first = members_of(tmp_path / "a", members=3)[0]
    first.config.write_text(first.config.read_text() + "maxSessionTimeout=12345\n")
    shutil.copytree(tmp_path / "a", tmp_path / "b")

    config, warnings = read_zoo_cfg(members_of(tmp_path / "b")[0].config)

    assert (config.directory, config.settings.max_timeout_ms) == (tmp_path / "b" / "zookeeper-1", 12345)
    assert warnings == []


def test_a_directory_of_an_earlier_release_keeps_its_port_and_its_data(tmp_path):
    (first,) = members_of(tmp_path)
    first.config.unlink()
    (tmp_path / "zookeeper.json").write_text(json.dumps({"port": first.port}))

    config, _ = read_zoo_cfg(members_of(tmp_path)[0].config)

    assert (config.directory, config.client_address.port) == (tmp_path / "zookeeper", first.port)
