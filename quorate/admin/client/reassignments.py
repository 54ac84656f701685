"""Lists the running reassignments. Metadata shows the replicas that they add like any other, but no ISR lacks them.

A Kafka broker forwards this request to the active controller, so the list is never stale.
"""

from collections.abc import Mapping
from typing import Final

from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.metadata.errors import RequestRejected
from quorate.metadata.protocol.topics import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
)
from quorate.network.cluster_client import NoResponse

type Ongoing = Mapping[tuple[str, int], OngoingPartitionReassignment]
"""The reassignments, by topic and partition."""

_TIMEOUT_MS: Final = 2_000
"""It is short, because topics and brokers are also described without an active controller."""


async def read_reassignments(session: Session) -> dict[tuple[str, int], OngoingPartitionReassignment]:
    response = await session.write(ListPartitionReassignmentsRequest(timeout_ms=session.timeout_ms))
    check_response("Could not list the reassignments.", response.error_code, response.error_message)
    return reassignments_in(response)


async def try_read_reassignments(session: Session) -> Ongoing | None:
    """Returns None if the active controller does not respond promptly, or denies the request."""
    request = ListPartitionReassignmentsRequest(timeout_ms=min(session.timeout_ms, _TIMEOUT_MS))
    try:
        response = await session.client.call_controller(request, request.timeout_ms)
    except NoResponse, RequestRejected:
        return None
    return None if response.error_code else reassignments_in(response)


def reassignments_in(
    response: ListPartitionReassignmentsResponse,
) -> dict[tuple[str, int], OngoingPartitionReassignment]:
    return {
        (topic.name, partition.partition_index): partition
        for topic in response.topics
        for partition in topic.partitions
    }


def with_move(partition: Partition, ongoing: Ongoing) -> Partition:
    """Adds a partition's reassignment to it. That was read at another moment, so it may name other replicas."""
    if (move := ongoing.get(partition.key)) is None:
        return partition
    return partition._replace(
        adding=tuple(id for id in move.adding_replicas if id in partition.replicas),
        removing=tuple(id for id in move.removing_replicas if id in partition.replicas),
    )
