"""Tracks a simulated quorum's voter sets, and checks that voter changes are safe (KIP-853; Ongaro's thesis, chapter
4). It also tells fault injection which disk losses and voter changes would leave a majority intact.

A voter set takes effect when it is appended. At that moment:

- the previous change and a record of the leader's epoch must be committed;
- every majority of the old set must overlap every majority of the new set;
- an operator must have requested the change.
"""

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

import attrs

from quorate.metadata.errors import check
from quorate.metadata.ids import FIRST_OFFSET, Epoch, NodeId, Offset, ReplicaKey
from quorate.metadata.records import VotersRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.sim.disk import Disk
from quorate.sim.node import SimNode

Voters = frozenset[ReplicaKey]


@attrs.frozen
class VoterChange:
    """A pending request to one incarnation of a node to add or remove a voter."""

    key: ReplicaKey
    joins: bool
    node: SimNode
    incarnation: int

    @property
    def is_over(self) -> bool:
        return self.node.incarnation != self.incarnation

    def applied_to(self, voters: Voters) -> Voters:
        return voters | {self.key} if self.joins else voters - {self.key}


def majority_of(voters: Voters) -> int:
    return len(voters) // 2 + 1


def voters_of(record: VotersRecord) -> Voters:
    return frozenset(ReplicaKey(NodeId(voter.voter_id), voter.voter_directory_id) for voter in record.voters)


def voters_on(disk: Disk) -> tuple[Offset, Voters]:
    """Returns the offset and members of the last voter set on the disk, or -1 and an empty set."""
    for offset, record in reversed(disk.log.summary().control):
        if isinstance(record, VotersRecord):
            return offset, voters_of(record)
    return Offset(-1), frozenset()


def may_lead(key: ReplicaKey, disk: Disk) -> bool:
    """Whether the replica is a voter, or was removed by the last, possibly uncommitted, change."""
    sets = [voters_of(record) for _, record in disk.log.summary().control if isinstance(record, VotersRecord)]
    return any(key in voters for voters in sets[-2:])


def _sets_in(batches: Iterable[RecordBatch]) -> Iterator[tuple[Offset, Epoch, Voters]]:
    for batch in batches:
        if batch.is_control:
            for index, record in enumerate(batch.records()):
                if isinstance(record, VotersRecord):
                    yield Offset(batch.base_offset + index), batch.epoch, voters_of(record)


class Members:
    """The committed voter set and the pending changes."""

    def __init__(self, first: Sequence[ReplicaKey], marks: Counter[str]) -> None:
        self.voters: Voters = frozenset(first)
        """The committed set."""
        self.changed_at = Offset(-1)
        self.ever: set[ReplicaKey] = set(first)
        """Every replica that has been in a voter set or has led. Only these may truncate their logs."""
        self.requests: list[VoterChange] = []
        self.lost: set[ReplicaKey] = set()
        """Replicas with a lost or corrupt disk. They cannot vote, though a set may still list them."""
        self._marks = marks

    # ---- invariants --------------------------------------------------------------------------------------

    def on_append(
        self, node: SimNode, batches: Sequence[RecordBatch], committed_end: Offset, committed_epoch: Epoch
    ) -> None:
        """Checks the voter changes that a leader is about to append."""
        if not any(batch.is_control for batch in batches):
            return
        last_change_offset, before = voters_on(node.disk)
        for offset, epoch, after in _sets_in(batches):
            if after == before:
                last_change_offset = offset  # the bootstrap voters, or a changed endpoint
                continue
            check(
                last_change_offset < max(committed_end, FIRST_OFFSET),
                f"{node.name} changes the voters at {offset}, and the change at {last_change_offset} is not committed",
            )
            check(
                committed_epoch >= epoch,
                f"{node.name} changes the voters at {offset} before a record of epoch {epoch} is committed",
            )
            check(
                not before or majority_of(before) + majority_of(after) > len(before | after),
                f"{node.name} changes the voters from {_names(before)} to {_names(after)}: "
                "two majorities may miss each other",
            )
            for key in before ^ after:
                self._check_requested(node, key, joins=key in after)
            last_change_offset, before = offset, after
            self.ever |= after

    def _check_requested(self, node: SimNode, key: ReplicaKey, *, joins: bool) -> None:
        is_requested = any(
            requested.key == key
            and requested.joins == joins
            and requested.node is node
            and not requested.is_over
            for requested in self.requests
        )
        check(is_requested, f"{node.name} {'adds' if joins else 'removes'} {key}, without a request")

    def on_committed(self, batch: RecordBatch) -> None:
        for offset, _, voters in _sets_in((batch,)):
            for key in voters - self.voters:
                self._marks["voter added"] += 1
                if any(other.id == key.id and other != key for other in self.ever):
                    self._marks["voter replaced"] += 1
            self._marks["voter removed"] += len(self.voters - voters)
            self.voters, self.changed_at = voters, offset

    def on_truncate(self, node: SimNode, end: Offset) -> None:
        """Checks that only a current, former or uncommitted voter truncates its log."""
        check(
            node.key in self.ever,
            f"observer {node.name} truncated its log: it was served uncommitted records",
        )
        if voters_on(node.disk)[0] >= end:
            self._marks["change of voters undone"] += 1

    # ---- limits on fault injection -----------------------------------------------------------------------

    def pending(self) -> list[VoterChange]:
        """Returns the requests that may still take effect."""
        self.requests = [requested for requested in self.requests if not requested.is_over]
        return self.requests

    def can_lose(self, key: ReplicaKey, nodes: Iterable[SimNode]) -> bool:
        """Whether every possible voter set keeps a majority of intact disks without this replica."""
        return key not in self.lost and self._have_majorities(
            {*self.lost, key}, self._possible_voter_sets(nodes)
        )

    def can_request(self, requested: VoterChange, nodes: Iterable[SimNode]) -> bool:
        """Whether every possible voter set keeps a majority of intact disks after this change."""
        possible = self._possible_voter_sets(nodes)
        return self._have_majorities(
            self.lost, [*possible, *(requested.applied_to(voters) for voters in possible)]
        )

    def _possible_voter_sets(self, nodes: Iterable[SimNode]) -> list[Voters]:
        voter_sets = {self.voters}
        voter_sets |= {
            voters for at, voters in (voters_on(node.disk) for node in nodes) if at > self.changed_at
        }
        for count in range(1, len(self.pending()) + 1):
            for changes in itertools.permutations(self.requests, count):
                voter_sets |= {_all_applied(changes, voters) for voters in list(voter_sets)}
        return list(voter_sets)

    @staticmethod
    def _have_majorities(lost: set[ReplicaKey], sets: Iterable[Voters]) -> bool:
        return all(len(voters - lost) >= majority_of(voters) for voters in sets)


def _all_applied(requests: Sequence[VoterChange], voters: Voters) -> Voters:
    for requested in requests:
        voters = requested.applied_to(voters)
    return voters


def _names(voters: Voters) -> str:
    return str(sorted(key.id for key in voters))
