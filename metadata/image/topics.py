"""The image and the delta of topics. Their partitions are rows of one `table`."""

import uuid
from array import array
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, compress, groupby, zip_longest
from operator import attrgetter, eq, itemgetter, ne
from typing import ClassVar, Final

import attrs
from immutables import Map

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.image.partition import PartitionRegistration, check_recovery_state, merge
from quorate.metadata.image.patterns import MAX_LIST, Pattern, Trait
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import CHANGE, ONLY_ISRS, RUN_RECORDS, Flat, Run, as_record, flat_partition
from quorate.metadata.image.sorted_keys import SortedKeys
from quorate.metadata.image.table import PAGE_ROWS, Page, Span, Table, TableEdit, by_page, columns, in_pages
from quorate.metadata.image.unclean import UncleanElection, uncleanly_elected
from quorate.metadata.records import (
    UNCHANGED,
    ClearElrRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from quorate.metadata.values import value_class

MAX_PARTITIONS_PER_TOPIC: Final = 1_000_000
"""Replay rejects a partition number at or above this, because a topic's rows are listed by number."""
NO_ROW: Final = -1

_HIGHEST_KEY: Final = b"\xff" * 16
_changed_fields: Final = attrgetter(
    *[one.name for one in PartitionChangeRecord.fields() if one.may_be_unchanged]
)


@attrs.define(eq=False)
class Topic:
    """What the image stores of a topic. Only its maker may change it, and only until an image has it."""

    name: str
    key: bytes
    """The topic's id. A UUID would be hashed and compared by Python code."""
    rows: Sequence[int] = range(0)
    """The row of each partition, or NO_ROW where a number is missing. Most topics need only a range."""
    count: int = 0

    def add(self, first: int, rows: Sequence[int]) -> None:
        """Gives these rows to new partitions, from number `first` on."""
        self.count += len(rows)
        own = self.rows
        if not own and not first:
            self.rows = rows
        elif type(own) is range and type(rows) is range and (first, rows.start) == (len(own), own.stop):
            self.rows = range(own.start, rows.stop)
        else:
            listed = self.rows = own if isinstance(own, array) else array("i", own)
            listed += array("i", [NO_ROW]) * (first - len(listed))
            listed[first : first + len(rows)] = array("i", rows)


class TopicImage:
    """One topic of one image. It is a view, which is made for each lookup and keeps the whole table alive."""

    __slots__ = ("_table", "key", "name", "partition_count", "rows")

    def __init__(self, topic: Topic, table: Table) -> None:
        self.name: Final = topic.name
        self.key: Final = topic.key
        self.rows: Final = topic.rows
        self.partition_count: Final = topic.count
        self._table = table

    @property
    def id(self) -> uuid.UUID:
        return uuid_from_bytes(self.key)

    @property
    def replication_factor(self) -> int:
        """The number of replicas of partition 0; 0 without it."""
        return self._table.size(self.row(0))

    def row(self, index: int) -> int:
        """The row of the partition of that number, or NO_ROW."""
        return self.rows[index] if 0 <= index < len(self.rows) else NO_ROW

    def partition(self, index: int) -> PartitionRegistration | None:
        """The partition of that number, or None."""
        return self._table.partition(self.row(index))

    def spans(self) -> Iterator[Span]:
        """All rows, by partition number. The partitions of a span have consecutive numbers."""
        for place, begin, end in in_pages(self.rows):
            yield self._table.pages[place], begin, end

    def partitions(self) -> Iterator[tuple[int, PartitionRegistration]]:
        """(number, partition) of all, by number."""
        pages = self._table.pages
        for index, row in enumerate(self.rows):
            if row >= 0:
                yield index, pages[row // PAGE_ROWS].partition(row % PAGE_ROWS)

    def patterns(self) -> Iterator[Pattern]:
        """The pattern of each partition."""
        pages = self._table.pages
        return (pages[row // PAGE_ROWS].patterns[row % PAGE_ROWS] for row in self.rows if row >= 0)

    def flats(self) -> Iterator[Flat]:
        """The Partition records of all, by number."""
        return chain.from_iterable(map(page.flat, range(begin, end)) for page, begin, end in self.spans())

    def indexes(self) -> Iterator[int]:
        """The numbers of all partitions, ascending."""
        return (index for index, row in enumerate(self.rows) if row >= 0)

    def indexes_with(self, trait: Trait) -> Iterator[int]:
        """The numbers of the partitions that have this trait, ascending."""
        if self._table.count(trait):
            yield from compress(self.indexes(), ((trait, -1) in one.traits for one in self.patterns()))

    def differences(self, other: "TopicImage") -> Iterator[int]:
        """The numbers of the partitions that differ, or that only one of the topics has; ascending."""
        mine, theirs = self._table.pages, other._table.pages
        pairs: Iterator[tuple[int, tuple[int, int]]] = enumerate(
            zip_longest(self.rows, other.rows, fillvalue=NO_ROW)
        )
        if self.rows == other.rows:  # a later image of the same node shares most pages
            pairs = (
                (mine[place].indexes[slot], (place * PAGE_ROWS + slot, place * PAGE_ROWS + slot))
                for place, begin, end in in_pages(self.rows)
                if mine[place] is not theirs[place]
                for slot in range(begin, end)
            )
        for index, (row, other_row) in pairs:
            if NO_ROW in (row, other_row):
                if row != other_row:
                    yield index
            elif _state(mine, row) != _state(theirs, other_row):
                yield index

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, TopicImage):
            return NotImplemented
        if (self.key, self.name, self.partition_count) != (other.key, other.name, other.partition_count):
            return False
        mine, theirs = [*self.spans()], [*other.spans()]
        if self.rows == other.rows:  # a later image of the same node shares most pages
            differ = [*map(ne, mine, theirs)]
            mine, theirs = [*compress(mine, differ)], [*compress(theirs, differ)]
        if len(self.rows) == len(other.rows) == self.partition_count and (
            mine == theirs or columns(mine) == columns(theirs)
        ):
            return True
        return next(self.differences(other), None) is None  # equal patterns need not be one object

    def __hash__(self) -> int:
        return hash(self.key)

    def __repr__(self) -> str:
        return f"TopicImage(name={self.name!r}, id={self.id!r}, partition_count={self.partition_count})"


def _state(pages: Sequence[Page], row: int) -> Flat:
    return pages[row // PAGE_ROWS].flat(row % PAGE_ROWS)[4:]


@value_class(eq=False, unsafe_hash=False)
class TopicsImage:
    """Every topic, by id and by name."""

    EMPTY: ClassVar["TopicsImage"]

    by_key: Map[bytes, Topic] = attrs.field(repr=False)
    _names: SortedKeys[tuple[str, bytes]] = attrs.field(repr=False)
    """The name and the key of each topic."""
    table: Table = attrs.field(repr=False)
    partition_count: int

    @property
    def topic_count(self) -> int:
        return len(self.by_key)

    def by_id(self, topic_id: uuid.UUID) -> TopicImage | None:
        topic = self.by_key.get(topic_id.bytes)
        return None if topic is None else TopicImage(topic, self.table)

    def by_name(self, name: str) -> TopicImage | None:
        key = self.key_of(name)
        return None if key is None else TopicImage(self.by_key[key], self.table)

    def key_of(self, name: str) -> bytes | None:
        found = self._names.floor((name, _HIGHEST_KEY))
        return found[1] if found and found[0] == name else None

    def names(self) -> list[str]:
        """All names, sorted."""
        return [name for name, _ in self._names]

    def names_from(self, first: str) -> Iterator[str]:
        """The sorted names, without those below `first`."""
        return (name for name, _ in self._names.starting_at((first, b"")))

    def __iter__(self) -> Iterator[TopicImage]:
        """All topics, by name."""
        return (TopicImage(self.by_key[key], self.table) for _, key in self._names)

    def brokers_with_replicas(self) -> list[int]:
        """The ids of all brokers that hold a replica, ascending; registered or not."""
        return sorted(broker_id for trait, broker_id in self.table.counts if trait is Trait.REPLICA)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, TopicsImage):
            return NotImplemented
        return self is other or (self.topic_count == other.topic_count and all(map(eq, self, other)))

    def __hash__(self) -> int:
        return self.partition_count


TopicsImage.EMPTY = TopicsImage(Map(), SortedKeys(), Table.EMPTY, 0)


class TopicsDelta:
    """Changes to topics, replayed in order. The base image is not modified."""

    def __init__(self, base: TopicsImage) -> None:
        self.created: dict[uuid.UUID, str] = {}
        """id -> name of the new topics, in the order of their creation."""
        self._deleted: list[tuple[str, bytes]] = []
        """The names and keys of the base image's topics that are gone."""
        self.unclean: list[UncleanElection] = []
        self._base = self._applied = base
        self._topics, self._count = base.by_key.mutate(), base.partition_count
        self._keys: dict[str, bytes] = {}
        """name -> key of the new topics."""
        self._edit: TableEdit | None = None
        """Of the records since the last `apply`."""
        self._own: set[bytes] = set()
        """The topics that these records have made or copied."""
        self._new: dict[bytes, list[Flat]] = {}
        """By topic: its next partitions. They enter the table together, because a topic may have few."""
        self._new_count = 0
        self._written = array("i")

    def deleted(self) -> Mapping[uuid.UUID, TopicImage]:
        """Each deleted topic as the base image has it."""
        base = self._base
        return {uuid_from_bytes(key): TopicImage(base.by_key[key], base.table) for _, key in self._deleted}

    def changed(self) -> Mapping[uuid.UUID, Mapping[int, PartitionRegistration]]:
        """topic -> number -> new state of each partition that was written; new topics included."""
        table = self.apply().table
        found: dict[bytes, dict[int, PartitionRegistration]] = {one.bytes: {} for one in self.created}
        for row in dict.fromkeys(self._written):
            if (partition := table.partition(row)) is not None:
                page, slot = table.pages[row // PAGE_ROWS], row % PAGE_ROWS
                found.setdefault(page.topic_ids[slot], {})[page.indexes[slot]] = partition
        return {uuid_from_bytes(key): dict(sorted(written.items())) for key, written in found.items()}

    def apply(self) -> TopicsImage:
        """The image after the records so far."""
        if self._edit is not None or self._own or self._new:
            table, names = self._table().finish(), self._base._names
            if self.created or self._deleted:
                names = names.changed(self._deleted, self._keys.items())
            self._applied = TopicsImage(self._topics.finish(), names, table, self._count)
            self._topics = self._applied.by_key.mutate()
            self._edit, self._own = None, set()
        return self._applied

    def replay_topic(self, record: TopicRecord) -> None:
        if self._by_name(record.name):
            raise ReplayError(f"{record} creates a second topic named {record.name!r}")
        if (key := record.topic_id.bytes) in self._topics:
            raise ReplayError(f"{record} creates a second topic with that id")
        self._topics[key], self._keys[record.name] = Topic(record.name, key), key
        self._own.add(key)
        self.created[record.topic_id] = record.name

    def replay_remove(self, record: RemoveTopicRecord) -> str:
        """Removes a topic and returns its name."""
        table = self._table()
        if (topic := self._topics.get(record.topic_id.bytes)) is None:
            raise ReplayError(f"{record} removes a topic that does not exist")
        table.remove(topic.rows)
        del self._topics[topic.key]
        self._count -= topic.count
        if self._keys.pop(topic.name, None):
            del self.created[record.topic_id]
        else:
            self._deleted.append((topic.name, topic.key))
        return topic.name

    def replay_partition(self, record: PartitionRecord) -> None:
        topic, index = self._topics.get(record.topic_id.bytes), record.partition_id
        if topic is None:
            raise ReplayError(f"{record} belongs to a topic that does not exist")
        if not 0 <= index < MAX_PARTITIONS_PER_TOPIC:
            raise ReplayError(f"{record} has a partition number outside 0 to {MAX_PARTITIONS_PER_TOPIC - 1}")
        if record.directories and len(record.directories) != len(record.replicas):
            raise ReplayError(f"{record} does not name one directory per replica")
        check_recovery_state(record.leader_recovery_state, record)
        flat = _checked(flat_partition(topic.key, index, record))
        if self._append(topic, [flat]):
            return
        table = self._table()
        if (row := self._row(topic.key, index)) == NO_ROW:
            self._add(table, {topic.key: [flat]})
        else:
            table.replace(row, Page.of({topic.key: [flat]}))
            self._written.append(row)

    def replay_change(self, record: PartitionChangeRecord) -> None:
        table, index = self._table(), record.partition_id
        if (row := self._row(key := record.topic_id.bytes, index)) == NO_ROW:
            raise ReplayError(f"{record} changes a partition that does not exist")
        self._written.append(row)
        isr, leader, *others, eligible, last_known = (
            None if one is UNCHANGED else one for one in _changed_fields(record)
        )
        if tuple(others) == ONLY_ISRS and table.change(row, isr, leader, eligible, last_known):
            return
        topic, before = self._topics[key], table.pages[row // PAGE_ROWS].partition(row % PAGE_ROWS)
        table.replace(
            row, Page.of({topic.key: [_checked(flat_partition(key, index, merge(before, record)))]})
        )
        if (elected := uncleanly_elected(before, record)) is not None:
            self.unclean.append(UncleanElection(topic.name, index, elected))

    def replay_run(self, run: Run) -> None:
        """As `replay_partition` or `replay_change` for each record. They get all that is unusual or wrong."""
        if run.flats[0][0] == CHANGE:
            self._replay_changes(run.flats)
            return
        for key, group in groupby(run.flats, itemgetter(3)):
            topic, flats = self._topics.get(key), [*group]
            if topic is None or not self._append(topic, flats):
                for flat in flats:
                    self.replay_partition(as_record(flat))

    def replay_clear_elr(self, record: ClearElrRecord) -> None:
        (table := self._table()).free_removed()
        topic = self._by_name(record.topic_name) if record.topic_name else None
        if record.topic_name and topic is None:
            raise ReplayError(f"{record} names a topic that does not exist")
        for place in by_page(topic.rows) if topic else range(len(table.pages)):
            slots = (page := table.pages[place]).slots_with(Trait.HAS_ELR)
            if topic:
                slots = [slot for slot in slots if page.topic_ids[slot] == topic.key]
            self._written.extend([place * PAGE_ROWS + slot for slot in slots])
            for slot in table.clear_elr(place, slots) if slots else ():
                flat = (CHANGE, 2, page.indexes[slot], page.topic_ids[slot], None, None, *ONLY_ISRS, (), ())
                self.replay_change(as_record(flat))

    def _replay_changes(self, flats: Sequence[Flat]) -> None:
        change, row_of, note = self._table().change, self._row, self._written.append
        for flat in flats:
            row = row_of(flat[3], flat[2])
            eligible, last_known = flat[11:] or (None, None)
            if row >= 0 and flat[6:11] == ONLY_ISRS and change(row, flat[4], flat[5], eligible, last_known):
                note(row)
            else:
                self.replay_change(as_record(flat))

    def _append(self, topic: Topic, flats: list[Flat]) -> bool:
        """Takes the records if they continue the topic's numbers, and name a directory for each replica."""
        first = len(topic.rows) + len(self._new.get(topic.key, ()))
        numbers, end = [one[2] for one in flats if len(one[4]) == len(one[12])], first + len(flats)
        if end > MAX_PARTITIONS_PER_TOPIC or numbers != [*range(first, end)]:
            return False
        self._new.setdefault(topic.key, []).extend(flats)
        self._new_count += len(flats)
        if self._new_count >= RUN_RECORDS:
            self._table()
        return True

    def _add(self, table: TableEdit, new: Mapping[bytes, Sequence[Flat]]) -> None:
        """Adds partitions; those of a topic have consecutive numbers."""
        rows, at = table.add(Page.of(new)), 0
        for key, flats in new.items():
            topic = self._topics[key]
            if key not in self._own:
                topic = self._topics[key] = attrs.evolve(topic, rows=topic.rows[:])
                self._own.add(key)
            topic.add(flats[0][2], rows[at : at + len(flats)])
            at += len(flats)
        self._written.extend(rows)
        self._count += len(rows)

    def _by_name(self, name: str) -> Topic | None:
        topic = self._topics.get(self._keys.get(name) or self._base.key_of(name) or b"")
        return topic if topic and topic.name == name else None  # the id of a deleted topic may be used again

    def _row(self, key: bytes, index: int) -> int:
        try:
            return self._topics[key].rows[index] if index >= 0 else NO_ROW
        except LookupError:
            return NO_ROW

    def _table(self) -> TableEdit:
        """The table with all records so far. Only after this call do the topics have all their rows."""
        if self._edit is None:
            self._edit = TableEdit(self._applied.table)
        if self._new:
            self._add(self._edit, self._new)
            self._new, self._new_count = {}, 0
        return self._edit


def _checked(flat: Flat) -> Flat:
    if max(map(len, flat[4:8] + flat[13:])) > MAX_LIST:
        raise ReplayError(
            f"partition {flat[2]} of {uuid_from_bytes(flat[3])} lists more than {MAX_LIST} brokers"
        )
    return flat
