"""Finds the partitions whose newest messages may be on none of the inspected disks (pure)."""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from quorate.admin.recovery.disks import Disks, StoredReplica
from quorate.admin.recovery.remarks import Kind, Remark
from quorate.controller.wording import listed
from quorate.metadata.ids import FIRST_FREE_UUID, LOST_DIRECTORY, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration


def incomplete_partitions(copy: MetadataImage, disks: Disks, *, is_current: bool) -> Iterator[Remark]:
    """`is_current` tells that the copy's ISRs are the last ones.

    The comparison itself reports a partition that is on no disk at all, or that only lost brokers had in sync.
    """
    without_a_disk = _brokers_without_a_disk(copy, disks)
    for topic in copy.topics:
        holders: defaultdict[int, dict[int, StoredReplica]] = defaultdict(dict)
        for one in disks.by_topic.get(topic.name, ()):
            if one.replica.topic_id in (uuid_to_text(topic.id), None):
                holders[one.replica.partition][one.broker_id] = one
        for index, partition in topic.partitions():
            found, complete = holders.get(index), _complete(partition)
            if not found or disks.lost_brokers.issuperset(complete):
                continue
            name = f"{topic.name}-{index}"
            gone = [
                one
                for one in partition.replicas
                if one in without_a_disk and not _has_it(one, partition, found, disks)
            ]
            if _lacks_complete_replica(partition, found, disks, has_lost_disk=bool(gone)):
                best = max(found.values(), key=lambda one: one.position)
                text = (
                    f"the complete replica of broker {listed(complete)} was not found. "
                    f"Broker {best.broker_id} leads, and ends at offset {best.replica.end_offset}"
                )
                yield Remark(Kind.NO_COMPLETE_REPLICA, name, text)
            elif gone and not is_current:
                yield Remark(Kind.MISSING_DISK, name, f"its replica of broker {listed(gone)} was not found")
    if not is_current:
        yield from _unknown_to_the_copy(copy, disks, without_a_disk)


def _unknown_to_the_copy(copy: MetadataImage, disks: Disks, without_a_disk: set[int]) -> Iterator[Remark]:
    """An outdated copy does not know all that a missing disk held. A lost broker has a remark of its own."""
    holders: defaultdict[str, set[int]] = defaultdict(set)
    for name, stored in disks.by_topic.items():
        topic = copy.topics.by_name(name)
        for one in stored:
            is_replaced = topic is not None and one.replica.topic_id not in (uuid_to_text(topic.id), None)
            if topic is None or is_replaced or topic.partition(one.replica.partition) is None:
                holders[one.replica.name].add(one.broker_id)
    for name, found in sorted(holders.items()):
        if gone := sorted(without_a_disk - found):
            text = f"it is newer than this copy, and broker {listed(gone)} may have had a replica"
            yield Remark(Kind.MISSING_DISK, name, text)
    for broker_id in sorted(without_a_disk - disks.lost_brokers):
        text = "its missing disk may have had further partitions, which were created or moved after this copy"
        yield Remark(Kind.MISSING_DISK, f"broker {broker_id}", text)


def _brokers_without_a_disk(copy: MetadataImage, disks: Disks) -> set[int]:
    found = set(disks.lost_brokers)
    for broker_id in disks.broker_ids:
        registered = copy.cluster.broker(broker_id)
        if registered is not None and not disks.directory_ids.issuperset(registered.log_dirs):
            found.add(broker_id)
    return found


def _complete(partition: PartitionRegistration) -> list[int]:
    return sorted({*partition.isr, *partition.eligible_leader_replicas} or set(partition.last_known_elr))


def _has_it(
    broker_id: int, partition: PartitionRegistration, holders: Mapping[int, StoredReplica], disks: Disks
) -> bool:
    """A broker that has started without one of its disks makes that disk's replicas anew, and empty."""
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
    complete = _complete(partition)
    if not disks.absent_brokers.isdisjoint(complete):  # the partition waits for that broker
        return False
    if any(_has_it(one, partition, holders, disks) for one in complete):
        return False
    was_moved = not holders.keys() <= set(partition.replicas)
    had_later_leader = any(one.replica.leader_epoch > partition.leader_epoch for one in holders.values())
    return has_lost_disk or not (was_moved and had_later_leader)
