"""Converts ZooKeeper's topic and broker configs for the target Kafka release, and validates them (pure)."""

from collections.abc import Iterator, Mapping
from typing import Final

from quorate.admin.client.hold import HOLD
from quorate.disks.kafka_disks.effective import LISTENER_KEYS, is_true
from quorate.metadata.configs.java_values import MAX_LONG
from quorate.metadata.configs.releases import (
    KAFKA_3_9,
    KAFKA_4,
)
from quorate.metadata.configs.validation import validate_broker_configs, validate_topic_configs
from quorate.metadata.errors import RequestRejected
from quorate.metadata.findings import Category
from quorate.metadata.image.configs import TOPIC
from quorate.procedures.offline_migration.formats import Target
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.issues import FindingCollector

VENDORS_TIERING: Final = "confluent.tier.enable"
JMX_REPORTER: Final = "org.apache.kafka.common.metrics.JmxReporter"

_DIFFERENCE: Final = "message.timestamp.difference.max.ms"
_SUCCESSORS: Final = ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms")
_FORMAT: Final = "message.format.version"
_REMOVED_IN_4: Final = (_DIFFERENCE, "message.downconversion.enable")
_OF_ZOOKEEPER: Final = ("zookeeper.", "password.encoder.")
_RELEASES: Final = {Target.KAFKA_3_9: KAFKA_3_9, Target.KAFKA_4_4: KAFKA_4}


def becomes_static(name: str, key: str) -> bool:
    """Whether a broker's dynamic config moves only into its file, because it would override what `prepare` writes.

    A dynamic map of protocols lacks the controllers' listener, so the broker would reject all its dynamic configs.
    """
    return key in HOLD or (bool(name) and key in LISTENER_KEYS)


def is_timestamp_limit(value: str | None) -> bool:
    """Whether a limit for one direction overrides the limit for both. In Kafka 3, the default does not, even if set."""
    return value is not None and value.strip() != str(MAX_LONG)


def converted_configs(
    kind: int, name: str, settings: Mapping[str, str], target: Target, issues: FindingCollector
) -> dict[str, str]:
    """Returns a topic's or broker's converted configs. Each change adds a warning, and each invalid value a
    blocker.
    """
    category, path = (
        (Category.TOPIC_CONFIGS, paths.topic_config(name))
        if kind == TOPIC
        else (Category.BROKER_CONFIGS, paths.broker_config(name))
    )
    prefix = "" if kind == TOPIC else "log."
    converted = dict(settings)
    for key in settings:
        if not _is_dropped(kind, key, prefix, target):
            continue
        value = converted.pop(key)
        successor_keys = [
            prefix + successor
            for successor in _SUCCESSORS
            if key == prefix + _DIFFERENCE and not is_timestamp_limit(converted.get(prefix + successor))
        ]
        converted.update(dict.fromkeys(successor_keys, value))
        if successor_keys:
            issues.warn(category, path, "config-renamed", f"{key} becomes {' and '.join(successor_keys)}", "")
        else:
            message = f"{key} is dropped: Kafka {target} in KRaft mode does not use it"
            issues.warn(category, path, "config-dropped", message, "")
    if kind != TOPIC:
        for key in [key for key in converted if becomes_static(name, key)]:
            del converted[key]
            issues.warn(category, path, "config-to-file", f"{key} moves into the brokers' new files", "")
        if target.is_kafka_4 and JMX_REPORTER not in converted.get("metric.reporters", JMX_REPORTER):
            converted["metric.reporters"] = ",".join(
                filter(None, (converted["metric.reporters"].strip(), JMX_REPORTER))
            )
            message = "metric.reporters gets JmxReporter: Kafka 4 has JMX only if it is listed"
            issues.warn(category, path, "config-changed", message, "")
    for why in _rejections(kind, name, converted, target):
        remedy = (
            "Change or delete the config with kafka-configs while the old cluster runs, or with "
            "Kafka's zookeeper-shell. A broker's read-only key belongs in its server.properties"
        )
        issues.block(category, path, "invalid-config", f"Kafka {target} rejects it: {why}", remedy)
    for key in ("remote.storage.enable", VENDORS_TIERING) if kind == TOPIC else ():
        if is_true(settings.get(key)):
            block_tiered_storage(issues, path, f"The topic {name}", key)
    return converted


def block_tiered_storage(issues: FindingCollector, where: str, who: str, key: str) -> None:
    message = f"{who} uses tiered storage ({key}), and inventories do not cover remote segments"
    issues.block(Category.TOPICS, where, "tiered-storage", message, "Use the migration of your own Kafka")


def _is_dropped(kind: int, key: str, prefix: str, target: Target) -> bool:
    """Returns whether the target release drops a key. Unknown broker keys stay, because a plugin may use them."""
    if key in [prefix + removed for removed in _REMOVED_IN_4]:
        return target.is_kafka_4
    if kind == TOPIC:
        return key == _FORMAT or key not in _RELEASES[target].topic_keys
    return key == prefix + _FORMAT or key.startswith(_OF_ZOOKEEPER)


def _rejections(kind: int, name: str, settings: Mapping[str, str], target: Target) -> Iterator[str]:
    """Yields the validation errors of individual values or, if there are none, that of their combination."""
    checked = {key: value for key, value in settings.items() if key != "remote.storage.enable"}
    singles = [why for key, value in checked.items() if (why := _rejection(kind, name, {key: value}, target))]
    yield from singles or filter(None, [_rejection(kind, name, checked, target)])


def _rejection(kind: int, name: str, settings: Mapping[str, str], target: Target) -> str | None:
    try:
        if kind == TOPIC:
            validate_topic_configs(settings, release=_RELEASES[target])
        else:
            validate_broker_configs(settings, per_broker=bool(name), release=_RELEASES[target])
    except RequestRejected as error:
        return error.message
    return None
