"""Defines the reassignment planner's input and output: a snapshot of the brokers, replicas, ISRs and leaders, and
the reassignment of one partition (pure).
"""

from collections.abc import Mapping
from typing import Self

import attrs

from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.procedures.replicas.volumes import Storage


@attrs.frozen(kw_only=True)
class Broker:
    """A broker that is registered, or may be."""

    rack: str | None = None
    fenced: bool = False
    cordoned: bool = False
    """All of its log directories are cordoned, so the controller rejects every reassignment that names it."""
    is_listed: bool = True
    """An unlisted broker has an unknown rack. It counts as fenced, so it keeps its replicas and gets no new ones."""


@attrs.frozen(kw_only=True)
class View:
    """The brokers and the replicas of a cluster at one moment."""

    brokers: Mapping[int, Broker]
    """The brokers by id. A broker that has replicas but is missing here is not registered."""
    assignments: Assignments
    """The replicas of each partition. A reassigning partition has its target, to show its real replication factor."""
    isr: Assignments = attrs.field(factory=dict)
    """The ISR of each partition. Partitions whose replicas are all in sync may be omitted."""
    leaders: Mapping[TopicPartition, int] = attrs.field(factory=dict)
    """The leader of each partition, or -1. Partitions that their first replica leads may be omitted."""
    min_isr: Mapping[str, int] = attrs.field(factory=dict)
    """`min.insync.replicas` by topic. May lack the topics where it is 1."""
    no_replicas: frozenset[int] = frozenset()
    """The brokers that are marked to get no new replicas. Unlike cordoned ones, a move may keep them."""
    leads_last: frozenset[int] = frozenset()
    """The brokers that are marked to lead only as a last resort."""
    storage: Mapping[int, Storage] = attrs.field(factory=dict)
    """The disks of the brokers that store messages. They are read only for a plan by size."""

    @property
    def receivers(self) -> frozenset[int]:
        """The brokers that can take a new replica."""
        usable = frozenset(
            id for id, broker in self.brokers.items() if not (broker.fenced or broker.cordoned)
        )
        return usable - self.no_replicas

    @property
    def fenced(self) -> frozenset[int]:
        return frozenset(id for id, broker in self.brokers.items() if broker.fenced)

    @property
    def cordoned(self) -> frozenset[int]:
        return frozenset(id for id, broker in self.brokers.items() if broker.cordoned)

    @property
    def unlisted(self) -> frozenset[int]:
        return frozenset(id for id, broker in self.brokers.items() if not broker.is_listed)

    @property
    def racks(self) -> dict[int, str | None]:
        return {id: broker.rack for id, broker in self.brokers.items()}

    def without_racks(self) -> Self:
        brokers = {id: attrs.evolve(broker, rack=None) for id, broker in self.brokers.items()}
        return attrs.evolve(self, brokers=brokers)

    def preferred(self, replicas: tuple[int, ...]) -> int:
        """Returns the preferred leader among these replicas."""
        return min(replicas, key=self.leads_last.__contains__) if self.leads_last else replicas[0]

    def in_sync(self, partition: TopicPartition) -> tuple[int, ...]:
        return self.isr.get(partition, self.assignments[partition])

    def leader(self, partition: TopicPartition) -> int:
        return self.leaders.get(partition, self.assignments[partition][0])


@attrs.frozen(kw_only=True)
class Move:
    """The reassignment of one partition."""

    topic: str
    partition: int
    before: tuple[int, ...]
    after: tuple[int, ...]

    @property
    def topic_partition(self) -> TopicPartition:
        return (self.topic, self.partition)

    @property
    def receivers(self) -> tuple[int, ...]:
        """The brokers that have to copy the partition."""
        return tuple(broker for broker in self.after if broker not in self.before)
