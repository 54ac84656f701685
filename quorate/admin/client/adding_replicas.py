"""Finds the replicas that reassignments are adding. Metadata lists them like any other, but no ISR lacks them."""

from collections.abc import Mapping
from typing import Final

from quorate.admin.client.session import Session
from quorate.metadata.errors import RequestRejected
from quorate.metadata.protocol.topics import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from quorate.network.cluster_client import NoResponse

type AddingReplicas = Mapping[tuple[str, int], tuple[int, ...]]
"""Broker ids, by topic and partition."""

_TIMEOUT_MS: Final = 2_000
"""It is short, because topics and brokers are also described without an active controller."""


def adding_replicas(response: ListPartitionReassignmentsResponse) -> AddingReplicas:
    return {
        (topic.name, partition.partition_index): partition.adding_replicas
        for topic in response.topics
        for partition in topic.partitions
    }


async def try_read_adding_replicas(session: Session) -> AddingReplicas:
    """Asks the active controller. The result is empty if it does not respond, or denies the request."""
    request = ListPartitionReassignmentsRequest(timeout_ms=min(session.timeout_ms, _TIMEOUT_MS))
    try:
        return adding_replicas(await session.client.call_controller(request, request.timeout_ms))
    except NoResponse, RequestRejected:
        return {}
