"""Generates a cluster and its schedule of faults from a seed (pure).

A schedule has rounds. The faults of a round overlap, and the cluster must recover before the next round.
"""

import enum
import itertools
import random
from typing import Final

import attrs

ORDERS: Final = "orders"
"""The topic of the idempotent producer."""
LEDGER: Final = "ledger"
"""The topic of the transactional producer."""
ROUNDS: Final = 4
_PARTITIONS: Final = 6


class Kind(enum.StrEnum):
    HUNG_DISK = "hung-disk"
    """Writes to the log directories block. The metadata log has its own disk, so heartbeats and its fetches go on."""
    POWER_LOSS = "power-loss"
    """The host stops responding, and loses the messages of this round and of the seconds before it."""
    UNREACHABLE = "unreachable"
    """The other brokers cannot connect to it. It can connect to them, and so can clients to it."""
    CANNOT_FETCH = "cannot-fetch"
    """It cannot connect to the other brokers. They can connect to it."""
    CUT_LINK = "cut-link"
    """The first broker cannot connect to the second."""
    SIGKILL = "sigkill"
    SIGTERM = "sigterm"
    PAUSE = "pause"
    FAILED_DIRECTORY = "failed-directory"
    """Writes to one of its two log directories fail. The broker is then restarted with a repaired disk."""
    CUT_FROM_CONTROLLERS = "cut-from-controllers"
    PROXY_RESTART = "proxy-restart"
    """The sidecar proxy of `Schedule.proxied` closes all its connections, and refuses new ones."""
    REASSIGNMENT = "reassignment"
    KILLED_CONTROLLER = "killed-controller"
    """The active controller gets SIGKILL."""
    MOVED_LEADER = "move-leader"
    """`quorate quorum move-leader` asks for another active controller."""
    MARK = "mark"
    """The guardrails `leads.last` and `no.replicas` are set for it."""


_OF_PROCESS: Final = {Kind.POWER_LOSS, Kind.SIGKILL, Kind.SIGTERM, Kind.PAUSE, Kind.FAILED_DIRECTORY}
_OF_DISK: Final = {Kind.HUNG_DISK, Kind.FAILED_DIRECTORY}
_OF_BROKERS: Final = (
    *(Kind.HUNG_DISK, Kind.POWER_LOSS, Kind.UNREACHABLE, Kind.CANNOT_FETCH, Kind.CUT_LINK, Kind.SIGKILL),
    *(Kind.SIGTERM, Kind.PAUSE, Kind.FAILED_DIRECTORY, Kind.CUT_FROM_CONTROLLERS, Kind.PROXY_RESTART),
)
_FIRST: Final = (*_OF_BROKERS, Kind.PROXY_RESTART, Kind.SIGKILL, Kind.SIGTERM)
"""The faults that begin a round. Those for which Quorate has a rule come twice as often."""
_FURTHER: Final = (*_OF_BROKERS, *(Kind.REASSIGNMENT, Kind.KILLED_CONTROLLER, Kind.MARK) * 2)
_LONG_S: Final = (14, 24)
"""It exceeds the session timeout, and 1.5 times replica.lag.time.max.ms. The longest also exceed it twice."""
_ANY_S: Final = (2, 16)
_PROXY_DOWN_S: Final = (1, 5)
"""Shorter than a session, so Kafka fences nobody."""


@attrs.frozen
class Fault:
    kind: Kind
    brokers: tuple[int, ...]
    """The brokers that it strikes at once. For a reassignment, the new replicas."""
    at_s: int
    """The time since the start of the round."""
    for_s: int
    partition: int | None = None
    """The partition of `ORDERS` that is reassigned."""

    @property
    def name(self) -> str:
        """Its row in the report."""
        is_double = len(self.brokers) == 2 and self.kind is not Kind.CUT_LINK
        return f"{self.kind}, two brokers" if is_double else str(self.kind)

    def text(self) -> str:
        subject = "" if self.partition is None else f" of {ORDERS}-{self.partition} to"
        brokers = "".join(f" {broker}" for broker in self.brokers)
        end = f"-{self.at_s + self.for_s}" if self.for_s else ""
        return f"{self.kind}{subject}{brokers} at {self.at_s}{end} s"


Round = tuple[Fault, ...]


@attrs.frozen(kw_only=True)
class Schedule:
    seed: int
    brokers: tuple[int, ...]
    has_elr: bool
    """Whether eligible leader replicas are enabled, if the release has them."""
    replicas: tuple[tuple[int, ...], ...]
    """The first assignment of `ORDERS`."""
    rounds: tuple[Round, ...]

    @property
    def proxied(self) -> int:
        """The broker behind a sidecar proxy."""
        return self.brokers[-1]

    def text(self) -> str:
        cluster = f"{len(self.brokers)} brokers, eligible leader replicas {'on' if self.has_elr else 'off'}"
        rounds = (f"round {number}: {round_text(faults)}" for number, faults in enumerate(self.rounds, 1))
        return "\n  ".join((cluster, *rounds))


def round_text(faults: Round) -> str:
    return "; ".join(fault.text() for fault in faults)


def stopped_brokers(faults: Round) -> set[int]:
    """Returns the brokers whose process may end during the round."""
    return {id for fault in faults if fault.kind in _OF_PROCESS - {Kind.PAUSE} for id in fault.brokers}


def draw(seed: int, rounds: int = ROUNDS, extra_moves: int = 0) -> Schedule:
    """Returns the seed's schedule. One with fewer rounds is the beginning of one with more.

    Each round gets `extra_moves` more moves of the quorum's leader, and is otherwise the same.
    """
    rng = random.Random(f"broker faults {seed}")
    brokers = (1, 2, 3, 4) if seed % 2 else (1, 2, 3)
    has_elr = seed % 4 >= 2  # four seeds in a row have all four clusters
    replicas = [
        (leader, *rng.sample([broker for broker in brokers if broker != leader], 2))
        for leader in itertools.islice(itertools.cycle(brokers), _PARTITIONS)
    ]
    drawing = _Drawing(rng, brokers, list(replicas))
    drawn = tuple(
        _with_moves(drawing.next_round(), random.Random(f"moves {seed} {number}"), extra_moves)
        for number in range(rounds)
    )
    return Schedule(seed=seed, brokers=brokers, has_elr=has_elr, replicas=tuple(replicas), rounds=drawn)


def _with_moves(faults: list[Fault], rng: random.Random, extra_moves: int) -> Round:
    """A new active controller forgets what Quorate's rules rely on, so most rounds have no move."""
    times = [rng.randrange(faults[0].for_s) for _ in range((rng.random() < 0.2) + extra_moves)]
    moves = [Fault(Kind.MOVED_LEADER, (), at_s, 0) for at_s in times]
    return tuple(sorted(faults + moves, key=lambda fault: fault.at_s))


@attrs.define
class _Drawing:
    rng: random.Random
    brokers: tuple[int, ...]
    replicas: list[tuple[int, ...]]
    """The assignment after the rounds so far."""

    def next_round(self) -> list[Fault]:
        rng = self.rng
        if rng.random() < 0.25:
            faults, further = self._hung_followers(), rng.choice((0, 0, 1))
        else:
            faults, further = [self._fault(rng.choice(_FIRST), 0, _LONG_S, 0.3)], rng.choice((1, 1, 2, 3))
        while further:
            fault = self._fault(rng.choice(_FURTHER), rng.randrange(faults[0].for_s), _ANY_S, 0.15)
            if not any(excludes(fault, other) for other in faults):
                faults.append(fault)
                further -= 1
        for fault in faults:
            if fault.partition is not None:
                self.replicas[fault.partition] = fault.brokers
        return faults

    def _hung_followers(self) -> list[Fault]:
        """The disks of both followers of a partition hang. Most often, their hosts are then reset."""
        followers = tuple(sorted(self.rng.choice(self.replicas)[1:]))
        hung_s, down_s = self.rng.randint(*_LONG_S), self.rng.randint(2, 8)
        if self.rng.random() < 0.25:
            return [Fault(Kind.HUNG_DISK, followers, 0, hung_s)]
        reset = Fault(Kind.POWER_LOSS, followers, hung_s, down_s)
        return [Fault(Kind.HUNG_DISK, followers, 0, hung_s + down_s), reset]

    def _fault(self, kind: Kind, at_s: int, seconds: tuple[int, int], double_share: float) -> Fault:
        rng = self.rng
        for_s = rng.randint(*seconds)
        if kind is Kind.KILLED_CONTROLLER:
            return Fault(kind, (), at_s, for_s)
        if kind is Kind.PROXY_RESTART:
            return Fault(kind, self.brokers[-1:], at_s, rng.randint(*_PROXY_DOWN_S))
        if kind is Kind.REASSIGNMENT:
            partition = rng.randrange(_PARTITIONS)
            old = self.replicas[partition]
            # With three brokers, only the order can change.
            replicas = [*old, *(broker for broker in self.brokers if broker not in old)][-3:]
            first = rng.choice([broker for broker in replicas if broker != old[0]])
            replicas.remove(first)
            return Fault(kind, (first, *replicas), at_s, for_s, partition)
        if kind is Kind.CUT_LINK:
            return Fault(kind, tuple(rng.sample(self.brokers, 2)), at_s, for_s)
        count = 2 if kind is not Kind.MARK and rng.random() < double_share else 1
        return Fault(kind, tuple(sorted(rng.sample(self.brokers, count))), at_s, for_s)


def excludes(fault: Fault, other: Fault) -> bool:
    """Tells whether two faults cannot be in one round."""
    kinds = {fault.kind, other.kind}
    if kinds <= {Kind.MARK, Kind.REASSIGNMENT} or kinds in ({Kind.KILLED_CONTROLLER}, {Kind.PROXY_RESTART}):
        return True
    if kinds == {Kind.POWER_LOSS}:  # no controller can save messages of which all copies are lost
        return len({*fault.brokers, *other.brokers}) > 2 or not set(fault.brokers).isdisjoint(other.brokers)
    return (kinds <= _OF_PROCESS or kinds <= _OF_DISK) and not set(fault.brokers).isdisjoint(other.brokers)
