"""Declares NoOpRecord, the markers of metadata transactions (KIP-868), and ZkMigrationStateRecord (KIP-866)."""

import enum
from typing import ClassVar

from attrs import field

from quorate.metadata.records.declare import INT8, STRING, DataRecord, kafka
from quorate.metadata.values import value_class


class MigrationState(enum.IntEnum):
    """The state of the migration from ZooKeeper, as numbered in ZkMigrationState records."""

    NONE = 0
    """The cluster never used ZooKeeper."""
    MIGRATION = 1
    """Metadata was copied; every change goes to ZooKeeper too."""
    PRE_MIGRATION = 2
    """The quorum has taken over and is about to copy."""
    POST_MIGRATION = 3
    """The migration is finalized; ZooKeeper is no longer used."""
    ZK = 4
    """Never written. A node reports it if its log has no such record."""


@value_class(kw_only=True)
class NoOpRecord(DataRecord):
    """Changes nothing: advances the high watermark without requests (KIP-835)."""

    api_key: ClassVar = 20
    versions: ClassVar = (0, 0)


@value_class(kw_only=True)
class BeginTransactionRecord(DataRecord):
    """Begins a transaction. Its records become visible together, at the End record."""

    api_key: ClassVar = 23
    versions: ClassVar = (0, 0)

    name: str | None = field(
        default=None, metadata=kafka(STRING, "What the transaction is for, or none.", tag=0, nullable=True)
    )


@value_class(kw_only=True)
class EndTransactionRecord(DataRecord):
    """Makes the transaction's records visible."""

    api_key: ClassVar = 24
    versions: ClassVar = (0, 0)


@value_class(kw_only=True)
class AbortTransactionRecord(DataRecord):
    """Discards the transaction's records."""

    api_key: ClassVar = 25
    versions: ClassVar = (0, 0)

    reason: str | None = field(
        default=None, metadata=kafka(STRING, "Why it was aborted, or none.", tag=0, nullable=True)
    )


@value_class(kw_only=True)
class ZkMigrationStateRecord(DataRecord):
    """Moves the migration from ZooKeeper to its next state."""

    api_key: ClassVar = 21
    versions: ClassVar = (0, 0)

    zk_migration_state: int = field(metadata=kafka(INT8, "A number of MigrationState."))
