"""Defines the options and the result of converting Kafka's znodes to metadata records, which `reader` does.

The result has the cluster's state, the record batches in the order of Kafka's migration, and the problems found.
"""

from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.records import AnyDataRecord
from quorate.metadata.records.features import DEFAULT_METADATA_VERSION
from quorate.zookeeper.kafka_znodes.clients import PreservedData
from quorate.zookeeper.kafka_znodes.nodes import BrokerZnode, ControllerZnode, MigrationZnode

_PRESERVED_CODES: Final = frozenset({"second-znode", "unheeded-quota", "unknown-quota"})


@attrs.frozen(kw_only=True)
class ReadOptions:
    """The options for converting Kafka's znodes to records."""

    metadata_version: int = DEFAULT_METADATA_VERSION
    """Determines the versions of the records."""
    secrets: tuple[str, ...] = attrs.field(default=(), repr=False)
    """`password.encoder.secret`, and `password.encoder.old.secret` during a change; tried in this order."""
    lenient: frozenset[Category] = frozenset()
    """The categories in which undecodable data is skipped with a warning. In the others it blocks the migration."""


@attrs.frozen(kw_only=True)
class Batch:
    """Records that must be committed together: a topic with its configs and partitions, the config of one entity."""

    category: Category
    """Topic configs and partitions are in the batch of their topic, credentials with quotas."""
    path: str
    records: tuple[AnyDataRecord, ...]


@attrs.frozen(kw_only=True)
class BrokerNode:
    """A live broker."""

    id: int
    epoch: int
    """The broker epoch: the czxid of the znode."""
    znode: BrokerZnode | None
    """The broker's registration, or None if it cannot be decoded."""


@attrs.frozen(kw_only=True)
class Reading:
    """The result of reading Kafka's znodes: the cluster's state, the records to copy, and the issues found."""

    cluster_id: str | None
    controller: ControllerZnode | None
    controller_is_ephemeral: bool
    """Whether `/controller` is ephemeral, which means that a broker is the controller. A quorum's is persistent."""
    controller_epoch: int | None
    highest_controller_epoch: int
    """The highest controller epoch in any partition state. A controller with a lower one may not update that state."""
    brokers: Mapping[int, BrokerNode]
    assigned: Mapping[int, int]
    """The number of replicas assigned to each broker, whether it is live or not."""
    migration: MigrationZnode | None
    pending_deletions: tuple[str, ...]
    """Topics that are being deleted; `batches` omits them."""
    defaulted: tuple[tuple[str, int], ...]
    """The (topic, partition) pairs without a usable state. Their records have the defaults of Kafka's migration."""
    batches: tuple[Batch, ...]
    kept: PreservedData
    """Data that is in no record, and that writes to ZooKeeper preserve."""
    issues: tuple[Finding, ...]

    def records(self) -> Iterator[AnyDataRecord]:
        return (record for batch in self.batches for record in batch.records)

    def preserved_issues(self) -> tuple[Finding, ...]:
        """Returns the findings about data that stays in ZooKeeper and is not copied."""
        return tuple(issue for issue in self.issues if issue.code in _PRESERVED_CODES)

    def of(self, severity: Severity) -> tuple[Finding, ...]:
        return tuple(issue for issue in self.issues if issue.severity is severity)
