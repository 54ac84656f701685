"""Evens out the brokers' replica counts in a reassignment plan, by moving replicas from the fullest broker to the
emptiest one that rack awareness allows (pure).

Where racks forbid the direct move, a replica goes to a third broker, which passes on another one. Such a path changes
only the counts at its ends. When no path leads to a broker with two fewer, the counts are as even as they can be.
"""

from array import array
from bisect import bisect_left, insort
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, MutableSequence, Sequence
from functools import partial
from typing import Final

from quorate.procedures.replicas.planner.layout import Layout, replaced

type _Path = tuple[tuple[int, int, int], ...]
"""A sequence of replica moves, each a partition, its source broker (giver) and its destination broker (taker)."""

_FIRST_SAMPLE: Final = 128
"""A search first tries this many replicas of each broker, and eight times as many whenever that was not enough."""
_STRIDE: Final = 2_654_435_761
"""A prime. Stepping by it visits every index of a list, and scatters a sample over the topics."""


class Leveller:
    """Evens out the brokers' counts by moving replicas of the given partitions, which must be in ascending order."""

    def __init__(
        self, layout: Layout, partitions: Iterable[int], counts: Mapping[int, int], *, only_new: bool = False
    ) -> None:
        """Indexes the movable replicas. With `only_new`, these are the already moved ones, which cost no extra
        copy.
        """
        self._layout = layout
        self._counts = dict.fromkeys(layout.brokers, 0) | {**counts}
        self._sample_cursor = 0
        self._movable: defaultdict[int, MutableSequence[int]] = defaultdict(partial(array, "i"))
        """The partitions that each broker can give away, in ascending order."""
        staying = layout.before if only_new else layout.pinned
        for partition in partitions:
            allowed, pinned = layout.allowed[partition], staying[partition]
            for broker in layout.replicas[partition]:
                if broker in allowed and broker not in pinned:
                    self._movable[broker].append(partition)

    def level(self, zones: Iterable[set[int]], slack: int | None = None) -> bool:
        """Evens out the brokers within each zone, and tells whether a replica has moved.

        With a `slack`, a taker may end up with that many more replicas of a topic than the giver had.
        So a slack of 0 makes no topic less even.
        """
        moved = False
        for zone in zones:
            for path in self._paths(zone, slack):
                self._apply_path(path)
                moved = True
        return moved

    def level_directly(self, zones: Iterable[set[int]], slack: int) -> bool:
        """Like `level`, but makes only the moves that need neither a third broker nor a long search."""
        moved = False
        for zone in zones:
            givers = set(zone)
            while givers:
                giver = self._fullest(givers)
                if path := self._single_step(giver, self._takers(giver, zone), slack, 8 * _FIRST_SAMPLE):
                    self._apply_path(path)
                    moved = True
                else:
                    givers.remove(giver)
        return moved

    def can_improve(self, zones: Iterable[set[int]]) -> bool:
        return any(next(self._paths(zone, None), None) for zone in zones)

    def _paths(self, zone: set[int], slack: int | None) -> Iterator[_Path]:
        """Yields paths that make the zone more even. The caller follows each before it asks for the next."""
        unsettled = set(zone)
        last_reached: dict[int, set[int]] = {}
        while unsettled:
            giver = self._fullest(unsettled)
            takers = self._takers(giver, last_reached[giver] & unsettled) if giver in last_reached else None
            takers = takers or self._takers(giver, unsettled)
            if not takers:
                return
            path, reached = self._search(giver, takers, unsettled, slack)
            if path:
                yield path
            elif self._takers(giver, reached):
                last_reached.update(dict.fromkeys(reached, reached))
            else:
                unsettled -= reached

    def _fullest(self, brokers: set[int]) -> int:
        counts = self._counts
        most = max(map(counts.__getitem__, brokers))
        return max(
            [broker for broker in brokers if counts[broker] == most], key=self._layout.totals.__getitem__
        )

    def _emptiest(self, brokers: set[int]) -> int:
        by_total = sorted(brokers, key=self._layout.totals.__getitem__)
        return min(by_total, key=self._counts.__getitem__)

    def _takers(self, giver: int, brokers: set[int]) -> set[int]:
        """The brokers that are well below the mean, and so will hardly have to give the replica away again."""
        counts = self._counts
        values = [*map(counts.__getitem__, brokers)]
        limit = min(counts[giver] - 2, (min(values) + sum(values) // len(values)) // 2)
        return {broker for broker in brokers if counts[broker] <= limit}

    def _search(
        self, giver: int, takers: set[int], zone: set[int], slack: int | None
    ) -> tuple[_Path, set[int]]:
        """Returns a path to one of the takers or, if there is none, the brokers that the giver can reach."""
        sample = _FIRST_SAMPLE
        if path := self._single_step(giver, takers, slack, sample):
            return path, set()
        while True:
            unseen = zone - {giver}
            if path := self._shortest_path(giver, takers, unseen, slack, sample):
                return path, set()
            reached = zone - unseen
            if all(len(self._movable[broker]) <= sample for broker in reached):
                return (), reached
            sample *= 8

    def _single_step(self, giver: int, takers: set[int], slack: int | None, sample: int) -> _Path:
        allowed = self._layout.allowed
        for partition in self._sample(self._movable[giver], sample):
            if takers.isdisjoint(allowed[partition]):
                continue
            if candidates := self._next_brokers(partition, giver, (), takers, slack):
                return ((partition, giver, self._emptiest(candidates)),)
        return ()

    def _shortest_path(
        self, start: int, takers: set[int], unseen: set[int], slack: int | None, sample: int
    ) -> _Path:
        """Searches breadth first, and removes the brokers that it reaches from `unseen`."""
        layout = self._layout
        queue: deque[tuple[int, _Path]] = deque([(start, ())])
        while queue:
            giver, path = queue.popleft()
            for partition in self._sample(self._movable[giver], sample):
                if unseen.isdisjoint(layout.allowed[partition]):
                    continue
                candidates = self._next_brokers(partition, giver, path, unseen, slack)
                if ends := candidates & takers:
                    return (*path, (partition, giver, self._emptiest(ends)))
                unseen -= candidates
                queue += [(broker, (*path, (partition, giver, broker))) for broker in candidates]
        return ()

    def _next_brokers(
        self, partition: int, giver: int, path: _Path, among: set[int], slack: int | None
    ) -> set[int]:
        """The brokers that can take the giver's replica after the steps of `path`."""
        layout = self._layout
        replicas = layout.replicas[partition]
        for moved, old, new in path:
            if moved == partition:
                replicas = replaced(replicas, old, new)
        candidates = layout.destinations(partition, replicas, giver, among)
        if slack is None or not candidates or len(layout.topic_of[partition]) == 1:
            return candidates
        counts = layout.counts(layout.topic_of[partition])
        limit = counts[giver] + slack
        return {broker for broker in candidates if counts.get(broker, 0) < limit}

    def _sample(self, partitions: Sequence[int], size: int) -> Iterator[int]:
        for _ in range(min(size, len(partitions))):
            self._sample_cursor += _STRIDE
            yield partitions[self._sample_cursor % len(partitions)]

    def _apply_path(self, path: _Path) -> None:
        for partition, giver, taker in path:
            self._layout.shift(partition, giver, taker)
            del self._movable[giver][bisect_left(self._movable[giver], partition)]
            insort(self._movable[taker], partition)
            self._counts[giver] -= 1
            self._counts[taker] += 1
