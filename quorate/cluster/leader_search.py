"""Finds the metadata quorum's leader by sending DescribeQuorum through any broker or controller. It retries during
an election, and reports a cluster that is in ZooKeeper mode.
"""

from typing import Final

import trio

from quorate.cluster.access import Access
from quorate.cluster.listener_order import with_used_listener_first
from quorate.cluster.refusals import NoQuorum
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.protocol.raft import DescribeQuorumResponse, DescribeQuorumResponsePartitionData
from quorate.network.cluster_client import NoResponse
from quorate.server.reported_quorums import DESCRIBE_QUORUM

NO_REPLICA: Final = ReplicaKey(NodeId(-1))
"""The key of readers that are not replicas."""


async def ask_leader(
    session: Access, timeout_ms: int
) -> tuple[DescribeQuorumResponse, DescribeQuorumResponsePartitionData]:
    """Returns the leader's description of the quorum. It waits for an election that is under way.

    Raises:
        NoResponse: no leader in time.
        RequestRejected: the leader rejected the request.
        NoQuorum: the cluster has no quorum.
    """
    deadline = trio.current_time() + timeout_ms / 1000
    while True:
        remaining_ms = max(1, int((deadline - trio.current_time()) * 1000))
        try:
            response = await session.client.call_controller(DESCRIBE_QUORUM, remaining_ms)
        except RequestRejected as error:
            if error.code is ErrorCode.unsupported_version:
                raise await _without_quorum(session) from None
            raise
        code, message, partition = response.error_code, response.error_message, None
        if code is ErrorCode.none:
            partition = response.topics[0].partitions[0]
            code, message = partition.error_code, partition.error_message
        if partition is not None and code is ErrorCode.none and partition.leader_id >= 0:
            return await with_used_listener_first(session, response, partition.leader_id), partition
        if code not in (ErrorCode.none, ErrorCode.not_leader_or_follower, ErrorCode.not_controller):
            raise RequestRejected(code, message or "DescribeQuorum was rejected")
        if trio.current_time() >= deadline:
            raise NoResponse(f"DescribeQuorum: no leader within {timeout_ms} ms", {})
        await trio.sleep(0.1)


async def _without_quorum(session: Access) -> NoQuorum:
    """Builds the error for a cluster in ZooKeeper mode, whose brokers alone do not support DescribeQuorum."""
    cluster = await session.client.describe(session.timeout_ms)
    controller_id = None if cluster.controller is None else cluster.controller.id
    return NoQuorum(", ".join(map(str, session.servers)), controller_id)
