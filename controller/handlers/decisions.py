"""Applies one rule to many partitions, and decides once for all that are alike.

`change_partition` makes every decision. Partitions are *alike* if they have the same pattern (`image.patterns`), if
their replicas have the same roles in the operation, and if their topics have the same configs for elections. The
decision for the first of them is kept with positions in place of brokers. A change of the assignment is not kept.

Decisions live for one operation, on one image, so none can be outdated.
"""

from collections.abc import Callable, Collection, Iterable
from functools import partial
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
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import FREE, Numbers, picker
from quorate.metadata.image.runs import CHANGE, Flat, flat_change, in_runs
from quorate.metadata.image.table import PAGE_ROWS, Page
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.records import PartitionChangeRecord

Rule: TypeAlias = Callable[[PartitionRegistration], Target | None]
"""The target of a partition; None if the rule does not apply to it.

It must not read epochs. It may tell brokers apart only by their positions and by their roles in the `Electorate`.
"""
_Mode: TypeAlias = tuple[Election, int | None, dict[object, "_Template | None"]]
"""An election, a min.insync.replicas, and the decisions for topics that have both."""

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


class _Template:
    """A change of leader, ISR, recovery state and eligible replicas, for any members."""

    __slots__ = ("_isr", "_leader", "_lists", "_rest", "_version")

    def __init__(self, change: Flat, members: Numbers) -> None:
        self._isr, *lists = (
            None if brokers is None else picker(tuple(map(members.index, brokers)))
            for brokers in (change[4], *change[11:])
        )
        self._version, self._leader = change[1], None if change[5] is None else members.index(change[5])
        self._rest, self._lists = (change[6:11], lists) if any(lists) else (change[6:], [])

    def fill(self, index: int, topic_id: bytes, members: Numbers) -> Flat:
        isr, leader = (
            self._isr and self._isr(members),
            None if self._leader is None else members[self._leader],
        )
        change = (CHANGE, self._version, index, topic_id, isr, leader) + self._rest  # noqa: RUF005  faster
        return change + tuple([pick and pick(members) for pick in self._lists]) if self._lists else change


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
        self._topics = self._context.image.topics
        self._pages = self._topics.table.pages
        self._configs_of = partial(self._context.image.configs.of, int(ResourceType.TOPIC))
        self._modes: dict[object, _Mode] = {}
        self._by_topic: dict[bytes, _Mode] = {}

    def for_all(self, rows: Iterable[int]) -> Records:
        """A change for each of these rows that has a partition, and needs one."""
        return Records(in_runs([*filter(None, map(self.decide, rows))]))

    def decide(self, row: int, isr: Numbers | None = None) -> Flat | None:
        """The change of one row. `isr`: replicas that are its target, instead of the rule's."""
        place, slot = divmod(row, PAGE_ROWS)
        try:
            page = self._pages[place]
            pattern = page.patterns[slot]
        except IndexError:  # its topic was deleted, and the table has shrunk
            return None
        if pattern is FREE or row < 0:
            return None
        start, topic_id = page.starts[slot], page.topic_ids[slot]
        members = pattern.read(page.brokers, 4 * start) + pattern.others
        if len(pattern.others) > 1 or len(set(members)) < len(members):  # positions and roles do not say all
            return self._by_rule(page, slot, isr)
        roles = map(self._roles.__getitem__, zip(members, page.directories[start : start + pattern.size]))  # noqa: B905
        case: object = (pattern, isr and tuple(map(members.index, isr)), *roles)
        key, known = case, (self._by_topic.get(topic_id) or self._mode(topic_id))[2]
        if key not in known:
            # Eligible replicas are listed by id. A decision about several holds only for ids in the same order.
            key = (case, *map(sorted(members).index, members))
            if key not in known:
                change = self._by_rule(page, slot, isr)
                if change is None or not _changes_assignment(change):
                    lists = (pattern.positions.eligible, *(change or ())[11:12])
                    is_ordered = any(len(one or ()) > 1 for one in lists)
                    known[key if is_ordered else case] = (
                        None if change is None else _Template(change, members)
                    )
                return change
        template = known[key]
        return None if template is None else template.fill(page.indexes[slot], topic_id, members)

    def decide_alone(
        self, topic_id: bytes, index: int, partition: PartitionRegistration, target: Target
    ) -> Flat | None:
        """The change of one partition to a target of its own."""
        (election, min_isr, _), placed = self._mode(topic_id), with_directories(partition, target)
        record = change_partition(
            partition,
            topic_id=uuid_from_bytes(topic_id),
            partition_id=index,
            version=self._version,
            may_lead=partial(self._electorate.admits, partition=placed),
            election=election,
            target=target,
            min_isr=min_isr,
            stopped_uncleanly=self._stopped_uncleanly,
            served_until=partial(self._electorate.served_until, partition=placed),
        )
        return None if record is None else flat_change(record)

    def _by_rule(self, page: Page, slot: int, isr: Numbers | None) -> Flat | None:
        partition = page.partition(slot)
        target = self._rule(partition) if isr is None else Target(isr=isr)
        return (
            None
            if target is None
            else self.decide_alone(page.topic_ids[slot], page.indexes[slot], partition, target)
        )

    def _mode(self, topic_id: bytes) -> _Mode:
        topic = self._topics.by_key[topic_id]
        own, factor = self._configs_of(topic.name), self._topics.table.size(topic.rows[0])
        key = (factor, own.get(MIN_ISR), own.get(UNCLEAN_ELECTION)) if own else factor
        if key not in self._modes:
            context = self._context
            allowed = Election.UNCLEAN if context.unclean_election_allowed(topic.name) else Election.ONLINE
            min_isr = context.effective_min_isr(TopicImage(topic, self._topics.table))
            alike = (self._election or allowed, min_isr)
            self._modes[key] = self._modes.setdefault(alike, (*alike, {}))
        mode = self._by_topic[topic_id] = self._modes[key]
        return mode


def _changes_assignment(change: Flat) -> bool:
    return any(field is not None for field in change[6:9] + change[10:11])
