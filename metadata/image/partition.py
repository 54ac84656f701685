"""Defines `PartitionRegistration`, applies a PartitionChangeRecord to it, and converts it to a PartitionRecord
(pure).

The image itself stores partitions in a `table`.
"""

import uuid
from typing import Any, Final

from quorate.metadata.ids import MIGRATING_DIRECTORY
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records import RECOVERED, RECOVERING, UNCHANGED, PartitionChangeRecord, PartitionRecord
from quorate.metadata.values import value_class

LAST_EPOCH: Final = 2**31 - 1


def epoch_after(epoch: int) -> int:
    """Returns the next leader epoch or partition epoch.

    It wraps around like Java's int, because Kafka nodes compute the epochs themselves from the same records.
    """
    return epoch + 1 if epoch < LAST_EPOCH else -LAST_EPOCH - 1


@value_class
class PartitionRegistration:
    """The state of one partition.

    Invariants: one directory per replica; `leader` is -1 or a broker.
    """

    replicas: tuple[int, ...]
    directories: tuple[uuid.UUID, ...]
    isr: tuple[int, ...]
    removing_replicas: tuple[int, ...]
    adding_replicas: tuple[int, ...]
    eligible_leader_replicas: tuple[int, ...]
    last_known_elr: tuple[int, ...]
    leader: int
    leader_recovery_state: int
    leader_epoch: int
    partition_epoch: int

    @property
    def preferred_replica(self) -> int:
        """The preferred leader; -1 if there are no replicas."""
        return self.replicas[0] if self.replicas else -1

    @property
    def is_reassigning(self) -> bool:
        return bool(self.removing_replicas or self.adding_replicas)

    def directory(self, broker_id: int) -> uuid.UUID | None:
        """Returns the log directory of a broker's replica, or None if it holds none."""
        return self.directories[self.replicas.index(broker_id)] if broker_id in self.replicas else None


def directories_for(directories: tuple[uuid.UUID, ...], replica_count: int) -> tuple[uuid.UUID, ...]:
    """Returns a directory for each replica. As in Kafka, a record without any means MIGRATING_DIRECTORY for all."""
    return directories if directories else (MIGRATING_DIRECTORY,) * replica_count


def partition_record(
    topic_id: uuid.UUID, index: int, partition: PartitionRegistration, version: int
) -> PartitionRecord:
    """Returns a partition as its record."""
    # Version 0 has no directories, which means MIGRATING_DIRECTORY for every replica.
    has_directories = version > 0 or _names_a_directory(partition)
    return PartitionRecord(
        version=version,
        partition_id=index,
        topic_id=topic_id,
        replicas=partition.replicas,
        isr=partition.isr,
        removing_replicas=partition.removing_replicas,
        adding_replicas=partition.adding_replicas,
        leader=partition.leader,
        leader_recovery_state=partition.leader_recovery_state,
        leader_epoch=partition.leader_epoch,
        partition_epoch=partition.partition_epoch,
        directories=partition.directories if has_directories else (),
        eligible_leader_replicas=partition.eligible_leader_replicas,
        last_known_elr=partition.last_known_elr,
    )


def merge(before: PartitionRegistration, change: PartitionChangeRecord) -> PartitionRegistration:
    """Returns the partition after a change record.

    Every change raises the partition epoch. A record with a leader also raises the leader epoch, even if the leader is
    the same.

    Raises:
        ReplayError: not one directory per replica, or an unknown recovery state.
    """
    leader_epoch = before.leader_epoch if change.leader is UNCHANGED else epoch_after(before.leader_epoch)
    partition_epoch = epoch_after(before.partition_epoch)
    replicas = before.replicas if change.replicas is UNCHANGED else change.replicas
    directories = directories_for(_named_directories(before, change), len(replicas))
    if len(directories) != len(replicas):
        raise ReplayError(f"{change} does not leave one directory per replica")
    if change.leader_recovery_state is not UNCHANGED:
        check_recovery_state(change.leader_recovery_state, change)
    return PartitionRegistration(
        replicas=replicas,
        directories=directories,
        isr=_updated(change.isr, before.isr),
        removing_replicas=_updated(change.removing_replicas, before.removing_replicas),
        adding_replicas=_updated(change.adding_replicas, before.adding_replicas),
        eligible_leader_replicas=_updated(change.eligible_leader_replicas, before.eligible_leader_replicas),
        last_known_elr=_updated(change.last_known_elr, before.last_known_elr),
        leader=_updated(change.leader, before.leader),
        leader_recovery_state=_updated(change.leader_recovery_state, before.leader_recovery_state),
        leader_epoch=leader_epoch,
        partition_epoch=partition_epoch,
    )


def _named_directories(before: PartitionRegistration, change: PartitionChangeRecord) -> tuple[uuid.UUID, ...]:
    if change.directories is not UNCHANGED:
        return change.directories
    # Below metadata.version 17 records have none, and the number of replicas changes without them.
    return before.directories if _names_a_directory(before) else ()


def _names_a_directory(partition: PartitionRegistration) -> bool:
    return any(directory != MIGRATING_DIRECTORY for directory in partition.directories)


def _updated(update: Any, before: Any) -> Any:
    return before if update is UNCHANGED else update


def check_recovery_state(state: int, record: PartitionRecord | PartitionChangeRecord) -> None:
    if state not in (RECOVERED, RECOVERING):
        raise ReplayError(f"{record} has an unknown leader recovery state")
