"""The image's entry point turns variables and volumes into a valid configuration, or stops the start."""

import os
from pathlib import Path

import pytest

from quorate.cli.container import earlier_data
from quorate.cli.container.kafka_variables import key_of
from quorate.cli.container.launch import CONTROLLER_FILE, MEMBER_FILE, prepare_command
from quorate.cli.entry import main
from quorate.cli.terminal.node_files import load_controller
from quorate.controller.config import ControllerConfig
from quorate.ensemble.config.assumed_id import ASSUMED_IDS, write_assumed_id
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.metadata.explained import ExplainedError
from quorate.metadata.files import RealFiles
from quorate.raft.log.identity import read_meta
from quorate.server.config import files

CLUSTER_ID = "7n8XvgPdowKSvhuEh8JPiA"
KAFKA_META = f"version=1\ncluster.id={CLUSTER_ID}\nnode.id=2\n"
OWN_META = f"{KAFKA_META}quorate.format=1\n"
MEMBER_META = f"{KAFKA_META}quorate.format=zookeeper-1\n"
KAFKA = {
    "KAFKA_NODE_ID": "2",
    "KAFKA_PROCESS_ROLES": "controller",
    "KAFKA_LISTENERS": "CONTROLLER://:9093",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@a:9093,2@b:9093,3@c:9093",
}
DYNAMIC = KAFKA | {
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "",
    "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "a:9093,b:9093",
}
FIRST, SECOND = "1@a:9093:AAECAwQFBgcICQoLDA0ODw", "2@[::2]:9093:EBESExQVFhcYGRobHB0eHw"
OWN_TLS = "KAFKA_LISTENER_NAME_CONTROLLER_SSL"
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
        self._monkeypatch.setattr(earlier_data._CONTAINER, "root", None)
        ASSUMED_IDS.clear()
        return prepare_command(args or self.default_command, self.root)

    def starts(self, variables: dict[str, str], *args: str) -> bool:
        """Runs the command up to the point at which the node would serve."""
        for module in ("controller", "zookeeper.start"):
            self._monkeypatch.setattr(f"quorate.cli.commands.{module}.serve", lambda *_, **__: None)
        self._monkeypatch.setattr("quorate.cli.commands.controller.configure_logs", lambda _: None)
        self._monkeypatch.setattr(
            "quorate.cli.commands.zookeeper.start.configure_process_logs", lambda _: None
        )
        return main(self.command(variables, *args)) == 0

    def load(self, variables: dict[str, str], *args: str) -> ControllerConfig | MemberConfig:
        role, _, path = self.command(variables, *args)
        if role != "zookeeper":
            return load_controller(Path(path))
        config, _ = read_zoo_cfg(Path(path))
        write_assumed_id()
        return config


@pytest.fixture
def container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Container:
    return Container(tmp_path, monkeypatch)


def test_kafka_opts_name_the_jaas_file_and_the_kerberos_configuration(container, capsys) -> None:
    entry = 'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/k" principal="kafka/b";'
    container.mount("jaas", f"KafkaServer {{ {entry} }};")
    variables = {
        "KAFKA_OPTS": f"-Djava.security.auth.login.config={container.root}/jaas -Djava.security.krb5.conf=/krb",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:SASL_PLAINTEXT",
        "KAFKA_SASL_KERBEROS_SERVICE_NAME": "kafka",
    }

    config = container.load(KAFKA | variables)

    assert (config.controller_security.sasl.login.principal, os.environ["KRB5_CONFIG"]) == ("kafka/b", "/krb")
    assert "KAFKA_OPTS" not in capsys.readouterr().err


def test_a_jmx_exporter_only_gets_advice(container, capsys) -> None:
    variables = KAFKA | {
        "KAFKA_OPTS": "-javaagent:/jmx_prometheus_javaagent.jar=7071:/rules.yml",
        "QUORATE_METRICS_LISTENER": "0.0.0.0:9464",
    }
    config = container.load(variables)
    assert (config.metrics_listener.port, config.jmx_rule_file) == (9464, None)
    assert "QUORATE_METRICS_JMX_EXPORTER_CONFIG=/rules.yml" in capsys.readouterr().err

    config = container.load(variables | {"QUORATE_METRICS_JMX_EXPORTER_CONFIG": "/rules.yml"})
    assert config.jmx_rule_file == Path("/rules.yml")
    assert "JMX" not in capsys.readouterr().err


def test_underscores_follow_the_rule_of_kafkas_image() -> None:
    assert key_of("KAFKA_A_B__C___D____E") == "a.b_c-d-.e"


def test_static_voters_become_a_dynamic_quorum_that_requires_no_cluster_id(container, capsys) -> None:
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
    assert config.default_cluster_id == "5L6g3nShT-eMCtK--X86sw"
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


@pytest.mark.parametrize(
    ("value", "expected", "is_cut_by_kafka"),
    [
        ("hush\nmore=hush\n", "hush\nmore=hush", True),
        ("hush\rhush", "hush\rhush", True),
        ("\nhush", "hush", True),
        ("hush\\\\\nhush", "hush\\\nhush", True),
        ("hush\r\n \n", "hush", False),
        ("hush\\\r\n  hush", "hushhush", False),
        ("hush\\nhush", "hush\nhush", False),
    ],
)
def test_a_value_keeps_its_lines_and_gets_a_warning_if_kafka_would_cut_it(
    container, capsys, value, expected, is_cut_by_kafka
) -> None:
    variables = KAFKA | {"KAFKA_SSL_KEY_PASSWORD": value}

    assert files.read(Path(container.command(variables)[2])).texts["ssl.key.password"].value == expected
    container.load(variables)
    output = "".join(capsys.readouterr())
    assert ("KAFKA_SSL_KEY_PASSWORD: its value has a line break" in output) == is_cut_by_kafka
    assert "hush" not in output


@pytest.mark.parametrize("value", ["User:admin;\nUser:former\n", "\nUser:former", "User:a\\\\\n;User:former"])
def test_super_users_after_a_line_break_stop_the_start(container, value) -> None:
    with pytest.raises(ExplainedError, match=r"KAFKA_SUPER_USERS\n.*line break") as raised:
        container.load(KAFKA | {"KAFKA_SUPER_USERS": value})

    assert "former" not in raised.value.text()


@pytest.mark.parametrize("value", ["User:a;User:b\n", "User:a;\\\n  User:b"])
def test_super_users_may_end_with_a_line_break_or_continue_a_line(container, capsys, value) -> None:
    config = container.load(KAFKA | {"KAFKA_SUPER_USERS": value})

    assert set(config.super_users) == {"User:a", "User:b"}
    assert "line break" not in capsys.readouterr().err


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
        (KAFKA, "KAFKA_OPTS", "-Djavax.net.ssl.keyStorePassword=/hunter2"),
        (KAFKA, "KAFKA_CONTROLLER_PASSWORD", "hunter2"),
        (KAFKA, "KAFKA_SSL_KEY_PASSWORD", "hunter2\\u"),
        (KAFKA, "KAFKA_SSL_KEY_CREDENTIALS", "hunter2"),
        (KAFKA, "KAFKA_AUTHORIZER_CLASS", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        (KAFKA, "KAFKA_OPTS", "-Dorg.apache.kafka.disallowed.login.modules=hunter2"),
        (KAFKA, "KAFKA_CONFLUENTIAL_SSL_KEY", "hunter2"),
        (KAFKA, f"{OWN_TLS}_KEY_CREDENTIALS", "hunter2"),
        (KAFKA | {f"{OWN_TLS}_KEYSTORE_LOCATION": ""}, f"{OWN_TLS}_KEYSTORE_FILENAME", "a.jks"),
        (KAFKA | {f"{OWN_TLS}_KEYSTORE_LOCATION": "/a"}, f"{OWN_TLS}_TRUSTSTORE_FILENAME", "b.jks"),
        (KAFKA | {"KAFKA_SSL_TRUSTSTORE_LOCATION": "/a"}, f"{OWN_TLS}_TRUSTSTORE_FILENAME", "b.jks"),
        (KAFKA | {"KAFKA_SSL_KEYSTORE_LOCATION": "/a"}, "KAFKA_CFG_SSL_KEYSTORE_FILENAME", "a.jks"),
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


@pytest.mark.parametrize(
    ("directory", "identity"),
    [
        *((path, KAFKA_META) for path in ("mnt/first", "second", "var/lib/kafka/data", "bitnami/kafka/data")),
        *(
            (path, OWN_META)
            for path in ("var/lib/quorate/controller", "var/lib/quorate/meta", "var/lib/kafka/data", "second")
        ),
        *((path, OWN_META) for path in ("mnt", "mnt/former", "mnt/first/controller")),
    ],
)
def test_earlier_data_stops_only_a_controller_without_a_log(container, capsys, directory, identity) -> None:
    variables = KAFKA | {"KAFKA_LOG_DIRS": f"{container.root}/mnt/first,{container.root}/second"}
    container.mount("mnt/broker/meta.properties", KAFKA_META.replace("node.id=2", "node.id=4"))
    assert container.starts(variables)
    container.mount(f"{directory}/meta.properties", identity)

    assert not container.starts(variables)

    error = capsys.readouterr().err
    assert f"{container.root / directory}\n" in error
    assert ("Apache Kafka node" in error) == (identity == KAFKA_META)
    assert error.index("to keep the cluster") < error.index("To start empty on purpose")
    container.mount("mnt/first/meta.properties", OWN_META)
    assert container.starts(variables)


@pytest.mark.parametrize(("directory", "is_set"), [("mnt/kafka", True), ("tmp/kafka-logs", False)])
def test_the_successor_of_a_kafka_voter_never_bootstraps_or_formats(container, directory, is_set) -> None:
    variables = KAFKA | {"CLUSTER_ID": CLUSTER_ID, "KAFKA_LOG_DIRS": str(container.root / directory) * is_set}
    format_args = ("storage", "format", container.default_command[2], f"--cluster-id={CLUSTER_ID}")
    marked = KAFKA_META + 'quorate.format=retired\nquorate.swap={} 1 "/peer"\n'
    for identity in (KAFKA_META, marked.format("retired take-over"), marked.format("unfinished hand-back")):
        container.mount(f"{directory}/meta.properties", identity)

        config = container.load(variables)

        assert config.metadata_log_dir == container.root / directory / "quorate-2"
        assert [voter.id for voter in config.static_voters] == [1, 2, 3]
        assert (config.bootstrap_voters, config.bootstrap_cluster_id, config.auto_join) == ((), None, False)
        assert not container.starts(variables, *format_args)
        assert not container.starts(variables)
    container.mount(f"{directory}/quorate-2/meta.properties", OWN_META)
    assert container.starts(variables)


@pytest.mark.parametrize(("directory", "is_set"), [("mnt/kafka", True), ("tmp/kafka-logs", False)])
def test_a_successor_whose_log_was_set_aside_can_be_formatted(container, directory, is_set) -> None:
    variables = KAFKA | {"KAFKA_LOG_DIRS": str(container.root / directory) * is_set}
    format_args = ("storage", "format", container.default_command[2], f"--cluster-id={CLUSTER_ID}")
    container.mount(f"{directory}/quorate-2/.lock", "")
    for stage in ("retiring", "retired"):
        mark = f'quorate.format=retired\nquorate.swap={stage} take-over 1 "/peer"\n'
        container.mount(f"{directory}/meta.properties", KAFKA_META + mark)

        assert container.starts(variables, *format_args) == (stage == "retired")
    assert "static.voters=1,2,3" in (container.root / directory / "quorate-2/meta.properties").read_text()
    assert not read_meta(RealFiles(), container.root / directory / "quorate-2").may_create_quorum
    assert container.starts(variables)


@pytest.mark.parametrize("is_overridden", [True, False])
def test_a_replacement_beside_kafkas_data_is_no_successor(container, is_overridden) -> None:
    own = container.root / "var/lib/kafka/data"
    container.mount("tmp/kafka-logs/meta.properties", KAFKA_META)
    container.mount("var/lib/kafka/data/meta.properties", OWN_META)
    paths = {"KAFKA_LOG_DIRS": f"{container.root}/tmp/kafka-logs", "QUORATE_METADATA_LOG_DIR": str(own)}

    config = container.load(KAFKA | (paths if is_overridden else {}))

    assert (config.metadata_log_dir, config.static_voters, config.auto_join) == (own, (), True)


@pytest.mark.parametrize("command", ["set-aside", "restore", "recover"])
def test_before_a_take_over_other_commands_get_kafkas_directory(container, command) -> None:
    directory = container.root / "var/lib/kafka/data"
    container.mount("var/lib/kafka/data/meta.properties", KAFKA_META)

    config = container.load(KAFKA, "storage", command, container.default_command[2])

    assert config.metadata_log_dir == directory


def test_a_directory_with_static_voters_keeps_them(container) -> None:
    container.mount("var/lib/quorate/controller/meta.properties", f"{OWN_META}quorate.static.voters=1,2,3\n")

    config = container.load(KAFKA)

    assert (len(config.static_voters), config.bootstrap_voters) == (3, ())


@pytest.mark.parametrize(
    ("option", "is_allowed"), [("--standalone", False), ("--no-initial-controllers", True)]
)
def test_format_creates_no_quorum_beside_earlier_data(container, option, is_allowed) -> None:
    container.mount("bitnami/kafka/data/meta.properties", KAFKA_META)
    args = ["storage", "format", container.default_command[2], f"--cluster-id={CLUSTER_ID}", option]

    assert container.starts(KAFKA, *args) == is_allowed


@pytest.mark.parametrize("source", ["variables", "file", "option"])
@pytest.mark.parametrize(
    "file",
    [
        "var/lib/zookeeper/data/version-2/snapshot.0",
        "var/lib/zookeeper/log/version-2/log.1",
        "bitnami/zookeeper/data/version-2/snapshot.1a.gz",
        "data/version-2/log.1",
        "var/lib/quorate/zookeeper/meta.properties",
    ],
)
def test_earlier_data_stops_only_a_member_without_a_log(container, capsys, file, source) -> None:
    own = container.root / "mnt/new"
    args = ["zookeeper", "start", f"--directory={own}"] if source == "option" else []
    if source == "file":
        container.mount("conf/zoo.cfg", f"dataDir={own}\nclientPort=2181")
    container.mount("mnt/new/snapshot.ffffffffffffffff")  # left by a start that waited for its peers
    container.mount(file, MEMBER_META)

    assert not container.starts({"ZOO_DATA_DIR": str(own)}, *args)

    assert "so it would start empty" in capsys.readouterr().err
    container.mount("mnt/new/meta.properties", MEMBER_META)
    assert container.starts({"ZOO_DATA_DIR": str(own)}, *args)


@pytest.mark.parametrize("directory", ["srv/volume", "srv/volume/node", "srv/volume/kafka/data"])
@pytest.mark.parametrize(("variables", "identity"), [(KAFKA, OWN_META), (ZOO, MEMBER_META)])
def test_a_log_on_any_volume_is_found_after_its_variable_is_removed(
    container, capsys, monkeypatch, directory, variables, identity
) -> None:
    monkeypatch.setattr(earlier_data, "mount_table", lambda: {"/", str(container.root / "srv/volume")})
    container.mount(f"{directory}/meta.properties", identity.replace("node.id=2", "node.id=3"))
    assert container.starts(variables)
    container.mount(f"{directory}/meta.properties", identity)

    assert not container.starts(variables)

    assert f"{container.root / directory}\n" in capsys.readouterr().err


@pytest.mark.parametrize("directory", ["var/lib/quorate", "var/lib/quorate/data"])
def test_another_charts_claim_stops_the_start_whatever_its_node_id(container, capsys, directory) -> None:
    container.mount(f"{directory}/myid", "3")
    container.mount(f"{directory}/version-2/log.1")

    assert not container.starts(ZOO)

    assert "Apache ZooKeeper server" in capsys.readouterr().err


@pytest.mark.parametrize("leftover", [CLUSTER_ID, "abcdefghijklmnopqrstuv"])
def test_bitnamis_cluster_id_yields_to_a_configured_one(container, leftover) -> None:
    config = container.load(KAFKA | {"QUORATE_CLUSTER_ID": CLUSTER_ID, "KAFKA_KRAFT_CLUSTER_ID": leftover})

    assert (config.cluster_id, config.bootstrap_cluster_id) == (CLUSTER_ID, None)


def test_quotation_marks_around_the_members_are_named_as_the_cause(container) -> None:
    with pytest.raises(ExplainedError, match="quotation marks"):
        container.load(ZOO | {"ZOO_SERVERS": f'"{ZOO["ZOO_SERVERS"]}"'})


def test_an_unreadable_data_path_of_another_image_stops_the_start(container, capsys) -> None:
    (container.root / "bitnami").symlink_to("bitnami")  # unlike a permission, a loop also stops root

    assert not container.starts(KAFKA)

    assert "an unreadable directory" in capsys.readouterr().err


def test_an_unused_volume_of_another_image_gets_a_warning(container, capsys, monkeypatch) -> None:
    volume = container.root / "bitnami"
    monkeypatch.setattr(
        earlier_data, "mount_point", lambda path: volume if volume in path.parents else Path("/")
    )

    assert container.starts(KAFKA)

    assert f"the volume at {volume} is unused" in capsys.readouterr().err


def test_a_node_whose_log_was_set_aside_may_rejoin_beside_earlier_data(container) -> None:
    container.mount("bitnami/kafka/data/meta.properties", KAFKA_META)
    container.mount("var/lib/quorate/controller/.set-aside-1/meta.properties", OWN_META)

    assert container.starts(KAFKA)


@pytest.mark.parametrize(
    ("variables", "may_create"),
    [
        ({"CLUSTER_ID": CLUSTER_ID, "BOOTSTRAP_QUORUM": "true "}, True),
        ({"CLUSTER_ID": CLUSTER_ID, "BOOTSTRAP_QUORUM": '"False"\r'}, False),
        ({"KAFKA_KRAFT_CLUSTER_ID": CLUSTER_ID}, True),
        ({"KAFKA_KRAFT_CLUSTER_ID": CLUSTER_ID, "BOOTSTRAP_QUORUM": "false"}, False),
        ({"KAFKA_CLUSTER_ID": CLUSTER_ID, "BOOTSTRAP_QUORUM": "true"}, True),
        ({"KAFKA_CLUSTER_ID": CLUSTER_ID}, False),
    ],
)
def test_each_cluster_id_variable_follows_bootstrap_quorum(container, capsys, variables, may_create) -> None:
    config = container.load(KAFKA | variables)

    assert config.bootstrap_cluster_id == (CLUSTER_ID if may_create else None)
    assert may_create or config.cluster_id == CLUSTER_ID
    assert ("BOOTSTRAP_QUORUM=true" in capsys.readouterr().err) == (list(variables) == ["KAFKA_CLUSTER_ID"])


def test_a_blank_cluster_id_does_not_turn_bootstrapping_on(container) -> None:
    with pytest.raises(ExplainedError, match="CLUSTER_ID must name the cluster"):
        container.load(KAFKA | {"CLUSTER_ID": " ", "BOOTSTRAP_QUORUM": "false"})


def test_a_placeholder_as_the_cluster_id_gets_a_warning(container, capsys) -> None:
    container.load(KAFKA | {"CLUSTER_ID": "<YOUR_ID>"})

    assert "'<YOUR_ID>' does not have the form of a UUID" in capsys.readouterr().err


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


@pytest.mark.parametrize("is_mounted", [False, True])
def test_only_a_start_that_passes_its_checks_writes_myid(container, capsys, is_mounted) -> None:
    data = container.root / "member"
    variables = ZOO | {"ZOO_DATA_DIR": str(data)}
    info = (
        "storage",
        "info",
        "--check",
        str(container.root / ("conf/zoo.cfg" if is_mounted else MEMBER_FILE)),
    )
    if is_mounted:
        container.mount(
            "conf/zoo.cfg", "\n".join([f"dataDir={data}", "clientPort=2181", *ZOO["ZOO_SERVERS"].split()])
        )

    for args in (info, ("zookeeper", "start")):
        assert not container.starts(
            variables | {"KAFKA_OPTS": "-Dzookeeper.enforce.auth.enabled=true"}, *args
        )
        assert "KAFKA_OPTS: zookeeper.enforce.auth.enabled\n" in "".join(capsys.readouterr())
    assert container.starts(variables, *info)
    assert not data.exists()

    assert container.starts(variables, "zookeeper", "start")
    assert (data / "myid").read_text() == "2\n"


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


@pytest.mark.parametrize(("release", "level"), [("", 33), ("3.9.2", 21)])
def test_a_variable_names_the_release_of_a_new_cluster(container, release, level):
    config = container.load(KAFKA | {"QUORATE_BOOTSTRAP_RELEASE_VERSION": release})
    assert config.first_metadata_version == level


@pytest.mark.parametrize(
    "args",
    [
        "--initial-controllers {},{}",
        "--initial-controllers={},{}",
        "--init {},{}",
        "-I {},{}",
        "-I={},{}",
        "-I{},{}",
        '--initial-controllers "{}, {}"',
        "--initial-controllers='{},{},'",
        "'--initial-controllers {},{}'\r",
        "  --initial-controllers \\\n  {},\n  {}\n",
    ],
)
def test_initial_controllers_become_bootstrap_voters_without_their_directory_ids(container, args) -> None:
    config = container.load(
        DYNAMIC | {"STORAGE_FORMAT_ARGS": args.format(FIRST, SECOND), "CLUSTER_ID": CLUSTER_ID}
    )

    assert list(map(str, config.bootstrap_voters)) == ["1@a:9093", "2@[::2]:9093"]
    assert (config.bootstrap_cluster_id, config.auto_join) == (CLUSTER_ID, True)
    assert list(map(str, config.bootstrap_servers)) == ["a:9093", "b:9093"]
    assert not config.metadata_log_dir.exists()


@pytest.mark.parametrize(
    ("args", "named"),
    [
        ("--standalone", "--standalone"),
        ("-s", "--standalone"),
        ("-N", "--no-initial-controllers"),
        (f"-gI {FIRST}", "--ignore-formatted"),
        (f"-I {FIRST} -r3.9", "--release-version"),
        (f"--feature=group.version=1 -I {FIRST}", "--feature"),
        ("--add-scram 'SCRAM-SHA-256=[name=a,password=b hunter2]'", "--add-scram"),
        ("-SSCRAM-SHA-256=[name=a,password=hunter2]", "--add-scram"),
        ("--token=hunter2", "--token"),
        (f"--i={FIRST}", "--i"),
        ("@hunter2", "no option"),
        ("-I 1@a:9093", "--initial-controllers needs"),
        ("--initial-controllers", "--initial-controllers needs"),
    ],
)
def test_other_format_options_stop_only_the_start_of_an_empty_directory(container, args, named) -> None:
    variables = DYNAMIC | {"STORAGE_FORMAT_ARGS": args}

    with pytest.raises(ExplainedError, match=f"STORAGE_FORMAT_ARGS\n.* {named}\\b") as raised:
        container.load(variables)

    assert "hunter2" not in raised.value.text()
    container.load(variables, "storage", "format", container.default_command[2])
    container.mount("var/lib/quorate/controller/meta.properties", OWN_META)
    container.load(variables)


def test_the_successor_of_a_kafka_voter_ignores_its_format_options(container) -> None:
    container.mount("var/lib/kafka/data/meta.properties", KAFKA_META)

    config = container.load(DYNAMIC | {"STORAGE_FORMAT_ARGS": f"-g -I {FIRST},{SECOND}"})

    assert (config.bootstrap_voters, config.static_voters) == ((), ())


@pytest.mark.parametrize(
    "variables",
    [
        {"KAFKA_CONFLUENT_METADATA_SSL_TRUSTSTORE_PASSWORD": "hunter2"},
        {f"{OWN_TLS}_KEYSTORE_FILENAME": "a.jks", f"{OWN_TLS}_KEYSTORE_LOCATION": "/a.jks"},
        {f"{OWN_TLS}_TRUSTSTORE_CREDENTIALS": "hunter2", f"{OWN_TLS}_TRUSTSTORE_PASSWORD": "hunter2"},
        {f"{OWN_TLS}_KEY_CREDENTIALS": "hunter2", f"{OWN_TLS}_KEY_PASSWORD": "hunter2"},
        {f"{OWN_TLS}_KEY_CREDENTIALS": "hunter2", f"{OWN_TLS}_KEYSTORE_PASSWORD": "hunter2"},
        {"KAFKA_SSL_KEYSTORE_CREDENTIALS": "hunter2", "KAFKA_SSL_KEYSTORE_PASSWORD": "hunter2"},
        {"KAFKA_OPTS": "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=https://hunter2.invalid"},
        {"KAFKA_OPTS": "-Dorg.apache.kafka.sasl.oauthbearer.allowed.files=/hunter2"},
    ],
)
def test_a_security_variable_that_protects_nothing_only_gets_a_warning(container, capsys, variables) -> None:
    container.load(KAFKA | variables)

    warnings = capsys.readouterr().err
    assert next(iter(variables)) in warnings
    assert "hunter2" not in warnings


def test_a_stores_file_name_overrides_its_location_only_if_the_file_exists(container) -> None:
    variables = KAFKA | {"KAFKA_SSL_KEYSTORE_FILENAME": "a.jks", "KAFKA_SSL_KEYSTORE_LOCATION": "/b.jks"}

    def location() -> str:
        return files.read(Path(container.command(variables)[2])).texts["ssl.keystore.location"].value

    assert location() == "/b.jks"
    container.mount("etc/kafka/secrets/a.jks")
    assert location() == "/etc/kafka/secrets/a.jks"


def test_only_kafkas_way_of_configuring_a_container_has_a_default_cluster_id(container) -> None:
    lines = [f'"{key_of(name)}" = "{value}"' for name, value in (KAFKA | {"KAFKA_LOG_DIR": "/data"}).items()]
    container.mount(CONTROLLER_FILE, "\n".join(lines))

    assert container.load(KAFKA).default_cluster_id is None


@pytest.mark.parametrize(
    ("location", "password", "warnings"), [("/etc/kafka/secrets/a", "hunter2", 0), ("/b", "hunter3", 2)]
)
def test_a_file_name_that_replaces_another_value_gets_a_warning(
    container, capsys, location, password, warnings
) -> None:
    container.mount("etc/kafka/secrets/a", "hunter2\n")
    values = {"FILENAME": "a", "CREDENTIALS": "a", "LOCATION": location, "PASSWORD": password}

    container.load(KAFKA | {f"KAFKA_SSL_TRUSTSTORE_{name}": value for name, value in values.items()})

    output = " ".join(capsys.readouterr().err.split())
    assert output.count("which a Kafka controller uses") == warnings
    assert "hunter" not in output
