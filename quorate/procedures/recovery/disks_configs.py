"""Compares recovered configs with the brokers' disks in a quorum recovery (pure). It guesses the configs of topics
that exist only on disk, suspends retention and compaction where outdated values would remove messages, and finds
dynamic configs that a broker would reject.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.disks.kafka_disks.coordinator_logs import OFFSETS, TRANSACTIONS
from quorate.disks.kafka_disks.effective import is_illegal_thread_change, is_true, known
from quorate.disks.kafka_disks.inventory import Inventory
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.configs.effective import NodeConfigs, effective_topic_configs, effective_topic_value
from quorate.metadata.configs.java_values import MAX_LONG
from quorate.metadata.configs.keys import base_name, key_for
from quorate.metadata.configs.losses import POLICY, known_value
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import ConfigRecord
from quorate.procedures.recovery.disks import Disks, StoredReplica
from quorate.procedures.recovery.remarks import RecoveryRisk, RemarkKind, partitions_text

_LOOK_AHEAD_MS: Final = 86_400_000
_ORIGINS: Final = {
    ConfigSource.TOPIC: "the topic",
    ConfigSource.DYNAMIC_BROKER: "the dynamic configs of broker {broker_id}",
    ConfigSource.DYNAMIC_DEFAULT_BROKER: "the cluster's dynamic defaults",
    ConfigSource.STATIC_BROKER: "the brokers' configuration files",
    ConfigSource.DEFAULT: "Kafka's defaults",
}

TIERED: Final = "remote.storage.enable"
KEEP_EVERYTHING: Final = {"cleanup.policy": "delete", "retention.bytes": "-1", "retention.ms": "-1"}
"""Topic configs that remove no messages. They set the policy too, because the default may be compaction."""
_NO_COMPACTION: Final = dict.fromkeys(("min.compaction.lag.ms", "max.compaction.lag.ms"), str(MAX_LONG))
"""Suspends compaction without changing cleanup.policy, which Kafka Connect and others check when they start."""
_SUSPENDED: Final = KEEP_EVERYTHING | _NO_COMPACTION


@attrs.frozen(kw_only=True)
class _InternalTopic:
    """How one of Kafka's coordinators creates its topic."""

    prefix: str
    """The prefix of the broker settings for this topic."""
    fixed: Mapping[str, str]
    has_min_isr: bool


_INTERNAL: Final = {
    OFFSETS: _InternalTopic(
        prefix="offsets.topic",
        fixed={"cleanup.policy": "compact", "compression.type": "producer"},
        has_min_isr=False,
    ),
    TRANSACTIONS: _InternalTopic(
        prefix="transaction.state.log",
        fixed={
            "cleanup.policy": "compact",
            "compression.type": "uncompressed",
            "unclean.leader.election.enable": "false",
        },
        has_min_isr=True,
    ),
    "__share_group_state": _InternalTopic(
        prefix="share.coordinator.state.topic",
        fixed={"cleanup.policy": "delete", "compression.type": "producer", "retention.ms": "-1"},
        has_min_isr=True,
    ),
}


def guessed_configs(topic: str, broker: Inventory) -> dict[str, str]:
    """Returns the configs of a topic that only the disks know."""
    internal = _INTERNAL.get(topic)
    if internal is None:
        return dict(KEEP_EVERYTHING)
    configs = {**internal.fixed, "segment.bytes": str(_setting(broker, f"{internal.prefix}.segment.bytes"))}
    if internal.has_min_isr:
        configs["min.insync.replicas"] = str(_setting(broker, f"{internal.prefix}.min.isr"))
    return configs


def configured_partitions(topic: str, broker: Inventory) -> int:
    """Returns the size of an internal topic, or 0. With fewer partitions, groups would be sought in the wrong one."""
    internal = _INTERNAL.get(topic)
    return 0 if internal is None else _setting(broker, f"{internal.prefix}.num.partitions")


def _setting(broker: Inventory, name: str) -> int:
    if (configured := _number(broker.file.get(name))) is not None:
        return configured
    key = key_for(ResourceType.BROKER, name)
    assert key is not None
    assert key.default is not None
    return int(key.default)


def _number(text: str | None) -> int | None:
    try:
        return int(text or "")
    except ValueError:
        return None


def rejected_configs(image: MetadataImage, disks: Disks) -> Iterator[RecoveryRisk]:
    """Yields a remark for each broker that will reject all its dynamic configs when it starts (KAFKA-20890)."""
    for broker in disks.inventories:
        if steps := _rejected_thread_counts(_stored_configs(image, broker)):
            yield RecoveryRisk(RemarkKind.REJECTED_CONFIGS, f"broker {broker.broker_id}", "; ".join(steps))


def _stored_configs(image: MetadataImage, broker: Inventory) -> NodeConfigs:
    return NodeConfigs(
        broker_dynamic=image.configs.of(ResourceType.BROKER, str(broker.broker_id)),
        cluster_dynamic=image.configs.of(ResourceType.BROKER, ""),
        static=known(broker.file),
    )


def _rejected_thread_counts(configs: NodeConfigs) -> list[str]:
    """Describes each dynamic thread count that is less than half, or more than twice, its value at startup."""
    steps = []
    for name, dynamic in sorted({**configs.cluster_dynamic, **configs.broker_dynamic}.items()):
        key = key_for(ResourceType.BROKER, name)
        default = None if key is None else key.default
        at_start = configs.static.get(name) or configs.static.get(base_name(name)) or default
        if at_start is not None and is_illegal_thread_change(name, at_start, dynamic):
            steps.append(
                f"{name} is {at_start} in its configuration file, and the dynamic value is {dynamic}"
            )
    return steps


def _applied_configs(image: MetadataImage, broker: Inventory) -> NodeConfigs:
    stored = _stored_configs(image, broker)
    if _rejected_thread_counts(stored):
        return NodeConfigs(static=stored.static)
    return stored


def suspend_removals(
    image: MetadataImage, disks: Disks, at_ms: int
) -> tuple[MetadataImage, list[RecoveryRisk]]:
    """Overrides the topic configs under which brokers would compact messages, or delete them within a day of `at_ms`.

    It returns the new image, and remarks that name the former values and where they came from.
    """
    defaults = {broker.broker_id: _applied_configs(image, broker) for broker in disks.inventories}
    delta, remarks = MetadataDelta(image), list[RecoveryRisk]()
    for name, stored in sorted(disks.by_topic.items()):
        if (topic := image.topics.by_name(name)) is None:
            continue
        configs, ids = image.configs.of(ResourceType.TOPIC, name), (uuid_to_text(topic.id), None)
        in_force = {
            broker_id: {key: effective_topic_value(key, configs, defaults[broker_id]) for key in _SUSPENDED}
            for broker_id in {holder.broker_id for holder in stored}
        }
        affected: dict[tuple[str, str], set[int]] = {}
        for holder in (holder for holder in stored if holder.replica.topic_id in ids):
            values = in_force[holder.broker_id]
            for key in _removing_keys(holder, values, at_ms + _LOOK_AHEAD_MS):
                (config,) = effective_topic_configs(configs, defaults[holder.broker_id], [key])
                origin = _ORIGINS[config.source].format(broker_id=holder.broker_id)
                cause = f"{key}={values[key] or '?'} from {origin}"
                affected.setdefault((key, cause), set()).add(holder.replica.partition)
        for (key, cause), indexes in affected.items():
            kind = RemarkKind.COMPACTION if key in _NO_COMPACTION else RemarkKind.RETENTION
            remarks.append(RecoveryRisk(kind, name, f"{cause}, in {partitions_text(sorted(indexes))}"))
            delta.replay(
                ConfigRecord(
                    resource_type=int(ResourceType.TOPIC), resource_name=name, name=key, value=_SUSPENDED[key]
                )
            )
    return delta.apply(image.provenance), remarks


def _removing_keys(stored: StoredReplica, values: Mapping[str, str | None], until_ms: int) -> Iterator[str]:
    """Yields the configs that would remove messages of this replica. An unknown value counts as one that does."""
    extent = stored.extent
    if extent is None:
        return
    policy = known_value(POLICY, values[POLICY])
    if (policy is None or "compact" in policy) and stored.replica.topic not in _INTERNAL:
        yield from (key for key, never in _NO_COMPACTION.items() if values[key] != never)
    if policy is not None and "delete" not in policy:
        return
    # Retention removes whole segments, the oldest first. Those in tiered storage have an unknown age and size.
    for key, highest_harmful in (
        ("retention.ms", until_ms - extent.first_segment_time_ms - 1),
        ("retention.bytes", extent.size_bytes - extent.first_segment_bytes),
    ):
        limit = _number(values[key])
        if limit is None or 0 <= limit <= (MAX_LONG if extent.starts_before_its_files else highest_harmful):
            yield key


def needs_tiering(configs: Mapping[str, str], stored: Sequence[StoredReplica]) -> bool:
    """Tells whether a topic has remote segments but not the config. Its broker would move the log's start past them."""
    if is_true(configs.get(TIERED)) or "compact" in configs.get("cleanup.policy", ""):
        return False
    return any(holder.extent is not None and holder.extent.starts_before_its_files for holder in stored)
