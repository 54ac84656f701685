"""Warns in a dry run about the ACL permissions that the principal lacks for planned reassignments and their
throttles (KIP-430). Reassignments have no validate-only mode.

Any move needs ALTER and DESCRIBE on the cluster, and DESCRIBE on all topics. Lowering a replication factor also needs
DESCRIBE_CONFIGS on the topic, and a throttle needs DESCRIBE_CONFIGS and ALTER_CONFIGS on the cluster and the topics. On
the cluster, --cordon and --mark need ALTER_CONFIGS, and planning around marks needs DESCRIBE_CONFIGS.
"""

from collections.abc import Sequence

from quorate.admin.client.authorized_operations import lacks
from quorate.admin.client.partitions import topics_request
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.wording import first_names
from quorate.metadata.acls.permissions import Operation
from quorate.metadata.protocol.cluster import DescribeClusterRequest
from quorate.procedures.replicas.view import Move


async def read_permission_warnings(
    session: Session, moves: Sequence[Move], *, is_throttled: bool
) -> list[str]:
    """Returns a dry run's warning about missing permissions.

    This is not an error, because another principal may run the plan.
    """
    if not moves:
        return []
    throttled = sorted({move.topic for move in moves if move.receivers}) if is_throttled else []
    needed = [Operation.ALTER, Operation.ALTER_CONFIGS] if throttled else [Operation.ALTER]
    cluster = await session.read(DescribeClusterRequest(include_cluster_authorized_operations=True))
    missing = [
        f"{operation.name} on the cluster"
        for operation in needed
        if lacks(cluster.cluster_authorized_operations, operation)
    ]
    for part in in_parts(throttled):
        request = topics_request(part, with_operations=True)
        missing += [
            f"ALTER_CONFIGS on topic {topic.name}"
            for topic in (await session.write(request)).topics
            if lacks(topic.topic_authorized_operations, Operation.ALTER_CONFIGS)
        ]
    return [f"this principal cannot run the plan: it lacks {first_names(missing)}"] if missing else []
