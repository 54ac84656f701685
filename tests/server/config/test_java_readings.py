"""A credential that Java reads differently keeps its value, and gets a warning from each reader."""

import pytest

from quorate.admin.client.zookeeper_trees import encoder_secrets
from quorate.cli.container.variables import property_text
from quorate.cluster.client_settings import load_client_settings
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.network.security.jaas import PLAIN
from quorate.server.config import files, providers

PROVIDERS = """config.providers=file,dir
config.providers.file.class=FileConfigProvider
config.providers.dir.class=DirectoryConfigProvider
"""


@pytest.fixture
def write(tmp_path, monkeypatch):
    def write_file(content, name="node.properties"):
        (tmp_path / name).write_bytes(content.encode())
        return tmp_path / name

    monkeypatch.chdir(tmp_path)
    return write_file


@pytest.mark.parametrize(
    ("key", "written", "value", "cause"),
    [
        ("listener.name.a.plain.sasl.jaas.config", "grün", "grün", "Latin-1"),
        ("delegation.token.secret.key", "grün", "grün", "Latin-1"),
        ("super.users", "User:grün", "User:grün", "Latin-1"),
        ("ssl.key.password", "ü${file:secrets:key}", "ügrün", "Latin-1"),
        ("ssl.key.password", r"gr\u00fcn", "grün", None),
        ("ssl.key.password", "${file:secrets:key}", "grün", None),
        ("ssl.key.password", "${dir:.:line}", "grün", None),
        ("sasl.jaas.config", "a='${dir:.:line}';", "a='grün';", "line break"),
        ("quorate.zookeeper.sasl.password", "grün", "grün", None),
        ("log.dirs", "grün", "grün", None),
    ],
)
def test_only_a_credential_that_java_reads_differently_gets_a_warning(write, key, written, value, cause):
    write("key=grün", "secrets")
    write("grün\n", "line")

    raw = providers.resolved(files.read(write(f"{PROVIDERS}{key}={written}")), {})

    assert raw.texts[key].value == value
    assert [cause in warning.why for warning in raw.warnings] == [True] * bool(cause)
    assert "grün" not in str(raw.warnings)


def test_a_client_warns_once(write):
    entry, warnings = f'{PLAIN} required username="a" password="grün";', []
    path = write(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={entry}")

    load_client_settings(path, warnings.extend)

    assert ["Latin-1" in warning for warning in warnings] == [True]


def test_a_container_variable_is_compared_like_a_line():
    text = property_text("KAFKA_SSL_KEY_PASSWORD", "grün")

    assert (text.value, text.in_java) == ("grün", "grÃ¼n")


def test_an_ensemble_member_warns(write, tmp_path):
    _, warnings = read_zoo_cfg(
        write(f"dataDir={tmp_path}\nclientPort=0\nssl.keyStore.password=grün", "zoo.cfg")
    )

    assert "Latin-1" in str(warnings)


def test_both_readings_of_an_encoder_secret_are_tried(write):
    path = write("password.encoder.secret=à")

    assert encoder_secrets(path, list) == ("à", "Ã\xa0")
    assert encoder_secrets(path, list, as_kafka=True) == ("Ã\xa0", "à")
