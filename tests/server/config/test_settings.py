"""Variables override texts by key; texts become values, with every problem at once."""

import attrs
import pytest

from quorate.cli.commands.zookeeper.lock import TOKEN, ZNODE
from quorate.metadata.configs.codes import ConfigType
from quorate.server.config import settings
from quorate.server.config.settings import (
    InvalidSettings,
    RawSettings,
    Reader,
    at_least,
    own_setting,
    setting,
)


def texts_of(raw: RawSettings) -> dict[str, str]:
    return {key: text.value for key, text in raw.texts.items()}


# --- the environment


def test_environment_variables_override_the_file() -> None:
    raw = RawSettings.of({"node.id": "1", "process.roles": "broker"}, file="a.toml")
    environ = {"QUORATE_NODE_ID": "2", "QUORATE_LOG_FORMAT": "json", "NODE_ID": "3", "PATH": "/bin"}
    over = settings.overlay(raw, environ, ["node.id", "process.roles", "quorate.log.format"])

    assert texts_of(over) == {"node.id": "2", "process.roles": "broker", "quorate.log.format": "json"}
    assert over.texts["node.id"].origin == "environment variable QUORATE_NODE_ID"
    assert over.texts["process.roles"].origin == "a.toml"
    assert over.warnings == ()


def test_an_ambiguous_variable_sets_quorates_key_rather_than_kafkas() -> None:
    over = settings.overlay(
        RawSettings.of({}), {"QUORATE_MAX_CONNECTIONS": "5"}, ["max.connections", "quorate.max.connections"]
    )

    assert texts_of(over) == {"quorate.max.connections": "5"}


def test_a_variable_that_names_no_key_gets_a_warning() -> None:
    over = settings.overlay(
        RawSettings.of({}),
        dict.fromkeys(
            ("QUORATE_NODE_IDD", "QUORATE_BOOTSTRAP", "QUORATE_PROFILE", "QUORATE_ZOOKEEPER", TOKEN, ZNODE),
            "1",
        ),
        ["node.id"],
    )

    assert [str(warning) for warning in over.warnings] == [
        "environment: QUORATE_NODE_IDD: this variable names no key and is ignored. Did you mean QUORATE_NODE_ID?"
    ]


# --- fields


@attrs.frozen(kw_only=True)
class Example:
    session_ms: int = setting("broker.session.timeout.ms", allowed=at_least(5), unit="ms")
    interval_ms: int = setting(
        "leader.imbalance.check.interval.seconds", unit="seconds", convert=settings.seconds_as_ms
    )
    password: str | None = setting("ssl.key.password")
    node_id: int = setting("node.id")
    size: int = own_setting("size", ConfigType.INT, "3", "How large.", allowed=at_least(1, 9))


def test_fields_default_to_kafkas_values() -> None:
    example = Example(node_id=1)

    assert (example.session_ms, example.interval_ms, example.password, example.size) == (
        9000,
        300_000,
        None,
        3,
    )
    with pytest.raises(TypeError, match="node_id"):
        Example()


def test_repr_hides_a_secret() -> None:
    assert "hunter2" not in repr(Example(node_id=1, password="hunter2"))


def test_the_type_password_hides_a_key_of_our_own() -> None:
    @attrs.frozen
    class WithPin:
        pin: int = settings.own_setting("pin", ConfigType.PASSWORD, "0", "A number.", convert=int)

    reader = Reader(RawSettings.of({"quorate.pin": "hunter2"}))
    reader.read(dict(settings.settings_of(WithPin))["pin"])

    assert "hunter2" not in str(reader.problems[0])
    assert repr(WithPin(4711)) == "WithPin(pin=[hidden])"


def test_the_allowed_values_are_described_with_their_unit() -> None:
    allowed = {name: declared.allowed for name, declared in settings.settings_of(Example)}

    assert allowed == {
        "session_ms": "an integer (ms), at least 5",
        "interval_ms": "an integer (seconds), at least 1",
        "password": "a text",
        "node_id": "an integer, at least 0",
        "size": "an integer, at least 1 and at most 9",
    }


def test_all_problems_are_reported_at_once_with_the_first_of_each_key() -> None:
    reader = Reader(RawSettings.of({"broker.session.timeout.ms": "4", "quorate.size": "10"}, file="a.toml"))
    for _, declared in settings.settings_of(Example):
        reader.read(declared)
    reader.problem("quorate.size", "never said")

    with pytest.raises(InvalidSettings) as error:
        reader.check()

    assert str(error.value).splitlines() == [
        "This configuration cannot be used (3 problems):",
        "a.toml: broker.session.timeout.ms = 4",
        "    It must be an integer (ms), at least 5.",
        "a.toml: node.id",
        "    It is missing. It must be an integer, at least 0.",
        "a.toml: quorate.size = 10",
        "    It must be an integer, at least 1 and at most 9.",
    ]
    assert reader.values == {"leader.imbalance.check.interval.seconds": 300_000, "ssl.key.password": None}


def test_a_secret_is_hidden_in_its_problem() -> None:
    reader = Reader(RawSettings.of({"ssl.key.password": "hunter2"}))
    reader.problem("ssl.key.password", "It is too short.", hide=True)

    assert "hunter2" not in str(reader.problems[0])
    assert "[hidden]" in str(reader.problems[0])
