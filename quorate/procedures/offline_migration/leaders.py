"""Chooses a partition's first leader and ISR in an offline migration, from its stored state and the replicas'
epochs and end offsets on disk. It refuses if any choice could lose acknowledged messages (pure).
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from quorate.disks.kafka_disks.inventory import Replica
from quorate.metadata.explained import ExplainedError
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import PartitionRecord

_DECIDE: Final = (
    "Keep a copy of both directories. Then put the one that you trust in place of the other, or start the old cluster "
    "and stop it cleanly once the replicas are in sync. Inspect again"
)


class Copy(NamedTuple):
    """A replica on a broker's disk."""

    replica: Replica
    directory: str
    is_clean: bool
    """The broker shut down cleanly."""
    start: int = 0

    @property
    def position(self) -> tuple[int, int]:
        return self.replica.leader_epoch, self.replica.end_offset

    @property
    def end(self) -> int:
        return self.replica.end_offset


class Choice(NamedTuple):
    """The chosen ISR, which begins with the expected leader, and that leader's log end offset."""

    isr: tuple[int, ...]
    end_offset: int


class NoSafeLeader(ExplainedError):
    """No leader can be chosen, because every choice could lose acknowledged messages."""

    def __init__(self, code: str, what: str, remedy: str) -> None:
        super().__init__(what, remedy=remedy)
        self.code = code


def choose(
    state: PartitionRecord | PartitionRegistration,
    copies: Mapping[int, Copy],
    *,
    has_state: bool,
    only_one: bool,
) -> Choice:
    """Chooses the ISR members with the most complete log. An ISR is never expanded.

    `only_one`: Kafka controllers take a first registration for an unclean restart and remove that broker from
    shared ISRs, so that its partitions wait for the other members.

    Raises:
        NoSafeLeader
    """
    if not has_state and not any(copy.end for copy in copies.values()):
        return Choice(state.replicas[:1] if only_one else state.replicas, 0)
    members = [id for id in state.isr if id in copies]
    if not members:
        raise NoSafeLeader(
            "replica-missing",
            f"No broker of its ISR {list(state.isr)} has its directory, so it would be served empty",
            "Mount the disk or complete log.dirs, and inspect again. If the messages are permanently lost, create the "
            "directory on such a broker: empty, or as a copy of another replica",
        )
    best = max(members, key=lambda id: (copies[id].position, id == state.leader))
    chosen = copies[best]
    for id, other in copies.items():
        if other.position > chosen.position:
            message = (
                f"In its ISR {_describe_log_end(best, chosen)}, but outside it {_describe_log_end(id, other)}"
            )
            raise NoSafeLeader(
                "state-outdated", message, f"Check that ZooKeeper has its newest data. {_DECIDE}"
            )
        if other.end > chosen.end and not (has_state and chosen.is_clean):
            message = (
                f"Either may have acknowledged messages: {_describe_log_end(best, chosen)}, "
                f"and {_describe_log_end(id, other)}"
            )
            raise NoSafeLeader("replicas-disagree", message, _DECIDE)
    equal = (
        () if only_one else (id for id in members if id != best and copies[id].position == chosen.position)
    )
    return Choice((best, *equal), chosen.end)


def _describe_log_end(id: int, copy: Copy) -> str:
    epoch, end = copy.position
    return f"broker {id} ends at offset {end} in epoch {epoch} ({copy.directory}/{copy.replica.name})"
