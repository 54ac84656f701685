"""Builds the records for a change of a broker's state, and for the resulting changes of partition leaders and ISRs
(KIP-631). It covers fencing, unfencing, controlled shutdown, unregistration, restarts, and failed or cordoned log
directories.

After a disaster recovery, an *awaited* broker is one that has yet to serve again. It is also *absent* if its disks were
not inspected (see `recovery` and `absence`).

- Fenced, in controlled shutdown, unregistered or restarted uncleanly: it is removed from its ISRs. Another replica in
  the ISR becomes the leader of its partitions; without one they are leaderless. Without eligible leader replicas, an
  ISR keeps its last member. A leaderless ISR from a migration or a recovery keeps the brokers that it waits for.
- Unfenced: it may become the leader of leaderless partitions if it is in their ISR, or eligible (KIP-966).
- Restarted after an unclean shutdown, with eligible leader replicas enabled: it is in no ISR and not eligible.
- Restarted without a disk: the same holds for the replicas that may have been on that disk (`missing_disks`).

A lightweight broker stores no topic data and registers with the feature `quorate.lightweight`. Its replicas have no
data to fetch and no leader that reports them as in sync, so they rejoin their ISRs when the broker is unfenced. A
broker with data rejoins through the leader's AlterPartition, as in Kafka.

One operation changes a limited number of partitions: a hundred thousand at once would block the controller for seconds,
longer than an election timeout. The others follow in slices (`continue_change`); until then the broker is not unfenced.
Clients wait for the partitions that the broker led, so these come first. A new active controller completes the changes
that the previous one has started.

Apache Kafka's controller does not. So in a mixed quorum the slices are steps of one operation, in Kafka's order, and
the record that Kafka takes as the proof of their end comes last. Otherwise a leader that died after the fence would
leave partitions whose fenced leader is never replaced.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Any, Final, NamedTuple
from uuid import UUID

import attrs

from quorate.controller.handlers import absence, recovery
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.missing_disks import Restart, with_successor
from quorate.controller.handlers.partition_change import (
    UNCHANGED_TARGET,
    PartitionView,
    Target,
    awaits_any_member,
    without,
)
from quorate.controller.handlers.result import ControllerResult, Records
from quorate.controller.handlers.scans import ImageSource, InSyncSearch, Slice, first_replicas_on, replicas_on
from quorate.metadata.ids import MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import WHOLE_PARTITION, Pattern, Trait
from quorate.metadata.records import (
    NO_LEADER,
    UNCHANGED,
    AnyDataRecord,
    BrokerRegistrationChangeRecord,
    Unchanged,
    UnregisterBrokerRecord,
)


def default_directory(broker: BrokerRegistration | None) -> UUID:
    """Returns the directory of a new replica: the broker's only one, or unassigned, so that the broker chooses it.
    It is `MIGRATING_DIRECTORY` if the broker's directories are unknown.
    """
    if broker is None or not broker.log_dirs:
        return MIGRATING_DIRECTORY
    return broker.log_dirs[0] if len(broker.log_dirs) == 1 else UNASSIGNED_DIRECTORY


@attrs.frozen
class BrokerChange:
    """Records that change a broker and the first slice of its partitions."""

    records: Sequence[AnyDataRecord]
    more_partitions_of: int | None = None
    """The broker, if it has more partitions; `continue_change` changes these."""
    next_step: Callable[[Context], BrokerChange] | None = None
    """In a mixed quorum the same operation changes them, with this step."""

    def result[Response](self, response: Response) -> ControllerResult[Response]:
        """Returns the result of an operation that ends with these records."""
        return ControllerResult(
            self.records, response, atomic=False, more_partitions_of=self.more_partitions_of
        )


NO_CHANGE: Final = BrokerChange([])

type _SliceRule = Callable[[Context, int, Slice], Records]
"""A function that returns the changes of a slice of rows for a broker."""


def conclude(
    context: Context, change: BrokerChange, finish: Callable[[Context, BrokerChange], ControllerResult[Any]]
) -> ControllerResult[Any]:
    """Returns the result of an operation that makes this change. `finish` makes the result of its last step."""
    next_step = change.next_step
    if next_step is None:
        return finish(context, change)
    return ControllerResult(
        change.records, None, atomic=False, next_step=lambda later: conclude(later, next_step(later), finish)
    )


# --- a broker's state changes, with the first slice of its partitions ---------------------------------------


def fence(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Fences a broker and removes it from its ISRs. Nothing changes if it is fenced already."""
    if broker.fenced:
        return NO_CHANGE
    return _leave_isrs(context, broker.id, last=[_registration_change(context, broker, fenced=True)])


def fence_registration_only(context: Context, broker: BrokerRegistration | None) -> list[AnyDataRecord]:
    """Fences a broker without changing its partitions."""
    if broker is None or broker.fenced:
        return []
    return [_registration_change(context, broker, fenced=True)]


def unfence(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Unfences a broker, which may then become the leader of leaderless partitions."""
    if broker.id in context.image.absent_brokers:
        return end_absence(context, broker.id, partial(unfence, broker=broker), is_given_up=False)
    first = _first_slice(context, broker.id)
    records = Records(
        [_registration_change(context, broker, fenced=False)],
        recovery.stop_awaiting(context.image, broker.id),
        _elect_or_rejoin(context, broker, first.rows),
    )
    if first.has_more and context.is_quorum_mixed():
        return BrokerChange(records, next_step=partial(_elect_incrementally, broker))
    return BrokerChange(records, broker.id if first.has_more else None)


def end_absence(
    context: Context, broker_id: int, then: Callable[[Context], BrokerChange], *, is_given_up: bool
) -> BrokerChange:
    """Resumes the partitions that were suspended for an absent broker, and continues with `then`.

    The broker stays absent until the last slice. Otherwise a failover would leave ISRs from which anyone is elected.
    """
    rule = absence.given_up if is_given_up else absence.returned
    slices = find_in_sync_or_eligible(lambda: context.image, broker_id, context.partitions_per_slice)

    def step(later: Context) -> BrokerChange:
        rows = next(slices, None)
        if rows is not None:
            return BrokerChange(rule(later, broker_id, rows), next_step=step)
        state = absence.end_absence_record(later.image, broker_id, is_given_up=is_given_up)
        return BrokerChange([state], next_step=then)

    return step(context)


def change_all_replicas(context: Context, broker_id: int, rule: _SliceRule) -> BrokerChange:
    """Applies a rule to all partitions of a broker in one operation. The last step has no records."""
    slices = find_replicas(lambda: context.image, broker_id, context.partitions_per_slice)
    return _change_incrementally(rule, broker_id, slices, (), context)


def begin_controlled_shutdown(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Puts a broker into controlled shutdown and moves its leaderships."""
    mark = _registration_change(context, broker, in_controlled_shutdown=True)
    change = _leave_isrs(context, broker.id)
    return attrs.evolve(change, records=Records([mark], change.records))


def unregister(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Unregisters a broker and removes it from its ISRs. It stays in the replica lists."""
    version = context.version_of(UnregisterBrokerRecord)
    record = UnregisterBrokerRecord(version=version, broker_id=broker.id, broker_epoch=broker.epoch)
    return _leave_isrs(context, broker.id, last=[record])


def remove_previous_incarnation(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Removes a broker from its ISRs before its new incarnation is registered."""
    return _leave_isrs(context, broker.id)


def remove_unclean_incarnation(context: Context, broker_id: int) -> BrokerChange | None:
    """Removes a broker from every ISR and every list of eligible leader replicas, after an unclean shutdown.

    Returns None if that takes more than one operation. Then `remove_unclean_replicas` does it in slices.
    """
    if context.is_quorum_mixed():
        slices = find_in_sync_or_eligible(lambda: context.image, broker_id, context.partitions_per_slice)
        return _change_incrementally(_remove_after_data_loss, broker_id, slices, (), context)
    if not context.keeps_eligible_leaders:
        # Eligible leader replicas are disabled, but partitions still have such lists from before. The broker then stays
        # in an ISR whose last member it is, so the partitions that have it are no measure of the work that is left.
        return None
    rows, has_more = _first_in_sync_or_eligible(context, broker_id)
    if has_more:
        return None
    return BrokerChange(_remove_after_data_loss(context, broker_id, rows))


def remove_missing_replicas(context: Context, restart: Restart) -> BrokerChange:
    """Removes a restarted broker from its ISRs, and makes the replicas that it has lost ineligible to lead.

    The registration erases which disk is missing, so all slices are steps of the operation that writes it.
    """
    is_awaited = restart.broker_id in context.image.awaited_brokers
    rule = partial(_after_recovery if is_awaited else _after_restart, restart)
    rows, has_more = _first_in_sync_or_eligible(context, restart.broker_id)
    if not has_more:
        return BrokerChange(rule(context, restart.broker_id, rows))
    slices = find_in_sync_or_eligible(lambda: context.image, restart.broker_id, context.partitions_per_slice)
    return _change_incrementally(rule, restart.broker_id, slices, (), context)


def _after_restart(restart: Restart, context: Context, broker_id: int, rows: Slice) -> Records:
    intact_rows = _filter_rows(context, rows, restart.keeps)
    missing = sorted(set(rows).difference(intact_rows))
    intact_rule = _remove_from_isrs if restart.is_clean else _remove_after_data_loss
    return Records(
        intact_rule(context, broker_id, intact_rows),
        _remove_after_data_loss(context, broker_id, missing, restart.last_known_after_loss),
    )


def _after_recovery(restart: Restart, context: Context, broker_id: int, rows: Slice) -> Records:
    """Removes the replicas that an awaited broker has lost since the recovery.

    The recovery inspected its disks after it stopped, so only a disk that has disappeared since then loses data.
    """

    def is_lost(partition: PartitionRegistration) -> bool:
        if broker_id in context.image.absent_brokers and not restart.is_clean:  # nobody has read its disks
            return broker_id in partition.eligible_leader_replicas
        if restart.keeps(partition) or partition.directory(broker_id) in (
            UNASSIGNED_DIRECTORY,
            MIGRATING_DIRECTORY,
        ):
            return False
        if recovery.depends_on_inspected_disk(context.image, partition, broker_id):
            return False  # the partition waits for that disk
        return broker_id in partition.eligible_leader_replicas

    return _remove_after_data_loss(context, broker_id, _filter_rows(context, rows, is_lost))


def newly_offline(broker: BrokerRegistration, offline: Iterable[UUID]) -> frozenset[UUID]:
    """Returns the registered directories that a broker reports as offline, or none if all of them are.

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

    def lose_replicas(step: Context, broker_id: int, rows: Slice) -> Records:
        affected = _filter_rows(step, rows, lambda partition: partition.directory(broker_id) in lost)
        return _remove_after_data_loss(step, broker_id, affected, partial(with_successor, broker_id))

    remaining = tuple([directory for directory in broker.log_dirs if directory not in lost])
    last = [_registration_change(context, broker, log_dirs=remaining)]
    rows, has_more = _first_in_sync_or_eligible(context, broker.id)
    if has_more and context.is_quorum_mixed():
        slices = find_in_sync_or_eligible(lambda: context.image, broker.id, context.partitions_per_slice)
        return _change_incrementally(lose_replicas, broker.id, slices, last, context)
    return BrokerChange(Records(lose_replicas(context, broker.id, rows), last))


def cordon(context: Context, broker: BrokerRegistration, directories: Iterable[UUID]) -> BrokerChange:
    """Sets the cordoned directories of a broker, which get no new replicas and keep theirs (KIP-1066)."""
    cordoned = tuple(directories)
    return BrokerChange([_registration_change(context, broker, cordoned_log_dirs=cordoned)])


def may_lead_partitions(context: Context, broker_id: int) -> bool:
    """Tells whether the broker leads a partition. It also returns True if the broker has more partitions than one
    slice checks.
    """
    first = _first_slice(context, broker_id)
    return first.has_more or len(first.led) > 0


class _FirstSlice(NamedTuple):
    """The partitions of a broker that one operation can check."""

    rows: Slice
    led: Slice
    """The rows among them that the broker leads."""
    has_more: bool
    """Whether the broker has replicas in other rows too."""


def _first_slice(context: Context, broker_id: int) -> _FirstSlice:
    replica_count = context.image.topics.table.count(Trait.REPLICA, broker_id)
    if replica_count == 0:
        return _FirstSlice(rows=(), led=(), has_more=False)
    rows, led = first_replicas_on(context.image, broker_id, context.partitions_per_slice)
    return _FirstSlice(rows, led, has_more=len(rows) < replica_count)


def _first_in_sync_or_eligible(context: Context, broker_id: int) -> tuple[Slice, bool]:
    """Returns the first slice of these partitions, and whether there are more."""
    table = context.image.topics.table
    count = table.count_in_sync(broker_id) + table.count(Trait.ELIGIBLE, broker_id)
    slices = find_in_sync_or_eligible(lambda: context.image, broker_id, context.partitions_per_slice)
    rows = next(slices, ()) if count else ()
    return rows, len(rows) < count


def _leave_isrs(context: Context, broker_id: int, last: Sequence[AnyDataRecord] = ()) -> BrokerChange:
    """Removes a broker from its ISRs, and then writes `last`.

    If one slice does not have all its partitions, those that it leads come first, because clients wait for them.
    """
    first = _first_slice(context, broker_id)
    if not first.has_more:
        return BrokerChange(Records(_remove_from_isrs(context, broker_id, first.rows), last))
    if context.is_quorum_mixed():
        search = InSyncSearch(lambda: context.image, broker_id, context.partitions_per_slice)
        return _change_incrementally(
            _remove_from_isrs, broker_id, chain(search.led(), search.followed()), last, context
        )
    return BrokerChange(Records(_remove_from_isrs(context, broker_id, first.led), last), broker_id)


# --- all slices in one operation ----------------------------------------------------------------------------


def _change_incrementally(
    rule: _SliceRule, broker_id: int, slices: Iterator[Slice], last: Sequence[AnyDataRecord], context: Context
) -> BrokerChange:
    """Changes one slice in each step, and writes `last` after them.

    The slices may come from the image of the first step, because no other operation runs before the last one.
    """
    rows = next(slices, None)
    if rows is None:
        return BrokerChange(last)
    next_step = partial(_change_incrementally, rule, broker_id, slices, last)
    return BrokerChange(rule(context, broker_id, rows), next_step=next_step)


def _elect_incrementally(broker: BrokerRegistration, context: Context) -> BrokerChange:
    """Elects a newly unfenced broker, one slice per step. As in Kafka, the unfencing comes first, because the
    opposite order could leave a fenced leader.
    """
    stages = find_partitions(lambda: context.image, broker.id, context.partitions_per_slice)
    return _change_incrementally(
        lambda step, _, rows: _elect_or_rejoin(step, broker, rows), broker.id, stages.others, (), context
    )


# --- finding the further slices -----------------------------------------------------------------------------


class Stages(NamedTuple):
    """Two searches for the partitions of a broker. Each yields slices, and the first is the more urgent."""

    led: Iterator[Slice]
    """The partitions that a broker leads although it is not active."""
    others: Iterator[Slice]


def find_partitions(newest: ImageSource, broker_id: int, size: int) -> Stages:
    """Finds the partitions that may have to change for the broker's state, a slice at a time."""
    image = newest()
    has_outdated_isrs = _has_outdated_isrs(image, broker_id)

    def awaits_broker(pattern: Pattern, position: int) -> bool:
        is_leaderless = (Trait.LEADERLESS, WHOLE_PARTITION) in pattern.traits
        return is_leaderless or (has_outdated_isrs and position not in pattern.isr)

    if image.cluster.is_active(broker_id):
        if has_outdated_isrs or image.topics.table.count(Trait.LEADERLESS) > 0:
            return Stages(led=iter(()), others=replicas_on(newest, broker_id, awaits_broker, size))
    elif has_outdated_isrs:
        search = InSyncSearch(newest, broker_id, size)
        return Stages(led=search.led(), others=search.followed())
    return Stages(led=iter(()), others=iter(()))


def find_in_sync_or_eligible(newest: ImageSource, broker_id: int, size: int) -> Iterator[Slice]:
    """Finds the partitions that have the broker in their ISR or as an eligible leader, a slice at a time."""

    def is_in_sync_or_eligible(pattern: Pattern, position: int) -> bool:
        return position in pattern.isr or position in pattern.positions.eligible

    return replicas_on(newest, broker_id, is_in_sync_or_eligible, size)


def find_replicas(newest: ImageSource, broker_id: int, size: int) -> Iterator[Slice]:
    """Finds all partitions with a replica on the broker, a slice at a time."""
    return replicas_on(newest, broker_id, lambda _pattern, _position: True, size)


def brokers_with_pending_changes(image: MetadataImage) -> list[int]:
    """Returns the brokers whose partitions the previous active controller has changed only in part.

    Leaderless partitions have their own task. A broker in controlled shutdown may stop only after this check.
    """
    brokers = image.cluster.brokers.values()
    stopping = [broker.id for broker in brokers if broker.is_stopping]
    with_replicas = image.topics.brokers_with_replicas()
    pending = [broker_id for broker_id in with_replicas if _has_outdated_isrs(image, broker_id)]
    return sorted({*stopping, *pending})


def _has_outdated_isrs(image: MetadataImage, broker_id: int) -> bool:
    """Tells whether some ISR disagrees with the broker's state.

    A broker that is not active belongs in no ISR, and an active lightweight one in those of all its partitions.
    """
    broker = image.cluster.broker(broker_id)
    table = image.topics.table
    if broker is None or not broker.is_active:
        return table.count_in_sync(broker_id) > 0
    return broker.is_lightweight and table.count(Trait.OUT_OF_SYNC, broker_id) > 0


# --- changing one further slice -----------------------------------------------------------------------------


def continue_change(context: Context, broker_id: int, candidates: Slice) -> ControllerResult[None]:
    """Changes further partitions of a broker for its current state: active or not."""
    broker = context.broker(broker_id)
    if broker is not None and context.is_active(broker_id):
        return ControllerResult(_elect_or_rejoin(context, broker, candidates), None, atomic=False)
    return ControllerResult(_remove_from_isrs(context, broker_id, candidates), None, atomic=False)


def remove_unclean_replicas(context: Context, broker_id: int, candidates: Slice) -> ControllerResult[None]:
    """Does the work of `remove_unclean_incarnation` for one slice."""
    return ControllerResult(_remove_after_data_loss(context, broker_id, candidates), None, atomic=False)


def remove_offline_replicas(broker_id: int, candidates: Slice, context: Context) -> ControllerResult[None]:
    """Removes the broker's replicas in failed directories from the ISRs of these partitions."""

    def is_offline(partition: PartitionRegistration) -> bool:
        if not _is_in_sync_or_eligible(partition, broker_id):
            return False
        directory = partition.directory(broker_id)
        return directory is not None and context.has_failed(broker_id, directory)

    affected = _filter_rows(context, candidates, is_offline)
    changes = _remove_after_data_loss(context, broker_id, affected, partial(with_successor, broker_id))
    return ControllerResult(changes, None, atomic=False)


def _filter_rows(context: Context, rows: Slice, matches: Callable[[PartitionRegistration], bool]) -> Slice:
    """Returns the rows that still have a partition, and whose partition satisfies the predicate."""
    partitions = zip(rows, map(context.image.topics.table.partition, rows), strict=True)
    return [row for row, partition in partitions if partition is not None and matches(partition)]


# --- the three rules (see `decisions.Rule`) -----------------------------------------------------------------


def _remove_from_isrs(context: Context, broker_id: int, rows: Slice) -> Records:
    """Returns a change for each partition that has the broker in its ISR."""
    # After a migration or a recovery, ISRs name brokers that have yet to register, and must not lose them meanwhile.
    is_expected = context.broker(broker_id) is None or broker_id in context.image.awaited_brokers

    def target(partition: PartitionView) -> Target | None:
        if is_expected and awaits_any_member(partition):
            return None  # an imported ISR waits for its brokers to register
        if broker_id not in partition.isr:
            return None
        return Target(isr=without(partition.isr, broker_id))

    return Decisions(LeaderEligibility(context, leaving=broker_id), target).for_all(rows)


def _elect_or_rejoin(context: Context, broker: BrokerRegistration, rows: Slice) -> Records:
    """Returns a change for each partition that the active broker may lead, or whose ISR it rejoins."""
    rejoins = broker.is_lightweight

    def target(partition: PartitionView) -> Target | None:
        if rejoins and broker.id in partition.replicas and broker.id not in partition.isr:
            members = {broker.id, *partition.isr}
            return Target(isr=tuple([replica for replica in partition.replicas if replica in members]))
        return UNCHANGED_TARGET if partition.leader == NO_LEADER else None

    return Decisions(LeaderEligibility(context, joining=broker.id), target).for_all(rows)


def _remove_after_data_loss(
    context: Context,
    broker_id: int,
    rows: Slice,
    last_known: Callable[[PartitionView], tuple[int, ...]] = lambda partition: partition.last_known_elr,
) -> Records:
    """Returns the changes after which the broker is neither in sync nor eligible.

    It has stopped uncleanly, or an empty disk may replace its own.
    """

    def target(partition: PartitionView) -> Target | None:
        if not _is_in_sync_or_eligible(partition, broker_id):
            return None
        return Target(isr=without(partition.isr, broker_id), last_known=last_known(partition))

    electorate = LeaderEligibility(context, leaving=broker_id)
    return Decisions(electorate, target, stopped_uncleanly=(broker_id,)).for_all(rows)


def _is_in_sync_or_eligible(partition: PartitionView, broker_id: int) -> bool:
    return broker_id in partition.isr or broker_id in partition.eligible_leader_replicas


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
