"""DescribeQuorum: the leader describes all replicas; other nodes return an error with the voters."""

import uuid

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, ZERO_UUID, Endpoint, Epoch, NodeId, Offset, ReplicaKey
from quorate.metadata.protocol.raft import (
    DescribeQuorumReplicaState,
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    Listener,
)
from quorate.metadata.protocol.table import decode_response, encode_response
from quorate.raft.status.quorum import QuorumStatus, ReplicaStatus
from quorate.server.queries.quorum import describe_quorum_response

DISK = uuid.UUID(int=77)
STATUS = QuorumStatus(
    leader_id=NodeId(1),
    epoch=Epoch(4),
    high_watermark=Offset(90),
    voters=(
        ReplicaStatus(
            replica=ReplicaKey(NodeId(1), DISK),
            log_end_offset=100,
            last_fetch_ms=5000,
            last_caught_up_ms=5000,
        ),
        ReplicaStatus(replica=ReplicaKey(NodeId(2))),
    ),
    observers=(ReplicaStatus(replica=ReplicaKey(NodeId(101), DISK), log_end_offset=90, last_fetch_ms=4000),),
    endpoints={NodeId(2): (Endpoint("CONTROLLER", "two", 9093),), NodeId(1): ()},
)


def request(*places: tuple[str, int]) -> DescribeQuorumRequest:
    return DescribeQuorumRequest(
        topics=tuple(
            DescribeQuorumRequestTopicData(
                topic_name=name, partitions=(DescribeQuorumRequestPartitionData(partition_index=index),)
            )
            for name, index in places
        )
    )


def test_the_leader_describes_its_voters_and_observers() -> None:
    response = describe_quorum_response(STATUS, request((METADATA_TOPIC, 0)))
    data = encode_response(DescribeQuorumRequest.api_key, 2, 1, response)
    assert decode_response(DescribeQuorumRequest.api_key, 2, data[4:]) == response
    (topic,) = response.topics
    (partition,) = topic.partitions
    assert (topic.topic_name, partition.partition_index) == (METADATA_TOPIC, 0)
    assert (partition.leader_id, partition.leader_epoch, partition.high_watermark) == (1, 4, 90)
    assert partition.current_voters == (
        DescribeQuorumReplicaState(
            replica_id=1,
            replica_directory_id=DISK,
            log_end_offset=100,
            last_fetch_timestamp=5000,
            last_caught_up_timestamp=5000,
        ),
        DescribeQuorumReplicaState(
            replica_id=2,
            replica_directory_id=ZERO_UUID,
            log_end_offset=-1,
            last_fetch_timestamp=-1,
            last_caught_up_timestamp=-1,
        ),
    )
    assert [one.replica_id for one in partition.observers] == [101]
    assert [(node.node_id, node.listeners) for node in response.nodes] == [
        (1, ()),
        (2, (Listener(name="CONTROLLER", host="two", port=9093),)),
    ]


def test_a_high_watermark_that_is_not_known_yet_is_minus_one() -> None:
    response = describe_quorum_response(
        attrs.evolve(STATUS, high_watermark=None), request((METADATA_TOPIC, 0))
    )
    assert response.topics[0].partitions[0].high_watermark == -1


def test_a_follower_returns_not_leader_with_the_voters() -> None:
    status = attrs.evolve(
        STATUS, leads=False, leader_id=NodeId(-1), observers=(), remarks=("Controller 1 takes no part.",)
    )
    response = describe_quorum_response(status, request((METADATA_TOPIC, 0)))
    partition = response.topics[0].partitions[0]

    assert response.error_code is ErrorCode.not_leader_or_follower
    assert (partition.leader_id, [one.replica_id for one in partition.current_voters]) == (-1, [1, 2])
    assert [node.node_id for node in response.nodes] == [1, 2]
    assert response.error_message == (
        "This node does not lead the metadata quorum; ask its leader. Controller 1 takes no part."
    )


def test_describe_quorum_rejects_other_partitions() -> None:
    for places in ([("t", 0)], [(METADATA_TOPIC, 1)], [(METADATA_TOPIC, 0), ("t", 0)]):
        response = describe_quorum_response(STATUS, request(*places))
        told = [
            (t.topic_name, p.partition_index, p.error_code) for t in response.topics for p in t.partitions
        ]
        assert told == [(name, index, ErrorCode.unknown_topic_or_partition) for name, index in places]
