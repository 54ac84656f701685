"""Lines of nodes' files with which Kafka starts: what they mean here, and which of them are errors."""

import pytest

from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.network.addresses import SecurityProtocol
from quorate.network.security.settings import REFUSED
from quorate.server.config.settings import InvalidSettings, RawSettings

COMMON = "node.id=1 controller.listener.names=C controller.quorum.bootstrap.servers=one:1 log.dirs=/data"
CONTROLLER = f"{COMMON} process.roles=controller listeners=C://one:1"
BROKER = f"{COMMON} process.roles=broker listeners=PLAINTEXT://one:2"
TLS = (
    f"{CONTROLLER} listener.security.protocol.map=C:SSL ssl.keystore.type=PEM ssl.keystore.location=/node.pem"
)
KAFKA = "org.apache.kafka.common.security"


def load(lines):
    values = dict(line.split("=", 1) for line in lines.split())
    kind = BrokerConfig if values["process.roles"] == "broker" else ControllerConfig
    return kind.from_raw(RawSettings.of(values), "machine")


@pytest.mark.parametrize(
    ("base", "line", "warning"),
    [
        (CONTROLLER, "kafka.rest.enable=false", "no such key, so it is ignored"),
        (CONTROLLER, "confluent.license=x", "a prefix that Kafka does not use"),
        (CONTROLLER, "max.request.size=1", "no such key, so it is ignored"),
        (CONTROLLER, "acks=all", "no such key, so it is ignored"),
        (CONTROLLER, "security.protocol=SASL_SSL", "listener.security.protocol.map gives"),
        (CONTROLLER, "sasl.mechanism=PLAIN", "a node has sasl.enabled.mechanisms"),
        (CONTROLLER, "auto.create.topic.enable=false", "Did you mean auto.create.topics.enable?"),
        (CONTROLLER, "ssl.client.auht=required", "Did you mean ssl.client.auth?"),
        (
            CONTROLLER,
            f"principal.builder.class={KAFKA}.authenticator.DefaultKafkaPrincipalBuilder",
            "default",
        ),
        (CONTROLLER, "ssl.engine.factory.class=a.B", "applies to no connection"),
        (TLS, f"ssl.engine.factory.class={KAFKA}.ssl.DefaultSslEngineFactory", "default"),
        (TLS, "sasl.login.class=a.B", "applies to no connection"),
        (TLS, "listener.name.outside.ssl.cipher.suites=X", "no listener of that name"),
        (f"{TLS} ssl.client.auth=none", "ssl.client.auht=required", "no such key, so it is ignored"),
        (BROKER, "zookeeper.connect=one:2181", "belongs to a quorum"),
    ],
)
def test_key_that_kafka_ignores_gets_a_warning_and_changes_nothing(base, line, warning):
    config, warnings = load(f"{base} {line}")

    assert config == load(base)[0]
    assert [(one.key, warning in one.why) for one in warnings] == [(line.partition("=")[0], True)]


@pytest.mark.parametrize(
    ("base", "line", "why"),
    [
        (CONTROLLER, "principal.builder.class=a.B", "Java classes"),
        (CONTROLLER, "listener.name.c.principal.builder.class=a.B", "Java classes"),
        (CONTROLLER, "authorizer.clas.name=a.B", "Did you mean authorizer.class.name?"),
        (CONTROLLER, "KAFKA_AUTHORIZER_CLASS_NAME=a.B", "Did you mean authorizer.class.name?"),
        (CONTROLLER, "listener.security.protocol.maps=C:SSL", "Did you mean listener.security.protocol.map?"),
        (CONTROLLER, "quorate.log.levl=info", "Did you mean quorate.log.level?"),
        (TLS, "ssl.cipher.suites=X", "not Java's name"),
        (TLS, "listener.name.c.ssl.cipher.suites=X", "not Java's name"),
        (TLS, "ssl.cipher.suite=X", "Did you mean ssl.cipher.suites?"),
        (TLS, "ssl.client.auht=required", "Did you mean ssl.client.auth?"),
        (BROKER, "advertised.listeners=OTHER://one:2", "only a listener can be advertised"),
        (BROKER, "advertised.listeners=C://one:1", "only a listener can be advertised"),
        (BROKER, "broker.id=10", "the same as node.id"),
    ],
)
def test_key_that_would_take_something_away_is_an_error(base, line, why):
    with pytest.raises(InvalidSettings) as caught:
        load(f"{base} {line}")

    assert [(one.key, why in one.why) for one in caught.value.problems] == [(line.partition("=")[0], True)]


def test_misspelt_key_is_listed_with_the_problem_that_it_causes():
    with pytest.raises(InvalidSettings) as caught:
        load(CONTROLLER.replace("log.dirs", "log.dirz"))

    assert [one.key for one in caught.value.problems] == ["log.dirz", "metadata.log.dir"]


def test_unsupported_security_keys_are_read_from_the_environment_too():
    assert REFUSED.keys() <= ControllerConfig.known_keys()


@pytest.mark.parametrize(
    ("lines", "advertised"),
    [
        (f"{BROKER} advertised.listeners=PLAINTEXT://:9", "PLAINTEXT://machine:9"),
        (f"{BROKER} advertised.listeners=plaintext://two:9,C://two:1", "PLAINTEXT://two:9"),
        (f"{CONTROLLER} listeners=C://0.0.0.0:1", "C://machine:1"),
        (f"{CONTROLLER} listeners=C://[::]:1", "C://machine:1"),
        (f"{CONTROLLER} advertised.listeners=PLAINTEXT://two:9", "C://one:1"),
        (
            f"{CONTROLLER} controller.listener.names=C,D listeners=C://:1,D://:2 advertised.listeners=C://two:9",
            "C://two:9,D://machine:2",
        ),
    ],
)
def test_advertised_listeners_are_completed_by_kafkas_rules(lines, advertised):
    assert ",".join(map(str, load(lines)[0].advertised_listeners)) == advertised


def test_protocol_map_has_any_letter_case():
    config, _ = load(f"{TLS} listener.security.protocol.map=c:ssl")

    assert config.listener_security["C"].protocol is SecurityProtocol.SSL


@pytest.mark.parametrize("line", ["process.roles=controller,controller", "broker.id=+01"])
def test_equal_values_may_be_written_differently(line):
    config, warnings = load(f"{CONTROLLER} {line}")

    assert (config.node_id, warnings) == (1, ())


@pytest.mark.parametrize("server", ["0.0.0.0:9", "[::]:9", ":9", "C://:9"])
def test_wildcard_bootstrap_server_gets_a_warning(server):
    config, (warning,) = load(f"{CONTROLLER} controller.quorum.bootstrap.servers=[fd00::]:1,{server}")

    assert config.bootstrap_servers[1].host in ("localhost", "::1")
    assert warning.why.startswith(f"{server.removeprefix('C://')} is a wildcard address")


def test_keys_that_a_kafka_controller_ignores_too_share_one_warning():
    harmless = [
        "offsets.topic.num.partitions",
        "sasl.mechanism.inter.broker.protocol",
        "inter.broker.protocol.version",
        "vendor.license",
        "listener.name.data.ssl.client.auth",
    ]
    applied_by_kafka = [
        "socket.request.max.bytes",
        "queued.max.request.bytes",
        "metric.reporters",
        "client.quota.callback.class",
        "listener.name.c.ssl.client.auth",
        "listener.name.c.ssl.client.auht",
        "listener.name.typo.ssl.client.auth",
        "authorizer.class",
        "allow.everyone",
    ]
    keys = [*harmless, *applied_by_kafka, "num.io.threads", "socket.send.buffer.bytes"]
    lines = " ".join(f"{key}=none" for key in keys)

    _, warnings = load(f"{CONTROLLER} listener.security.protocol.map=C:PLAINTEXT,DATA:PLAINTEXT {lines}")

    assert [warning.key for warning in warnings] == ["2 keys", "5 keys", *applied_by_kafka]
    assert warnings[0].why.endswith("threads and buffers: num.io.threads, socket.send.buffer.bytes")
    assert warnings[1].why == f"ignored, as on a Kafka controller: {', '.join(harmless)}"


def test_tls_keys_without_a_tls_listener_share_a_warning_that_says_so():
    _, (warning,) = load(f"{CONTROLLER} ssl.client.auth=required ssl.keystore.location=/a")

    assert warning.why.endswith("no listener of this node uses TLS: ssl.client.auth, ssl.keystore.location")
