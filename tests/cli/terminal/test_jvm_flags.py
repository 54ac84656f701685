"""Controllers and brokers say that they ignore a JVM's security flags."""

import pytest

from quorate.cli.terminal.node_files import load_either
from quorate.server.config.settings import InvalidSettings


def test_an_ignored_flag_is_reported_even_if_the_node_is_refused(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv(
        "KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config=jaas.conf -Djava.security.krb5.conf=k"
    )
    path = tmp_path / "controller.properties"
    path.write_text("process.roles=controller\n")

    with pytest.raises(InvalidSettings):
        load_either(path)

    printed = capsys.readouterr().err
    assert "KAFKA_OPTS: java.security.krb5.conf: it is ignored" in printed
    assert "login.config" not in printed
