"""The image's entry point turns variables and volumes into a valid configuration, or stops the start."""

import os
from pathlib import Path

import pytest

from quorate.admin.cli.node_files import load_controller
from quorate.admin.container.kafka_variables import key_of
from quorate.admin.container.launch import CONTROLLER_FILE, MEMBER_FILE, prepare_command
from quorate.controller.config import ControllerConfig
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.metadata.explained import ExplainedError
from quorate.metadata.server.config import files

CLUSTER_ID = "7n8XvgPdowKSvhuEh8JPiA"
KAFKA = {
    "KAFKA_NODE_ID": "2",
    "KAFKA_PROCESS_ROLES": "controller",
    "KAFKA_LISTENERS": "CONTROLLER://:9093",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@a:9093,2@b:9093,3@c:9093",
}
ZOO = {"ZOO_MY_ID": "2", "ZOO_SERVERS": "server.1=a:2888:3888 server.2=b:2888:3888\nserver.3=c:2888:3888"}


class Container:
    """A root directory and an environment for the entry point."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root = root
        self.default_command = ["controller", "start", str(root / CONTROLLER_FILE)]
        self._monkeypatch = monkeypatch

    def mount(self, path: str, content: str = "") -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(content)

    def command(self, variables: dict[str, str], *args: str) -> list[str]:
        self._monkeypatch.setattr(os, "environ", dict(variables))
        self._monkeypatch.setattr(files, "_SUBSTITUTES", {})
        return prepare_command(args or self.default_command, self.root)

    def load(self, variables: dict[str, str], *args: str) -> ControllerConfig | MemberConfig:
        role, _, path = self.command(variables, *args)
        return load_controller(Path(path)) if role == "controller" else read_zoo_cfg(Path(path))[0]


@pytest.fixture
def container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Container:
    return Container(tmp_path, monkeypatch)


def test_underscores_follow_the_rule_of_kafkas_image() -> None:
    assert key_of("KAFKA_A_B__C___D____E") == "a.b_c-d-.e"


def test_static_voters_become_a_dynamic_quorum_without_a_default_cluster_id(container, capsys) -> None:
    unrelated = {
        "KAFKA_HEAP_OPTS": "-Xmx1g",
        "KAFKA_PORT": "tcp://10.0.0.1:9092",
        "KAFKA_SERVICE_PORT_TLS": "9",
    }

    config = container.load(KAFKA | unrelated | {"KAFKA_ADVERTISED_LISTENERS": "", "CLUSTER_ID": ""})

    assert [voter.id for voter in config.bootstrap_voters] == [1, 2, 3]
    assert list(map(str, config.bootstrap_servers)) == ["a:9093", "b:9093", "c:9093"]
    assert config.advertised_listeners[0].host == "b"
    assert config.auto_join
    assert (config.cluster_id, config.bootstrap_cluster_id) == (None, None)
    assert config.metadata_log_dir == container.root / "var/lib/quorate/controller"
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    "node_id", [{}, {"KAFKA_NODE_ID": "02"}, {"KAFKA_NODE_ID": "1", "QUORATE_NODE_ID": "2"}]
)
def test_a_controller_with_bootstrapping_off_only_joins_its_cluster(container, node_id) -> None:
    variables = KAFKA | node_id | {"CLUSTER_ID": CLUSTER_ID}
    assert container.load(variables).bootstrap_cluster_id == CLUSTER_ID

    config = container.load(variables | {"BOOTSTRAP_QUORUM": "false"})

    assert (len(config.bootstrap_voters), config.advertised_listeners[0].host) == (3, "b")
    assert (config.cluster_id, config.bootstrap_cluster_id) == (CLUSTER_ID, None)


def test_variables_override_server_properties_and_name_secret_files(container) -> None:
    container.mount("mnt/shared/config/server.properties", "node.id=7\nnum.partitions=5")
    container.mount("etc/kafka/secrets/password", "a\\b #c\n")
    variables = {
        "KAFKA_SSL_KEYSTORE_FILENAME": "node.jks",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": "password",
        "KAFKA_SUPER_USERS": "User:a\\\\,b;\\\n  User:c",
        "KAFKA_LOG4J_ROOT_LOGLEVEL": "WARN",
    }
    expected = {
        "node.id": "2",
        "num.partitions": "5",
        "ssl.keystore.location": "/etc/kafka/secrets/node.jks",
        "ssl.keystore.password": "a\\b #c",
        "super.users": "User:a\\,b;User:c",
        "quorate.log.level": "warning",
    }

    texts = files.read(Path(container.command(KAFKA | variables)[2])).texts

    assert {key: texts[key].value for key in expected} == expected


@pytest.mark.parametrize(
    ("base", "name", "value"),
    [
        (KAFKA, "KAFKA_PROCESS_ROLES", "broker,controller"),
        (KAFKA, "KAFKA_PROCESS_ROLES", "broker"),
        (KAFKA, "KAFKA_NODE_ID", "two"),
        (KAFKA, "KAFKA_PRINCIPAL_BUILDER_CLASS", "org.example.Builder"),
        (KAFKA, "KAFKA_OPTS", "-Djava.security.auth.login.config=/hunter2"),
        (KAFKA, "KAFKA_CONTROLLER_PASSWORD", "hunter2"),
        (KAFKA, "KAFKA_SSL_KEY_PASSWORD", "hunter2\\u"),
        (KAFKA, "KAFKA_SSL_KEY_CREDENTIALS", "hunter2"),
        (KAFKA, "KAFKA_AUTHORIZER_CLASS", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        (KAFKA, "KAFKA_CFG_LOG_DIRS", "/elsewhere"),
        (KAFKA, "KAFKA_CONTROLLER_QUORUM_VOTERS", "a:9093"),
        (KAFKA, "BOOTSTRAP_QUORUM", "no"),
        (KAFKA, "BOOTSTRAP_QUORUM", "false"),
        (ZOO, "ZOO_MY_ID", ""),
        (ZOO, "ZOO_MY_ID", "4"),
        (ZOO, "ZOO_TICK_TIME", "soon"),
        (ZOO, "ZOO_SERVERS", "a:2888:3888,b:2888:3888"),
        (ZOO, "ZOO_CFG_EXTRA", "server.2=d:2888:3888"),
        (ZOO, "ZOO_CFG_EXTRA", "hunter2"),
        (ZOO, "ZOO_SERVERS", "server1=a:2888:3888 server2=b:2888:3888"),
        ({"ZOO_MY_ID": "2"}, "ZOO_SERVER", ZOO["ZOO_SERVERS"]),
        (ZOO, "ZOO_ENABLE_AUTH", "yes"),
        (ZOO, "ZOO_SERVER_PASSWORDS", "hunter2"),
        (ZOO, "JVMFLAGS", "-Dzookeeper.authProvider.1=org.example.Provider"),
        ({}, "ZOOKEEPER_SERVERS", "a:2888:3888;b:2888:3888"),
    ],
)
def test_an_unusable_variable_stops_the_start_by_name_and_without_secrets(
    container, base, name, value
) -> None:
    with pytest.raises(ExplainedError, match=name) as raised:
        container.load(base | {name: value})

    assert "hunter2" not in raised.value.text()


@pytest.mark.parametrize("directory", ["first", "second", "var/lib/kafka/data"])
def test_kafka_data_in_any_directory_stops_the_start(container, directory) -> None:
    variables = KAFKA | {"KAFKA_LOG_DIRS": f"{container.root}/first,{container.root}/second"}
    assert container.load(variables).metadata_log_dir == container.root / "first"
    container.mount(f"{directory}/meta.properties", f"version=1\ncluster.id={CLUSTER_ID}\nnode.id=2\n")

    with pytest.raises(ExplainedError, match="data of an Apache Kafka node"):
        container.load(variables)


@pytest.mark.parametrize(("role", "file"), [("controller", CONTROLLER_FILE), ("zookeeper", MEMBER_FILE)])
def test_a_mounted_configuration_ignores_the_variables(container, role, file) -> None:
    container.mount(file, "key = 1")
    args = [role, "start", str(container.root / file)]

    assert container.command(KAFKA | ZOO | {"ZOO_ENABLE_AUTH": "yes"}, *args) == args
    assert list(files.read(container.root / file).texts) == ["key"]


@pytest.mark.parametrize(
    ("variables", "message"), [({}, "no configuration"), (KAFKA | ZOO, "settings of both")]
)
def test_the_default_command_does_not_guess_the_role(container, variables, message) -> None:
    with pytest.raises(ExplainedError, match=message):
        container.command(variables)


def test_a_member_gets_its_peers_and_keeps_the_id_of_its_volume(container) -> None:
    config = container.load(ZOO | {"ZOO_TICK_TIME": "500", "ZOO_CFG_EXTRA": "maxCnxns=7 tickTime=600"})

    assert (config.member_id, config.settings.voters, config.client_address.port) == (2, {1, 2, 3}, 2181)
    assert (config.tick_ms, config.max_connections) == (600, 7)
    assert read_zoo_cfg(container.root / MEMBER_FILE)[1] == []
    assert container.load(ZOO | {"ZOO_MY_ID": ""}).member_id == 2
    with pytest.raises(ExplainedError, match="myid says '2'"):
        container.load(ZOO | {"ZOO_MY_ID": "3"})


def test_a_secure_client_port_does_not_get_a_plaintext_one_beside_it(container) -> None:
    path = container.root / MEMBER_FILE

    container.command(ZOO | {"ZOO_CFG_EXTRA": "secureClientPort=2281"}, "zookeeper", "import", str(path))

    assert "clientPort" not in files.read(path).texts


def test_a_member_uses_the_volumes_and_the_file_of_the_official_image(container) -> None:
    container.mount("data/myid", "2")
    container.mount("datalog/lost+found")
    config = container.load(ZOO)
    assert (config.data_dir, config.directory) == (container.root / "data", container.root / "datalog")

    container.mount("conf/zoo.cfg", f"dataDir={container.root}/other\nclientPort=2199")
    config = container.load({"ZOO_MY_ID": "5"})
    assert (config.member_id, config.client_address.port) == (5, 2199)


def test_a_later_mount_does_not_move_a_member_away_from_its_data(container) -> None:
    directory = container.load(ZOO).directory
    container.mount("data/notes")

    assert container.load(ZOO).directory == directory


@pytest.mark.parametrize("options", [["--log-format=json"], ["--log-format", "json", "-D", "tickTime=500"]])
def test_a_member_reads_the_variables_when_its_command_has_options(container, options) -> None:
    args = ["zookeeper", "start", *options]

    assert container.command(ZOO, *args) == [*args, str(container.root / MEMBER_FILE)]
    assert container.command(ZOO, *args, "own.cfg") == [*args, "own.cfg"]


def test_a_server_with_a_directory_stays_on_loopback_and_rejects_peers(container, capsys) -> None:
    args = ["zookeeper", "start", "--directory", "tree"]

    assert container.load({}, *args[:2]).client_address.host == ""
    assert container.command({}, *args) == args
    assert "add --listen 0.0.0.0:2181" in capsys.readouterr().err
    assert container.command({}, *args, "--listen", "a:1") == [*args, "--listen", "a:1"]
    with pytest.raises(ExplainedError, match="ZOO_SERVERS"):
        container.command(ZOO, *args)
