"""The DescribeQuorum responses of servers show whether they belong to one quorum or to several."""

import uuid

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, ZERO_UUID
from quorate.metadata.protocol.raft import (
    DescribeQuorumReplicaState,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
)
from quorate.network.addresses import Address
from quorate.server.reported_quorums import describe_conflict, group_by_quorum


def says(leader: int, epoch: int, *voters: str, leads: bool = True) -> DescribeQuorumResponse:
    """`voters`: "1a" is node 1 on disk a, "1" node 1 in a quorum that knows no disks."""
    states = tuple(
        DescribeQuorumReplicaState(
            replica_id=int(voter[0]),
            replica_directory_id=uuid.UUID(int=ord(voter[1])) if voter[1:] else ZERO_UUID,
            log_end_offset=-1,
        )
        for voter in voters
    )
    partition = DescribeQuorumResponsePartitionData(
        partition_index=0, leader_id=leader, leader_epoch=epoch, high_watermark=-1, current_voters=states
    )
    return DescribeQuorumResponse(
        error_code=ErrorCode.none if leads else ErrorCode.not_leader_or_follower,
        topics=(DescribeQuorumResponseTopicData(topic_name=METADATA_TOPIC, partitions=(partition,)),),
    )


OLDER_NODE = DescribeQuorumResponse(error_code=ErrorCode.not_leader_or_follower)


def follows(leader: int, epoch: int, *voters: str) -> DescribeQuorumResponse:
    return says(leader, epoch, *voters, leads=False)


@pytest.mark.parametrize(
    ("answers", "count"),
    [
        pytest.param([says(1, 1, "1a"), says(2, 1, "2b"), says(3, 1, "3c")], 3, id="each one alone"),
        pytest.param([says(1, 1, "1a"), says(1, 1, "1b")], 2, id="alone, with the same id"),
        pytest.param([says(1, 2, "1a"), says(1, 2, "1a")], 1, id="one server by two names"),
        pytest.param([follows(1, 4, "1a", "2b"), says(1, 4, "1a", "2b")], 1, id="a leader, its follower"),
        pytest.param([follows(1, 4, "1a", "2b"), says(3, 4, "3c")], 2, id="a follower, another's leader"),
        pytest.param([says(1, 4, "1a", "2b"), says(2, 5, "1a", "2b", "3c")], 1, id="a new leader and voter"),
        pytest.param([follows(1, 9, "1x", "2y"), says(1, 9, "1a", "2b")], 1, id="an old log, catching up"),
        pytest.param([says(1, 3, "1", "2"), says(2, 3, "1", "2")], 2, id="two leaders of one epoch"),
        pytest.param([says(1, 3, "1", "2"), says(2, 4, "1", "2")], 1, id="voters without disks"),
        pytest.param([follows(-1, 7, "1x"), says(2, 1, "2b")], 1, id="who knows of no leader"),
        pytest.param([OLDER_NODE, says(2, 1, "2b")], 1, id="who does not say"),
        pytest.param([OLDER_NODE], 0, id="nobody says"),
    ],
)
def test_servers_are_grouped_into_the_right_number_of_quorums(
    answers: list[DescribeQuorumResponse], count: int
) -> None:
    for order in (answers, answers[::-1]):
        found = group_by_quorum({Address("host", port): response for port, response in enumerate(order, 1)})
        assert len(found) == count
        assert (describe_conflict(found) is None) == (count < 2)


def test_each_quorum_is_named_with_its_servers() -> None:
    answers = [follows(1, 4, "1", "2"), says(1, 4, "1", "2"), says(3, 4, "3")]
    assert describe_conflict(
        group_by_quorum({Address("host", port): response for port, response in enumerate(answers, 1)})
    ) == (
        "these servers belong to 2 separate quorums:\n"
        "host:2, host:1: controller 1 leads epoch 4; voters: 1, 2\n"
        "host:3: controller 3 leads epoch 4; voters: 3"
    )
