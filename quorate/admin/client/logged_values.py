"""Converts a metadata image to the values that brokers would describe (pure)."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.cluster_values import Partition, Selection, Topic
from quorate.admin.client.min_isr import MIN_ISR, Setting
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import Trait
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.protocol.cluster import DescribeClusterBroker
from quorate.network.addresses import Address
from quorate.server.queries.partitions import INTERNAL_TOPICS

_PARTITIONS_PER_PAGE: Final = 2_000


def logged_brokers(image: MetadataImage, preferred: Mapping[int, Address]) -> BrokerList:
    """Lists each broker at its `preferred` address, or else at its first."""
    brokers = [broker for _, broker in sorted(image.cluster.brokers.items()) if broker.listeners]
    listeners: dict[int, list[Address]] = {
        broker.id: sorted(
            (Address(listener.host, listener.port) for listener in broker.listeners),
            key=lambda address: address != preferred.get(broker.id),
        )
        for broker in brokers
    }
    return BrokerList(
        by_id={
            broker.id: DescribeClusterBroker(
                broker_id=broker.id,
                host=listeners[broker.id][0].host,
                port=listeners[broker.id][0].port,
                rack=broker.rack,
                is_fenced=broker.fenced,
                kind="lightweight" if broker.is_lightweight else "kafka",
            )
            for broker in brokers
        },
        has_fenced=True,
        is_complete=True,
        listeners=listeners,
    )


def at_same_listener(image: MetadataImage, known: Mapping[int, Address]) -> dict[int, Address]:
    """Returns every broker's address at the listener to which the `known` addresses of some brokers belong."""
    addresses = {
        (id, listener.name): Address(listener.host, listener.port)
        for id, broker in image.cluster.brokers.items()
        for listener in broker.listeners
    }
    names = {name for (id, name), address in addresses.items() if address == known.get(id)}
    return {id: address for (id, name), address in addresses.items() if name in names}


def logged_partition(image: MetadataImage, topic: str, index: int, part: PartitionRegistration) -> Partition:
    offline = tuple(
        id
        for id, directory in zip(part.replicas, part.directories, strict=True)
        if not (broker := image.cluster.broker(id))
        or broker.fenced
        or not broker.has_online_directory(directory)
    )
    return Partition(
        topic,
        index,
        part.leader,
        part.replicas,
        part.isr,
        offline,
        adding=part.adding_replicas,
        removing=part.removing_replicas,
        eligible=part.eligible_leader_replicas,
    )


def logged_topic(image: MetadataImage, topic: TopicImage, selection: Selection = Selection.ALL) -> Topic:
    partitions: Iterable[tuple[int, PartitionRegistration | None]] = ()
    if selection is Selection.ALL:
        partitions = topic.partitions()
    elif selection is Selection.DEGRADED:
        degraded = {
            index
            for index, pattern in zip(topic.indexes(), topic.patterns(), strict=True)
            if len(pattern.isr) < pattern.size
        }.union(topic.indexes_with(Trait.LEADERLESS))
        partitions = ((index, topic.partition(index)) for index in sorted(degraded))
    return Topic(
        topic.name,
        topic.id,
        topic.name in INTERNAL_TOPICS,
        topic.partition_count,
        next((pattern.size for pattern in topic.patterns()), 0),
        [logged_partition(image, topic.name, index, part) for index, part in partitions if part],
    )


def logged_topics(image: MetadataImage, names: Iterable[str] | None) -> dict[str, Topic]:
    """Omits moves and eligible replicas, as Metadata does, so that no caller works only with this source."""
    topics = image.topics if names is None else filter(None, map(image.topics.by_name, names))
    return {topic.name: _as_in_metadata(logged_topic(image, topic)) for topic in topics}


def _as_in_metadata(topic: Topic) -> Topic:
    partitions = [
        part._replace(adding=(), removing=(), eligible=())
        if part.adding or part.removing or part.eligible
        else part
        for part in topic.partitions
    ]
    return topic._replace(partitions=partitions)


def logged_pages(
    image: MetadataImage, selection: Selection, is_wanted: Callable[[str], bool]
) -> Iterator[list[Topic]]:
    page, size = [], 0
    for topic in image.topics:
        if is_wanted(topic.name):
            page.append(logged_topic(image, topic, selection))
            size += topic.partition_count
        if size >= _PARTITIONS_PER_PAGE:
            yield page
            page, size = [], 0
    yield page


def logged_moves(image: MetadataImage) -> Iterator[tuple[tuple[str, int], Partition]]:
    for topic in image.topics if image.topics.table.count(Trait.REASSIGNING) else ():
        for index in topic.indexes_with(Trait.REASSIGNING):
            if part := topic.partition(index):
                yield (topic.name, index), logged_partition(image, topic.name, index, part)


def logged_min_isr(image: MetadataImage, topic: str) -> Setting:
    for source, configs in (
        (ConfigSource.TOPIC, image.configs.of(ResourceType.TOPIC, topic)),
        (ConfigSource.DYNAMIC_DEFAULT_BROKER, image.configs.of(ResourceType.BROKER, "")),
    ):
        if MIN_ISR in configs:
            return Setting(parse_min_isr(configs[MIN_ISR]), source)
    return Setting(1, ConfigSource.DEFAULT)
