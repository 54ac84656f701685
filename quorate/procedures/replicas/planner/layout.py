"""The planner's working state: the replica assignment, and the brokers to which each replica may move (pure)."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import chain
from typing import Final

import attrs

type Replicas = tuple[int, ...]

_LARGE_TOPIC: Final = 16
"""The partition count from which a topic's replica counts are cached. Caching all would take too much memory."""


class Racks:
    """The racks of the brokers. Brokers without a rack form one rack, as they do for the controller."""

    def __init__(self, racks: Mapping[int, str | None]) -> None:
        self.of = {broker: rack or "" for broker, rack in racks.items()}
        self.members: dict[str, set[int]] = {}
        for broker, rack in sorted(self.of.items()):
            self.members.setdefault(rack, set()).add(broker)
        self._brokers_in_fuller_racks = lru_cache(4096)(self._find_brokers_in_fuller_racks)

    def used_by(self, replicas: Iterable[int]) -> tuple[str, ...]:
        rack_of = self.of
        return tuple([rack_of[broker] for broker in replicas])

    def split(self, brokers: set[int]) -> list[set[int]]:
        return [members & brokers for members in self.members.values() if members & brokers]

    def closed_to(self, broker: int, replicas: Replicas) -> frozenset[int]:
        """The brokers on which the replica of `broker` would share its rack with more replicas than now."""
        used = self.used_by(replicas)
        own_rack = self.of[broker]
        return self._brokers_in_fuller_racks(used, used.count(own_rack) - 1, own_rack)

    def emptiest(self, candidates: Iterable[int], replicas: Collection[int]) -> set[int]:
        """Returns the candidates that have no replica yet and whose rack has the fewest of `replicas`."""
        used = self.used_by(replicas)
        free = set(candidates)
        free.difference_update(replicas)
        for count in range(len(used)):
            if brokers := free - self._brokers_in_fuller_racks(used, count, None):
                return brokers
        return free

    def _find_brokers_in_fuller_racks(
        self, used: tuple[str, ...], count: int, ignored: str | None
    ) -> frozenset[int]:
        fuller = {rack for rack in used if rack != ignored and used.count(rack) > count}
        return frozenset(broker for rack in fuller for broker in self.members[rack])


@attrs.define(kw_only=True)
class Layout:
    """The mutable replica assignment that the planner works on.

    A partition is an index into its lists, and a topic is a range of such indexes.
    """

    racks: Racks
    brokers: set[int]
    """The brokers whose counts are evened out."""
    topics: Sequence[range]
    topic_of: Sequence[range]
    replicas: list[Replicas]
    before: Sequence[Replicas]
    """The brokers on which a replica of the partition costs no move."""
    allowed: list[Collection[int]]
    """The brokers between which the partition's replicas may move. A replica on another broker stays there."""
    pinned: list[Replicas]
    """The replicas that stay although their broker is allowed."""
    totals: Counter[int]
    """The replicas of each broker, including those of topics that are not in the layout."""
    leads_last: frozenset[int] = frozenset()
    """The brokers that are left out of the balance of leaders."""
    _counts: dict[range, Counter[int]] = attrs.field(factory=dict, init=False)

    def replicas_of(self, topic: range) -> Iterable[int]:
        return chain.from_iterable(self.replicas[topic.start : topic.stop])

    def counts(self, topic: range) -> Counter[int]:
        """The topic's replicas on each broker. The result is valid until the next change."""
        if len(topic) < _LARGE_TOPIC:
            return Counter(self.replicas_of(topic))
        if topic not in self._counts:
            self._counts[topic] = Counter(self.replicas_of(topic))
        return self._counts[topic]

    def can_leave(self, partition: int, broker: int) -> bool:
        return broker in self.allowed[partition] and broker not in self.pinned[partition]

    def destinations(self, partition: int, replicas: Replicas, broker: int, among: set[int]) -> set[int]:
        """Where the replica of `broker` can go without harm to the racks, if the partition is on `replicas`."""
        brokers = among.intersection(self.allowed[partition])
        brokers.difference_update(replicas)
        if brokers and len(replicas) > 1:
            return brokers - self.racks.closed_to(broker, replicas)
        return brokers

    def shift(self, partition: int, giver: int, taker: int) -> None:
        self.replicas[partition] = replaced(self.replicas[partition], giver, taker)
        for counts in self._counters(partition):
            counts[giver] -= 1
            counts[taker] += 1

    def assign(self, partition: int, replicas: Replicas) -> None:
        for counts in self._counters(partition):
            for broker in self.replicas[partition]:
                counts[broker] -= 1
            for broker in replicas:
                counts[broker] += 1
        self.replicas[partition] = replicas

    def assign_all(self, assignments: Iterable[Replicas]) -> None:
        for partition, replicas in enumerate(assignments):
            if replicas != self.replicas[partition]:
                self.assign(partition, replicas)

    def changed(self, partitions: Iterable[int]) -> list[int]:
        return [partition for partition in partitions if self.replicas[partition] != self.before[partition]]

    def _counters(self, partition: int) -> tuple[Counter[int], ...]:
        topic_counts = self._counts.get(self.topic_of[partition])
        return (self.totals,) if topic_counts is None else (self.totals, topic_counts)


def replaced(replicas: Replicas, old: int, new: int) -> Replicas:
    position = replicas.index(old)
    return (*replicas[:position], new, *replicas[position + 1 :])
