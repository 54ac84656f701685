"""Defines `Changes`, which tells metadata publishers the topics, brokers and other entries that differ between two
images.

A delta gets its changes from the records. After a snapshot is loaded, `difference` computes them by comparing the two
images, and skips shared parts.
"""

import uuid
from collections.abc import Callable, Hashable, Iterator, Mapping
from functools import cached_property, partial
from typing import Any

import attrs
from immutables import Map

from quorate.metadata.acls.permissions import Acl
from quorate.metadata.ids import NodeId
from quorate.metadata.image.cluster import BrokerRegistration, ControllerRegistration
from quorate.metadata.image.configs import Resource
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.security import DelegationToken, ScramCredential, UserAndMechanism
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.image.topics import TopicImage, TopicsImage


class Deferred[K: Hashable, V](Mapping[K, V]):
    """A mapping that is computed at its first use: few callers read it, and it may have millions of entries."""

    def __init__(self, compute: Callable[[], Mapping[K, V]]) -> None:
        self._compute = compute

    @cached_property
    def _content(self) -> Mapping[K, V]:
        return self._compute()

    def __getitem__(self, key: K) -> V:
        return self._content[key]

    def __iter__(self) -> Iterator[K]:
        return iter(self._content)

    def __len__(self) -> int:
        return len(self._content)


@attrs.frozen(kw_only=True)
class Changes:
    """The entries that changed between two metadata images. None marks a removed entry.

    A delta may list something that was written with the value it had; a difference lists real changes only.
    """

    created_topics: Mapping[uuid.UUID, str]
    """The name of each new topic, by id."""
    deleted_topics: Mapping[uuid.UUID, TopicImage]
    """Each deleted topic as it was, by id."""
    changed_topics: Mapping[uuid.UUID, Mapping[int, PartitionRegistration]]
    """Each changed partition as it is now, by topic id and number. Created topics are here with all partitions."""
    changed_brokers: Mapping[NodeId, BrokerRegistration | None]
    changed_controllers: Mapping[NodeId, ControllerRegistration | None]
    changed_configs: Mapping[Resource, Mapping[str, str | None]]
    changed_features: Mapping[str, int | None]
    changed_quotas: Mapping[QuotaKey, Mapping[str, float | None]]
    changed_acls: Mapping[uuid.UUID, Acl | None]
    changed_credentials: Mapping[UserAndMechanism, ScramCredential | None]
    changed_tokens: Mapping[str, DelegationToken | None]
    producer_ids_changed: bool
    migration_changed: bool
    recoveries_changed: bool

    def __repr__(self) -> str:
        """Names only the kinds of changes, since keys and values may be secrets."""
        return f"Changes({', '.join(name for name in attrs.fields_dict(Changes) if getattr(self, name))})"

    def __bool__(self) -> bool:
        """Tells whether anything changed."""
        return any(getattr(self, field.name) for field in attrs.fields(Changes))


def difference(before: MetadataImage, after: MetadataImage) -> Changes:
    """Returns the changes from one image to the other. Each part is sorted, topics by name."""
    created, deleted, changed = _topic_changes(before.topics, after.topics)
    return Changes(
        created_topics=created,
        deleted_topics=deleted,
        changed_topics=changed,
        changed_brokers=_changed_entries(before.cluster.brokers, after.cluster.brokers),
        changed_controllers=_changed_entries(before.cluster.controllers, after.cluster.controllers),
        changed_configs=_changed_inner_entries(
            dict(before.configs.resources()), dict(after.configs.resources())
        ),
        changed_features=_changed_entries(before.features.levels, after.features.levels),
        changed_quotas=_changed_inner_entries(dict(before.quotas.entities()), dict(after.quotas.entities())),
        changed_acls=_changed_entries(before.acls.by_id, after.acls.by_id),
        changed_credentials=_changed_entries(before.credentials.by_user, after.credentials.by_user),
        changed_tokens=_changed_entries(before.tokens.by_id, after.tokens.by_id),
        producer_ids_changed=before.producer_ids != after.producer_ids,
        migration_changed=_migration(before) != _migration(after),
        recoveries_changed=_recoveries(before) != _recoveries(after),
    )


def _migration(image: MetadataImage) -> object:
    return image.migration, image.migration_order, image.migration_claims


def _recoveries(image: MetadataImage) -> object:
    return image.recoveries, image.recovery_state, image.former_isrs


def _changed_entries[K: Hashable, V](before: Map[K, V], after: Map[K, V]) -> dict[K, V | None]:
    if before is after:
        return {}
    removed: dict[K, V | None] = {key: None for key in before if key not in after}
    changes = removed | {key: value for key, value in after.items() if before.get(key) != value}
    # The order of string keys differs between processes, and publishers act in the given order.
    return {key: changes[key] for key in sorted(changes, key=_sort_key)}


def _sort_key(key: Any) -> Any:
    """Hides from the type checkers that a `Hashable` need not be sortable. All keys of an image are."""
    return key


def _changed_inner_entries[K: Hashable, V](
    before: dict[K, Map[str, V]], after: dict[K, Map[str, V]]
) -> dict[K, dict[str, V | None]]:
    empty: Map[str, V] = Map()
    all_keys = [*after, *(key for key in before if key not in after)]
    pairs = ((key, _changed_entries(before.get(key, empty), after.get(key, empty))) for key in all_keys)
    return {key: changes for key, changes in pairs if changes}


_TopicChanges = tuple[
    dict[uuid.UUID, str], dict[uuid.UUID, TopicImage], dict[uuid.UUID, Mapping[int, PartitionRegistration]]
]


def _topic_changes(before: TopicsImage, after: TopicsImage) -> _TopicChanges:
    """Returns the created, the deleted and the changed topics. An id with a new name counts as deleted and created."""
    if before is after:
        return {}, {}, {}
    created: dict[uuid.UUID, str] = {}
    changed: dict[uuid.UUID, Mapping[int, PartitionRegistration]] = {}
    for topic in after:
        earlier = before.by_id(topic.id)
        if earlier is None or earlier.name != topic.name:
            created[topic.id] = topic.name
            changed[topic.id] = Deferred(partial(_changed_partitions, None, topic))
        elif earlier != topic:
            changed[topic.id] = Deferred(partial(_changed_partitions, earlier, topic))
    deleted = (topic for topic in before if topic.id in created or after.by_id(topic.id) is None)
    return created, {topic.id: topic for topic in deleted}, changed


def _changed_partitions(before: TopicImage | None, after: TopicImage) -> dict[int, PartitionRegistration]:
    if before is None:
        return dict(after.partitions())
    differing = ((index, after.partition(index)) for index in after.differences(before))
    return {index: partition for index, partition in differing if partition is not None}
