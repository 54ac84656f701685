"""Compares the DescribeQuorum responses of several controllers, to detect and describe separate quorums within one
cluster (pure).

Controllers that were each formatted as their own quorum, with the same cluster id, look like one cluster to a client
that asks only one of them; a broker would join the first that responds. So all are sent DescribeQuorum, and the
responses are compared. A server without a response or a leader is ignored: it may be starting.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, ZERO_UUID, NodeId, ReplicaKey, uuid_to_text
from quorate.metadata.printable import Lines
from quorate.metadata.protocol.raft import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
)
from quorate.network.addresses import Address

DESCRIBE_QUORUM: Final = DescribeQuorumRequest(
    topics=(
        DescribeQuorumRequestTopicData(
            topic_name=METADATA_TOPIC,
            partitions=(DescribeQuorumRequestPartitionData(partition_index=0),),
        ),
    )
)
SEVERAL_QUORUMS_REMEDY: Final = (
    "keep one of them. On every controller of the others: stop it, run `quorate storage set-aside`, format it with "
    "--no-initial-controllers, start it, and add it as a voter with "
    "`quorate quorum add-controller NODE_ID --bootstrap KEPT_QUORUM`. Changes that were "
    "written to the other quorums are lost"
)


@attrs.frozen(kw_only=True)
class ReportedQuorum:
    """A quorum as one server reports it."""

    leads: bool
    """Whether the leader itself reported it. The voters that another server knows may be outdated."""
    leader_id: int
    """-1 if the server knows no leader."""
    epoch: int
    voters: frozenset[ReplicaKey]
    high_watermark: int = attrs.field(default=-1, eq=False)

    @classmethod
    def from_response(cls, response: DescribeQuorumResponse) -> ReportedQuorum | None:
        """Returns the quorum that a response describes, or None if it names no voters."""
        if not response.topics or not response.topics[0].partitions:
            return None
        partition = response.topics[0].partitions[0]
        if not partition.current_voters:
            return None
        return cls(
            leads=response.error_code is ErrorCode.none,
            leader_id=partition.leader_id,
            epoch=partition.leader_epoch,
            high_watermark=partition.high_watermark,
            voters=frozenset(
                ReplicaKey(
                    NodeId(voter.replica_id),
                    None if voter.replica_directory_id == ZERO_UUID else voter.replica_directory_id,
                )
                for voter in partition.current_voters
            ),
        )

    def is_consistent_with(self, other: ReportedQuorum) -> bool:
        """Whether both reports can describe one quorum. An epoch has one leader, and voters change one at a time."""
        if self.epoch == other.epoch and self.leader_id != other.leader_id:
            return False
        follows = self.epoch == other.epoch and not (self.leads and other.leads)
        return follows or not self.voters.isdisjoint(other.voters)

    def supersedes(self, only_voter: ReplicaKey, log_end: int) -> bool:
        """Whether this quorum is the cluster's real one, and not that of `only_voter`, whose log ends at `log_end`.

        More voters are not enough: new controllers that were formatted as a quorum by mistake must not stop the single
        one that has the data. A voter that was removed may report outdated voters, but never a longer log.
        """
        return only_voter not in self.voters and len(self.voters) > 1 and self.high_watermark > log_end

    def has_other_directory_of(self, replica: ReplicaKey) -> bool:
        """Tells whether the replica's node id votes here with another directory."""
        return any(
            voter.id == replica.id and voter.directory_id not in (None, replica.directory_id)
            for voter in self.voters
        )

    def __str__(self) -> str:
        voters = ", ".join(
            str(voter.id)
            if voter.directory_id is None
            else f"{voter.id} on {uuid_to_text(voter.directory_id)}"
            for voter in sorted(self.voters, key=lambda voter: voter.id)
        )
        if self.leader_id < 0:
            return f"no leader in epoch {self.epoch}; voters: {voters}"
        return f"controller {self.leader_id} leads epoch {self.epoch}; voters: {voters}"


def group_by_quorum(
    responses: Mapping[Address, DescribeQuorumResponse],
) -> dict[ReportedQuorum, tuple[Address, ...]]:
    """Groups the servers by their quorums. More than one group is a conflict."""
    reports = [(address, ReportedQuorum.from_response(response)) for address, response in responses.items()]
    groups: dict[ReportedQuorum, tuple[Address, ...]] = {}
    # Leaders first: their reports are current, and every other report only has to match one.
    for address, quorum in sorted(reports, key=lambda report: report[1] is None or not report[1].leads):
        if quorum is not None and quorum.leader_id >= 0:
            group = next((candidate for candidate in groups if candidate.is_consistent_with(quorum)), quorum)
            groups[group] = (*groups.get(group, ()), address)
    return groups


def describe_conflict(groups: Mapping[ReportedQuorum, tuple[Address, ...]]) -> str | None:
    """Describes the quorums, one on each line; None if there is at most one."""
    if len(groups) < 2:
        return None
    lines = [f"{', '.join(map(str, addresses))}: {quorum}" for quorum, addresses in groups.items()]
    return Lines.of(f"these servers belong to {len(groups)} separate quorums:", *lines)
