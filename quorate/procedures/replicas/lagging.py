"""Finds the replicas that are catching up. They will take more space, and do not tell the size of their partition."""

import math
from collections.abc import Iterable, Mapping
from typing import Final

import attrs
import trio

from quorate.admin.client.cluster_values import Partition, Selection, Topic
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.reassignments import Ongoing
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.partition_files import TopicPartition
from quorate.procedures.replicas.view import Move

type Lagging = Mapping[TopicPartition, Partition]
"""The partitions that have a replica outside the ISR."""

_SCAN_EVERY_S: Final = 60.0


@attrs.define
class LagReader:
    """Reads the lagging partitions, again and again.

    A scan of a large cluster takes longer than a batch of small partitions. So for a minute after one, it reads only
    the topics that were catching up then, and those of the given moves.
    """

    session: Session
    _topics: set[str] = attrs.field(factory=set, init=False)
    _next_scan_s: float = attrs.field(default=-math.inf, init=False)

    async def read(self, moves: Iterable[Move]) -> Lagging:
        if trio.current_time() < self._next_scan_s:
            lagging = await read_lagging(self.session, self._topics.union(move.topic for move in moves))
        else:
            lagging = await read_lagging(self.session)
            self._next_scan_s = trio.current_time() + _SCAN_EVERY_S
        self._topics = {partition.topic for partition in lagging.values() if _catching_up(partition)}
        return lagging


async def read_lagging(session: Session, topics: Iterable[str] | None = None) -> Lagging:
    """Returns the lagging partitions of these topics, or of all."""
    reader = ClusterReader(session)
    lagging: dict[TopicPartition, Partition] = {}

    async def visit(page: Iterable[Topic]) -> None:
        partitions = (partition for topic in page for partition in topic.partitions)
        lagging.update({part.key: part for part in partitions if len(part.isr) < len(part.replicas)})

    if topics is None:
        await reader.scan(visit, Selection.DEGRADED)
    for names in in_parts(sorted(topics or ())):
        await visit((await reader.topics(names)).values())
    return lagging


def running_copies(lagging: Lagging, ongoing: Ongoing) -> list[Move]:
    """Describes what is being copied as moves, whose receivers are the replicas that are added or catching up.

    The reassignments come from the controller, so they are newer than the ISRs, and include hidden topics.
    """
    copies = []
    for key in sorted(lagging.keys() | ongoing.keys()):
        behind = _catching_up(lagging[key]) if key in lagging else set()
        if key in ongoing:
            behind.update(ongoing[key].adding_replicas)
        replicas = ongoing[key].replicas if key in ongoing else lagging[key].replicas
        sources = tuple(id for id in replicas if id not in behind)
        copies.append(Move(topic=key[0], partition=key[1], before=sources, after=replicas))
    return copies


def _catching_up(partition: Partition) -> set[int]:
    return {*partition.replicas} - {*partition.isr, *partition.offline} if partition.has_leader else set()
