"""Seeded clusters for the planner, and plain measures of a plan that share no code with it."""

import random
from collections import Counter
from itertools import combinations, product

import attrs

from quorate.procedures.replicas.view import Broker, View


def brokers_in(racks):
    """One broker for each letter, numbered from 1. A dash is a broker without a rack."""
    return {id: Broker(rack=None if rack == "-" else rack) for id, rack in enumerate(racks, start=1)}


def random_view(seed, *, racks=None, sizes=None, factors=None):
    """Replicas that were placed without regard to racks, before up to two brokers joined."""
    rng = random.Random(seed)
    racks = racks or rng.choice(
        ["-----", "abcabc", "abca", "aabb", "aaaabc", "abcdabcd", "aab--", "abcabcab"]
    )
    old = range(1, max(3, len(racks) - rng.randrange(3)) + 1)
    sizes = sizes or [rng.choice([1, 1, 1, 2, 3, 6, 12, 25]) for _ in range(rng.randint(1, 14))]
    factors = factors or rng.choice([[1], [2], [3], [1, 2, 3]])
    assignments = {}
    for topic, size in enumerate(sizes):
        factor = rng.choice(factors)
        assignments |= {(f"t{topic}", index): tuple(rng.sample(old, factor)) for index in range(size)}
    return View(brokers=brokers_in(racks), assignments=assignments)


def applied(view, moves):
    for move in moves:
        assert view.assignments[move.topic_partition] == move.before != move.after
        assert len(set(move.after)) == len(move.after)
    return attrs.evolve(
        view, assignments=view.assignments | {move.topic_partition: move.after for move in moves}
    )


def topics_of(view):
    return {topic for topic, _ in view.assignments}


def copies(moves):
    return sum(len(move.receivers) for move in moves)


def counts(view, topic=None, *, leaders=False):
    """The replicas or the preferred leaders of each broker, in the order of the brokers."""
    found = Counter(
        broker
        for (name, _), replicas in view.assignments.items()
        if topic in (None, name)
        for broker in (replicas[:1] if leaders else replicas)
    )
    return [found[broker] for broker in view.brokers]


def spread(values):
    return max(values) - min(values)


def rack_count(view, brokers):
    return len({view.brokers[broker].rack for broker in brokers})


def score(view, assignments):
    """The planner's aims in their order: racks, totals, topics, copies. Less is better."""
    replicas = [(place, broker) for place, brokers in assignments.items() for broker in brokers]
    return (
        _squares((place, view.brokers[broker].rack) for place, broker in replicas),
        _squares(broker for _, broker in replicas),
        _squares((topic, broker) for (topic, _), broker in replicas),
        sum(broker not in view.assignments[place] for place, broker in replicas),
    )


def best_score(view):
    """Tries every assignment."""
    options = [combinations(view.brokers, len(replicas)) for replicas in view.assignments.values()]
    return min(score(view, dict(zip(view.assignments, choice, strict=True))) for choice in product(*options))


def fewest_copies(view):
    """A lower bound for every plan that leaves the brokers within one, in total and in each topic."""

    def needed(values):
        share, rest = divmod(sum(values), len(values))
        return sum(
            max(0, value - share - (rank < rest)) for rank, value in enumerate(sorted(values, reverse=True))
        )

    return max(needed(counts(view)), sum(needed(counts(view, topic)) for topic in topics_of(view)))


def _squares(items):
    return sum(count**2 for count in Counter(items).values())
