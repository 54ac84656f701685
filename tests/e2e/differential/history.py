"""Draws the requests of a history from a seed. The brokers are only their requests, and no session expires."""

import itertools
import random
from collections.abc import Callable
from typing import Final
from uuid import UUID

from quorate.metadata.ids import LOST_DIRECTORY
from quorate.metadata.image.partition import PartitionRegistration
from tests.e2e.differential.comparison import Comparison
from tests.e2e.differential.side import MIN_ISR, Key, Replicas, Side

BROKERS: Final = (0, 2, 3, 255, 256, 1001, 65536, 2**31 - 1)
"""The controllers have the id 1."""
_MAX_TOPICS: Final = 8
_FLAWS: Final = ("leader epoch", "partition epoch", "broker epoch")


class History:
    def __init__(self, comparison: Comparison, seed: int) -> None:
        self._comparison, self._send, self._ours = comparison, comparison.send, comparison.ours
        self._rng = random.Random(seed)
        self._has_eligible_replicas = seed % 4 != 3
        self._directories = {id: [self._new_id() for _ in range(self._rng.randint(1, 3))] for id in BROKERS}
        self._failed: dict[int, list[UUID]] = {id: [] for id in BROKERS}
        self._new_names = (f"topic-{seed}-{number}" for number in itertools.count())
        self._stopped = set(BROKERS)

    async def run(self, steps: int) -> None:
        await self._clear()
        for id in BROKERS:
            await self._start(id)
            await self._heartbeat(id)
        weights = {
            self._fence: 7, self._unfence: 12, self._shut_down: 3, self._unregister: 1, self._start: 12,
            self._fail_directory: 2, self._assign_directory: 8, self._alter_partition: 25, self._create_topic: 12,
            self._create_partitions: 2, self._delete_topic: 1, self._reassign: 6, self._cancel: 3, self._elect: 4,
            self._set_min_isr: 2,
        }  # fmt: skip
        for step in self._rng.choices([*weights], [*weights.values()], k=steps):
            if self._comparison.has_diverged:
                return
            await step()

    async def _clear(self) -> None:
        """Histories share their controllers, because Kafka's start costs more than a history."""
        for side in (self._ours, self._comparison.theirs):
            for name in side.topic_names():
                await side.delete_topic(name)
            for id in side.image.cluster.brokers:
                await side.unregister(id)
            await side.set_min_isr("", 1)
            await side.set_feature("eligible.leader.replicas.version", int(self._has_eligible_replicas))

    # ---- choices

    def _new_id(self) -> UUID:
        return UUID(int=self._rng.getrandbits(126) | 1 << 100)

    def _is_active(self, id: int) -> bool:
        return self._ours.image.cluster.is_active(id)

    def _is_running(self, id: int) -> bool:
        return id not in self._stopped

    def _some_broker(self, wanted: Callable[[int], bool]) -> int | None:
        return self._rng.choice([*filter(wanted, BROKERS)] or [None])

    def _some_topic(self) -> str:
        return self._rng.choice([*self._ours.topic_names(), "missing"])

    def _some_partitions(self, wanted: Callable[[PartitionRegistration], bool], share: float) -> list[Key]:
        """A few others are among them, to be rejected."""
        partitions = self._ours.partitions.items()
        return [key for key, one in partitions if self._rng.random() < (share if wanted(one) else 0.02)]

    def _some_replicas(self, count: int) -> Replicas:
        registered = sorted(self._ours.image.cluster.brokers)
        return tuple(self._rng.sample(registered, min(count, len(registered))))

    def _online(self, id: int) -> list[UUID]:
        return [one for one in self._directories[id] if one not in self._failed[id]]

    # ---- brokers

    async def _heartbeat(self, id: int | None, wish: str = "run") -> None:
        if id is not None:
            await self._send(Side.heartbeat, id, tuple(self._failed[id]), wish)

    async def _fence(self) -> None:
        await self._heartbeat(self._some_broker(self._is_active), "fence")

    async def _unfence(self) -> None:
        await self._heartbeat(self._some_broker(lambda id: self._is_running(id) and not self._is_active(id)))

    async def _shut_down(self) -> None:
        if (id := self._some_broker(self._is_active)) is not None:
            await self._send(Side.shut_down, id, tuple(self._failed[id]))
            self._stopped.add(id)

    async def _unregister(self) -> None:
        id = self._rng.choice(BROKERS)
        await self._send(Side.unregister, id)
        self._stopped.add(id)

    async def _start(self, id: int | None = None) -> None:
        if id is None and (id := self._some_broker(self._stopped.__contains__)) is None:
            return
        if self._rng.random() < 0.5:  # new disks replace the failed ones
            self._directories[id] = self._online(id) + [self._new_id() for _ in self._failed[id]]
        self._failed[id] = []
        if self._ours.image.cluster.broker(id) is not None:
            await self._send(Side.unregister, id)  # Kafka would wait for the end of the former session
        await self._send(Side.register, id, self._new_id(), self._directories[id])
        self._stopped.remove(id)

    async def _fail_directory(self) -> None:
        id = self._some_broker(lambda id: self._is_active(id) and len(self._online(id)) > 1)
        if id is not None:
            self._failed[id].append(self._rng.choice(self._online(id)))
            await self._heartbeat(id)

    async def _assign_directory(self) -> None:
        if (id := self._some_broker(self._is_running)) is not None:
            offline = [*self._failed[id], LOST_DIRECTORY]
            directory = self._rng.choice(offline if self._rng.random() < 0.1 else self._online(id))
            keys = self._some_partitions(lambda one: id in one.replicas, 0.5)
            await self._send(Side.assign_directory, id, directory, keys)

    async def _alter_partition(self) -> None:
        if (id := self._some_broker(self._is_active)) is None:
            return
        rng, isrs = self._rng, {}
        for key in self._some_partitions(lambda one: one.leader == id, 0.8):
            followers = [one for one in self._ours.partitions[key].replicas if one != id]
            if rng.random() < 0.9:
                followers = [*filter(self._is_active, followers)]
            count = rng.choice((len(followers), rng.randint(0, len(followers))))
            isrs[key] = (id, *rng.sample(followers, count))
        flaws = {key: rng.choice(_FLAWS) for key in isrs if rng.random() < 0.1}
        await self._send(Side.alter_partition, id, isrs, flaws)

    # ---- administrators

    async def _create_topic(self) -> None:
        rng = self._rng
        has_room = len(self._ours.topic_names()) < _MAX_TOPICS
        name = next(self._new_names) if has_room else rng.choice(self._ours.topic_names())
        width = rng.choice((1, 2, 2, 3, 3, 3, 4, 8))
        placed = [self._some_replicas(width) for _ in range(rng.choice((1, 4, 12)))]
        settings = {"unclean.leader.election.enable": rng.choice(("false", "false", "true"))}
        if rng.random() < 0.75:
            settings[MIN_ISR] = rng.choice("12235")
        await self._send(Side.create_topic, name, placed, settings)

    async def _create_partitions(self) -> None:
        name = self._some_topic()
        present = [one for key, one in self._ours.partitions.items() if key.topic == name]
        if any(one.is_reassigning for one in present):
            return  # the manual lists this difference, which would end the history
        width = len(present[0].replicas) if present else 1
        placed = [self._some_replicas(width) for _ in range(self._rng.randint(1, 3))]
        await self._send(Side.create_partitions, name, len(present) + len(placed), placed)

    async def _delete_topic(self) -> None:
        await self._send(Side.delete_topic, self._some_topic())

    async def _reassign(self) -> None:
        rng, targets = self._rng, {}
        for key in self._some_partitions(lambda one: not one.is_reassigning, 0.2):
            kept = [one for one in self._ours.partitions[key].replicas if rng.random() < 0.7]
            target = sorted({*kept, *self._some_replicas(rng.randint(0, 3))})
            targets[key] = tuple(rng.sample(target, len(target)))
        await self._send(Side.reassign, targets)
        await self._send(Side.list_reassignments)

    async def _cancel(self) -> None:
        await self._send(Side.cancel, self._some_partitions(lambda one: one.is_reassigning, 0.5))

    async def _elect(self) -> None:
        is_unclean = self._rng.random() < 0.4
        await self._send(Side.elect, is_unclean, self._some_partitions(lambda _: True, 0.5))

    async def _set_min_isr(self) -> None:
        name = "" if self._rng.random() < 0.2 else self._some_topic()
        await self._send(Side.set_min_isr, name, self._rng.randint(1, 4))
