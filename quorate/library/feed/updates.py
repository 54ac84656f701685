"""Builds the metadata feed's `Update` by comparing two metadata images. The update lists the created, changed and
deleted topics, partitions, brokers, configurations, ACLs and quotas (pure).

The deltas of a batch only say where to look. So a record that writes the value which was there is no change, and the
cost of an update grows with the batch, not with the cluster.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

import attrs

from quorate.library.feed.mappings import by_partition, selection
from quorate.library.feed.positions import Position
from quorate.library.feed.values import (
    Changes,
    ConfigResource,
    Partition,
    QuotaEntity,
    Reason,
    Topic,
    Update,
    View,
)
from quorate.library.feed.views import config_resource, partition_of, view_of
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.topics import TopicImage


@attrs.frozen(kw_only=True)
class _Keys:
    """The keys whose values may differ. A key may be repeated."""

    topics: list[str] = attrs.Factory(list)
    brokers: list[int] = attrs.Factory(list)
    configs: list[ConfigResource] = attrs.Factory(list)
    acls: list[str] = attrs.Factory(list)
    quotas: list[QuotaEntity] = attrs.Factory(list)


def update_between(
    before: MetadataImage | None,
    after: MetadataImage,
    *,
    reason: Reason,
    position: Position,
    deltas: Sequence[MetadataDelta] | None,
) -> Update:
    """Returns the update that leads to `after`. Without the `deltas` that lie between, it compares everything.

    `before` is None if the feed does not know which view its reader has.
    """
    from_scratch = before is None
    if before is None:
        before = MetadataImage.EMPTY
    old = view_of(position.log.cluster_id, before)
    new = view_of(position.log.cluster_id, after)
    keys = _all_keys(old, new) if deltas is None else _written_keys(deltas, after)
    comparison = _TopicComparison(old, new)
    for name in sorted(set(keys.topics)):
        comparison.add(name, before.topics.by_name(name), after.topics.by_name(name))
    return Update(
        reason=reason,
        from_scratch=from_scratch,
        offset=after.offset,
        position=position.text(),
        view=new,
        topics=comparison.topics(),
        partitions=comparison.partitions(),
        brokers=_compared(old.brokers, new.brokers, keys.brokers),
        configs=_compared(old.configs, new.configs, keys.configs),
        acls=_compared(old.acls, new.acls, keys.acls),
        quotas=_compared(old.quotas, new.quotas, keys.quotas),
    )


def has_changes(update: Update) -> bool:
    """Tells whether the view differs from the previous one. A partition changes only with its topic."""
    return any((update.topics, update.brokers, update.configs, update.acls, update.quotas))


def _all_keys(old: View, new: View) -> _Keys:
    return _Keys(
        topics=[*new.topics, *old.topics],
        brokers=[*new.brokers, *old.brokers],
        configs=[*new.configs, *old.configs],
        acls=[*new.acls, *old.acls],
        quotas=[*new.quotas, *old.quotas],
    )


def _written_keys(deltas: Sequence[MetadataDelta], after: MetadataImage) -> _Keys:
    keys = _Keys()
    for delta in deltas:
        written = delta.changes()
        keys.topics.extend(topic.name for topic in written.deleted_topics.values())
        for topic_id in written.changed_topics:  # it has the created ones too
            topic = after.topics.by_id(topic_id)
            if topic is not None:
                keys.topics.append(topic.name)
        keys.brokers.extend(written.changed_brokers)
        keys.configs.extend(map(config_resource, written.changed_configs))
        keys.acls.extend(map(uuid_to_text, written.changed_acls))
        keys.quotas.extend(written.changed_quotas)
    return keys


def _compared[K, V](old: Mapping[K, V], new: Mapping[K, V], keys: Iterable[K]) -> Changes[K, V]:
    created = []
    changed = []
    deleted = []
    for key in dict.fromkeys(keys):
        before = old.get(key)
        after = new.get(key)
        if before == after:
            continue
        if before is None:
            created.append(key)
        elif after is None:
            deleted.append(key)
        else:
            changed.append(key)
    return _changes(old, new, created=created, changed=changed, deleted=deleted)


def _changes[K, V](
    old: Mapping[K, V], new: Mapping[K, V], *, created: list[K], changed: list[K], deleted: list[K]
) -> Changes[K, V]:
    return Changes(
        created=selection(created, new.__getitem__),
        changed=selection(changed, lambda key: (old[key], new[key])),
        deleted=selection(deleted, old.__getitem__),
    )


@attrs.frozen
class _ChangeGroup:
    """The topics and the partitions that were created, or those that were changed, or those that were deleted."""

    topics: list[str] = attrs.Factory(list)
    indexes: dict[str, Collection[int]] = attrs.Factory(dict)

    def add_whole(self, topic: TopicImage) -> None:
        self.topics.append(topic.name)
        has_all_numbers = topic.partition_count == len(topic.rows)
        self.indexes[topic.name] = (
            range(len(topic.rows)) if has_all_numbers else dict.fromkeys(topic.indexes())
        )

    def partitions[V](self, make: Callable[[tuple[str, int]], V]) -> Mapping[tuple[str, int], V]:
        size = sum(map(len, self.indexes.values()))
        return by_partition(self.indexes, size, lambda name, index: make((name, index)))


class _TopicComparison:
    """Collects how topics differ. It reads no partition of a topic that was created or deleted."""

    def __init__(self, old: View, new: View) -> None:
        self._old = old
        self._new = new
        self._created = _ChangeGroup()
        self._changed = _ChangeGroup()
        self._deleted = _ChangeGroup()

    def add(self, name: str, before: TopicImage | None, after: TopicImage | None) -> None:
        if before is not None and after is not None and before.key == after.key:
            if before != after:
                self._add_partitions(name, before, after)
            return
        if before is not None:
            self._deleted.add_whole(before)
        if after is not None:
            self._created.add_whole(after)

    def _add_partitions(self, name: str, before: TopicImage, after: TopicImage) -> None:
        created: dict[int, None] = {}
        changed: dict[int, None] = {}
        deleted: dict[int, None] = {}  # a restore can take partitions from a topic
        for index in after.differences(before):
            old = partition_of(before, index)
            new = partition_of(after, index)
            if old is None:
                created[index] = None
            elif new is None:
                deleted[index] = None
            elif old != new:
                changed[index] = None
        for group, indexes in (self._created, created), (self._changed, changed), (self._deleted, deleted):
            if indexes:
                group.indexes[name] = indexes
        if created or changed or deleted:
            self._changed.topics.append(name)

    def topics(self) -> Changes[str, Topic]:
        return _changes(
            self._old.topics,
            self._new.topics,
            created=self._created.topics,
            changed=self._changed.topics,
            deleted=self._deleted.topics,
        )

    def partitions(self) -> Changes[tuple[str, int], Partition]:
        old = self._old.partitions
        new = self._new.partitions
        return Changes(
            created=self._created.partitions(new.__getitem__),
            changed=self._changed.partitions(lambda key: (old[key], new[key])),
            deleted=self._deleted.partitions(old.__getitem__),
        )
