"""The authorizer's configuration: super users and the authorizer class."""

import pytest

from quorate.broker.config import BrokerConfig
from quorate.server.access.authorizer import (
    STANDARD_AUTHORIZER,
    Authorizer,
    parse_authorizer_class,
    parse_super_users,
)
from quorate.server.config.settings import InvalidSettings, RawSettings

BROKER = {
    "process.roles": "broker",
    "node.id": "1",
    "metadata.log.dir": "unused",
    "listeners": "PLAINTEXT://127.0.0.1:9092",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
}


def test_super_users_are_exact_principals_between_semicolons() -> None:
    assert parse_super_users("") == frozenset()
    assert parse_super_users(" User:CN=a,O=b ; User:c;") == {"User:CN=a,O=b", "User:c"}


@pytest.mark.parametrize("text", ["alice", "User:alice,bob;bob", ":alice", "User:"])
def test_super_users_rejects_text_that_is_not_a_principal(text: str) -> None:
    with pytest.raises(ValueError, match="not a principal"):
        parse_super_users(text)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("User:a,User:b", "by semicolons: User:a;User:b"),
        ("User:CN=a,O=b, User:c", "by semicolons: User:CN=a,O=b;User:c"),
        ("user:alice", "the type is case-sensitive, so write User:alice"),
    ],
)
def test_super_users_rejects_principals_that_no_client_can_have(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_super_users(text)


def test_only_kafkas_own_authorizer_is_built_in() -> None:
    assert parse_authorizer_class(STANDARD_AUTHORIZER)
    assert not parse_authorizer_class("")
    with pytest.raises(ValueError, match="Java classes"):
        parse_authorizer_class("kafka.security.authorizer.AclAuthorizer")


def test_a_node_has_an_authorizer_if_it_names_one() -> None:
    settings = {"super.users": "User:a", "allow.everyone.if.no.acl.found": "true"}
    config = BrokerConfig.of(BROKER | settings | {"authorizer.class.name": STANDARD_AUTHORIZER})

    assert BrokerConfig.of(BROKER).authorizer is None
    assert config.authorizer == Authorizer(super_users=frozenset({"User:a"}), allow_if_no_acl=True)


def test_super_users_without_an_authorizer_get_a_warning() -> None:
    config, warnings = BrokerConfig.from_raw(RawSettings.of(BROKER | {"super.users": "User:a"}))

    assert config.authorizer is None
    assert [warning.key for warning in warnings] == ["super.users"]


def test_an_unknown_authorizer_class_is_a_configuration_error() -> None:
    with pytest.raises(InvalidSettings, match=r"authorizer\.class\.name"):
        BrokerConfig.of(BROKER | {"authorizer.class.name": "org.example.Mine"})
