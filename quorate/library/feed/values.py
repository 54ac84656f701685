"""Defines the public data classes that the metadata change feed returns: `Update`, `Changes`, `View`, `Topic`,
`Partition`, `Broker` and `Acl` (pure). All are immutable, so threads may share them.
"""

from collections.abc import Mapping
from typing import Literal

import attrs

type Reason = Literal["start", "resume", "change", "progress", "compacted", "restored", "other_cluster"]
type ConfigResource = tuple[str, str]
"""A type such as "TOPIC" or "BROKER", and a name. The default of all brokers has the name ""."""
type QuotaEntity = tuple[tuple[str, str | None], ...]
"""The type and the name of each part, sorted by type. The name None is the default of that type."""


@attrs.frozen(kw_only=True)
class Partition:
    """The state of one partition. Replicas are identified by broker id."""

    leader: int | None
    """The leader, or None if the partition is offline."""
    leader_epoch: int
    """Increases with every leader change."""
    partition_epoch: int
    """Increases with every change to the partition."""
    replicas: tuple[int, ...]
    """The assigned replicas. The first is the preferred leader."""
    isr: tuple[int, ...]
    """The in-sync replicas."""
    adding_replicas: tuple[int, ...]
    """The replicas that a running reassignment is adding."""
    removing_replicas: tuple[int, ...]
    """The replicas that a running reassignment is removing."""
    eligible_leader_replicas: tuple[int, ...]
    """The replicas outside the ISR that can become leader without data loss (KIP-966)."""


@attrs.frozen(kw_only=True)
class Topic:
    """A topic and its partitions. Keeping a `Topic` keeps its whole `View` in memory."""

    name: str
    """The topic name."""
    id: str
    """The topic id, as Kafka's tools print it. A topic that is deleted and recreated gets a new id."""
    partitions: Mapping[int, Partition] = attrs.field(hash=False)
    """The partitions by number."""


@attrs.frozen(kw_only=True)
class Broker:
    """A registered broker."""

    id: int
    """The broker's `node.id`."""
    epoch: int
    """Increases with every registration, and therefore with every restart."""
    rack: str | None
    """The broker's `broker.rack`, if it has one."""
    listeners: Mapping[str, str] = attrs.field(hash=False)
    """The addresses by listener name, such as `{"PLAINTEXT": "host:9092"}`."""
    fenced: bool
    """Whether the broker is fenced, which means that it may not lead partitions."""
    in_controlled_shutdown: bool
    """Whether the broker has begun a controlled shutdown."""


@attrs.frozen(kw_only=True)
class Acl:
    """An access control entry. Its values use Kafka's names."""

    resource_type: str
    """The resource type, such as "TOPIC"."""
    resource_name: str
    """The resource's name or prefix, or "*" for all resources of the type."""
    pattern_type: str
    """Either "LITERAL" or "PREFIXED"."""
    principal: str
    """The principal, such as `User:alice`."""
    host: str
    """The client address, or "*" for any address."""
    operation: str
    """The operation, such as "READ"."""
    permission_type: str
    """Either "ALLOW" or "DENY"."""


@attrs.frozen(kw_only=True)
class View:
    """An immutable snapshot of a cluster's metadata at one offset of the metadata log.

    Views share unchanged data and create values on access, so keeping several views costs little more memory than
    keeping one, unless you copy their values. A reference to a `Topic` or `Update` keeps its entire view in memory.

    Views can be kept and shared among threads, but not pickled. The mappings create their values on access.

    Example::

        partition = update.view.partitions["orders", 0]
        if partition.leader is not None:
            print(update.view.brokers[partition.leader].listeners)
    """

    cluster_id: str
    """The cluster id."""
    topics: Mapping[str, Topic]
    """The topics by name."""
    partitions: Mapping[tuple[str, int], Partition]
    """The partitions by topic name and number, such as `("orders", 0)`."""
    brokers: Mapping[int, Broker]
    """The registered brokers by id."""
    configs: Mapping[ConfigResource, Mapping[str, str]]
    """The dynamic configurations by resource, such as `{("TOPIC", "orders"): {"retention.ms": "60000"}}`.

    The resource types are "TOPIC", "BROKER", "GROUP" and "CLIENT_METRICS". `("BROKER", "1")` is broker 1, and
    `("BROKER", "")` applies to all brokers. Sensitive values, built-in defaults and values from configuration files are
    omitted. A resource without dynamic configuration is absent.
    """
    acls: Mapping[str, Acl]
    """The ACLs by their id in the metadata log."""
    quotas: Mapping[QuotaEntity, Mapping[str, float]]
    """The client quotas by entity. A value looks like `{"producer_byte_rate": 1024.0}`.

    An entity consists of (type, name) pairs sorted by type, such as `(("client-id", "app"), ("user", "alice"))`. The
    name None stands for the default of that type. An entity without quotas is absent.
    """


@attrs.frozen(kw_only=True)
class Changes[K, V]:
    """The differences in one mapping between the previous `View` and the current one. It is false if there are none.

    A topic that was deleted and recreated appears in both `deleted` and `created`, and so do its partitions.

    Example::

        for key, (before, after) in update.partitions.changed.items():
            if before.leader != after.leader:
                print(key, "is now led by", after.leader)
    """

    created: Mapping[K, V]
    """The value of each new key."""
    changed: Mapping[K, tuple[V, V]]
    """The old and the new value of each changed key."""
    deleted: Mapping[K, V]
    """The last value of each deleted key."""

    def __bool__(self) -> bool:
        return bool(self.created or self.changed or self.deleted)


@attrs.frozen(kw_only=True)
class Update:
    """One item of a `Feed`, with a `View` of the metadata and the `Changes` since the previous update.

    Example::

        if update.from_scratch:
            topic_names.clear()
        topic_names.difference_update(update.topics.deleted)
        topic_names.update(update.topics.created)
    """

    reason: Reason
    """Why the feed produced this update.

    - "start": the current view, as the first update of a feed without a position.
    - "resume": the view at the given position, as the first update. It lists no changes.
    - "change": the view after the next committed batch of records, or the next whole transaction.
    - "progress": the same view with a newer position, after a minute without changes.
    - "compacted": the current view. Changes were skipped, because the leader has deleted that part of the log.
    - "restored": the current view after a restore or recovery. Changes were undone, and the offset may be lower.
    - "other_cluster": the current view of a cluster with a different id, which now has these addresses.
    """
    from_scratch: bool
    """The changes lead from an empty view to this one, so a program that keeps a copy must clear it first.

    This holds for the first update of a feed, unless its reason is "resume".
    """
    offset: int
    """The offset of the last record that the view contains."""
    position: str
    """An opaque string. Pass it to a new `Feed` to resume after this update."""
    view: View = attrs.field(repr=False)
    """The complete metadata after this update."""
    topics: Changes[str, Topic]
    """The changes to `View.topics`. A topic changes when one of its partitions does."""
    partitions: Changes[tuple[str, int], Partition]
    """The changes to `View.partitions`."""
    brokers: Changes[int, Broker]
    """The changes to `View.brokers`."""
    configs: Changes[ConfigResource, Mapping[str, str]]
    """The changes to `View.configs`."""
    acls: Changes[str, Acl]
    """The changes to `View.acls`."""
    quotas: Changes[QuotaEntity, Mapping[str, float]]
    """The changes to `View.quotas`."""
