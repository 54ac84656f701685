"""Finds the leader of a Kafka quorum below metadata.version 3.7-IV0, whose controllers reject DescribeCluster.

Its leader answers DescribeQuorum. A follower names the leader only in its response to a Fetch. No controller reports
the cluster id.
"""

from collections.abc import Awaitable, Callable
from typing import Any, Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, METADATA_TOPIC_ID
from quorate.metadata.protocol import raft
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.protocol.own_tags import SOFTWARE_NAME
from quorate.metadata.records.features import CONTROLLER_REGISTRATION_SINCE, METADATA_VERSION
from quorate.network.addresses import Address

_VERSIONS: Final = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version="1")
_QUORUM: Final = raft.DescribeQuorumRequest(
    topics=(
        raft.DescribeQuorumRequestTopicData(
            topic_name=METADATA_TOPIC,
            partitions=(raft.DescribeQuorumRequestPartitionData(partition_index=0),),
        ),
    )
)
_START: Final = raft.FetchPartition(
    partition=0, current_leader_epoch=0, fetch_offset=0, last_fetched_epoch=0, partition_max_bytes=1
)
_FETCH: Final = raft.FetchRequest(
    max_wait_ms=0, min_bytes=0, topics=(raft.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=(_START,)),)
)


@attrs.frozen
class KnownLeader:
    """What one controller says about the leader."""

    id: int = -1
    address: Address | None = None
    is_denied: bool = False
    """Whether this principal may not ask."""


async def ask_for_leader(address: Address, send: Callable[[Any], Awaitable[Any]]) -> KnownLeader | None:
    """Asks a controller that has rejected DescribeCluster who the leader is. `send` returns None if a request fails.

    Returns None if the controller does not respond, or has not loaded its metadata yet. Until then, it rejects
    DescribeCluster at any metadata.version.
    """
    versions = await send(_VERSIONS)
    if versions is None or versions.finalized_features_epoch < 0:
        return None
    levels = {feature.name: feature.max_version_level for feature in versions.finalized_features}
    if levels.get(METADATA_VERSION, 0) >= CONTROLLER_REGISTRATION_SINCE:
        return None
    if (quorum := await send(_QUORUM)) is None:
        return None
    for partition in (partition for topic in quorum.topics for partition in topic.partitions):
        if partition.error_code is ErrorCode.none:
            return KnownLeader(partition.leader_id, address)
    if (fetched := await send(_FETCH)) is None:
        return None
    for node in fetched.node_endpoints:  # only the leader is listed
        return KnownLeader(node.node_id, Address(node.host, node.port))
    return KnownLeader(is_denied=fetched.error_code is ErrorCode.cluster_authorization_failed)
