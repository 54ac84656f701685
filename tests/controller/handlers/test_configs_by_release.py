"""A cluster gets the configs of the release that its brokers run. tests/kafka_says holds the tables to Kafka's."""

import pytest

from quorate.controller.handlers.configs import alter_configs, config_record, incremental_alter_configs
from quorate.controller.handlers.topics import create_topics
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import configs, topics
from quorate.metadata.records import UnregisterBrokerRecord
from quorate.server.queries.configs import DescribingNode, describe_configs_response
from tests.controller.cluster_state import ClusterState
from tests.controller.handlers.config_requests import BROKER, SET, TOPIC, resource

OF_3_9 = {
    "message.downconversion.enable": "false",
    "message.timestamp.difference.max.ms": "86400000",
    "message.format.version": "2.8.1",
    "segment.bytes": "14",
}


def cluster_of(*highest_levels):
    """It has a lightweight broker too, which says nothing about the release."""
    cluster = ClusterState()
    cluster.add_broker(100, lightweight=True)
    for broker_id, level in enumerate(highest_levels):
        cluster.add_broker(broker_id, features={"metadata.version": (1, level)}, fenced=broker_id > 0)
    cluster.add_topic("t", (100,))
    return cluster


def create(cluster, values, validate_only=False):
    entries = tuple(topics.CreatableTopicConfig(name=key, value=value) for key, value in values.items())
    topic = topics.CreatableTopic(name="new", num_partitions=1, replication_factor=1, configs=entries)
    request = topics.CreateTopicsRequest(topics=(topic,), validate_only=validate_only)
    return cluster.run(create_topics, request).topics[0]


def change(cluster, values, validate_only=False, kind=TOPIC, name="t"):
    changed = resource(kind, name, *((SET, key, value) for key, value in values.items()))
    request = configs.IncrementalAlterConfigsRequest(resources=(changed,), validate_only=validate_only)
    return cluster.run(incremental_alter_configs, request).responses[0]


def replace(cluster, values, validate_only=False, kind=TOPIC, name="t"):
    entries = tuple(configs.AlterableConfig(name=key, value=value) for key, value in values.items())
    replaced = configs.AlterConfigsResource(resource_type=kind, resource_name=name, configs=entries)
    request = configs.AlterConfigsRequest(resources=(replaced,), validate_only=validate_only)
    return cluster.run(alter_configs, request).responses[0]


def values_in(result):
    return {config.name: config.value for config in result.configs}


def described(cluster, kind=TOPIC, name="t"):
    asked = configs.DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=None)
    node = DescribingNode(node_id=100, static={}, own_keys={})
    request = configs.DescribeConfigsRequest(resources=(asked,))
    return values_in(describe_configs_response(cluster.image, request, node).results[0])


@pytest.mark.parametrize("validate_only", [False, True])
@pytest.mark.parametrize("write", [create, change, replace])
@pytest.mark.parametrize("key", OF_3_9)
def test_configs_of_3_9_are_accepted_only_while_all_of_kafkas_brokers_run_it(key, write, validate_only):
    values = {key: OF_3_9[key]}

    assert write(cluster_of(21, 21), values, validate_only).error_code is ErrorCode.none
    for levels in ((), (21, 22), (33,)):
        refused = write(cluster_of(*levels), values, validate_only)
        assert refused.error_code is ErrorCode.invalid_config
        assert f"Kafka 4 has {'limited' if key == 'segment.bytes' else 'removed'} it" in refused.error_message


def test_the_rules_of_3_9_return_when_the_last_newer_broker_is_unregistered():
    cluster = cluster_of(21, 25)
    assert change(cluster, OF_3_9).error_code is ErrorCode.invalid_config

    cluster.replay([UnregisterBrokerRecord(broker_id=1, broker_epoch=cluster.broker(1).epoch)])

    assert change(cluster, OF_3_9).error_code is ErrorCode.none
    assert described(cluster).items() >= OF_3_9.items()


@pytest.mark.parametrize("level", [21, 25])
def test_a_value_that_no_release_accepts_is_not_blamed_on_kafka_4(level):
    assert "Kafka 4" not in create(cluster_of(level), {"segment.bytes": "13"}).error_message


def test_a_key_that_the_brokers_lack_is_refused():
    assert "Kafka 4 has added it" in create(cluster_of(21), {"remote.copy.lag.ms": "1"}).error_message


@pytest.mark.parametrize(("level", "after_ms", "converts"), [(21, 2**63 - 1, "true"), (25, 3_600_000, None)])
def test_the_defaults_are_those_of_the_brokers(level, after_ms, converts):
    cluster = cluster_of(level)

    for shown in (described(cluster), values_in(create(cluster, {}))):
        assert shown["message.timestamp.after.max.ms"] == str(after_ms)
        assert shown.get("message.downconversion.enable") == converts


def test_topics_inherit_the_broker_configs_of_3_9():
    cluster = cluster_of(21)
    defaults = {"log.segment.bytes": "1000", "log.message.downconversion.enable": "false"}

    assert change(cluster, defaults, kind=BROKER, name="").error_code is ErrorCode.none

    assert described(cluster, BROKER, "") == defaults
    assert {key: described(cluster)[key.removeprefix("log.")] for key in defaults} == defaults
    assert "Kafka 4 has limited" in change(cluster_of(25), defaults, kind=BROKER, name="").error_message


@pytest.mark.parametrize("write", [change, replace])
@pytest.mark.parametrize(("kind", "name", "prefix"), [(TOPIC, "t", ""), (BROKER, "", "log.")])
def test_stored_values_that_a_request_repeats_block_no_other_change(write, kind, name, prefix):
    cluster = cluster_of(25)
    stored = {prefix + key: value for key, value in OF_3_9.items()}
    cluster.replay([config_record(kind, name, key, value) for key, value in stored.items()])
    wanted = stored | {f"{prefix}retention.ms": "5"}

    assert write(cluster, wanted, kind=kind, name=name).error_code is ErrorCode.none
    assert write(cluster, wanted | {f"{prefix}segment.bytes": "15"}, kind=kind, name=name).error_code
    assert dict(cluster.image.configs.of(kind, name)) == wanted


@pytest.mark.parametrize(("kind", "name", "prefix"), [(TOPIC, "t", ""), (BROKER, "", "log.cleaner.")])
def test_a_repeated_value_still_constrains_a_changed_one(kind, name, prefix):
    cluster, stored = cluster_of(25), {f"{prefix}min.compaction.lag.ms": "10"}
    replace(cluster, stored, kind=kind, name=name)

    refused = replace(cluster, stored | {f"{prefix}max.compaction.lag.ms": "9"}, kind=kind, name=name)

    assert "conflict" in refused.error_message


def test_create_topics_returns_values_as_they_were_set():
    cluster = cluster_of(25)
    change(cluster, {"log.preallocate": "TRUE"}, kind=BROKER, name="")

    shown = values_in(create(cluster, {"min.cleanable.dirty.ratio": "0.010"}))

    assert (shown["min.cleanable.dirty.ratio"], shown["preallocate"]) == ("0.010", "TRUE")
    assert described(cluster, name="new")["min.cleanable.dirty.ratio"] == "0.01"
