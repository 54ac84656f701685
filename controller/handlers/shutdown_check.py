"""Finds a partition that a broker's controlled shutdown would take below min.insync.replicas (`shutdown.delay.ms`).

A broker that waits for such a partition stays active in the log. Once it is in controlled shutdown there, any
controller removes it from its ISRs, and rejects an ISR that includes it.
"""

from typing import Final, NamedTuple

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.partition_change import without
from quorate.controller.wording import listed
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.table import Page
from quorate.metadata.records import NO_LEADER

_WORK_PER_PAGE: Final = 8
"""Searching a page costs as much as checking this many partitions."""


class Obstacle(NamedTuple):
    """A partition that needs the broker until one of the `awaited` brokers has joined its ISR."""

    partition: str
    min_isr: int
    awaited: tuple[int, ...]

    def __str__(self) -> str:
        return (
            f"{self.partition} would fall below min.insync.replicas={self.min_isr}, and waits for "
            f"{'broker' if len(self.awaited) == 1 else 'one of the brokers'} {listed(self.awaited)} to join its ISR"
        )


class ShutdownCheck:
    """An incremental search for one obstacle.

    The result must hold for the newest ISRs and broker states. So each step reads the pages that have changed since
    they were cleared, and the search starts again when a broker has changed.
    """

    def __init__(self, broker_id: int) -> None:
        self.obstacle: Obstacle | None = None
        self.is_done = False
        self._broker_id = broker_id
        self._cleared: dict[int, Page] = {}
        self._min_isrs: dict[bytes, int] = {}
        self._cluster: object = None
        self._configs: object = None

    def advance(self, context: Context) -> None:
        """Checks one slice of partitions. Once it `is_done`, a further call brings the result up to date."""
        image = context.image
        # Configs count only between two searches, or a stream of config changes would keep one from ending.
        if image.cluster is not self._cluster or (self.is_done and image.configs is not self._configs):
            self._cleared.clear()
            self._min_isrs.clear()
            self._cluster = image.cluster
            self._configs = image.configs
        self.obstacle = None
        self.is_done = False
        work = 0
        for number, page in enumerate(image.topics.table.pages):
            if self._cleared.get(number) is page:
                continue
            if work >= context.partitions_per_slice:
                return
            slots = [slot for slot, pattern, at in page.replicas_on(self._broker_id) if at in pattern.isr]
            self.obstacle = self._first_obstacle(context, page, slots)
            if self.obstacle is not None:
                break
            self._cleared[number] = page
            work += len(slots) + _WORK_PER_PAGE
        self.is_done = True

    def _first_obstacle(self, context: Context, page: Page, slots: list[int]) -> Obstacle | None:
        topics = context.image.topics.by_key
        for slot in slots:
            topic_id = page.topic_ids[slot]
            if topic_id not in self._min_isrs:
                self._min_isrs[topic_id] = context.min_isr(topics[topic_id].name)
            min_isr = self._min_isrs[topic_id]
            awaited = _awaited_replicas(context, self._broker_id, page.partition(slot), min_isr)
            if awaited:
                return Obstacle(f"{topics[topic_id].name}-{page.indexes[slot]}", min_isr, awaited)
        return None


def _awaited_replicas(
    context: Context, broker_id: int, partition: PartitionRegistration, min_isr: int
) -> tuple[int, ...]:
    """Returns the replicas that could take the broker's place in the ISR, if it is needed and waiting can help."""
    # A broker that was just allowed to stop is still in the ISRs that its slices have not reached.
    in_sync = [member for member in partition.isr if context.is_active(member)]
    if len(in_sync) != min_isr or partition.leader == NO_LEADER:
        return ()
    staying = without(partition.replicas, broker_id, *partition.removing_replicas)
    if len(staying) < min_isr:
        return ()
    outside = without(partition.replicas, *in_sync)
    return tuple(sorted(replica for replica in outside if _may_catch_up(context, partition, replica)))


def _may_catch_up(context: Context, partition: PartitionRegistration, replica: int) -> bool:
    """Tells whether a replica can join the ISR, if necessary after the restart of its stopped broker.

    A Kafka broker that has asked to shut down stops fetching the partitions in whose ISR it is not.
    """
    if context.broker(replica) is None or replica in context.waiting_brokers:
        return False
    directory = partition.directory(replica)
    return not context.is_active(replica) or directory is None or not context.has_failed(replica, directory)
