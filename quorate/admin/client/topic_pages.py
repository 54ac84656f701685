"""Reads all topics from a broker or a Quorate controller in pages, so that no response grows with the cluster."""

from collections.abc import Callable, Sequence
from typing import Any

import attrs

from quorate.admin.client.cluster_values import NO_LEADER, Partition, Selection, Topic
from quorate.admin.client.partitions import ALL_TOPICS, topic_of, topics_request
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.reading import Skimmed
from quorate.metadata.protocol.topics import (
    Cursor,
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponseTopic,
    first_replica_count,
)


@attrs.define
class TopicPages:
    """One pass over the topics that the principal may describe, in the order of their names."""

    _session: Session
    _selection: Selection
    _is_wanted: Callable[[str], bool]
    _is_restricted: bool
    """Such a principal uses Metadata, because Kafka logs a denial for each topic that it omits from a page."""
    _note_names: Callable[[list[str]], None]
    """Gets the names in each page, also the unwanted ones."""
    _cursor: Cursor | None = None
    _unfinished: Topic | None = None
    is_finished: bool = False

    async def next(self) -> list[Topic]:
        """Returns the next topics. Each is whole, even if it spans several responses."""
        request = DescribeTopicPartitionsRequest(topics=(), cursor=self._cursor)
        page = None if self._is_restricted else await try_read_page(self._session, request)
        # An empty page is the only way for DescribeTopicPartitions to report that a listing has failed.
        if page is None or not page.topics:
            return await self._rest_from_metadata()
        self._note_names([topic.name or "" for topic in page.topics])
        topics = [self._topic_of(topic) for topic in page.topics if self._is_selected(topic)]
        if (start := self._unfinished) and topics and topics[0].id == start.id:
            count, partitions = topics[0].partition_count, topics[0].partitions
            topics[0] = start._replace(
                partition_count=start.partition_count + count, partitions=[*start.partitions, *partitions]
            )
        self._cursor, self._unfinished = page.next_cursor, None
        self.is_finished = self._cursor is None
        if self._cursor and topics and topics[-1].name == self._cursor.topic_name:
            self._unfinished = topics.pop()
        return await self._with_unlisted_leaders(topics)

    async def _rest_from_metadata(self) -> list[Topic]:
        response = await self._session.read(ALL_TOPICS)
        self._note_names([topic.name or "" for topic in response.topics])
        self.is_finished = True
        first = self._cursor.topic_name if self._cursor else ""
        topics = sorted(
            topic_of(topic)
            for topic in response.topics
            if (topic.name or "") >= first and self._is_selected(topic)
        )
        if self._selection is Selection.ALL:
            return topics
        is_degraded = self._selection is Selection.DEGRADED
        return [
            topic._replace(partitions=[*filter(_is_degraded, topic.partitions)] if is_degraded else ())
            for topic in topics
        ]

    def _is_selected(self, topic: Any) -> bool:
        """Returns False for a topic that was just deleted, and raises for any other error."""
        if not self._is_wanted(topic.name) or topic.error_code is ErrorCode.unknown_topic_or_partition:
            return False
        if topic.error_code:
            check_response(f"Could not describe topic {topic.name}.", topic.error_code, None)
        return True

    def _topic_of(self, topic: DescribeTopicPartitionsResponseTopic) -> Topic:
        name = topic.name or ""
        described: Sequence[Any] = topic.partitions
        if self._selection is Selection.NONE:
            described = ()
        elif self._selection is Selection.DEGRADED and type(described) is Skimmed:
            described = described.unusual
        partitions = [
            Partition(
                name,
                part.partition_index,
                part.leader_id,
                part.replica_nodes,
                part.isr_nodes,
                part.offline_replicas,
                eligible=part.eligible_leader_replicas or (),
            )
            for part in described
        ]
        if partitions and self._selection is Selection.DEGRADED:
            partitions = [*filter(_is_degraded, partitions)]
        replica_count = first_replica_count(topic.partitions)
        return Topic(
            name, topic.topic_id, topic.is_internal, len(topic.partitions), replica_count, partitions
        )

    async def _with_unlisted_leaders(self, topics: list[Topic]) -> list[Topic]:
        """Marks the leaders that lack the client's listener. A page shows their partitions as leaderless."""
        names = {
            part.topic
            for topic in topics
            for part in topic.partitions
            if part.leader == NO_LEADER and part.isr
        }
        if not names:
            return topics
        unlisted = {
            (topic.name, part.partition_index)
            for topic in (await self._session.read(topics_request(sorted(names)))).topics
            for part in topic.partitions
            if part.error_code is ErrorCode.listener_not_found
        }
        return [
            topic._replace(
                partitions=[
                    part._replace(has_unlisted_leader=True) if part.key in unlisted else part
                    for part in topic.partitions
                ]
            )
            for topic in topics
        ]


async def try_read_page(
    session: Session, request: DescribeTopicPartitionsRequest
) -> DescribeTopicPartitionsResponse | None:
    """Returns the response, or None if the node has no pages, as in ZooKeeper mode."""
    try:
        return await session.read(request)
    except RequestRejected as error:
        if error.code is not ErrorCode.unsupported_version:
            raise
        return None


def _is_degraded(partition: Partition) -> bool:
    return partition.leader == NO_LEADER or len(partition.isr) < len(partition.replicas)
