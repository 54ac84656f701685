"""Completes a disaster recovery (`storage recover` or `storage restore`) on the active controller: raises producer ids
and leader, partition and broker epochs, waits for brokers to return, and keeps a replica on a replaced disk from
becoming the first leader.

A recovery continues from a copy that may lack the last changes. Brokers and clients still remember these counters of
the lost history, so none of them may be issued twice, or go back:

    counter             who remembers it                      what a repeated or lower value does
    producer id         partitions' logs, producers           new messages are dropped as duplicates
    leader epoch        partitions' logs, groups' offsets     consumers stall, and followers truncate wrongly
    coordinator epoch   markers of transactions               (it is a leader epoch of __transaction_state)
    partition epoch     running brokers                       changes of the ISR are ignored, or stale ones accepted
    broker epoch        brokers, their clean-shutdown files   an earlier process passes for the present one

The command itself raises the offset and the epoch of the metadata log, and with the offset the epoch of the feature
levels. Ids of topics, directories, ACLs and tokens are random. The epochs of producers and of groups are in the
brokers' own logs.

Every voter must restore the same bytes, so the command only records the highest values that it knows. The first active
controller chooses the new ones by its clock. That also tells two restores of one backup apart.

Epochs have 32 bits, so the clock uses them up in 2089. Without inventories, no counter is raised for a new cluster id,
for a backup from an offline migration, or during a live migration.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

import attrs

from quorate.controller.handlers import absence, former_isr
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult
from quorate.controller.handlers.roll_call import RollCall, roll_call_brokers
from quorate.controller.handlers.scans import partitions_in
from quorate.metadata.ids import NodeId
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.former_isrs import FORGOTTEN, Entry, former_isr_records
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration, partition_record
from quorate.metadata.image.table import PAGE_ROWS
from quorate.metadata.records import (
    NO_LEADER,
    AnyDataRecord,
    BrokerRegistrationChangeRecord,
    PartitionRecord,
    ProducerIdsRecord,
    RecoveryStateRecord,
)

CLOCK_START_MS: Final = 1_767_225_600_000
"""The beginning of 2026, in UTC."""

KAFKA_BROKERS_BLOCKED: Final = (
    "Apache Kafka's brokers are held back, because the backup was not compared with their disks: outdated metadata "
    "would make them delete messages. Stop the restored controllers, "
    "run `quorate storage set-aside --force` for each, and repeat "
    "`quorate storage restore` with --inventory for each broker, or with --accept-message-loss (docs/recovery.md)."
)
"""Recovery commands compare this text with the one that a controller reports, so it must not change."""


@attrs.frozen(kw_only=True)
class Counter:
    """How far a recovery raises a counter."""

    margin: int
    per_second: int
    """The lost history is assumed to have counted no faster than this, on average."""
    limit: int
    """No recovery goes beyond this value, which leaves room for the counting that follows."""

    def has_room_above(self, highest: int) -> bool:
        return highest + self.margin <= self.limit

    def first_unused(self, highest: int, known_at_ms: int, wall_ms: int) -> int:
        """Returns a value that no lost history has reached, if the counter stood at `highest` at `known_at_ms`."""
        above_known = highest + self.margin
        counted_since = max(self._by_clock(wall_ms) - self._by_clock(known_at_ms), 0)
        # The clock's own value covers an earlier recovery that the copy does not know of.
        estimate = max(above_known + counted_since, self._by_clock(wall_ms))
        if estimate > self.limit:  # a clock that is decades ahead must not use up the counter
            return above_known
        return estimate

    def _by_clock(self, wall_ms: int) -> int:
        return max(wall_ms - CLOCK_START_MS, 0) * self.per_second // 1000


EPOCHS: Final = Counter(margin=10_000, per_second=1, limit=2_000_000_000)
"""Leader epochs and partition epochs have 32 bits. The clock reaches this limit in 2089."""
IDS: Final = Counter(margin=1_000_000, per_second=1_000_000, limit=2**62)
"""Producer ids and broker epochs have 64 bits. They stay below 2**53, and so exact in JSON, for 285 years."""


# --- raising the counters


def has_counters_to_raise(image: MetadataImage) -> bool:
    """Tells whether counters are still to be raised. Until then the controller changes nothing else."""
    return image.recovery_state is not None and not image.recovery_state.is_raised


class CounterRaise:
    """Raises the counters in steps. The log shows the progress, so the next active controller can continue."""

    def __init__(self) -> None:
        self._checked_rows = 0
        self._roll_call = RollCall()

    def note_heartbeats(self, image: MetadataImage, loaded_offset: Callable[[int], int], now_ms: int) -> None:
        """Records which brokers have answered the roll call.

        A heartbeat with an offset of the new log proves that the registered process is running and follows this
        quorum.
        """
        state = image.recovery_state
        assert state is not None
        for broker_id in roll_call_brokers(image):
            if state.first_offset <= loaded_offset(broker_id) <= image.offset:
                self._roll_call.note_answer(broker_id, now_ms)

    def awaits_brokers(self, image: MetadataImage, now_ms: int) -> bool:
        """Tells whether the first step has to wait for running brokers.

        A dead leader must not lose its former ISR. And producers pause until both the leader and a follower have the
        new epoch, so all brokers should get it at once.
        """
        return not self._roll_call.is_over(image, now_ms)

    def step(self, context: Context) -> ControllerResult[None]:
        state = context.image.recovery_state
        assert state is not None
        if not state.is_decided:
            exited_ids = [broker_id for broker_id in state.running_brokers if _has_exited(context, broker_id)]
            silent = sorted({*self._roll_call.silent(context.image), *exited_ids})
            decision = _choose_counters(_with_absent(state, silent), context.wall_ms)
            return ControllerResult([*decision, *_fence_records(context, silent)], None)
        row_count = len(context.image.topics.table.pages) * PAGE_ROWS
        if self._checked_rows >= row_count:
            return ControllerResult([attrs.evolve(state, is_raised=True)], None)
        rows = range(self._checked_rows, min(self._checked_rows + context.partitions_per_slice, row_count))
        records = raised_partitions(context, rows, state.first_epoch)
        if not records:
            # Only the image proves that a slice was written, so a step that has failed is repeated.
            self._checked_rows = rows.stop
        return ControllerResult(records, None, atomic=False)


def _has_exited(context: Context, broker_id: int) -> bool:
    """Whether a broker's process is gone. It can answer the roll call, and die while the controller waits for the
    others.
    """
    broker = context.broker(broker_id)
    if broker is None or context.sessions.is_disconnected(broker_id, same_address=True):
        return True
    return not context.sessions.is_alive(broker_id, broker.epoch, context.now_ms)


def _with_absent(state: RecoveryStateRecord, broker_ids: Sequence[int]) -> RecoveryStateRecord:
    return attrs.evolve(
        state,
        awaited_brokers=tuple(sorted({*state.awaited_brokers, *broker_ids})),
        absent_brokers=tuple(sorted({*state.absent_brokers, *broker_ids})),
    )


def _fence_records(context: Context, broker_ids: Sequence[int]) -> Iterator[BrokerRegistrationChangeRecord]:
    """Yields records that fence these brokers. A broker that gets no metadata can still send heartbeats, so its
    session might never expire.
    """
    version = context.version_of(BrokerRegistrationChangeRecord)
    for broker in map(context.broker, broker_ids):
        if broker is not None and not broker.fenced:
            yield BrokerRegistrationChangeRecord(
                version=version, broker_id=broker.id, broker_epoch=broker.epoch, fenced=True
            )


def _choose_counters(state: RecoveryStateRecord, wall_ms: int) -> list[AnyDataRecord]:
    """Returns the records that set the first epochs and producer id after the recovery."""
    decided = attrs.evolve(
        state,
        first_epoch=EPOCHS.first_unused(state.highest_epoch, state.known_at_ms, wall_ms),
        broker_epoch_base=IDS.first_unused(state.highest_broker_epoch, state.known_at_ms, wall_ms),
    )
    return [decided, *skipped_producer_ids(state, wall_ms)]


def skipped_producer_ids(state: RecoveryStateRecord, wall_ms: int) -> list[ProducerIdsRecord]:
    first = IDS.first_unused(state.highest_producer_id, state.known_at_ms, wall_ms)
    return [ProducerIdsRecord(broker_id=NodeId(-1), broker_epoch=-1, next_producer_id=first)]


def raised_partitions(context: Context, rows: range, epoch: int) -> list[AnyDataRecord]:
    """Returns the records that raise the epochs of these partitions. Each is rewritten in full, because a
    PartitionChange record can add only one to an epoch.

    The former ISRs come first, so that a failover between two batches loses none.
    """
    image = context.image
    version = context.version_of(PartitionRecord)
    entries: list[Entry] = []
    records: list[PartitionRecord] = []
    for topic_id, index, partition in partitions_in(image, rows):
        if partition.leader_epoch >= epoch:
            continue
        safe = absence.with_safe_isr(image, partition)
        earlier = image.former_isrs.get(topic_id, index) or FORGOTTEN
        is_unknown = _may_have_lost_former_isr(image, partition)
        former = former_isr.at_recovery(image, partition, safe, earlier, is_isr_unknown=is_unknown)
        if former != earlier:
            entries.append((topic_id, index, former))
        raised = attrs.evolve(safe, leader_epoch=epoch, partition_epoch=epoch)
        records.append(partition_record(topic_id, index, raised, version))
    return [*former_isr_records(entries), *records]


def _may_have_lost_former_isr(image: MetadataImage, partition: PartitionRegistration) -> bool:
    """Tells whether a partition may still await its followers after a recovery of which this log has no record.

    A Kafka broker's log shows an earlier recovery only by its raised epochs.
    """
    lacks_record = partition.leader_epoch >= EPOCHS.margin and len(image.recoveries) == 1
    return lacks_record and len(absence.complete_replicas(partition)) <= 1


# --- broker epochs


def broker_epoch_at(image: MetadataImage, offset: int) -> int:
    """Returns the epoch of a registration at this offset. Two restores of one backup use the same offsets."""
    state = image.recovery_state
    return offset if state is None else state.broker_epoch_base + offset


def registration_offset(context: Context, broker: BrokerRegistration) -> int:
    """Returns the offset that a broker must have loaded to know its registration."""
    state = context.image.recovery_state
    if state is None:
        # A log that Kafka controllers have led still has raised epochs, but no longer their base.
        is_offset = broker.epoch < context.next_offset + IDS.margin
        return broker.epoch if is_offset else 0
    if broker.epoch <= state.highest_broker_epoch:  # it registered with the old quorum
        return state.first_offset
    return broker.epoch - state.broker_epoch_base


# --- brokers whose disks were compared


def holds_kafka_brokers(image: MetadataImage) -> bool:
    return image.recovery_state is not None and image.recovery_state.holds_kafka_brokers


def awaits_first_leader(image: MetadataImage, partition: PartitionRegistration) -> bool:
    """Tells whether a partition has had no leader since a recovery."""
    state = image.recovery_state
    return state is not None and partition.leader == NO_LEADER and partition.leader_epoch == state.first_epoch


def depends_on_inspected_disk(image: MetadataImage, partition: PartitionRegistration, broker_id: int) -> bool:
    """Tells whether a partition has had no leader since the recovery, and its other replicas are behind this one."""
    if not awaits_first_leader(image, partition):
        return False
    complete = partition.isr or partition.eligible_leader_replicas
    return complete == (broker_id,) and len(partition.replicas) > 1


def would_truncate_other_replicas(
    image: MetadataImage, partition: PartitionRegistration, broker_id: int
) -> bool:
    """Tells whether a replica on a replaced disk must not become the first leader, not even by an unclean election."""

    def has_its_disk(other_id: int) -> bool:
        other, directory = image.cluster.broker(other_id), partition.directory(other_id)
        if other is None or directory is None:
            return other_id in image.awaited_brokers
        return other.has_online_directory(directory)

    if depends_on_inspected_disk(image, partition, broker_id):
        return True
    others = (replica for replica in partition.replicas if replica != broker_id)
    return awaits_first_leader(image, partition) and any(map(has_its_disk, others))


def stop_awaiting(image: MetadataImage, broker_id: int) -> list[RecoveryStateRecord]:
    """Returns the record for an awaited broker that serves again, or that the operator has given up."""
    state = image.recovery_state
    if state is None or broker_id not in state.awaited_brokers:
        return []
    others = tuple(other_id for other_id in state.awaited_brokers if other_id != broker_id)
    return [attrs.evolve(state, awaited_brokers=others)]
