"""The table of all partitions (pure).

A million partitions as objects would take a gigabyte, and keep the garbage collector busy. So each partition is a
*row* of one table, and a topic is a name with row numbers. The table is cut into *pages* of 128 rows, whatever their
topics. A page stores its rows column by column:

    topic "a": rows 0, 1        topic "b": row 3

    row           0            1            2            3
    topic_ids     a            a                         b          ┐
    indexes       0            1                         0          │ these change only with
    starts        0            3            6            6      8   │ the assignment
    brokers       7  4  9      2  5  3                   4  7       │
    directories   d7 d4 d9     d2 d5 d3                  d4 d7      ┘
    patterns      P            P            FREE         Q          ┐ these change with
    epochs        1  2         4  9                      0  0       ┘ leader and ISR

    P: ISR (1, 2), leader 1.  So broker 4 leads a-0, with the ISR [4, 9].  See `patterns`.

- **A change** of leader or ISR copies two columns of one page, and writes three values. The new table shares all else
  with the old one, which stays as it was. Each table has its own list of pages: 62 kB for a million partitions.
- **There is no index.** A search for four bytes in `brokers` finds the replicas of a broker. The table only counts its
  traits (`Trait`), so that nobody searches for what is not there.
- **Rows are used again.** The rows of a deleted topic are FREE, and new partitions take the lowest free rows. So row
  numbers depend on what a node has seen, and take no part in comparing images. A topic that fills gaps may have no
  two rows side by side. So replay visits each of its pages once (`by_page`), and snapshots read it in steps.
"""

from array import array
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, chain, compress
from struct import pack, unpack
from sys import byteorder
from typing import ClassVar, Final, TypeAlias

import attrs
from immutables import Map

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.image.partition import LAST_EPOCH, PartitionRegistration
from quorate.metadata.image.patch import patched
from quorate.metadata.image.patterns import FREE, SUCCESSORS, Numbers, Pattern, Trait, pattern_of, traits_of
from quorate.metadata.image.runs import PARTITION, Flat
from quorate.metadata.memo import Memo, small_entry
from quorate.metadata.records import NO_LEADER
from quorate.metadata.values import value_class

PAGE_ROWS: Final = 128
SHARED_IDS: Final = Memo[bytes, bytes](bytes, small_entry)
"""Makes equal directory ids one object, so that a replica costs only a pointer."""

_directory: Final = Memo(uuid_from_bytes, small_entry).__getitem__
"""A cluster may have more directories than `uuid_from_bytes` keeps."""
_FREED_AT_ONCE: Final = 8 * PAGE_ROWS
_COUNTED_AT_ONCE: Final = 16_384
"""Rows and their replicas. Counting them takes a few milliseconds."""
_RARE: Final = 40
"""A broker is rare if it has less than one in so many replicas."""


def int_array(numbers: Sequence[int]) -> "array[int]":
    """`array` itself parses a format string for each number."""
    return array("i", pack(f"{len(numbers)}i", *numbers))


def shifted(starts: "array[int]", by: int) -> "array[int]":
    """Adds to all numbers at once, as digits of one integer. Numbers and sums must be from 0 to 2**31 - 1."""
    total = int.from_bytes(starts, byteorder) + by * int.from_bytes(array("i", [1]) * len(starts), byteorder)
    return array("i", total.to_bytes(4 * len(starts), byteorder))


@attrs.define(eq=False, repr=False)
class Page:
    """Rows, by their *slots* from 0. Only its maker may change a page, and only until a `Table` has it."""

    topic_ids: list[bytes] = attrs.Factory(list)
    indexes: "array[int]" = attrs.Factory(lambda: array("i"))
    starts: "array[int]" = attrs.Factory(lambda: array("i", [0]))
    """The place of each row's first replica in the next two columns, and their end."""
    brokers: bytearray = attrs.Factory(bytearray)
    """Four bytes each, big-endian."""
    directories: list[bytes] = attrs.Factory(list)
    patterns: list[Pattern] = attrs.Factory(list)
    epochs: "array[int]" = attrs.Factory(lambda: array("i"))
    """The leader epoch and the partition epoch of each row."""

    @staticmethod
    def of(by_topic: Mapping[bytes, Sequence[Flat]]) -> "Page":
        """The rows of these Partition records. Each record must have a directory for each replica."""
        flats = [*chain(*by_topic.values())]
        fields = [*zip(*flats, strict=False)]  # the records may have different versions
        starts = int_array([*accumulate(map(len, fields[4]), initial=0)])
        return Page(
            [*chain(*[[topic_id] * len(own) for topic_id, own in by_topic.items()])],
            int_array(fields[2]),
            starts,
            bytearray(pack(f">{starts[-1]}i", *chain(*fields[4]))),
            [*map(SHARED_IDS.__getitem__, chain(*fields[12]))],
            [*map(pattern_of, flats)],
            int_array([*chain(*zip(fields[10], fields[11], strict=True))]),
        )

    def partition(self, slot: int) -> PartitionRegistration:
        pattern, start = self.patterns[slot], self.starts[slot]
        replicas = pattern.read(self.brokers, 4 * start)
        members = replicas + pattern.others
        isr, removing, adding, eligible, last_known = pattern.pickers
        return PartitionRegistration(
            replicas, tuple(map(_directory, self.directories[start : start + pattern.size])),
            isr(members), removing(members), adding(members), eligible(members), last_known(members),
            members[pattern.leader], pattern.positions.recovery, self.epochs[2 * slot], self.epochs[2 * slot + 1],
        )  # fmt: skip

    def flat(self, slot: int) -> Flat:
        """The row as a Partition record of version 2."""
        pattern, start = self.patterns[slot], self.starts[slot]
        replicas = pattern.read(self.brokers, 4 * start)
        members = replicas + pattern.others
        isr, removing, adding, eligible, last_known = pattern.pickers
        return (
            PARTITION, 2, self.indexes[slot], self.topic_ids[slot], replicas, isr(members), removing(members),
            adding(members), members[pattern.leader], pattern.positions.recovery, self.epochs[2 * slot],
            self.epochs[2 * slot + 1], tuple(self.directories[start : start + pattern.size]), eligible(members),
            last_known(members),
        )  # fmt: skip

    def replicas_on(self, broker_id: int) -> list[tuple[int, Pattern, int]]:
        """(slot, pattern, the broker's position) of each row with a replica on the broker."""
        wanted, find, starts, found = broker_id.to_bytes(4, signed=True), self.brokers.find, self.starts, []
        at = find(wanted)
        while at >= 0:
            if at % 4:  # the end of one id and the beginning of the next
                at = find(wanted, at + 1)
                continue
            slot = bisect_right(starts, at // 4) - 1
            if (pattern := self.patterns[slot]) is not FREE:
                found.append((slot, pattern, at // 4 - starts[slot]))
            at = find(wanted, 4 * starts[slot + 1])
        return found

    def slots_with(self, trait: Trait) -> list[int]:
        """The slots of the partitions that have this trait."""
        wanted = {one for one in set(self.patterns) if (trait, -1) in one.traits and one is not FREE}
        return [slot for slot, one in enumerate(self.patterns) if one in wanted] if wanted else []

    def write(self, slot: int, source: "Page", begin: int, end: int) -> None:
        """Copies these rows of another page to the slots from `slot` on. The page grows if need be."""
        stop, starts = min(slot + end - begin, len(self.patterns)), self.starts
        old_first, old_end, first, last = starts[slot], starts[stop], source.starts[begin], source.starts[end]
        self.topic_ids[slot:stop] = source.topic_ids[begin:end]
        self.indexes[slot:stop] = source.indexes[begin:end]
        self.brokers[4 * old_first : 4 * old_end] = source.brokers[4 * first : 4 * last]
        self.directories[old_first:old_end] = source.directories[first:last]
        self.patterns[slot:stop] = source.patterns[begin:end]
        self.epochs[2 * slot : 2 * stop] = source.epochs[2 * begin : 2 * end]
        if growth := (last - first) - (old_end - old_first):
            starts[stop:] = shifted(starts[stop:], growth)
        starts[slot:stop] = shifted(source.starts[begin:end], old_first - first)


_NO_ROWS: Final = Page()
"""All tables share it for their emptied pages, so no edit may own it."""
Span: TypeAlias = tuple[Page, int, int]
"""A page, and the beginning and the end of consecutive slots."""


def columns(spans: Iterable[Span]) -> tuple[list[Pattern], "array[int]", bytearray, list[bytes]]:
    """The patterns, epochs, brokers and directories of all these rows."""
    patterns, epochs, brokers, directories = list[Pattern](), array("i"), bytearray(), list[bytes]()
    for page, begin, end in spans:
        first, last = page.starts[begin], page.starts[end]
        patterns += page.patterns[begin:end]
        epochs += page.epochs[2 * begin : 2 * end]
        brokers += page.brokers[4 * first : 4 * last]
        directories += page.directories[first:last]
    return patterns, epochs, brokers, directories


@value_class(eq=False, unsafe_hash=False, repr=False)
class Table:
    """An immutable table. `TableEdit` makes the next one."""

    EMPTY: ClassVar["Table"]

    pages: Sequence[Page]
    full: bytes
    """A byte for each page, which is 1 if it has no room for a row."""
    counts: Map[tuple[Trait, int], int]
    """By trait and broker; without zeros. A partition from ZooKeeper may list a broker twice. That broker's counts
    can then be too high, which costs a needless search."""

    def count(self, trait: Trait, broker_id: int = NO_LEADER) -> int:
        """How many partitions have this trait, or how many of the broker's replicas."""
        return self.counts.get((trait, broker_id), 0)

    def count_in_sync(self, broker_id: int) -> int:
        return self.count(Trait.REPLICA, broker_id) - self.count(Trait.OUT_OF_SYNC, broker_id)

    def size(self, row: int) -> int:
        """The number of a partition's replicas; 0 for row -1."""
        return self.pages[row // PAGE_ROWS].patterns[row % PAGE_ROWS].size if row >= 0 else 0

    def partition(self, row: int) -> PartitionRegistration | None:
        """None: the row is free."""
        place, slot = divmod(row, PAGE_ROWS)
        patterns = self.pages[place].patterns if 0 <= place < len(self.pages) else ()
        return (
            self.pages[place].partition(slot) if slot < len(patterns) and patterns[slot] is not FREE else None
        )


Table.EMPTY = Table((), b"", Map())


def in_pages(rows: Sequence[int]) -> Iterator[tuple[int, int, int]]:
    """Cuts row numbers into (page number, first slot, end slot). It skips -1, and cuts there too."""
    at = 0
    while at < len(rows):
        if (row := rows[at]) < 0:
            at += 1
            continue
        place, slot = divmod(row, PAGE_ROWS)
        count = min(PAGE_ROWS - slot, len(rows) - at)
        if type(rows) is not range:
            room, count = count, 1
            while count < room and rows[at + count] == row + count:
                count += 1
        yield place, slot, slot + count
        at += count


def by_page(rows: Sequence[int]) -> Mapping[int, Sequence[int]]:
    """page number -> the slots of these rows. It skips -1."""
    if type(rows) is range:
        return {place: range(begin, end) for place, begin, end in in_pages(rows)}
    slots = defaultdict[int, list[int]](list)
    for row in rows:
        slots[row // PAGE_ROWS].append(row % PAGE_ROWS)
    slots.pop(-1, None)
    return slots


class TableEdit:
    """Makes the next table. It copies a page's columns when it first writes to them."""

    def __init__(self, base: Table) -> None:
        self.pages = [*base.pages]
        self._base = base
        self._full = bytearray(base.full)
        self._own_states: set[int] = set()
        self._own_assignments: set[int] = set()
        self._traits: defaultdict[tuple[Trait, int], int] = defaultdict(int)
        """The changes of the counts."""
        self._uncounted = defaultdict[int, tuple[list[Pattern], bytearray]](lambda: ([], bytearray()))
        """By sign: the patterns and brokers of rows that `_traits` does not have yet."""
        self._removed: Sequence[int] = ()

    def add(self, new: Page) -> Sequence[int]:
        """Writes all these rows to the lowest free ones, and returns their numbers."""
        self.free_removed()
        taken: list[range] = []
        begin, count = 0, len(new.patterns)
        while begin < count:
            if (place := self._full.find(0)) < 0:
                place = len(self.pages)
                self.pages.append(Page())
                self._full.append(0)
            page = self._with_own_assignments(place)
            slot, stop = _room(page.patterns)
            end = min(begin + stop - slot, count)
            page.write(slot, new, begin, end)
            self._full[place] = len(page.patterns) == PAGE_ROWS and FREE not in page.patterns[stop - 1 :]
            taken.append(range(first := place * PAGE_ROWS + slot, first + end - begin))
            begin = end
        self._count(new, range(count), 1)
        rows = range(taken[0].start, taken[-1].stop) if taken else range(0)
        return rows if len(rows) == count else array("i", chain(*taken))

    def replace(self, row: int, new: Page) -> None:
        """Replaces a row by the only one of `new`."""
        place, slot = divmod(row, PAGE_ROWS)
        self._count(self.pages[place], [slot], -1)
        self._with_own_assignments(place).write(slot, new, 0, 1)
        self._count(new, [0], 1)

    def remove(self, rows: Sequence[int]) -> None:
        """Neighbouring topics are freed together, so the last rows stay in `pages` until `free_removed`."""
        last = self._removed
        if type(last) is range and type(rows) is range and last.stop == rows.start:
            self._removed = range(last.start, rows.stop)
        else:
            self.free_removed()
            self._removed = rows
        if len(rows := self._removed) >= _FREED_AT_ONCE:
            cut = len(rows) - (rows[-1] + 1) % PAGE_ROWS  # a page that is freed in two parts is copied
            self._removed = rows[:cut]
            self.free_removed()
            self._removed = rows[cut:]

    def free_removed(self) -> None:
        rows, self._removed = self._removed, ()
        for place, slots in by_page(rows).items():
            self._count(page := self.pages[place], slots, -1)
            if not (is_empty := len(slots) == len(page.patterns)):
                patterns = self._with_own_states(place).patterns
                for slot in slots:
                    patterns[slot] = FREE
                is_empty = patterns == [FREE] * len(patterns)
            if is_empty:
                self.pages[place] = _NO_ROWS
                self._own_states.discard(place)
                self._own_assignments.discard(place)
            self._full[place] = False

    def change(
        self,
        row: int,
        isr: Numbers | None,
        leader: int | None,
        eligible: Numbers | None,
        last_known: Numbers | None,
    ) -> bool:
        """A shortcut for `merge` and `replace`; None is "unchanged". False: it does not apply, and did nothing."""
        place, slot = divmod(row, PAGE_ROWS)
        page = self._with_own_states(place)
        pattern, epochs, at = page.patterns[slot], page.epochs, 2 * slot
        if len(pattern.others) > 1 or epochs[at] == LAST_EPOCH or epochs[at + 1] == LAST_EPOCH:
            return False
        members = pattern.read(page.brokers, 4 * page.starts[slot]) + pattern.others
        position = members.index
        if leader == NO_LEADER and position(NO_LEADER) < pattern.size:  # a replica -1: see `pattern_of`
            return False
        try:
            page.patterns[slot], traits = SUCCESSORS[
                pattern,
                isr and tuple(map(position, isr)),
                None if leader is None else position(leader),
                eligible and tuple(map(position, eligible)),
                last_known and tuple(map(position, last_known)),
            ]
        except ValueError:  # the change names a broker that is no replica, or too many
            return False
        if leader is not None:
            epochs[at] += 1
        epochs[at + 1] += 1
        for trait, member, sign in traits:
            self._traits[trait, members[member]] += sign
        return True

    def clear_elr(self, place: int, slots: Sequence[int]) -> Sequence[int]:
        """As `change` to no eligible and last known replicas, for many rows: one record may clear a million.

        Returns the slots to which it does not apply.
        """
        page = self._with_own_states(place)
        patterns, epochs, rest = page.patterns, page.epochs, []
        usual = [one for one in set(map(patterns.__getitem__, slots)) if len(one.others) == 1]
        cleared = {one: SUCCESSORS[one, None, None, (), ()][0] for one in usual}
        self._count(page, slots, -1)
        for slot in slots:
            if (pattern := cleared.get(patterns[slot])) and (epoch := epochs[2 * slot + 1]) != LAST_EPOCH:
                patterns[slot], epochs[2 * slot + 1] = pattern, epoch + 1
            else:
                rest.append(slot)
        self._count(page, slots, 1)
        return rest

    def finish(self) -> Table:
        """The edit must not be used afterwards."""
        self.free_removed()
        while self.pages and not self.pages[-1].patterns:
            self.pages.pop()
        for sign in [*self._uncounted]:
            self._count_noted(sign)
        before = self._base.counts
        counts = {key: before.get(key, 0) + more or None for key, more in self._traits.items()}
        return Table(self.pages, bytes(self._full[: len(self.pages)]), patched(before, counts))

    def _count(self, page: Page, slots: Sequence[int], sign: int) -> None:
        """Notes rows that come (1) or go (-1). Many are counted together, because each count visits every broker."""
        (patterns, ids), brokers, starts = self._uncounted[sign], page.brokers, page.starts
        if len(slots) == len(page.patterns):
            patterns += page.patterns
            ids += brokers
        elif type(slots) is range:
            patterns += page.patterns[slots.start : slots.stop]
            ids += brokers[4 * starts[slots.start] : 4 * starts[slots.stop]]
        else:
            for slot in slots:
                patterns.append(page.patterns[slot])
                ids += brokers[4 * starts[slot] : 4 * starts[slot + 1]]
        if len(patterns) + len(ids) // 4 >= _COUNTED_AT_ONCE:
            self._count_noted(sign)

    def _count_noted(self, sign: int) -> None:
        patterns, ids = self._uncounted.pop(sign)
        counts, masks = traits_of(patterns)
        for trait, rows in counts.items():
            self._traits[trait, NO_LEADER] += sign * rows
        for trait, brokers in zip((Trait.REPLICA, *masks), count_brokers(ids, masks.values()), strict=True):
            for broker_id, replicas in brokers.items():
                self._traits[trait, broker_id] += sign * replicas

    def _with_own_states(self, place: int) -> Page:
        page = self.pages[place]
        if place not in self._own_states:
            self._own_states.add(place)
            page = self.pages[place] = Page(
                page.topic_ids, page.indexes, page.starts, page.brokers, page.directories,
                page.patterns[:], page.epochs[:],
            )  # fmt: skip
        return page

    def _with_own_assignments(self, place: int) -> Page:
        page = self._with_own_states(place)
        if place not in self._own_assignments:
            self._own_assignments.add(place)
            page.topic_ids, page.indexes, page.starts = page.topic_ids[:], page.indexes[:], page.starts[:]
            page.brokers, page.directories = page.brokers[:], page.directories[:]
        return page


def count_brokers(ids: bytearray, masks: Iterable[bytes]) -> list[Mapping[int, int]]:
    """How often each broker is in this part of the column `brokers`: in all of it, then where each mask has 0xFF."""
    last_bytes, alike = ids[3::4], ids[:4] * (len(ids) // 4)
    alike[3::4] = last_bytes
    if alike != ids:
        brokers = unpack(f">{len(ids) // 4}i", ids)
        return [Counter(brokers), *[Counter(compress(brokers, mask)) for mask in masks]]
    # The ids differ only in their last byte, as in most clusters.
    lowest, found = int.from_bytes(ids[:3], signed=True) << 8, [_count_bytes(bytes(last_bytes))]
    for mask in map(int.from_bytes, masks):
        kept = (int.from_bytes(last_bytes) & mask).to_bytes(len(last_bytes)).translate(None, b"\0")
        found.append(_count_bytes(kept) | {0: mask.bit_count() // 8 - len(kept)})
    return [{lowest + last: count for last, count in counts.items() if count} for counts in found]


def _count_bytes(rest: bytes) -> dict[int, int]:
    """One pass takes out all bytes of a value. That is faster than a `Counter` until the values are rare."""
    counts = {}
    while rest:
        others = rest.translate(None, rest[:1])
        count = counts[rest[0]] = len(rest) - len(others)
        if count * _RARE < len(rest := others):
            return counts | Counter(rest)
    return counts


def _room(patterns: list[Pattern]) -> tuple[int, int]:
    """The beginning and the end of a page's first free slots."""
    begin = end = patterns.index(FREE) if FREE in patterns else len(patterns)
    while end < len(patterns) and patterns[end] is FREE:
        end += 1
    return begin, end if end < len(patterns) else PAGE_ROWS
