"""Holds the web console's cluster state at one offset: the metadata image, the quorum, and incrementally updated
counts of unhealthy partitions and of each broker's leaders and replicas (pure).
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import attrs
from immutables import Map

from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patch import patched
from quorate.metadata.image.topics import TopicImage

MIN_ISR: Final = "min.insync.replicas"


class Health(NamedTuple):
    """Counts of unhealthy partitions by condition. The worst is first, so that worse health compares as greater."""

    leaderless: int = 0
    below_min_isr: int = 0
    under_replicated: int = 0
    reassigning: int = 0

    def plus(self, other: "Health", sign: int = 1) -> "Health":
        return Health(*(a + sign * b for a, b in zip(self, other, strict=True))) if any(other) else self

    @property
    def unavailable(self) -> int:
        """The partitions that reject writes with acks=all."""
        return self.leaderless + self.below_min_isr

    @property
    def tone(self) -> str:
        return "bad" if self.unavailable else "warn" if self.under_replicated else "good"


HEALTHY: Final = Health()


@attrs.frozen
class Quorum:
    """The quorum according to the control records."""

    leader: int | None = None
    epoch: int | None = None
    voters: tuple[int, ...] = ()
    kraft_version: int = 0


class TopicSet:
    """Identifies one set of topic names."""


@attrs.frozen
class State:
    """The cluster's metadata image, quorum and partition health at one offset."""

    image: MetadataImage = MetadataImage.EMPTY
    quorum: Quorum = attrs.field(factory=Quorum)
    health: Health = HEALTHY
    unhealthy: Map[str, Health] = attrs.field(factory=Map)
    """The health of each unhealthy topic, by name."""
    load: Map[tuple[int, str], int] = attrs.field(factory=Map)
    """Partition counts by broker id and category: "leaders", "replicas" or "in sync"."""
    topic_set: TopicSet = attrs.field(factory=TopicSet)
    """States that share this object have the same topic names."""

    def health_of(self, topic: str) -> Health:
        return self.unhealthy.get(topic, HEALTHY)


def min_isr(image: MetadataImage, topic: str) -> int:
    """Returns a topic's min.insync.replicas according to the log. A broker's static default may be higher."""
    text = image.configs.of(TOPIC, topic).get(MIN_ISR) or image.configs.of(BROKER, "").get(MIN_ISR) or ""
    return int(text) if text.strip().isdecimal() else 1


def partition_health(partition: PartitionRegistration, required: int) -> Health:
    """Classifies a partition by its worst condition. Like Kafka, this never requires more than all replicas."""
    in_sync, reassigning = len(partition.isr), int(partition.is_reassigning)
    if partition.leader < 0:
        return Health(leaderless=1, reassigning=reassigning)
    if in_sync < min(required, len(partition.replicas)):
        return Health(below_min_isr=1, reassigning=reassigning)
    if in_sync < len(partition.replicas) - len(partition.adding_replicas):
        return Health(under_replicated=1, reassigning=reassigning)
    return Health(reassigning=1) if reassigning else HEALTHY


def changed_partitions(
    old: TopicImage | None, new: TopicImage | None
) -> Iterator[tuple[int, PartitionRegistration | None, PartitionRegistration | None]]:
    """Yields (index, before, after) for each partition that differs between two images of a topic."""
    if old and new:
        yield from ((index, old.partition(index), new.partition(index)) for index in new.differences(old))
    elif old:
        yield from ((index, partition, None) for index, partition in old.partitions())
    elif new:
        yield from ((index, None, partition) for index, partition in new.partitions())


def advance(state: State, image: MetadataImage, topics: Iterable[str]) -> State:
    """Returns the state for a later image. `topics` names all topics whose partitions or configs have changed."""
    if min_isr(state.image, "") != min_isr(image, ""):
        topics = {*topics, *state.unhealthy}
    load: Counter[tuple[int, str]] = Counter()
    unhealthy: dict[str, Health | None] = {}
    total, topic_set = state.health, state.topic_set
    for name in topics:
        old, new = state.image.topics.by_name(name), image.topics.by_name(name)
        if (old is None) != (new is None):
            topic_set = TopicSet()
        health, required = state.health_of(name), min_isr(image, name)
        for _, before, after in changed_partitions(old, new):
            for partition, sign in ((before, -1), (after, 1)):
                if partition is not None:
                    health = health.plus(partition_health(partition, required), sign)
                    _count_load(load, partition, sign)
        if required != min_isr(state.image, name) and name in state.unhealthy:
            health = HEALTHY
            for _, partition in new.partitions() if new else ():
                health = health.plus(partition_health(partition, required))
        total = total.plus(health).plus(state.health_of(name), -1)
        unhealthy[name] = health if any(health) else None
    counts = {key: state.load.get(key, 0) + more or None for key, more in load.items() if more}
    return State(
        image,
        state.quorum,
        total,
        patched(state.unhealthy, unhealthy),
        patched(state.load, counts),
        topic_set,
    )


def _count_load(load: Counter[tuple[int, str]], partition: PartitionRegistration, sign: int) -> None:
    load[partition.leader, "leaders"] += sign
    for broker in partition.replicas:
        load[broker, "replicas"] += sign
    for broker in partition.isr:
        load[broker, "in sync"] += sign
