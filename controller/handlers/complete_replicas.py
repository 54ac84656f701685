"""Remembers the replicas that have all committed messages although only one of them is in the ISR.

It serves `last_isr_member`, and is not in the log.
"""

import enum
from collections.abc import Iterator, Mapping
from typing import NamedTuple
from uuid import UUID

import attrs

from quorate.controller.handlers.replaced_leaders import PartitionKey


class Shutdown(enum.IntEnum):
    """How a broker's process has ended, as the registration of the next one shows. A higher value is safer."""

    UNCLEAN = enum.auto()
    UNKNOWN = enum.auto()
    """The process is still running, or the next one has not registered yet."""
    CLEAN = enum.auto()


@attrs.define
class Process:
    """One process of a broker. All partitions in whose ISR it was share this object."""

    shutdown: Shutdown = Shutdown.UNKNOWN


class Replica(NamedTuple):
    """A replica when its ISR shrank to one member. Nothing is committed later, so only that process counts."""

    process: Process
    directory: UUID | None


Replicas = Mapping[int, Replica]
"""The complete replicas of a partition by broker id. The first is the member to which the ISR has shrunk."""


class CompleteReplicas:
    """The complete replicas by partition, and the processes that hold them."""

    def __init__(self) -> None:
        self.by_topic: dict[bytes, dict[int, Replicas]] = {}
        self._processes: dict[int, Process] = {}

    def get(self, key: PartitionKey) -> Replicas | None:
        topic_id, index = key
        partitions = self.by_topic.get(topic_id)
        return None if partitions is None else partitions.get(index)

    def set(self, key: PartitionKey, replicas: Replicas) -> None:
        """Stores the complete replicas of a partition, or forgets it if there is no choice."""
        topic_id, index = key
        partitions = self.by_topic.setdefault(topic_id, {})
        if len(replicas) > 1:
            partitions[index] = replicas
        else:
            partitions.pop(index, None)
        if not partitions:
            del self.by_topic[topic_id]

    def partitions(self) -> Iterator[PartitionKey]:
        """Yields the remembered partitions. They may change during the iteration."""
        for topic_id in list(self.by_topic):
            for index in list(self.by_topic.get(topic_id, ())):
                yield topic_id, index

    def process_of(self, broker_id: int) -> Process:
        """Returns the broker's last process that was unfenced. ISRs may list it after the next one has registered."""
        return self._processes.setdefault(broker_id, Process())

    def note_restart(self, broker_id: int, shutdown: Shutdown) -> None:
        """Records the registration of a new process."""
        process = self.process_of(broker_id)
        if process.shutdown is Shutdown.UNKNOWN:
            process.shutdown = shutdown

    def note_unfenced(self, broker_id: int) -> None:
        process = self._processes.get(broker_id)
        if process is not None and process.shutdown is not Shutdown.UNKNOWN:
            del self._processes[broker_id]
