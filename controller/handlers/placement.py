"""Replica placement for new partitions: striped over brokers and racks.

As in Kafka, disks, load and the replicas of existing topics have no influence. The rules:

1. Fenced and stopped brokers count toward the replication factor, but never lead and come last within their rack.
   A broker that is still stopping is no candidate. At least one candidate must be unfenced.
2. A partition's replicas are on different brokers, in as many racks as possible. Brokers without a rack form one rack.
3. Leaders rotate over the racks, and every unfenced broker leads once before any leads twice. Kafka advances racks and
   the brokers within them in step; if the two counts share a divisor (3 racks of 3), it repeats the same few leaders
   until the next shuffle.
4. When every unfenced broker has led once, all orders are shuffled again, so that the leaders of a failed broker or
   rack spread over all others. The numbers of followers stay even. Small topics of one request may share such a
   round, because the shuffle of a hundred brokers costs more than their creation.
"""

import random
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain
from typing import NamedTuple

import attrs

from quorate.controller.wording import listed
from quorate.metadata.errors import ErrorCode, RequestRejected


@attrs.frozen(kw_only=True)
class Candidate:
    """A registered broker that may take replicas."""

    id: int
    rack: str | None
    fenced: bool


class _RackMembers(NamedTuple):
    """The ids of a rack's candidates, ascending."""

    unfenced: list[int]
    fenced: list[int]


class Placer:
    """Places partitions on these candidates."""

    def __init__(self, candidates: Iterable[Candidate], left_out: Sequence[str] = ()) -> None:
        """`left_out` explains why other brokers are not candidates, for error messages."""
        self._left_out = left_out
        self._brokers = sorted(candidates, key=lambda broker: broker.id)
        by_rack: dict[str, _RackMembers] = {}
        for broker in self._brokers:
            # "" is the rack of brokers without one; rack names are never empty.
            members = by_rack.setdefault(broker.rack or "", _RackMembers([], []))
            ids = members.fenced if broker.fenced else members.unfenced
            ids.append(broker.id)
        self._members = [by_rack[name] for name in sorted(by_rack)]
        self._racks = [members.unfenced for members in by_rack.values()]
        """The unfenced brokers of each rack."""
        self._sizes = [*map(len, self._racks)]
        self._unfenced_count = sum(self._sizes)
        self._are_racks_equal = len(set(self._sizes)) == 1
        self._stripes: _Stripes | None = None
        self._turns_left = 0
        """How many more partitions fit into the current round before some rack runs out of leaders."""

    @property
    def broker_ids(self) -> list[int]:
        return [broker.id for broker in self._brokers]

    def can_place(self, replication_factor: int, unfenced: int = 1) -> bool:
        """Tells whether there are enough candidates, of which at least this many are unfenced."""
        return replication_factor <= len(self._brokers) and unfenced <= self._unfenced_count

    def place(
        self, partition_count: int, replication_factor: int, rng: random.Random
    ) -> list[tuple[int, ...]]:
        """The replicas of each partition, the preferred leader first.

        Raises:
            RequestRejected: INVALID_REPLICATION_FACTOR; too few brokers, or all of them fenced.
        """
        if not self.can_place(replication_factor):
            raise _too_few_brokers_error(self._brokers, replication_factor, self._left_out)
        if self._are_racks_equal and replication_factor <= self._unfenced_count:
            return _place_on_rings(self._racks, partition_count, replication_factor, rng)
        if self._stripes is None or partition_count > self._turns_left:
            self._stripes = _Stripes(self._members, rng)
            sizes = [*filter(None, self._sizes)]
            self._turns_left = min(sizes) * len(sizes)
        self._turns_left -= partition_count
        return [self._stripes.next_partition(replication_factor) for _ in range(partition_count)]


def _place_on_rings(
    racks: list[list[int]], count: int, factor: int, rng: random.Random
) -> list[tuple[int, ...]]:
    """Places partitions on racks of equal size. Each round shuffles the brokers onto a ring where the racks alternate.

    The leaders are a window on the ring, and so are the second replicas and each further ones. The windows follow
    each other, so the replicas of a round cover the ring evenly.
    """
    placed: list[tuple[int, ...]] = []
    while len(placed) < count:
        shuffled = [_shuffled(rack, rng) for rack in _shuffled(racks, rng)]
        ring = [*chain.from_iterable(zip(*shuffled, strict=True))]
        size = len(ring)
        leaders = min(size, count - len(placed))
        starts = _window_starts(leaders, size, len(racks), factor)
        ring += ring
        placed += zip(*[ring[start : start + leaders] for start in starts], strict=True)
    return placed


def _shuffled[T](items: list[T], rng: random.Random) -> list[T]:
    return sorted(items, key=lambda _: rng.random())


@lru_cache(256)
def _window_starts(leaders: int, size: int, racks: int, factor: int) -> tuple[int, ...]:
    """Where the window of each replica begins: after the last one, or as little further as the rules require."""
    starts = [0]
    while len(starts) < factor:
        used_racks = {earlier % racks for earlier in starts[len(starts) // racks * racks :]}
        start = (starts[-1] + leaders) % size
        while start in starts or start % racks in used_racks:
            start = (start + 1) % size
        starts.append(start)
    return tuple(starts)


def _too_few_brokers_error(
    brokers: list[Candidate], replication_factor: int, left_out: Sequence[str]
) -> RequestRejected:
    ids = listed([broker.id for broker in brokers]) if brokers else "none"
    if replication_factor > len(brokers):
        reason = (
            f"The target replication factor of {replication_factor} cannot be reached because only "
            f"{len(brokers)} broker(s) can take new replicas: {ids}."
        )
        remedy = "Add brokers that can take replicas, or ask for fewer replicas."
    else:
        reason = f"All brokers that can take new replicas are stopped or fenced: {ids}."
        remedy = (
            "Start a stopped broker or, if it is decommissioned, remove it with "
            f"`quorate brokers unregister --id {ids if len(brokers) == 1 else 'ID'}`."
        )
    sentences = [
        f"Unable to replicate the partition {replication_factor} time(s):",
        reason,
        *left_out,
        remedy,
    ]
    return RequestRejected(ErrorCode.invalid_replication_factor, " ".join(sentences))


class _Rack:
    """The brokers of one rack, in a shuffled order with the least used first. A taken broker goes to the end."""

    def __init__(self, members: _RackMembers, uses: dict[int, int], rng: random.Random) -> None:
        self.leaders = members.unfenced[:]
        fenced = members.fenced[:]
        rng.shuffle(self.leaders)
        rng.shuffle(fenced)
        self._queues = [sorted(ids, key=uses.__getitem__) for ids in (self.leaders, fenced)]
        self._uses = uses

    def take(self, taken: list[int]) -> int | None:
        """The first broker that is not in `taken`; an unfenced one if there is any."""
        for queue in self._queues:
            for broker_id in queue:
                if broker_id not in taken:
                    queue.remove(broker_id)
                    queue.append(broker_id)
                    self._uses[broker_id] += 1
                    return broker_id
        return None


class _Stripes:
    """Places the replicas of one partition after the other."""

    def __init__(self, members: list[_RackMembers], rng: random.Random) -> None:
        self._rng = rng
        self._members = members
        self._uses = dict.fromkeys(chain(*[rack.unfenced + rack.fenced for rack in members]), 0)
        """How often each broker was taken as a follower."""
        self._racks: list[_Rack] = []
        self._turns: Iterator[tuple[int, int]] = iter(())

    def next_partition(self, replication_factor: int) -> tuple[int, ...]:
        turn = next(self._turns, None)
        if turn is None:
            self._racks = [_Rack(members, self._uses, self._rng) for members in self._members]
            self._rng.shuffle(self._racks)
            self._turns = _leader_turns(self._racks)
            turn = next(self._turns)
        leader_rack, leader = turn
        replicas = [leader]
        rack = leader_rack
        # The leader's rack is last in each round, so it gets a second replica only when every other rack has one (or
        # no broker left).
        while len(replicas) < replication_factor:
            rack = (rack + 1) % len(self._racks)
            broker_id = self._racks[rack].take(replicas)
            if broker_id is not None:
                replicas.append(broker_id)
        return tuple(replicas)


def _leader_turns(racks: list[_Rack]) -> Iterator[tuple[int, int]]:
    """(rack, broker) of each leader: one per rack in each round, until each unfenced broker was the leader once."""
    for round_number in range(max(len(rack.leaders) for rack in racks)):
        for index, rack in enumerate(racks):
            if round_number < len(rack.leaders):
                yield index, rack.leaders[round_number]
