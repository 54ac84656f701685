"""The file of a broker in ZooKeeper mode under configs/: it loads, and tells the truth about defaults."""

import pathlib
import re

import attrs

from quorate.controller.config import ControllerConfig
from quorate.server.config.files import read
from quorate.zookeeper.kafka_znodes.kafka_acls import KafkaAcls
from quorate.zookeeper_mode.node import load_zookeeper_node
from quorate.zookeeper_mode.settings import is_zookeeper_mode, split_connect
from tests import ROOT

CONFIGS = ROOT / "configs"
FILE = CONFIGS / "zookeeper" / "broker-1.toml"
COMMENTED_KEY = re.compile(r"^#(?=[a-z][a-z.]* = )", re.MULTILINE)
EXAMPLES = {
    "rack",
    "zookeeper",
    "bootstrap_servers",
    "bootstrap_endpoints",
    "controller_listener_names",
    "metadata_log_dir",
    "password_encoder_secret",
    "static",
}
"""Fields whose commented line is an example, there being no default."""


def test_example_loads_without_a_warning() -> None:
    node, warnings = load_zookeeper_node(FILE, {})

    assert warnings == ()
    assert is_zookeeper_mode(read(FILE))
    assert not is_zookeeper_mode(read(CONFIGS / "broker-1.toml"))
    assert (node.broker.node_id, node.controller.node_id) == (1, 1)
    assert node.broker.zookeeper.hosts == "127.0.0.1:2181/kafka"
    assert node.broker.zookeeper.session_timeout_ms == 18_000
    assert node.broker.inter_broker_listener == "PLAINTEXT"


def test_a_commented_key_shows_its_default_or_an_example(tmp_path: pathlib.Path) -> None:
    text = COMMENTED_KEY.sub("", FILE.read_text())
    without_quorum = re.sub(r"^controller\..*\n", "", text, flags=re.MULTILINE)
    spelled_out = tmp_path / "all.toml"
    spelled_out.write_text(without_quorum)
    given, _ = load_zookeeper_node(FILE, {})
    said, warnings = load_zookeeper_node(spelled_out, {})

    assert [one.key for one in warnings] == ["zookeeper.ssl.truststore.location"]  # TLS is off by default
    for one, other in ((given.broker, said.broker), (given.controller, said.controller)):
        different = {
            field.name
            for field in attrs.fields(type(one))
            if getattr(one, field.name) != getattr(other, field.name)
        }
        assert different <= EXAMPLES


def test_migration_keys_of_the_example_enable_the_migration(tmp_path: pathlib.Path) -> None:
    text = COMMENTED_KEY.sub("", FILE.read_text()).replace("enable = false", "enable = true", 2)
    migrating = tmp_path / "migrating.toml"
    migrating.write_text(
        text.replace("zookeeper.ssl.client.enable = true", "zookeeper.ssl.client.enable = false")
    )
    node, _ = load_zookeeper_node(migrating, {})

    assert node.broker.migrates
    assert node.broker.metadata_version == 21
    assert str(node.broker.bootstrap_servers[0]) == "127.0.0.1:9093"


def test_set_acl_applies_to_brokers_and_to_migrating_controllers(tmp_path: pathlib.Path) -> None:
    guarded = 'zookeeper.set.acl = true\nquorate.zookeeper.digest = "kafka:secret"\n'
    (tmp_path / "broker.toml").write_text(guarded + FILE.read_text())
    (tmp_path / "controller.toml").write_text(
        f'{guarded}zookeeper.connect = "zk:2181"\nzookeeper.metadata.migration.enable = true\n'
        + (CONFIGS / "controller-1.toml").read_text()
    )
    node, of_broker = load_zookeeper_node(tmp_path / "broker.toml", {})
    controller, of_controller = ControllerConfig.load(tmp_path / "controller.toml", {})

    assert (of_broker, of_controller) == ((), ())
    assert node.broker.zookeeper.acl == controller.zookeeper.acl == KafkaAcls(set_acl=True)


def test_connect_string_is_split_into_hosts_and_chroot() -> None:
    assert split_connect("a:2181,b:2181/kafka/one/") == ("a:2181,b:2181", "/kafka/one")
    assert split_connect("a:2181") == ("a:2181", "")
