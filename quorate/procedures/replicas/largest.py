"""Sums the sizes of replicas by topic or by partition, and finds the largest (pure)."""

import enum
import heapq
from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

import attrs

from quorate.admin.text.partition_files import TopicPartition


class Unit(enum.StrEnum):
    """What sizes are summed by."""

    TOPIC = "topic"
    PARTITION = "partition"


class Size(NamedTuple):
    """The disk space that the replicas of a topic, or of one partition, take together."""

    topic: str
    partition: int | None
    bytes: int
    replicas: int


@attrs.define
class SizeTotals:
    """The sums over the replicas that have been added."""

    unit: Unit
    _bytes: Counter[TopicPartition] = attrs.field(factory=Counter, init=False)
    _replicas: Counter[TopicPartition] = attrs.field(factory=Counter, init=False)

    def add(self, replicas: Iterable[tuple[TopicPartition, int]]) -> SizeTotals:
        is_by_topic = self.unit is Unit.TOPIC
        for partition, size in replicas:
            key = (partition[0], 0) if is_by_topic else partition
            self._bytes[key] += size
            self._replicas[key] += 1
        return self

    @property
    def count(self) -> int:
        """The number of topics or partitions."""
        return len(self._bytes)

    @property
    def bytes(self) -> int:
        return self._bytes.total()

    def largest(self, limit: int) -> list[Size]:
        """Returns the largest first, and those of equal size by name."""
        keys = heapq.nsmallest(limit, self._bytes, key=lambda key: (-self._bytes[key], key))
        is_by_topic = self.unit is Unit.TOPIC
        return [
            Size(key[0], None if is_by_topic else key[1], self._bytes[key], self._replicas[key])
            for key in keys
        ]
