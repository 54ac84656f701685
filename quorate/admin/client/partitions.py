"""Reads a cluster's topics and partitions with Metadata requests to the node that it names as the controller."""

import contextlib
import uuid
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponsePartition,
    MetadataResponseTopic,
)

if TYPE_CHECKING:  # most commands need no file parsers
    from quorate.admin.text.partition_files import TopicPartition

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


async def read_partitions(
    session: Session, topics: Iterable[str] | None = None
) -> dict[TopicPartition, MetadataResponsePartition]:
    """Returns the partitions of these topics, or of all. A topic that does not exist is left out."""
    return partitions_of(await read_topics(session, topics))


async def read_topics(
    session: Session, topics: Iterable[str] | None = None
) -> dict[str, MetadataResponseTopic]:
    """Returns these topics, or all, by name. A topic that does not exist has no partitions."""
    response = await session.write(ALL_TOPICS if topics is None else topics_request(sorted(set(topics))))
    for topic in response.topics:
        if topic.error_code is not ErrorCode.unknown_topic_or_partition:
            check_response(f"Could not describe topic {topic.name}.", topic.error_code, None)
    return {topic.name or "": topic for topic in response.topics}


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
    response = await session.write(topics_request(sorted(topics)))
    for topic in response.topics:
        check_response(f"Could not describe topic {topic.name}.", topic.error_code, None)


@contextlib.asynccontextmanager
async def same_topics(session: Session, names: Collection[str]) -> AsyncIterator[None]:
    """Wraps a confirmation prompt. Raises `Refused` if one of these topics was deleted and created again meanwhile."""
    before = await read_topics(session, names)
    yield
    for name, topic in (await read_topics(session, names)).items():
        if topic.partitions and topic.topic_id != before[name].topic_id:
            raise Refused(
                "Nothing was changed.",
                why=f"topic {name} was deleted and created again since it was shown",
                remedy="repeat the command",
            )


def by_topic(topic_partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    """Groups partitions as requests list them."""
    indexes_by_topic: dict[str, list[int]] = {}
    for topic, partition in topic_partitions:
        indexes_by_topic.setdefault(topic, []).append(partition)
    return indexes_by_topic
