"""Starts and cancels partition reassignments."""

from collections.abc import Mapping
from itertools import groupby
from operator import itemgetter

from quorate.admin.client.results import ItemError, check_response
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    OngoingPartitionReassignment,
    ReassignablePartition,
    ReassignableTopic,
)
from quorate.procedures.replicas.view import Move


def is_ongoing(move: Move, ongoing: Mapping[TopicPartition, OngoingPartitionReassignment]) -> bool:
    """Tells whether this very move is in progress, and not a reassignment that has replaced it."""
    current = ongoing.get(move.topic_partition)
    return current is not None and {*current.replicas} - {*current.removing_replicas} == {*move.after}


async def reassign(
    session: Session, targets: Mapping[TopicPartition, tuple[int, ...] | None], *, may_resize: bool = True
) -> dict[TopicPartition, ItemError]:
    """Starts reassignments, or cancels those whose target is None. Returns the errors of the rejected ones."""
    topics = tuple(
        ReassignableTopic(
            name=topic,
            partitions=tuple(
                ReassignablePartition(partition_index=index, replicas=targets[topic, index])
                for _, index in partitions
            ),
        )
        for topic, partitions in groupby(sorted(targets), key=itemgetter(0))
    )
    response = await session.write(
        AlterPartitionReassignmentsRequest(
            timeout_ms=session.timeout_ms, allow_replication_factor_change=may_resize, topics=topics
        )
    )
    check_response("Could not change the reassignments.", response.error_code, response.error_message)
    return {
        (topic.name, result.partition_index): ItemError(
            item=f"partition {topic.name}-{result.partition_index}",
            code=result.error_code,
            message=result.error_message,
        )
        for topic in response.responses
        for result in topic.partitions
        if result.error_code is not ErrorCode.none
    }
