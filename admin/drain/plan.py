"""The new place of each replica of the brokers that are drained (pure).

Only those replicas move. Each keeps its position, so a partition has the same preferred leader unless that one leaves.
Its new broker is chosen by these rules, of which each only breaks the ties of the one before:

1. the rack with the fewest other replicas of the partition; brokers without a rack form one rack;
2. the broker with the fewest replicas;
3. for a preferred leader, the broker with the fewest preferred leaders;
4. the broker with the fewest replicas of the topic.

Replicas are counted, and not weighed: the metadata does not know their sizes.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.errors import Refused
from quorate.admin.text.partition_files import Assignments, Place
from quorate.admin.text.wording import plural

_MAX_NAMES: Final = 10


@attrs.frozen(kw_only=True)
class Move:
    """The reassignment of one partition."""

    topic: str
    partition: int
    before: tuple[int, ...]
    after: tuple[int, ...]

    @property
    def place(self) -> Place:
        return (self.topic, self.partition)

    @property
    def receivers(self) -> tuple[int, ...]:
        """The brokers that have to copy the partition."""
        return tuple(broker for broker in self.after if broker not in self.before)


def plan_moves(
    assignments: Assignments,
    drained: Collection[int],
    receivers: Collection[int],
    racks: Mapping[int, str | None],
) -> list[Move]:
    """Returns the moves, by topic and partition. `racks` may lack brokers.

    Raises:
        Refused: a partition has more replicas than there are brokers left for it.
    """
    affected = {
        place: [*replicas]
        for place, replicas in sorted(assignments.items())
        if any(broker in drained for broker in replicas)
    }
    _require_enough_brokers(affected, drained, receivers)
    loads = _Loads(assignments, receivers, racks)
    leaving = [
        (position, place)
        for place, replicas in affected.items()
        for position, broker in enumerate(replicas)
        if broker in drained
    ]
    # Preferred leaders go first. Between followers they could all fall to the same broker.
    for position, place in sorted(leaving):
        topic, _ = place
        replicas = affected[place]
        staying = [broker for broker in replicas if broker not in drained]
        replicas[position] = loads.add_replica(topic, staying, is_leader=position == 0)
    return [
        Move(topic=topic, partition=partition, before=assignments[topic, partition], after=tuple(replicas))
        for (topic, partition), replicas in affected.items()
    ]


def rack_warnings(moves: Iterable[Move], racks: Mapping[int, str | None]) -> list[str]:
    """Returns a warning if partitions end up in fewer racks. A broker whose rack is unknown does not count."""

    def rack_count(replicas: Iterable[int]) -> int:
        return len({racks.get(broker) for broker in replicas} - {None})

    narrowed = [move.place for move in moves if rack_count(move.after) < rack_count(move.before)]
    if not narrowed:
        return []
    return [f"the replicas of {partition_names(narrowed)} will be in fewer racks than now"]


def refill_warnings(moves: Iterable[Move], assignments: Assignments) -> list[str]:
    """Warns of each empty broker that gets replicas. One that was drained before looks like the best receiver."""
    holders = {broker for replicas in assignments.values() for broker in replicas}
    empty = {broker for move in moves for broker in move.receivers} - holders
    return [
        f"broker {broker} is empty, and will get replicas. If it was drained on purpose, add it to --id"
        for broker in sorted(empty)
    ]


def partition_names(places: Sequence[Place]) -> str:
    """Names the first partitions, and counts the others."""
    names = ", ".join(f"{topic}-{partition}" for topic, partition in places[:_MAX_NAMES])
    if len(places) > _MAX_NAMES:
        return f"{names} and {len(places) - _MAX_NAMES:,} more"
    return names


def _require_enough_brokers(
    affected: Mapping[Place, Sequence[int]], drained: Collection[int], receivers: Collection[int]
) -> None:
    short = [
        place
        for place, replicas in affected.items()
        if len({*receivers, *replicas}.difference(drained)) < len(replicas)
    ]
    if short:
        raise Refused(
            f"The replication factor of {plural(len(short), 'partition')} cannot be kept.",
            where=partition_names(short),
            why="too few other brokers can take a replica. Those that can are: "
            + (", ".join(map(str, sorted(receivers))) or "none"),
            remedy="start or add a broker, or lower the replication factor with `quorate partitions reassign execute`",
        )


class _Loads:
    """What each broker holds, including the replicas that the plan has given it so far."""

    def __init__(
        self, assignments: Assignments, receivers: Collection[int], racks: Mapping[int, str | None]
    ) -> None:
        self._receivers = sorted(receivers)
        self._racks = racks
        self._replicas = Counter(broker for replicas in assignments.values() for broker in replicas)
        self._leaders = Counter(replicas[0] for replicas in assignments.values() if replicas)
        self._by_topic = Counter(
            (topic, broker) for (topic, _), replicas in assignments.items() for broker in replicas
        )

    def add_replica(self, topic: str, staying: Sequence[int], *, is_leader: bool) -> int:
        """Gives one more replica of a partition to the best broker, and returns that broker."""
        used_racks = Counter(self._racks.get(broker) for broker in staying)

        def rank(broker: int) -> tuple[int, int, int, int]:
            leaders = self._leaders[broker] if is_leader else 0
            return (
                used_racks[self._racks.get(broker)],
                self._replicas[broker],
                leaders,
                self._by_topic[topic, broker],
            )

        chosen = min((broker for broker in self._receivers if broker not in staying), key=rank)
        self._replicas[chosen] += 1
        self._by_topic[topic, chosen] += 1
        if is_leader:
            self._leaders[chosen] += 1
        return chosen
