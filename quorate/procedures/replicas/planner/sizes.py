"""Evens out how full the brokers' disks are in a reassignment plan, while copying few bytes (pure).

No broker both gives and takes. So no disk is ever fuller than at the start or at the end, in whatever order the moves
are made, and however late the old replicas are deleted.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from heapq import merge
from typing import Final

import attrs

from quorate.procedures.replicas.band import TOLERANCE, Load, mean_fill, members
from quorate.procedures.replicas.planner.layout import Layout

type _Replica = tuple[int, int]
"""A size in bytes, and a partition."""

_SMALLEST: Final = 1e-5
"""Replicas below this share of their disk stay. It would take a thousand of them to gain one point."""
_MAX_ROUNDS: Final = 10
_BISECTIONS: Final = 40


@attrs.define(kw_only=True)
class SizeLeveller:
    """Moves replicas from full brokers to empty ones, and never pushes a broker out of the band."""

    layout: Layout
    loads: Mapping[int, Load]
    """The brokers whose disks are known. The leveller updates their loads."""
    sizes: Sequence[int]
    """The bytes that a new replica of each partition takes."""
    replica_sizes: Mapping[int, Sequence[_Replica]]
    """The replicas that each broker may give, with the bytes that this frees."""
    unnameable: frozenset[int]
    """The brokers that a reassignment must not keep. Only their own replica of a partition can move."""
    _givers: set[int] = attrs.field(factory=set, init=False)
    _takers: set[int] = attrs.field(factory=set, init=False)
    _goals: dict[int, float] = attrs.field(factory=dict, init=False)
    """The fill in the middle of each broker's band."""
    _offers: dict[tuple[int, str], list[_Replica]] = attrs.field(factory=dict, init=False)

    def level(self) -> None:
        """Moves replicas until all brokers are in the band or cannot be helped.

        A move can shift the mean a little, or make another move possible, so there can be several rounds.
        """
        for _ in range(_MAX_ROUNDS):
            loads = members(self.loads)
            mean = mean_fill(loads.values())
            if not any(load.is_outside(mean) for load in loads.values()):
                return
            self._goals, self._offers = self._goal_fills(loads, mean), {}
            if not (self._serve(spreads_topics=True) or self._serve(spreads_topics=False)):
                return

    def _goal_fills(self, loads: Mapping[int, Load], mean: float) -> dict[int, float]:
        """Returns the mean for each broker, or its rack's own mean if the rule for racks keeps that far away."""
        rack_of = self.layout.racks.of
        reachable = _reachable_fills(self.layout, loads, self.sizes)
        goals = {rack: fill if abs(fill - mean) > TOLERANCE else mean for rack, fill in reachable.items()}
        return {id: goals[rack_of[id]] for id in sorted(loads)}

    def _serve(self, *, spreads_topics: bool) -> bool:
        """Serves the broker that is furthest from its goal, again and again. Tells whether a replica has moved."""
        has_moved = False
        unsettled = [*self._goals]
        while unsettled := [id for id in unsettled if self._excess(id) > 0]:
            worst = max(unsettled, key=lambda id: abs(self._offset(id)))
            others = sorted(self._goals.keys() - {worst}, key=self._offset)
            if self._offset(worst) > 0:
                pairs = [(worst, id) for id in others]
            else:
                pairs = [(id, worst) for id in reversed(others)]
            if any(self._move(giver, taker, spreads_topics=spreads_topics) for giver, taker in pairs):
                has_moved = True
            else:
                unsettled.remove(worst)
        return has_moved

    def _offset(self, broker: int) -> float:
        return self.loads[broker].fill - self._goals[broker]

    def _excess(self, broker: int) -> float:
        """The bytes by which a broker misses its band, on either side."""
        return self.loads[broker].excess(self._goals[broker])

    def _move(self, giver: int, taker: int, *, spreads_topics: bool) -> bool:
        """Moves the replica whose size is nearest to the missing bytes. Returns False if none can move."""
        layout, source, target = self.layout, self.loads[giver], self.loads[taker]
        spare = (self._offset(giver) + TOLERANCE) * source.total
        # Racks can have different goals, but no taker gets fuller than its giver is.
        points = min(TOLERANCE - self._offset(taker), source.fill - target.fill)
        room = min(target.room, points * target.total)
        may_take = taker in layout.brokers and taker not in self._givers
        if not may_take or giver in self._takers or min(spare, room) <= 0:
            return False
        wanted = min(excess for id in (giver, taker) if (excess := self._excess(id)) > 0)
        for freed, partition in _nearest(self._offered(giver, taker), wanted, min(spare, room)):
            size = self.sizes[partition]
            if size > room or not self._may_move(partition, giver, taker):
                continue
            if spreads_topics and self._piles_up(partition, giver, taker):
                continue
            layout.shift(partition, giver, taker)
            source.used -= freed
            target.used += size
            target.room -= size
            self._givers.add(giver)
            self._takers.add(taker)
            return True
        return False

    def _piles_up(self, partition: int, giver: int, taker: int) -> bool:
        """A topic's partitions have similar sizes, so the largest topic would tend to gather on one taker."""
        counts = self.layout.counts(self.layout.topic_of[partition])
        return counts[taker] > counts[giver] * max(1, self.loads[taker].total / self.loads[giver].total)

    def _may_move(self, partition: int, giver: int, taker: int) -> bool:
        replicas = self.layout.replicas[partition]
        return (
            giver in replicas
            and self.unnameable.intersection(replicas) <= {giver}
            and bool(self.layout.destinations(partition, replicas, giver, {taker}))
        )

    def _offered(self, giver: int, taker: int) -> list[_Replica]:
        """Returns the giver's replicas that the taker's rack can take, by size."""
        layout, racks = self.layout, self.layout.racks
        key = (giver, racks.of[taker])
        if key not in self._offers:
            smallest = _SMALLEST * self.loads[giver].total
            is_same_rack = racks.of[giver] == racks.of[taker]
            self._offers[key] = sorted(
                (size, partition)
                for size, partition in self.replica_sizes[giver]
                if size > smallest
                and giver in (replicas := layout.replicas[partition])
                and (is_same_rack or taker not in racks.closed_to(giver, replicas))
            )
        return self._offers[key]


def _nearest(replicas: Sequence[_Replica], wanted: float, limit: float) -> Iterator[_Replica]:
    """Yields the sorted replicas that are smaller than `limit`, by their distance from `wanted`."""
    end = bisect_left(replicas, (limit,))
    middle = bisect_left(replicas, (wanted,), hi=end)
    return merge(reversed(replicas[:middle]), replicas[middle:end], key=lambda item: abs(item[0] - wanted))


def _reachable_fills(layout: Layout, loads: Mapping[int, Load], sizes: Sequence[int]) -> dict[str, float]:
    """Returns the mean fill of each rack if the racks are as even as the spread of the partitions allows."""
    used, total = Counter[str](), Counter[str]()
    for id, load in loads.items():
        used[layout.racks.of[id]] += load.used
        total[layout.racks.of[id]] += load.total
    leaving, entering = _crossing_bytes(layout, {id: layout.racks.of[id] for id in loads}, sizes)

    def held(rack: str, level: float) -> float:
        return min(max(level * total[rack], used[rack] - leaving[rack]), used[rack] + entering[rack])

    low, high = 0.0, 1.0
    for _ in range(_BISECTIONS):
        level = (low + high) / 2
        low, high = (level, high) if sum(held(rack, level) for rack in total) < used.total() else (low, level)
    return {rack: held(rack, high) / total[rack] for rack in total}


def _crossing_bytes(
    layout: Layout, rack_of: Mapping[int, str], sizes: Sequence[int]
) -> tuple[Counter[str], Counter[str]]:
    """Returns the most bytes that can leave each rack, and the most that can enter it."""
    by_racks = Counter[tuple[str, ...]]()
    for replicas, allowed, size in zip(layout.replicas, layout.allowed, sizes, strict=True):
        if allowed:
            by_racks[tuple([rack_of[id] for id in replicas if id in rack_of])] += size
    racks = set(rack_of.values())
    leaving, present = Counter[str](), Counter[str]()
    most_bytes = 0
    for used, size in by_racks.items():
        fewest, most = len(used) // len(racks), -(-len(used) // len(racks))
        most_bytes += most * size
        for rack in set(used):
            leaving[rack] += max(0, used.count(rack) - fewest) * size
            present[rack] += min(used.count(rack), most) * size
    return leaving, Counter({rack: most_bytes - present[rack] for rack in racks})
