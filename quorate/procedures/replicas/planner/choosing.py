"""Greedily chooses a partition's replicas for a reassignment plan: it replaces drained brokers, raises or lowers
the replication factor, and repairs rack diversity. It prefers the least used rack, then the broker with the fewest
replicas (pure).
"""

from collections import Counter
from collections.abc import Collection, Mapping

from quorate.procedures.replicas.planner.layout import Layout, Replicas


def replace_drained(layout: Layout, drained: Collection[int], leaders: Counter[int]) -> None:
    """Replaces each drained replica in its position. `leaders` counts the preferred leaders of each broker."""
    leaving = [
        (position, partition, broker)
        for partition, replicas in enumerate(layout.replicas)
        for position, broker in enumerate(replicas)
        if broker in drained
    ]
    # Preferred leaders go first. Between followers they could all fall to the same broker.
    for position, partition, broker in sorted(leaving):
        staying = [other for other in layout.replicas[partition] if other not in drained]
        candidates = _with_fewest(layout.racks.emptiest(layout.brokers, staying), layout.totals)
        if position == 0:
            candidates = _with_fewest(candidates, leaders)
        chosen = _least_loaded(layout, partition, candidates)
        layout.shift(partition, broker, chosen)
        if position == 0:
            leaders[chosen] += 1


def grow(layout: Layout, partition: int, factor: int) -> None:
    """Adds replicas until the partition has `factor`."""
    replicas = layout.replicas[partition]
    while len(replicas) < factor:
        candidates = layout.racks.emptiest(layout.allowed[partition], replicas)
        replicas += (_least_loaded(layout, partition, candidates),)
    layout.assign(partition, replicas)


def add_successor(layout: Layout, partition: int, successors: Mapping[int, Counter[int]]) -> None:
    """Adds the second replica, which leads when the first fails. `successors` counts them for each first replica."""
    (leader,) = layout.replicas[partition]
    candidates = layout.racks.emptiest(layout.allowed[partition], (leader,))
    chosen = _least_loaded(layout, partition, _with_fewest(candidates, successors[leader]))
    successors[leader][chosen] += 1
    layout.assign(partition, (leader, chosen))


def shrink(
    layout: Layout, partition: int, factor: int, *, leader: int, in_sync: Replicas, min_isr: int
) -> None:
    """Keeps `factor` of the replicas: the leader, then `min_isr` that are in sync, then as many racks as possible."""
    present = layout.replicas[partition]
    remaining: Replicas = (leader,)
    while len(remaining) < factor:
        candidates = layout.racks.emptiest(in_sync if len(remaining) < min_isr else present, remaining)
        remaining += (_least_loaded(layout, partition, candidates.intersection(in_sync) or candidates),)
    layout.assign(partition, remaining)
    # Later steps may only exchange one follower that is in sync for another.
    layout.allowed[partition] = in_sync
    layout.pinned[partition] = (leader,)


def repair_racks(layout: Layout, partition: int) -> None:
    """Moves replicas out of shared racks until the partition is spread as well as it can be."""
    while givers := crowded_replicas(layout, partition):
        counts = layout.counts(layout.topic_of[partition])
        _, _, giver = max((counts[broker], layout.totals[broker], broker) for broker in givers)
        candidates = layout.racks.emptiest(layout.allowed[partition], layout.replicas[partition])
        layout.shift(partition, giver, _least_loaded(layout, partition, candidates))


def crowded_replicas(layout: Layout, partition: int) -> list[int]:
    """The replicas in the partition's fullest racks, if one of them can go to a rack that has at least two fewer."""
    racks, replicas = layout.racks, layout.replicas[partition]
    if len(racks.members) == 1:
        return []
    used = racks.used_by(replicas)
    if len(set(used)) == len(used):
        return []
    sharing = {
        broker: used.count(racks.of[broker]) for broker in replicas if layout.can_leave(partition, broker)
    }
    most = max(sharing.values(), default=0)
    if all(used.count(rack) > most - 2 for rack in racks.members):
        return []
    candidates = racks.emptiest(layout.allowed[partition], replicas)
    if not candidates or used.count(racks.of[candidates.pop()]) > most - 2:
        return []
    return [broker for broker, count in sharing.items() if count == most]


def _least_loaded(layout: Layout, partition: int, candidates: set[int]) -> int:
    """The candidate with the fewest replicas of the topic, and then of all topics."""
    counts = layout.counts(layout.topic_of[partition])
    return min(
        candidates.difference(counts) or _with_fewest(candidates, counts), key=layout.totals.__getitem__
    )


def _with_fewest(brokers: set[int], counts: Mapping[int, int]) -> set[int]:
    fewest = min(map(counts.__getitem__, brokers))
    return {broker for broker in brokers if counts[broker] == fewest}
