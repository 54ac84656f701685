"""Log directories fail, are cordoned, added, replaced and retired, and replicas move between them."""

from collections.abc import Sequence
from typing import Final
from uuid import UUID

from quorate.metadata.ids import LOST_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.protocol import brokers
from tests.e2e.differential.side import Key, Side, by_topic
from tests.e2e.differential.stand_ins import StandIn
from tests.e2e.differential.world import NotNow, World

_MAX_DISKS: Final = 4


async def _assign(world: World, broker: StandIn, disk: UUID, moved: Sequence[Key]) -> None:
    def request(side: Side) -> brokers.AssignReplicasToDirsRequest:
        entries = tuple(
            brokers.AssignReplicasToDirsRequestTopicData(
                topic_id=side.topic_id(name),
                partitions=tuple(
                    brokers.AssignReplicasToDirsRequestPartitionData(partition_index=key.partition)
                    for key in keys
                ),
            )
            for name, keys in by_topic(moved)
        )
        target = brokers.AssignReplicasToDirsRequestDirectoryData(id=disk, topics=entries)
        return brokers.AssignReplicasToDirsRequest(
            broker_id=broker.id, broker_epoch=side.epoch_of(broker.id), directories=(target,)
        )

    await world.send(request, broker=broker.id)


def _replicas_outside(world: World, broker: StandIn, disks: Sequence[UUID]) -> list[Key]:
    partitions = world.comparison.ours.partitions.items()
    return [key for key, one in partitions if one.directory(broker.id) not in (None, *disks)]


def change_while_stopped(world: World, broker: StandIn) -> None:
    """A failed disk that is not removed works again, with its data."""
    removed = [one for one in broker.disks if world.chance(0.5 if one in broker.failed else 0.12)]
    broker.disks = [one for one in broker.disks if one not in removed]
    if not broker.disks or (len(broker.disks) < _MAX_DISKS and world.chance(0.3)):
        broker.disks += world.new_ids(1)
        broker.has_stopped_cleanly = False  # a broker claims that only if every disk has the proof
    if removed:
        world.messages.lose_disks(broker.id, removed)


async def report_homeless_replicas(world: World, broker: StandIn) -> None:
    """A starting broker creates the replicas of a missing disk on another one."""
    if homeless := _replicas_outside(world, broker, [*broker.disks, UNASSIGNED_DIRECTORY]):
        await _assign(world, broker, world.rng.choice(broker.online), homeless)


async def drain(world: World, broker: StandIn, disk: UUID) -> None:
    others = [one for one in broker.online if one != disk]
    moved = _replicas_outside(world, broker, [*others, *broker.failed, LOST_DIRECTORY])
    await _assign(world, broker, world.rng.choice(others), moved)


async def move_replicas(world: World) -> None:
    broker = world.some_broker(lambda one: one.is_running)
    disk = world.usually(world.rng.choice(broker.online), *broker.failed, LOST_DIRECTORY)
    keys = world.some_partitions(lambda one: broker.id in one.replicas, 0.5)
    unreadable = _replicas_outside(world, broker, [*broker.online, UNASSIGNED_DIRECTORY])
    world.messages.lose(broker.id, set(keys).intersection(unreadable) if disk in broker.online else keys)
    await _assign(world, broker, disk, keys)


async def fail_disk(world: World) -> None:
    broker = world.some_broker(lambda one: world.is_active(one) and len(one.online) > 1)
    broker.failed.append(world.rng.choice(broker.online))
    await world.heartbeat(broker)


async def cordon(world: World) -> None:
    """Ends the cordon of a broker that has one, so that most brokers can take new replicas."""
    if world.plan.is_kafka_3:
        raise NotNow
    cordoned = [one for one in world.brokers.values() if one.is_running and one.cordoned]
    broker = cordoned[0] if cordoned else world.some_broker(lambda one: one.is_running)
    broker.cordoned = () if cordoned else tuple(one for one in broker.online if world.chance(0.7))
    await world.heartbeat(broker)


STEPS: Final = {move_replicas: 7, fail_disk: 2, cordon: 3}
