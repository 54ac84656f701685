"""The response to DescribeQuorum, from the leader's state of its replicas (pure; KIP-595, KIP-836, KIP-853).

Other controllers return an error, as in Kafka, but with the voters, the epoch, and the leader if known. Without a
leader that is the only way to find missing voters.

The quorum's state is not in the image; the replica provides a `QuorumStatus`.
"""

from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, ZERO_UUID, Endpoint, NodeId
from quorate.metadata.protocol.raft import (
    DescribeQuorumNode,
    DescribeQuorumReplicaState,
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
    Listener,
)
from quorate.raft.status.quorum import UNKNOWN, QuorumStatus, ReplicaStatus

_PARTITION: Final = 0
_NOT_LEADER: Final = "This node does not lead the metadata quorum; ask its leader."


def describe_quorum_response(status: QuorumStatus, request: DescribeQuorumRequest) -> DescribeQuorumResponse:
    requested = [
        (topic.topic_name, part.partition_index) for topic in request.topics for part in topic.partitions
    ]
    if requested != [(METADATA_TOPIC, _PARTITION)]:
        return _unknown_partitions(request)
    partition = DescribeQuorumResponsePartitionData(
        partition_index=_PARTITION,
        leader_id=status.leader_id,
        leader_epoch=status.epoch,
        high_watermark=UNKNOWN if status.high_watermark is None else status.high_watermark,
        current_voters=tuple(map(_state, status.voters)),
        observers=tuple(map(_state, status.observers)),
    )
    return DescribeQuorumResponse(
        error_code=ErrorCode.none if status.leads else ErrorCode.not_leader_or_follower,
        error_message=None if status.leads else " ".join([_NOT_LEADER, *status.remarks]),
        topics=(DescribeQuorumResponseTopicData(topic_name=METADATA_TOPIC, partitions=(partition,)),),
        remarks="\n".join(status.remarks),
        nodes=tuple(_node(node_id, status.endpoints[node_id]) for node_id in sorted(status.endpoints)),
    )


def _state(status: ReplicaStatus) -> DescribeQuorumReplicaState:
    return DescribeQuorumReplicaState(
        replica_id=status.replica.id,
        replica_directory_id=status.replica.directory_id or ZERO_UUID,
        log_end_offset=status.log_end_offset,
        last_fetch_timestamp=status.last_fetch_ms,
        last_caught_up_timestamp=status.last_caught_up_ms,
    )


def _node(node_id: NodeId, endpoints: tuple[Endpoint, ...]) -> DescribeQuorumNode:
    return DescribeQuorumNode(
        node_id=node_id,
        listeners=tuple(
            Listener(name=endpoint.name, host=endpoint.host, port=endpoint.port) for endpoint in endpoints
        ),
    )


def _unknown_partitions(request: DescribeQuorumRequest) -> DescribeQuorumResponse:
    text = f"Only partition {_PARTITION} of {METADATA_TOPIC} has a quorum of this kind."
    return DescribeQuorumResponse(
        topics=tuple(
            DescribeQuorumResponseTopicData(
                topic_name=topic.topic_name,
                partitions=tuple(
                    DescribeQuorumResponsePartitionData(
                        partition_index=part.partition_index,
                        error_code=ErrorCode.unknown_topic_or_partition,
                        error_message=text,
                        leader_id=-1,
                        leader_epoch=-1,
                        high_watermark=-1,
                    )
                    for part in topic.partitions
                ),
            )
            for topic in request.topics
        )
    )
