"""Defines *patterns*: a partition's leader, ISR and ELR as positions in its replica list, shared to save memory
(pure).

It also derives a pattern's *traits*, such as having no leader, and caches the pattern that follows a change.

Replicas [7, 4, 9] with ISR [4, 9] and leader 4 have the pattern "ISR (1, 2), leader 1". So have replicas [2, 5, 3] with
ISR [5, 3] and leader 5. A million partitions with three replicas share some dozens of patterns. What follows from a
pattern is therefore worked out once, and not for each partition. The order of an ISR counts, so partitions with eight
or more replicas may each have a pattern of their own, of about 800 bytes.

A position counts among the partition's *members*: first its replicas, then any other brokers that it names, and last
NO_LEADER. So the members of the first example are (7, 4, 9, -1), and without a leader its pattern has "leader 3".

Rows point to their patterns. A pattern is freed when neither a row nor a
bounded cache has it, and any thread may read it. Equal patterns are one object unless two threads make them at once;
nothing but speed and memory depends on that.
"""

import enum
from collections.abc import Callable
from operator import itemgetter
from struct import Struct
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

from quorate.metadata.image.layout import (
    ADDING,
    ELIGIBLE,
    ISR,
    LEADER,
    NO_ELR,
    RECOVERY,
    REMOVING,
    REPLICAS,
    FlatPartition,
)
from quorate.metadata.memo import ENTRY_BYTES, Memo
from quorate.metadata.records import NO_LEADER, RECOVERED

type Numbers = tuple[int, ...]
"""Brokers, or their positions."""
type Picker = Callable[[Numbers], Numbers]
"""A function that takes the members of a partition and returns the brokers at certain positions."""

MAX_LIST: Final = 2**16 - 1
"""The most brokers in one list of a partition, because snapshots and digests count them in 16 bits."""
NO_OTHER_BROKERS: Final = (NO_LEADER,)
"""`Positions.others` has this value if a partition names no broker beside its replicas, which is usual."""
WHOLE_PARTITION: Final = -1
"""A trait of the partition is listed with this position. It selects the last member, which is always NO_LEADER."""


class Trait(enum.IntEnum):
    """A property that the partition table counts. The first three apply to a replica, the others to a partition."""

    REPLICA = enum.auto()
    """Every replica has this trait."""
    OUT_OF_SYNC = enum.auto()
    ELIGIBLE = enum.auto()
    LEADERLESS = enum.auto()
    NOT_PREFERRED = enum.auto()
    """The partition has a leader other than its first replica."""
    PREFERRED_WAITS = enum.auto()
    """The partition has a leader other than its first replica, although that replica is in the ISR."""
    HAS_ELR = enum.auto()
    """The partition has eligible leader replicas, or last known ones."""
    REASSIGNING = enum.auto()


type _Traits = frozenset[tuple[Trait, int]]
"""A set of traits, each paired with the position of the replica that has it, or with `WHOLE_PARTITION`."""


class Positions(NamedTuple):
    """The value of a pattern. The leader and the five lists are given as positions among the members."""

    size: int
    """The number of replicas."""
    leader: int
    recovery: int
    """The leader recovery state."""
    others: Numbers
    """The ids of brokers that are named but hold no replica, such as a removed last leader; then NO_LEADER."""
    isr: Numbers
    removing: Numbers = ()
    adding: Numbers = ()
    eligible: Numbers = ()
    last_known: Numbers = ()

    @property
    def lists(self) -> tuple[Numbers, ...]:
        """The five lists of positions, in the order in which records and snapshots have them."""
        return self.isr, self.removing, self.adding, self.eligible, self.last_known


class Pattern:
    """A partition's state as `Positions`, with values derived from them. It is immutable, and hashed by identity."""

    __slots__ = (
        "__weakref__",
        "isr",
        "leader",
        "marks",
        "others",
        "pickers",
        "positions",
        "read_replicas",
        "recovery",
        "size",
        "traits",
        "weight",
    )

    def __init__(self, positions: Positions) -> None:
        self.positions: Final = positions
        # Loops over many rows read these five, and a slot is faster than the field of a tuple.
        self.size: Final = positions.size
        self.leader: Final = positions.leader
        self.others: Final = positions.others
        self.isr: Final = positions.isr
        self.recovery: Final = positions.recovery
        shared = _SHARED[self.size, _traits(positions)]
        self.read_replicas: Final = shared.read_replicas
        """Reads a row's replicas, given a page's `brokers` column and the byte at which the row begins."""
        self.pickers: Final = tuple(map(picker, positions.lists))
        """One picker for each of `Positions.lists`."""
        self.traits: Final = shared.traits
        """The traits other than REPLICA, each with a replica's position or with `WHOLE_PARTITION`."""
        self.marks: Final = shared.marks
        """The traits as bytes, which `traits_of` joins and counts for many rows at once."""
        listed = sum(map(len, positions.lists), len(positions.others))
        self.weight: Final = _ROW_BYTES + _REPLICA_BYTES * self.size + _LISTED_BYTES * listed
        """The most bytes that a row with this pattern adds to a snapshot."""


# A row weighs most if its pattern and its directories are new to its block of the snapshot (see `packed`).
_ROW_BYTES: Final = 48
_REPLICA_BYTES: Final = 22
_LISTED_BYTES: Final = 4
_PICK_NONE: Final = itemgetter(slice(0))


def picker(positions: Numbers) -> Picker:
    """Returns a function from the members to the tuple of those at these positions."""
    if len(positions) > 1:
        return itemgetter(*positions)
    if not positions:
        return _PICK_NONE
    (position,) = positions
    return itemgetter(slice(position, position + 1))  # a single index would give a broker, and not a tuple


# --- traits -------------------------------------------------------------------------------------------------

# A pattern's marks have one byte for each replica, in which these bits may be set. Then each trait of the partition
# has a byte with its number, which is below both bits and above 0. So the two kinds of byte cannot be confused.
# Three replicas, of which the second is out of sync, in a partition with the trait 5, have the marks 00 40 00 05.
_REPLICA_BITS: Final = {Trait.OUT_OF_SYNC: 0x40, Trait.ELIGIBLE: 0x80}
_BOTH_BITS: Final = sum(_REPLICA_BITS.values())
_PARTITION_TRAITS: Final = tuple(trait for trait in Trait if trait > Trait.ELIGIBLE)
_MARK_TO_MASK: Final = {
    trait: bytes(0xFF if mark & bit else 0 for mark in range(256)) for trait, bit in _REPLICA_BITS.items()
}
"""Each value is a table for `bytes.translate`, which turns a mark into 0xFF if it has the trait's bit."""


def traits_of(patterns: list[Pattern]) -> tuple[dict[Trait, int], dict[Trait, bytes]]:
    """Returns the traits of many rows, and leaves out those that no row has.

    For each trait of partitions, the first result has the number of rows with it. For each trait of replicas, the
    second has a mask with one byte per replica, which is 0xFF if the replica has the trait and 0 if not.
    """
    marks = b"".join([pattern.marks for pattern in patterns])
    counts = {trait: marks.count(trait) for trait in _PARTITION_TRAITS if trait in marks}
    masks = {
        trait: marks.translate(_MARK_TO_MASK[trait], delete=bytes(_PARTITION_TRAITS))
        for trait, bit in _REPLICA_BITS.items()
        if bit in marks or _BOTH_BITS in marks
    }
    return counts, masks


def _traits(positions: Positions) -> _Traits:
    size = positions.size
    traits = [(Trait.OUT_OF_SYNC, position) for position in set(range(size)).difference(positions.isr)]
    traits += [(Trait.ELIGIBLE, position) for position in positions.eligible if position < size]
    is_led_by_replica = positions.leader < size
    if not is_led_by_replica and positions.others[positions.leader - size] < 0:
        traits.append((Trait.LEADERLESS, WHOLE_PARTITION))
    elif not is_led_by_replica or positions.leader != 0:
        traits.append((Trait.NOT_PREFERRED, WHOLE_PARTITION))
        if size > 0 and 0 in positions.isr:
            traits.append((Trait.PREFERRED_WAITS, WHOLE_PARTITION))
    if positions.eligible or positions.last_known:
        traits.append((Trait.HAS_ELR, WHOLE_PARTITION))
    if positions.removing or positions.adding:
        traits.append((Trait.REASSIGNING, WHOLE_PARTITION))
    return frozenset(traits)


class _Shared(NamedTuple):
    """The fields that patterns of one size and with the same traits share, in order to save memory."""

    traits: _Traits
    marks: bytes
    read_replicas: Callable[[bytearray, int], Numbers]


def _shared(size_and_traits: tuple[int, _Traits]) -> _Shared:
    size, traits = size_and_traits
    marks = [
        sum(bit for trait, bit in _REPLICA_BITS.items() if (trait, position) in traits)
        for position in range(size)
    ]
    marks += [trait for trait in _PARTITION_TRAITS if (trait, WHOLE_PARTITION) in traits]
    return _Shared(traits, bytes(marks), Struct(f">{size}i").unpack_from)


def _shared_bytes(size_and_traits: tuple[int, _Traits], _value: _Shared) -> int:
    size, _ = size_and_traits
    return ENTRY_BYTES * (4 + size)


_SHARED: Final = Memo(_shared, _shared_bytes)

# --- finding a pattern --------------------------------------------------------------------------------------

_LIVE_PATTERNS: Final = WeakValueDictionary[Positions, Pattern]()
"""All patterns in use, so that `PATTERNS` returns the same objects after it has been emptied."""


def _interned(positions: Positions) -> Pattern:
    pattern = _LIVE_PATTERNS.get(positions)
    if pattern is None:
        pattern = _LIVE_PATTERNS.setdefault(positions, Pattern(positions))
    return pattern


def _pattern_bytes(_key: object, pattern: Pattern) -> int:
    """Estimates the memory that a cache keeps alive with this pattern."""
    return 4 * ENTRY_BYTES + 12 * pattern.weight


def _healthy(size: int) -> Pattern:
    return PATTERNS[
        Positions(size, leader=0, recovery=RECOVERED, others=NO_OTHER_BROKERS, isr=tuple(range(size)))
    ]


PATTERNS: Final = Memo[Positions, Pattern](_interned, _pattern_bytes)
"""`PATTERNS[positions]` is the pattern with this value."""
FREE: Final = Pattern(Positions(size=0, leader=0, recovery=RECOVERED, others=NO_OTHER_BROKERS, isr=()))
"""Marks a row without a partition. It is not in `PATTERNS`, so a partition without replicas has another object."""
_HEALTHY: Final = Memo[int, Pattern](_healthy, _pattern_bytes)


def pattern_of(flat: FlatPartition) -> Pattern:
    """Returns the pattern of a Partition record."""
    replicas = flat[REPLICAS]
    leader = flat[LEADER]
    # Nearly every partition is healthy: its first replica leads, all are in sync, and nothing else is going on.
    if (
        replicas
        and replicas[0] == leader != NO_LEADER
        and flat[ISR] == replicas
        and flat[RECOVERY] == RECOVERED
        and not flat[REMOVING]
        and not flat[ADDING]
        and flat[ELIGIBLE:] in NO_ELR
    ):
        return _HEALTHY[len(replicas)]
    lists = (flat[ISR], flat[REMOVING], flat[ADDING], *flat[ELIGIBLE:])
    non_replicas = {leader}.union(*lists).difference(replicas, NO_OTHER_BROKERS)
    others = (*sorted(non_replicas), NO_LEADER)
    members = replicas + others
    # An imported assignment may list a broker twice. The dict is filled backwards, so that its first position counts.
    position_of = dict(zip(reversed(members), reversed(range(len(members))), strict=True)).__getitem__
    placed = [tuple(map(position_of, brokers)) if brokers else () for brokers in lists]
    # It may also have a replica -1, which must not pass for the leader.
    leader_position = len(members) - 1 if leader == NO_LEADER else position_of(leader)
    return PATTERNS[Positions(len(replicas), leader_position, flat[RECOVERY], others, *placed)]


# --- from one pattern to the next ---------------------------------------------------------------------------

type _Change = tuple[Pattern, Numbers | None, int | None, Numbers | None, Numbers | None]
"""A pattern, and the new positions of its ISR, leader, eligible and last known replicas. None means unchanged."""
type _Successor = tuple[Pattern, list[tuple[Trait, int, int]]]
"""The next pattern, and how its traits differ: each is a trait, its position, and 1 if gained or -1 if lost."""


def _successor(change: _Change) -> _Successor:
    before, isr, leader, eligible, last_known = change
    old = before.positions
    new = old._replace(
        isr=old.isr if isr is None else isr,
        leader=old.leader if leader is None else leader,
        eligible=old.eligible if eligible is None else eligible,
        last_known=old.last_known if last_known is None else last_known,
    )
    if max(map(len, (new.others, *new.lists))) > MAX_LIST:
        raise ValueError("a list is too long")
    after = PATTERNS[new]
    gained = [(trait, position, 1) for trait, position in after.traits - before.traits]
    lost = [(trait, position, -1) for trait, position in before.traits - after.traits]
    return after, gained + lost


def _successor_bytes(change: _Change, successor: _Successor) -> int:
    before, *_ = change
    after, _ = successor
    return _pattern_bytes(change, before) + _pattern_bytes(change, after)


SUCCESSORS: Final = Memo(_successor, _successor_bytes)
"""`SUCCESSORS[change]` is the pattern after a change. It raises ValueError if a list would exceed `MAX_LIST`."""
