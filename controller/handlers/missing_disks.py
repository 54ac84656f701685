"""What a broker's replicas lose when it registers without one of its log directories.

A loss of data is judged for each replica. After a clean stop, those on the remaining disks stay eligible. Taking more
away is not the safe side: without an eligible replica the last leader is elected, whatever it holds.

A replica of the missing disk is *doubtful*, and so is one whose directory was never reported. It is empty, unless its
folder is on a remaining disk, and no request tells which. So it is not eligible. But Kafka would elect it, and it may
have the only copy, so a last leader that returns empty must not overwrite it. The partition's list of last known
replicas prevents that: its first entry is elected as the last resort, and the further ones are its successors.
"""

from uuid import UUID

import attrs

from quorate.controller.handlers.partition_change import PartitionView, without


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
        if not self.is_clean:
            successors = without(last_known, self.broker_id)
            return successors if successors else last_known
        if not last_known:
            return ()
        if last_known[0] == self.broker_id:
            # The others are listed, so that they leave this doubtful replica first if they become doubtful too.
            return (*last_known, *without(eligible, *last_known))
        if self.broker_id in last_known:
            return last_known
        if last_known[0] in eligible:
            return (*last_known, self.broker_id)
        return ()  # the last leader has lost data already, perhaps all of it, so only the operator can choose
