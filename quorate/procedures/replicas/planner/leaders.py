"""Evens out the preferred partition leaders per broker in a reassignment plan. It reorders replicas, and swaps
replicas between brokers where that is not enough (pure).

A leader is planned like the only replica of a partition that may be on the brokers of the real replicas.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from itertools import product

from quorate.procedures.replicas.planner.balance import balance, is_even
from quorate.procedures.replicas.planner.layout import Layout, Racks


def balance_leaders(layout: Layout, other_leaders: Counter[int], *, topics_first: bool) -> None:
    """Reorders replicas. `other_leaders` counts the preferred leaders of the topics that are not in the layout."""
    alone = {broker: (broker,) for broker in layout.racks.of}
    candidates = layout.replicas
    if marked := layout.leads_last:
        candidates = [
            tuple(id for id in replicas if id not in marked) or replicas[:1] for replicas in candidates
        ]
    first: list[tuple[int, ...]] = [alone[replicas[0]] for replicas in candidates]
    leaders = Layout(
        racks=Racks(dict.fromkeys(layout.racks.of)),
        brokers=layout.brokers - marked if marked else layout.brokers,
        topics=layout.topics,
        topic_of=layout.topic_of,
        replicas=first,
        # A partition that is reassigned anyway can get any leader for free.
        before=[
            leader if current == before else current
            for leader, current, before in zip(first, layout.replicas, layout.before, strict=True)
        ],
        allowed=[
            current if allowed else () for current, allowed in zip(candidates, layout.allowed, strict=True)
        ],
        pinned=[()] * len(first),
        totals=other_leaders + Counter(leader for (leader,) in first),
    )
    balance(leaders, topics_first=topics_first)
    for partition, (leader,) in enumerate(leaders.replicas):
        replicas = layout.replicas[partition]
        if leader != candidates[partition][0]:
            layout.replicas[partition] = (leader, *(broker for broker in replicas if broker != leader))


def trade_leaders(layout: Layout) -> bool:
    """Trades leading replicas for followers of brokers that lead fewer, and tells whether there was a trade.

    Reordering cannot help a broker that has too many of the partitions with a single replica, for example.
    A trade copies two replicas. It keeps the totals, and makes no topic less even.
    """
    leaders = Counter(replicas[0] for replicas in layout.replicas)
    if is_even(leaders, [layout.brokers]):
        return False
    led: defaultdict[int, list[int]] = defaultdict(list)
    followed: defaultdict[int, list[int]] = defaultdict(list)
    for partition, (leader, *followers) in enumerate(layout.replicas):
        led[leader].append(partition)
        for follower in followers:
            followed[follower].append(partition)
    mean = sum(leaders[broker] for broker in layout.brokers) / len(layout.brokers)
    ranked = sorted(layout.brokers, key=leaders.__getitem__)
    traded = False
    for giver, taker in product(reversed(ranked), ranked):
        led_partitions, followed_partitions = iter(led[giver]), iter(followed[taker])
        while leaders[giver] > mean > leaders[taker] and leaders[giver] - leaders[taker] > 1:
            if not _trade(layout, giver, led_partitions, taker, followed_partitions):
                break
            leaders[giver] -= 1
            leaders[taker] += 1
            traded = True
    return traded


def _trade(
    layout: Layout, giver: int, led_partitions: Iterable[int], taker: int, followed_partitions: Iterable[int]
) -> bool:
    """Moves a leading replica from `giver` to `taker`, and a follower back. Returns False if either is impossible."""
    sent_partition = next(
        (index for index in led_partitions if _can_pass(layout, index, giver, taker, leads=True)), None
    )
    if sent_partition is None:
        return False
    layout.shift(sent_partition, giver, taker)
    returned_partition = next(
        (index for index in followed_partitions if _can_pass(layout, index, taker, giver, leads=False)), None
    )
    layout.shift(sent_partition if returned_partition is None else returned_partition, taker, giver)
    return returned_partition is not None


def _can_pass(layout: Layout, partition: int, giver: int, taker: int, *, leads: bool) -> bool:
    replicas = layout.replicas[partition]
    if giver not in (replicas[:1] if leads else replicas[1:]):
        return False
    if not layout.destinations(partition, replicas, giver, {taker}):
        return False
    counts = layout.counts(layout.topic_of[partition])
    return counts[giver] > counts[taker]
