"""What operators ask for, and what the controllers do by themselves."""

from collections.abc import Iterable
from typing import Final

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.protocol import brokers, configs, features, topics
from quorate.metadata.records.features import ELR_SINCE, ELR_VERSION, METADATA_VERSION, METADATA_VERSIONS
from tests.e2e.differential.comparison import BALANCE_CHECK, UNCLEAN_CHECK, Event
from tests.e2e.differential.lockstep.cluster import Cluster
from tests.e2e.differential.lockstep.marks import marked_last
from tests.e2e.differential.messages import MIN_ISR, UNCLEAN
from tests.e2e.differential.side import Key, by_topic
from tests.e2e.differential.world import NotNow

_TIMEOUT_MS: Final = 60_000
_ENOUGH_PARTITIONS: Final = 14
_SET, _DELETE = range(2)
_UPGRADE, _SAFE_DOWNGRADE = 1, 2

# ---- topics


def _replicas(cluster: Cluster, count: int) -> tuple[int, ...]:
    """Marked brokers come last, because `marks` can reorder the state, but not a request."""
    registered = sorted(cluster.image.cluster.brokers)
    if not registered:
        raise NotNow
    return marked_last(cluster.rng.sample(registered, min(count, len(registered))), cluster.pair.state)


def create_topic(cluster: Cluster) -> None:
    if len(cluster.partitions) >= _ENOUGH_PARTITIONS:
        raise NotNow
    rng = cluster.rng
    settings = {UNCLEAN: "true"} if cluster.chance(0.15) else {}
    if cluster.chance(0.75):
        settings[MIN_ISR] = rng.choice("12223")
    factor = rng.choice((1, 2, 2, 3, 3, 3, 3, 4))
    topic = topics.CreatableTopic(
        name=f"t{cluster.image.offset}",
        configs=tuple(topics.CreatableTopicConfig(name=key, value=value) for key, value in settings.items()),
        assignments=tuple(
            topics.CreatableReplicaAssignment(partition_index=index, broker_ids=_replicas(cluster, factor))
            for index in range(rng.randint(2, 5))
        ),
    )
    cluster.send(topics.CreateTopicsRequest(topics=(topic,), timeout_ms=_TIMEOUT_MS))


def delete_topic(cluster: Cluster) -> None:
    topic = topics.DeleteTopicState(topic_id=cluster.topic_id(cluster.some_topic()))
    cluster.send(topics.DeleteTopicsRequest(topics=(topic,), timeout_ms=_TIMEOUT_MS))


# ---- reassignments


def reassign(cluster: Cluster) -> None:
    def target(key: Key) -> tuple[int, ...]:
        partition = cluster.partitions[key]
        factor = len(partition.replicas) - len(partition.adding_replicas)
        return _replicas(cluster, max(1, factor + cluster.rng.choice((0, 0, 0, 1, -1))))

    _alter_reassignments(cluster, [(key, target(key)) for key in cluster.some_partitions(0.2)])


def cancel_reassignments(cluster: Cluster) -> None:
    keys = cluster.some_partitions(0.5, lambda partition: partition.is_reassigning)
    _alter_reassignments(cluster, [(key, None) for key in keys])


def reassign_twice(cluster: Cluster) -> None:
    """Kafka's admin client sends no such request."""
    key = Key(cluster.some_topic(), 0)
    _alter_reassignments(cluster, [(key, _replicas(cluster, 2)) for _ in range(2)], may_follow_kafka=False)


def _alter_reassignments(
    cluster: Cluster, targets: Iterable[tuple[Key, tuple[int, ...] | None]], *, may_follow_kafka: bool = True
) -> None:
    entries: dict[str, list[topics.ReassignablePartition]] = {}
    for key, replicas in targets:
        entry = topics.ReassignablePartition(partition_index=key.partition, replicas=replicas)
        entries.setdefault(key.topic, []).append(entry)
    if not entries:
        raise NotNow
    request = topics.AlterPartitionReassignmentsRequest(
        topics=tuple(
            topics.ReassignableTopic(name=name, partitions=tuple(entries[name])) for name in entries
        ),
        allow_replication_factor_change=cluster.chance(0.9),
        timeout_ms=_TIMEOUT_MS,
    )
    cluster.send(request, may_follow_kafka=may_follow_kafka)


# ---- elections


def elect_leaders(cluster: Cluster) -> None:
    entries = tuple(
        topics.TopicPartitions(topic=name, partitions=tuple(key.partition for key in keys))
        for name, keys in by_topic(cluster.some_partitions(0.6))
    )
    election_type = int(cluster.chance(0.3))
    cluster.send(
        topics.ElectLeadersRequest(
            election_type=election_type, topic_partitions=entries, timeout_ms=_TIMEOUT_MS
        )
    )


def run_periodic_check(cluster: Cluster) -> None:
    is_balancing = cluster.chance(0.65)
    event = Event(BALANCE_CHECK if is_balancing else UNCLEAN_CHECK)
    cluster.pair.step(event, lambda: cluster.pair.leader.start_periodic_check(is_balancing=is_balancing))


def fail_over(cluster: Cluster) -> None:
    cluster.pair.fail_over(from_snapshot=cluster.chance(0.5))


# ---- the cluster


def unregister_broker(cluster: Cluster) -> None:
    broker = cluster.some_broker(is_running=cluster.chance(0.2))
    broker.stop(cleanly=broker.has_stopped_cleanly and not broker.is_running)
    cluster.send(brokers.UnregisterBrokerRequest(broker_id=broker.id))


def change_config(cluster: Cluster) -> None:
    values = {MIN_ISR: ("1", "2", "3", "+2"), UNCLEAN: ("true", "TRUE", "false", "false", "False")}
    key = cluster.rng.choice([*values])
    value = None if cluster.chance(0.15) else cluster.rng.choice(values[key])
    _alter_config(cluster, "" if cluster.chance(0.25) else cluster.some_topic(), key, value)


def switch_mark(cluster: Cluster) -> None:
    if not cluster.has_marks:
        raise NotNow
    broker_id = cluster.rng.choice([*cluster.brokers])
    is_marked = broker_id in cluster.image.configs.guardrails.leads_last
    _alter_config(cluster, "", f"quorate.guard.leads.last.{broker_id}", None if is_marked else "true")


def _alter_config(cluster: Cluster, topic: str, key: str, value: str | None) -> None:
    """Without a topic, the value is that of the cluster."""
    change = configs.IncrementalAlterableConfig(
        name=key, config_operation=_SET if value else _DELETE, value=value
    )
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=int(ResourceType.TOPIC if topic else ResourceType.BROKER),
        resource_name=topic,
        configs=(change,),
    )
    cluster.send(configs.IncrementalAlterConfigsRequest(resources=(resource,)))


def change_feature(cluster: Cluster) -> None:
    """Switches eligible leader replicas, or upgrades to a metadata.version that has them."""
    if not cluster.changes_features:
        raise NotNow
    name, level = ELR_VERSION, 1 - cluster.image.features.level(ELR_VERSION)
    if cluster.image.features.metadata_version < ELR_SINCE:
        name, level = METADATA_VERSION, cluster.rng.randint(ELR_SINCE, max(METADATA_VERSIONS))
    update = features.FeatureUpdateKey(
        feature=name, max_version_level=level, upgrade_type=_UPGRADE if level else _SAFE_DOWNGRADE
    )
    cluster.send(features.UpdateFeaturesRequest(feature_updates=(update,), timeout_ms=_TIMEOUT_MS))


STEPS: Final = {
    create_topic: 3,
    delete_topic: 1,
    reassign: 5,
    cancel_reassignments: 2,
    reassign_twice: 0.2,
    elect_leaders: 3,
    run_periodic_check: 4,
    fail_over: 1,
    unregister_broker: 0.6,
    change_config: 2.5,
    switch_mark: 2,
    change_feature: 1.5,
}
