"""`--command-config` with the files of Kafka's own clients."""

import pathlib

import pytest

from quorate.admin.cli.client_settings import ClientSettings, load_client_settings
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.security.settings import ClientSettings as SecuritySettings
from quorate.metadata.server.config.settings import InvalidSettings

ONE, TWO = Address("one", 9092), Address("two", 9092)
PLAINTEXT = SecuritySettings()


def load(directory: pathlib.Path, content: str, name: str = "client.properties") -> ClientSettings:
    path = directory / name
    path.write_text(content)
    return load_client_settings(path)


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
        ("bootstrap.servers=", "", "The value is empty; give the host:port"),
        ("bootstrap.servers=one", "one", "it has no port"),
        ("bootstrap.servers=one:9092 # ours", "one:9092 # ours", "Write only one:9092"),
        ('bootstrap.servers="one:9092"', '"one:9092"', "Write only one:9092"),
        ("bootstrap.server=one:9092", "one:9092", "Did you mean bootstrap.servers?"),
        ("default.api.timeout.ms=0", "0", "an integer (ms), at least 1 and at most 3600000"),
        ("security.protocol=SSL # safe", "SSL # safe", "Write only SSL"),
        ("sasl.login.class=a.B", "a.B", "Java classes"),
        ("ssl.key.pasword=secret", "[hidden]", "Did you mean ssl.key.password?"),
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
