"""Topics with manual assignments are created, grown and deleted."""

from typing import Final

import attrs

from quorate.metadata.protocol import topics
from tests.e2e.differential.controllers import FORBIDDEN
from tests.e2e.differential.messages import MIN_ISR, UNCLEAN
from tests.e2e.differential.side import Side
from tests.e2e.differential.steps.configs import some_topic_configs
from tests.e2e.differential.world import TIMEOUT_MS, UNKNOWN_BROKER, NotNow, World

_ENOUGH_PARTITIONS: Final = 45
_ODD_NAMES: Final = (
    "__consumer_offsets",
    "__transaction_state",
    "__cluster_metadata",
    "..",
    "a b",
    "x" * 250,
    FORBIDDEN,
)


def _some_assignments(world: World, count: int, width: int) -> list[tuple[int, ...]]:
    placed = [world.some_replicas(width) for _ in range(count)]
    last = placed.pop()
    return [*placed, world.usually(last, (), last[1:], last + last, (UNKNOWN_BROKER, *last[1:]))]


def _some_user(world: World) -> str | None:
    """The user hasty exhausts its quota of mutations with its first request."""
    return "hasty" if world.chance(0.08) else None


def _new_topic(world: World) -> topics.CreatableTopic:
    rng = world.rng
    taken = [one for one in world.image.topics.names() if "." in one][:1]
    name = world.usually(
        next(world.new_names), *_ODD_NAMES, *taken, *(one.replace(".", "_") for one in taken)
    )
    placed = _some_assignments(world, rng.choice((1, 4, 10)), rng.choice((1, 2, 2, 3, 3, 3, 4, 8)))
    assignments = tuple(
        topics.CreatableReplicaAssignment(partition_index=index, broker_ids=replicas)
        for index, replicas in enumerate(placed)
    )
    settings = some_topic_configs(world) if world.chance(0.25) else {}
    if world.chance(0.2):
        settings[UNCLEAN] = "true"
    if world.chance(0.75):
        settings[MIN_ISR] = rng.choice("12235")
    configs = tuple(topics.CreatableTopicConfig(name=key, value=value) for key, value in settings.items())
    gap = attrs.evolve(assignments[0], partition_index=50)
    flaw = world.usually(
        {}, {"num_partitions": 1}, {"replication_factor": 1}, {"assignments": (*assignments, gap)}
    )
    return attrs.evolve(topics.CreatableTopic(name=name, assignments=assignments, configs=configs), **flaw)


async def create_topics(world: World) -> None:
    new = tuple(_new_topic(world) for _ in range(world.rng.choice((1, 1, 3))))
    request = topics.CreateTopicsRequest(
        topics=world.usually(new, new + new[:1]),
        validate_only=len(world.partitions) >= _ENOUGH_PARTITIONS or world.chance(0.1),
        timeout_ms=TIMEOUT_MS,
    )
    await world.send(request, user=_some_user(world))


async def create_partitions(world: World) -> None:
    name = world.some_topic()
    sides = world.comparison.ours, world.comparison.theirs
    ours, theirs = ([one for key, one in side.partitions.items() if key.topic == name] for side in sides)
    widths = {len(one.replicas) for one in ours + theirs}
    if len(widths) > 1 or any(one.is_reassigning for one in ours):
        raise NotNow  # the manual lists a difference in the replication factor
    placed = _some_assignments(world, world.rng.randint(1, 3), max(widths, default=1))
    topic = topics.CreatePartitionsTopic(
        name=name,
        count=len(ours) + world.usually(len(placed), 0, -1, 5),
        assignments=tuple(topics.CreatePartitionsAssignment(broker_ids=one) for one in placed),
    )
    request = topics.CreatePartitionsRequest(
        topics=world.usually((topic,), (topic, topic)), validate_only=world.chance(0.2), timeout_ms=TIMEOUT_MS
    )
    await world.send(request, user=_some_user(world))


async def delete_topic(world: World) -> None:
    """Prefers a topic with many partitions that have diverged."""
    name = world.rng.choice(
        [world.some_topic(), *sorted(key.topic for key in world.comparison.diverged)[::4]]
    )
    if name in world.undeletable:
        raise NotNow
    usual = [world.rng.choice(("name", "id"))]
    forms = world.usually(usual, usual * 2, ["name", "id"], ["both"], ["neither"])

    def request(side: Side) -> topics.DeleteTopicsRequest:
        by_name, by_id = {"name": name}, {"topic_id": side.topic_id(name)}
        fields = {"name": by_name, "id": by_id, "both": by_name | by_id, "neither": {}}
        entries = tuple(topics.DeleteTopicState(**fields[form]) for form in forms)
        return topics.DeleteTopicsRequest(topics=entries, timeout_ms=TIMEOUT_MS)

    await world.send(request, user=_some_user(world))


STEPS: Final = {create_topics: 10, create_partitions: 4, delete_topic: 4}
