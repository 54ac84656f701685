"""Warns in a quorum recovery about partitions that may have lost their newest messages, because an in-sync replica
or a broker's disk is missing (pure).
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from quorate.controller.wording import listed
from quorate.metadata.ids import FIRST_FREE_UUID, LOST_DIRECTORY, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.procedures.recovery.disks import Disks, StoredReplica
from quorate.procedures.recovery.remarks import RecoveryRisk, RemarkKind


def incomplete_partitions(copy: MetadataImage, disks: Disks, *, is_current: bool) -> Iterator[RecoveryRisk]:
    """Yields a remark for each such partition. `is_current` means that the copy has the latest ISRs.

    The comparison itself reports a partition that is on no disk at all, or that only lost brokers had in sync.
    """
    without_a_disk = _brokers_without_a_disk(copy, disks)
    for topic in copy.topics:
        holders: defaultdict[int, dict[int, StoredReplica]] = defaultdict(dict)
        for holder in disks.by_topic.get(topic.name, ()):
            if holder.replica.topic_id in (uuid_to_text(topic.id), None):
                holders[holder.replica.partition][holder.broker_id] = holder
        for index, partition in topic.partitions():
            on_disks, complete = holders.get(index), _complete_replicas(partition)
            if not on_disks or disks.lost_brokers.issuperset(complete):
                continue
            name = f"{topic.name}-{index}"
            affected_brokers = [
                broker
                for broker in partition.replicas
                if broker in without_a_disk and not _has_replica_data(broker, partition, on_disks, disks)
            ]
            if _lacks_complete_replica(partition, on_disks, disks, has_lost_disk=bool(affected_brokers)):
                best = max(on_disks.values(), key=lambda holder: holder.position)
                text = (
                    f"the complete replica of broker {listed(complete)} was not found. "
                    f"Broker {best.broker_id} leads, and ends at offset {best.replica.end_offset}"
                )
                yield RecoveryRisk(RemarkKind.NO_COMPLETE_REPLICA, name, text)
            elif affected_brokers and not is_current:
                yield RecoveryRisk(
                    RemarkKind.MISSING_DISK,
                    name,
                    f"its replica of broker {listed(affected_brokers)} was not found",
                )
    if not is_current:
        yield from _unknown_to_the_copy(copy, disks, without_a_disk)


def _unknown_to_the_copy(
    copy: MetadataImage, disks: Disks, without_a_disk: set[int]
) -> Iterator[RecoveryRisk]:
    """Yields remarks about partitions that a missing disk may have held, but that an outdated copy does not list."""
    holders: defaultdict[str, set[int]] = defaultdict(set)
    for name, stored in disks.by_topic.items():
        topic = copy.topics.by_name(name)
        for holder in stored:
            is_replaced = topic is not None and holder.replica.topic_id not in (uuid_to_text(topic.id), None)
            if topic is None or is_replaced or topic.partition(holder.replica.partition) is None:
                holders[holder.replica.name].add(holder.broker_id)
    for name, brokers in sorted(holders.items()):
        if affected_brokers := sorted(without_a_disk - brokers):
            text = f"it is newer than this copy, and broker {listed(affected_brokers)} may have had a replica"
            yield RecoveryRisk(RemarkKind.MISSING_DISK, name, text)
    for broker_id in sorted(without_a_disk - disks.lost_brokers):
        text = "its missing disk may have had further partitions, which were created or moved after this copy"
        yield RecoveryRisk(RemarkKind.MISSING_DISK, f"broker {broker_id}", text)


def _brokers_without_a_disk(copy: MetadataImage, disks: Disks) -> set[int]:
    brokers = set(disks.lost_brokers)
    for broker_id in disks.broker_ids:
        registered = copy.cluster.broker(broker_id)
        if registered is not None and not disks.directory_ids.issuperset(registered.log_dirs):
            brokers.add(broker_id)
    return brokers


def _complete_replicas(partition: PartitionRegistration) -> list[int]:
    return sorted({*partition.isr, *partition.eligible_leader_replicas} or set(partition.last_known_elr))


def _has_replica_data(
    broker_id: int, partition: PartitionRegistration, holders: Mapping[int, StoredReplica], disks: Disks
) -> bool:
    """Returns whether a broker still has its replica's data. After losing a disk, it recreates the replica empty."""
    if broker_id not in holders:
        return False
    directory = partition.directory(broker_id)
    if directory is None or directory.int < FIRST_FREE_UUID:
        return directory != LOST_DIRECTORY or holders[broker_id].replica.end_offset > 0
    return (
        directory in disks.directory_ids or holders[broker_id].replica.leader_epoch > partition.leader_epoch
    )


def _lacks_complete_replica(
    partition: PartitionRegistration,
    holders: Mapping[int, StoredReplica],
    disks: Disks,
    *,
    has_lost_disk: bool,
) -> bool:
    complete = _complete_replicas(partition)
    if not disks.absent_brokers.isdisjoint(complete):  # the partition waits for that broker
        return False
    if any(_has_replica_data(broker, partition, holders, disks) for broker in complete):
        return False
    was_moved = not holders.keys() <= set(partition.replicas)
    had_later_leader = any(
        holder.replica.leader_epoch > partition.leader_epoch for holder in holders.values()
    )
    return has_lost_disk or not (was_moved and had_later_leader)
