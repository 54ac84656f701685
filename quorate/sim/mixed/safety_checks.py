"""Checks, in simulated quorums of Quorate and Kafka controllers, that Quorate sends no Raft message that would
crash a Kafka node, and that no committed image has a fenced broker as a partition leader.
"""

from typing import Any, Final

from quorate.metadata.errors import ErrorCode, check
from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import NO_LEADER
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    Request,
    UpdateVoterResponse,
)

_FATAL_CODES: Final = (ErrorCode.invalid_request, ErrorCode.cluster_authorization_failed)
_TO_LEADERS: Final = (BeginQuorumEpochResponse, EndQuorumEpochResponse, UpdateVoterResponse)
"""These responses may name their receiver as the leader."""


def check_harmless(sender: str, receiver_id: NodeId, response: Any) -> None:
    """Checks that a response to a Raft request would not crash the Kafka node that receives it."""
    sends = f"{sender} sends Kafka node n{receiver_id} a {type(response).__name__}"
    leader = response.leader
    check(response.error not in _FATAL_CODES, f"{sends} with the fatal code {response.error.name}")
    check(
        leader.leader_id is None or leader.endpoint is not None,
        f"{sends} that names leader {leader.leader_id} without an endpoint",
    )
    check(
        leader.leader_id != receiver_id or isinstance(response, _TO_LEADERS),
        f"{sends} that tells it to follow itself",
    )


def check_names_endpoints(sender: str, receiver_id: NodeId, request: Request) -> None:
    """Checks that a request would not crash a Kafka controller whose log does not list the sender yet."""
    if isinstance(request, BeginQuorumEpochRequest | EndQuorumEpochRequest):
        check(
            bool(request.endpoints), f"{sender} names itself to Kafka node n{receiver_id} without endpoints"
        )


def check_nothing_is_left_to_repair(image: MetadataImage) -> None:
    """Checks that no fenced broker leads a partition. A Kafka controller that took over would never repair that."""
    for topic in image.topics:
        for number, partition in topic.partitions():
            broker = image.cluster.broker(partition.leader)
            check(
                partition.leader == NO_LEADER or (broker is not None and not broker.fenced),
                f"fenced broker {partition.leader} leads {topic.name}-{number} at {image.offset}, in a mixed quorum",
            )
