"""Registrations that are repeated or wrong, outdated epochs, other controllers, and blocks of producer ids."""

from typing import Final

import attrs

from quorate.metadata.ids import LOST_DIRECTORY
from quorate.metadata.protocol import brokers
from quorate.metadata.records.features import UNREGISTERED_CONTROLLERS_SINCE
from tests.e2e.differential.plan import CONTROLLER_ID
from tests.e2e.differential.stand_ins import listeners_at, supported_features
from tests.e2e.differential.world import UNKNOWN_BROKER, NotNow, World

_OBSERVER: Final = 50


async def register_again(world: World) -> None:
    """A broker does so after an upgrade of metadata.version. Its cordon is forgotten until the next heartbeat."""
    broker = world.some_broker(lambda one: one.is_running)
    await world.comparison.send(broker.registration, broker=broker.id)
    await world.heartbeat(broker)


async def register_wrongly(world: World) -> None:
    other = world.some_broker(world.is_active)
    incarnation, disk = world.new_ids(2)
    new = attrs.evolve(other, id=UNKNOWN_BROKER, incarnation=incarnation, disks=[disk])
    too_old = tuple(attrs.evolve(one, max_supported_version=1) for one in new.features)
    flaws = [
        {"broker_id": other.id},
        {"cluster_id": "YW5vdGhlci1jbHVzdGVyIQ"},
        {"is_migrating_zk_broker": True},
        {"log_dirs": ()},
        {"log_dirs": (LOST_DIRECTORY,)},
        {"log_dirs": (disk, disk)},
        {"log_dirs": tuple(other.online)},
        {"features": too_old},
        {"features": new.features[1:]},
    ]
    if world.image.features.level("group.version"):
        flaws += [{"features": new.features[:1]}] * 2
    flaw = world.rng.choice(flaws)
    await world.send(lambda side: attrs.evolve(new.registration(side), **flaw))


async def send_outdated_heartbeat(world: World) -> None:
    id = world.rng.choice([*world.brokers, UNKNOWN_BROKER])
    await world.send(brokers.BrokerHeartbeatRequest(broker_id=id, broker_epoch=0, current_metadata_offset=0))


async def allocate_producer_ids(world: World) -> None:
    id, age = world.rng.choice([*world.brokers, UNKNOWN_BROKER]), world.usually(0, 1)
    await world.send(
        lambda side: brokers.AllocateProducerIdsRequest(broker_id=id, broker_epoch=side.epoch_of(id) - age)
    )


async def register_controller(world: World) -> None:
    """One of Kafka 3.9 blocks upgrades of features."""
    (incarnation,) = world.new_ids(1)
    features = supported_features(is_kafka_3=world.chance(0.3))
    await world.send(
        lambda side: brokers.ControllerRegistrationRequest(
            controller_id=_OBSERVER,
            incarnation_id=incarnation,
            listeners=listeners_at(side, "CONTROLLER"),
            features=features,
        )
    )


async def unregister_controller(world: World) -> None:
    is_too_early = world.image.features.metadata_version < UNREGISTERED_CONTROLLERS_SINCE
    if world.plan.is_kafka_3 or (is_too_early and _OBSERVER in world.image.cluster.controllers):
        raise NotNow  # only ours can do it then, as the manual says
    await world.send(
        brokers.UnregisterControllerRequest(controller_id=world.usually(_OBSERVER, CONTROLLER_ID))
    )


STEPS: Final = {
    register_again: 1,
    register_wrongly: 2,
    send_outdated_heartbeat: 0.5,
    allocate_producer_ids: 2,
    register_controller: 0.5,
    unregister_controller: 1,
}
