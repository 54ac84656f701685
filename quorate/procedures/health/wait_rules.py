"""Decides whether the replicas have recovered from a broker's restart (pure)."""

from collections import defaultdict
from collections.abc import Collection, Iterator

from quorate.admin.client.cluster_values import Partition, partition_names
from quorate.admin.text.partition_files import TopicPartition
from quorate.procedures.health.topic_health import MinIsr


def replica_obstacles(partitions: Collection[Partition], only: int | None = None) -> Iterator[str]:
    """Yields a message for each broker with out-of-sync replicas, and one for partitions without a leader.

    Replicas that a reassignment is adding are ignored. With `only`, so are the other brokers, and the partitions
    without a leader, in which no broker can catch up.
    """
    if only is not None:
        partitions = [partition for partition in partitions if partition.has_leader]
    behind: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for partition in partitions:
        for replica in {*partition.replicas} - {*partition.isr, *partition.adding}:
            behind[replica].append(partition.key)
    for replica, keys in sorted(behind.items()):
        if only in (None, replica):
            yield f"broker {replica} is not in sync in {partition_names(keys)}"
    if leaderless := [partition.key for partition in partitions if not partition.has_leader]:
        yield f"there is no leader in {partition_names(leaderless)}"


def min_isr_warnings(partitions: Collection[Partition], min_isr: MinIsr) -> Iterator[str]:
    """Yields the risks that waiting cannot remove, such as an ISR no larger than min.insync.replicas."""
    minimums = [min_isr(partition.topic, partition.leader) for partition in partitions]
    if None in minimums:
        yield "could not read min.insync.replicas of all topics, and assumed 1 for the others"
    at_min_isr = [
        partition.key
        for partition, minimum in zip(partitions, minimums, strict=True)
        if len(partition.isr) <= (minimum or 1)
    ]
    if at_min_isr:
        yield (
            f"there is no replica beyond min.insync.replicas in {partition_names(at_min_isr)}: "
            "writes with acks=all fail there while one of the replicas is stopped"
        )
