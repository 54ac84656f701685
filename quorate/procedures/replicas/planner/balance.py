"""Evens out the number of replicas per broker in a reassignment plan, both in total and for each topic, while
moving few replicas (pure).

The two aims can conflict. With racks of unequal size, for example, topics with few replicas can make up for those that
have to be in every rack, but only by being uneven themselves. The caller says which aim wins.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from quorate.procedures.replicas.planner import flow
from quorate.procedures.replicas.planner.layout import Layout
from quorate.procedures.replicas.planner.levelling import Leveller

type _Zones = Sequence[set[int]]
"""Groups of brokers. Replicas move only within a group."""

EXACT_LIMIT: Final = 20_000
"""Up to this many pairs of a partition and a broker that it may use, the best layout is computed exactly."""


def balance(layout: Layout, *, topics_first: bool) -> None:
    """Balances the layout. Each partition must already be spread over the racks as well as possible, and stays so."""
    if not layout.brokers:
        return
    zones = _zones(layout)
    if topics_first:
        _level_both(layout, zones)
    else:
        _level_totals_first(layout, zones)
    if sum(map(len, layout.allowed)) <= EXACT_LIMIT:
        flow.optimize(layout, topics_first=topics_first)


def force_totals(layout: Layout) -> bool:
    """Evens out the totals at a growing cost to the topics, and tells whether a replica has moved."""
    zones = _zones(layout)
    if is_even(layout.totals, zones):
        return False
    leveller = Leveller(layout, range(len(layout.replicas)), layout.totals)
    slack = 0
    while leveller.can_improve(zones):
        if slack == 0 or not leveller.level_directly(zones, slack):
            leveller.level(zones, slack)
        slack += 1 + slack // 2
    return slack > 0


def is_even(counts: Mapping[int, int], zones: Iterable[set[int]]) -> bool:
    """Tells whether the counts in each zone differ by at most one."""
    for zone in zones:
        values = [counts.get(broker, 0) for broker in zone]
        if values and max(values) - min(values) > 1:
            return False
    return True


def _level_totals_first(layout: Layout, zones: _Zones) -> None:
    """Evens out the totals, and then the topics where that keeps the totals even. A second call changes nothing."""
    start, unevenness = [*layout.replicas], _unevenness(layout)
    _level_both(layout, zones)
    if not force_totals(layout):
        return
    if _unevenness(layout) == unevenness:
        layout.assign_all(start)
    else:
        _try_levelling(layout, zones)
    if _try_levelling(layout, layout.racks.split(layout.brokers)):
        _try_levelling(layout, zones)


def _try_levelling(layout: Layout, zones: _Zones) -> bool:
    """Evens out the topics unless that harms the totals, and tells whether a replica has moved."""
    start, unevenness = [*layout.replicas], _unevenness(layout)
    _level_both(layout, zones)
    if _unevenness(layout) > unevenness:
        layout.assign_all(start)
    return layout.replicas != start


def _level_both(layout: Layout, zones: _Zones) -> None:
    """Evens out each topic, and then the totals as far as the topics remain even."""
    # Small topics come last, because they leave the most choice with which to even out the totals.
    for topic in sorted(layout.topics, key=len, reverse=True):
        if len(topic) > 1 and not _is_topic_even(layout, topic, zones):
            if changed := layout.changed(topic):
                Leveller(layout, changed, layout.counts(topic), only_new=True).level(zones)
            Leveller(layout, topic, layout.counts(topic)).level(zones)
    if is_even(layout.totals, zones):
        return
    partitions = range(len(layout.replicas))
    Leveller(layout, layout.changed(partitions), layout.totals, only_new=True).level(zones, slack=0)
    leveller = Leveller(layout, partitions, layout.totals)
    while leveller.level(zones, slack=0):
        pass


def _is_topic_even(layout: Layout, topic: range, zones: _Zones) -> bool:
    replicas = [*layout.replicas_of(topic)]
    return len(set(replicas)) == len(replicas) or is_even(layout.counts(topic), zones)


def _zones(layout: Layout) -> _Zones:
    """Returns one zone per rack if every partition has one replica in each rack, or else a single zone.

    Separate zones avoid a futile search for moves between racks.
    """
    racks = layout.racks
    count = len(racks.members)
    if all(len(replicas) == count == len(set(racks.used_by(replicas))) for replicas in layout.replicas):
        return racks.split(layout.brokers)
    return [layout.brokers]


def _unevenness(layout: Layout) -> int:
    return sum(total**2 for total in layout.totals.values())
