"""Finds out what the principal may do from its authorized operations (KIP-430).

An authorizer logs each denied request. So a command checks these first, if it can do without the response.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from quorate.metadata.acls.permissions import Operation
from quorate.metadata.errors import RequestRejected
from quorate.metadata.protocol.cluster import AUTHORIZED_OPERATIONS_OMITTED, DescribeClusterRequest


def lacks(authorized: int, operation: Operation) -> bool:
    """Tells whether a node has reported authorized operations, and this one is not among them."""
    return authorized != AUTHORIZED_OPERATIONS_OMITTED and not authorized & (1 << operation)


async def may_describe_configs(send: Callable[[Any], Awaitable[Any]]) -> bool:
    """Returns False if the principal is known to lack DESCRIBE or DESCRIBE_CONFIGS on the cluster."""
    return await is_allowed_on_cluster(send, Operation.DESCRIBE_CONFIGS)


async def is_allowed_on_cluster(send: Callable[[Any], Awaitable[Any]], operation: Operation) -> bool:
    """Returns False if the principal is known to lack DESCRIBE or this operation on the cluster."""
    try:
        cluster = await send(DescribeClusterRequest(include_cluster_authorized_operations=True))
    except RequestRejected:  # by a Kafka controller, or a broker before 2.8
        return True
    return not lacks(cluster.cluster_authorized_operations, operation)
