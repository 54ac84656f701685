"""Configs change through both APIs, and so do feature levels.

The values of brokers' configs are all valid, because Kafka's controller leaves their check to the forwarding broker.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.protocol import configs, features
from quorate.metadata.records.features import (
    CORDONED_DIRECTORIES_SINCE,
    DEFAULT_METADATA_VERSION,
    ELR_VERSION,
    METADATA_VERSION,
)
from tests.e2e.differential.controllers import FORBIDDEN
from tests.e2e.differential.messages import MIN_ISR, UNCLEAN
from tests.e2e.differential.plan import CONTROLLER_ID, NEWEST_LEVEL
from tests.e2e.differential.wire import Route
from tests.e2e.differential.world import TIMEOUT_MS, UNKNOWN_BROKER, NotNow, World

Choices = Mapping[str, Sequence[str | None]]
Values = dict[str, str | None]

NO_BROKER_ID: Final = "first"
_SET, _DELETE, _APPEND, _SUBTRACT = range(4)
_UPGRADE, _SAFE_DOWNGRADE, _UNSAFE_DOWNGRADE = 1, 2, 3
_CORDONED: Final = "cordoned.log.dirs"
_OF_TOPICS: Final[Choices] = {
    "retention.ms": ("-1", "86400000", "86400000", "-2", "soon", FORBIDDEN, None),
    "cleanup.policy": ("compact", "delete", "compact,delete", "shred"),
    "compression.type": ("zstd", "producer", "zip"),
    "min.cleanable.dirty.ratio": ("0.010", "0.5", "2"),
    "segment.bytes": ("1000000", "1048576", "1073741824"),
    "leader.replication.throttled.replicas": ("0:2", "0:2,1:3", "*", ""),
}
_RARE_OF_TOPICS: Final[Choices] = {
    "message.downconversion.enable": ("false",),
    "message.timestamp.difference.max.ms": ("60000",),
    "message.format.version": ("3.0",),
    "no.such.key": ("1",),
    _CORDONED: ("/a",),
}
_OF_BROKERS: Final[Choices] = {
    "log.retention.ms": ("3600000", "-1"),
    "log.cleanup.policy": ("compact", "delete"),
    "message.max.bytes": ("2000000",),
    MIN_ISR: ("1", "2"),
}
_CORDONS: Final[Choices] = {_CORDONED: ("/a", "/a,/b", "")}
_OF_CLIENT_METRICS: Final[Choices] = {
    "metrics": ("org.apache.kafka.producer.", "a,b"),
    "interval.ms": ("1000", "60000", "1"),
    "match": ("client_id=app.*", "colour=red"),
}
_OF_GROUPS: Final[Choices] = {
    "consumer.session.timeout.ms": ("50000", "55000", "0"),
    "share.auto.offset.reset": ("earliest", "never"),
}
_OTHER_FEATURES: Final = (
    "group.version",
    "transaction.version",
    "share.version",
    "kraft.version",
    "no.such.version",
)


def _some_values(world: World, choices: Choices) -> Values:
    return {key: world.rng.choice(choices[key]) for key in world.rng.choices([*choices], k=2)}


def some_topic_configs(world: World) -> Values:
    return _some_values(world, world.usually(_OF_TOPICS, _RARE_OF_TOPICS))


def _some_resource(world: World) -> tuple[ResourceType, str, Values]:
    broker = str(world.usually(min(world.brokers), UNKNOWN_BROKER, NO_BROKER_ID))
    candidates = [
        *[(ResourceType.TOPIC, world.some_topic(), some_topic_configs(world))] * 4,
        (ResourceType.BROKER, "", _some_values(world, _OF_BROKERS)),
        (ResourceType.BROKER, broker, _some_values(world, _OF_BROKERS)),
        (ResourceType.CLIENT_METRICS, world.usually("apps", ""), _some_values(world, _OF_CLIENT_METRICS)),
    ]
    if not world.plan.is_kafka_3:
        candidates.append((ResourceType.GROUP, world.usually("readers", ""), _some_values(world, _OF_GROUPS)))
        candidates.append((ResourceType.BROKER, str(CONTROLLER_ID), {"message.max.bytes": "3000000"}))
        candidates.append((ResourceType.BROKER, broker, _some_values(world, _CORDONS)))
    return world.rng.choice(candidates)


async def _send(world: World, request: Any, route: Route | None = None) -> None:
    theirs = world.comparison.theirs
    with_eligible = [key for key, one in theirs.partitions.items() if one.eligible_leader_replicas]
    await world.send(request, route)
    world.undeletable |= {
        key.topic for key in with_eligible if not theirs.partitions[key].eligible_leader_replicas
    }


def _one_change(world: World, key: str, value: str) -> configs.IncrementalAlterConfigsRequest:
    """For a topic, or as the default of the cluster."""
    name = "" if world.chance(0.2) else world.some_topic()
    change = configs.IncrementalAlterableConfig(
        name=key, config_operation=world.usually(_SET, _DELETE), value=value
    )
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=ResourceType.TOPIC if name else ResourceType.BROKER,
        resource_name=name,
        configs=(change,),
    )
    return configs.IncrementalAlterConfigsRequest(resources=(resource,))


async def set_min_isr(world: World) -> None:
    await _send(world, _one_change(world, MIN_ISR, world.rng.choice("1234")))


async def switch_unclean_elections(world: World) -> None:
    """The states are compared after a tick, because Kafka elects only at its periodic check."""
    await world.settle()
    await world.tick()
    event, *responses = await world.comparison.ask(
        _one_change(world, UNCLEAN, world.rng.choice(("true", "false")))
    )
    await world.pass_time()
    await world.comparison.compare(event, *world.comparison.read_responses(event, *responses))


async def alter_incrementally(world: World) -> None:
    resources = []
    for _ in range(world.rng.choice((1, 1, 2))):
        kind, name, values = _some_resource(world)
        changes = tuple(
            configs.IncrementalAlterableConfig(
                name=key, config_operation=_some_operation(world, kind, key, value), value=value
            )
            for key, value in values.items()
        )
        resources.append(
            configs.IncrementalAlterConfigsResource(resource_type=kind, resource_name=name, configs=changes)
        )
    request = configs.IncrementalAlterConfigsRequest(
        resources=tuple(resources), validate_only=world.chance(0.1)
    )
    await _send(world, request)


def _some_operation(world: World, kind: ResourceType, key: str, value: str | None) -> int:
    if value is None:
        return _DELETE
    if key == _CORDONED and world.image.features.metadata_version < CORDONED_DIRECTORIES_SINCE:
        return _SET  # only ours deletes it then, as the manual says
    if kind is ResourceType.CLIENT_METRICS:  # only ours can change their lists, as the manual says
        return world.usually(_SET, _DELETE)
    return world.rng.choices((_SET, _DELETE, _APPEND, _SUBTRACT), (6, 1, 1, 1))[0]


async def replace_configs(world: World) -> None:
    kind, name, values = _some_resource(world)
    entries = tuple(
        configs.AlterableConfig(name=key, value=value) for key, value in values.items() if value is not None
    )
    resource = configs.AlterConfigsResource(resource_type=kind, resource_name=name, configs=entries)
    resources = world.usually((resource,), (resource, resource))
    await _send(world, configs.AlterConfigsRequest(resources=resources, validate_only=world.chance(0.1)))


async def update_feature(world: World) -> None:
    rng = world.rng
    name = rng.choice((METADATA_VERSION, ELR_VERSION, rng.choice(_OTHER_FEATURES)))
    if world.plan.is_kafka_3:
        raise NotNow  # it has other features and levels, and reports errors in another place
    level = world.usually(rng.choice((0, 1, 1)), -1, 9)
    if name == METADATA_VERSION:
        level = world.usually(rng.randint(DEFAULT_METADATA_VERSION, NEWEST_LEVEL), 0, 90)
    fitting = _SAFE_DOWNGRADE if level < world.image.features.level(name) else _UPGRADE
    kind = world.usually(fitting, _UPGRADE, _SAFE_DOWNGRADE, _UNSAFE_DOWNGRADE)
    keeps_level = name == METADATA_VERSION and world.plan.level == DEFAULT_METADATA_VERSION
    request = features.UpdateFeaturesRequest(
        feature_updates=(
            features.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=kind),
        ),
        validate_only=keeps_level or world.chance(0.1),
        timeout_ms=TIMEOUT_MS,
    )
    # Kafka refuses all downgrades in version 0, as the manual says.
    await _send(world, request, None if kind == _UPGRADE else Route(version=rng.randint(1, 2)))


async def _set(
    world: World, kind: ResourceType, name: str, key: str, value: str | None, user: str | None = None
) -> None:
    operation = _DELETE if value is None else _SET
    change = configs.IncrementalAlterableConfig(name=key, config_operation=operation, value=value)
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=kind, resource_name=name, configs=(change,)
    )
    await _send(
        world, configs.IncrementalAlterConfigsRequest(resources=(resource,)), Route(version=1, user=user)
    )


async def enable_eligible_replicas(world: World) -> None:
    """That gives the cluster a min.insync.replicas, and takes away those of single brokers."""
    if world.plan.level == DEFAULT_METADATA_VERSION or world.image.features.level(ELR_VERSION):
        raise NotNow
    await _set(world, ResourceType.BROKER, "", MIN_ISR, None)
    await _set(world, ResourceType.BROKER, str(max(world.brokers)), MIN_ISR, "2")
    update = features.FeatureUpdateKey(feature=ELR_VERSION, max_version_level=1)
    await _send(world, features.UpdateFeaturesRequest(feature_updates=(update,), timeout_ms=TIMEOUT_MS))


async def narrow_cordon(world: World) -> None:
    """Only the broker may add a directory to its cordon. A controller may remove one."""
    if world.plan.is_kafka_3:
        raise NotNow
    broker = str(min(world.brokers))
    await _set(world, ResourceType.BROKER, broker, _CORDONED, "/a,/b", user="admin")
    await _set(world, ResourceType.BROKER, broker, _CORDONED, world.rng.choice(("/a", "/c")))


async def append_too_much(world: World) -> None:
    """Each half fits into a request, but their sum fits into no record."""
    if world.plan.is_kafka_3:
        raise NotNow  # it has no such check
    name, key = world.some_topic(), "follower.replication.throttled.replicas"
    first, second = (",".join(f"{10**9 + index}:{10**9 + id}" for index in range(800)) for id in (1, 2))
    await _set(world, ResourceType.TOPIC, name, key, first)
    change = configs.IncrementalAlterableConfig(name=key, config_operation=_APPEND, value=second)
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=ResourceType.TOPIC, resource_name=name, configs=(change,)
    )
    await _send(world, configs.IncrementalAlterConfigsRequest(resources=(resource,)))


STEPS: Final = {
    enable_eligible_replicas: 2,
    narrow_cordon: 0.5,
    append_too_much: 0.3,
    set_min_isr: 1.5,
    switch_unclean_elections: 1.5,
    alter_incrementally: 10,
    replace_configs: 4,
    update_feature: 4,
}
