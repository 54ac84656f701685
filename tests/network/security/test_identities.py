"""Where Kafka selects another identity, a working file keeps its own with a warning, and a saved file gets Kafka's."""

import pathlib

import pytest

from quorate.admin.client import profiles
from quorate.admin.mixed_quorum.file_check import load_file
from quorate.admin.mixed_quorum.kafka_files import ControllerLocation, read_kafka_file, write_from
from quorate.admin.text.config_text import properties_text
from quorate.cluster.client_settings import client_settings_from
from quorate.controller.config import ControllerConfig
from quorate.network.security.certificates import parse_certificates
from quorate.network.security.jaas import KERBEROS, PLAIN, SCRAM
from quorate.network.security.oauth_settings import OAUTH_MODULE, TOKEN_URL
from quorate.network.security.settings import KEY_ALIAS
from quorate.network.security.tls import TlsConfigError, read_stores
from quorate.server.config.settings import InvalidSettings, RawSettings
from quorate.zookeeper_mode.node import zookeeper_node
from tests.rigs.identities import keystore, node_keys, plain_entry
from tests.rigs.pki import issue

JAAS = "sasl.jaas.config"
NODE = node_keys("SASL_PLAINTEXT") | {
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
}
CLIENT = {
    "bootstrap.servers": "127.0.0.1:1",
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
}
GSSAPI = CLIENT | {"sasl.mechanism": "GSSAPI", "sasl.kerberos.service.name": "kafka"}
OAUTH = CLIENT | {"sasl.mechanism": "OAUTHBEARER", JAAS: f"{OAUTH_MODULE} required;", TOKEN_URL: "file:token"}
SOURCE, WRITTEN = pathlib.Path("kafka.properties"), pathlib.Path("written.properties")


@pytest.fixture(autouse=True)
def shell(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv(
        "KAFKA_OPTS", "-Djava.security.auth.login.config=jaas -Dwho=ann -Dsun.security.krb5.principal=flag"
    )
    jaas_file(plain_entry("current"))


def jaas_file(entry):
    pathlib.Path("jaas").write_text(f"KafkaServer {{ {entry} }}; KafkaClient {{ {entry} }};")


def converted(keys):
    SOURCE.write_text(properties_text(keys))
    return write_from(read_kafka_file(SOURCE), WRITTEN, ControllerLocation(directory=pathlib.Path("new")))


def differences(path):
    return [finding.why for finding in load_file(path).certificate_findings if finding.code == "identity"]


def saved(keys, warn=list):
    profiles.create("saved", RawSettings.of(keys), warn, replace=True)
    return profiles.read("saved")


@pytest.mark.parametrize("prefix", ["", "listener.name.c."])
def test_key_that_kafka_ignores_is_used_with_a_warning_but_not_saved(prefix, monkeypatch):
    converted(NODE | {prefix + JAAS: plain_entry("retired")})

    (why,) = differences(SOURCE)
    assert ("retired" in why, "current" in why, "hush" in why) == (True, True, False)
    assert load_file(SOURCE).config.controller_security.sasl.login.username == "retired"
    monkeypatch.delenv("KAFKA_OPTS")
    assert load_file(WRITTEN).config.controller_security.sasl.login.username == "current"


def test_node_that_cannot_start_with_such_a_key_follows_kafka_on_both_sides():
    config = ControllerConfig.of(NODE | {JAAS: f"{PLAIN} required username=tool password=hush;"})
    assert config.controller_security.sasl.login.username == "current"


@pytest.mark.parametrize(
    ("keys", "entry", "warning"),
    [
        (CLIENT, f"{plain_entry('ann')} {SCRAM} required username=bob;", "beside that of bob"),
        (CLIENT | {f"plain.{JAAS}": plain_entry("bob")}, plain_entry("ann"), "use the entry of ann"),
        (GSSAPI, f"{KERBEROS} required useTicketCache=true ticketcache=a;", "option ticketcache"),
        (GSSAPI, f"{KERBEROS} required useTicketCache=true serviceName=other;", "serviceName=other"),
        (GSSAPI, f"{KERBEROS} required useTicketCache=true;", "Kafka would use flag"),
    ],
)
def test_client_is_warned_of_a_difference(keys, entry, warning):
    jaas_file(entry)
    warnings = []
    client_settings_from(RawSettings.of(keys), warnings.extend)
    assert warning in str(warnings)


@pytest.mark.parametrize(("kind", "released"), [("JKS", "reader"), ("PKCS12", "admin")])
def test_several_keys_are_named_and_a_setting_picks_one(kind, released):
    pathlib.Path("keys").write_bytes(keystore(kind, {name: issue(name) for name in ("admin", "reader")}))
    store = {"ssl.keystore.location": "keys", "ssl.keystore.password": "sesame"}
    client = CLIENT | store | {"security.protocol": "SSL"}
    converted(node_keys("SSL") | store)

    def presented(side):
        return parse_certificates(read_stores(side.tls).keystore.pem)[0].subject.removeprefix("CN=")

    assert f"Quorate presents '{released}'. Kafka would present 'reader'" in differences(SOURCE)[0]
    assert presented(load_file(SOURCE).config.controller_security) == released
    assert (presented(load_file(WRITTEN).config.controller_security), differences(WRITTEN)) == ("reader", [])
    assert presented(saved(client).client_settings(list).security) == "reader"
    assert presented(saved(client | {KEY_ALIAS: "Admin"}).client_settings(list).security) == "admin"
    with pytest.raises(TlsConfigError, match="no key with the alias"):
        saved(client | {KEY_ALIAS: "absent"})


def test_written_file_drops_leftovers_and_keeps_protections_and_placeholders(monkeypatch):
    monkeypatch.setenv("SECRET", "hush")
    leftovers = {
        "zookeeper.connect": "127.0.0.1:1",
        "zookeeper.set.acl": "true",
        "ssl.key.password": "${vault:a:b}",
        "config.providers.vault.class": "org.example.Vault",
        "hush": "",
    }
    keys = (
        leftovers
        | node_keys("PLAINTEXT")
        | {
            "principal.builder.class": "org.example.Builder",
            "config.providers": "vault,env",
            "config.providers.env.class": "EnvVarConfigProvider",
            "delegation.token.secret.key": "${env:SECRET}",
        }
    )
    del keys["listener.security.protocol.map"]

    written = converted(keys)

    assert sorted(written.lines.values()) == [1, 2, 3, 4, 5]
    assert ["principal.builder.class" in problem for problem in written.problems] == [True]
    assert "hush" not in f"{written} {WRITTEN.read_text()}"


def test_profile_records_the_jaas_file_and_leaves_out_other_lines(monkeypatch):
    warnings = []
    profile = saved(CLIENT | {"hush": "orders"}, warnings.extend)
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.auth.login.config=other")

    assert profile.client_settings(warnings.extend).security.sasl.login.username == "current"
    assert ["this line is left out" in warning for warning in warnings] == [True]


def test_profile_gets_absolute_paths_from_any_notation(tmp_path, monkeypatch):
    (folder := tmp_path / 'a "b" %41').mkdir()
    monkeypatch.chdir(folder)
    jaas_file(f'{KERBEROS} required useTicketCache=true ticketCache="${{who}}";')
    entries = [
        {JAAS: f"{KERBEROS} required useTicketCache=true ticketCache = {path};"}
        for path in ("ann", "'FILE:ann'")
    ]
    for keys in ({}, *entries):
        options = saved(GSSAPI | keys).client_settings(list).security.sasl.login.options
        assert options["ticketCache"].removeprefix("FILE:") == f"{folder}/ann"
    assert saved(OAUTH).raw.texts[TOKEN_URL].value == (folder / "token").as_uri().replace("//", "")


def test_profile_rejects_a_ticket_cache_that_is_not_enabled():
    with pytest.raises(InvalidSettings, match="useTicketCache=true"):
        saved(GSSAPI | {JAAS: f"{KERBEROS} required ticketCache=a;"})


@pytest.mark.parametrize("warning", ["Kafka would have no credentials", "KRB5CCNAME", "KRB5_CONFIG"])
def test_profile_for_the_tickets_of_kinit_is_saved_with_warnings(warning, monkeypatch):
    monkeypatch.setenv("KRB5CCNAME", "cache")
    monkeypatch.setenv("KRB5_CONFIG", "krb5.conf")
    warnings = []
    saved(GSSAPI | {JAAS: f"{KERBEROS} required;"}, warnings.extend)
    assert warning in str(warnings)


@pytest.mark.parametrize(("keys", "warning"), [(CLIENT, "KAFKA_OPTS"), (OAUTH, "working directory")])
def test_released_profile_that_depends_on_the_shell_gets_a_warning(keys, warning):
    pathlib.Path("token").touch()
    saved(CLIENT).path.write_text(properties_text(keys))
    warnings = []
    profiles.read("saved").client_settings(warnings.extend)
    assert warning in str(warnings)


@pytest.mark.parametrize("keytab", ["", "keyTab=removed", "keyTab=jaas"])
def test_leftover_key_without_its_keytab_gives_way_to_the_jaas_file(keytab):
    jaas_file(f"{KERBEROS} required useKeyTab=true keyTab=a serviceName=kafka principal=current;")
    leftover = f"{KERBEROS} required useKeyTab=true {keytab} serviceName=kafka principal=retired;"
    config = ControllerConfig.of(node_keys("SASL_PLAINTEXT") | {JAAS: leftover})
    assert config.controller_security.sasl.login.principal == "current"


def test_user_from_a_system_property_is_not_taken_for_a_second_user():
    jaas_file(f'{PLAIN} required username="${{who}}" password=hush;')
    warnings = []
    client_settings_from(RawSettings.of(CLIENT), warnings.extend)
    assert warnings == []


def test_written_file_reports_a_difference_that_remains():
    jaas_file(f"{plain_entry('ann')} {SCRAM} required username=bob;")
    assert "beside that of bob" in str(converted(NODE).warnings)


def test_path_becomes_absolute_although_its_placeholder_has_no_value_here(tmp_path):
    provider = {"config.providers": "env", "config.providers.env.class": "EnvVarConfigProvider"}
    converted(node_keys("SSL") | provider | {"ssl.keystore.location": "keys/${env:NOT_SET}"})
    assert f"{tmp_path}/keys/${{env:NOT_SET}}" in WRITTEN.read_text()


def test_mechanism_with_a_listeners_prefix_gets_a_warning_and_is_not_saved():
    key = "sasl.mechanism.controller.protocol"
    written = converted(NODE | {key: "GSSAPI", f"listener.name.c.{key}": "PLAIN"})
    assert "with PLAIN, but Kafka would ignore this key and use GSSAPI" in differences(SOURCE)[0]
    assert f"listener.name.c.{key}" in written.dropped


def test_pem_keystore_with_several_keys_gets_a_warning():
    pathlib.Path("keys").write_text(issue("admin").keystore() + issue("reader").keystore())
    converted(node_keys("SSL") | {"ssl.keystore.location": "keys", "ssl.keystore.type": "PEM"})
    assert "several keys. Quorate presents the first" in differences(SOURCE)[0]


def test_broker_in_zookeeper_mode_connects_with_the_entry_of_its_listener():
    jaas_file(f"{plain_entry('current')} {SCRAM} required username=bob;")
    keys = {
        "broker.id": "1",
        "log.dirs": "log",
        "zookeeper.connect": "127.0.0.1:1",
        "listeners": "SASL_PLAINTEXT://127.0.0.1:9092",
        "inter.broker.listener.name": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        JAAS: f"{PLAIN} required username=tool password=hush;",
    }
    node, warnings = zookeeper_node(RawSettings.of(keys))
    assert node.broker.between_brokers.sasl.login.username == "current"
    assert "Kafka would send either user" in str(warnings)
