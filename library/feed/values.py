"""What a `Feed` hands out (pure). All of it is immutable, so threads may share it."""

from collections.abc import Mapping
from typing import Generic, Literal, TypeAlias, TypeVar

import attrs

K = TypeVar("K")
V = TypeVar("V")

Reason: TypeAlias = Literal["start", "resume", "change", "progress", "compacted", "restored", "other_cluster"]
ConfigResource: TypeAlias = tuple[str, str]
"""A type such as "TOPIC" or "BROKER", and a name. The default of all brokers has the name ""."""
QuotaEntity: TypeAlias = tuple[tuple[str, str | None], ...]
"""The type and the name of each part, sorted by type. The name None is the default of that type."""


@attrs.frozen(kw_only=True)
class Partition:
    """The state of one partition. Brokers are named by their ids."""

    leader: int | None
    leader_epoch: int
    partition_epoch: int
    """Every change of the partition raises it."""
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    adding_replicas: tuple[int, ...]
    removing_replicas: tuple[int, ...]
    eligible_leader_replicas: tuple[int, ...]


@attrs.frozen(kw_only=True)
class Topic:
    """A topic. One that is deleted and created again has another id."""

    name: str
    id: str
    """In the form in which Kafka's tools print it."""
    partitions: Mapping[int, Partition] = attrs.field(hash=False)


@attrs.frozen(kw_only=True)
class Broker:
    """A registered broker."""

    id: int
    epoch: int
    """Each registration, and so each restart, raises it."""
    rack: str | None
    listeners: Mapping[str, str] = attrs.field(hash=False)
    """`HOST:PORT` by the listener's name."""
    fenced: bool
    in_controlled_shutdown: bool


@attrs.frozen(kw_only=True)
class Acl:
    """One ACL. Types, operations and permissions have Kafka's names, such as "TOPIC", "LITERAL", "READ", "ALLOW"."""

    resource_type: str
    resource_name: str
    pattern_type: str
    principal: str
    host: str
    operation: str
    permission_type: str


@attrs.frozen(kw_only=True)
class View:
    """The metadata of a cluster at one offset of its log. The mappings make their values when they are read."""

    cluster_id: str
    topics: Mapping[str, Topic]
    partitions: Mapping[tuple[str, int], Partition]
    brokers: Mapping[int, Broker]
    configs: Mapping[ConfigResource, Mapping[str, str]]
    """The dynamic configs, without the sensitive ones. A resource without any is absent."""
    acls: Mapping[str, Acl]
    """By the id that the log gives each."""
    quotas: Mapping[QuotaEntity, Mapping[str, float]]


@attrs.frozen(kw_only=True)
class Changes(Generic[K, V]):
    """How one mapping of a view differs from the same mapping of the previous view. It is false if they are equal.

    A topic that was replaced by another one of its name is in `deleted` and in `created`, and so are its partitions.
    """

    created: Mapping[K, V]
    changed: Mapping[K, tuple[V, V]]
    """The values before and after."""
    deleted: Mapping[K, V]
    """The last values."""

    def __bool__(self) -> bool:
        return bool(self.created or self.changed or self.deleted)


@attrs.frozen(kw_only=True)
class Update:
    """A view, and how it differs from that of the previous update."""

    reason: Reason
    """
    start: the present view, for a feed without a position.
    resume: the view at the given position.
    change: the next committed change.
    progress: only the position is new.
    compacted: the leader no longer has the next changes, so this is the present view.
    restored: the cluster has another history, after a restore or a recovery, so this is the present view.
    other_cluster: the servers belong to a cluster with another id, and this is its present view.
    """
    from_scratch: bool
    """The changes lead from an empty view to this one, so a program that keeps a copy must clear it first.

    This holds for the first update of a feed, unless its reason is "resume".
    """
    offset: int
    """Of the last record that the view contains."""
    position: str
    """A later feed that is given this text continues after this update."""
    view: View = attrs.field(repr=False)
    topics: Changes[str, Topic]
    partitions: Changes[tuple[str, int], Partition]
    brokers: Changes[int, Broker]
    configs: Changes[ConfigResource, Mapping[str, str]]
    acls: Changes[str, Acl]
    quotas: Changes[QuotaEntity, Mapping[str, float]]
