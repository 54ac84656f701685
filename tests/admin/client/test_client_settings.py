"""`--command-config` with the files of Kafka's own clients."""

import pathlib

import pytest

from quorate.admin.client.zookeeper_settings import check_hosts, load_zookeeper_settings
from quorate.cli.terminal.output import warn
from quorate.cluster.access import ClientSettings
from quorate.cluster.client_settings import load_client_settings
from quorate.metadata.command_errors import WrongUsage
from quorate.network.addresses import Address
from quorate.network.security.settings import ClientSettings as SecuritySettings
from quorate.server.config.settings import InvalidSettings

ONE, TWO = Address("one", 9092), Address("two", 9092)
PLAINTEXT = SecuritySettings()
SASL = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";
"""


def load(directory: pathlib.Path, content: str, name: str = "client.properties") -> ClientSettings:
    path = directory / name
    path.write_text(content)
    return load_client_settings(path, warn)


@pytest.mark.parametrize(
    ("content", "settings"),
    [
        ("", ClientSettings(security=PLAINTEXT)),
        ("bootstrap.servers=one:9092,two:9092", ClientSettings(servers=(ONE, TWO), security=PLAINTEXT)),
        ("bootstrap.servers = one:9092 , two:9092, ", ClientSettings(servers=(ONE, TWO), security=PLAINTEXT)),
        (
            "bootstrap.servers=one:9092,\\\n    two:9092",
            ClientSettings(servers=(ONE, TWO), security=PLAINTEXT),
        ),
        (
            "bootstrap.servers=\nbootstrap.controllers=two:9092",
            ClientSettings(servers=(TWO,), security=PLAINTEXT),
        ),
        ("bootstrap.servers=\nbootstrap.controllers=", ClientSettings(security=PLAINTEXT)),
        ("default.api.timeout.ms=2147483647", ClientSettings(timeout_ms=3_600_000, security=PLAINTEXT)),
        ("bootstrap.controllers: two:9092", ClientSettings(servers=(TWO,), security=PLAINTEXT)),
        (
            "bootstrap.servers=one:9092\nbootstrap.controllers=two:9092",
            ClientSettings(servers=(ONE,), security=PLAINTEXT),
        ),
        (
            "default.api.timeout.ms=5000 \nclient.id=a b",
            ClientSettings(timeout_ms=5000, client_id="a b", security=PLAINTEXT),
        ),
        # of a producer, of a consumer, of a registry of schemas
        (
            "acks=all\ngroup.id=g\nsession.timeout.ms=1\nschema.registry.url=http://x",
            ClientSettings(security=PLAINTEXT),
        ),
    ],
)
def test_command_config_gives_servers_timeout_and_client_id(
    tmp_path: pathlib.Path, content: str, settings: ClientSettings
) -> None:
    assert load(tmp_path, content) == settings
    assert load(tmp_path, content, "client.conf") == settings


@pytest.mark.parametrize(
    ("line", "shown", "why"),
    [
        ("bootstrap.servers=one", "one", "it has no port"),
        ("bootstrap.servers=one:9092 # ours", "one:9092 # ours", "Write only one:9092"),
        ('bootstrap.servers="one:9092"', '"one:9092"', "Write only one:9092"),
        ("security.protocl=SSL", "[hidden]", "Did you mean security.protocol?"),
        ("default.api.timeout.ms=0", "0", "an integer (ms), at least 1"),
        ("security.protocol=SSL # safe", "SSL # safe", "Write only SSL"),
        ("sasl.login.class=a.B\n" + SASL, "a.B", "Java classes"),
        ("ssl.cipher.suites=X\nsecurity.protocol=SSL", "X", "not Java's name"),
        ("ssl.key.pasword=secret\nsecurity.protocol=SSL", "[hidden]", "Did you mean ssl.key.password?"),
        (
            "ssl.ca.location=ca.pem\nsecurity.protocol=SSL",
            "[hidden]",
            "Did you mean ssl.truststore.location?",
        ),
    ],
)
def test_invalid_command_config_is_reported_with_its_line(
    tmp_path: pathlib.Path, line: str, shown: str, why: str
) -> None:
    with pytest.raises(InvalidSettings) as caught:
        load(tmp_path, f"# ours\n{line}\n")

    (problem,) = caught.value.problems
    assert (problem.origin, problem.value) == (f"{tmp_path}/client.properties:2", shown)
    assert why in problem.why


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("security.protocol=sasl_plaintext", None),
        ("ssl.cipher.suites=", None),
        ("sasl.login.class= ", None),
        ("acks=all", None),
        ("topic=s3cret", "topic: a client has no such key"),
        ("schema.registry.url=s3cret", "a prefix that Kafka does not use"),
        ("bootstrap.server=one:1", "Did you mean bootstrap.servers?"),
        ("sasl.password=s3cret", "sasl.password: a client has no such key"),
        ("ssl.ca.location=ca.pem", "ssl.ca.location: a client has no such key"),
        ("ssl.cipher.suites=X", "it has no effect"),
        ("principal.builder.class=a.B", "applies to no connection"),
        ("sasl.login.class=org.apache.kafka.common.security.authenticator.DefaultLogin", "Kafka's default"),
    ],
)
def test_command_config_ignores_what_kafka_ignores(tmp_path, capsys, line, warning):
    assert load(tmp_path, SASL + line) == load(tmp_path, SASL)

    said = capsys.readouterr().err
    assert said == "" if warning is None else warning in said
    assert "s3cret" not in said


@pytest.mark.parametrize(
    ("line", "is_error"),
    [
        ("zookeeper.sync.time.ms=2000", False),
        ("zookeeper.sesion.timeout.ms=1", False),
        ("zookeeper.ssl.protocol=TLSv1.2", False),
        ("zookeeper.ssl.client.enabled=true", True),
        ("zookeeper.ssl.crl.enable=true", True),
        ("quorate.zookeeper.digets=a:b", True),
    ],
)
def test_unknown_zookeeper_key_is_an_error_only_if_it_asks_for_security(tmp_path, capsys, line, is_error):
    path, key = tmp_path / "server.properties", line.partition("=")[0]
    path.write_text(f"zookeeper.ssl.ocsp.enable=false\n{line}")

    if is_error:
        with pytest.raises(InvalidSettings) as caught:
            load_zookeeper_settings("one:1", path, warn=warn)
        assert [one.key for one in caught.value.problems] == [key]
    else:
        assert load_zookeeper_settings("one:1", path, warn=warn).hosts == "one:1"
        assert key in capsys.readouterr().err


@pytest.mark.parametrize("hosts", ["[10.0.0.1]:2181", "::1:2181", "ZK://one:2181", "one:2181,:2181"])
def test_zookeeper_option_rejects_forms_that_only_bootstrap_servers_have(hosts):
    with pytest.raises(WrongUsage, match="Invalid --zookeeper"):
        check_hosts(hosts)
