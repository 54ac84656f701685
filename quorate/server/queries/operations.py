"""The operations that a client may perform on a resource, as the bits of `authorized_operations` (pure; KIP-430).

Without an authorizer, these are all operations that Kafka defines for the resource type.
"""

from typing import Final

from quorate.metadata.acls.permissions import (
    CLUSTER_NAME,
    Operation,
    Permits,
    Resource,
    authorized_operations,
    permit_everything,
)

ALL_ON_TOPIC: Final = authorized_operations(permit_everything, Resource.TOPIC, "")


def operations_on_topic(permits: Permits, name: str) -> int:
    """The caller's authorized operations on a topic."""
    if permits is permit_everything:  # for each topic of a large response
        return ALL_ON_TOPIC
    return authorized_operations(permits, Resource.TOPIC, name)


def operations_on_cluster(permits: Permits) -> int:
    """The caller's authorized operations on the cluster; none without DESCRIBE."""
    if not permits(Operation.DESCRIBE, Resource.CLUSTER, CLUSTER_NAME, log_if_denied=False):
        return 0
    return authorized_operations(permits, Resource.CLUSTER, CLUSTER_NAME)
