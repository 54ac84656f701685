"""Decides each partition's leader and ISR, and which brokers may return, after a disaster recovery of the quorum
that has not compared the disks of every broker.

An *absent* broker is one whose disks the recovery did not inspect, and that has not reported to the recovered quorum.

The last change of an ISR may be in no surviving log, although the leader has acted on it: it learns of the change from
the response to its own request. So only the leader is known to have every acknowledged message.

- A leader that *runs* becomes the only member of its ISR, and adds its followers again when they fetch.
- A leader that is *absent* may still acknowledge messages, so its partitions are *suspended*. Such a partition has no
  leader, and its ISR lists the absent broker first, and then the former members. Nobody is elected, not even uncleanly.
  If the broker returns, it leads alone. If the operator unregisters it, the former members may lead.
- A leader that is *lost* leaves the former members to lead at once.

`former_isr` protects a partition until its followers are back, also against a leader that returns with a shorter log.

Until the followers have rejoined, there is no automatic unclean election, and a graceful shutdown of the leader waits
for up to 60 s. If the leader crashes or is unregistered in that time, the operator must confirm the next one.
"""

import uuid
from collections.abc import Collection, Iterable, Iterator

import attrs

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.partition_change import (
    PartitionView,
    Target,
    changes_anything,
    without,
)
from quorate.controller.handlers.result import Records
from quorate.controller.handlers.scans import Slice, partitions_in
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import (
    NO_LEADER,
    UNCHANGED,
    LostBroker,
    PartitionChangeRecord,
    RecoveryStateRecord,
)

# --- the first state of a partition


def last_leader(partition: PartitionView) -> int:
    """Returns the leader, or else the first member of the ISR, which an earlier recovery may have suspended."""
    if partition.leader == NO_LEADER and partition.isr:
        return partition.isr[0]
    return partition.leader


def complete_replicas(partition: PartitionView) -> tuple[int, ...]:
    """Returns the replicas that have every acknowledged message if no change was lost, with the leader first."""
    complete = (*partition.isr, *partition.eligible_leader_replicas) or partition.last_known_elr[:1]
    return tuple(sorted(complete, key=lambda replica: replica != partition.leader))


def with_safe_isr(image: MetadataImage, partition: PartitionRegistration) -> PartitionRegistration:
    """Returns the partition with the leader and ISR that are safe after the recovery, for the record that raises
    its epochs.
    """
    state = image.recovery_state
    if state is None or not state.running_brokers:
        return partition
    leader = last_leader(partition)
    absent = state.absent_brokers
    if leader in state.running_brokers and leader not in absent:
        if partition.leader == NO_LEADER and len(partition.isr) == 1:
            return partition
        return _with_isr(partition, partition.leader, (leader,))
    lost_ids = [
        broker.broker_id for broker in state.lost_brokers if image.cluster.broker(broker.broker_id) is None
    ]
    complete = complete_replicas(partition)
    others = sorted(without(complete, leader, *lost_ids), key=lambda replica: replica in absent)
    if leader in absent:
        return _with_isr(partition, NO_LEADER, (leader, *others))
    needs_absent = leader == NO_LEADER and bool(others) and others[0] in absent
    if leader in lost_ids or needs_absent:
        return _with_isr(partition, NO_LEADER, tuple(others) or (leader,))
    return partition


def _with_isr(partition: PartitionRegistration, leader: int, isr: tuple[int, ...]) -> PartitionRegistration:
    return attrs.evolve(partition, leader=leader, isr=isr, eligible_leader_replicas=(), last_known_elr=())


# --- suspended partitions


def is_suspended(image: MetadataImage, partition: PartitionView) -> bool:
    return partition.leader == NO_LEADER and last_leader(partition) in image.absent_brokers


def suspension_reason(partition: PartitionView) -> str:
    broker_id = last_leader(partition)
    return (
        f"Broker {broker_id} has been absent since the recovery, and may still acknowledge messages of this "
        f"partition. Bring it back, or stop it and run `quorate brokers unregister --id {broker_id}`."
    )


def change_suspended(
    partition: PartitionRegistration,
    target: Target,
    unchanged: PartitionChangeRecord,
    stopped_uncleanly: Collection[int],
) -> PartitionChangeRecord | None:
    """Lets former members leave the ISR, and replicas change their directories. It elects nobody.

    The last former member stays unless it has lost data. Otherwise a rolling restart would leave none to lead.
    """
    first, *former = partition.isr
    staying = [replica for replica in former if target.isr is None or replica in target.isr]
    isr = (first, *(staying or without(former, *stopped_uncleanly)))
    directories = target.directories or partition.directories
    record = attrs.evolve(
        unchanged,
        isr=UNCHANGED if isr == partition.isr else isr,
        directories=UNCHANGED if directories == partition.directories else directories,
    )
    return record if changes_anything(record) else None


def returned(context: Context, broker_id: int, rows: Slice) -> Records:
    """Makes a returning broker the only ISR member of its suspended partitions, so that it is elected."""
    changes = []
    for partition, unchanged in suspended_partitions(context, rows):
        if last_leader(partition) != broker_id:
            changes += _remove_uninspected_follower(context.image, broker_id, partition, unchanged)
        elif len(partition.isr) > 1:
            changes.append(attrs.evolve(unchanged, isr=(broker_id,)))
    return Records(changes)


def given_up(context: Context, broker_id: int, rows: Slice) -> Records:
    """Hands the suspended partitions of a stopped broker to their former ISRs. Partitions without another ISR
    member keep waiting for it.
    """
    changes = []
    for partition, unchanged in suspended_partitions(context, rows):
        if last_leader(partition) != broker_id:
            changes += _remove_uninspected_follower(context.image, broker_id, partition, unchanged)
        elif len(partition.isr) > 1:
            changes.append(attrs.evolve(unchanged, isr=partition.isr[1:]))
        elif context.keeps_eligible_leaders:
            # Only a last known leader is elected after an unclean shutdown.
            alone = (broker_id,)
            changes.append(
                attrs.evolve(unchanged, isr=(), eligible_leader_replicas=alone, last_known_elr=alone)
            )
    return Records(changes)


def _remove_uninspected_follower(
    image: MetadataImage, broker_id: int, partition: PartitionRegistration, unchanged: PartitionChangeRecord
) -> list[PartitionChangeRecord]:
    """Removes a formerly absent follower from a former ISR that has a better member, because its disks were never
    inspected.
    """
    if broker_id not in partition.isr or not without(partition.isr, *image.absent_brokers):
        return []
    return [attrs.evolve(unchanged, isr=without(partition.isr, broker_id))]


def suspended_partitions(
    context: Context, rows: Slice
) -> Iterator[tuple[PartitionRegistration, PartitionChangeRecord]]:
    """Yields each suspended partition with an empty change record for it."""
    version = context.version_of(PartitionChangeRecord)
    for topic_id, index, partition in partitions_in(context.image, rows):
        if is_suspended(context.image, partition):
            yield partition, PartitionChangeRecord(version=version, topic_id=topic_id, partition_id=index)


def end_absence_record(image: MetadataImage, broker_id: int, *, is_given_up: bool) -> RecoveryStateRecord:
    """Returns the recovery state record that removes the broker from the absent brokers."""
    state = image.recovery_state
    assert state is not None
    return attrs.evolve(
        state,
        absent_brokers=without(state.absent_brokers, broker_id),
        given_up_brokers=(*state.given_up_brokers, broker_id) if is_given_up else state.given_up_brokers,
    )


# --- brokers that are refused


def holds_absent_brokers(image: MetadataImage) -> bool:
    state = image.recovery_state
    return state is not None and state.holds_absent_brokers and bool(state.absent_brokers)


def lost_broker(image: MetadataImage, broker_id: int) -> LostBroker | None:
    lost = () if image.recovery_state is None else image.recovery_state.lost_brokers
    return next((broker for broker in lost if broker.broker_id == broker_id), None)


def lost_disks_rejection_reason(broker_id: int) -> str:
    return (
        f"Broker {broker_id} is refused, because it has disks that the recovery was told are lost. Stop it now: "
        "messages that it acknowledges reach no other broker. Start it on newly formatted directories. To keep the "
        "messages on its old ones, repeat the recovery with its inventory (docs/recovery.md)."
    )


def rejection_reason(
    image: MetadataImage, broker_id: int, directories: Iterable[uuid.UUID | None]
) -> str | None:
    """Returns why a broker that has these directories gets neither metadata nor a registration, or None."""
    lost = lost_broker(image, broker_id)
    if lost is not None and any(directory in lost.directories for directory in directories):
        return lost_disks_rejection_reason(broker_id)
    if holds_absent_brokers(image) and broker_id in image.absent_brokers:
        return (
            f"Broker {broker_id} is blocked, because the recovered metadata may be older than its disks. Repeat "
            "the recovery with its inventory (docs/recovery.md). Or stop it and run `quorate brokers unregister "
            f"--id {broker_id}`, which can lose the messages that only this broker has."
        )
    return None


def registration_rejection_reason(
    image: MetadataImage, broker_id: int, directories: tuple[uuid.UUID, ...]
) -> str | None:
    """Returns why a broker may not register, or None.

    An absent broker must return with all its disks. Otherwise it would lead with empty replicas, and its followers
    would truncate theirs.
    """
    registered = image.cluster.broker(broker_id)
    reason = rejection_reason(image, broker_id, directories)
    if reason is not None or registered is None or broker_id not in image.absent_brokers:
        return reason
    missing = [uuid_to_text(directory) for directory in registered.log_dirs if directory not in directories]
    if not missing:
        return None
    return (
        f"Broker {broker_id} was absent at the recovery, and has returned without its directory {missing[0]}. Mount "
        f"that disk. If it is gone, run `quorate brokers unregister --id {broker_id}`, so that other replicas lead."
    )
