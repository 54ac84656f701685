"""The safety properties of bootstrapping. They look at what is on the disks, and not at what the nodes decided."""

from collections import Counter
from collections.abc import Collection, Sequence

from quorate.metadata.errors import check
from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.records.batch import RecordBatch
from quorate.sim.members import Members, Voters
from quorate.sim.network import Network
from quorate.sim.node import SimNode
from quorate.sim.safety_checks import RaftInvariants


class _JoiningMembers(Members):
    """Besides an operator, a controller that joins by itself may change the voters."""

    def __init__(self, first: Sequence[ReplicaKey], marks: Counter[str]) -> None:
        super().__init__(first, marks)
        self.joining: set[ReplicaKey] = set()

    def _check_requested(self, node: SimNode, key: ReplicaKey, *, joins: bool) -> None:
        is_replaced = any(other.id == key.id and other != key for other in self.joining)
        if not (key in self.joining if joins else is_replaced):
            super()._check_requested(node, key, joins=joins)


class QuorumInvariants(RaftInvariants):
    """Raft's invariants for one quorum, some of whose initial voters may not have been formatted yet."""

    def __init__(
        self,
        cluster_id: str,
        voters: Voters,
        listed: Collection[NodeId],
        network: Network,
        marks: Counter[str],
    ) -> None:
        super().__init__(list(voters), network, marks)
        self.members = _JoiningMembers(list(voters), marks)
        self.cluster_id = cluster_id
        self.initial_voters = voters
        self.joined: set[ReplicaKey] = set()
        self._listed = listed

    def on_committed(self, node: SimNode, batches: Sequence[RecordBatch]) -> None:
        joined = sorted(key.id for key in self.joined & self.initial_voters if key.id in self._listed)
        check(
            2 * len(joined) > len(self._listed),
            f"{node.name} commits a write before a majority has joined; only {joined} have",
        )
        super().on_committed(node, batches)

    def _on_disk_of(self, key: ReplicaKey, batch: RecordBatch) -> bool:
        has_log = key in self.members.lost or any(node.key == key for node in self._nodes())
        return has_log and super()._on_disk_of(key, batch)


class BootstrapInvariants:
    """A new quorum is legitimate only if no listed voter has anything left of the previous one."""

    def __init__(self, listed: Collection[NodeId], network: Network, marks: Counter[str]) -> None:
        self.quorums: list[QuorumInvariants] = []
        self.set_aside: set[NodeId] = set()
        """The nodes whose directory holds a log that was set aside."""
        self.wiped: set[ReplicaKey] = set()
        self._listed = listed
        self._network = network
        self._marks = marks

    def check_identity(self, key: ReplicaKey) -> None:
        check(key not in self.wiped, f"n{key.id} keeps its identity after its disk was wiped")

    def on_log_opened(
        self, key: ReplicaKey, cluster_id: str, voters: Voters, *, auto_join: bool
    ) -> QuorumInvariants:
        """Returns the quorum of a directory that is about to run Raft for the first time."""
        self.check_identity(key)
        if voters and all(quorum.initial_voters != voters for quorum in self.quorums):
            self._on_created(key, cluster_id, voters)
        quorum = self.quorums[-1]
        check(
            cluster_id == quorum.cluster_id and (not voters or voters == quorum.initial_voters),
            f"there are two quorums: n{key.id} joins another one than the newest",
        )
        quorum.joined.add(key)
        if auto_join:
            quorum.members.joining.add(key)
        self._marks["joins as a voter" if key in quorum.initial_voters else "joins as an observer"] += 1
        return quorum

    def _on_created(self, creator: ReplicaKey, cluster_id: str, voters: Voters) -> None:
        with_logs = {node.id for node in self._network.nodes.values()} | self.set_aside
        holders = sorted(with_logs.intersection(self._listed))
        check(not holders, f"there are two quorums: n{creator.id} creates one while {holders} have a log")
        self._marks["quorum created again" if self.quorums else "quorum created"] += 1
        self.quorums.append(QuorumInvariants(cluster_id, voters, self._listed, self._network, self._marks))
