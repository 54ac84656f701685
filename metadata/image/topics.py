"""The image and the delta of topics and their partitions.

Each topic stores its partitions in packed chunks (`rows`). `partitions_with_replica` uses an index (`replica_index`),
so it skips topics without a replica on the broker.
"""

import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import repeat
from operator import attrgetter
from typing import Any, ClassVar, Final, TypeAlias, TypeVar, cast

import attrs
from immutables import Map

from quorate.metadata.ids import MIGRATING_DIRECTORY, ZERO_UUID
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.replica_index import ChunkSet, ReplicaIndex, ReplicaIndexEdit
from quorate.metadata.image.rows import (
    CHUNK_SLOTS,
    HAS_ELR,
    IN_SYNC,
    LAST_EPOCH,
    OUT_OF_SYNC,
    IsrChange,
    PartitionRegistration,
    chunk_content,
    chunk_number,
    directories_for,
    has_key,
    index_keys,
    index_keys_of,
    index_keys_of_new,
    join_chunk,
    pack_row,
    row_at,
    row_is_reassigning,
    row_replicas,
    rows_at,
    rows_of,
    rows_with,
    rows_with_key,
    unpack_row,
    with_isr,
    with_isrs,
    with_rows,
)
from quorate.metadata.image.sorted_keys import SortedKeys
from quorate.metadata.image.steps import Steps, at_once
from quorate.metadata.image.unclean import UncleanElection, uncleanly_elected
from quorate.metadata.records import (
    RECOVERED,
    RECOVERING,
    UNCHANGED,
    ClearElrRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from quorate.metadata.values import value_class

_T = TypeVar("_T")

MAX_PARTITIONS_PER_TOPIC: Final = 1_000_000
"""Replay rejects a partition number at or above this, because a topic's rows are indexed by number."""

_other_fields: Final = attrgetter(
    *[
        field.name
        for field in PartitionChangeRecord.fields()
        if field.may_be_unchanged and field.name not in ("isr", "leader")
    ]
)
_ALL_UNCHANGED: Final = _other_fields(PartitionChangeRecord(partition_id=0, topic_id=ZERO_UUID))


Rows: TypeAlias = tuple["TopicImage", list[tuple[int, bytes]]]
"""Some partitions of one topic: the number and the row of each."""


def as_isr_change(record: PartitionChangeRecord) -> IsrChange | None:
    """None if the record changes more than the ISR and the leader."""
    if _other_fields(record) != _ALL_UNCHANGED:
        return None
    return IsrChange(_new(record.isr, None), _new(record.leader, None))


@value_class
class PartitionRows:
    """A run: consecutive records of one topic, each with its own offset, without an object for each.

    A row stands for a Partition record. Runs come from `row_codec`, which checks them, and from handlers.
    """

    topic_id: uuid.UUID
    rows: Mapping[int, bytes | IsrChange] = attrs.field(repr=False)
    version: int = PartitionRecord.versions[1]
    """Of the records."""

    def records(self) -> Iterator[PartitionRecord | PartitionChangeRecord]:
        return map(self.record, self.rows)

    def record(self, index: int) -> PartitionRecord | PartitionChangeRecord:
        """The record of that partition."""
        row = self.rows[index]
        if isinstance(row, bytes):
            return partition_record(self.topic_id, index, unpack_row(row), self.version)
        return PartitionChangeRecord(
            version=self.version,
            partition_id=index,
            topic_id=self.topic_id,
            isr=UNCHANGED if row.isr is None else row.isr,
            leader=UNCHANGED if row.leader is None else row.leader,
        )


def partition_record(
    topic_id: uuid.UUID, index: int, partition: PartitionRegistration, version: int
) -> PartitionRecord:
    """A partition as its record."""
    # Version 0 has no directories, which means MIGRATING_DIRECTORY for every replica.
    has_directories = version > 0 or any(d.int for d in partition.directories)
    return PartitionRecord(
        version=version,
        partition_id=index,
        topic_id=topic_id,
        replicas=partition.replicas,
        isr=partition.isr,
        removing_replicas=partition.removing_replicas,
        adding_replicas=partition.adding_replicas,
        leader=partition.leader,
        leader_recovery_state=partition.leader_recovery_state,
        leader_epoch=partition.leader_epoch,
        partition_epoch=partition.partition_epoch,
        directories=partition.directories if has_directories else (),
        eligible_leader_replicas=partition.eligible_leader_replicas,
        last_known_elr=partition.last_known_elr,
    )


@value_class(eq=False, unsafe_hash=False)
class TopicImage:
    """One topic."""

    name: str
    id: uuid.UUID
    partition_count: int
    _chunks: tuple[bytes, ...] = attrs.field(repr=False)

    def partition(self, index: int) -> PartitionRegistration | None:
        """The partition of that number, or None."""
        row = self.row(index)
        return unpack_row(row) if row else None

    def row(self, index: int) -> bytes:
        """The packed partition of that number; empty if there is none."""
        place, slot = divmod(index, CHUNK_SLOTS)
        return row_at(self._chunks[place], slot) if 0 <= place < len(self._chunks) else b""

    @property
    def replication_factor(self) -> int:
        """The number of replicas of partition 0; 0 without it."""
        row = self.row(0)
        return len(row_replicas(row)) if row else 0

    def partitions(self) -> Iterator[tuple[int, PartitionRegistration]]:
        """(number, partition) of all, by number."""
        for place, chunk in enumerate(self._chunks):
            for slot, begin in rows_of(chunk):
                yield place * CHUNK_SLOTS + slot, unpack_row(chunk, begin)

    def indexes(self) -> Iterator[int]:
        """The numbers of all partitions, ascending."""
        for place, chunk in enumerate(self._chunks):
            for slot, _ in rows_of(chunk):
                yield place * CHUNK_SLOTS + slot

    def reassigning(self) -> Iterator[tuple[int, PartitionRegistration]]:
        """(number, partition) of the partitions that are being reassigned, by number."""
        for place, chunk in enumerate(self._chunks):
            for slot, begin in rows_of(chunk):
                if row_is_reassigning(chunk, begin):
                    yield place * CHUNK_SLOTS + slot, unpack_row(chunk, begin)

    @property
    def chunks(self) -> tuple[bytes, ...]:
        """The packed partitions, for digests and comparisons."""
        return self._chunks

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, TopicImage):
            return NotImplemented
        return self is other or (
            self.id == other.id
            and self.name == other.name
            and len(self._chunks) == len(other._chunks)
            and all(
                a is b or chunk_content(a) == chunk_content(b)
                for a, b in zip(self._chunks, other._chunks, strict=True)
            )
        )

    def __hash__(self) -> int:
        return hash(self.id)


@attrs.frozen
class TopicsImage:
    """Every topic, by id and by name."""

    EMPTY: ClassVar["TopicsImage"]

    _topics: Map[int, TopicImage] = attrs.field(repr=False)
    """By the id as a number: a UUID is hashed and compared by Python code."""
    _ids: Map[str, uuid.UUID] = attrs.field(repr=False, eq=False)
    _names: SortedKeys[str] = attrs.field(repr=False, eq=False)
    index: ReplicaIndex = attrs.field(repr=False, eq=False)
    partition_count: int

    @property
    def topic_count(self) -> int:
        return len(self._topics)

    def by_id(self, topic_id: uuid.UUID) -> TopicImage | None:
        return self._topics.get(topic_id.int)

    def by_name(self, name: str) -> TopicImage | None:
        topic_id = self._ids.get(name)
        return None if topic_id is None else self._topics[topic_id.int]

    def names(self) -> list[str]:
        """All names, sorted."""
        return list(self._names)

    def names_from(self, first: str) -> Iterator[str]:
        """The sorted names, without those below `first`."""
        return self._names.starting_at(first)

    def __iter__(self) -> Iterator[TopicImage]:
        """All topics, by name."""
        return (self._topics[self._ids[name].int] for name in self._names)

    def unordered(self) -> Iterator[TopicImage]:
        """All topics, in an order that differs between processes: for sums, never for decisions."""
        return iter(self._topics.values())

    def partitions_with_replica(
        self, broker_id: int, *keys: int
    ) -> Iterator[tuple[TopicImage, int, PartitionRegistration]]:
        """As `rows_with_replica`, unpacked: the topic, the number and the state of each partition."""
        for topic, rows in self.rows_with_replica(broker_id, *keys):
            for index, row in rows:
                yield topic, index, unpack_row(row)

    def rows_with_replica(self, broker_id: int, *keys: int) -> Iterator[Rows]:
        """The partitions with a replica on the broker, a chunk at a time; topics by age.

        `keys`: only the partitions that have one of these (`rows.index_keys`). A chunk may have none.
        """
        chunks, wanted = self.index.chunks_of((IN_SYNC + broker_id, OUT_OF_SYNC + broker_id)), set(keys)
        for topic, first, chunk in chunks_in(
            lambda: self, chunks & self.index.chunks_of(keys) if keys else chunks
        ):
            rows = [(first + slot, row) for slot, row in rows_with(chunk, broker_id)]
            yield topic, [one for one in rows if not wanted.isdisjoint(index_keys(one[1]))] if keys else rows

    def rows_with_key(self, key: int) -> Iterator[Rows]:
        """The partitions that have this key (`rows.index_keys`), a chunk at a time; topics by age."""
        for topic, first, chunk in chunks_in(lambda: self, self.index.chunks_of((key,))):
            yield topic, [(first + slot, row) for slot, row in rows_with_key(chunk, key)]

    def brokers_with_replicas(self) -> list[int]:
        """The ids of all brokers that hold a replica, ascending; registered or not."""
        ids = {key - state for key in self.index.pages for state in (IN_SYNC, OUT_OF_SYNC)}
        return sorted(one for one in ids if -(2**31) <= one < 2**31)

    def has_key(self, key: int) -> bool:
        """Whether any partition has this key (`rows.index_keys`)."""
        return key in self.index.pages

    def has_replicas(self, broker_id: int) -> bool:
        """Whether any partition has a replica on the broker."""
        return self.has_key(IN_SYNC + broker_id) or self.has_key(OUT_OF_SYNC + broker_id)


def chunks_in(
    current: Callable[[], TopicsImage], numbers: ChunkSet
) -> Iterator[tuple[TopicImage, int, bytes]]:
    """(topic, its first partition in the chunk, chunk) of those of these chunks that still exist; topics by age.

    Each topic comes from the image that is current then, so a long walk keeps no old image in memory.
    """
    seen: set[int] = set()
    for number in numbers:
        topic_id = current().index.topics.get(number)
        if topic_id is not None and topic_id.int not in seen:
            seen.add(topic_id.int)
            topic = current()._topics[topic_id.int]
            chunks = topic.chunks
            for place, chunk in enumerate(chunks):
                if len(chunks) == 1 or (chunk and chunk_number(chunk) in numbers):
                    yield topic, place * CHUNK_SLOTS, chunk


TopicsImage.EMPTY = TopicsImage(Map(), Map(), SortedKeys(), ReplicaIndex.EMPTY, 0)


_Rewritten: TypeAlias = tuple[TopicImage, Iterable[int], list[tuple[bytes, set[int], list[int]]]]
"""A topic of the base image after one run of ISR changes, which went straight into its chunks: the topic, the changed
partitions, and what `with_isrs` returned for each chunk."""


def _with_changes(topic: TopicImage, changes: Mapping[int, Any]) -> _Rewritten | None:
    """None if the shortcut of `with_isrs` does not apply to all of them."""
    chunks, results = [*topic._chunks], []
    for place, slots in ((0, changes),) if len(chunks) == 1 else _by_chunk(changes).items():
        result = with_isrs(chunks[place], slots) if place < len(chunks) else None
        if result is None:
            return None
        chunks[place] = result[0]
        results.append(result)
    return TopicImage(topic.name, topic.id, topic.partition_count, tuple(chunks)), changes, results


class TopicsDelta:
    """Changes to topics, replayed in order. The base image is not modified."""

    __slots__ = ("_applied", "_base", "_created", "_deleted", "_names", "_rewritten", "_rows", "unclean")

    def __init__(self, base: TopicsImage) -> None:
        self._base = base
        self._applied: TopicsImage | None = None
        self._created: dict[str, uuid.UUID] = {}
        self._names: dict[uuid.UUID, str] = {}
        self._deleted: dict[uuid.UUID, TopicImage] = {}
        self._rows: dict[uuid.UUID, dict[int, bytes]] = {}
        self._rewritten: dict[int, _Rewritten] = {}
        """By topic id. Later changes of these topics are in `_rows`."""
        self.unclean: list[UncleanElection] = []

    @property
    def created(self) -> Mapping[uuid.UUID, str]:
        """id -> name of the new topics, in the order of their creation."""
        return self._names

    @property
    def deleted(self) -> Mapping[uuid.UUID, TopicImage]:
        """The last state of each deleted topic."""
        return self._deleted

    def changed(self) -> dict[uuid.UUID, dict[int, PartitionRegistration]]:
        """topic -> number -> new state of each partition that was written; new topics included."""
        written = {
            topic.id: dict(rows_at(topic.chunks, indexes)) for topic, indexes, _ in self._rewritten.values()
        }
        for topic, rows in self._rows.items():
            written[topic] = written.get(topic, {}) | rows
        return {
            topic: {index: unpack_row(row) for index, row in sorted(rows.items())}
            for topic, rows in written.items()
        }

    def replay_topic(self, record: TopicRecord) -> None:
        if self._id_of(record.name) is not None:
            raise ReplayError(f"{record} creates a second topic named {record.name!r}")
        if self._name_of(record.topic_id) is not None:
            raise ReplayError(f"{record} creates a second topic with that id")
        self._created[record.name] = record.topic_id
        self._names[record.topic_id] = record.name
        self._rows[record.topic_id] = {}

    def replay_remove(self, record: RemoveTopicRecord) -> str:
        """Removes a topic and returns its name."""
        name = self._name_of(record.topic_id)
        if name is None:
            raise ReplayError(f"{record} removes a topic that does not exist")
        self._rows.pop(record.topic_id, None)
        self._rewritten.pop(record.topic_id.int, None)
        if record.topic_id in self._names:
            del self._names[record.topic_id], self._created[name]
        else:
            self._deleted[record.topic_id] = self._base._topics[record.topic_id.int]
        return name

    def replay_partition(self, record: PartitionRecord) -> None:
        if self._name_of(record.topic_id) is None:
            raise ReplayError(f"{record} belongs to a topic that does not exist")
        if not 0 <= record.partition_id < MAX_PARTITIONS_PER_TOPIC:
            raise ReplayError(f"{record} has a partition number outside 0 to {MAX_PARTITIONS_PER_TOPIC - 1}")
        if record.directories and len(record.directories) != len(record.replicas):
            raise ReplayError(f"{record} does not name one directory per replica")
        _check_recovery_state(record.leader_recovery_state, record)
        self._write(record.topic_id, record.partition_id, pack_row(record))

    def replay_rows(self, run: PartitionRows) -> None:
        topic = self._base_topic(run.topic_id)
        if topic is None and run.topic_id not in self._names:
            raise ReplayError(f"a partition belongs to a topic that does not exist: {run.topic_id}")
        is_first = run.topic_id.int not in self._rewritten and not (self._rows and run.topic_id in self._rows)
        if topic is not None and is_first and type(next(iter(run.rows.values()), None)) is IsrChange:
            rewritten = _with_changes(topic, run.rows)
            if rewritten is not None:
                self._rewritten[run.topic_id.int] = rewritten
                return
        rows = self._rows.setdefault(run.topic_id, {})
        for index, new in run.rows.items():
            if isinstance(new, bytes):
                rows[index] = new
                continue
            before = rows.get(index) or (topic and topic.row(index))
            if before and (after := with_isr(before, new)):
                rows[index] = after
            else:
                self.replay_change(cast(PartitionChangeRecord, run.record(index)))

    def replay_change(self, record: PartitionChangeRecord) -> None:
        before = self._row(record.topic_id, record.partition_id)
        if not before:
            raise ReplayError(f"{record} changes a partition that does not exist")
        change = as_isr_change(record)
        after = None if change is None else with_isr(before, change)
        if not after:
            partition = unpack_row(before)
            after = pack_row(merge(partition, record))
            if (elected := uncleanly_elected(partition, record)) is not None:
                name = self._name_of(record.topic_id) or ""
                self.unclean.append(UncleanElection(name, record.partition_id, elected))
        self._write(record.topic_id, record.partition_id, after)

    def replay_clear_elr(self, record: ClearElrRecord) -> None:
        if record.topic_name:
            topic_id = self._id_of(record.topic_name)
            if topic_id is None:
                raise ReplayError(f"{record} names a topic that does not exist")
            self._clear_elr(topic_id)
            return
        index = self._base.index
        indexed = [index.topics[number] for number in index.chunks_of((HAS_ELR,))]
        for topic in dict.fromkeys([*indexed, *self._rows]):
            if self._name_of(topic) is not None:
                self._clear_elr(topic)

    def _clear_elr(self, topic_id: uuid.UUID) -> None:
        rows = self._rows.get(topic_id, {})
        base = self._base_topic(topic_id)
        partitions = {} if base is None else dict(base.partitions())
        partitions.update((index, unpack_row(row)) for index, row in rows.items())
        for index, partition in partitions.items():
            if partition.eligible_leader_replicas or partition.last_known_elr:
                cleared = attrs.evolve(
                    partition,
                    eligible_leader_replicas=(),
                    last_known_elr=(),
                    partition_epoch=partition.partition_epoch + 1,
                )
                self._write(topic_id, index, pack_row(cleared))

    def _write(self, topic_id: uuid.UUID, index: int, row: bytes) -> None:
        rows = self._rows.get(topic_id)
        if rows is None:
            rows = self._rows[topic_id] = {}
        rows[index] = row

    def _base_topic(self, topic_id: uuid.UUID) -> TopicImage | None:
        """The previous topic, unless it was deleted; a topic that has its id now is a new one."""
        if (rewritten := self._rewritten.get(topic_id.int)) is not None:
            return rewritten[0]
        return None if self._deleted and topic_id in self._deleted else self._base._topics.get(topic_id.int)

    def _name_of(self, topic_id: uuid.UUID) -> str | None:
        name = self._names.get(topic_id)
        if name is not None:
            return name
        topic = self._base_topic(topic_id)
        return None if topic is None else topic.name

    def _id_of(self, name: str) -> uuid.UUID | None:
        created = self._created.get(name)
        if created is not None:
            return created
        before = self._base._ids.get(name)
        return None if before is None or before in self._deleted else before

    def _row(self, topic_id: uuid.UUID, index: int) -> bytes:
        row = self._rows.get(topic_id, {}).get(index)
        if row is not None:
            return row
        topic = self._base_topic(topic_id)
        return b"" if topic is None else topic.row(index)

    def apply(self) -> TopicsImage:
        """The next image: only what changed is rewritten."""
        return self._applied or at_once(self._steps())

    def prepare(self) -> Iterator[None]:
        """Does the work of `apply`, a chunk per step. No record may follow."""
        self._applied = yield from self._steps()

    def _steps(self) -> Steps[TopicsImage]:
        base = self._base
        index = ReplicaIndexEdit(base.index)
        count = base.partition_count
        ids, names, topics = base._ids, base._names, base._topics
        for topic in self._deleted.values():
            for chunk in filter(None, topic.chunks):
                index.forget_chunk(chunk_number(chunk))
            count -= topic.partition_count
            ids, topics = ids.delete(topic.name), topics.delete(topic.id.int)
            yield
        changed = topics.mutate()
        for id_number, (topic, _, results) in self._rewritten.items():
            changed[id_number] = topic
            for chunk, gained, lost in results:
                number = chunk_number(chunk)
                index.add(number, gained)
                if lost:
                    index.drop(number, lost)
        for topic_id, rows in self._rows.items():
            before = changed.get(topic_id.int) or TopicImage(self._names[topic_id], topic_id, 0, ())
            chunks, new_partitions = list(before._chunks), 0
            for place, slots in _by_chunk(rows).items():
                if place >= len(chunks):
                    chunks += [b""] * (place + 1 - len(chunks))
                chunks[place], added = _rewrite(topic_id, chunks[place], slots, index)
                new_partitions += added
                yield
            count += new_partitions
            changed[topic_id.int] = TopicImage(
                before.name, before.id, before.partition_count + new_partitions, tuple(chunks)
            )
        if self._created:
            ids = ids.update(self._created)
        if self._created or self._deleted:
            names = names.changed([topic.name for topic in self._deleted.values()], self._created)
        return TopicsImage(changed.finish(), ids, names, index.finish(), count)


def _by_chunk(rows: Mapping[int, _T]) -> Mapping[int, Mapping[int, _T]]:
    """place of the chunk -> slot -> row"""
    if rows and max(rows) < CHUNK_SLOTS:
        return {0: rows}
    by_place: dict[int, dict[int, _T]] = {}
    for partition, row in rows.items():
        place, slot = divmod(partition, CHUNK_SLOTS)
        by_place.setdefault(place, {})[slot] = row
    return by_place


def _rewrite(
    topic_id: uuid.UUID, chunk: bytes, slots: Mapping[int, bytes], index: ReplicaIndexEdit
) -> tuple[bytes, int]:
    """The chunk with these rows written, and how many of them are new. Updates the index."""
    if not chunk:
        number = index.new_chunk(topic_id)
        index.add(number, index_keys_of_new(slots.values()))
        return join_chunk(number, [*map(slots.get, range(max(slots) + 1), repeat(b""))]), len(slots)
    number = chunk_number(chunk)
    chunk, replaced = with_rows(chunk, slots)
    before, after = index_keys_of(replaced), index_keys_of(slots.values())
    index.add(number, after - before)
    for key in before - after:
        if not has_key(chunk, key):  # another row of the chunk may still have it
            index.drop(number, (key,))
    return chunk, replaced.count(b"")


def merge(before: PartitionRegistration, change: PartitionChangeRecord) -> PartitionRegistration:
    """The partition after a change record. Every change raises the partition epoch. A record with a leader also raises
    the leader epoch, even if the leader is the same.

    Raises:
        ReplayError: not one directory per replica, an unknown recovery state, or an epoch that overflows.
    """
    if before.partition_epoch == LAST_EPOCH or (
        before.leader_epoch == LAST_EPOCH and change.leader is not UNCHANGED
    ):
        raise ReplayError(f"{change} raises an epoch above {LAST_EPOCH}")
    replicas = before.replicas if change.replicas is UNCHANGED else change.replicas
    directories = directories_for(_named_directories(before, change), len(replicas))
    if len(directories) != len(replicas):
        raise ReplayError(f"{change} does not leave one directory per replica")
    if change.leader_recovery_state is not UNCHANGED:
        _check_recovery_state(change.leader_recovery_state, change)
    return PartitionRegistration(
        replicas=replicas,
        directories=directories,
        isr=_new(change.isr, before.isr),
        removing_replicas=_new(change.removing_replicas, before.removing_replicas),
        adding_replicas=_new(change.adding_replicas, before.adding_replicas),
        eligible_leader_replicas=_new(change.eligible_leader_replicas, before.eligible_leader_replicas),
        last_known_elr=_new(change.last_known_elr, before.last_known_elr),
        leader=_new(change.leader, before.leader),
        leader_recovery_state=_new(change.leader_recovery_state, before.leader_recovery_state),
        leader_epoch=before.leader_epoch + (change.leader is not UNCHANGED),
        partition_epoch=before.partition_epoch + 1,
    )


def _named_directories(before: PartitionRegistration, change: PartitionChangeRecord) -> tuple[uuid.UUID, ...]:
    if change.directories is not UNCHANGED:
        return change.directories
    # Below metadata.version 17 records have none, and the number of replicas changes without them.
    return before.directories if any(d != MIGRATING_DIRECTORY for d in before.directories) else ()


def _new(given: Any, before: Any) -> Any:
    return before if given is UNCHANGED else given


def _check_recovery_state(state: int, record: PartitionRecord | PartitionChangeRecord) -> None:
    if state not in (RECOVERED, RECOVERING):
        raise ReplayError(f"{record} has an unknown leader recovery state")
