"""Computes the optimal replica assignment for a small reassignment plan as a minimum-cost flow: rack diversity
first, then even replica counts per broker, then the fewest copies (pure).

Each replica is one unit that flows along

    partition -> (partition, rack) -> (topic, broker) -> broker -> cluster

The second arc costs 1 if the replica has to be copied. The others cost the square of their flow, which is least when
the counts are even, times a weight that ranks the aims. A flow is the cheapest when no cycle has a negative cost.
"""

from collections import defaultdict
from collections.abc import Hashable, Sequence
from itertools import count
from typing import Final

import attrs

from quorate.procedures.replicas.planner.layout import Layout

_RANK: Final = 1 << 40
"""The ratio between the weights of two aims. No sum of the lesser one reaches it."""


@attrs.define
class _Arc:
    """An arc of the flow network, from node `tail` to node `head`."""

    tail: int
    head: int
    flow: int
    capacity: int = _RANK
    price: int = 0
    weight: int = 0
    """The arc costs `price * flow + weight * flow ** 2`."""


type _Parents = dict[int, tuple[int, _Arc]]
"""For a node, the node and the arc by which the cheapest known walk reaches it."""


def optimize(layout: Layout, *, topics_first: bool) -> None:
    """Changes the layout into the optimal one. `topics_first` ranks even topics above even totals."""
    topic_weight, total_weight = (_RANK**2, _RANK) if topics_first else (_RANK, _RANK**2)
    nodes: defaultdict[Hashable, int] = defaultdict(count().__next__)
    arcs: dict[tuple[Hashable, Hashable], _Arc] = {}

    def connect(tail: Hashable, head: Hashable, flow: int, **fields: int) -> _Arc:
        if (tail, head) not in arcs:
            arcs[tail, head] = _Arc(nodes[tail], nodes[head], flow, **fields)
        return arcs[tail, head]

    choices: list[dict[int, _Arc]] = [{} for _ in layout.replicas]
    for partition, replicas in enumerate(layout.replicas):
        topic = layout.topic_of[partition]
        counts, used = layout.counts(topic), layout.racks.used_by(replicas)
        for broker in sorted(
            layout.brokers.intersection(layout.allowed[partition]) - {*layout.pinned[partition]}
        ):
            rack = layout.racks.of[broker]
            connect(("partition", partition), (partition, rack), used.count(rack), weight=_RANK**3)
            is_copied = broker not in layout.before[partition]
            choices[partition][broker] = connect(
                (partition, rack), (topic, broker), replicas.count(broker), capacity=1, price=int(is_copied)
            )
            connect((topic, broker), broker, counts[broker], weight=topic_weight)
            connect(broker, "cluster", layout.totals[broker], weight=total_weight)
    _cancel_negative_cycles([*arcs.values()], len(nodes))
    for partition, choice in enumerate(choices):
        replicas = layout.replicas[partition]
        givers = [broker for broker, arc in choice.items() if broker in replicas and not arc.flow]
        takers = [broker for broker, arc in choice.items() if broker not in replicas and arc.flow]
        for giver, taker in zip(givers, takers, strict=True):
            layout.shift(partition, giver, taker)


def _cancel_negative_cycles(arcs: list[_Arc], node_count: int) -> None:
    """Runs Bellman-Ford. A cycle among its parents has a negative cost, so one unit is sent around it."""
    distances = [0] * node_count
    parents: _Parents = {}
    while _relax(arcs, distances, parents):
        arcs.reverse()
        for node in _nodes_on_cycles(parents):
            while node in parents:
                node, arc = parents.pop(node)
                arc.flow += 1 if node == arc.tail else -1


def _relax(arcs: Sequence[_Arc], distances: list[int], parents: _Parents) -> bool:
    """Tries one unit more and one less on each arc, and tells whether a distance has fallen."""
    fallen = False
    for arc in arcs:
        tail, head = arc.tail, arc.head
        gap = distances[head] - distances[tail]
        slope = arc.price + 2 * arc.weight * arc.flow
        if arc.flow < arc.capacity and slope + arc.weight < gap:
            distances[head] = distances[tail] + slope + arc.weight
            parents[head] = (tail, arc)
            fallen = True
        elif arc.flow > 0 and slope - arc.weight > gap:
            distances[tail] = distances[head] - slope + arc.weight
            parents[tail] = (head, arc)
            fallen = True
    return fallen


def _nodes_on_cycles(parents: _Parents) -> list[int]:
    """Returns one node of each cycle."""
    cycle_nodes = []
    reached_from: dict[int, int] = {}
    for start in parents:
        if start in reached_from:
            continue
        node = start
        while node in parents and node not in reached_from:
            reached_from[node] = start
            node, _ = parents[node]
        if reached_from.get(node) == start:
            cycle_nodes.append(node)
    return cycle_nodes
