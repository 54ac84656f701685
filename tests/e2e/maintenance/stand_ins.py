"""Brokers that the controllers take for Kafka's, and that can hold any number of partitions.

Each is a process of Quorate's broker that registers without its mark. So no controller adds it to an ISR unasked:
`Replication` sends the AlterPartition requests of all leaders, as if every running follower caught up at once.
"""

import itertools
import sys
from collections import defaultdict
from typing import Final

import trio

import quorate
from quorate.metadata.ids import uuid_from_text
from quorate.metadata.protocol import brokers
from tests.rigs.cluster import Cluster

_WITHOUT_THE_MARK: Final = """
import runpy
import quorate.broker.main
quorate.broker.main.features.LIGHTWEIGHT = "stand.in"
runpy.run_module("quorate", run_name="__main__")
"""
LAUNCHER: Final = (sys.executable, "-P", "-c", _WITHOUT_THE_MARK)
_PARTITIONS_PER_ROUND: Final = 5_000


class Replication:
    """Follows the metadata, and expands the ISRs."""

    view: quorate.View

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._lagging = defaultdict[int, dict[tuple[str, int], quorate.Partition]](dict)
        """By follower, the partitions for which no request has succeeded since their last change."""
        self._changed = trio.Event()
        self._end_offset = 0
        self.expansions = 0

    def is_done(self, end_offset: int) -> bool:
        """Tells whether it has read the log up to this offset, and no follower lags."""
        return self._end_offset >= end_offset and not any(self._lagging.values())

    async def run(self) -> None:
        feed = quorate.Feed(self._cluster.bootstrap_controllers, timeout=self._cluster.within_s)
        async with feed, trio.open_nursery() as nursery:
            nursery.start_soon(self._expand_forever)
            async for update in feed:
                self.view, self._end_offset = update.view, update.offset + 1
                changed = {place: after for place, (_, after) in update.partitions.changed.items()}
                for place, partition in {**update.partitions.created, **changed}.items():
                    self._note(place, partition)
                self._changed.set()

    def _note(self, place: tuple[str, int], partition: quorate.Partition) -> None:
        for lagging in self._lagging.values():
            lagging.pop(place, None)
        for follower in partition.replicas:
            if follower not in partition.isr and partition.leader is not None:
                self._lagging[follower][place] = partition

    async def _expand_forever(self) -> None:
        while True:
            followers = [id for id, lagging in self._lagging.items() if lagging and self._is_running(id)]
            for follower in followers:
                await self._expand(follower)
            if not followers:
                self._changed = trio.Event()
                await self._changed.wait()

    def _is_running(self, broker_id: int) -> bool:
        broker = self.view.brokers[broker_id]
        return not broker.fenced and not broker.in_controlled_shutdown

    async def _expand(self, follower: int) -> None:
        view, lagging = self.view, self._lagging[follower]
        by_leader = defaultdict(dict)
        for place, partition in itertools.islice(lagging.items(), _PARTITIONS_PER_ROUND):
            by_leader[partition.leader][place] = partition
        for leader, partitions in by_leader.items():
            request = _request(view, leader, follower, partitions)
            response = await self._cluster.ask(await self._cluster.leader(), request)
            if response is None or response.error_code:
                continue
            # A partition is refused only after a change, which the feed will bring.
            self.expansions += sum(
                not result.error_code for topic in response.topics for result in topic.partitions
            )
            for place, partition in partitions.items():
                if lagging.get(place) is partition:
                    del lagging[place]


def _request(
    view: quorate.View, leader: int, follower: int, partitions: dict[tuple[str, int], quorate.Partition]
) -> brokers.AlterPartitionRequest:
    states = {
        id: brokers.BrokerState(broker_id=id, broker_epoch=broker.epoch)
        for id, broker in view.brokers.items()
    }
    by_topic = defaultdict(list)
    for (topic, index), partition in partitions.items():
        change = brokers.AlterPartitionRequestPartitionData(
            partition_index=index,
            leader_epoch=partition.leader_epoch,
            partition_epoch=partition.partition_epoch,
            new_isr_with_epochs=tuple(states[id] for id in (*partition.isr, follower)),
        )
        by_topic[topic].append(change)
    topics = tuple(
        brokers.AlterPartitionRequestTopicData(
            topic_id=uuid_from_text(view.topics[name].id), partitions=tuple(changes)
        )
        for name, changes in by_topic.items()
    )
    return brokers.AlterPartitionRequest(
        broker_id=leader, broker_epoch=states[leader].broker_epoch, topics=topics
    )
