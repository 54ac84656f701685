"""Kafka's `zookeeper.` keys, and the connection settings that result."""

import pytest

from quorate.zookeeper.client.connect_settings import KEYS, SECRET, connect_settings
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.kafka_acls import KafkaAcls


def parsed(texts: dict[str, str]) -> tuple[ConnectSettings, dict[str, str]]:
    """The settings, and the problems by key."""
    problems: dict[str, str] = {}
    return connect_settings("a:2181/kafka", texts, problems.__setitem__), problems


def test_empty_settings_give_kafkas_defaults() -> None:
    assert parsed({}) == (ConnectSettings(hosts="a:2181/kafka", acl=KafkaAcls()), {})


def test_every_key_sets_its_connection_setting() -> None:
    found, problems = parsed(
        {
            "zookeeper.session.timeout.ms": "6000",
            "zookeeper.ssl.client.enable": "true",
            "zookeeper.ssl.truststore.location": "ca.pem",
            "zookeeper.ssl.truststore.password": "t",
            "zookeeper.ssl.keystore.location": "me.pem",
            "zookeeper.ssl.keystore.password": "p",
            "zookeeper.ssl.endpoint.identification.algorithm": "",
            "zookeeper.set.acl": "true",
            "quorate.zookeeper.digest": "me:secret",
            "quorate.zookeeper.sasl.username": "kafka",
            "quorate.zookeeper.sasl.password": "secret",
        }
    )

    assert problems == {}
    assert found == ConnectSettings(
        hosts="a:2181/kafka",
        session_timeout_ms=6000,
        connect_timeout_ms=6000,
        digest="me:secret",
        sasl={"mechanism": "DIGEST-MD5", "service": "zookeeper", "username": "kafka", "password": "secret"},
        tls=True,
        ca_file="ca.pem",
        ca_password="t",
        cert_file="me.pem",
        key_password="p",
        verify_host=False,
        acl=KafkaAcls(set_acl=True),
    )
    assert "secret" not in repr(found)


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("zookeeper.session.timeout.ms", "soon"),
        ("zookeeper.connection.timeout.ms", "0"),
        ("zookeeper.ssl.client.enable", "yes"),
        ("quorate.zookeeper.digest", "nobody"),
        ("zookeeper.set.acl", "yes"),
        ("zookeeper.set.acl", "true"),
    ],
)
def test_invalid_value_is_reported_with_its_key(key: str, value: str) -> None:
    assert list(parsed({key: value})[1]) == [key]


def test_sasl_username_without_a_password_is_reported() -> None:
    assert list(parsed({"quorate.zookeeper.sasl.username": "kafka"})[1]) == [
        "quorate.zookeeper.sasl.password"
    ]


def test_secret_keys_are_known_keys() -> None:
    assert SECRET < KEYS


@pytest.mark.parametrize(
    ("given", "reported"),
    [
        ({"mechanism": "GSSAPI"}, []),
        ({"mechanism": "GSSAPI", "keytab": "file"}, ["principal"]),
        ({"keytab": "file", "principal": "alice"}, ["mechanism"]),
    ],
)
def test_kerberos_needs_its_mechanism_and_a_keytab_its_principal(
    given: dict[str, str], reported: list[str]
) -> None:
    prefix = "quorate.zookeeper.sasl."
    _, problems = parsed({prefix + name: value for name, value in given.items()})

    assert list(problems) == [prefix + name for name in reported]
