"""Reads a cluster's topics and partitions with Metadata requests to the node that it names as the controller."""

from collections.abc import Iterable, Mapping

from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponsePartition,
    MetadataResponseTopic,
)


async def read_partitions(
    session: Session, topics: Iterable[str] | None = None
) -> dict[TopicPartition, MetadataResponsePartition]:
    """Returns the partitions of these topics, or of all. A topic that does not exist is left out."""
    return partitions_of(await read_topics(session, topics))


async def read_topics(
    session: Session, topics: Iterable[str] | None = None
) -> dict[str, MetadataResponseTopic]:
    """Returns these topics, or all, by name. A topic that does not exist has no partitions."""
    names = None if topics is None else tuple(MetadataRequestTopic(name=name) for name in sorted(set(topics)))
    response = await session.write(MetadataRequest(topics=names, allow_auto_topic_creation=False))
    for topic in response.topics:
        if topic.error_code is not ErrorCode.unknown_topic_or_partition:
            check_response(f"Could not describe topic {topic.name}.", topic.error_code, None)
    return {topic.name: topic for topic in response.topics}


def partitions_of(
    topics: Mapping[str, MetadataResponseTopic],
) -> dict[TopicPartition, MetadataResponsePartition]:
    return {
        (name, partition.partition_index): partition
        for name, topic in topics.items()
        for partition in topic.partitions
    }


def has_unlisted_leader(partition: MetadataResponsePartition) -> bool:
    """Tells whether the leader lacks the client's listener. Metadata then shows -1 instead of its id."""
    return partition.error_code is ErrorCode.listener_not_found


def has_leader(partition: MetadataResponsePartition) -> bool:
    return partition.leader_id >= 0 or has_unlisted_leader(partition)


async def require_topics(session: Session, topics: Iterable[str]) -> None:
    """Raises `Refused` if one of these topics does not exist or may not be described."""
    names = tuple(MetadataRequestTopic(name=name) for name in sorted(topics))
    response = await session.write(MetadataRequest(topics=names, allow_auto_topic_creation=False))
    for topic in response.topics:
        check_response(f"Could not describe topic {topic.name}.", topic.error_code, None)


def by_topic(topic_partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    """Groups partitions as requests list them."""
    indexes_by_topic: dict[str, list[int]] = {}
    for topic, partition in topic_partitions:
        indexes_by_topic.setdefault(topic, []).append(partition)
    return indexes_by_topic
