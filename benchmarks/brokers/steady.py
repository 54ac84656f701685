"""ISR changes at a fixed rate, as the background of another measurement.

A fixed rate keeps the sides comparable: a faster controller would otherwise give its brokers more work.
"""

import contextlib
import itertools
from collections.abc import AsyncIterator, Sequence
from typing import Final

import attrs
import trio

from benchmarks.brokers.results import check_isr_changes
from benchmarks.brokers.swarm import Swarm
from benchmarks.controllers import requests
from benchmarks.controllers.partitions import Partition

REQUESTS_PER_S: Final = 50


def with_leader_first(partition: Partition) -> Partition:
    """Puts the ISR of a healthy partition in the order of its replicas, so that its last member is a follower."""
    return partition._replace(state=partition.state._replace(isr=partition.state.replicas))


@attrs.define
class _Group:
    """Partitions of one leader, which change together."""

    partitions: list[Partition]
    is_shrunk: bool = False
    lock: trio.Lock = attrs.Factory(trio.Lock)


class SteadyChanges:
    """The leaders take turns to shrink or expand ISRs. Nothing else may change these partitions."""

    def __init__(self, swarm: Swarm, partitions: Sequence[Partition], per_request: int) -> None:
        self._swarm = swarm
        by_leader: dict[int, list[Partition]] = {}
        for partition in map(with_leader_first, partitions):
            by_leader.setdefault(partition.state.leader, []).append(partition)
        batches = (itertools.batched(led, per_request, strict=False) for led in by_leader.values())
        self._groups = [
            _Group(list(batch))
            for turn in itertools.zip_longest(*batches)
            for batch in turn
            if batch and len(batch) == per_request
        ]
        self.changes = 0

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Makes changes during the block. Afterwards, all ISRs are full again."""
        async with trio.open_nursery() as changes, trio.open_nursery() as timer:
            timer.start_soon(self._start_changes, changes)
            yield
            timer.cancel_scope.cancel()
        for group in self._groups:
            if group.is_shrunk:
                await self._change(group)

    async def _start_changes(self, nursery: trio.Nursery) -> None:
        due = trio.current_time()
        for group in itertools.cycle(self._groups):
            async with group.lock:  # a leader waits for the response to a partition's previous change
                nursery.start_soon(self._change, group)
            due += 1 / REQUESTS_PER_S
            await trio.sleep_until(due)

    async def _change(self, group: _Group) -> None:
        async with group.lock:
            brokers = self._swarm.brokers
            epochs = {
                id: brokers[id].epoch for partition in group.partitions for id in partition.state.replicas
            }
            group.is_shrunk = not group.is_shrunk
            ((leader, (request,)),) = requests.alter_isrs(
                group.partitions,
                lambda isr: isr[:-1] if group.is_shrunk else isr,
                epochs,
                len(group.partitions),
            ).items()
            response = await brokers[leader].isr_channel.send(request)
            check_isr_changes([(request, response)], len(group.partitions))
            group.partitions = [
                partition._replace(partition_epoch=partition.partition_epoch + 1)
                for partition in group.partitions
            ]
            self.changes += len(group.partitions)
