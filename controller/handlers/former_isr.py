"""Remembers the ISRs that a disaster recovery of the quorum has shrunk (`absence`), and protects those partitions from
data loss until their followers have rejoined.

The former ISR is remembered until each member has rejoined, been unregistered or been reassigned. It may be stale, so
no leader is elected from it automatically. Other replicas may have caught up while there was no controller, so a sole
member is remembered too, until one of them has joined the ISR. While a former ISR is remembered:

- The partition has no automatic unclean election.
- A graceful shutdown of the leader waits for the followers, for a limited time.
- Safety rule: if the only complete replica returns from an unclean shutdown or without its disk, the partition is
  *held* offline. Otherwise that replica would lead, and its followers would truncate the messages that it has lost.
- If that replica's broker is unregistered, the partition is held too, because the followers' logs may differ.
- After such a return or an unregistration, a follower no longer succeeds an absent leader. If no successor is left,
  unregistering that leader holds the partition.

A held partition has no leader, no ISR, no eligible replica and no last known leader. So only an operator's unclean
election ends the hold, and it also survives a recovery from a Kafka broker's log, which has no FormerIsr records.

Entries are created only while the counters are raised. So a quorum that an earlier release has recovered gets no
record that would stop its other nodes during a rolling upgrade.
"""

import uuid
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

import attrs

from quorate.controller.handlers import absence
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.missing_disks import Restart
from quorate.controller.handlers.partition_change import without
from quorate.controller.handlers.result import ControllerResult, Records
from quorate.controller.handlers.scans import Slice, partitions_in
from quorate.metadata.ids import MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.image.former_isrs import FORGOTTEN, Entry, FormerIsr, former_isr_records
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import Trait
from quorate.metadata.records import NO_LEADER, UNCHANGED, PartitionChangeRecord

SHUTDOWN_WAIT_MS: Final = 60_000
"""How long a leader's controlled shutdown waits for its followers. This outlasts the 30 s for which a broker's
AlterPartition can wait for a dead controller.
"""


# --- remembering and forgetting


def at_recovery(
    image: MetadataImage,
    before: PartitionRegistration,
    shrunk: PartitionRegistration,
    earlier: FormerIsr,
    *,
    is_isr_unknown: bool,
) -> FormerIsr:
    """Returns the entry of a partition whose epochs are being raised. `earlier` is its entry so far."""
    state = image.recovery_state
    assert state is not None
    leader = absence.last_leader(shrunk)
    if is_isr_unknown and state.running_brokers:
        leader = next(iter(absence.complete_replicas(shrunk)), NO_LEADER)
        in_sync = before.replicas
    elif absence.is_suspended(image, shrunk):
        in_sync = shrunk.isr
    elif leader in state.running_brokers:
        in_sync = absence.complete_replicas(before)
    else:
        were_disks_compared = leader in state.awaited_brokers and not state.running_brokers
        return FORGOTTEN if were_disks_compared else earlier
    members = _union(in_sync, earlier.members)
    missing = without(_union(in_sync, earlier.missing), leader)
    return updated(image, FormerIsr(leader, members, missing), shrunk)


def updated(image: MetadataImage, former: FormerIsr, partition: PartitionRegistration | None) -> FormerIsr:
    """Returns an entry as it should be for the partition's present state. None stands for a deleted partition."""
    if partition is None:
        return FORGOTTEN
    if _has_no_candidate(partition):
        # Every member has to rejoin the next leader. An unregistered one may still return with the longest log.
        members = tuple(member for member in former.members if member in partition.replicas)
        has_any_log = any(_has_log(image, replica) for replica in partition.replicas)
        return FormerIsr(NO_LEADER, members, members) if has_any_log else FORGOTTEN
    rejoined = () if partition.leader == NO_LEADER else partition.isr
    members = tuple(
        member
        for member in _union(former.members, rejoined)
        if member in partition.replicas and _has_log(image, member)
    )
    missing = tuple(member for member in former.missing if member in members and member not in rejoined)
    if missing or (len(members) == 1 and _has_other_log(image, partition, members[0])):
        return FormerIsr(absence.last_leader(partition), members, missing)
    return FORGOTTEN


def find_entries(image: MetadataImage, size: int) -> Iterator[list[Entry]]:
    """Yields all entries, a slice at a time."""
    entries = image.former_isrs.unsorted()
    while entries_of_slice := list(islice(entries, size)):
        yield entries_of_slice


def update_entries(entries: Iterable[Entry], context: Context) -> ControllerResult[None]:
    """Updates a slice of entries after elections, unregistrations, reassignments and topic deletions."""
    image = context.image
    changes: list[Entry] = []
    for topic_id, index, _ in entries:
        topic = image.topics.by_id(topic_id)
        changes += changed_entry(image, topic_id, index, None if topic is None else topic.partition(index))
    return ControllerResult(list(former_isr_records(changes)), None, atomic=False)


def changed_entry(
    image: MetadataImage, topic_id: uuid.UUID, index: int, partition: PartitionRegistration | None
) -> list[Entry]:
    """Returns the entry to write for a partition in this state, if it has one that is outdated."""
    former = image.former_isrs.get(topic_id, index)
    if former is None:
        return []
    current = updated(image, former, partition)
    return [] if current == former else [(topic_id, index, current)]


def _union(first: Iterable[int], second: Iterable[int]) -> tuple[int, ...]:
    return tuple(sorted({*first, *second}))


def _has_log(image: MetadataImage, broker_id: int) -> bool:
    broker = image.cluster.broker(broker_id)
    return broker_id in image.awaited_brokers if broker is None else not broker.is_lightweight


def _has_other_log(image: MetadataImage, partition: PartitionRegistration, *broker_ids: int) -> bool:
    return any(_has_log(image, replica) for replica in without(partition.replicas, *broker_ids))


def _has_no_candidate(partition: PartitionRegistration) -> bool:
    return partition.leader == NO_LEADER and not absence.complete_replicas(partition)


def remembered(
    image: MetadataImage, topic_id: uuid.UUID, index: int, partition: PartitionRegistration
) -> FormerIsr:
    """Returns a partition's former ISR, or `FORGOTTEN`.

    A suspended or held partition has no entry if release 0.5.0 ran the recovery, or if the hold comes from a Kafka
    broker's log. The ISR of a suspended one still lists the members, and for a held one every replica counts.
    """
    state = image.recovery_state
    if (former := image.former_isrs.get(topic_id, index)) is not None:
        return updated(image, former, partition)
    if absence.is_suspended(image, partition):
        return updated(image, FormerIsr(NO_LEADER, partition.isr, partition.isr[1:]), partition)
    if state is None:
        return FORGOTTEN
    if partition.leader_epoch == state.first_epoch and _has_no_candidate(partition):
        return updated(image, FormerIsr(NO_LEADER, partition.replicas, ()), partition)
    return FORGOTTEN


# --- held partitions


def is_held(image: MetadataImage, topic_id: uuid.UUID, index: int, partition: PartitionRegistration) -> bool:
    return _has_no_candidate(partition) and remembered(image, topic_id, index, partition) != FORGOTTEN


def members_with_logs(
    image: MetadataImage, topic_id: uuid.UUID, index: int, partition: PartitionRegistration
) -> tuple[int, ...]:
    """Returns a partition's former ISR without the unregistered and the lightweight brokers."""
    members = remembered(image, topic_id, index, partition).members
    return tuple(member for member in members if _has_log(image, member))


def held_partitions(image: MetadataImage) -> dict[tuple[str, int], tuple[int, ...]]:
    """Returns the brokers whose logs a comparison must include, by topic name and partition index."""
    members_by_partition: dict[tuple[str, int], tuple[int, ...]] = {}
    for topic in image.topics.with_trait(Trait.LEADERLESS):
        for index in topic.indexes_with(Trait.LEADERLESS):
            partition = topic.partition(index)
            if partition is not None and is_held(image, topic.id, index, partition):
                members_by_partition[topic.name, index] = members_with_logs(image, topic.id, index, partition)
    return members_by_partition


def must_hold(context: Context, restart: Restart, partition: PartitionRegistration) -> bool:
    """Tells whether a restarted broker may have lost messages of a partition that depends on it."""
    registered = context.broker(restart.broker_id)
    if registered is None or not restart.is_clean:
        return True
    if partition.directory(registered.id) in (UNASSIGNED_DIRECTORY, MIGRATING_DIRECTORY):
        return not restart.directories.issuperset(registered.log_dirs)
    return not restart.keeps(partition)


def after_restart(restart: Restart, context: Context, broker_id: int, rows: Slice) -> Records:
    """Keeps a restarted broker from leading the partitions of which it may have lost messages."""
    changes = [*_partitions_depending_on(context, broker_id, rows)]
    was_inspected = (
        broker_id in context.image.awaited_brokers and broker_id not in context.image.absent_brokers
    )
    if not was_inspected:
        changes += _partitions_with_successor(context, broker_id, rows)
    return Records([change for partition, change in changes if must_hold(context, restart, partition)])


def before_unregistration(context: Context, broker_id: int, rows: Slice) -> Records:
    """Holds the partitions that depend on a broker which the operator is unregistering."""
    state = context.image.recovery_state
    holds = [hold for _, hold in _partitions_depending_on(context, broker_id, rows)]
    changes = holds + [removal for _, removal in _partitions_with_successor(context, broker_id, rows)]
    if state is None or not holds or broker_id in state.given_up_brokers:
        return Records(changes)
    return Records([attrs.evolve(state, given_up_brokers=(*state.given_up_brokers, broker_id))], changes)


def _partitions_with_successor(
    context: Context, broker_id: int, rows: Slice
) -> Iterator[tuple[PartitionRegistration, PartitionChangeRecord]]:
    """Yields the suspended partitions in which this broker may succeed the leader, although a third replica has a log.

    Each comes with the record that would remove the broker from the ISR.
    """
    for partition, unchanged in absence.suspended_partitions(context, rows):
        leader, *successors = partition.isr
        if broker_id in successors and _has_other_log(context.image, partition, leader, broker_id):
            yield partition, attrs.evolve(unchanged, isr=without(partition.isr, broker_id))


def _partitions_depending_on(
    context: Context, broker_id: int, rows: Slice
) -> Iterator[tuple[PartitionRegistration, PartitionChangeRecord]]:
    """Yields the partitions with a former ISR that only this broker may lead, although another replica has a log.

    Each comes with the record that would hold it.
    """
    image = context.image
    version = context.version_of(PartitionChangeRecord)
    for topic_id, index, partition in partitions_in(image, rows):
        is_suspended = absence.is_suspended(image, partition)
        candidates = partition.isr[:1] if is_suspended else absence.complete_replicas(partition)
        if candidates != (broker_id,):
            continue
        former = remembered(image, topic_id, index, partition)
        if not former.members or not _has_other_log(image, partition, broker_id):
            continue
        hold = PartitionChangeRecord(
            version=version,
            topic_id=topic_id,
            partition_id=index,
            leader=UNCHANGED if partition.leader == NO_LEADER else NO_LEADER,
            isr=(),
            eligible_leader_replicas=() if partition.eligible_leader_replicas else UNCHANGED,
            last_known_elr=() if partition.last_known_elr else UNCHANGED,
        )
        yield partition, hold


# --- waiting for followers


def delays_shutdown(context: Context, broker_id: int) -> bool:
    """Tells whether a broker that asks to shut down stays active, so that it can add its followers to its ISRs."""
    state = context.image.recovery_state
    if state is None:
        return False
    if not state.is_raised:
        return broker_id in state.running_brokers
    requested_ms = context.sessions.shutdown_requested_ms(broker_id)
    if requested_ms is None or context.now_ms >= requested_ms + SHUTDOWN_WAIT_MS:
        return False
    # A follower that is down does not delay a leader that has another successor.
    return any(
        rejoin.is_leader_alone or context.is_active(rejoin.follower)
        for rejoin in context.image.former_isrs.pending_rejoins
        if rejoin.leader == broker_id
    )


def are_followers_rejoining(image: MetadataImage) -> bool:
    """Tells whether an active follower has yet to rejoin the ISR of an active leader."""
    return any(
        image.cluster.is_active(rejoin.leader) and image.cluster.is_active(rejoin.follower)
        for rejoin in image.former_isrs.pending_rejoins
    )
