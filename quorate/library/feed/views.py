"""Exposes an internal `MetadataImage` as the metadata feed's public `View`: lazy, read-only mappings of topics,
partitions, brokers, configurations, ACLs and quotas (pure). Creating a view takes constant time and copies nothing.
"""

import enum
from collections.abc import Mapping

from quorate.library.feed.mappings import LazyMapping, by_partition, is_pair
from quorate.library.feed.values import Acl, Broker, ConfigResource, Partition, QuotaEntity, Topic, View
from quorate.metadata.acls import permissions
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import uuid_from_text, uuid_to_text
from quorate.metadata.image.cluster import ClusterImage
from quorate.metadata.image.configs import ConfigsImage, Resource
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.security import AclsImage
from quorate.metadata.image.settings import QuotasImage
from quorate.metadata.image.topics import TopicImage, TopicsImage
from quorate.network.addresses import Address


def view_of(cluster_id: str, image: MetadataImage) -> View:
    """Returns the view of an image that has no secrets."""
    topics = _topics(image.topics)
    indexes = LazyMapping(str, len(topics), topics.keys, lambda name: _partitions_in(topics, name))
    partitions = by_partition(
        indexes, image.topics.partition_count, lambda name, index: topics[name].partitions[index]
    )
    return View(
        cluster_id=cluster_id,
        topics=topics,
        partitions=partitions,
        brokers=_brokers(image.cluster),
        configs=_configs(image.configs),
        acls=_acls(image.acls),
        quotas=_quotas(image.quotas),
    )


def _partitions_in(topics: Mapping[str, Topic], name: str) -> Mapping[int, Partition] | None:
    topic = topics.get(name)
    return None if topic is None else topic.partitions


def _topics(topics: TopicsImage) -> Mapping[str, Topic]:
    def find(name: str) -> Topic | None:
        topic = topics.by_name(name)
        if topic is None:
            return None
        partitions = LazyMapping(
            int, topic.partition_count, topic.indexes, lambda index: partition_of(topic, index)
        )
        return Topic(name=name, id=uuid_to_text(topic.id), partitions=partitions)

    return LazyMapping(str, topics.topic_count, lambda: topics.names_from(""), find)


def partition_of(topic: TopicImage, index: int) -> Partition | None:
    """Returns the partition of that number, or None."""
    state = topic.partition(index)
    if state is None:
        return None
    return Partition(
        leader=None if state.leader < 0 else state.leader,
        leader_epoch=state.leader_epoch,
        partition_epoch=state.partition_epoch,
        replicas=state.replicas,
        isr=state.isr,
        adding_replicas=state.adding_replicas,
        removing_replicas=state.removing_replicas,
        eligible_leader_replicas=state.eligible_leader_replicas,
    )


def _brokers(cluster: ClusterImage) -> Mapping[int, Broker]:
    def find(broker_id: int) -> Broker | None:
        broker = cluster.broker(broker_id)
        if broker is None:
            return None
        listeners = {
            listener.name: str(Address(listener.host, listener.port)) for listener in broker.listeners
        }
        return Broker(
            id=broker.id,
            epoch=broker.epoch,
            rack=broker.rack,
            listeners=frozendict(listeners),
            fenced=broker.fenced,
            in_controlled_shutdown=broker.in_controlled_shutdown,
        )

    return LazyMapping[int, Broker](int, len(cluster.brokers), lambda: sorted(cluster.brokers), find)


def config_resource(resource: Resource) -> ConfigResource:
    """Returns the public name of a resource."""
    resource_type, name = resource
    return _name(ResourceType, resource_type), name


def _configs(configs: ConfigsImage) -> Mapping[ConfigResource, Mapping[str, str]]:
    def find(resource: ConfigResource) -> Mapping[str, str] | None:
        if not is_pair(resource):
            return None
        type_name, name = resource
        # All keys of an unknown type count as sensitive, so the image has no such resource.
        resource_type = ResourceType.__members__.get(type_name)
        return None if resource_type is None else _sorted(configs.of(resource_type, name))

    return LazyMapping(
        tuple, len(configs), lambda: (config_resource(resource) for resource, _ in configs.resources()), find
    )


def _quotas(quotas: QuotasImage) -> Mapping[QuotaEntity, Mapping[str, float]]:
    return LazyMapping(
        tuple,
        len(quotas),
        lambda: (entity for entity, _ in quotas.entities()),
        lambda entity: _sorted(quotas.of(entity)),
    )


def _sorted[V](settings: Mapping[str, V]) -> Mapping[str, V] | None:
    """Returns a sorted, read-only copy, or None if it is empty. The image's own order differs between processes."""
    return frozendict(sorted(settings.items())) if settings else None


def _acls(acls: AclsImage) -> Mapping[str, Acl]:
    def find(acl_id: str) -> Acl | None:
        try:
            acl = acls.by_id[uuid_from_text(acl_id)]
        except KeyError, ValueError:
            return None
        return Acl(
            resource_type=_name(permissions.Resource, acl.resource_type),
            resource_name=acl.resource_name,
            pattern_type=_name(permissions.Pattern, acl.pattern_type),
            principal=acl.principal,
            host=acl.host,
            operation=_name(permissions.Operation, acl.operation),
            permission_type=_name(permissions.Permission, acl.permission_type),
        )

    return LazyMapping(str, len(acls), lambda: sorted(map(uuid_to_text, acls.by_id)), find)


def _name(kind: type[enum.IntEnum], number: int) -> str:
    """Returns an enum member's name, or the number as text if a later Kafka release has added it."""
    try:
        return kind(number).name
    except ValueError:
        return str(number)
