"""Reads named topics with DescribeTopicPartitions, which also lists their eligible leader replicas."""

from collections.abc import Sequence
from typing import Any

import attrs

from quorate.admin.client.partitions import topics_request
from quorate.admin.client.session import Session
from quorate.admin.client.topic_pages import try_read_page
from quorate.metadata.protocol.topics import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
    TopicRequest,
)


async def read_described_topics(
    session: Session, names: Sequence[str]
) -> dict[str, DescribeTopicPartitionsResponseTopic]:
    """Describes the topics page by page, as the API requires. A topic may span two pages."""
    request = DescribeTopicPartitionsRequest(topics=tuple(TopicRequest(name=name) for name in names))
    topics: dict[str, DescribeTopicPartitionsResponseTopic] = {}
    while True:
        page = await try_read_page(session, request) or await _page_from_metadata(session, names)
        for topic in page.topics:
            name = topic.name or ""
            before = topics.get(name)
            partitions = (*before.partitions, *topic.partitions) if before else topic.partitions
            topics[name] = attrs.evolve(topic, partitions=partitions)
        if page.next_cursor is None:
            return topics
        request = attrs.evolve(request, cursor=page.next_cursor)


async def _page_from_metadata(session: Session, names: Sequence[str]) -> DescribeTopicPartitionsResponse:
    """Describes the topics without eligible leader replicas, which a broker in ZooKeeper mode does not have."""
    response = await session.read(topics_request(names))
    topics = []
    for topic in response.topics:
        partitions = tuple(
            DescribeTopicPartitionsResponsePartition(**attrs.asdict(part, recurse=False))
            for part in sorted(topic.partitions, key=lambda part: part.partition_index)
        )
        fields: dict[str, Any] = attrs.asdict(topic, recurse=False) | {"partitions": partitions}
        topics.append(DescribeTopicPartitionsResponseTopic(**fields))
    return DescribeTopicPartitionsResponse(topics=tuple(topics))
