"""Warnings about secrets and certificates that will not do what they seem to. None shows a secret."""

import pytest

from quorate.admin.client.zookeeper_settings import load_zookeeper_settings
from quorate.admin.text import value_warnings
from quorate.cli.terminal.command import credentials_from
from quorate.cli.terminal.output import warn
from quorate.network.security.jaas import PLAIN, SCRAM
from quorate.server.config.settings import InvalidSettings
from tests.rigs.pki import authority, issue


def written(directory, *lines):
    file = directory / "client.properties"
    file.write_text("\n".join(lines))
    return file


def login(mechanism, password):
    module = PLAIN if mechanism == "PLAIN" else SCRAM
    return (
        "security.protocol=SASL_PLAINTEXT",
        f"sasl.mechanism={mechanism}",
        f'sasl.jaas.config={module} required username="jo" password="{password}";',
    )


def test_a_placeholder_in_a_command_config_gets_a_warning_unless_it_is_a_secret(tmp_path, capsys):
    file = written(tmp_path, "client.id=${env:HUSH}", "group.id=${ignored}")

    credentials_from(file)

    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith(f"warning: {file}:1: client.id: its ${{…}} is taken as plain text")
    assert "HUSH" not in line


def test_the_error_for_a_hidden_value_mentions_its_placeholder(tmp_path):
    file = written(tmp_path, *login("PLAIN", "")[:2], "sasl.jaas.config=${env:HUSH}")

    with pytest.raises(InvalidSettings, match="that no provider") as caught:
        credentials_from(file)
    assert "HUSH" not in str(caught.value)


def test_a_placeholder_in_zookeeper_settings_gets_a_warning_unless_it_is_a_secret(tmp_path, capsys):
    load_zookeeper_settings(
        "a:1",
        written(
            tmp_path,
            "quorate.zookeeper.sasl.username=${HUSH}",
            "quorate.zookeeper.sasl.password=a",
            "other=${x}",
        ),
        warn=warn,
    )

    (line,) = capsys.readouterr().err.splitlines()
    assert "quorate.zookeeper.sasl.username: its ${…}" in line
    assert "HUSH" not in line


def test_a_placeholder_in_an_option_gets_a_warning():
    (warning,) = value_warnings.for_value("password", "${HUSH}")

    assert "sent as plain text" in warning
    assert "HUSH" not in warning


@pytest.mark.parametrize(("days", "warned"), [((-5, -1), True), ((-1, 5), False)])
def test_an_expired_client_certificate_gets_a_warning(tmp_path, capsys, days, warned):
    (tmp_path / "jo.pem").write_text(issue("jo", authority("ca"), days=days).keystore())
    lines = ("security.protocol=SSL", "ssl.keystore.type=PEM", f"ssl.keystore.location={tmp_path}/jo.pem")

    credentials_from(written(tmp_path, *lines))

    assert ("warning: the certificate CN=jo expired at" in capsys.readouterr().err) == warned
