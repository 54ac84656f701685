"""A JAAS file gives the login entries that `sasl.jaas.config` does not, with Kafka's precedence."""

import pytest

from quorate.cluster.client_settings import client_settings_from
from quorate.controller.config import ControllerConfig
from quorate.network.security.jaas import FILE_KEY, KERBEROS, PLAIN
from quorate.server.config.settings import InvalidSettings, RawSettings

NODE = {
    "process.roles": "controller",
    "node.id": "1",
    "metadata.log.dir": "log",
    "listeners": "C://localhost:9093",
    "controller.listener.names": "C",
    "listener.security.protocol.map": "C:SASL_PLAINTEXT",
    "controller.quorum.bootstrap.servers": "localhost:9093",
}
USERS = f'{PLAIN} required user_bob="hush";'


def entry(principal):
    return (
        f'{KERBEROS} required useKeyTab=true keyTab="${{keys}}/k" serviceName=kafka principal="{principal}";'
    )


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", f"-Xmx1g -Djava.security.auth.login.config={tmp_path}/jaas -Dkeys=/keys")
    return tmp_path / "jaas"


@pytest.mark.parametrize(
    ("section", "keys", "principal"),
    [
        ("other.KafkaServer", {}, "common"),
        ("c.KafkaServer", {}, "own"),
        ("c.KafkaServer", {"sasl.jaas.config": USERS}, "own"),
        (
            "c.KafkaServer",
            {"listener.name.c.gssapi.sasl.jaas.config": entry("inline").replace("${keys}", "")},
            "inline",
        ),
    ],
)
def test_most_specific_entry_applies(file, section, keys, principal):
    file.write_text(f"KafkaServer {{ {entry('common')} }};\n{section}{{\n{entry('own')}\n}};")

    config = ControllerConfig.of(NODE | keys)

    client = config.controller_security.sasl
    assert config.listener_security["C"].sasl.kerberos.principal == client.login.principal == principal
    assert (client.mechanism, client.server_principal) == ("GSSAPI", "kafka/_HOST")


def test_configured_file_wins_and_has_an_entry_for_each_mechanism(file):
    other = file.with_name("other")
    other.write_text(f"KafkaServer {{ {USERS} // and\n{entry('node')} }};")

    config = ControllerConfig.of(NODE | {FILE_KEY: str(other), "sasl.enabled.mechanisms": "PLAIN,GSSAPI"})

    sasl = config.listener_security["C"].sasl
    assert (sasl.plain_users, sasl.kerberos.keytab) == ({"bob": "hush"}, "/keys/k")


def test_command_reads_the_section_of_clients(file):
    file.write_text(f"KafkaServer {{ {entry('node')} }}; KafkaClient {{ {entry('admin')} }};")

    settings = client_settings_from(RawSettings.of({"security.protocol": "SASL_PLAINTEXT"}), list)

    assert settings.security.sasl.login.principal == "admin"


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (None, "cannot be read"),
        (f"Client {{ {USERS} }};", "no section c.KafkaServer or KafkaServer"),
        (f"KafkaServer {{ {USERS} }};", "sasl.enabled.mechanisms"),
        ("KafkaServer { Other required; };", f"one entry that begins with {KERBEROS}"),
        (f"KafkaServer {{ {USERS}", "closing brace"),
        (f"KafkaServer {{ {KERBEROS} required useTicketCache=true; }};", "useKeyTab=true"),
    ],
)
def test_unusable_file_is_reported_without_its_passwords(file, text, why):
    if text is not None:
        file.write_text(text)

    with pytest.raises(InvalidSettings, match=why) as refusal:
        ControllerConfig.of(NODE)

    assert "hush" not in str(refusal.value)


@pytest.mark.parametrize(
    ("keys", "why"), [({}, "needs a mechanism"), ({"sasl.mechanism": "GSSAPI"}, "login module")]
)
def test_command_with_its_own_entry_never_becomes_the_files_user(file, keys, why):
    file.write_text(f"KafkaClient {{ {entry('admin')} }};")
    own = f'{PLAIN} required username="bob" password="hush";'
    raw = RawSettings.of({"security.protocol": "SASL_PLAINTEXT", "sasl.jaas.config": own} | keys)

    with pytest.raises(InvalidSettings, match=why):
        client_settings_from(raw, list)
