"""The effective value of a config, and its source."""

import attrs
import pytest

from quorate.metadata.configs.codes import ConfigSource, ConfigType
from quorate.metadata.configs.effective import (
    EffectiveConfig,
    NodeConfigs,
    cluster_default_configs,
    effective_broker_configs,
    effective_group_configs,
    effective_topic_configs,
    effective_topic_value,
    topic_defaults,
)
from quorate.metadata.configs.keys import ConfigKey


def one(configs: list[EffectiveConfig]) -> EffectiveConfig:
    (config,) = configs
    return config


FULL = NodeConfigs(
    broker_dynamic={"log.retention.ms": "3"},
    cluster_dynamic={"log.retention.ms": "4"},
    static={"log.retention.hours": "5", "log.retention.minutes": "6"},
)


@pytest.mark.parametrize(
    ("overrides", "node", "value", "source"),
    [
        ({"retention.ms": "2"}, FULL, "2", ConfigSource.TOPIC),
        ({}, FULL, "3", ConfigSource.DYNAMIC_BROKER),
        ({}, attrs.evolve(FULL, broker_dynamic={}), "4", ConfigSource.DYNAMIC_DEFAULT_BROKER),
        ({}, NodeConfigs(static=FULL.static), "360000", ConfigSource.STATIC_BROKER),
        ({}, NodeConfigs(static={"log.retention.hours": "5"}), "18000000", ConfigSource.STATIC_BROKER),
        ({}, NodeConfigs(static={"log.retention.hours": "-1"}), "-1", ConfigSource.STATIC_BROKER),
        ({}, NodeConfigs(), "604800000", ConfigSource.DEFAULT),
    ],
)  # fmt: skip
def test_precedence_goes_by_level_then_by_synonym(
    overrides: dict[str, str], node: NodeConfigs, value: str, source: ConfigSource
) -> None:
    config = one(effective_topic_configs(overrides, node, ["retention.ms"]))

    assert (config.value, config.source) == (value, source)
    assert config.is_default is (source is ConfigSource.DEFAULT)
    assert effective_topic_value("retention.ms", overrides, node) == value
    assert topic_defaults(node).get("retention.ms", "604800000") == value or overrides


def test_synonyms_list_every_source_by_precedence() -> None:
    config = one(effective_topic_configs({"retention.ms": " 2"}, FULL, ["retention.ms"]))

    assert [(synonym.source, synonym.name, synonym.value) for synonym in config.synonyms] == [
        (ConfigSource.TOPIC, "retention.ms", "2"),
        (ConfigSource.DYNAMIC_BROKER, "log.retention.ms", "3"),
        (ConfigSource.DYNAMIC_DEFAULT_BROKER, "log.retention.ms", "4"),
        (ConfigSource.STATIC_BROKER, "log.retention.minutes", "6"),
        (ConfigSource.STATIC_BROKER, "log.retention.hours", "5"),
        (ConfigSource.DEFAULT, "log.retention.hours", "168"),
    ]


def test_a_topic_shows_all_its_keys_and_hidden_ones_only_when_set() -> None:
    plain = [config.name for config in effective_topic_configs({}, NodeConfigs())]
    hidden = effective_topic_configs({"internal.segment.bytes": "5"}, NodeConfigs())

    assert len(plain) == 37
    assert plain == sorted(plain)
    assert {config.name for config in hidden} - set(plain) == {"internal.segment.bytes"}


def test_a_topic_config_has_its_type_flags_and_documentation() -> None:
    config = one(effective_topic_configs({}, NodeConfigs(), ["cleanup.policy"]))

    assert (config.type, config.read_only, config.sensitive) == (ConfigType.LIST, False, False)
    assert "retention policy" in config.documentation


def test_a_stored_value_that_no_longer_parses_is_shown_unchanged() -> None:
    config = one(effective_topic_configs({"retention.ms": "soon"}, NodeConfigs(), ["retention.ms"]))

    assert config.value == "soon"


def test_the_value_of_an_unknown_stored_key_is_hidden() -> None:
    overrides = {"message.format.version": "2.8"}
    config = one(effective_topic_configs(overrides, NodeConfigs(), list(overrides)))

    assert (config.value, config.sensitive, config.type) == (None, True, ConfigType.UNKNOWN)
    assert [synonym.value for synonym in config.synonyms] == [None]


def test_sensitive_values_are_hidden_in_every_synonym() -> None:
    node = NodeConfigs(
        broker_dynamic={"listener.name.ext.ssl.key.password": "one"}, static={"ssl.key.password": "two"}
    )
    configs = effective_broker_configs(node)

    assert {config.name for config in configs if config.sensitive and config.synonyms} == {
        "listener.name.ext.ssl.key.password",
        "ssl.key.password",
    }
    assert "'one'" not in repr(configs)
    assert "'two'" not in repr(configs)
    assert [config.value for config in configs if config.sensitive] == [None] * sum(
        c.sensitive for c in configs
    )


def test_a_listener_key_falls_back_to_its_base_key() -> None:
    node = NodeConfigs(
        broker_dynamic={"listener.name.ext.max.connections": "7"}, static={"max.connections": "9"}
    )
    config = one(effective_broker_configs(node, ["listener.name.ext.max.connections"]))

    assert (config.value, config.read_only) == ("7", False)
    assert [synonym.name for synonym in config.synonyms] == [
        "listener.name.ext.max.connections",
        "max.connections",
        "max.connections",
    ]


def test_requested_names_limit_the_described_configs() -> None:
    asked = ["log.retention.hours", "node.id", "nonsense"]
    configs = effective_broker_configs(NodeConfigs(static={"node.id": "3"}), asked)

    assert [(config.name, config.value, config.read_only) for config in configs] == [
        ("log.retention.hours", "168", True),
        ("node.id", "3", True),
    ]


def test_an_empty_list_of_names_describes_all_configs() -> None:
    everything = effective_broker_configs(NodeConfigs())

    assert effective_broker_configs(NodeConfigs(), []) == everything
    assert len(everything) > 300


def test_quorate_keys_are_described_with_their_documentation() -> None:
    key = ConfigKey(name="quorate.x", type=ConfigType.INT, default="1", documentation="What x is.")
    node = NodeConfigs(static={"quorate.x": "02"})
    config = one(effective_broker_configs(node, ["quorate.x"], {"quorate.x": key}))

    assert (config.value, config.source, config.documentation) == (
        "2",
        ConfigSource.STATIC_BROKER,
        "What x is.",
    )
    assert config.sensitive is False


def test_cluster_defaults_list_only_keys_that_are_set() -> None:
    config = one(cluster_default_configs({"log.retention.ms": "5"}))

    assert (config.name, config.value, config.source) == (
        "log.retention.ms",
        "5",
        ConfigSource.DYNAMIC_DEFAULT_BROKER,
    )
    assert len(config.synonyms) == 1


def test_a_group_config_inherits_the_node_default() -> None:
    node = NodeConfigs(static={"group.share.heartbeat.interval.ms": "6000"})
    config = one(effective_group_configs({}, node, ["share.heartbeat.interval.ms"]))

    assert (config.value, config.source) == ("6000", ConfigSource.STATIC_BROKER)


def test_topic_defaults_hold_only_what_differs_from_kafkas() -> None:
    node = NodeConfigs(static={"log.roll.hours": "168", "log.segment.bytes": "2097152"})

    assert topic_defaults(node) == {"segment.bytes": "2097152"}
