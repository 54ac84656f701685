"""The controllers place replicas. The result is random, so its properties are compared, and the topic is deleted."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, Final

from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.protocol import topics
from tests.e2e.differential.comparison import Event
from tests.e2e.differential.controllers import FORBIDDEN
from tests.e2e.differential.outcomes import Fields
from tests.e2e.differential.side import Side
from tests.e2e.differential.wire import Route
from tests.e2e.differential.world import TIMEOUT_MS, World

PLACEMENT: Final = "the placement"
_MANY: Final = 840
"""With so many partitions, chance hides neither a broker nor a skew."""
TOO_MANY: Final = 2_000_000
_TOLERANCE: Final = 1.25
"""Our busiest broker may have this multiple of the load of Kafka's busiest."""


def _properties(world: World, placed: Sequence[PartitionRegistration]) -> Fields:
    is_active = world.image.cluster.is_active
    found = {
        "partitions": len(placed),
        "distinct replicas": {len(set(one.replicas)) for one in placed},
        "the first replica leads": all(one.leader == one.replicas[0] for one in placed),
        "the active replicas are in sync": all(
            one.isr == tuple(filter(is_active, one.replicas)) for one in placed
        ),
    }
    if len(placed) >= _MANY:
        found["fewest racks"] = min(len({world.plan.racks[id] for id in one.replicas}) for one in placed)
        found["leaders"] = {one.leader for one in placed}
        found["directories"] = {(one.leader, one.directories[0]) for one in placed}
    return found


def _loads(world: World, placed: Sequence[PartitionRegistration]) -> dict[str, float]:
    """Returns the busiest broker's shares of what is online."""
    racks = world.plan.racks

    def most(brokers: Iterable[int]) -> float:
        counts = Counter(brokers)
        return max(counts.values()) / counts.total() if counts else 0

    def most_leaders_without(failed: set[int]) -> float:
        survivors = ([id for id in one.isr if id not in failed] for one in placed)
        return most(isr[0] for isr in survivors if isr)

    whole_racks = [{id for id in racks if racks[id] == rack} for rack in set(racks.values())]
    return {
        "most replicas": most(id for one in placed for id in one.isr),
        "most leaders": most_leaders_without(set()),
        "most leaders after a broker fails": max(most_leaders_without({id}) for id in racks),
        "most leaders after a rack fails": max(map(most_leaders_without, whole_racks)),
    }


async def _place(world: World, name: str, request: Any) -> None:
    comparison = world.comparison
    event, *responses = await comparison.ask(request)
    ours, theirs = comparison.read_responses(event, *responses)
    await comparison.on_both(Side.catch_up)
    sides = comparison.ours, comparison.theirs
    placed = [[one for key, one in side.partitions.items() if key.topic == name] for side in sides]
    ours[PLACEMENT], theirs[PLACEMENT] = (_properties(world, one) for one in placed)
    if min(map(len, placed)) >= _MANY:
        our_loads, their_loads = (_loads(world, one) for one in placed)
        for load, share in our_loads.items():
            if share > their_loads[load] * _TOLERANCE:
                ours[PLACEMENT][load], theirs[PLACEMENT][load] = share, their_loads[load]
    comparison.note(event, ours, theirs)


async def place_topic(world: World) -> None:
    rng = world.rng
    name = FORBIDDEN if world.plan.has_policies and world.chance(0.1) else "placed"
    registered = len(world.image.cluster.brokers)
    refused = (
        (0, -2) if world.plan.is_kafka_3 else (0, -2, TOO_MANY)
    )  # 3.9 would place them before it refuses
    topic = topics.CreatableTopic(
        name=name,
        num_partitions=world.usually(rng.choice((-1, 1, 6, _MANY)), *refused),
        replication_factor=world.usually(rng.choice((-1, 2, 3, 3, registered)), 0, -2, registered + 1),
    )
    creation = topics.CreateTopicsRequest(
        topics=(topic,), validate_only=world.chance(0.1), timeout_ms=TIMEOUT_MS
    )
    await _place(world, name, creation)
    if topic.num_partitions != _MANY and world.chance(0.5):
        grown = topics.CreatePartitionsTopic(name=name, count=rng.choice((6, 12, 12, _MANY, *refused)))
        await _place(world, name, topics.CreatePartitionsRequest(topics=(grown,), timeout_ms=TIMEOUT_MS))
    deletion = topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name=name),), timeout_ms=TIMEOUT_MS)
    await world.comparison.ask(deletion, Route(version=6))
    await world.comparison.compare(Event("the deletion of the placed topic"))


STEPS: Final = {place_topic: 4}
