"""Leaders change their ISRs, and an administrator reassigns partitions and orders elections."""

from collections.abc import Mapping
from typing import Final

from quorate.metadata.protocol import brokers, topics
from tests.e2e.differential.side import Key, Side, by_topic
from tests.e2e.differential.stand_ins import StandIn
from tests.e2e.differential.world import TIMEOUT_MS, UNKNOWN_BROKER, World

_FLAWS: Final = (
    "old leader epoch", "future leader epoch", "old partition epoch", "future partition epoch", "old broker epoch",
    "no leader", "no replica", "recovering",
)  # fmt: skip

Replicas = tuple[int, ...]


async def _alter_partition(
    world: World, leader: StandIn, isrs: Mapping[Key, Replicas], flaws: Mapping[Key, str]
) -> None:
    has_epochs = world.chance(0.7)  # version 2 has none

    def change(side: Side, key: Key) -> brokers.AlterPartitionRequestPartitionData:
        partition, flaw = side.partitions.get(key), flaws.get(key)
        leader_epoch, epoch = (partition.leader_epoch, partition.partition_epoch) if partition else (0, 0)
        isr = {"no leader": isrs[key][1:], "no replica": (*isrs[key], UNKNOWN_BROKER)}.get(flaw, isrs[key])
        age = int(flaw == "old broker epoch")
        return brokers.AlterPartitionRequestPartitionData(
            partition_index=key.partition,
            leader_epoch=leader_epoch + {"old leader epoch": -1, "future leader epoch": 1}.get(flaw, 0),
            partition_epoch=epoch + {"old partition epoch": -1, "future partition epoch": 1}.get(flaw, 0),
            leader_recovery_state=int(flaw == "recovering"),
            new_isr_with_epochs=tuple(
                brokers.BrokerState(
                    broker_id=one, broker_epoch=side.epoch_of(one) - age if has_epochs else -1
                )
                for one in isr
            ),
        )

    def request(side: Side) -> brokers.AlterPartitionRequest:
        changes = tuple(
            brokers.AlterPartitionRequestTopicData(
                topic_id=side.topic_id(name), partitions=tuple(change(side, key) for key in keys)
            )
            for name, keys in by_topic(isrs)
        )
        return brokers.AlterPartitionRequest(
            broker_id=leader.id, broker_epoch=side.epoch_of(leader.id), topics=changes
        )

    await world.send(request, broker=leader.id)


async def change_isrs(world: World) -> None:
    rng, partitions, isrs = world.rng, world.partitions, {}
    leaders = {one.leader for one in partitions.values()}
    running = [one for one in world.brokers.values() if one.is_running]
    if not running:
        return
    leader = rng.choice([one for one in running if one.id in leaders] or running)
    for key in world.some_partitions(lambda one: one.leader == leader.id, 0.8):
        replicas = partitions[key].replicas if key in partitions else ()
        followers = [one for one in replicas if one != leader.id]
        if world.chance(0.9):
            followers = [one for one in followers if world.is_active(world.brokers[one])]
        count = len(followers) if world.chance(0.6) else rng.randint(0, len(followers))
        isrs[key] = (leader.id, *rng.sample(followers, count))
    await _alter_partition(
        world, leader, isrs, {key: rng.choice(_FLAWS) for key in isrs if world.chance(0.12)}
    )


async def _reassign(world: World, targets: Mapping[Key, Replicas | None]) -> None:
    entries = tuple(
        topics.ReassignableTopic(
            name=name,
            partitions=tuple(
                topics.ReassignablePartition(partition_index=key.partition, replicas=targets[key])
                for key in keys
            ),
        )
        for name, keys in by_topic(targets)
    )
    may_change_factor = world.plan.is_kafka_3 or world.chance(0.75)
    await world.send(
        topics.AlterPartitionReassignmentsRequest(
            topics=entries, allow_replication_factor_change=may_change_factor, timeout_ms=TIMEOUT_MS
        )
    )


async def reassign(world: World) -> None:
    rng, partitions, targets = world.rng, world.partitions, {}
    for key in world.some_partitions(lambda _: True, 0.12):
        replicas = partitions[key].replicas if key in partitions else ()
        kept = [one for one in replicas if world.chance(0.7)]
        target = sorted({*kept, *world.some_replicas(rng.randint(0, 3))})
        targets[key] = tuple(rng.sample(target, len(target)))
    await _reassign(world, targets)


async def cancel_reassignments(world: World) -> None:
    await _reassign(world, dict.fromkeys(world.some_partitions(lambda one: one.is_reassigning, 0.5)))


async def list_reassignments(world: World) -> None:
    chosen = tuple(
        topics.ListPartitionReassignmentsTopics(
            name=name, partition_indexes=tuple(key.partition for key in keys)
        )
        for name, keys in by_topic(world.some_partitions(lambda _: True, 0.5))
    )
    wanted = world.rng.choice((chosen, None))
    await world.send(topics.ListPartitionReassignmentsRequest(topics=wanted, timeout_ms=TIMEOUT_MS))


async def elect(world: World) -> None:
    chosen = tuple(
        topics.TopicPartitions(topic=name, partitions=tuple(key.partition for key in keys))
        for name, keys in by_topic(world.some_partitions(lambda _: True, 0.5))
    )
    await world.send(
        topics.ElectLeadersRequest(
            election_type=int(world.chance(0.3)),
            topic_partitions=None if world.chance(0.3) else chosen,
            timeout_ms=TIMEOUT_MS,
        )
    )


STEPS: Final = {change_isrs: 32, reassign: 6, cancel_reassignments: 3, list_reassignments: 2, elect: 5}
