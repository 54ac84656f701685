"""Patterns: the state of a partition, with positions in place of brokers (pure).

Replicas [7, 4, 9] with ISR [4, 9] and leader 4 have the pattern "ISR (1, 2), leader 1". So have replicas [2, 5, 3] with
ISR [5, 3] and leader 5. A million partitions with three replicas share some dozens of patterns. What follows from a
pattern is therefore worked out once, and not for each partition. The order of an ISR counts, so partitions with eight
or more replicas may each have a pattern of their own, of about 800 bytes.

Rows point to their patterns, which have no numbers that could run out. A pattern is freed when neither a row nor a
bounded cache has it, and any thread may read it. Equal patterns are one object unless two threads make them at once;
nothing but speed and memory depends on that.
"""

import enum
from collections.abc import Callable
from operator import itemgetter
from struct import Struct
from typing import Final, NamedTuple, TypeAlias
from weakref import WeakValueDictionary

from quorate.metadata.image.runs import NO_ELR, Flat
from quorate.metadata.memo import ENTRY_BYTES, Memo
from quorate.metadata.records import NO_LEADER, RECOVERED

Numbers: TypeAlias = tuple[int, ...]

MAX_LIST: Final = 2**16 - 1
"""The most brokers in one list of a partition. Snapshots and digests count them in 16 bits."""
NOBODY: Final = (NO_LEADER,)
_PICK_NONE: Final = itemgetter(slice(0))


class Trait(enum.IntEnum):
    """What the table counts. The first three are traits of a replica, the others of a partition."""

    REPLICA = enum.auto()
    OUT_OF_SYNC = enum.auto()
    ELIGIBLE = enum.auto()
    LEADERLESS = enum.auto()
    NOT_PREFERRED = enum.auto()
    """It has a leader other than its first replica."""
    PREFERRED_WAITS = enum.auto()
    """The same, although the first replica is in the ISR."""
    HAS_ELR = enum.auto()
    """It has eligible leader replicas, or last known ones."""
    REASSIGNING = enum.auto()


_OF_PARTITIONS: Final = tuple(one for one in Trait if one > Trait.ELIGIBLE)
_REPLICA_BITS: Final = {Trait.OUT_OF_SYNC: 0x40, Trait.ELIGIBLE: 0x80}
_BOTH_BITS: Final = sum(_REPLICA_BITS.values())
_HAS_BIT: Final = {
    one: bytes(mark & bit and 0xFF for mark in range(256)) for one, bit in _REPLICA_BITS.items()
}


class Positions(NamedTuple):
    """The value of a pattern. A position counts among the partition's *members*: its replicas, then `others`."""

    size: int
    """The number of replicas."""
    leader: int
    recovery: int
    others: Numbers
    """The ids of brokers that are named but hold no replica, such as a removed last leader; then NO_LEADER."""
    isr: Numbers
    removing: Numbers = ()
    adding: Numbers = ()
    eligible: Numbers = ()
    last_known: Numbers = ()


class Pattern:
    """`Positions`, and what follows from them. It is immutable, and hashed by identity."""

    __slots__ = (
        "__weakref__",
        "isr",
        "leader",
        "marks",
        "others",
        "pickers",
        "positions",
        "read",
        "size",
        "traits",
        "weight",
    )

    def __init__(self, positions: Positions) -> None:
        self.positions: Final = positions
        self.size: Final = positions.size
        self.leader: Final = positions.leader
        self.others: Final = positions.others
        self.isr: Final = positions.isr
        traits, marks, read = _SHARED[self.size, _traits(positions)]
        self.read: Final = read
        """Reads the replicas of a row from a page's brokers."""
        self.pickers: Final = tuple(map(picker, positions[4:]))
        """They take the members, and return the ISR and the four lists after it."""
        self.traits: Final = traits
        """(trait, position) of all but REPLICA. A trait of the partition has the last position, -1."""
        self.marks: Final = marks
        """The traits as bytes, which can be joined and counted for many rows at once. Each replica has one byte, with
        the bits of `_REPLICA_BITS`. Then each trait of the partition has one, with its number."""
        self.weight: Final = 48 + 22 * self.size + 4 * sum(map(len, positions[3:]))
        """The most bytes that a row with this pattern adds to a snapshot."""


def picker(positions: Numbers) -> Callable[[Numbers], Numbers]:
    """A function from the members to those at these positions."""
    if len(positions) > 1:
        return itemgetter(*positions)
    return itemgetter(slice(positions[0], positions[0] + 1)) if positions else _PICK_NONE


def traits_of(patterns: list[Pattern]) -> tuple[dict[Trait, int], dict[Trait, bytes]]:
    """How many of these rows have each trait, and which of their replicas (0xFF or 0 each). Without absent traits."""
    marks = b"".join([one.marks for one in patterns])
    present = [one for one, bit in _REPLICA_BITS.items() if bit in marks or _BOTH_BITS in marks]
    counts = {one: marks.count(one) for one in _OF_PARTITIONS if one in marks}
    return counts, {one: marks.translate(_HAS_BIT[one], bytes(_OF_PARTITIONS)) for one in present}


_Traits: TypeAlias = frozenset[tuple[Trait, int]]


def _traits(of: Positions) -> _Traits:
    is_leaderless = of.leader >= of.size and of.others[of.leader - of.size] < 0
    of_partition = {
        Trait.LEADERLESS: is_leaderless,
        Trait.NOT_PREFERRED: not is_leaderless and (of.leader or not of.size),
        Trait.PREFERRED_WAITS: not is_leaderless and of.leader and of.size and 0 in of.isr,
        Trait.HAS_ELR: of.eligible or of.last_known,
        Trait.REASSIGNING: of.removing or of.adding,
    }
    return frozenset([
        *[(Trait.OUT_OF_SYNC, position) for position in set(range(of.size)).difference(of.isr)],
        *[(Trait.ELIGIBLE, position) for position in of.eligible if position < of.size],
        *[(trait, -1) for trait, applies in of_partition.items() if applies],
    ])  # fmt: skip


def _shared(key: tuple[int, _Traits]) -> tuple[_Traits, bytes, Callable[[bytearray, int], Numbers]]:
    """What patterns with this size and these traits have in common."""
    size, traits = key
    marks = [sum(bit for one, bit in _REPLICA_BITS.items() if (one, at) in traits) for at in range(size)]
    marks += [one for one in _OF_PARTITIONS if (one, -1) in traits]
    return traits, bytes(marks), Struct(f">{size}i").unpack_from


_SHARED: Final = Memo(_shared, lambda key, _: ENTRY_BYTES * (4 + key[0]))
_ALIVE: Final = WeakValueDictionary[Positions, Pattern]()


def _interned(positions: Positions) -> Pattern:
    return _ALIVE.get(positions) or _ALIVE.setdefault(positions, Pattern(positions))


def _bytes_of(_key: object, pattern: Pattern) -> int:
    return 4 * ENTRY_BYTES + 12 * pattern.weight


PATTERNS: Final = Memo[Positions, Pattern](_interned, _bytes_of)
FREE: Final = Pattern(Positions(0, 0, RECOVERED, NOBODY, ()))
"""Marks a row without a partition."""
_HEALTHY: Final = Memo[int, Pattern](
    lambda size: PATTERNS[Positions(size, 0, RECOVERED, NOBODY, tuple(range(size)))], _bytes_of
)


def pattern_of(flat: Flat) -> Pattern:
    """The pattern of a Partition record."""
    replicas = flat[4]
    size = len(replicas)
    leader = flat[8]
    is_led = size and leader != NO_LEADER
    if is_led and flat[5:10] == (replicas, (), (), replicas[0], RECOVERED) and flat[13:] in NO_ELR:
        return _HEALTHY[size]
    lists = (*flat[5:8], *flat[13:])
    others = (*sorted({leader}.union(*lists).difference(replicas, NOBODY)), NO_LEADER)
    members = replicas + others
    position = dict(zip(members[::-1], range(len(members))[::-1], strict=True)).__getitem__  # the first wins
    placed = [brokers and tuple(map(position, brokers)) for brokers in lists]
    # An imported assignment may have a replica -1, which must not pass for the leader.
    leader_position = len(members) - 1 if leader == NO_LEADER else position(leader)
    return PATTERNS[Positions(size, leader_position, flat[9], others, *placed)]


_Change: TypeAlias = tuple[Pattern, Numbers | None, int | None, Numbers | None, Numbers | None]
_Successor: TypeAlias = tuple[Pattern, list[tuple[Trait, int, int]]]


def _successor(change: _Change) -> _Successor:
    before, *given = change
    fields = zip(("isr", "leader", "eligible", "last_known"), given, strict=True)
    after = PATTERNS[before.positions._replace(**{name: new for name, new in fields if new is not None})]  # type: ignore[arg-type]
    if max(map(len, after.positions[3:])) > MAX_LIST:
        raise ValueError("a list is too long")
    return after, [(*trait, 1 if trait in after.traits else -1) for trait in before.traits ^ after.traits]


SUCCESSORS: Final = Memo(_successor, lambda key, value: _bytes_of(key, key[0]) + _bytes_of(key, value[0]))
"""From a pattern and the new positions of ISR, leader, eligible and last known replicas (None: unchanged), to the next
pattern and the traits that it gains (1) or loses (-1)."""
