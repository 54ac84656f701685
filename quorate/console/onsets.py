"""Finds the changes that made a topic unhealthy, for the cards at the top of its page in the web console (pure).

Only what is still wrong counts. A partition that lost replica A, then B, and has A back, is unhealthy because of B.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

import attrs

from quorate.console.history_views import Filter, step_document
from quorate.console.query import Document, Query
from quorate.console.restore_command import RestoreCommands
from quorate.history.replay import Step
from quorate.history.state import Health, min_isr, partition_health
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.topics import TopicImage


class _Condition(NamedTuple):
    """A degree of bad health, which includes all worse ones."""

    name: str
    least: Health
    """The best health that meets the condition. Worse health compares as greater."""

    def holds(self, health: Health) -> bool:
        return health >= self.least


_CONDITIONS: Final = (
    _Condition("leaderless", Health(leaderless=1)),
    _Condition("below min ISR", Health(below_min_isr=1)),
    _Condition("under-replicated", Health(under_replicated=1)),
)


class _Fault(NamedTuple):
    """What a partition has lacked without interruption from some step up to the shown one."""

    replicas: frozenset[int]
    lacks_leader: bool

    def since(self, earlier: PartitionRegistration) -> _Fault:
        return _Fault(self.replicas & _out_of_sync(earlier), self.lacks_leader and earlier.leader < 0)

    def health(self, partition: PartitionRegistration, required: int) -> Health:
        """Returns the health that the partition would have with only this fault."""
        isr = tuple(id for id in partition.replicas if id not in self.replicas)
        only_fault = attrs.evolve(partition, isr=isr, leader=-1 if self.lacks_leader else 0)
        return partition_health(only_fault, required)


def onsets(query: Query, topic: TopicImage) -> Iterator[Document]:
    """Yields the batch since which each condition has held, the worst first. A batch is named for its worst only."""
    steps, image, shown = query.window.steps, query.state.image, None
    commands = RestoreCommands(query)
    for condition in _CONDITIONS:
        if not condition.holds(query.state.health_of(topic.name)):
            continue
        index, partitions = _onset(steps, query.index, topic, condition)
        if index != shown:
            changes, shown = Filter(topic.name).select(steps[index].changes), index
            brokers = [change for change in changes if change.kind == "broker"]
            recovered = [change for change in brokers if image.cluster.is_active(change.key)]
            if recovered != brokers:
                changes = [change for change in changes if change not in recovered]
            step = step_document(commands, steps, index, changes, partitions=partitions) if index else None
            yield {"condition": condition.name, "tone": condition.least.tone, "step": step}


def _onset(
    steps: Sequence[Step], last: int, topic: TopicImage, condition: _Condition
) -> tuple[int, Collection[int]]:
    """Returns the earliest step since which today's faults have put partitions in a condition, and those."""
    required = min_isr(steps[last].state.image, topic.name)
    faults = dict(_faults(steps[last].state.image, topic, condition))
    for index in range(last - 1, -1, -1):
        image = steps[index].state.image
        earlier = image.topics.by_name(topic.name)
        if earlier is None or earlier.key != topic.key:
            return index + 1, faults
        later_required, required = required, min_isr(image, topic.name)
        changed = faults.keys() & earlier.differences(topic) if required == later_required else {*faults}
        for number in changed:
            partition = earlier.partition(number)
            if partition and condition.holds(
                (fault := faults[number].since(partition)).health(partition, required)
            ):
                faults[number] = fault
            else:
                del faults[number]
        if not faults:
            return index + 1, changed
        topic = earlier
    return 0, faults


def _faults(image: MetadataImage, topic: TopicImage, condition: _Condition) -> Iterator[tuple[int, _Fault]]:
    """Yields the fault of each partition that is in a condition.

    Brokers that are back, but not yet in sync, count only if those that are down explain no partition.
    """
    required = min_isr(image, topic.name)
    unhealthy = {
        number: partition
        for number, partition in topic.partitions()
        if condition.holds(partition_health(partition, required))
    }
    whole = {number: _Fault(_out_of_sync(each), each.leader < 0) for number, each in unhealthy.items()}
    down = {
        number: fault._replace(
            replicas=frozenset(id for id in fault.replicas if not image.cluster.is_active(id))
        )
        for number, fault in whole.items()
    }
    explained = {
        number: fault
        for number, fault in down.items()
        if condition.holds(fault.health(unhealthy[number], required))
    }
    yield from (explained or whole).items()


def _out_of_sync(partition: PartitionRegistration) -> frozenset[int]:
    return frozenset(partition.replicas).difference(partition.isr)
