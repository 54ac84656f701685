"""Remembers the replicas that have all committed messages although only one of them is in the ISR.

`isr_shrinks` writes this state, and `last_isr_member` reads it. It is not in the log.
"""

from collections.abc import Mapping
from typing import NamedTuple
from uuid import UUID

import attrs

from quorate.controller.handlers.replaced_leaders import PartitionKey


class Exit(NamedTuple):
    """How a broker's process has ended, as the registration of the next one shows."""

    is_clean: bool
    loaded_offset: int | None
    """The highest metadata offset that it has reported, or None if an unregistration has erased that."""
    next_epoch: int
    """The broker epoch of the next process."""


@attrs.define
class Process:
    """One process of a broker. All partitions in whose ISR it was share this object."""

    exit: Exit | None = None


class Member(NamedTuple):
    """An ISR member at the time of the shrink. Nothing is committed later, so only that process counts."""

    process: Process
    log_dirs: tuple[UUID, ...]


class Shrink(NamedTuple):
    """An ISR that has shrunk to one member."""

    last_member: int
    members: Mapping[int, Member]
    """The last member, and the former ones that have every committed message."""
    is_ordered: bool = False
    """Whether an operator has put another replica first while the partition was offline."""

    def alone(self) -> "Shrink":
        """Returns it without the former members."""
        return self._replace(members={self.last_member: self.members[self.last_member]})


class CompleteReplicas:
    """The last shrink of each partition, and the processes that were in those ISRs."""

    def __init__(self) -> None:
        self.by_topic: dict[bytes, dict[int, Shrink]] = {}
        self._processes: dict[int, Process] = {}

    def get(self, key: PartitionKey) -> Shrink | None:
        topic_id, index = key
        partitions = self.by_topic.get(topic_id)
        return None if partitions is None else partitions.get(index)

    def add(self, key: PartitionKey, shrink: Shrink) -> None:
        topic_id, index = key
        self.by_topic.setdefault(topic_id, {})[index] = shrink

    def remove(self, key: PartitionKey) -> None:
        topic_id, index = key
        del self.by_topic[topic_id][index]
        if not self.by_topic[topic_id]:
            del self.by_topic[topic_id]

    def process_of(self, broker_id: int) -> Process:
        """Returns the broker's last process that was unfenced. ISRs may list it after the next one has registered."""
        return self._processes.setdefault(broker_id, Process())

    def note_exit(self, broker_id: int, exit: Exit) -> None:
        """Records the registration of a new process."""
        process = self.process_of(broker_id)
        if process.exit is None:
            process.exit = exit

    def note_unfenced(self, broker_id: int) -> None:
        process = self._processes.get(broker_id)
        if process is not None and process.exit is not None:
            del self._processes[broker_id]
