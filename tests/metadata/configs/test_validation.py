"""Validation of config names, values and constraints between keys; APPEND and SUBTRACT."""

import re
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.effective import NodeConfigs, effective_group_configs
from quorate.metadata.configs.keys import BROKER_KEYS, Synonym, suggest_key
from quorate.metadata.configs.lists import append_to_list, subtract_from_list
from quorate.metadata.configs.validation import (
    MAX_VALUE_LENGTH,
    broker_id_of,
    validate_broker_configs,
    validate_client_metrics_configs,
    validate_group_configs,
    validate_topic_configs,
)
from quorate.metadata.errors import ErrorCode, RequestRejected


def rejection_of(validate: Callable[[], object]) -> tuple[ErrorCode, str]:
    with pytest.raises(RequestRejected) as rejection:
        validate()
    return rejection.value.code, rejection.value.message


# --- topics


def test_an_unknown_topic_key_is_rejected_with_a_suggestion() -> None:
    assert rejection_of(lambda: validate_topic_configs({"retention.msec": "1"})) == (
        ErrorCode.invalid_config,
        "Unknown topic config name: retention.msec. Did you mean retention.ms?",
    )


@pytest.mark.parametrize(
    ("name", "suggestion"),
    [
        ("log.retention.ms", ". Did you mean retention.ms?"),
        ("log.retention.minutes", ". Did you mean retention.ms? Its unit is 60000 times smaller."),
        ("retention.hours", ". Did you mean retention.ms? Its unit is 3600000 times smaller."),
        ("message.max.bytes", ". Did you mean max.message.bytes?"),
        ("replication.factor", ""),
    ],
)
def test_a_broker_key_on_a_topic_is_rejected_with_the_topic_key_as_suggestion(
    name: str, suggestion: str
) -> None:
    _, message = rejection_of(lambda: validate_topic_configs({name: "1"}))

    assert message == f"Unknown topic config name: {name}{suggestion}"


def test_suggest_key_maps_a_topic_key_to_its_broker_key() -> None:
    suggested = suggest_key(BROKER_KEYS, "retention.ms")

    assert suggested == Synonym("log.retention.ms")


def test_the_error_for_null_values_names_all_their_keys() -> None:
    configs = {"retention.ms": None, "segment.ms": "5", "flush.ms": None}

    assert rejection_of(lambda: validate_topic_configs(configs)) == (
        ErrorCode.invalid_config,
        "Null value not supported for topic configs: retention.ms,flush.ms",
    )


def test_a_value_has_at_most_32767_characters() -> None:
    longest = ",".join(["0:1"] * 8192)
    validate_topic_configs({"leader.replication.throttled.replicas": longest})

    code, message = rejection_of(
        lambda: validate_topic_configs({"leader.replication.throttled.replicas": longest + " "})
    )

    assert len(longest) == MAX_VALUE_LENGTH
    assert code is ErrorCode.invalid_config
    assert "its 32768 characters exceed" in message


@pytest.mark.parametrize(
    ("configs", "defaults", "ok"),
    [
        ({"min.compaction.lag.ms": "5", "max.compaction.lag.ms": "5"}, {}, True),
        ({"min.compaction.lag.ms": "6", "max.compaction.lag.ms": "5"}, {}, False),
        ({"min.compaction.lag.ms": "6"}, {}, True),
        ({"min.compaction.lag.ms": "6"}, {"max.compaction.lag.ms": "5"}, False),
        ({"max.compaction.lag.ms": "5"}, {"min.compaction.lag.ms": "6"}, False),
        ({"retention.ms": "5"}, {"min.compaction.lag.ms": "6", "max.compaction.lag.ms": "5"}, True),
    ],
)
def test_a_min_compaction_lag_above_the_max_is_rejected(
    configs: dict[str, str], defaults: dict[str, str], ok: bool
) -> None:
    if ok:
        validate_topic_configs(configs, defaults=defaults)
    else:
        code, message = rejection_of(lambda: validate_topic_configs(configs, defaults=defaults))
        assert code is ErrorCode.invalid_config
        assert "min.compaction.lag.ms (6) > max.compaction.lag.ms (5)" in message


REMOTE = {"remote.storage.enable": "true"}


@pytest.mark.parametrize(
    ("more", "why"),
    [
        ({}, None),
        ({"cleanup.policy": ""}, None),
        ({"cleanup.policy": "compact"}, "only supports topics with cleanup.policy=delete"),
        ({"cleanup.policy": "delete,compact"}, "only supports topics with cleanup.policy=delete"),
        ({"retention.ms": "10", "local.retention.ms": "10"}, None),
        ({"retention.ms": "10", "local.retention.ms": "11"}, "must not be more than retention.ms property value: 10"),
        ({"retention.ms": "10", "local.retention.ms": "-1"}, "must not be -1 as retention.ms value is set as 10."),
        ({"retention.ms": "10", "local.retention.ms": "-2"}, None),
        ({"retention.ms": "-1", "local.retention.ms": "-1"}, None),
        ({"retention.ms": "-1", "local.retention.ms": "5"}, None),
        ({"retention.bytes": "10", "local.retention.bytes": "11"}, "must not be more than retention.bytes property"),
        ({"local.retention.bytes": "11"}, None),
        ({"local.retention.ms": "604800001"}, "Value must not be more than retention.ms property value: 604800000"),
        ({"remote.log.copy.disable": "true"}, None),
        ({"remote.log.copy.disable": "true", "retention.ms": "9", "local.retention.ms": "9"}, None),
        ({"remote.log.copy.disable": "true", "retention.ms": "9", "local.retention.ms": "8"}, "the identical value"),
        ({"remote.log.copy.disable": "true", "local.retention.bytes": "8"}, "must be set to the identical value"),
    ],
)  # fmt: skip
def test_remote_storage_rejects_conflicting_retention_and_cleanup_configs(
    more: dict[str, str], why: str | None
) -> None:
    def validate() -> None:
        validate_topic_configs(REMOTE | more, remote_storage_system=True)

    if why is None:
        validate()
    else:
        code, message = rejection_of(validate)
        assert code is ErrorCode.invalid_config
        assert why in message


def test_remote_storage_rules_do_not_apply_to_local_topics() -> None:
    validate_topic_configs({"retention.ms": "10", "local.retention.ms": "11", "cleanup.policy": "compact"})


def test_remote_storage_is_rejected_if_the_node_has_it_disabled() -> None:
    code, message = rejection_of(lambda: validate_topic_configs(REMOTE))

    assert code is ErrorCode.invalid_config
    assert "Tiered Storage functionality is disabled" in message


def test_remote_storage_validation_uses_the_default_retention_of_the_node() -> None:
    code, _ = rejection_of(
        lambda: validate_topic_configs(
            REMOTE | {"local.retention.ms": "11"}, defaults={"retention.ms": "10"}, remote_storage_system=True
        )
    )

    assert code is ErrorCode.invalid_config


@pytest.mark.parametrize("configs", [{}, {"remote.storage.enable": "false"}, {"retention.ms": "5"}])
def test_disabling_remote_storage_without_deleting_its_data_is_rejected(configs: dict[str, str]) -> None:
    existing = {"remote.storage.enable": "TRUE"}

    code, message = rejection_of(lambda: validate_topic_configs(configs, existing=existing))

    assert code is ErrorCode.invalid_config
    assert "invalid to disable remote storage without deleting" in message
    validate_topic_configs(configs | {"remote.log.delete.on.disable": "true"}, existing=existing)
    validate_topic_configs(configs, existing={"remote.storage.enable": "false"})


# --- brokers


def test_the_error_for_read_only_keys_names_all_of_them() -> None:
    changes = {"node.id": "1", "log.retention.ms": "1", "controller.quorum.voters": "x"}

    assert rejection_of(lambda: validate_broker_configs(changes, per_broker=True)) == (
        ErrorCode.invalid_request,
        "Cannot update these configs dynamically: controller.quorum.voters, node.id",
    )


@pytest.mark.parametrize(
    ("name", "value", "for_all"),
    [
        ("log.retention.ms", "1", True),
        ("max.connections", "10", True),
        ("listener.name.external.max.connections", "10", True),
        ("listener.name.external.num.network.threads", "2", True),
        ("listeners", "PLAINTEXT://:1", False),
        ("ssl.client.auth", "required", False),
        ("listener.name.external.ssl.keystore.location", "/keys", False),
        ("listener.name.external.plain.sasl.jaas.config", "x", False),
        ("a.plugins.own.key", "x", True),
    ],
)
def test_per_broker_keys_are_rejected_as_cluster_defaults(name: str, value: str, for_all: bool) -> None:
    validate_broker_configs({name: value}, per_broker=True)
    if for_all:
        validate_broker_configs({name: value}, per_broker=False)
    else:
        code, message = rejection_of(lambda: validate_broker_configs({name: value}, per_broker=False))
        assert code is ErrorCode.invalid_request
        assert message.endswith(f"broker id must be specified: {name}")


def test_a_listener_key_is_validated_like_its_base_key() -> None:
    code, message = rejection_of(
        lambda: validate_broker_configs({"listener.name.x.max.connections": "many"}, per_broker=True)
    )

    assert code is ErrorCode.invalid_request
    assert "Not a number of type INT" in message


def test_a_value_with_a_config_provider_placeholder_is_not_validated() -> None:
    validate_broker_configs({"log.retention.ms": "${file:/etc/keys:retention}"}, per_broker=True)


def test_a_broker_value_above_the_length_limit_is_rejected() -> None:
    code, _ = rejection_of(lambda: validate_broker_configs({"any": "x" * 32768}, per_broker=True))

    assert code is ErrorCode.invalid_config


@pytest.mark.parametrize(("name", "node"), [("", None), ("0", 0), ("2147483647", 2147483647), ("+7", 7)])
def test_broker_id_of_parses_an_id_or_the_cluster_default(name: str, node: int | None) -> None:
    assert broker_id_of(name) == node


@pytest.mark.parametrize("name", ["-1", "one", "1.0", "2147483648", " 1", "1_0", "9" * 5000])
def test_broker_id_of_rejects_invalid_names(name: str) -> None:
    code, _ = rejection_of(lambda: broker_id_of(name))

    assert code is ErrorCode.invalid_request


# --- groups


@pytest.mark.parametrize(
    ("configs", "static", "why"),
    [
        ({"consumer.session.timeout.ms": "45000"}, {}, None),
        ({"consumer.session.timeout.ms": "44999"}, {}, "than or equal to group.consumer.min.session.timeout.ms"),
        ({"consumer.session.timeout.ms": "60001"}, {}, "less than or equal to group.consumer.max.session.timeout.ms"),
        ({"consumer.session.timeout.ms": "100"}, {"group.consumer.min.session.timeout.ms": "1"}, "be greater than"),
        ({"consumer.session.timeout.ms": "100", "consumer.heartbeat.interval.ms": "99"},
         {"group.consumer.min.session.timeout.ms": "1", "group.consumer.min.heartbeat.interval.ms": "1"}, None),
        ({"share.delivery.count.limit": "11"}, {}, "group.share.max.delivery.count.limit (10), but it is 11"),
        ({"share.partition.max.record.locks": "4001"}, {}, "group.share.max.partition.max.record.locks"),
        ({"streams.num.standby.replicas": "3"}, {}, "group.streams.max.standby.replicas"),
        ({"streams.assignment.interval.ms": "15001"}, {}, "group.streams.max.assignment.interval.ms"),
        ({"streams.initial.rebalance.delay.ms": "999999"}, {}, None),
        ({"share.isolation.level": "serializable"}, {}, "String must be one of: read_committed, read_uncommitted"),
        ({"consumer.session": "1"}, {}, "Unknown group config name: consumer.session"),
    ],
)  # fmt: skip
def test_group_configs_outside_their_bounds_are_rejected(
    configs: dict[str, str], static: dict[str, str], why: str | None
) -> None:
    def validate() -> None:
        validate_group_configs(configs, static=static)

    if why is None:
        validate()
    else:
        code, message = rejection_of(validate)
        assert code is ErrorCode.invalid_config
        assert why in message


# --- client metrics


@pytest.mark.parametrize(
    "configs",
    [
        {},
        {"metrics": "*", "interval.ms": "100"},
        {"interval.ms": "3600000"},
        {"match": "client_id=a.*,client_software_name=\\p{Alpha}+"},
        {"match": " client_source_port = 9\\d+ "},
    ],
)
def test_valid_client_metrics_configs_are_accepted(configs: dict[str, str]) -> None:
    validate_client_metrics_configs(configs)


@pytest.mark.parametrize(
    ("configs", "code"),
    [
        ({"interval.ms": "3600001"}, ErrorCode.invalid_request),
        ({"interval": "100"}, ErrorCode.invalid_request),
        ({"interval.ms": "soon"}, ErrorCode.invalid_config),
        ({"interval.ms": None}, ErrorCode.invalid_config),
        ({"match": "client_id"}, ErrorCode.invalid_config),
        ({"match": "client_id="}, ErrorCode.invalid_config),
        ({"match": "client_id=a=b"}, ErrorCode.invalid_config),
        ({"match": "client_id=(a"}, ErrorCode.invalid_config),
        ({"match": "client_name=a"}, ErrorCode.invalid_config),
    ],
)
def test_invalid_client_metrics_configs_are_rejected(configs: dict[str, str | None], code: ErrorCode) -> None:
    assert rejection_of(lambda: validate_client_metrics_configs(configs))[0] is code


# --- lists

TOPIC = ResourceType.TOPIC


@pytest.mark.parametrize(
    ("current", "additions", "result"),
    [
        (None, "compact", "delete,compact"),
        (None, "delete", "delete"),
        ("compact", "delete, compact", "compact,delete"),
        ("", "compact", "compact"),
        ("compact , delete", "", "compact,delete"),
    ],
)
def test_append_adds_missing_members_at_the_end(current: str | None, additions: str, result: str) -> None:
    assert append_to_list(TOPIC, "cleanup.policy", current, additions) == result


@pytest.mark.parametrize(
    ("current", "removals", "result"),
    [
        (None, "delete", ""),
        (None, "compact", "delete"),
        ("compact, delete", "compact,nothing", "delete"),
        ("compact,compact,delete", "compact", "delete"),
    ],
)
def test_subtract_removes_the_members_that_are_present(
    current: str | None, removals: str, result: str
) -> None:
    assert subtract_from_list(TOPIC, "cleanup.policy", current, removals) == result


@pytest.mark.parametrize(
    ("resource", "name"),
    [(TOPIC, "retention.ms"), (TOPIC, "unknown"), (ResourceType.BROKER_LOGGER, "listeners"), (3, "x")],
)
def test_append_and_subtract_reject_keys_that_are_not_lists(resource: int, name: str) -> None:
    for change, operation in (
        (append_to_list, "APPEND"),
        (subtract_from_list, "SUBTRACT"),
    ):
        code, message = rejection_of(lambda change=change: change(resource, name, None, "x"))
        assert code is ErrorCode.invalid_config
        assert message.startswith(f"Can't {operation} to key {name} because its type is not LIST.")


words = st.lists(st.sampled_from(["0:1", "0:2", "1:1", "2:7", "*"]), unique=True).map(",".join)
REPLICAS = "leader.replication.throttled.replicas"


@given(words, words)
def test_append_gives_the_union_and_subtract_reverses_it(current: str, more: str) -> None:
    both = append_to_list(TOPIC, REPLICAS, current, more)

    assert both.startswith(current)
    assert set(filter(None, both.split(","))) == set(filter(None, f"{current},{more}".split(",")))
    assert append_to_list(TOPIC, REPLICAS, both, more) == both
    assert subtract_from_list(TOPIC, REPLICAS, both, both) == ""
    assert not set(subtract_from_list(TOPIC, REPLICAS, both, more).split(",")) & set(more.split(",")) - {""}


# --- what came with 4.4


@pytest.mark.parametrize(
    ("configs", "why"),
    [
        (
            {"local.retention.ms": "5000", "remote.copy.lag.ms": "5001"},
            "local.retention.ms (effective value: 5000)",
        ),
        (
            {"retention.ms": "5000", "remote.copy.lag.ms": "5001"},
            "local.retention.ms (effective value: 5000)",
        ),
        (
            {"retention.bytes": "70", "remote.copy.lag.bytes": "71"},
            "local.retention.bytes (effective value: 70)",
        ),
        ({"retention.ms": "5000", "remote.copy.lag.ms": "5000"}, None),
        ({"retention.ms": "-1", "remote.copy.lag.ms": "99999"}, None),
        ({"retention.ms": "5000", "remote.copy.lag.ms": "-1"}, None),
    ],
)
def test_a_remote_copy_lag_above_the_local_retention_is_rejected(
    configs: dict[str, str], why: str | None
) -> None:
    told = {"remote.storage.enable": "true", **configs}
    if why is None:
        validate_topic_configs(told, remote_storage_system=True)
    else:
        with pytest.raises(RequestRejected, match=re.escape(why)) as rejection:
            validate_topic_configs(told, remote_storage_system=True)
        assert rejection.value.code is ErrorCode.invalid_config
    validate_topic_configs(configs)


@pytest.mark.parametrize(
    ("key", "value", "why"),
    [
        ("streams.assignor.name", "sticky", None),
        (
            "streams.assignor.name",
            "mine",
            "not a registered task assignor. Registered assignors are: [sticky]",
        ),
        ("errors.deadletterqueue.topic.name", "dlq.orders", None),
        ("errors.deadletterqueue.topic.name", "__dlq", "must not start with '__'"),
        ("consumer.assignor.offload.enable", "false", None),
        ("share.assignor.offload.enable", "false", None),
        ("streams.assignor.offload.enable", "no", "Expected value to be either true or false"),
        ("streams.task.offset.interval.ms", "15000", None),
        ("streams.task.offset.interval.ms", "14999", "group.streams.min.task.offset.interval.ms (15000)"),
        ("streams.num.warmup.replicas", "20", None),
        ("streams.num.warmup.replicas", "21", "group.streams.max.warmup.replicas (20)"),
        ("streams.acceptable.recovery.lag", "0", None),
        ("streams.acceptable.recovery.lag", "-1", "Value must be at least 0"),
        ("streams.rack.aware.assignment.tags", "", None),
        ("streams.rack.aware.assignment.tags", "zone, cluster", None),
        ("streams.rack.aware.assignment.tags", "zone,rack , zone", "must not contain duplicate tag keys"),
    ],
)
def test_group_keys_of_kafka_4_4_are_validated(key: str, value: str, why: str | None) -> None:
    if why is None:
        validate_group_configs({key: value})
    else:
        with pytest.raises(RequestRejected, match=re.escape(why)):
            validate_group_configs({key: value})


def test_undocumented_group_keys_are_described_only_when_set() -> None:
    """Kafka's defaults, and its broker keys behind them."""
    defaults = {
        "consumer.assignor.offload.enable": "true",
        "share.assignor.offload.enable": "true",
        "streams.acceptable.recovery.lag": "10000",
        "streams.assignor.offload.enable": "true",
        "streams.num.warmup.replicas": "2",
        "streams.task.offset.interval.ms": "60000",
    }
    node = NodeConfigs()

    assert not defaults.keys() & {config.name for config in effective_group_configs({}, node)}
    for config in effective_group_configs(defaults, node, defaults):
        assert [(one.name, one.value) for one in config.synonyms] == [
            (config.name, defaults[config.name]),
            (f"group.{config.name}", defaults[config.name]),
        ]


def test_an_assignor_that_the_node_configures_is_accepted() -> None:
    validate_group_configs(
        {"streams.assignor.name": "mine"}, static={"group.streams.assignors": "mine,sticky"}
    )
