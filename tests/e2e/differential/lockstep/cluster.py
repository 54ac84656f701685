"""The processes and disks of a history's brokers, and the means by which steps choose and send."""

import random
from collections.abc import Callable, Mapping
from typing import Any
from uuid import UUID

import attrs

from quorate.controller.engine.events import PortState
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.protocol.table import APIS
from tests.controller.probed_brokers import Connection
from tests.e2e.differential.comparison import Event
from tests.e2e.differential.lockstep.oracle import version_of
from tests.e2e.differential.lockstep.pair import Pair
from tests.e2e.differential.side import Key
from tests.e2e.differential.steps.lifecycle import REGISTRATION
from tests.e2e.differential.world import NotNow


@attrs.define(eq=False)
class Broker:
    id: int
    disks: list[UUID]
    failed: list[UUID] = attrs.Factory(list)
    is_running: bool = False
    has_stopped_cleanly: bool = False
    wants_fence: bool = False
    wants_shutdown: bool = False
    heartbeats: Connection = attrs.Factory(Connection)
    fetches: Connection = attrs.Factory(Connection)
    port: PortState = PortState.UNKNOWN

    @property
    def online(self) -> list[UUID]:
        return [disk for disk in self.disks if disk not in self.failed]

    def stop(self, *, cleanly: bool = False) -> None:
        """The host stops answering too, so that nothing fences the broker early."""
        self.is_running, self.has_stopped_cleanly, self.port = False, cleanly, PortState.UNKNOWN
        self.heartbeats.is_open = self.fetches.is_open = False


def new_id(rng: random.Random) -> UUID:
    """No such id is reserved."""
    return UUID(int=rng.getrandbits(126) | 1 << 100)


@attrs.frozen(kw_only=True)
class Cluster:
    rng: random.Random
    pair: Pair
    brokers: Mapping[int, Broker]
    has_several_disks: bool
    changes_features: bool
    has_marks: bool

    @property
    def image(self) -> MetadataImage:
        return self.pair.state.image

    @property
    def partitions(self) -> Mapping[Key, PartitionRegistration]:
        return self.pair.state.partitions

    @property
    def running(self) -> list[Broker]:
        return [broker for broker in self.brokers.values() if broker.is_running]

    def epoch_of(self, broker_id: int) -> int:
        registration = self.image.cluster.broker(broker_id)
        return -1 if registration is None else registration.epoch

    def is_unfenced(self, broker: Broker) -> bool:
        registration = self.image.cluster.broker(broker.id)
        return registration is not None and not registration.fenced

    def chance(self, share: float) -> bool:
        return self.rng.random() < share

    def some_broker(self, matches: Callable[[Broker], object] = bool, *, is_running: bool = True) -> Broker:
        candidates = [
            broker for broker in self.brokers.values() if broker.is_running == is_running and matches(broker)
        ]
        if not candidates:
            raise NotNow
        return self.rng.choice(candidates)

    def some_partitions(
        self, share: float, matches: Callable[[PartitionRegistration], object] = bool
    ) -> list[Key]:
        return [
            key for key, partition in self.partitions.items() if matches(partition) and self.chance(share)
        ]

    def some_topic(self) -> str:
        if not self.partitions:
            raise NotNow
        return self.rng.choice([*self.partitions]).topic

    def topic_id(self, name: str) -> UUID:
        return self.image.topics.by_name(name).id

    def send(self, request: Any, sender: Broker | None = None, *, may_follow_kafka: bool = True) -> None:
        name = APIS[request.api_key].name
        event = Event(REGISTRATION if name == "BrokerRegistration" else name, sender and sender.id, request)
        self.pair.step(event, lambda: self.submit(request, sender), may_follow_kafka=may_follow_kafka)

    def submit(self, request: Any, sender: Broker | None) -> int:
        """Queues a request at Quorate's leader, and returns its token."""
        connection = Connection() if sender is None else sender.heartbeats
        return self.pair.leader.submit(request, api_version=version_of(request), connected=connection)
