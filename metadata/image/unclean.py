"""Detects unclean partition leader elections from PartitionChangeRecords, so that all controllers find the same
ones (pure).

An election is unclean if it gives a partition to a replica that may lack committed messages. Kafka counts every new
leader that was neither in the ISR nor eligible. That includes a replica which joins the ISR in the record that ends its
reassignment; this one has all messages, and does not count here.
"""

from typing import NamedTuple

from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import RECOVERING, UNCHANGED, PartitionChangeRecord


class UncleanElection(NamedTuple):
    """An unclean leader election: the partition, and the replica whose log is now authoritative."""

    topic: str
    partition: int
    replica: int


def uncleanly_elected(before: PartitionRegistration, change: PartitionChangeRecord) -> int | None:
    """Returns the replica that this record elects uncleanly, if any.

    Such a record sets RECOVERING, or cancels a reassignment.
    """
    if change.leader_recovery_state == RECOVERING and isinstance(change.leader, int) and change.leader >= 0:
        return change.leader
    if change.leader_recovery_state == RECOVERING and change.isr is not UNCHANGED:
        return next(iter(change.isr), None)  # a cancelled reassignment; it leads when its broker returns
    if not before.adding_replicas or change.isr is UNCHANGED or change.replicas is UNCHANGED:
        return None
    # A cancelled reassignment that removes all complete replicas. Its new ISR leads now, or when its broker returns.
    removed = set(before.replicas).difference(change.replicas)
    complete = before.isr if before.isr else before.eligible_leader_replicas
    if removed != set(before.adding_replicas) or not removed.issuperset(complete):
        return None
    return next((replica for replica in change.isr if replica not in before.eligible_leader_replicas), None)
