"""The requests of the phases, encoded before the clock starts (pure)."""

import functools
import re
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from benchmarks.controllers.channel import Prepared, prepare
from benchmarks.controllers.clusters import MIN_ISR, Topic
from benchmarks.controllers.partitions import Partition, Partitions
from quorate.metadata.image.guardrails import ON, GuardrailKind
from quorate.metadata.protocol import brokers, cluster, configs, features, topics
from quorate.metadata.records.features import ELR_VERSION

REPLICAS: Final = 3
_PARTITIONS_PER_REQUEST: Final = 5_000
"""Of the topics to create or delete. Kafka delays each batch by 25 ms, so small requests would measure that delay."""
ISR_CHANGES_PER_REQUEST: Final = 1_000
_ELECTIONS_PER_REQUEST: Final = 5_000
_CONFIGS_PER_REQUEST: Final = 1_000
_TIMEOUT_MS: Final = 600_000
_ERROR_CODE: Final = slice(9, 11)
"""In responses to AlterPartition and ElectLeaders: after the header and the throttle time."""
_DELETED: Final = re.compile(rb"benchmark-[\w-]+\..{16}\0\0", re.DOTALL)
"""In a response to DeleteTopics: a name, a topic id, and no error."""
_BROKER_RESOURCE: Final = 4


def enable_eligible_leaders() -> features.UpdateFeaturesRequest:
    update = features.FeatureUpdateKey(feature=ELR_VERSION, max_version_level=1)
    return features.UpdateFeaturesRequest(feature_updates=(update,))


def set_min_isr() -> configs.IncrementalAlterConfigsRequest:
    return _set_for_cluster([("min.insync.replicas", str(MIN_ISR))])


def set_guardrails(protected: Sequence[Topic], marked: int) -> list[configs.IncrementalAlterConfigsRequest]:
    keys = [
        GuardrailKind.LEADS_LAST.key(marked),
        *(GuardrailKind.PROTECT_TOPIC.key(topic.name) for topic in protected),
    ]
    return [_set_for_cluster(part) for part in _parts([(key, ON) for key in keys], _CONFIGS_PER_REQUEST)]


def _set_for_cluster(values: Sequence[tuple[str, str]]) -> configs.IncrementalAlterConfigsRequest:
    changes = tuple(
        configs.IncrementalAlterableConfig(name=key, config_operation=0, value=value) for key, value in values
    )
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=_BROKER_RESOURCE, resource_name="", configs=changes
    )
    return configs.IncrementalAlterConfigsRequest(resources=(resource,), validate_only=False)


def metadata(topic: Topic | None) -> Prepared:
    """None: all topics. The caller checks the response."""
    wanted = None if topic is None else (cluster.MetadataRequestTopic(name=topic.name),)
    return prepare(cluster.MetadataRequest(topics=wanted, allow_auto_topic_creation=False), lambda _: True)


def create_topics(wanted: Sequence[Topic]) -> list[Prepared]:
    return [
        prepare(
            topics.CreateTopicsRequest(topics=tuple(map(new_topic, part)), timeout_ms=_TIMEOUT_MS),
            functools.partial(_lists_configs, len(part)),
        )
        for part in _topic_parts(wanted)
    ]


def new_topic(topic: Topic) -> topics.CreatableTopic:
    return topics.CreatableTopic(
        name=topic.name,
        num_partitions=topic.partitions,
        replication_factor=REPLICAS,
        configs=tuple(topics.CreatableTopicConfig(name=name, value=value) for name, value in topic.configs),
    )


def delete_topics(unwanted: Sequence[Topic]) -> list[Prepared]:
    def request(part: Sequence[Topic]) -> Prepared:
        states = tuple(topics.DeleteTopicState(name=topic.name) for topic in part)
        return prepare(
            topics.DeleteTopicsRequest(topics=states, timeout_ms=_TIMEOUT_MS),
            lambda response: len(_DELETED.findall(response)) == len(part),
        )

    return [request(part) for part in _topic_parts(unwanted)]


def alter_isrs(
    partitions: Sequence[Partition],
    new_isr: Callable[[tuple[int, ...]], tuple[int, ...]],
    epochs: Mapping[int, int],
    per_request: int = ISR_CHANGES_PER_REQUEST,
) -> dict[int, list[Prepared]]:
    """The AlterPartition requests of each leader. `new_isr`: from the present one. `epochs`: of all brokers."""
    members = {id: brokers.BrokerState(broker_id=id, broker_epoch=epoch) for id, epoch in epochs.items()}

    @functools.cache
    def altered(isr: tuple[int, ...]) -> tuple[brokers.BrokerState, ...]:
        return tuple(members[id] for id in new_isr(isr))

    def change(partition: Partition) -> brokers.AlterPartitionRequestPartitionData:
        return brokers.AlterPartitionRequestPartitionData(
            partition_index=partition.number,
            leader_epoch=partition.leader_epoch,
            new_isr_with_epochs=altered(partition.state.isr),
            partition_epoch=partition.partition_epoch,
        )

    def request(leader: int, part: Sequence[Partition]) -> Prepared:
        data = tuple(
            brokers.AlterPartitionRequestTopicData(
                topic_id=uuid.UUID(bytes=id), partitions=tuple(map(change, topic_partitions))
            )
            for id, topic_partitions in _by_topic(part).items()
        )
        return prepare(
            brokers.AlterPartitionRequest(broker_id=leader, broker_epoch=epochs[leader], topics=data),
            _has_no_error,
        )

    led = defaultdict(list)
    for partition in partitions:
        led[partition.state.leader].append(partition)
    return {
        leader: [request(leader, part) for part in _parts(leader_partitions, per_request)]
        for leader, leader_partitions in led.items()
    }


def elect_preferred(partitions: Sequence[Partition], known: Partitions) -> list[Prepared]:
    def request(part: Sequence[Partition]) -> Prepared:
        wanted = tuple(
            topics.TopicPartitions(
                topic=known.names[id], partitions=tuple(partition.number for partition in topic_partitions)
            )
            for id, topic_partitions in _by_topic(part).items()
        )
        return prepare(
            topics.ElectLeadersRequest(topic_partitions=wanted, timeout_ms=_TIMEOUT_MS), _has_no_error
        )

    return [request(part) for part in _parts(partitions, _ELECTIONS_PER_REQUEST)]


def _by_topic(partitions: Sequence[Partition]) -> dict[bytes, list[Partition]]:
    by_topic = defaultdict(list)
    for partition in partitions:
        by_topic[partition.topic_id].append(partition)
    return by_topic


def _parts[Item](items: Sequence[Item], size: int) -> Iterator[Sequence[Item]]:
    return (items[at : at + size] for at in range(0, len(items), size))


def _topic_parts(all_topics: Sequence[Topic]) -> Iterator[Sequence[Topic]]:
    start = size = 0
    for at, topic in enumerate(all_topics):
        size += topic.partitions
        if size > _PARTITIONS_PER_REQUEST:
            yield all_topics[start:at]
            start, size = at, topic.partitions
    yield all_topics[start:]


def _lists_configs(count: int, response: bytes) -> bool:
    """A response lists the configs of each topic that was created."""
    return response.count(b"cleanup.policy") == count


def _has_no_error(response: bytes) -> bool:
    return response[_ERROR_CODE] == b"\0\0"
