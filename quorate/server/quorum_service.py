"""Provides a server's Raft request handler, builds its DescribeQuorum response, and reports its disk speed for
`quorate quorum status` (shell).

None of these depends on whether the log holds Kafka metadata or znodes.
"""

from collections.abc import Callable, Iterable

import attrs

from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.raft import DescribeQuorumRequest, DescribeQuorumResponse
from quorate.raft.disk.disk_speed import overdue
from quorate.raft.node import RaftNode
from quorate.raft.service import RaftService
from quorate.server.observations import FLUSH_MEDIAN_MS, FLUSH_OVERDUE_MS
from quorate.server.queries.quorum import describe_quorum_response


class QuorumService:
    """The quorum APIs of a server's `call.Service`. The server authorizes each call and decides when to serve it."""

    def __init__(self, node: RaftNode, leader_remarks: Callable[[], Iterable[str]] = tuple) -> None:
        """`leader_remarks`: problems that the leader's state machine knows of, for DescribeQuorum."""
        self.raft = RaftService(node)
        self._node = node
        self._leader_remarks = leader_remarks

    def describe_quorum(self, request: DescribeQuorumRequest) -> DescribeQuorumResponse:
        """Builds the DescribeQuorum response, with this node's problems as remarks.

        A leader with a stalled disk does not report itself as the leader, because the quorum has continued without
        it.
        """
        node = self._node
        status = node.quorum_status()
        remarks = [*status.remarks, *(self._leader_remarks() if status.leads else ())]
        if (waited_ms := node.flush_overdue_ms) is not None:
            remarks.append(f"controller {node.id} has a stalled disk: {overdue(waited_ms)}")
        if node.replay_problem is not None:
            remarks.append(f"controller {node.id} has stopped replaying: {node.replay_problem}")
        if node.is_stalled and status.leads:
            status = attrs.evolve(status, leads=False, leader_id=NodeId(-1))
        return describe_quorum_response(attrs.evolve(status, remarks=tuple(remarks)), request)

    def observed_disk(self) -> dict[str, str]:
        """The speed of this node's disk, as the configs that `quorum status` asks for."""
        median_ms, overdue_ms = self._node.flushes.speed.median_ms, self._node.flush_overdue_ms
        return FLUSH_MEDIAN_MS.write(median_ms) | FLUSH_OVERDUE_MS.write(overdue_ms)
