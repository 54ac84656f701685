"""Builds the admin client's Metadata requests, and converts the partitions in its responses (pure)."""

import uuid
from collections.abc import Iterable
from typing import Final

from quorate.admin.client.cluster_values import Partition, Topic
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponsePartition,
    MetadataResponseTopic,
)

ALL_TOPICS: Final = MetadataRequest(topics=None, allow_auto_topic_creation=False)
NO_TOPICS: Final = MetadataRequest(topics=(), allow_auto_topic_creation=False)


def topics_request(topics: Iterable[str | uuid.UUID], *, with_operations: bool = False) -> MetadataRequest:
    """Builds the Metadata request for these topic names or ids. It never creates a topic."""
    named = tuple(
        MetadataRequestTopic(name=topic) if isinstance(topic, str) else MetadataRequestTopic(topic_id=topic)
        for topic in topics
    )
    return MetadataRequest(
        topics=named, allow_auto_topic_creation=False, include_topic_authorized_operations=with_operations
    )


def topic_of(topic: MetadataResponseTopic) -> Topic:
    name = topic.name or ""
    partitions = sorted(_partition_of(name, part) for part in topic.partitions)
    replica_count = len(partitions[0].replicas) if partitions else 0
    return Topic(name, topic.topic_id, topic.is_internal, len(partitions), replica_count, partitions)


def _partition_of(topic: str, part: MetadataResponsePartition) -> Partition:
    return Partition(
        topic,
        part.partition_index,
        part.leader_id,
        part.replica_nodes,
        part.isr_nodes,
        part.offline_replicas,
        part.error_code is ErrorCode.listener_not_found,
    )


def by_topic(topic_partitions: Iterable[tuple[str, int]]) -> dict[str, list[int]]:
    """Groups partitions as requests list them."""
    indexes_by_topic: dict[str, list[int]] = {}
    for topic, partition in topic_partitions:
        indexes_by_topic.setdefault(topic, []).append(partition)
    return indexes_by_topic
