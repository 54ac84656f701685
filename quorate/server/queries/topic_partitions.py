"""The response to DescribeTopicPartitions: topics in the order of their names, in pages (pure; KIP-966).

A page ends at a limit of partitions, and its cursor says where the next one begins. The image may change between pages,
so a cursor is a position in the order of names; the topic need not exist.
"""

from collections.abc import Iterator, Sequence
from functools import cache, partial
from typing import Final

from quorate.metadata.acls.permissions import Operation, Permits, Resource, permit_everything
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.table import NO_ROW
from quorate.metadata.image.topics import Topic, TopicsImage
from quorate.metadata.protocol.topics import (
    Cursor,
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
)
from quorate.server.queries.operations import operations_on_topic
from quorate.server.queries.partitions import PartitionView, unknown_topic
from quorate.server.queries.topic_lists import TopicListFormat
from quorate.server.queries.viewpoint import NO_NODE, Viewpoint

MAX_PARTITIONS_PER_PAGE: Final = 2000
"""Kafka's `max.request.partition.size.limit`; a request may ask for fewer."""
_ONLY_VERSION: Final = 0


def topic_partitions_response(
    image: MetadataImage,
    request: DescribeTopicPartitionsRequest,
    viewpoint: Viewpoint,
    permits: Permits = permit_everything,
) -> DescribeTopicPartitionsResponse:
    """Returns one page of topics. A listing of all topics, and its cursor, skip those the caller may not DESCRIBE.

    Raises:
        RequestRejected: a cursor that points before the first partition.
    """
    cursor = request.cursor
    if cursor is not None and cursor.partition_index < 0:
        raise RequestRejected(
            ErrorCode.invalid_request,
            f"the cursor's partition index must not be negative, and is {cursor.partition_index}",
        )
    start = "" if cursor is None else cursor.topic_name
    limit = min(max(request.response_partition_limit, 1), MAX_PARTITIONS_PER_PAGE)
    page = _Page(limit, permits)
    for name, topic in _selected(image.topics, request, start, permits):
        first = cursor.partition_index if cursor is not None and name == start else 0
        if not page.add(name, topic, first):
            break
    view = PartitionView(image, viewpoint)
    topics = _format().listed(page.topics, image.topics.table, view, partial(operations_on_topic, permits))
    return DescribeTopicPartitionsResponse(topics=topics, next_cursor=page.next_cursor)


def _selected(
    topics: TopicsImage, request: DescribeTopicPartitionsRequest, start: str, permits: Permits
) -> Iterator[tuple[str, Topic | None]]:
    """Yields the requested names from `start` on, each with its topic if that exists."""
    if request.topics:
        for name in sorted({topic.name for topic in request.topics if topic.name >= start}):
            key = topics.key_of(name)
            yield name, None if key is None else topics.by_key[key]
        return
    for topic in topics.stored_from(start):
        if permits(Operation.DESCRIBE, Resource.TOPIC, topic.name, log_if_denied=False):
            yield topic.name, topic


class _Page:
    """Collects the topics of one response page, up to the partition limit."""

    def __init__(self, limit: int, permits: Permits) -> None:
        self.topics: list[Topic | DescribeTopicPartitionsResponseTopic] = []
        self.next_cursor: Cursor | None = None
        self._remaining = limit
        self._permits = permits

    def add(self, name: str, topic: Topic | None, first: int) -> bool:
        """Adds a topic's partitions from the index `first` on; returns False if the page is full."""
        if self._remaining == 0:
            self.next_cursor = Cursor(topic_name=name, partition_index=0)
            return False
        if not self._permits(Operation.DESCRIBE, Resource.TOPIC, name):
            self.topics.append(
                DescribeTopicPartitionsResponseTopic(
                    error_code=ErrorCode.topic_authorization_failed, name=name
                )
            )
            return True
        if topic is None:
            self.topics.append(
                DescribeTopicPartitionsResponseTopic(error_code=unknown_topic(name), name=name)
            )
            return True
        if first == 0 and topic.count <= self._remaining:
            self._remaining -= topic.count
            self.topics.append(topic)
            return True
        rows, next_index = self._take(topic, first)
        self._remaining -= len(rows)
        self.topics.append(Topic(topic.name, topic.key, rows, len(rows)))
        if next_index is not None:
            self.next_cursor = Cursor(topic_name=name, partition_index=next_index)
        return next_index is None

    def _take(self, topic: Topic, first: int) -> tuple[Sequence[int], int | None]:
        """The rows of the partitions that fit on the page, and the index of the next one."""
        if topic.count == len(topic.rows):  # no number is missing
            end = first + self._remaining
            return topic.rows[first:end], end if end < len(topic.rows) else None
        rows: list[int] = []
        for index in range(first, len(topic.rows)):
            if topic.rows[index] == NO_ROW:
                continue
            if len(rows) == self._remaining:
                return rows, index
            rows.append(topic.rows[index])
        return rows, None


@cache
def _format() -> TopicListFormat[DescribeTopicPartitionsResponseTopic]:
    return TopicListFormat(
        DescribeTopicPartitionsResponse, _ONLY_VERSION, DescribeTopicPartitionsResponseTopic, _partition
    )


def _partition(
    view: PartitionView, index: int, partition: PartitionRegistration
) -> DescribeTopicPartitionsResponsePartition:
    """Describes a partition. As in Kafka, and unlike in Metadata, a missing leader is not an error."""
    error = view.leader_error(partition.leader)
    return DescribeTopicPartitionsResponsePartition(
        error_code=ErrorCode.none,
        partition_index=index,
        leader_id=partition.leader if error is ErrorCode.none else NO_NODE,
        leader_epoch=partition.leader_epoch,
        replica_nodes=partition.replicas,
        isr_nodes=partition.isr,
        eligible_leader_replicas=partition.eligible_leader_replicas,
        last_known_elr=partition.last_known_elr,
        offline_replicas=view.offline_replicas(partition),
    )
