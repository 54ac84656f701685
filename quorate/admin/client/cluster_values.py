"""The values that `ClusterReader` returns, whichever source it has read (pure)."""

import enum
import uuid
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Final, NamedTuple

import attrs

from quorate.admin.text.wording import first_names, plural

NO_LEADER: Final = -1


class Source(enum.Enum):
    """Where a reader gets the metadata."""

    BROKERS = "brokers"
    CONTROLLER = "a Quorate controller"
    LOG = "the metadata log"


class Partition(NamedTuple):
    """A partition's leader and replicas."""

    topic: str
    id: int
    leader: int
    """It is `NO_LEADER` also if the leader is unlisted, so ask `has_leader` whether there is one."""
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    offline: tuple[int, ...] = ()
    """The replicas on a broker that is fenced or not listed, or in a failed log directory."""
    has_unlisted_leader: bool = False
    """Whether the leader lacks the client's listener. Brokers then hide its id."""
    adding: tuple[int, ...] = ()
    """The replicas that a reassignment adds. `ClusterReader.topics` leaves this and the next two fields empty."""
    removing: tuple[int, ...] = ()
    eligible: tuple[int, ...] = ()

    @property
    def key(self) -> tuple[str, int]:
        return self.topic, self.id

    @property
    def has_leader(self) -> bool:
        return self.leader != NO_LEADER or self.has_unlisted_leader

    @property
    def awaited(self) -> list[int]:
        """The brokers that a reassignment waits for: the new replicas, and after them the others that stay."""
        behind = {*self.replicas} - {*self.removing, *self.isr}
        return sorted(behind.intersection(self.adding) or behind)


class Topic(NamedTuple):
    """A topic, with those of its partitions that were selected."""

    name: str
    id: uuid.UUID
    is_internal: bool
    partition_count: int
    replica_count: int
    """The replicas of the first partition, including those that a reassignment adds."""
    partitions: Sequence[Partition]


class Selection(enum.Enum):
    """Which partitions a scan returns. Decoding the others would take most of its time."""

    NONE = enum.auto()
    DEGRADED = enum.auto()
    """Those that lack a leader or an in-sync replica."""
    ALL = enum.auto()


class Fact(enum.StrEnum):
    """A part of a cluster's state. The values are the names of the checks of `cluster health`."""

    VOTERS = "voters"
    BROKERS = "brokers"
    PARTITIONS = "partitions"
    MOVES = "moves"
    DISKS = "disks"
    USERS = "users"
    CONFIGS = "configs"


@attrs.frozen(order=True)
class TopicPattern:
    """The topics that an ACL is for."""

    name: str
    is_prefix: bool = False

    def __str__(self) -> str:
        return f"{self.name}*" if self.is_prefix else self.name


@attrs.frozen
class Gap:
    """Something that a reader could not see."""

    fact: Fact
    text: str
    """The reason, as a clause."""
    hiding_acls: Sequence[TopicPattern] = ()
    """The topics that may be hidden. The empty prefix stands for any."""

    @classmethod
    def of_acls(cls, patterns: Iterable[TopicPattern]) -> Gap:
        patterns = sorted(patterns)
        names = first_names([str(pattern) for pattern in patterns])
        text = f"this principal may not describe all topics: the ACLs on {names} hide any that they match"
        return cls(Fact.PARTITIONS, text, patterns)

    def without(self, waived: Set[str]) -> Gap | None:
        """Returns what remains if the topics of these ACLs do not matter. A prefix is named as `PREFIX*`."""
        remaining = [pattern for pattern in self.hiding_acls if str(pattern) not in waived]
        if len(remaining) == len(self.hiding_acls):
            return self
        return Gap.of_acls(remaining) if remaining else None


def partitions_of(topics: Mapping[str, Topic]) -> dict[tuple[str, int], Partition]:
    return {(name, part.id): part for name, topic in topics.items() for part in topic.partitions}


def partition_names(topic_partitions: Iterable[tuple[str, int]]) -> str:
    """Counts partitions, and names the first ones."""
    names = [f"{topic}-{index}" for topic, index in sorted(topic_partitions)]
    return f"{plural(len(names), 'partition')} ({first_names(names)})"
