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
A new active controller completes the changes that the previous one has started.
"""

import functools
import itertools
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final, TypeAlias
from uuid import UUID

import attrs

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.partition_change import (
    UNCHANGED_TARGET,
    Election,
    Target,
    change_partition,
    without,
)
from quorate.controller.handlers.result import ControllerResult
from quorate.metadata.ids import MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.rows import ELIGIBLE, IN_SYNC, LEADERLESS, OUT_OF_SYNC, PartitionRegistration
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.records import (
    NO_LEADER,
    UNCHANGED,
    AnyDataRecord,
    BrokerRegistrationChangeRecord,
    PartitionChangeRecord,
    Unchanged,
    UnregisterBrokerRecord,
)

PARTITIONS_AT_ONCE: Final = 2_000
"""How many partitions of a broker one operation checks."""
PARTITIONS_PER_SLICE: Final = 250
"""How many partitions a task of the controller changes in one turn; requests are served between the turns."""

Slice: TypeAlias = list[tuple[UUID, int]]
"""(topic id, partition) of partitions to check."""

Located: TypeAlias = tuple[TopicImage, int, PartitionRegistration]
"""A partition: topic, number, state."""


@attrs.frozen
class Electorate:
    """Which replicas may become leader in one operation.

    The image does not have the operation's own records yet: `joining` counts as active although the image has it as
    fenced, `leaving` does not although the image has it as active.
    """

    context: Context
    joining: int | None = None
    leaving: int | None = None

    def admits(self, replica: int, partition: PartitionRegistration) -> bool:
        """Whether a replica may lead this partition."""
        if replica == self.leaving:
            return False
        broker = self.context.broker(replica)
        if broker is None:
            return False
        if replica != self.joining and (broker.fenced or broker.in_controlled_shutdown):
            return False
        directory = partition.directory(replica)
        return directory is not None and broker.has_online_directory(directory)


def default_directory(broker: BrokerRegistration | None) -> UUID:
    """The directory of a new replica: the broker's only one, or unassigned, so that the broker chooses it."""
    if broker is None or not broker.log_dirs:
        return MIGRATING_DIRECTORY
    return broker.log_dirs[0] if len(broker.log_dirs) == 1 else UNASSIGNED_DIRECTORY


def elect(
    context: Context,
    partitions: Iterable[Located],
    electorate: Electorate,
    target: Callable[[PartitionRegistration], Target] = lambda _: UNCHANGED_TARGET,
    election: Callable[[str], Election] | None = None,
    stopped_uncleanly: Collection[int] = (),
) -> Iterator[PartitionChangeRecord]:
    """A change for each partition that needs one. `election`: by topic; the default follows the topic's config."""
    version = context.version_of(PartitionChangeRecord)
    modes: dict[str, tuple[Election, int | None]] = {}
    for topic, index, partition in partitions:
        known = modes.get(topic.name)
        if known is None:
            mode = (election or _allowed(context))(topic.name)
            known = modes[topic.name] = mode, context.effective_min_isr(topic)
        record = change_partition(
            partition,
            topic_id=topic.id,
            partition_id=index,
            version=version,
            may_lead=functools.partial(electorate.admits, partition=partition),
            election=known[0],
            target=target(partition),
            min_isr=known[1],
            stopped_uncleanly=stopped_uncleanly,
        )
        if record is not None:
            yield record


@attrs.frozen
class BrokerChange:
    """Records that change a broker and its first `PARTITIONS_AT_ONCE` partitions."""

    records: list[AnyDataRecord]
    more_partitions_of: int | None = None
    """The broker, if it has more partitions; `continue_change` changes these."""


NO_CHANGE: Final = BrokerChange([])


def fence(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Fences a broker and removes it from its ISRs; no change if it is fenced already."""
    if broker.fenced:
        return NO_CHANGE
    first, more_partitions_of = _first_partitions(context, broker.id)
    change = _registration_change(context, broker, fenced=True)
    return BrokerChange([*_taken_from(context, broker.id, first), change], more_partitions_of)


def unfence(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Unfences a broker, which may then become the leader of leaderless partitions."""
    first, more_partitions_of = _first_partitions(context, broker.id)
    change = _registration_change(context, broker, fenced=False)
    return BrokerChange([change, *_given_to(context, broker, first)], more_partitions_of)


def begin_controlled_shutdown(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Puts a broker into controlled shutdown and moves its leaderships."""
    first, more_partitions_of = _first_partitions(context, broker.id)
    change = _registration_change(context, broker, in_controlled_shutdown=True)
    return BrokerChange([change, *_taken_from(context, broker.id, first)], more_partitions_of)


def unregister(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Unregisters a broker and removes it from its ISRs. It stays in the replica lists."""
    first, more_partitions_of = _first_partitions(context, broker.id)
    gone = UnregisterBrokerRecord(
        version=context.version_of(UnregisterBrokerRecord), broker_id=broker.id, broker_epoch=broker.epoch
    )
    return BrokerChange([*_taken_from(context, broker.id, first), gone], more_partitions_of)


def remove_previous_incarnation(context: Context, broker: BrokerRegistration) -> BrokerChange:
    """Removes a broker from its ISRs before its new incarnation is registered."""
    first, more_partitions_of = _first_partitions(context, broker.id)
    return BrokerChange([*_taken_from(context, broker.id, first)], more_partitions_of)


def remove_unclean_incarnation(context: Context, broker_id: int) -> BrokerChange:
    """Removes a broker from every ISR and every list of eligible leader replicas, after an unclean shutdown.

    The registration erases the evidence of the unclean shutdown, so it has to wait while `more_partitions_of` is set.
    """
    affected = _in_sync_or_eligible(context, broker_id)
    first = [*itertools.islice(affected, PARTITIONS_AT_ONCE)]
    records = _data_lost(context, broker_id, first)
    return BrokerChange([*records], broker_id if next(affected, None) is not None else None)


def continue_change(context: Context, broker_id: int, candidates: Slice) -> ControllerResult[None]:
    """Changes further partitions of a broker for its current state: active or not."""
    located = newest(context, candidates)
    if context.is_active(broker_id):
        broker = context.broker(broker_id)
        records = [] if broker is None else [*_given_to(context, broker, located)]
    else:
        records = [*_taken_from(context, broker_id, located)]
    return ControllerResult(records, None, atomic=False)


def find_partitions(image: MetadataImage, broker_id: int) -> Iterator[Slice]:
    """The partitions that may have to change for the broker's state, a slice at a time."""
    partitions = image.topics.partitions_with_replica(broker_id, *_pending_keys(image, broker_id))
    return in_slices((topic.id, index) for topic, index, _ in partitions)


def in_slices(partitions: Iterator[tuple[UUID, int]]) -> Iterator[Slice]:
    while part := [*itertools.islice(partitions, min(PARTITIONS_PER_SLICE, PARTITIONS_AT_ONCE))]:
        yield part


def brokers_with_pending_changes(image: MetadataImage) -> list[int]:
    """The brokers whose partitions the previous active controller has changed only in part.

    Leaderless partitions have their own task. A broker in controlled shutdown may stop only after this check.
    """
    stopping = [
        one.id for one in image.cluster.brokers.values() if one.in_controlled_shutdown and not one.fenced
    ]
    pending = [
        broker_id
        for broker_id in image.topics.brokers_with_replicas()
        if any(key != LEADERLESS and image.topics.has_key(key) for key in _pending_keys(image, broker_id))
    ]
    return sorted({*stopping, *pending})


def _pending_keys(image: MetadataImage, broker_id: int) -> tuple[int, ...]:
    """A broker that is not active belongs in no ISR, and an active lightweight one in all of its own."""
    broker = image.cluster.broker(broker_id)
    if broker is None or broker.fenced or broker.in_controlled_shutdown:
        return (IN_SYNC + broker_id,)
    return (LEADERLESS, OUT_OF_SYNC + broker_id) if broker.is_lightweight else (LEADERLESS,)


def newest(context: Context, candidates: Slice) -> Iterator[Located]:
    """The current state of those partitions that still exist."""
    for topic_id, index in candidates:
        topic = context.image.topics.by_id(topic_id)
        partition = None if topic is None else topic.partition(index)
        if topic is not None and partition is not None:
            yield topic, index, partition


def newly_offline(broker: BrokerRegistration, offline: Iterable[UUID]) -> frozenset[UUID]:
    """The registered directories that a broker reports as offline; none if all of them are.

    A registration without directories would mean "unknown"; a broker without an online directory is fenced instead.
    """
    lost = frozenset(offline).intersection(broker.log_dirs)
    return lost if len(lost) < len(broker.log_dirs) else frozenset()


def lose_directories(context: Context, broker: BrokerRegistration, offline: Iterable[UUID]) -> BrokerChange:
    """Removes failed directories from a registration, and their replicas from the ISRs; the others stay.

    `remove_offline_replicas` follows for the partitions beyond `PARTITIONS_AT_ONCE`.
    """
    lost = newly_offline(broker, offline)
    if not lost:
        return NO_CHANGE
    first = itertools.islice(_in_sync_or_eligible(context, broker.id), PARTITIONS_AT_ONCE)
    records = _data_lost(context, broker.id, (one for one in first if one[2].directory(broker.id) in lost))
    remaining = tuple([d for d in broker.log_dirs if d not in lost])
    return BrokerChange([*records, _registration_change(context, broker, log_dirs=remaining)])


def find_replicas(image: MetadataImage, broker_id: int) -> Iterator[Slice]:
    """All partitions with a replica on the broker, a slice at a time."""
    return in_slices((topic.id, index) for topic, index, _ in image.topics.partitions_with_replica(broker_id))


def remove_offline_replicas(broker_id: int, candidates: Slice, context: Context) -> ControllerResult[None]:
    """Removes the broker's replicas in unregistered directories from the ISRs of these partitions."""
    broker = context.broker(broker_id)
    affected = (
        (topic, index, partition)
        for topic, index, partition in newest(context, candidates)
        if broker is not None
        and broker_id in (*partition.isr, *partition.eligible_leader_replicas)
        and not broker.has_online_directory(partition.directory(broker_id) or UNASSIGNED_DIRECTORY)
    )
    return ControllerResult([*_data_lost(context, broker_id, affected)], None, atomic=False)


def _data_lost(
    context: Context, broker_id: int, partitions: Iterable[Located]
) -> Iterator[PartitionChangeRecord]:
    """The broker leaves the ISRs and is not eligible: it stopped uncleanly, or an empty disk may replace its own."""
    return elect(
        context,
        partitions,
        Electorate(context, leaving=broker_id),
        lambda partition: Target(isr=without(partition.isr, broker_id)),
        stopped_uncleanly=(broker_id,),
    )


def cordon(context: Context, broker: BrokerRegistration, directories: Iterable[UUID]) -> BrokerChange:
    """Sets the cordoned directories of a broker, which get no new replicas and keep theirs (KIP-1066)."""
    cordoned = tuple(directories)
    return BrokerChange([_registration_change(context, broker, cordoned_log_dirs=cordoned)])


def leads_something(context: Context, broker_id: int) -> bool:
    """Whether the broker leads any partition; also True if it has more than `PARTITIONS_AT_ONCE` partitions."""
    partitions = context.image.topics.partitions_with_replica(broker_id)
    first = itertools.islice(partitions, PARTITIONS_AT_ONCE)
    return any(partition.leader == broker_id for _, _, partition in first) or any(True for _ in partitions)


def _in_sync_or_eligible(context: Context, broker_id: int) -> Iterator[Located]:
    """The partitions that have the broker in their ISR or as an eligible leader."""
    return context.image.topics.partitions_with_replica(broker_id, IN_SYNC + broker_id, ELIGIBLE + broker_id)


def _first_partitions(context: Context, broker_id: int) -> tuple[list[Located], int | None]:
    """(the first partitions with a replica on the broker, the broker if it has more)"""
    partitions = context.image.topics.partitions_with_replica(broker_id)
    first = [*itertools.islice(partitions, PARTITIONS_AT_ONCE)]
    return first, broker_id if next(partitions, None) is not None else None


def _taken_from(
    context: Context, broker_id: int, partitions: Iterable[Located]
) -> Iterator[PartitionChangeRecord]:
    """A change for each partition that has the broker in its ISR."""
    affected = (located for located in partitions if broker_id in located[2].isr)
    return elect(
        context,
        affected,
        Electorate(context, leaving=broker_id),
        lambda partition: Target(isr=without(partition.isr, broker_id)),
    )


def _given_to(
    context: Context, broker: BrokerRegistration, partitions: Iterable[Located]
) -> Iterator[PartitionChangeRecord]:
    """A change for each partition that the active broker may lead or whose ISR it rejoins."""
    rejoins = broker.is_lightweight

    def target(partition: PartitionRegistration) -> Target:
        if not rejoins or broker.id in partition.isr:
            return UNCHANGED_TARGET
        return Target(isr=tuple([r for r in partition.replicas if r == broker.id or r in partition.isr]))

    affected = (
        located
        for located in partitions
        if located[2].leader == NO_LEADER or (rejoins and broker.id not in located[2].isr)
    )
    return elect(context, affected, Electorate(context, joining=broker.id), target)


def _allowed(context: Context) -> Callable[[str], Election]:
    def mode(topic: str) -> Election:
        return Election.UNCLEAN if context.unclean_election_allowed(topic) else Election.ONLINE

    return mode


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
