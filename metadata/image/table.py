"""Stores all partitions of a metadata image in a compact immutable table, with searches and copy-on-write edits
(pure).

A million partitions as objects would take a gigabyte, and keep the garbage collector busy. So each partition is a
*row* of one table, and a topic is a name with row numbers. The table is split into *pages* of 128 rows, whatever their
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

A row's number is `page_number * PAGE_ROWS + slot`. `Page` and `Table` state their invariants, and
`invariants.check_state` checks them for every image in the simulator.
"""

from array import array
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, chain
from struct import pack
from typing import ClassVar, Final, NamedTuple

import attrs
from immutables import Map

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.image import layout
from quorate.metadata.image.counting import count_traits
from quorate.metadata.image.layout import FULL_VERSION, PARTITION, Brokers, FlatPartition
from quorate.metadata.image.partition import LAST_EPOCH, PartitionRegistration
from quorate.metadata.image.patch import patched
from quorate.metadata.image.patterns import (
    FREE,
    NO_OTHER_BROKERS,
    SUCCESSORS,
    WHOLE_PARTITION,
    Pattern,
    Trait,
    pattern_of,
)
from quorate.metadata.memo import Memo, small_entry
from quorate.metadata.records import NO_LEADER
from quorate.metadata.values import value_class

PAGE_ROWS: Final = 128
NO_ROW: Final = -1
"""Marks a missing partition number in a topic's list of rows."""
BROKER_BYTES: Final = 4
SHARED_IDS: Final = Memo[bytes, bytes](bytes, small_entry)
"""Interns directory ids, so that a replica costs only a pointer."""

_directory: Final = Memo(uuid_from_bytes, small_entry).__getitem__
"""Converts a directory id to a UUID. It has its own cache, because that of `uuid_from_bytes` may be too small."""
_FREED_AT_ONCE: Final = 8 * PAGE_ROWS
_COUNTED_AT_ONCE: Final = 16_384
"""How many rows and replicas are counted together, which takes a few milliseconds."""


@attrs.define(eq=False, repr=False)
class Page:
    """A block of rows, stored by column and indexed by *slot*. It is immutable once it is part of a `Table`.

    Invariants: every column has an entry for each row, or for each replica. A FREE row keeps its old entries in all
    columns but `patterns`, until a new partition overwrites them.
    """

    topic_ids: list[bytes] = attrs.Factory(list)
    indexes: array[int] = attrs.Factory(lambda: array("i"))
    """The number of each row's partition within its topic."""
    starts: array[int] = attrs.Factory(lambda: array("i", [0]))
    """The replicas of a row are those from `starts[slot]` up to `starts[slot + 1]` in the next two columns.

    Invariant: it ascends from 0 to the number of replicas, by the size of the pattern for each row that is not FREE.
    """
    brokers: bytearray = attrs.Factory(bytearray)
    """The broker of each replica, in `BROKER_BYTES` bytes, big-endian."""
    directories: list[bytes] = attrs.Factory(list)
    """The log directory of each replica."""
    patterns: list[Pattern] = attrs.Factory(list)
    epochs: array[int] = attrs.Factory(lambda: array("i"))
    """A row has its leader epoch at `2 * slot`, and its partition epoch after that."""

    @staticmethod
    def of(by_topic: Mapping[bytes, Sequence[FlatPartition]]) -> Page:
        """Makes a page, of any length, from Partition records. Each must have a directory for each replica."""
        flats = [*chain(*by_topic.values())]
        by_field = [*zip(*flats, strict=False)]  # the records may have different versions
        replica_lists = by_field[layout.REPLICAS]
        starts = array("i", [*accumulate(map(len, replica_lists), initial=0)])
        epoch_pairs = zip(by_field[layout.LEADER_EPOCH], by_field[layout.PARTITION_EPOCH], strict=True)
        return Page(
            # The ids come from the keys, so that all rows of a topic share one object.
            topic_ids=[*chain(*[[topic_id] * len(records) for topic_id, records in by_topic.items()])],
            indexes=array("i", by_field[layout.INDEX]),
            starts=starts,
            brokers=bytearray(pack(f">{starts[-1]}i", *chain(*replica_lists))),
            directories=[*map(SHARED_IDS.__getitem__, chain(*by_field[layout.DIRECTORIES]))],
            patterns=[*map(pattern_of, flats)],
            epochs=array("i", [*chain(*epoch_pairs)]),
        )

    def partition(self, slot: int) -> PartitionRegistration:
        """Returns a row as an object."""
        pattern = self.patterns[slot]
        start = self.starts[slot]
        replicas = pattern.read_replicas(self.brokers, BROKER_BYTES * start)
        members = replicas + pattern.others
        pick_isr, pick_removing, pick_adding, pick_eligible, pick_last_known = pattern.pickers
        return PartitionRegistration(
            replicas,
            tuple(map(_directory, self.directories[start : start + pattern.size])),
            pick_isr(members),
            pick_removing(members),
            pick_adding(members),
            pick_eligible(members),
            pick_last_known(members),
            members[pattern.leader],
            pattern.positions.recovery,
            self.epochs[2 * slot],
            self.epochs[2 * slot + 1],
        )

    def flat(self, slot: int) -> FlatPartition:
        """Returns a row as a flat Partition record."""
        pattern = self.patterns[slot]
        start = self.starts[slot]
        replicas = pattern.read_replicas(self.brokers, BROKER_BYTES * start)
        members = replicas + pattern.others
        pick_isr, pick_removing, pick_adding, pick_eligible, pick_last_known = pattern.pickers
        return (
            PARTITION,
            FULL_VERSION,
            self.indexes[slot],
            self.topic_ids[slot],
            replicas,
            pick_isr(members),
            pick_removing(members),
            pick_adding(members),
            members[pattern.leader],
            pattern.positions.recovery,
            self.epochs[2 * slot],
            self.epochs[2 * slot + 1],
            tuple(self.directories[start : start + pattern.size]),
            pick_eligible(members),
            pick_last_known(members),
        )

    def replicas_on(self, broker_id: int) -> list[tuple[int, Pattern, int]]:
        """Returns the slot, the pattern and the broker's position for each row with a replica on the broker."""
        broker_bytes = broker_id.to_bytes(BROKER_BYTES, signed=True)
        find = self.brokers.find
        starts = self.starts
        replicas = []
        byte = find(broker_bytes)
        while byte >= 0:
            if (
                byte % BROKER_BYTES
            ):  # the end of one id and the beginning of the next look like the wanted one
                byte = find(broker_bytes, byte + 1)
                continue
            replica = byte // BROKER_BYTES
            slot = bisect_right(starts, replica) - 1
            pattern = self.patterns[slot]
            if pattern is not FREE:
                replicas.append((slot, pattern, replica - starts[slot]))
            # The search goes on in the next row, so that a row which lists the broker twice is found once.
            byte = find(broker_bytes, BROKER_BYTES * starts[slot + 1])
        return replicas

    def slots_with(self, trait: Trait) -> list[int]:
        """Returns the slots of the partitions that have this trait."""
        matching_patterns = {
            pattern for pattern in set(self.patterns) if (trait, WHOLE_PARTITION) in pattern.traits
        }
        matching_patterns.discard(FREE)
        if not matching_patterns:
            return []
        return [slot for slot, pattern in enumerate(self.patterns) if pattern in matching_patterns]

    def write(self, slot: int, source: Page, begin: int, end: int) -> None:
        """Copies the rows from `begin` up to `end` of another page to the slots from `slot` on.

        They replace the rows that are there, which may have other numbers of replicas. The page grows if need be.
        """
        stop = min(slot + end - begin, len(self.patterns))
        self.topic_ids[slot:stop] = source.topic_ids[begin:end]
        self.indexes[slot:stop] = source.indexes[begin:end]
        self.patterns[slot:stop] = source.patterns[begin:end]
        self.epochs[2 * slot : 2 * stop] = source.epochs[2 * begin : 2 * end]

        old_first = self.starts[slot]
        old_end = self.starts[stop]
        source_first = source.starts[begin]
        source_end = source.starts[end]
        new_brokers = source.brokers[BROKER_BYTES * source_first : BROKER_BYTES * source_end]
        self.brokers[BROKER_BYTES * old_first : BROKER_BYTES * old_end] = new_brokers
        self.directories[old_first:old_end] = source.directories[source_first:source_end]

        # The replicas of the later rows have moved by the growth, and the copied ones by the distance of the copy.
        growth = (source_end - source_first) - (old_end - old_first)
        if growth:
            self.starts[stop:] = _shifted(self.starts[stop:], growth)
        self.starts[slot:stop] = _shifted(source.starts[begin:end], old_first - source_first)


_EMPTY_PAGE: Final = Page()
"""The page that all tables share in place of their emptied pages, so no edit may own it."""


@value_class(eq=False, unsafe_hash=False, repr=False)
class Table:
    """The immutable table of all partitions. `TableEdit` builds the next one."""

    EMPTY: ClassVar[Table]

    pages: Sequence[Page]
    """The pages, of at most `PAGE_ROWS` rows each. A page without partitions has no rows, and is never the last."""
    full: bytes
    """One byte for each page: 1 if the page has `PAGE_ROWS` partitions, and otherwise 0."""
    counts: Map[tuple[Trait, int], int]
    """How many of a broker's replicas have a trait. The traits of partitions are counted under NO_LEADER.

    Invariant: it equals a count of the rows, and has no zeros. A partition from ZooKeeper may list a broker twice. The
    second listing may count as a replica that is out of sync, which costs a needless search.
    """
    assignments: object = attrs.Factory(object)
    """A token that two tables share only if no row was added or replaced between them."""

    def count(self, trait: Trait, broker_id: int = NO_LEADER) -> int:
        """Returns how many partitions have this trait, or how many of the broker's replicas."""
        return self.counts.get((trait, broker_id), 0)

    def count_in_sync(self, broker_id: int) -> int:
        """Returns how many ISRs have a replica on the broker."""
        return self.count(Trait.REPLICA, broker_id) - self.count(Trait.OUT_OF_SYNC, broker_id)

    def size(self, row: int) -> int:
        """Returns the number of a partition's replicas, or 0 for NO_ROW."""
        if row == NO_ROW:
            return 0
        return self.pages[row // PAGE_ROWS].patterns[row % PAGE_ROWS].size

    def partition(self, row: int) -> PartitionRegistration | None:
        """Returns the partition in a row, or None if the row is free or does not exist."""
        page_number, slot = divmod(row, PAGE_ROWS)
        if not 0 <= page_number < len(self.pages):
            return None
        page = self.pages[page_number]
        if slot >= len(page.patterns) or page.patterns[slot] is FREE:
            return None
        return page.partition(slot)


Table.EMPTY = Table((), b"", Map())


class TableEdit:
    """Builds the next table with copy-on-write pages, so that the base table is never modified.

    Two kinds of work are put off, because they are cheaper for many rows at once: freeing rows, and counting traits.
    So the invariants of a `Table` hold again only after `finish`.
    """

    def __init__(self, base: Table) -> None:
        self.pages = [*base.pages]
        self._base = base
        self._assignments = base.assignments
        self._full = bytearray(base.full)
        self._own_states: set[int] = set()
        """The numbers of the pages whose `patterns` and `epochs` are copies, which this edit may change."""
        self._own_assignments: set[int] = set()
        """The numbers of the pages whose other columns are copies too. Invariant: all are in `_own_states`."""
        self._count_changes: defaultdict[tuple[Trait, int], int] = defaultdict(int)
        """What `finish` adds to the counts of the base."""
        self._uncounted = defaultdict[int, tuple[list[Pattern], bytearray]](lambda: ([], bytearray()))
        """The patterns and brokers of added (key 1) and removed (key -1) rows that `_count_changes` lacks."""
        self._removed: Sequence[int] = ()
        """The rows that were removed, but are not FREE yet."""

    def add(self, new: Page) -> Sequence[int]:
        """Writes all these rows to the lowest free ones, and returns their numbers."""
        self.free_removed()
        count = len(new.patterns)
        used_ranges: list[range] = []
        begin = 0
        while begin < count:
            page_number = self._first_page_with_room()
            page = self._with_own_assignments(page_number)
            gap = _first_gap(page.patterns)
            end = min(begin + len(gap), count)
            page.write(gap.start, new, begin, end)
            # No slot before the gap is free. If the gap was not filled completely, its last slot still is.
            has_free_slot = FREE in page.patterns[gap.stop - 1 :]
            self._full[page_number] = len(page.patterns) == PAGE_ROWS and not has_free_slot
            first_row = page_number * PAGE_ROWS + gap.start
            used_ranges.append(range(first_row, first_row + end - begin))
            begin = end
        self._queue_for_counting(new, range(count), 1)
        return _joined(used_ranges, count)

    def replace(self, row: int, new: Page) -> None:
        """Replaces a row with the single row of the page `new`."""
        page_number, slot = divmod(row, PAGE_ROWS)
        self._queue_for_counting(self.pages[page_number], [slot], -1)
        self._with_own_assignments(page_number).write(slot, new, 0, 1)
        self._queue_for_counting(new, [0], 1)

    def remove(self, rows: Sequence[int]) -> None:
        """Removes rows. Neighbouring topics are freed together, so the last rows stay until `free_removed`."""
        earlier = self._removed
        if type(earlier) is range and type(rows) is range and earlier.stop == rows.start:
            rows = range(earlier.start, rows.stop)
        else:
            self.free_removed()
        if len(rows) >= _FREED_AT_ONCE:
            # The rows of the last page wait for their neighbours, because a page that is freed in two parts is copied.
            cut = len(rows) - (rows[-1] + 1) % PAGE_ROWS
            self._free(rows[:cut])
            rows = rows[cut:]
        self._removed = rows

    def free_removed(self) -> None:
        """Marks all removed rows as FREE. Call this before searching `pages`."""
        self._free(self._removed)
        self._removed = ()

    def change(
        self,
        row: int,
        isr: Brokers | None,
        leader: int | None,
        eligible: Brokers | None,
        last_known: Brokers | None,
    ) -> bool:
        """Tries to change a row by going from its pattern to the next. An argument of None means unchanged.

        This is a shortcut for `partition.merge` and `replace`. In unusual cases it does nothing, and returns False.
        """
        page, slot = self._with_own_states(row // PAGE_ROWS), row % PAGE_ROWS
        pattern = page.patterns[slot]
        epochs = page.epochs
        leader_epoch_at = 2 * slot
        partition_epoch_at = leader_epoch_at + 1
        if pattern.others != NO_OTHER_BROKERS:
            return False  # the change may drop a broker from `others`, which would move the positions
        if epochs[leader_epoch_at] == LAST_EPOCH or epochs[partition_epoch_at] == LAST_EPOCH:
            return False
        members = pattern.read_replicas(page.brokers, BROKER_BYTES * page.starts[slot]) + NO_OTHER_BROKERS
        if leader == NO_LEADER and members.index(NO_LEADER) < pattern.size:
            return False  # a replica -1 would pass for the leader
        try:
            successor, trait_changes = SUCCESSORS[
                pattern,
                tuple([members.index(broker) for broker in isr]) if isr else isr,
                None if leader is None else members.index(leader),
                tuple(map(members.index, eligible)) if eligible else eligible,
                tuple(map(members.index, last_known)) if last_known else last_known,
            ]
        except ValueError:
            return False  # the change names a broker that is no replica, or too many brokers
        page.patterns[slot] = successor
        if leader is not None:
            epochs[leader_epoch_at] += 1
        epochs[partition_epoch_at] += 1
        for trait, position, sign in trait_changes:
            self._count_changes[trait, members[position]] += sign
        return True

    def clear_elr(self, page_number: int, slots: Sequence[int]) -> Sequence[int]:
        """Empties the eligible and last known replicas of many rows, since one record may clear a million.

        Like `change`, it leaves unusual rows alone. It returns their slots.
        """
        page = self._with_own_states(page_number)
        patterns = page.patterns
        epochs = page.epochs
        cleared: dict[Pattern, Pattern] = {}
        for pattern in set(map(patterns.__getitem__, slots)):
            if pattern.others == NO_OTHER_BROKERS:
                cleared[pattern], _ = SUCCESSORS[pattern, None, None, (), ()]
        self._queue_for_counting(page, slots, -1)
        unusual = []
        for slot in slots:
            successor = cleared.get(patterns[slot])
            partition_epoch_at = 2 * slot + 1
            if successor is None or epochs[partition_epoch_at] == LAST_EPOCH:
                unusual.append(slot)
            else:
                patterns[slot] = successor
                epochs[partition_epoch_at] += 1
        self._queue_for_counting(page, slots, 1)
        return unusual

    def finish(self) -> Table:
        """Returns the new table. The edit must not be used afterwards, because the table has its pages."""
        self.free_removed()
        while self.pages and not self.pages[-1].patterns:
            self.pages.pop()
        for sign in [*self._uncounted]:
            self._flush_counts(sign)
        new_counts: dict[tuple[Trait, int], int | None] = {}
        for key, difference in self._count_changes.items():
            count = self._base.counts.get(key, 0) + difference
            new_counts[key] = count if count else None  # None removes the key
        counts = patched(self._base.counts, new_counts)
        return Table(self.pages, bytes(self._full[: len(self.pages)]), counts, self._assignments)

    def _first_page_with_room(self) -> int:
        """Returns the number of the first page with a free slot. If all pages are full, it appends one."""
        page_number = self._full.find(0)
        if page_number >= 0:
            return page_number
        self.pages.append(Page())
        self._full.append(0)
        return len(self.pages) - 1

    def _free(self, rows: Sequence[int]) -> None:
        for page_number, slots in by_page(rows).items():
            page = self.pages[page_number]
            self._queue_for_counting(page, slots, -1)
            self._full[page_number] = False
            is_empty = len(slots) == len(page.patterns)  # then the page need not be copied
            if not is_empty:
                patterns = self._with_own_states(page_number).patterns
                for slot in slots:
                    patterns[slot] = FREE
                is_empty = patterns == [FREE] * len(patterns)
            if is_empty:
                self.pages[page_number] = _EMPTY_PAGE
                self._own_states.discard(page_number)
                self._own_assignments.discard(page_number)

    def _queue_for_counting(self, page: Page, slots: Sequence[int], sign: int) -> None:
        """Queues added (1) or removed (-1) rows for counting. Counts are batched, because each visits every broker."""
        patterns, brokers = self._uncounted[sign]
        starts = page.starts
        if len(slots) == len(page.patterns):
            patterns += page.patterns
            brokers += page.brokers
        elif type(slots) is range:
            patterns += page.patterns[slots.start : slots.stop]
            brokers += page.brokers[BROKER_BYTES * starts[slots.start] : BROKER_BYTES * starts[slots.stop]]
        else:
            for slot in slots:
                patterns.append(page.patterns[slot])
                brokers += page.brokers[BROKER_BYTES * starts[slot] : BROKER_BYTES * starts[slot + 1]]
        if len(patterns) + len(brokers) // BROKER_BYTES >= _COUNTED_AT_ONCE:
            self._flush_counts(sign)

    def _flush_counts(self, sign: int) -> None:
        patterns, brokers = self._uncounted.pop(sign)
        for trait, broker_id, count in count_traits(patterns, brokers):
            self._count_changes[trait, broker_id] += sign * count

    def _with_own_states(self, page_number: int) -> Page:
        """Returns the page with columns `patterns` and `epochs` that this edit may change."""
        page = self.pages[page_number]
        if page_number not in self._own_states:
            self._own_states.add(page_number)
            page = Page(
                page.topic_ids,
                page.indexes,
                page.starts,
                page.brokers,
                page.directories,
                page.patterns[:],
                page.epochs[:],
            )
            self.pages[page_number] = page
        return page

    def _with_own_assignments(self, page_number: int) -> Page:
        """Returns the page with columns that this edit may all change."""
        page = self._with_own_states(page_number)
        if page_number not in self._own_assignments:
            self._own_assignments.add(page_number)
            self._assignments = object()
            page.topic_ids = page.topic_ids[:]
            page.indexes = page.indexes[:]
            page.starts = page.starts[:]
            page.brokers = page.brokers[:]
            page.directories = page.directories[:]
        return page


def _first_gap(patterns: list[Pattern]) -> range:
    """Returns a page's first consecutive free slots. The slots beyond its last row are free too."""
    begin = patterns.index(FREE) if FREE in patterns else len(patterns)
    end = begin
    while end < len(patterns) and patterns[end] is FREE:
        end += 1
    return range(begin, end if end < len(patterns) else PAGE_ROWS)


def _joined(ranges: list[range], count: int) -> Sequence[int]:
    """Returns the `count` rows of ascending ranges: as one range if they have no gaps, because that is smaller."""
    if not ranges:
        return range(0)
    whole = range(ranges[0].start, ranges[-1].stop)
    return whole if len(whole) == count else array("i", chain(*ranges))


# --- many rows at once --------------------------------------------------------------------------------------

type Span = tuple[Page, int, int]
"""A page, and the beginning and the end of consecutive slots."""


class Columns(NamedTuple):
    """The columns of some rows that hold the state of their partitions, as in a `Page`."""

    patterns: list[Pattern]
    epochs: array[int]
    brokers: bytearray
    directories: list[bytes]


def columns(spans: Iterable[Span]) -> Columns:
    """Joins the columns of all these rows."""
    patterns: list[Pattern] = []
    epochs = array("i")
    brokers = bytearray()
    directories: list[bytes] = []
    for page, begin, end in spans:
        first_replica = page.starts[begin]
        end_replica = page.starts[end]
        patterns += page.patterns[begin:end]
        epochs += page.epochs[2 * begin : 2 * end]
        brokers += page.brokers[BROKER_BYTES * first_replica : BROKER_BYTES * end_replica]
        directories += page.directories[first_replica:end_replica]
    return Columns(patterns, epochs, brokers, directories)


def in_pages(rows: Sequence[int]) -> Iterator[tuple[int, int, int]]:
    """Splits rows into consecutive ranges within a page, and yields the page number, first slot and end slot.

    A NO_ROW entry is skipped, and ends the current range.
    """
    position = 0
    while position < len(rows):
        row = rows[position]
        if row == NO_ROW:
            position += 1
            continue
        page_number, slot = divmod(row, PAGE_ROWS)
        max_count = min(PAGE_ROWS - slot, len(rows) - position)
        count = max_count if type(rows) is range else 1
        while count < max_count and rows[position + count] == row + count:
            count += 1
        yield page_number, slot, slot + count
        position += count


def by_page(rows: Sequence[int]) -> Mapping[int, Sequence[int]]:
    """Returns the slots of these rows by page number. It skips NO_ROW."""
    if type(rows) is range:
        return {page_number: range(begin, end) for page_number, begin, end in in_pages(rows)}
    slots = defaultdict[int, list[int]](list)
    for row in rows:
        if row != NO_ROW:
            slots[row // PAGE_ROWS].append(row % PAGE_ROWS)
    return slots


def _shifted(starts: array[int], by: int) -> array[int]:
    return array("i", [start + by for start in starts])
