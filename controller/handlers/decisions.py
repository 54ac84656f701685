"""Applies one rule to many partitions, and decides once for all that are alike.

`change_partition` makes every decision. It is asked once for each *pattern*: the positions of the leader and of the
ISR among the replicas, and the role of each replica in the operation. A million partitions have a handful of patterns.
A decision that changes more than the ISR and the leader is reused only for rows that differ in nothing but epochs.

Decisions live for one operation, on one image, so none can be outdated.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import lru_cache, partial
from struct import Struct
from typing import Final, TypeAlias
from uuid import UUID

import attrs

from quorate.controller.handlers.context import MIN_ISR, UNCLEAN_ELECTION, Context
from quorate.controller.handlers.partition_change import (
    NEVER,
    UNCHANGED_TARGET,
    Election,
    Target,
    change_partition,
    with_directories,
)
from quorate.controller.handlers.result import Records
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import LOST_DIRECTORY, uuid_from_bytes
from quorate.metadata.image.rows import (
    LISTS,
    IsrChange,
    PartitionRegistration,
    row_layout,
    unpack_row,
    without_epochs,
)
from quorate.metadata.image.topics import PartitionRows, Rows, TopicImage, as_isr_change
from quorate.metadata.records import NO_LEADER, PartitionChangeRecord

Rule: TypeAlias = Callable[[PartitionRegistration], Target | None]
"""The target of a partition; None if the rule does not apply to it.

It must not read epochs. It may tell brokers apart only by their positions and by their roles in the `Electorate`.
"""
Decision: TypeAlias = IsrChange | PartitionChangeRecord | None
"""None: no change. `Decisions.add` gives a record its topic id and partition id."""

_MAX_REPLICAS: Final = 32
"""Of a row with a pattern."""
_NO_OTHER_LISTS: Final = bytes(4)
_NOW: Final = 2**40
"""Above the number of any departure."""


@attrs.frozen
class Electorate:
    """Which replicas may become leader in one operation.

    The image does not have the operation's own records yet: `joining` counts as active although the image has it as
    fenced, `leaving` does not although the image has it as active.
    """

    context: Context
    joining: int | None = None
    leaving: int | None = None

    def admits(self, replica: int, partition: PartitionRegistration) -> bool:
        """Whether a replica may lead this partition."""
        directory = partition.directory(replica)
        return directory is not None and self.admits_in(replica, directory)

    def admits_in(self, replica: int, directory: UUID) -> bool:
        """Whether a replica in this log directory may lead."""
        broker = self.context.broker(replica)
        if broker is None or replica == self.leaving:
            return False
        if replica != self.joining and (broker.fenced or broker.in_controlled_shutdown):
            return False
        return broker.has_online_directory(directory)

    def served_until(self, replica: int, partition: PartitionRegistration) -> int:
        """Higher for a replica that left service later, and so has seen more."""
        return self.served_until_in(replica, partition.directory(replica) or LOST_DIRECTORY)

    def served_until_in(self, replica: int, directory: UUID) -> int:
        """As `served_until`, for a replica in this log directory."""
        broker = self.context.broker(replica)
        if broker is not None and not broker.has_online_directory(directory):
            return NEVER
        return _NOW if self.context.is_active(replica) else self.context.sessions.departure(replica)


class _Roles(dict[tuple[int, bytes], int]):
    """(broker, directory) -> a number that is equal for replicas which the electorate treats alike."""

    def __init__(self, electorate: Electorate, stopped_uncleanly: Collection[int]) -> None:
        self._electorate = electorate
        self._stopped_uncleanly = stopped_uncleanly

    def __missing__(self, key: tuple[int, bytes]) -> int:
        replica, directory, electorate = key[0], uuid_from_bytes(key[1]), self._electorate
        role = self[key] = (
            electorate.admits_in(replica, directory)
            | (replica == electorate.joining) << 1
            | (replica == electorate.leaving) << 2
            | (replica in self._stopped_uncleanly) << 3
            | electorate.served_until_in(replica, directory) << 4
        )
        return role


@attrs.define
class _Mode:
    """The decisions for topics with the same election and min.insync.replicas."""

    election: Election
    min_isr: int | None
    by_row: dict[object, Decision] = attrs.Factory(dict)
    by_pattern: dict[object, IsrChange | None] = attrs.Factory(dict)
    """These have positions instead of brokers."""


_layout: Callable[[bytes], Struct] = lru_cache(256)(row_layout)


class Decisions:
    """The decisions of one operation. `election`: the default follows each topic's config."""

    def __init__(
        self,
        electorate: Electorate,
        rule: Rule = lambda _: UNCHANGED_TARGET,
        *,
        election: Election | None = None,
        stopped_uncleanly: Collection[int] = (),
    ) -> None:
        self._electorate = electorate
        self._context = electorate.context
        self._rule = rule
        self._election = election
        self._stopped_uncleanly = stopped_uncleanly
        self._version = self._context.version_of(PartitionChangeRecord)
        self._roles = _Roles(electorate, stopped_uncleanly)
        self._modes: dict[object, _Mode] = {}
        self._last: tuple[TopicImage, _Mode] | None = None

    def for_all(self, partitions: Iterable[Rows]) -> Records:
        """A change for each partition that needs one."""
        records = Records()
        for topic, rows in partitions:
            mode = self._mode(topic)
            known, changes = mode.by_row, {}
            for index, row in rows:
                key = without_epochs(row)
                if key not in known:
                    known[key] = self._by_pattern(mode, topic, row, None)
                changes[index] = known[key]
            self.add(records, topic, changes)
        return records

    def decide(self, topic: TopicImage, row: bytes, isr: tuple[int, ...] | None = None) -> Decision:
        """The change of one partition. `isr`: its target, instead of the rule's."""
        mode, key = self._mode(topic), (without_epochs(row), isr)
        if key not in mode.by_row:
            mode.by_row[key] = self._by_pattern(mode, topic, row, isr)
        return mode.by_row[key]

    def decide_alone(self, topic: TopicImage, partition: PartitionRegistration, target: Target) -> Decision:
        """The change of one partition to a target of its own."""
        return self._change(self._mode(topic), topic, partition, target)

    def add(self, records: Records, topic: TopicImage, decisions: Mapping[int, Decision]) -> None:
        """Appends the records of these decisions, by partition id."""
        run: dict[int, bytes | IsrChange] = {}
        for index, decision in decisions.items():
            if isinstance(decision, IsrChange):
                run[index] = decision
            elif decision is not None:
                if run:
                    records.append(PartitionRows(topic.id, run, self._version))
                    run = {}
                records.append(attrs.evolve(decision, topic_id=topic.id, partition_id=index))
        if run:
            records.append(PartitionRows(topic.id, run, self._version))

    def _mode(self, topic: TopicImage) -> _Mode:
        if self._last is not None and self._last[0] is topic:
            return self._last[1]
        context = self._context
        overrides = context.image.configs.of(ResourceType.TOPIC, topic.name)
        key = (overrides.get(MIN_ISR), overrides.get(UNCLEAN_ELECTION), topic.replication_factor)
        mode = self._modes.get(key)
        if mode is None:
            allowed = Election.UNCLEAN if context.unclean_election_allowed(topic.name) else Election.ONLINE
            mode = self._modes[key] = _Mode(self._election or allowed, context.effective_min_isr(topic))
        self._last = topic, mode
        return mode

    def _by_pattern(
        self, mode: _Mode, topic: TopicImage, row: bytes, isr: tuple[int, ...] | None
    ) -> Decision:
        count, in_sync = row[0], row[1]
        if count > _MAX_REPLICAS or row[2:LISTS] != _NO_OTHER_LISTS:
            return self._by_rule(mode, topic, row, isr)
        values = _layout(row[:LISTS]).unpack_from(row, LISTS)
        directories_at = 4 + count + in_sync
        brokers = (*values[4 : 4 + count], NO_LEADER)
        members = (values[1], *values[4 + count : directories_at], *(isr or ()))
        if len(distinct := set(brokers)) <= count or not distinct.issuperset(members):
            return self._by_rule(mode, topic, row, isr)
        position = brokers.index
        roles = map(self._roles.__getitem__, zip(brokers, values[directories_at:], strict=False))
        pattern = (row[: LISTS + 1], isr is None, *roles, *map(position, members))
        if pattern not in mode.by_pattern:
            decision = self._by_rule(mode, topic, row, isr)
            if not isinstance(decision, PartitionChangeRecord):
                mode.by_pattern[pattern] = _renamed(decision, position)
            return decision
        return _renamed(mode.by_pattern[pattern], brokers.__getitem__)

    def _by_rule(self, mode: _Mode, topic: TopicImage, row: bytes, isr: tuple[int, ...] | None) -> Decision:
        partition = unpack_row(row)
        target = self._rule(partition) if isr is None else Target(isr=isr)
        return None if target is None else self._change(mode, topic, partition, target)

    def _change(
        self, mode: _Mode, topic: TopicImage, partition: PartitionRegistration, target: Target
    ) -> Decision:
        placed = with_directories(partition, target)
        record = change_partition(
            partition,
            topic_id=topic.id,
            partition_id=0,
            version=self._version,
            may_lead=partial(self._electorate.admits, partition=placed),
            election=mode.election,
            target=target,
            min_isr=mode.min_isr,
            stopped_uncleanly=self._stopped_uncleanly,
            served_until=partial(self._electorate.served_until, partition=placed),
        )
        return None if record is None else as_isr_change(record) or record


def _renamed(change: IsrChange | None, name: Callable[[int], int]) -> IsrChange | None:
    if change is None:
        return None
    isr, leader = change
    return IsrChange(None if isr is None else tuple(map(name, isr)), None if leader is None else name(leader))
