"""Validates manual replica assignments, places replicas automatically, and builds the records of new partitions, for
requests such as CreateTopics and CreatePartitions.

Lightweight brokers get replicas only while no broker with data is registered: a partition that clients write to must
not depend on a broker that stores no topic data.

A broker that is marked `no.replicas` keeps its replicas and gets no new ones. The brokers' internal topics use it if
too few others are active, because consumer groups and transactions would stop without them.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from copy import copy
from functools import cached_property, lru_cache
from uuid import UUID

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.guardrails import refuse
from quorate.controller.handlers.isr import default_directory
from quorate.controller.handlers.partition_change import ranked
from quorate.controller.handlers.placement import Candidate, Placer
from quorate.controller.handlers.result import reject
from quorate.controller.wording import listed
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage
from quorate.metadata.image.guardrails import INTERNAL_TOPICS, GuardrailKind
from quorate.metadata.image.layout import FULL_VERSION, PARTITION, FlatPartition
from quorate.metadata.image.runs import Run, in_version
from quorate.metadata.records import RECOVERED, PartitionRecord


def check_manual_assignment(
    context: Context,
    topic: str,
    replicas: Sequence[int],
    expected_replicas: int | None,
    present: Collection[int] = (),
) -> None:
    """Validates the replicas that the caller chose for one partition. `present` are those that it has already.

    Raises:
        RequestRejected: INVALID_REPLICA_ASSIGNMENT.
    """
    if not replicas:
        _reject("The manual partition assignment includes an empty replica list.")
    seen: set[int] = set()
    for broker_id in replicas:
        broker = context.broker(broker_id)
        if broker is None and broker_id not in context.image.awaited_brokers:
            registered_ids = ", ".join(map(str, sorted(context.image.cluster.brokers))) or "none"
            _reject(
                f"The manual partition assignment includes broker {broker_id}, but no such broker is registered "
                f"(registered: {registered_ids})."
            )
        elif broker is not None and broker.is_fully_cordoned:
            _reject(
                f"The manual partition assignment includes broker {broker_id}, but all its log directories are "
                "cordoned. Choose another broker, or remove a directory from its cordoned.log.dirs."
            )
        if broker_id in seen:
            _reject(f"The manual partition assignment includes the broker {broker_id} more than once.")
        seen.add(broker_id)
    _require_data_brokers(context, replicas)
    if expected_replicas is not None and len(replicas) != expected_replicas:
        _reject(
            f"The manual partition assignment includes a partition with {len(replicas)} replica(s), but this is "
            f"not consistent with previous partitions, which have {expected_replicas} replica(s)."
        )
    if context.guardrails.no_replicas:
        _check_marks(context, topic, replicas, present)


def _check_marks(context: Context, topic: str, replicas: Sequence[int], present: Collection[int]) -> None:
    marked = context.guardrails.no_replicas
    refused = marked.intersection(replicas).difference(present)
    if not refused:
        return
    if not present and not any(map(context.is_active, replicas)):
        return  # `require_active` rejects it, and commands tell a fenced broker by that error
    if topic in INTERNAL_TOPICS and not (present and NewPartitions(context).avoids_marks(len(replicas))):
        return
    what = f"The assignment adds a replica on broker {min(refused)}, which takes no new replicas"
    refuse(context, GuardrailKind.NO_REPLICAS.key(min(refused)), what, ErrorCode.invalid_replica_assignment)


def require_active(context: Context, replicas: Sequence[int], partition_id: int) -> None:
    """Checks that at least one of the replicas may lead; the others may be fenced.

    Raises:
        RequestRejected: INVALID_REPLICA_ASSIGNMENT.
    """
    if not any(context.is_active(broker_id) for broker_id in replicas):
        brokers = filter(None, map(context.broker, replicas))
        states = listed([f"broker {broker.id} is {broker.state.value}" for broker in brokers])
        _reject(
            f"All brokers specified in the manual partition assignment for partition {partition_id} are fenced or "
            f"in controlled shutdown: {states}. Start one of them, or name an active broker too."
        )


class NewPartitions:
    """Places the new partitions of one request, and makes their records."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def place(self, topic: str, count: int, replication_factor: int) -> list[tuple[int, ...]]:
        """Chooses the replicas of new partitions.

        Raises:
            RequestRejected: INVALID_REPLICATION_FACTOR.
        """
        placer = self._placer
        if topic in INTERNAL_TOPICS and not self.avoids_marks(replication_factor):
            placer = self._placer_ignoring_marks
        elif not placer.can_place(replication_factor):
            placer = self._placer_ignoring_marks  # its error applies if the marks are not the cause
            if placer.can_place(replication_factor):
                marked = sorted(self._context.guardrails.no_replicas.intersection(placer.broker_ids))
                what = (
                    f"Too few brokers are available for the replication factor {replication_factor}, "
                    f"because broker(s) {listed(marked)} take no new replicas"
                )
                key = GuardrailKind.NO_REPLICAS.key(marked[0])
                refuse(self._context, key, what, ErrorCode.invalid_replication_factor)
        return placer.place(count, replication_factor, self._context.rng)

    def avoids_marks(self, replication_factor: int) -> bool:
        """Tells whether an internal topic can have all its replicas on active, unmarked brokers."""
        return self._placer.can_place(replication_factor, unfenced=replication_factor)

    def records(
        self, topic_id: UUID, first_partition: int, assignments: Iterable[tuple[int, ...]]
    ) -> Sequence[PartitionRecord | Run]:
        """Returns the records of new partitions. The active replicas form the ISR, and the first in rank leads."""
        key = topic_id.bytes
        active = self._active
        leads_last = self._context.leads_last
        directory_of = self._directories.__getitem__
        flats: list[FlatPartition] = []
        for index, replicas in enumerate(assignments, first_partition):
            isr = replicas if active.issuperset(replicas) else tuple(filter(active.__contains__, replicas))
            flats.append((
                PARTITION,
                FULL_VERSION,
                index,
                key,
                replicas,
                isr,
                (),  # removing
                (),  # adding
                ranked(isr, leads_last)[0] if leads_last else isr[0],  # leader
                RECOVERED,
                0,  # leader epoch
                0,  # partition epoch
                tuple(map(directory_of, replicas)),
                (),  # eligible
                (),  # last known
            ))  # fmt: skip
        return in_version(flats, self._version)

    @cached_property
    def _version(self) -> int:
        return self._context.version_of(PartitionRecord)

    @cached_property
    def _active(self) -> frozenset[int]:
        return _active_brokers(self._context.image.cluster)

    @cached_property
    def _directories(self) -> Mapping[int, bytes]:
        return _default_directories(self._context.image.cluster)

    @cached_property
    def _placer(self) -> Placer:
        marked = self._context.guardrails.no_replicas
        return self._placer_without(marked) if marked else self._placer_ignoring_marks

    @cached_property
    def _placer_ignoring_marks(self) -> Placer:
        return self._placer_without(frozenset())

    def _placer_without(self, marked: frozenset[int]) -> Placer:
        # A placer remembers its current round, so each request gets a copy of one that has placed nothing.
        return copy(_unused_placer(self._context.image.cluster, marked, self._context.waiting_brokers))


# The cached functions below visit every broker, and registrations rarely change. With 100 brokers, the caches make the
# creation of one small topic about twice as fast.


@lru_cache(2)
def _active_brokers(cluster: ClusterImage) -> frozenset[int]:
    return frozenset(filter(cluster.is_active, cluster.brokers))


@lru_cache(2)
def _default_directories(cluster: ClusterImage) -> Mapping[int, bytes]:
    return {broker.id: default_directory(broker).bytes for broker in cluster.brokers.values()}


@lru_cache(4)
def _unused_placer(cluster: ClusterImage, marked: frozenset[int], waiting: frozenset[int]) -> Placer:
    only_with_data = cluster.has_data
    candidates = []
    excluded: dict[str, list[int]] = {}
    for broker in cluster.brokers.values():
        if broker.id in marked:
            continue
        reason = _exclusion_reason(broker, waiting, only_with_data=only_with_data)
        if reason is None:
            candidates.append(Candidate(id=broker.id, rack=broker.rack, fenced=broker.fenced))
        else:
            excluded.setdefault(reason, []).append(broker.id)
    sentences = [
        f"Broker(s) {listed(sorted(ids))} are left out, because {reason}." for reason, ids in excluded.items()
    ]
    return Placer(candidates, sorted(sentences))


def _exclusion_reason(
    broker: BrokerRegistration, waiting: frozenset[int], *, only_with_data: bool
) -> str | None:
    if only_with_data and broker.is_lightweight:
        return "lightweight brokers get no replicas while a broker that stores messages is registered"
    if broker.is_fully_cordoned:
        return "all their log directories are in cordoned.log.dirs"
    if broker.is_stopping or broker.id in waiting:
        return "they are shutting down; they count again once they have stopped"
    return None


def _require_data_brokers(context: Context, replicas: Sequence[int]) -> None:
    for broker_id in replicas:
        broker = context.broker(broker_id)
        if broker is not None and broker.is_lightweight and context.image.cluster.has_data:
            brokers = context.image.cluster.brokers.values()
            with_data = sorted(other.id for other in brokers if not other.is_lightweight)
            _reject(
                f"The manual partition assignment includes broker {broker_id}, which stores no topic data, while "
                f"brokers that do are registered: {listed(with_data)}. Assign the partition to brokers that store data."
            )


def _reject(message: str) -> None:
    reject(ErrorCode.invalid_replica_assignment, message)
