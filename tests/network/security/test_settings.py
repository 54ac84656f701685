"""Security settings: the precedence of values, warnings, and errors."""

import pathlib

import pytest

from quorate.cli.terminal.command import credentials_from
from quorate.cluster.client_settings import load_client_settings
from quorate.controller.config import ControllerConfig
from quorate.network.addresses import SecurityProtocol
from quorate.network.security.jaas import PLAIN as MODULE
from quorate.network.security.jaas import SCRAM as SCRAM_MODULE
from quorate.network.security.settings import ListenerSettings, SaslServerSettings
from quorate.server.config.settings import InvalidSettings, RawSettings

BASE = {
    "node.id": "1",
    "process.roles": "controller",
    "listeners": "CONTROLLER://localhost:9093",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.bootstrap.servers": "localhost:9093",
    "metadata.log.dir": "/nowhere",
}
TLS = {"ssl.keystore.type": "PEM", "ssl.keystore.location": "node.pem"}
ENTRY = f'{MODULE} required username="n" password="hush" user_n="hush";'
SASL = {
    "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "sasl.jaas.config": ENTRY,
}


def listener(**values: str) -> ListenerSettings:
    return ControllerConfig.of(BASE | values).listener_security["CONTROLLER"]


def sasl(more: dict[str, str]) -> SaslServerSettings:
    found = listener(**(SASL | more)).sasl
    assert found is not None
    return found


def problems(more: dict[str, str]) -> dict[str, str]:
    with pytest.raises(InvalidSettings) as refusal:
        ControllerConfig.of(BASE | more)
    assert "hush" not in str(refusal.value)
    return {one.key: one.why for one in refusal.value.problems}


def test_listeners_are_plaintext_by_default() -> None:
    found = ControllerConfig.of(BASE)

    assert found.listener_security["CONTROLLER"].protocol is SecurityProtocol.PLAINTEXT
    assert found.controller_security.protocol is SecurityProtocol.PLAINTEXT


def test_listener_value_overrides_the_node_value() -> None:
    own = {
        "listener.name.controller.plain.sasl.jaas.config": f'{MODULE} required username="n" password="p" user_a="b";',
        "connections.max.reauth.ms": "1000",
        "listener.name.controller.plain.connections.max.reauth.ms": "2000",
    }

    assert sasl({}).plain_users == {"n": "hush"}
    assert sasl(own).plain_users == {"a": "b"}
    assert sasl({"connections.max.reauth.ms": "1000"}).max_session_ms == {"PLAIN": 1000}
    assert sasl(own).max_session_ms == {"PLAIN": 2000}


@pytest.mark.parametrize("value", ["true", "false"])
def test_key_for_the_former_spelling_is_ignored_with_a_warning(value: str) -> None:
    key = "quorate.former.principal.spelling.enable"

    _, (warning,) = ControllerConfig.from_raw(RawSettings.of(BASE | TLS | TLS_MAP | {key: value}))

    assert key in str(warning)
    assert "this key is ignored" in str(warning)


def test_controller_client_uses_the_settings_of_the_controller_listener() -> None:
    way = ControllerConfig.of(BASE | SASL).controller_security

    assert way.protocol is SecurityProtocol.SASL_PLAINTEXT
    assert way.sasl is not None
    assert (way.sasl.mechanism, way.sasl.login.username, way.sasl.login.password) == ("PLAIN", "n", "hush")


def test_only_security_keys_without_effect_get_a_warning() -> None:
    given = (
        BASE
        | SASL
        | {
            "listener.name.other.ssl.keystore.location": "x",
        }
    )
    _, warnings = ControllerConfig.from_raw(RawSettings.of(given))

    assert [one.key for one in warnings] == ["listener.name.other.ssl.keystore.location"]


def test_unused_certificates_and_logins_get_a_warning() -> None:
    """Otherwise an operator may think that a plaintext listener is secured."""
    _, warnings = ControllerConfig.from_raw(
        RawSettings.of(BASE | TLS | {"sasl.enabled.mechanisms": "PLAIN", "sasl.jaas.config": ENTRY})
    )

    assert sorted(one.why.partition("no listener of this node uses ")[2] for one in warnings) == [
        "SASL: sasl.enabled.mechanisms, sasl.jaas.config",
        "TLS: ssl.keystore.location, ssl.keystore.type",
    ]
    assert ControllerConfig.from_raw(RawSettings.of(BASE | TLS | TLS_MAP))[1] == ()


def test_repr_of_a_configuration_hides_passwords() -> None:
    assert "hush" not in repr(ControllerConfig.of(BASE | SASL))
    assert "hush" not in repr(ControllerConfig.of(BASE | SASL).listener_security)
    assert "hush" not in repr(ControllerConfig.of(BASE | SASL).controller_security)


TLS_MAP = {"listener.security.protocol.map": "CONTROLLER:SSL"}


@pytest.mark.parametrize(
    ("more", "key", "why"),
    [
        (TLS_MAP, "ssl.keystore.location", "needs a certificate"),
        (TLS_MAP | TLS | {"ssl.keystore.type": "PKCS11"}, "ssl.keystore.type", "PKCS12 or PEM"),
        (
            TLS_MAP | TLS | {"ssl.client.auth": "required"},
            "ssl.truststore.location",
            "authorities in a truststore",
        ),
        (TLS_MAP | TLS | {"ssl.client.auth": "maybe"}, "ssl.client.auth", "one of"),
        (TLS_MAP | TLS | {"ssl.enabled.protocols": "SSLv3"}, "ssl.enabled.protocols", "TLSv1.2, TLSv1.3"),
        (
            TLS_MAP | TLS | {"ssl.enabled.protocols": "TLSv1.3", "ssl.protocol": "TLSv1.2"},
            "ssl.protocol",
            "this version",
        ),
        (TLS_MAP | TLS | {"ssl.cipher.suites": "TLS_X"}, "ssl.cipher.suites", "not Java's name"),
        (TLS_MAP | TLS | {"ssl.principal.mapping.rules": "X"}, "ssl.principal.mapping.rules", "not a rule"),
        (
            TLS_MAP | {"ssl.keystore.type": "PEM", "ssl.keystore.certificate.chain": "x"},
            "ssl.keystore.key",
            "must both be set",
        ),
        (
            TLS_MAP | TLS | {"listener.name.controller.ssl.endpoint.identification.algorithm": "ftp"},
            "listener.name.controller.ssl.endpoint.identification.algorithm",
            "https",
        ),
        (
            SASL | {"sasl.enabled.mechanisms": "OAUTHBEARER,PLAIN"},
            "sasl.enabled.mechanisms",
            "OAUTHBEARER is not supported. Quorate's listeners cannot validate",
        ),
        (
            SASL | {"sasl.mechanism.controller.protocol": "OAUTHBEARER"},
            "sasl.mechanism.controller.protocol",
            "one of PLAIN",
        ),
        (SASL | {"sasl.jaas.config": ""}, "sasl.jaas.config", "Or name a JAAS file"),
        (SASL | {"sasl.jaas.config": ""}, "sasl.jaas.config", "It is missing"),
        (
            SASL | {"sasl.jaas.config": f'{MODULE} required username="n" password="hush";'},
            "sasl.jaas.config",
            "user_",
        ),
        (
            SASL | {"sasl.jaas.config": f'{MODULE} required user_n="hush";'},
            "sasl.jaas.config",
            "must contain username",
        ),
        (
            SASL | {"sasl.jaas.config": f"{SCRAM_MODULE} required;"},
            "sasl.jaas.config",
            "needs the login module",
        ),
        (SASL | {"sasl.jaas.config": "hush"}, "sasl.jaas.config", "A login entry has the form"),
        (
            SASL | {"listener.name.controller.plain.sasl.server.callback.handler.class": "x.Y"},
            "listener.name.controller.plain.sasl.server.callback.handler.class",
            "Java classes",
        ),
        (SASL | {"principal.builder.class": "x.Y"}, "principal.builder.class", "Java classes"),
    ],
)
def test_unsafe_or_unusable_security_settings_are_rejected(more: dict[str, str], key: str, why: str) -> None:
    found = problems(more)

    assert why in found[key]
    assert "PLAINTEXT" not in found[key]


def client(tmp_path: pathlib.Path, *lines: str) -> pathlib.Path:
    path = tmp_path / "client.properties"
    path.write_text("\n".join(lines))
    return path


def test_client_settings_are_read_from_a_client_file(tmp_path: pathlib.Path) -> None:
    path = client(
        tmp_path,
        "security.protocol=SASL_SSL",
        "sasl.mechanism=SCRAM-SHA-512",
        f'sasl.jaas.config={SCRAM_MODULE} required username="a" password="hush";',
        "ssl.truststore.type=PEM",
        "ssl.truststore.location=/authority.pem",
        "ssl.endpoint.identification.algorithm=",
        "ssl.truststore.password=ignored",
    )

    found = load_client_settings(path).security

    assert found.protocol is SecurityProtocol.SASL_SSL
    assert found.sasl is not None
    assert (found.sasl.mechanism, found.sasl.login.username) == ("SCRAM-SHA-512", "a")
    assert found.tls is not None
    assert (found.tls.check_host, found.tls.trusted and str(found.tls.trusted.path)) == (
        False,
        "/authority.pem",
    )


@pytest.mark.parametrize(
    ("lines", "key", "why"),
    [
        (["security.protocol=TLS"], "security.protocol", "SASL_SSL"),
        (["security.protocol=SASL_SSL"], "sasl.mechanism", "needs a mechanism"),
        (["security.protocol=SASL_SSL", "sasl.mechanism=AWS_MSK_IAM"], "sasl.mechanism", "not supported"),
        (["security.protocol=SASL_SSL", "sasl.mechanism=AWS_MSK_IAM"], "sasl.mechanism", "PLAIN"),
        (["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN"], "sasl.jaas.config", "missing"),
        (["security.protocol=SASL_SSL", "sasl.mechanism=GSSAPI"], "sasl.jaas.config", "Krb5LoginModule"),
        (["security.protocol=SASL_SSL", "sasl.mechanism=GSSAPI"], "sasl.kerberos.service.name", "missing"),
        (
            ["security.protocol=SSL", "ssl.truststore.location=/a", "ssl.truststore.type=BCFKS"],
            "ssl.truststore.type",
            "PKCS12 or PEM",
        ),
        (
            ["security.protocol=SSL", "ssl.truststor.location=/a.pem"],
            "ssl.truststor.location",
            "Did you mean ssl.truststore.location?",
        ),
        (
            ["security.protocol=SASL_SSL", "sasl.client.callback.handler.class=x.Y"],
            "sasl.client.callback.handler.class",
            "Java",
        ),
    ],
)
def test_invalid_client_file_reports_its_problems(
    tmp_path: pathlib.Path, lines: list[str], key: str, why: str
) -> None:
    with pytest.raises(InvalidSettings) as refusal:
        load_client_settings(client(tmp_path, *lines))

    assert why in {one.key: one.why for one in refusal.value.problems}[key]


OWN = "listener.name.controller."
TRUST_FILE, TRUST_INLINE = "ssl.truststore.location", "ssl.truststore.certificates"


@pytest.mark.parametrize("of_file", ["", OWN])
@pytest.mark.parametrize("of_inline", ["", OWN])
@pytest.mark.parametrize(
    ("file", "inline"),
    [
        (TRUST_FILE, TRUST_INLINE),
        ("ssl.keystore.location", "ssl.keystore.key"),
        ("ssl.keystore.location", "ssl.keystore.certificate.chain"),
    ],
)
def test_store_as_a_file_and_inline_is_rejected(of_file: str, of_inline: str, file: str, inline: str) -> None:
    found = problems(TLS_MAP | TLS | {of_file + file: "a.pem", of_inline + inline: "hush"})

    assert found[of_file + file].startswith(f"{of_inline}{inline} is set too")


def test_listener_replaces_the_truststore_file_by_an_empty_value() -> None:
    tls = listener(
        **TLS_MAP | TLS | {TRUST_FILE: "a.pem", OWN + TRUST_FILE: "", OWN + TRUST_INLINE: "own"}
    ).tls

    assert (tls.trusted.path, tls.trusted.text) == (None, "own")


@pytest.mark.parametrize(
    ("more", "key", "why"),
    [
        ({"ssl.truststore.password": "hush"}, "ssl.truststore.password", "no store for this password"),
        ({TRUST_FILE: ""}, TRUST_FILE, "It is empty"),
        ({TRUST_INLINE: " "}, TRUST_INLINE, "It is empty"),
        ({TRUST_FILE: "a.pem", OWN + TRUST_FILE: ""}, OWN + TRUST_FILE, "It is empty"),
    ],
)
def test_half_a_truststore_does_not_fall_back_to_the_system(more: dict[str, str], key: str, why: str) -> None:
    assert why in problems(TLS_MAP | TLS | more)[key]


ZOOKEEPER = {"zookeeper.connect": "localhost:2181", "zookeeper.metadata.migration.enable": "true"}


@pytest.mark.parametrize(
    ("more", "key"),
    [
        ({TRUST_INLINE: "x"}, "ssl.truststore.type"),
        ({OWN + TRUST_INLINE: "x"}, "ssl.truststore.password"),
        ({}, "ssl.keystore.password"),
        ({}, OWN + "plain.ssl.client.auth"),
        (ZOOKEEPER, "zookeeper.ssl.truststore.location"),
        (ZOOKEEPER | {"zookeeper.ssl.client.enable": "true"}, "zookeeper.ssl.truststore.password"),
    ],
)
def test_key_that_loses_against_another_gets_one_warning(more: dict[str, str], key: str) -> None:
    value = {"ssl.truststore.type": "PKCS12"}.get(key, "required")

    _, warnings = ControllerConfig.from_raw(RawSettings.of(BASE | TLS_MAP | TLS | more | {key: value}))

    assert ["no effect" in one.why for one in warnings if one.key == key] == [True]


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        ([f"{TRUST_FILE}=/a"], "security.protocol is PLAINTEXT"),
        (["security.protocol=SSL", f"sasl.jaas.config={ENTRY}"], "security.protocol is SSL"),
    ],
)
def test_client_file_warns_of_a_security_key_that_is_dropped(tmp_path, capsys, lines, words) -> None:
    credentials_from(client(tmp_path, *lines))

    shown = " ".join(capsys.readouterr().err.split())
    assert words in shown
    assert "hush" not in shown


@pytest.mark.parametrize("key", ["zookeeper.ssl.crl.enable", "zookeeper.ssl.ocsp.enable"])
def test_node_does_not_start_without_the_revocation_check_that_it_is_asked_for(key: str) -> None:
    assert "revoked" in problems(ZOOKEEPER | {"zookeeper.ssl.client.enable": "true", key: "true"})[key]
