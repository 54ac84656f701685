"""Changes of leaders and ISRs when the state of a broker changes (KIP-631).

- Fenced, in controlled shutdown, unregistered or restarted uncleanly: it is removed from every ISR. Another replica in
  the ISR becomes the leader of its partitions; without one they are leaderless.
- Unfenced: it may become the leader of leaderless partitions if it is in their ISR, or eligible (KIP-966).
- Restarted after an unclean shutdown, with eligible leader replicas enabled: it is in no ISR and not eligible.

A lightweight broker stores no topic data and registers with the feature `quorate.lightweight`. Its replicas have no
data to fetch and no leader that reports them as in sync, so they rejoin their ISRs when the broker is unfenced. A
broker with data rejoins through the leader's AlterPartition, as in Kafka.

One operation changes a limited number of partitions: a hundred thousand at once would block the controller for seconds,
longer than an election timeout. The others follow in slices (`continue_change`); until then the broker is not unfenced.
Clients wait for the partitions that the broker led, so these come first. A new active controller completes the changes
that the previous one has started.
"""

from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final
from uuid import UUID

import attrs

from quorate.controller.handlers import recovery
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.decisions import Decisions, Electorate
from quorate.controller.handlers.partition_change import (
    UNCHANGED_TARGET,
    Target,
    awaits_any_member,
    without,
)
from quorate.controller.handlers.result import ControllerResult, Records
from quorate.controller.handlers.scans import Newest, Slice, in_slices, replicas_on
from quorate.metadata.ids import MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import Pattern, Trait
from quorate.metadata.records import (
    NO_LEADER,
    UNCHANGED,
    AnyDataRecord,
    BrokerRegistrationChangeRecord,
    Unchanged,
    UnregisterBrokerRecord,
)


def default_directory(broker: BrokerRegistration | None) -> UUID:
    """The directory of a new replica: the broker's only one, or unassigned, so that the broker chooses it."""
    if broker is None or not broker.log_dirs:
        return MIGRATING_DIRECTORY
    return broker.log_dirs[0] if len(broker.log_dirs) == 1 else UNASSIGNED_DIRECTORY


@attrs.frozen
class BrokerChange:
    """Records that change a broker and the first slice of its partitions."""

    records: Sequence[AnyDataRecord]
    more_partitions_of: int | None = None
    """The broker, if it has more partitions; `continue_change` changes these."""


NO_CHANGE: Final = BrokerChange([])


def fence(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Fences a broker and removes it from its ISRs; no change if it is fenced already."""
    if broker.fenced:
        return NO_CHANGE
    records, more_partitions_of = _first_taken_from(context, broker.id)
    records.append(_registration_change(context, broker, fenced=True))
    return BrokerChange(records, more_partitions_of)


def unfence(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Unfences a broker, which may then become the leader of leaderless partitions."""
    first, _, has_more = _first(context, broker.id)
    change = _registration_change(context, broker, fenced=False)
    records = Records(
        [change], recovery.stop_awaiting(context.image, broker.id), _given_to(context, broker, first)
    )
    return BrokerChange(records, broker.id if has_more else None)


def begin_controlled_shutdown(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Puts a broker into controlled shutdown and moves its leaderships."""
    records, more_partitions_of = _first_taken_from(context, broker.id)
    change = _registration_change(context, broker, in_controlled_shutdown=True)
    return BrokerChange(Records([change], records), more_partitions_of)


def unregister(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Unregisters a broker and removes it from its ISRs. It stays in the replica lists."""
    records, more_partitions_of = _first_taken_from(context, broker.id)
    version = context.version_of(UnregisterBrokerRecord)
    records.append(UnregisterBrokerRecord(version=version, broker_id=broker.id, broker_epoch=broker.epoch))
    return BrokerChange(records, more_partitions_of)


def remove_previous_incarnation(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Removes a broker from its ISRs before its new incarnation is registered."""
    return BrokerChange(*_first_taken_from(context, broker.id))


def remove_unclean_incarnation(context: Context, broker_id: int) -> BrokerChange | None:
    """Removes a broker from every ISR and every list of eligible leader replicas, after an unclean shutdown.

    None: that takes more than one operation; see `remove_unclean_replicas`.
    """
    if not context.keeps_eligible_leaders:
        # It is in a list that has outlasted the feature. As the last member of an ISR it stays, so the partitions that
        # have it are no measure of the work that is left.
        return None
    first, has_more = _first_in_sync_or_eligible(context, broker_id)
    return None if has_more else BrokerChange(_data_lost(context, broker_id, first))


def only_fence(context: Context, broker: BrokerRegistration | None) -> list[AnyDataRecord]:
    """Fences a broker without changing its partitions."""
    return [] if broker is None or broker.fenced else [_registration_change(context, broker, fenced=True)]


def find_in_sync_or_eligible(newest: Newest, broker_id: int, size: int) -> Iterator[Slice]:
    """The partitions that have the broker in their ISR or as an eligible leader."""
    return replicas_on(
        newest, broker_id, lambda _, one, at: at in one.isr or at in one.positions.eligible, size
    )


def remove_unclean_replicas(context: Context, broker_id: int, candidates: Slice) -> ControllerResult[None]:
    """As `remove_unclean_incarnation`, for one slice."""
    return ControllerResult(_data_lost(context, broker_id, candidates), None, atomic=False)


def continue_change(context: Context, broker_id: int, candidates: Slice) -> ControllerResult[None]:
    """Changes further partitions of a broker for its current state: active or not."""
    broker = context.broker(broker_id)
    if broker is not None and context.is_active(broker_id):
        return ControllerResult(_given_to(context, broker, candidates), None, atomic=False)
    return ControllerResult(_taken_from(context, broker_id, candidates), None, atomic=False)


def find_partitions(newest: Newest, broker_id: int, size: int) -> tuple[Iterator[Slice], Iterator[Slice]]:
    """The partitions that may have to change for the broker's state, a slice at a time, in two stages.

    The first stage has those that an inactive broker leads, and must be finished before the second begins.
    """
    image, followed = newest(), array("i")
    is_active, is_misplaced = image.cluster.is_active(broker_id), _is_misplaced(image, broker_id)

    def awaits(_: int, pattern: Pattern, position: int) -> bool:
        return (Trait.LEADERLESS, -1) in pattern.traits or (is_misplaced and position not in pattern.isr)

    def leads(row: int, pattern: Pattern, position: int) -> bool:
        if position != pattern.leader and position in pattern.isr:
            followed.append(row)
        return position == pattern.leader

    if is_active and (is_misplaced or image.topics.table.count(Trait.LEADERLESS)):
        return iter(()), replicas_on(newest, broker_id, awaits, size)
    return replicas_on(newest, broker_id, leads, size) if is_misplaced else iter(()), in_slices(
        followed, size
    )


def brokers_with_pending_changes(image: MetadataImage) -> list[int]:
    """The brokers whose partitions the previous active controller has changed only in part.

    Leaderless partitions have their own task. A broker in controlled shutdown may stop only after this check.
    """
    stopping = [
        one.id for one in image.cluster.brokers.values() if one.in_controlled_shutdown and not one.fenced
    ]
    pending = [one for one in image.topics.brokers_with_replicas() if _is_misplaced(image, one)]
    return sorted({*stopping, *pending})


def _is_misplaced(image: MetadataImage, broker_id: int) -> bool:
    """A broker that is not active belongs in no ISR, and an active lightweight one in all of its own."""
    broker, table = image.cluster.broker(broker_id), image.topics.table
    if broker is None or broker.fenced or broker.in_controlled_shutdown:
        return table.count_in_sync(broker_id) > 0
    return broker.is_lightweight and table.count(Trait.OUT_OF_SYNC, broker_id) > 0


def newly_offline(broker: BrokerRegistration, offline: Iterable[UUID]) -> frozenset[UUID]:
    """The registered directories that a broker reports as offline; none if all of them are.

    A registration without directories would mean "unknown"; a broker without an online directory is fenced instead.
    """
    lost = frozenset(offline).intersection(broker.log_dirs)
    return lost if len(lost) < len(broker.log_dirs) else frozenset()


def lose_directories(context: Context, broker: BrokerRegistration, offline: Iterable[UUID]) -> BrokerChange:
    """Removes failed directories from a registration, and their replicas from the ISRs; the others stay.

    `remove_offline_replicas` follows for the partitions beyond the first slice.
    """
    lost = newly_offline(broker, offline)
    if not lost:
        return NO_CHANGE
    first, _ = _first_in_sync_or_eligible(context, broker.id)
    records = _data_lost(
        context, broker.id, _where(context, first, lambda one: one.directory(broker.id) in lost)
    )
    remaining = tuple([d for d in broker.log_dirs if d not in lost])
    records.append(_registration_change(context, broker, log_dirs=remaining))
    return BrokerChange(records)


def find_replicas(newest: Newest, broker_id: int, size: int) -> Iterator[Slice]:
    """All partitions with a replica on the broker, a slice at a time."""
    return replicas_on(newest, broker_id, lambda *_: True, size)


def remove_offline_replicas(broker_id: int, candidates: Slice, context: Context) -> ControllerResult[None]:
    """Removes the broker's replicas in unregistered directories from the ISRs of these partitions."""
    broker = context.broker(broker_id)

    def is_offline(partition: PartitionRegistration) -> bool:
        return (
            broker is not None
            and broker_id in (*partition.isr, *partition.eligible_leader_replicas)
            and not broker.has_online_directory(partition.directory(broker_id) or UNASSIGNED_DIRECTORY)
        )

    affected = _where(context, candidates, is_offline)
    return ControllerResult(_data_lost(context, broker_id, affected), None, atomic=False)


def _where(context: Context, rows: Slice, wanted: Callable[[PartitionRegistration], bool]) -> Slice:
    return [
        row for row in rows if (partition := context.image.topics.table.partition(row)) and wanted(partition)
    ]


def _data_lost(context: Context, broker_id: int, partitions: Slice) -> Records:
    """The broker leaves the ISRs and is not eligible: it stopped uncleanly, or an empty disk may replace its own."""

    def target(partition: PartitionRegistration) -> Target | None:
        is_candidate = broker_id in (*partition.isr, *partition.eligible_leader_replicas)
        return Target(isr=without(partition.isr, broker_id)) if is_candidate else None

    electorate = Electorate(context, leaving=broker_id)
    return Decisions(electorate, target, stopped_uncleanly=(broker_id,)).for_all(partitions)


def cordon(context: Context, broker: BrokerRegistration, directories: Iterable[UUID]) -> BrokerChange:
    """Sets the cordoned directories of a broker, which get no new replicas and keep theirs (KIP-1066)."""
    cordoned = tuple(directories)
    return BrokerChange([_registration_change(context, broker, cordoned_log_dirs=cordoned)])


def leads_something(context: Context, broker_id: int) -> bool:
    """Whether the broker leads any partition; also True if one slice does not find all its partitions."""
    _, led, has_more = _first(context, broker_id)
    return has_more or bool(led)


def _first(context: Context, broker_id: int) -> tuple[Slice, Slice, bool]:
    """The first slice of the broker's partitions, those of it that the broker leads, and whether there are more."""
    count, led = context.image.topics.table.count(Trait.REPLICA, broker_id), set()

    def note(row: int, pattern: Pattern, position: int) -> bool:
        if position == pattern.leader:
            led.add(row)
        return True

    slices = replicas_on(lambda: context.image, broker_id, note, context.partitions_per_slice)
    first = next(slices, ()) if count else ()
    return first, [row for row in first if row in led], len(first) < count


def _first_in_sync_or_eligible(context: Context, broker_id: int) -> tuple[Slice, bool]:
    """The first slice of these partitions, and whether there are more."""
    table = context.image.topics.table
    count = table.count_in_sync(broker_id) + table.count(Trait.ELIGIBLE, broker_id)
    slices = find_in_sync_or_eligible(lambda: context.image, broker_id, context.partitions_per_slice)
    first = next(slices, ()) if count else ()
    return first, len(first) < count


def _first_taken_from(context: Context, broker_id: int) -> tuple[Records, int | None]:
    """The changes of a leaving broker's first partitions, and the broker if it has more; then only leaders change."""
    first, led, has_more = _first(context, broker_id)
    return _taken_from(context, broker_id, led if has_more else first), broker_id if has_more else None


def _taken_from(context: Context, broker_id: int, partitions: Slice) -> Records:
    """A change for each partition that has the broker in its ISR. An imported ISR waits for brokers to register."""
    is_expected = context.broker(broker_id) is None or broker_id in context.image.awaited_brokers

    def target(partition: PartitionRegistration) -> Target | None:
        if is_expected and awaits_any_member(partition):
            return None
        return Target(isr=without(partition.isr, broker_id)) if broker_id in partition.isr else None

    return Decisions(Electorate(context, leaving=broker_id), target).for_all(partitions)


def _given_to(context: Context, broker: BrokerRegistration, partitions: Slice) -> Records:
    """A change for each partition that the active broker may lead or whose ISR it rejoins."""
    rejoins = broker.is_lightweight

    def target(partition: PartitionRegistration) -> Target | None:
        if rejoins and broker.id in partition.replicas and broker.id not in partition.isr:
            return Target(isr=tuple([r for r in partition.replicas if r == broker.id or r in partition.isr]))
        return UNCHANGED_TARGET if partition.leader == NO_LEADER else None

    return Decisions(Electorate(context, joining=broker.id), target).for_all(partitions)


def _registration_change(
    context: Context,
    broker: BrokerRegistration,
    *,
    fenced: bool | Unchanged = UNCHANGED,
    in_controlled_shutdown: bool | Unchanged = UNCHANGED,
    log_dirs: tuple[UUID, ...] | Unchanged = UNCHANGED,
    cordoned_log_dirs: tuple[UUID, ...] | Unchanged = UNCHANGED,
) -> BrokerRegistrationChangeRecord:
    return BrokerRegistrationChangeRecord(
        version=context.version_of(BrokerRegistrationChangeRecord),
        broker_id=broker.id,
        broker_epoch=broker.epoch,
        fenced=fenced,
        in_controlled_shutdown=in_controlled_shutdown,
        log_dirs=log_dirs,
        cordoned_log_dirs=cordoned_log_dirs,
    )
