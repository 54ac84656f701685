"""Decides which replicas stay eligible to lead when a broker loses a log directory.

Data loss is evaluated per replica. After a clean shutdown, the replicas on the remaining disks stay eligible.
Making more of them ineligible is not safer: without an eligible replica, the last leader is elected even if its log
is empty.

A replica on a failed or missing disk is *doubtful*, and so is an unassigned replica while a disk is missing. It
returns empty unless its folder is on a remaining disk, and no request tells which is the case. So it is not
eligible. But Kafka would elect it, and it may have the only copy, so a last leader that returns empty must not
overwrite it. The list of last known replicas prevents that: its first entry is elected as the last resort, and the
other entries are its successors.

Kafka nodes get only the first entry (`kafka_value`). That is the present or last leader, or the successor that has
taken its place, so a Kafka controller can use it as its own last known leader.
"""

from uuid import UUID

import attrs

from quorate.controller.handlers.partition_change import PartitionView, without
from quorate.metadata.records import NO_LEADER


def with_successor(broker_id: int, partition: PartitionView) -> tuple[int, ...]:
    """Returns the last known replicas of a partition whose replica on this broker becomes doubtful."""
    last_known = partition.last_known_elr
    if broker_id not in partition.isr and broker_id not in partition.eligible_leader_replicas:
        return last_known
    if partition.leader != NO_LEADER:
        return (partition.leader, *without(last_known[1:], broker_id), broker_id)
    if not last_known or broker_id in last_known:
        return last_known
    return (*last_known, broker_id)


@attrs.frozen(kw_only=True)
class Restart:
    """A new process of a broker that may have lost a disk."""

    broker_id: int
    directories: frozenset[UUID]
    """The directories that the new process has."""
    is_clean: bool

    def keeps(self, partition: PartitionView) -> bool:
        """Tells whether the broker's replica is known to be on a remaining disk."""
        return partition.directory(self.broker_id) in self.directories

    def last_known_after_loss(self, partition: PartitionView) -> tuple[int, ...]:
        """Returns the last known replicas of a partition whose replica the broker has not kept."""
        last_known = partition.last_known_elr
        eligible = partition.eligible_leader_replicas
        others = without(last_known, self.broker_id)
        if partition.leader != NO_LEADER or not last_known:
            return with_successor(self.broker_id, partition) if self.is_clean else last_known
        if not self.is_clean:
            return others if others else last_known
        if last_known[0] == self.broker_id:
            # Of two doubtful replicas Kafka elects the one that returns first, so the eligible ones queue behind it.
            return others if others else (self.broker_id, *without(eligible, self.broker_id))
        if self.broker_id in last_known or last_known[0] in eligible:
            return with_successor(self.broker_id, partition)
        return ()  # the last leader has lost data already, perhaps all of it, so only the operator can choose
