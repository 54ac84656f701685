"""Lists the levels of metadata.version and the other features: which are supported, and their defaults and record
versions.

It also parses level names such as `3.9-IV0`, and builds the feature records of a new cluster.

A cluster finalizes one level per feature, and every node must support it. metadata.version decides which
records and record versions may be written; the version is stored with each record, so readers do not need
this table. Only levels whose whole meaning is implemented are offered (`SUPPORTED`); the others are known so
that foreign logs can be read and explained.

Facts are those of Kafka 4.4.0's `MetadataVersion` and `Feature`; levels below 7 are those of 3.9.2. Levels
above 21 were numbered differently in unreleased 3.9 code: nothing above 21 is ever sent to a 3.9 node.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.records import (
    AnyDataRecord,
    BeginTransactionRecord,
    BrokerRegistrationChangeRecord,
    ClearElrRecord,
    DataRecord,
    DelegationTokenRecord,
    EndTransactionRecord,
    FeatureLevelRecord,
    FeatureRange,
    FenceBrokerRecord,
    NoOpRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RegisterBrokerRecord,
    RegisterControllerRecord,
    RemoveDelegationTokenRecord,
    RemoveUserScramCredentialRecord,
    UnfenceBrokerRecord,
    UnregisterControllerRecord,
    UserScramCredentialRecord,
    ZkMigrationStateRecord,
)
from quorate.metadata.records.control import KRAFT_VERSION, KRAFT_VERSIONS
from quorate.metadata.records.flow import AbortTransactionRecord
from quorate.metadata.records.recovery import RecoveryStateRecord

METADATA_VERSION: Final = "metadata.version"
ELR_VERSION: Final = "eligible.leader.replicas.version"
GROUP_VERSION: Final = "group.version"
SHARE_VERSION: Final = "share.version"
STREAMS_VERSION: Final = "streams.version"
TRANSACTION_VERSION: Final = "transaction.version"

LIGHTWEIGHT: Final = "quorate.lightweight"
"""A marker feature of a broker that holds no topic data, so its replicas are in sync whenever it is unfenced. It
has the range 1 to 1, and is never finalized.
"""
OWN_PORT_PREFIX: Final = "quorate.own.port."
"""The prefix of a marker feature, which `host:port` follows. It says that the broker itself holds that port, and not a
proxy. Only the active controller adds it to a registration. It has the range 1 to 1, and is never finalized.
"""
UNREGISTERED: Final = "quorate.unregistered"
"""A marker feature of a controller registration that counts as removed, for a metadata.version without
UnregisterControllerRecord. It is never finalized.
"""
RETURNING_TO_KAFKA: Final = "quorate.returning.to.kafka"
"""A marker feature of the registration that `storage hand-back` makes for a Kafka controller that has yet to start.
It has the range 0 to 1, and is never finalized.
"""
SNAPSHOT_FORMAT: Final = "quorate.snapshot.format"
"""A marker feature whose highest version is the newest snapshot format that the node reads. Its lowest is 0, which
Kafka controllers accept for an unknown feature. It is never finalized.
"""

# The first level with …
FEATURE_RECORDS_SINCE: Final = 4
NO_OP_SINCE: Final = 5
REGISTRATION_CHANGE_SINCE: Final = 6
CONTROLLED_SHUTDOWN_SINCE: Final = 7
MIGRATION_SINCE: Final = 8
SCRAM_SINCE: Final = 11
TRANSACTIONS_SINCE: Final = 13
DELEGATION_TOKENS_SINCE: Final = 14
CONTROLLER_REGISTRATION_SINCE: Final = 15
DIRECTORIES_SINCE: Final = 17
ELR_SINCE: Final = 23
CORDONED_DIRECTORIES_SINCE: Final = 30
ACL_NETWORKS_SINCE: Final = 32  # for new ACLs (KIP-1276); existing ones apply at any level
UNREGISTERED_CONTROLLERS_SINCE: Final = 33

DEAD_LETTERS_SINCE: Final = 2
"""The first share.version at which brokers write what a share group could not process to another topic."""

LOWEST_METADATA_VERSION: Final = 1
DEFAULT_METADATA_VERSION: Final = 21
"""3.9-IV0, the newest level that 3.9 and 4.x nodes share. Migrations use it, and it is assumed for a Kafka node whose
release is unknown.
"""
NEW_CLUSTER_METADATA_VERSION: Final = 33
"""The level of a new cluster for which no release is named: Kafka's newest production level."""


@attrs.frozen(kw_only=True)
class MetadataVersionLevel:
    """One level of metadata.version."""

    level: int
    name: str
    """Kafka's name for it: the release that it was made for, and a counter."""
    changes_metadata: bool
    """The level added records or fields, so a downgrade below it could lose metadata."""
    brought: str


def _levels(*rows: tuple[int, str, bool, str]) -> dict[int, MetadataVersionLevel]:
    return {
        level: MetadataVersionLevel(level=level, name=name, changes_metadata=changes, brought=brought)
        for level, name, changes, brought in rows
    }


METADATA_VERSIONS: Final[Mapping[int, MetadataVersionLevel]] = _levels(
    (1, "3.0-IV1", True, "the first layout of the metadata log"),
    (2, "3.1-IV0", False, "topic ids in Fetch"),
    (3, "3.2-IV0", True, "leader recovery state after an unclean election"),
    (4, "3.3-IV0", False, "feature records"),
    (5, "3.3-IV1", True, "no-op records"),
    (6, "3.3-IV2", True, "broker registration changes instead of fence and unfence"),
    (7, "3.3-IV3", True, "controlled shutdown in the registration"),
    (8, "3.4-IV0", True, "migration from ZooKeeper"),
    (9, "3.5-IV0", False, "tiered storage"),
    (10, "3.5-IV1", False, "broker epochs in Fetch and AlterPartition"),
    (11, "3.5-IV2", True, "SCRAM credentials"),
    (12, "3.6-IV0", False, "an ISR that shrinks keeps its leader epoch"),
    (13, "3.6-IV1", True, "metadata transactions"),
    (14, "3.6-IV2", True, "delegation tokens"),
    (15, "3.7-IV0", True, "controller registration"),
    (16, "3.7-IV1", False, "nothing (reserved)"),
    (17, "3.7-IV2", True, "log directories of replicas"),
    (18, "3.7-IV3", False, "nothing (once eligible leader replicas)"),
    (19, "3.7-IV4", False, "node endpoints in Fetch"),
    (20, "3.8-IV0", False, "nothing (marks 3.8)"),
    (21, "3.9-IV0", False, "voters in the log (kraft.version 1)"),
    (22, "4.0-IV0", False, "group.version 1"),
    (23, "4.0-IV1", True, "eligible leader replicas"),
    (24, "4.0-IV2", False, "transaction.version 1 and 2"),
    (25, "4.0-IV3", False, "the newest ListOffsets"),
    (26, "4.1-IV0", False, "eligible leader replicas by default"),
    (27, "4.1-IV1", False, "Fetch 18: the high watermark of observers"),
    (28, "4.2-IV0", False, "share groups"),
    (29, "4.2-IV1", False, "streams groups"),
    (30, "4.3-IV0", True, "cordoned log directories"),
    (31, "4.4-IV0", False, "dead letters of share groups"),
    (32, "4.4-IV1", True, "networks as hosts of ACLs"),
    (33, "4.4-IV2", True, "controllers that are unregistered"),
)
"""Every level that a Kafka release finalizes."""


@attrs.frozen(kw_only=True)
class SupportedRange:
    """The levels of a feature that this code implements completely."""

    lowest: int
    highest: int

    def __contains__(self, level: int) -> bool:
        return self.lowest <= level <= self.highest


SUPPORTED: Final[Mapping[str, SupportedRange]] = {
    METADATA_VERSION: SupportedRange(lowest=21, highest=33),
    KRAFT_VERSION: SupportedRange(
        lowest=KRAFT_VERSIONS.min_supported_version, highest=KRAFT_VERSIONS.max_supported_version
    ),
    ELR_VERSION: SupportedRange(lowest=0, highest=1),
    # Only brokers interpret these. The quorum stores their levels and rejects brokers that do not support them.
    GROUP_VERSION: SupportedRange(lowest=0, highest=1),
    SHARE_VERSION: SupportedRange(lowest=0, highest=2),
    STREAMS_VERSION: SupportedRange(lowest=0, highest=1),
    TRANSACTION_VERSION: SupportedRange(lowest=0, highest=2),
}
"""What this code offers, by feature. A feature that is not here is at level 0."""


NEEDED_METADATA_VERSION: Final[Mapping[str, tuple[tuple[int, int], ...]]] = {ELR_VERSION: ((1, ELR_SINCE),)}
"""For each feature, pairs of a level and the lowest metadata.version that it needs. Other features need none,
whatever their defaults are (`default_features`).
"""


_DEFAULTS_SINCE: Final = (
    # (feature, the level that a new cluster has, since which metadata.version), the latter ascending
    (GROUP_VERSION, 1, 22),
    (TRANSACTION_VERSION, 2, 24),
    (ELR_VERSION, 1, 26),
    (SHARE_VERSION, 1, 28),
    (STREAMS_VERSION, 1, 29),
    (SHARE_VERSION, 2, 31),
)


def default_features(metadata_version: int) -> dict[str, int]:
    """Returns the feature levels that Kafka's storage tool gives a new cluster at this metadata.version."""
    return {
        name: level
        for name, level, since in _DEFAULTS_SINCE
        if metadata_version >= since and name in SUPPORTED
    }


_PREVIEWS_SINCE: Final = (
    (KRAFT_VERSION, 21),
    (ELR_VERSION, ELR_SINCE),
    (SHARE_VERSION, 27),
    (STREAMS_VERSION, 27),
)
"""The features whose level 1 Kafka supports before it is a default."""


def kafka_levels(newest_metadata_version: int) -> dict[str, int]:
    """Returns the highest level of each feature in the Kafka release that has this newest metadata.version."""
    previews = {name: 1 for name, since in _PREVIEWS_SINCE if newest_metadata_version >= since}
    return previews | default_features(newest_metadata_version) | {METADATA_VERSION: newest_metadata_version}


def oldest_kafka_release(levels: Mapping[str, int]) -> str:
    """Returns the oldest Kafka release, such as `4.1`, that supports these levels of Kafka's features."""
    newest_levels = {release_name(level): level for level in METADATA_VERSIONS}
    known = kafka_levels(max(METADATA_VERSIONS))
    return next(
        release
        for release, newest in newest_levels.items()
        if all(kafka_levels(newest).get(name, 0) >= min(levels.get(name, 0), known[name]) for name in known)
    )


def supported_ranges() -> tuple[FeatureRange, ...]:
    """`SUPPORTED` in the form of a registration, sorted by name."""
    return tuple(
        FeatureRange(name=name, min_supported_version=r.lowest, max_supported_version=r.highest)
        for name, r in sorted(SUPPORTED.items())
    )


_VERSIONS_SINCE: Final[Mapping[type[DataRecord], tuple[tuple[int, int], ...]]] = {
    # class: (first metadata.version, record version), ascending
    RegisterBrokerRecord: (
        (1, 0),
        (CONTROLLED_SHUTDOWN_SINCE, 1),
        (MIGRATION_SINCE, 2),
        (DIRECTORIES_SINCE, 3),
        (CORDONED_DIRECTORIES_SINCE, 4),
    ),
    PartitionRecord: ((1, 0), (DIRECTORIES_SINCE, 1), (ELR_SINCE, 2)),
    PartitionChangeRecord: ((1, 0), (DIRECTORIES_SINCE, 1), (ELR_SINCE, 2)),
    BrokerRegistrationChangeRecord: (
        (REGISTRATION_CHANGE_SINCE, 0),
        (CONTROLLED_SHUTDOWN_SINCE, 1),
        (DIRECTORIES_SINCE, 2),
        (CORDONED_DIRECTORIES_SINCE, 3),
    ),
    FeatureLevelRecord: ((FEATURE_RECORDS_SINCE, 0),),
    NoOpRecord: ((NO_OP_SINCE, 0),),
    ZkMigrationStateRecord: ((MIGRATION_SINCE, 0),),
    UserScramCredentialRecord: ((SCRAM_SINCE, 0),),
    RemoveUserScramCredentialRecord: ((SCRAM_SINCE, 0),),
    BeginTransactionRecord: ((TRANSACTIONS_SINCE, 0),),
    EndTransactionRecord: ((TRANSACTIONS_SINCE, 0),),
    AbortTransactionRecord: ((TRANSACTIONS_SINCE, 0),),
    DelegationTokenRecord: ((DELEGATION_TOKENS_SINCE, 0),),
    RemoveDelegationTokenRecord: ((DELEGATION_TOKENS_SINCE, 0),),
    RegisterControllerRecord: ((CONTROLLER_REGISTRATION_SINCE, 0),),
    ClearElrRecord: ((ELR_SINCE, 0),),
    RecoveryStateRecord: ((LOWEST_METADATA_VERSION, 1),),
    UnregisterControllerRecord: ((UNREGISTERED_CONTROLLERS_SINCE, 0),),
}
_LAST_WITH_FENCE_RECORDS: Final = REGISTRATION_CHANGE_SINCE - 1


class NotInThisVersion(ValueError):
    """A record that does not exist at a metadata.version."""


def record_version(record: type[DataRecord], metadata_version: int) -> int:
    """The version in which a record is written while the cluster is at `metadata_version`.

    Raises:
        NotInThisVersion: the record does not exist at that level.
    """
    if record in (FenceBrokerRecord, UnfenceBrokerRecord) and metadata_version > _LAST_WITH_FENCE_RECORDS:
        raise NotInThisVersion(_absent(record, metadata_version))
    chosen_version: int | None = None
    for since, version in _VERSIONS_SINCE.get(record, ((LOWEST_METADATA_VERSION, 0),)):
        if metadata_version >= since:
            chosen_version = version
    if chosen_version is None:
        raise NotInThisVersion(_absent(record, metadata_version))
    return chosen_version


def _absent(record: type[DataRecord], metadata_version: int) -> str:
    return f"{record.__name__} does not exist at metadata.version {describe_level(metadata_version)}"


def describe_level(metadata_version: int) -> str:
    """A level with its name: `21 (3.9-IV0)`."""
    level = METADATA_VERSIONS.get(metadata_version)
    return str(metadata_version) if level is None else f"{metadata_version} ({level.name})"


def release_name(metadata_version: int) -> str:
    """Returns the Kafka release that introduced a known metadata.version, such as `3.9`."""
    return METADATA_VERSIONS[metadata_version].name.partition("-")[0]


def parse_metadata_version(text: str) -> int:
    """Parses a metadata.version from `21`, `3.9-IV0`, `3.9` or `3.9.1` (the last level of that release).

    Raises:
        ValueError: no such level.
    """
    if text.isdecimal() and int(text) in METADATA_VERSIONS:
        return int(text)
    name = ".".join(text.split(".")[:2])  # Kafka ignores the rest too
    matching = [
        v.level for v in METADATA_VERSIONS.values() if v.name == name or v.name.startswith(f"{name}-")
    ]
    if not matching:
        newest = METADATA_VERSIONS[max(METADATA_VERSIONS)]
        raise ValueError(
            f"{text!r} is not a known metadata.version: give a level from {LOWEST_METADATA_VERSION} to {newest.level}, "
            f"or a name such as {METADATA_VERSIONS[DEFAULT_METADATA_VERSION].name}. "
            f"A Kafka release after {release_name(newest.level)} needs a newer Quorate"
        )
    return max(matching)


def parse_supported_release(text: str) -> int:
    """Parses a metadata.version at which a new cluster can start.

    Raises:
        ValueError: no such level, or it is not supported.
    """
    level, supported = parse_metadata_version(text), SUPPORTED[METADATA_VERSION]
    if level in supported:
        return level
    oldest = METADATA_VERSIONS[supported.lowest]
    if text.isdecimal():
        raise ValueError(
            f"{text!r} has no dot, so it means the level {describe_level(level)}, and the oldest supported level is "
            f"{describe_level(oldest.level)}. Write a Kafka release with its minor version, such as 4.0"
        )
    raise ValueError(f"{text!r} is older than {oldest.name}, the oldest supported")


def metadata_changed_between(first: int, second: int) -> bool:
    """Whether a level in (lower, higher] added metadata that a downgrade could lose."""
    lower, higher = sorted((first, second))
    return any(v.changes_metadata for v in METADATA_VERSIONS.values() if lower < v.level <= higher)


def format_records(
    metadata_version: int = DEFAULT_METADATA_VERSION, other_features: Mapping[str, int] | None = None
) -> tuple[AnyDataRecord, ...]:
    """The first records of a new cluster: metadata.version comes first, since it determines how to read the rest."""
    others = sorted((other_features or {}).items())
    return (
        FeatureLevelRecord(name=METADATA_VERSION, feature_level=metadata_version),
        *(FeatureLevelRecord(name=name, feature_level=level) for name, level in others if level != 0),
    )
