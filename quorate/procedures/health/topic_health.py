"""Counts the unhealthy partitions of a topic (pure)."""

import enum
import uuid
from collections.abc import Callable
from typing import NamedTuple

import attrs

from quorate.admin.client.cluster_values import Partition, Topic
from quorate.metadata.isr_conditions import is_under_min_isr, is_under_replicated

type MinIsr = Callable[[str, int], int | None]
"""Returns a topic's min.insync.replicas under a leader, or None if it is unknown."""


class Condition(enum.StrEnum):
    """What can be wrong with a partition, worst first. As in kafka-topics, a partition can meet several."""

    LEADERLESS = "leaderless"
    UNDER_MIN_ISR = "below min ISR"
    UNDER_REPLICATED = "under-replicated"

    @property
    def key(self) -> str:
        """Its name in JSON."""
        return self.name.lower()


class Shortfall(NamedTuple):
    """The replicas that a partition is missing, from which the cause is diagnosed. Without a leader, all count."""

    leader: int | None
    missing: frozenset[int]
    offline: frozenset[int]


@attrs.define(kw_only=True)
class TopicHealth:
    """A topic, and how many of its partitions meet each condition."""

    name: str
    id: uuid.UUID
    is_internal: bool = False
    partitions: int = 0
    replication_factor: int = 0
    """That of the first partition, without the replicas that a move adds."""
    counts: dict[Condition, int] = attrs.Factory(dict)
    lacks_min_isr: bool = False
    """Whether a degraded partition's min.insync.replicas is unknown."""
    shortfalls: dict[tuple[Shortfall, Condition], int] = attrs.Factory(dict)

    @classmethod
    def of(cls, topic: Topic, min_isr: MinIsr) -> TopicHealth:
        """Judges a topic that has at least its degraded partitions."""
        health = cls(
            name=topic.name,
            id=topic.id,
            is_internal=topic.is_internal,
            partitions=topic.partition_count,
            replication_factor=topic.replica_count,
        )
        for partition in topic.partitions:
            health.add(partition, min_isr(topic.name, partition.leader))
            if partition.id == 0:
                health.replication_factor -= len(partition.adding)
        return health

    def add(self, partition: Partition, min_isr: int | None) -> None:
        in_sync, replicas = len(partition.isr), len(partition.replicas)
        conditions = []
        if not partition.has_leader:
            conditions += [Condition.LEADERLESS, Condition.UNDER_MIN_ISR]
        elif min_isr is None:
            self.lacks_min_isr |= in_sync < replicas
        elif is_under_min_isr(in_sync=in_sync, replicas=replicas, min_isr=min_isr):
            conditions.append(Condition.UNDER_MIN_ISR)
        if is_under_replicated(in_sync=in_sync, replicas=replicas, adding=len(partition.adding)):
            conditions.append(Condition.UNDER_REPLICATED)
        missing = frozenset(partition.replicas).difference(partition.isr if partition.has_leader else ())
        shortfall = Shortfall(
            partition.leader if partition.has_leader else None,
            missing.difference(partition.adding) or missing,
            frozenset(partition.offline),
        )
        for condition in conditions:
            self.counts[condition] = self.counts.get(condition, 0) + 1
            self.shortfalls[shortfall, condition] = self.shortfalls.get((shortfall, condition), 0) + 1
