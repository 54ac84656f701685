"""Reads what the reassignment commands need from a running cluster: brokers, replicas, ongoing reassignments,
min.insync.replicas, partition sizes and lag. It also checks for unknown broker ids, targets that reject their
dynamic configs, and moves that would block acks=all writes.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client import running_brokers
from quorate.admin.client.broker_kinds import read_kinds
from quorate.admin.client.brokers import BrokerList, read_brokers
from quorate.admin.client.cluster_values import Gap, Partition
from quorate.admin.client.marks import read_marks
from quorate.admin.client.min_isr import MIN_ISR, read_highest
from quorate.admin.client.reader import ClusterReader, read_partitions
from quorate.admin.client.reassignments import read_reassignments
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.command_errors import Refused
from quorate.metadata.printable import concatenated
from quorate.metadata.protocol.topics import OngoingPartitionReassignment
from quorate.network.cluster_client import NoResponse
from quorate.procedures.replicas.checks import broker_names, partition_names
from quorate.procedures.replicas.disks import Disks, read_cordons, read_disks
from quorate.procedures.replicas.lagging import Lagging
from quorate.procedures.replicas.unlisted import BrokerStatus, read_unlisted
from quorate.procedures.replicas.view import Broker, Move, View

_USUAL_FACTOR: Final = 3
"""Only partitions with fewer replicas are checked against min.insync.replicas, which is rarely higher."""


@attrs.frozen(kw_only=True)
class Replicas:
    """The partitions of some topics, and all reassignments. Metadata alone mixes a move's old and new replicas."""

    partitions: Mapping[TopicPartition, Partition]
    ongoing: Mapping[TopicPartition, OngoingPartitionReassignment]
    gaps: Sequence[Gap] = ()

    def origin(self, topic_partition: TopicPartition) -> tuple[int, ...]:
        """Returns the replicas that the partition has if its reassignment is cancelled."""
        reassignment = self.ongoing.get(topic_partition)
        if reassignment is None:
            return self.partitions[topic_partition].replicas
        return tuple(broker for broker in reassignment.replicas if broker not in reassignment.adding_replicas)

    def target(self, topic_partition: TopicPartition) -> tuple[int, ...]:
        """Returns the replicas that the partition has when its reassignment has ended."""
        reassignment = self.ongoing.get(topic_partition)
        if reassignment is None:
            return self.partitions[topic_partition].replicas
        return tuple(
            broker for broker in reassignment.replicas if broker not in reassignment.removing_replicas
        )


@attrs.frozen(kw_only=True)
class Reading:
    """The planner's view of a cluster, with the broker list and replica data from which it was built."""

    view: View
    replicas: Replicas
    brokers: BrokerList
    unlisted: Mapping[int, BrokerStatus]
    doubts: Sequence[str]
    """Warnings about what the view only assumes."""


async def read_replicas(
    session: Session, topics: Iterable[str] | None = None, *, may_miss_moves: bool = False
) -> Replicas:
    """Reads partitions and reassignments. With `may_miss_moves`, a denied list of reassignments is only a warning."""
    try:
        ongoing = await read_reassignments(session)
    except Refused as refusal:
        if not may_miss_moves:
            raise
        session.reporter.warn(
            [concatenated("a partition that is moving will seem to have too many replicas. ", str(refusal))]
        )
        ongoing = {}
    reader = ClusterReader(session)
    return Replicas(partitions=await reader.partitions(topics), ongoing=ongoing, gaps=reader.gaps)


async def read_cluster(
    session: Session,
    topics: Iterable[str] | None = None,
    *,
    may_miss_moves: bool = False,
    expected_brokers: Iterable[int] = (),
) -> Reading:
    """Reads the brokers, and the partitions of these topics or of all. The view has no `min_isr` yet.

    An unlisted broker is looked up if it holds one of these partitions, or is among `expected_brokers`.
    """
    listed = await read_brokers(session)
    disks = await read_cordons(session, listed.running_with_data)
    replicas = await read_replicas(session, topics, may_miss_moves=may_miss_moves)
    partitions = replicas.partitions
    doubts = [gap.text for gap in replicas.gaps]
    doubts += [
        f"broker {id} could not be asked whether it is cordoned: {log_dirs.cordon_doubt}"
        for id, log_dirs in disks.items()
        if log_dirs.cordon_doubt
    ]
    cordoned = {id for id, log_dirs in disks.items() if log_dirs.is_cordoned}
    for id in await _lightweight_brokers_in_mixed_cluster(session, listed):
        cordoned.add(id)
        doubts.append(f"broker {id} counts as cordoned: it is lightweight, and other brokers store messages")
    brokers = {
        id: Broker(rack=broker.rack, fenced=broker.is_fenced, cordoned=id in cordoned)
        for id, broker in listed.by_id.items()
    }
    holders = {id for partition in partitions.values() for id in partition.replicas}
    unlisted = await read_unlisted(session, listed, holders.union(expected_brokers))
    for id, status in unlisted.items():
        if status is BrokerStatus.UNKNOWN and _is_in_sync(id, partitions.values()):
            unlisted[id] = BrokerStatus.RUNNING
        if status is not BrokerStatus.UNREGISTERED:
            brokers[id] = Broker(fenced=True, is_listed=False)
            doubts.append(f"broker {id} is {unlisted[id].value}; its rack is unknown")
    marks = await read_marks(session.write, brokers)
    view = View(
        brokers=brokers,
        no_replicas=marks.no_replicas,
        leads_last=marks.leads_last,
        assignments={topic_partition: replicas.target(topic_partition) for topic_partition in partitions},
        isr={topic_partition: partition.isr for topic_partition, partition in partitions.items()},
        leaders={topic_partition: partition.leader for topic_partition, partition in partitions.items()},
    )
    return Reading(view=view, replicas=replicas, brokers=listed, unlisted=unlisted, doubts=doubts)


def _is_in_sync(broker: int, partitions: Iterable[Partition]) -> bool:
    return any(broker in partition.isr and partition.has_leader for partition in partitions)


async def _lightweight_brokers_in_mixed_cluster(session: Session, brokers: BrokerList) -> list[int]:
    """Returns the lightweight brokers if Kafka brokers exist too. The controller then rejects them in assignments."""
    kinds = await read_kinds(session, brokers, brokers.running)
    return [id for id in kinds if kinds[id] == "lightweight"] if "kafka" in kinds.values() else []


async def with_min_isr(session: Session, reading: Reading, topics: Collection[str]) -> View:
    """Returns the view with the highest min.insync.replicas of these topics."""
    if not topics:
        return reading.view
    return attrs.evolve(reading.view, min_isr=await read_highest(session, reading.brokers, topics))


async def read_outage_warnings(session: Session, reading: Reading, moves: Iterable[Move]) -> list[str]:
    """Warns of the partitions that accept writes now, and reject them while they are being copied.

    A Kafka broker caps min.insync.replicas at the number of replicas, and counts those that are being added.
    """
    small = [move for move in moves if move.receivers and len(move.before) < _USUAL_FACTOR]
    min_isr: dict[str, int] = {}
    try:
        for part in in_parts(sorted({move.topic for move in small})):
            min_isr |= (await with_min_isr(session, reading, part)).min_isr
    except (Refused, NoResponse) as error:
        return [f"{MIN_ISR} was not checked: {' '.join(str(error).split())}"]
    blocked = [move.topic_partition for move in small if len(move.before) < min_isr[move.topic]]
    if not blocked:
        return []
    warning = (
        f"writes with acks=all to {partition_names(blocked)} fail until the new replicas are in sync, because "
        f"{MIN_ISR} is above the present replication factor. To avoid that, lower it during the move"
    )
    return [warning]


def shrinking_topics(moves: Iterable[Move]) -> set[str]:
    return {move.topic for move in moves if len(move.after) < len(move.before)}


async def read_sizes(session: Session, moves: Iterable[Move], lagging: Lagging) -> dict[TopicPartition, int]:
    """Returns the size of the largest replica of each partition to be copied, where a broker tells it."""
    copied = [move for move in moves if move.receivers]
    disks = await _read_log_dirs(session, {id for move in copied for id in move.before})
    return source_sizes(copied, disks, lagging)


async def read_lag(session: Session, moves: Iterable[Move], lagging: Lagging) -> int | None:
    """Returns the bytes that the new replicas of these moves still lack, or None if a size is unknown."""
    copied = [move for move in moves if move.receivers]
    disks = await _read_log_dirs(session, {id for move in copied for id in (*move.before, *move.after)})
    sizes = source_sizes(copied, disks, lagging)
    lag = 0
    for move in copied:
        for id in move.receivers:
            if move.topic_partition not in sizes or id not in disks or not disks[id].contents:
                return None
            lag += max(0, sizes[move.topic_partition] - disks[id].sizes.get(move.topic_partition, 0))
    return lag if copied else None


async def _read_log_dirs(session: Session, brokers: set[int]) -> dict[int, Disks]:
    running = (await read_brokers(session)).running_with_data
    return await read_disks(session, {id: running[id] for id in brokers & running.keys()}, with_replicas=True)


def source_sizes(
    copied: Iterable[Move], disks: Mapping[int, Disks], lagging: Lagging
) -> dict[TopicPartition, int]:
    """Returns the size of each partition's largest replica, if one in the ISR has reported its size.

    That need not be the leader, since each of them has all committed records. Any other replica may be empty.
    """
    sizes: dict[TopicPartition, int] = {}
    for move in copied:
        partition = move.topic_partition
        reported = {
            id: disks[id].sizes[partition]
            for id in move.before
            if id in disks and partition in disks[id].sizes
        }
        in_sync = lagging[partition].isr if partition in lagging else move.before
        if reported.keys() & in_sync:
            sizes[partition] = max(reported.values())
    return sizes


async def require_applied_configs(session: Session, receivers: Collection[int], *, only_warns: bool) -> None:
    """Raises `Refused`, or only warns, if a receiving broker does not apply the cluster's dynamic configs."""
    report = await running_brokers.check_brokers(session, receivers)
    session.reporter.warn(report.unasked)
    if report.rejections and not only_warns:
        raise Refused(
            "A broker with another retention can delete messages on all replicas.",
            why="\n".join(report.rejections),
            remedy=f"{running_brokers.REMEDY}; or give it no replicas; or add --allow-rejected-configs",
        )
    session.reporter.warn(report.rejections)


async def require_known_brokers(session: Session, brokers: BrokerList, ids: Sequence[int]) -> None:
    """Refuses an id that the cluster does not know, because a typing error must not look like an empty broker."""
    unknown = {*ids} - brokers.by_id.keys()
    if unknown:
        partitions = await read_partitions(session)
        unknown -= {broker for partition in partitions.values() for broker in partition.replicas}
    if unknown:
        raise Refused(
            f"Broker {broker_names(unknown)} is not listed by the cluster, and holds no replica.",
            remedy="check the id with `quorate brokers list`",
        )
