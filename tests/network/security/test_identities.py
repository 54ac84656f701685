"""Where Kafka would select another identity, a file is refused, and a saved file gets Kafka's choice."""

import pathlib
import re

import pytest
from structlog.testing import capture_logs

from quorate.admin.client import profiles
from quorate.admin.text.config_text import properties_text
from quorate.cluster.client_settings import client_settings_from
from quorate.cluster.zookeeper_settings import zookeeper_settings
from quorate.controller.config import ControllerConfig
from quorate.metadata.clock import wall_ms
from quorate.network.security.certificates import parse_certificates
from quorate.network.security.jaas import KERBEROS, PLAIN, SCRAM
from quorate.network.security.oauth_settings import OAUTH_MODULE, TOKEN_URL
from quorate.network.security.settings import KEY_ALIAS, StoreSource, TlsSettings
from quorate.network.security.tls import TlsConfigError, read_stores
from quorate.procedures.mixed_quorum.file_check import load_file
from quorate.procedures.mixed_quorum.kafka_files import ControllerLocation, read_kafka_file, write_from
from quorate.server.config.jaas_file import FLAG_VARIABLES
from quorate.server.config.settings import InvalidSettings, RawSettings
from quorate.server.node_certificates import NodeCertificates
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
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas -Dwho=ann")
    jaas_file(plain_entry("current"))


def jaas_file(entry):
    pathlib.Path("jaas").write_text(f"KafkaServer {{ {entry} }}; KafkaClient {{ {entry} }};")


def converted(keys):
    SOURCE.write_text(properties_text(keys))
    return write_from(read_kafka_file(SOURCE), WRITTEN, ControllerLocation(directory=pathlib.Path("new")))


def refusals(path):
    return " ".join(f"{finding.what} {finding.why}" for finding in getattr(load_file(path), "findings", ()))


def saved(keys, warn=list):
    profiles.create("saved", RawSettings.of(keys), {}, warn, replace=True)
    return profiles.read("saved")


@pytest.mark.parametrize("prefix", ["", "listener.name.c."])
def test_key_that_kafka_ignores_is_refused_beside_a_jaas_file_and_is_not_saved(prefix, monkeypatch):
    converted(NODE | {prefix + JAAS: plain_entry("retired")})

    why = refusals(SOURCE)
    assert ("retired" in why, "current" in why, "hush" in why) == (True, True, False)
    assert f"rename it to listener.name.c.plain.{JAAS}" in why
    monkeypatch.delenv("KAFKA_OPTS")
    assert load_file(WRITTEN).config.controller_security.sasl.login.username == "current"


@pytest.mark.parametrize(
    "entry",
    [f"{SCRAM} required username=bob;", plain_entry("ann") * 2, plain_entry("${unset}"), '"'],
    ids=["another module", "two entries", "an unset property", "malformed"],
)
def test_key_that_kafka_ignores_does_not_replace_a_section_that_cannot_be_used(entry):
    jaas_file(entry)
    with pytest.raises(InvalidSettings, match="Kafka would ignore this key"):
        ControllerConfig.of(NODE | {JAAS: plain_entry("retired")})


@pytest.mark.parametrize("named", [{}, {"quorate.sasl.jaas.file": "jaas"}])
def test_key_that_kafka_ignores_does_not_replace_a_missing_jaas_file(named):
    pathlib.Path("jaas").unlink()
    with pytest.raises(InvalidSettings, match=r"Kafka would ignore this key\. The JAAS file jaas cannot"):
        ControllerConfig.of(NODE | named | {JAAS: plain_entry("retired")})


@pytest.mark.parametrize(
    "text", [None, "Client { a required; };", f"KafkaServer {{ {plain_entry('only')} }};"]
)
def test_key_without_a_prefix_works_unless_another_source_differs(text, monkeypatch):
    if text:
        pathlib.Path("jaas").write_text(text)
    else:
        monkeypatch.delenv("KAFKA_OPTS")
    config = ControllerConfig.of(NODE | {JAAS: plain_entry("only")})
    assert config.listener_security["C"].sasl.plain_users == {"only": "hush"}
    assert config.controller_security.sasl.login.username == "only"


@pytest.mark.parametrize("prefix", ["", "listener.name.c."])
def test_key_that_kafka_ignores_is_not_written_without_its_jaas_file(prefix, monkeypatch):
    monkeypatch.delenv("KAFKA_OPTS")
    keys = NODE | {prefix + JAAS: plain_entry("retired")}
    with pytest.raises(InvalidSettings, match="Export that node's KAFKA_OPTS"):
        converted(keys)
    assert not WRITTEN.exists()

    converted(keys | {f"listener.name.c.plain.{JAAS}": plain_entry("current")})
    assert ("retired" in WRITTEN.read_text(), refusals(WRITTEN)) == (False, "")


@pytest.mark.parametrize(
    ("keys", "entry", "cause"),
    [
        (CLIENT, f"{plain_entry('ann')} {SCRAM} required username=bob;", "beside that of bob"),
        (CLIENT | {f"plain.{JAAS}": plain_entry("bob")}, plain_entry("ann"), "use the entry of ann"),
        (GSSAPI, f"{KERBEROS} required;", "must contain useTicketCache=true"),
        (GSSAPI, f"{KERBEROS} required principal=ann keyTab=a;", "must contain useTicketCache=true"),
        (GSSAPI, f"{KERBEROS} required useTicketCache=true keyTab=a;", "keyTab needs useKeyTab=true"),
    ],
)
def test_ambiguous_client_file_is_refused(keys, entry, cause):
    jaas_file(entry)
    with pytest.raises(InvalidSettings, match=cause):
        client_settings_from(RawSettings.of(keys), list)


@pytest.mark.parametrize(
    ("flag", "setting"),
    [("sun.security.krb5.principal", "principal in"), ("java.security.krb5.conf", "the variable KRB5_CONFIG"),
     ("java.security.krb5.realm", "default_realm")],
)  # fmt: skip
def test_jvm_flag_that_selects_another_kerberos_identity_is_refused(flag, setting, monkeypatch):
    entry = f"{KERBEROS} required useKeyTab=true keyTab='/a' principal=ann serviceName=kafka;"
    profile = saved(GSSAPI | {JAAS: entry})
    monkeypatch.setenv("KAFKA_OPTS", f"-D{flag}=other")
    for load in (
        lambda: ControllerConfig.of(node_keys("SASL_PLAINTEXT") | {JAAS: entry}),
        lambda: client_settings_from(RawSettings.of(GSSAPI | {JAAS: entry}), list),
        lambda: saved(GSSAPI | {JAAS: entry}),
    ):
        with pytest.raises(InvalidSettings, match=f"(?s)-D{flag}.*Kafka would use other.*Set {setting}"):
            load()
    assert profile.client_settings(list).security.sasl.login.principal == "ann"
    assert ControllerConfig.of(NODE | {JAAS: plain_entry("ann")})


@pytest.mark.parametrize(
    ("option", "warning"),
    [("ticketcache=a", "option ticketcache"), ("serviceName=other", "serviceName=other")],
)
def test_client_is_warned_of_an_ignored_option(option, warning):
    jaas_file(f"{KERBEROS} required useTicketCache=true {option};")
    warnings = []
    client_settings_from(RawSettings.of(GSSAPI), warnings.extend)
    assert warning in str(warnings)


@pytest.mark.parametrize("kind", ["JKS", "PKCS12"])
def test_several_keys_are_refused_unless_a_setting_picks_one(kind):
    pathlib.Path("keys").write_bytes(keystore(kind, {name: issue(name) for name in ("admin", "reader")}))
    store = {"ssl.keystore.location": "keys", "ssl.keystore.password": "sesame"}
    client = CLIENT | store | {"security.protocol": "SSL"}
    converted(node_keys("SSL") | store)

    def presented(side):
        return parse_certificates(read_stores(side.tls).keystore.pem)[0].subject.removeprefix("CN=")

    assert re.search(f"'admin' .CN=admin.*Kafka would present 'reader'.*set {KEY_ALIAS}", refusals(SOURCE))
    with pytest.raises(TlsConfigError, match=f"set {KEY_ALIAS}"):
        client_settings_from(RawSettings.of(client), list).client_security()
    assert presented(load_file(WRITTEN).config.controller_security) == "reader"
    assert presented(saved(client).client_settings(list).security) == "reader"
    assert presented(saved(client | {KEY_ALIAS: "Admin"}).client_settings(list).security) == "admin"
    with pytest.raises(TlsConfigError, match="no key with the alias"):
        saved(client | {KEY_ALIAS: "absent"})


@pytest.mark.parametrize("kind", ["JKS", "PKCS12", "PEM"])
def test_running_node_keeps_its_key_when_a_second_one_is_added(kind):
    keys = {name: issue(name) for name in ("reader", "admin")}
    pathlib.Path("keys").write_bytes(keystore(kind, {"reader": keys["reader"]}))
    store = {"ssl.keystore.location": "keys", "ssl.keystore.password": "sesame"}
    certificates = NodeCertificates(ControllerConfig.of(node_keys("SSL") | store))
    contexts = certificates.by_listener["C"]
    in_use = contexts.server()

    pathlib.Path("keys").write_bytes(keystore(kind, keys))
    with capture_logs() as logs:
        certificates.check(wall_ms() / 1000)

    assert (contexts.server(), contexts.has_refused_renewal) == (in_use, True)
    assert "several keys" in str(logs)


def test_keystore_for_zookeeper_with_several_keys_is_refused():
    pathlib.Path("keys").write_bytes(keystore("JKS", {name: issue(name) for name in ("admin", "reader")}))
    source = StoreSource(path=pathlib.Path("keys"), store_password="sesame", as_zookeeper=True)
    with pytest.raises(TlsConfigError, match="keep only one key"):
        NodeCertificates(ControllerConfig.of(node_keys("PLAINTEXT")), zookeeper=TlsSettings(identity=source))


@pytest.mark.parametrize("placeholder", ["${file:/run/secrets:admin}", "${PASSWORD}", "a${env:B"])
def test_unresolved_placeholder_is_never_a_secret(placeholder, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", "")
    monkeypatch.setenv("ENTRY", entry := plain_entry("ann").replace("hush", placeholder))
    provider = {"config.providers": "other", "config.providers.other.class": "EnvVarConfigProvider"}
    secret = "sasl.oauthbearer.client.credentials.client.secret"
    zookeeper = {"quorate.zookeeper.digest": f"ann:{placeholder}"}
    for load in (
        lambda: ControllerConfig.of(NODE | {f"listener.name.c.plain.{JAAS}": entry}),
        lambda: ControllerConfig.of(node_keys("PLAINTEXT") | {"delegation.token.secret.key": placeholder}),
        lambda: client_settings_from(RawSettings.of(CLIENT | {JAAS: entry}), list),
        lambda: client_settings_from(RawSettings.of(CLIENT | provider | {JAAS: "${other:ENTRY}"}), list),
        lambda: client_settings_from(RawSettings.of(OAUTH | {secret: placeholder}), list),
        lambda: zookeeper_settings("127.0.0.1:1", RawSettings.of(zookeeper), 1, warn=list),
    ):
        with pytest.raises(InvalidSettings, match="A secret cannot contain a placeholder") as refused:
            load()
        assert placeholder not in str(refused.value)


def test_placeholder_in_an_unused_secret_is_not_refused():
    unused = {"ssl.key.password": "${vault:a:b}", "confluent.reporter.sasl.jaas.config": "${vault:a:b}"}
    assert ControllerConfig.of(NODE | unused)
    assert client_settings_from(RawSettings.of(CLIENT | unused), list)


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


def test_profile_names_the_kerberos_variables_that_it_cannot_save(monkeypatch):
    monkeypatch.setenv("KRB5CCNAME", "cache")
    monkeypatch.setenv("KRB5_CONFIG", "krb5.conf")
    with pytest.raises(InvalidSettings, match="KRB5CCNAME has no ticket"):
        saved(GSSAPI | {JAAS: f"{KERBEROS} required useTicketCache=true;"})
    warnings = []
    saved(GSSAPI | {JAAS: f"{KERBEROS} required useTicketCache=true principal=ann;"}, warnings.extend)
    assert "KRB5_CONFIG" in str(warnings)


@pytest.mark.parametrize("variable", FLAG_VARIABLES)
@pytest.mark.parametrize("keys", [{}, {"quorate.sasl.jaas.file": "../../jaas"}])
def test_profile_takes_no_credentials_from_the_shell(keys, variable, monkeypatch):
    saved(CLIENT).path.write_text(properties_text(CLIENT | keys))
    jaas_file(f'{PLAIN} required username=admin password="${{secret}}";')
    monkeypatch.delenv("KAFKA_OPTS")
    monkeypatch.setenv(variable, "-Djava.security.auth.login.config=jaas -Dsecret=hush")
    assert client_settings_from(RawSettings.of(CLIENT), list).security.sasl.login.password == "hush"
    for load in (lambda: profiles.read("saved").client_settings(list), lambda: saved(CLIENT)):
        with pytest.raises(InvalidSettings, match="a profile never reads it"):
            load()


def test_profile_takes_no_credentials_from_the_working_directory(tmp_path):
    pathlib.Path("token").touch()
    path = saved(CLIENT).path
    path.write_text(properties_text(OAUTH))
    assert profiles.read("saved").client_settings(list).security.sasl.oauth.url.path == f"{path.parent}/token"

    jaas_file(f"{KERBEROS} required useKeyTab=true keyTab=token principal=ann;")
    path.write_text(properties_text(GSSAPI | {"quorate.sasl.jaas.file": f"{tmp_path}/jaas"}))
    with pytest.raises(InvalidSettings, match="keyTab is a relative path"):
        profiles.read("saved").client_settings(list)


def test_user_from_a_system_property_is_not_taken_for_a_second_user():
    jaas_file(f'{PLAIN} required username="${{who}}" password=hush;')
    warnings = []
    client_settings_from(RawSettings.of(CLIENT), warnings.extend)
    assert warnings == []


def test_written_file_reports_a_difference_that_remains():
    jaas_file(f"{plain_entry('ann')} {SCRAM} required username=bob;")
    assert "beside that of bob" in str(converted(NODE).problems)


def test_path_becomes_absolute_although_its_placeholder_has_no_value_here(tmp_path):
    provider = {"config.providers": "env", "config.providers.env.class": "EnvVarConfigProvider"}
    converted(node_keys("SSL") | provider | {"ssl.keystore.location": "keys/${env:NOT_SET}"})
    assert f"{tmp_path}/keys/${{env:NOT_SET}}" in WRITTEN.read_text()


def test_mechanism_with_a_listeners_prefix_is_refused_and_is_not_saved():
    key = "sasl.mechanism.controller.protocol"
    written = converted(NODE | {key: "GSSAPI", f"listener.name.c.{key}": "PLAIN"})
    assert "Kafka would ignore this key, and use GSSAPI" in refusals(SOURCE)
    assert f"listener.name.c.{key}" in written.dropped


@pytest.mark.parametrize(
    ("names", "alias", "cause"), [("ab", {}, "several keys"), ("a", {KEY_ALIAS: "b"}, "has no aliases")]
)
def test_pem_keystore_is_refused_unless_its_key_is_the_only_choice(names, alias, cause):
    pathlib.Path("keys").write_text("".join(issue(name).keystore() for name in names))
    converted(node_keys("SSL") | {"ssl.keystore.location": "keys", "ssl.keystore.type": "PEM"} | alias)
    assert cause in refusals(SOURCE)


def test_broker_in_zookeeper_mode_is_refused_if_its_section_has_two_users():
    jaas_file(f"{plain_entry('current')} {SCRAM} required username=bob;")
    keys = {
        "broker.id": "1",
        "log.dirs": "log",
        "zookeeper.connect": "127.0.0.1:1",
        "listeners": "SASL_PLAINTEXT://127.0.0.1:9092",
        "inter.broker.listener.name": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
    }
    with pytest.raises(InvalidSettings, match="Kafka would send either user"):
        zookeeper_node(RawSettings.of(keys))
