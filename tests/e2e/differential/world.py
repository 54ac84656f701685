"""What the steps of a history share: the brokers, the clock, and the choices that many of them make."""

import itertools
import random
from collections.abc import Callable
from typing import Any, Final
from uuid import UUID

import trio

from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from tests.e2e.differential.comparison import Comparison, Event
from tests.e2e.differential.controllers import PATIENCE_S
from tests.e2e.differential.messages import Messages
from tests.e2e.differential.plan import SESSION_TICKS, TICK_MS, Plan
from tests.e2e.differential.side import MISSING, Key, Side
from tests.e2e.differential.stand_ins import StandIn, supported_features
from tests.e2e.differential.wire import Route

TIMEOUT_MS: Final = PATIENCE_S * 1000
UNKNOWN_BROKER: Final = 77


class NotNow(Exception):
    """The cluster has nothing to which the step applies."""


class World:
    def __init__(self, plan: Plan, comparison: Comparison) -> None:
        self.plan, self.comparison, self.send = plan, comparison, comparison.send
        self.rng = random.Random(plan.seed)
        features = supported_features(is_kafka_3=plan.is_kafka_3)
        self.brokers = {
            id: StandIn(id=id, rack=rack, features=features, disks=self.new_ids(self.rng.randint(1, 3)))
            for id, rack in plan.racks.items()
        }
        self.messages = Messages(comparison, self.brokers)
        self.new_names = (f"topic{'-._'[number % 3]}{number}" for number in itertools.count())
        self.undeletable: set[str] = set()
        """Kafka 4.4.0 fails at later registrations if a topic is deleted whose eligible replicas a change of
        min.insync.replicas has cleared."""
        comparison.after_event = lambda event: self.messages.follow(
            event, are_sessions_settled=self.is_settled
        )

    # ---- state

    @property
    def image(self) -> MetadataImage:
        return self.comparison.ours.image

    @property
    def partitions(self) -> dict[Key, PartitionRegistration]:
        """Those on which the controllers agree."""
        diverged = self.comparison.diverged
        return {key: one for key, one in self.comparison.ours.partitions.items() if key not in diverged}

    @property
    def is_settled(self) -> bool:
        """Whether every registration of a process that has ended is fenced."""
        registrations = self.image.cluster.brokers.items()
        return all(
            one.fenced or one.incarnation_id == self.brokers[id].incarnation for id, one in registrations
        )

    def is_active(self, broker: StandIn) -> bool:
        return broker.is_running and self.image.cluster.is_active(broker.id)

    # ---- choices

    def chance(self, share: float) -> bool:
        return self.rng.random() < share

    def usually(self, usual: Any, *others: Any) -> Any:
        return self.rng.choice(others) if self.chance(0.12) else usual

    def new_ids(self, count: int) -> list[UUID]:
        return [UUID(int=self.rng.getrandbits(126) | 1 << 100) for _ in range(count)]

    def some_broker(self, wanted: Callable[[StandIn], bool]) -> StandIn:
        candidates = [*filter(wanted, self.brokers.values())]
        if not candidates:
            raise NotNow
        return self.rng.choice(candidates)

    def some_topic(self) -> str:
        return self.rng.choice([*self.image.topics.names(), MISSING])

    def some_partitions(self, wanted: Callable[[PartitionRegistration], bool], share: float) -> list[Key]:
        """A few unwanted and unknown ones are among them, to be rejected."""
        keys = [key for key, one in self.partitions.items() if self.chance(share if wanted(one) else 0.02)]
        return keys + self.usually([], [Key(MISSING, 0)], [Key(self.some_topic(), 999)])

    def some_replicas(self, count: int) -> tuple[int, ...]:
        registered = sorted(self.image.cluster.brokers)
        return tuple(self.rng.sample(registered, min(count, len(registered))))

    # ---- time

    def route_of(self, broker: StandIn, api_key: int = BrokerHeartbeatRequest.api_key) -> Route:
        """Returns the route with the newest version, which drops no field."""
        return Route(version=self.comparison.versions_of(api_key)[-1], broker=broker.id)

    async def heartbeat(self, broker: StandIn) -> Any:
        has_newer_fields = broker.failed or broker.cordoned is not None
        return await self.send(
            broker.heartbeat, self.route_of(broker) if has_newer_fields else None, broker=broker.id
        )

    async def keep_alive(self, side: Side) -> None:
        """Every running broker repeats its last heartbeat, with the newest offset."""
        await side.catch_up()
        for broker in self.brokers.values():
            if broker.is_registered(side) and not broker.wants_shutdown:
                await side.call(broker.heartbeat(side), self.route_of(broker))

    async def pass_time(self) -> None:
        """Lets one tick pass without a comparison."""
        trio.lowlevel.current_clock().jump(TICK_MS / 1000)
        await self.comparison.on_both(Side.tick)
        await self.comparison.on_both(self.keep_alive)

    async def tick(self) -> None:
        await self.pass_time()
        await self.comparison.compare(Event("a tick"))

    async def settle(self) -> None:
        for _ in range(SESSION_TICKS):
            if not self.is_settled:
                await self.tick()
        assert self.is_settled, "neither controller has fenced a silent broker"
