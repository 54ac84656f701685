"""Every record of the metadata log, each declared once: KRaft's names, numbers, versions and fields (pure).

The declarations are in `topics`, `nodes`, `settings`, `security`, `flow`, `migration`, `recovery`, `control` and
`opaque`, written with `declare`. `codec` and `kafka_format` encode them, `features` chooses their versions,
`redaction` hides their secrets, and `image.delta` replays them.

This module lists Kafka's data records, so `raft` does not import it. Raft imports `declare`, `control`,
`batch`, `batching` and `codec`.
"""

from collections.abc import Mapping
from typing import Final, get_args

from quorate.metadata.records.control import (
    KRaftVersionRecord,
    LeaderChangeRecord,
    LeaderChangeVoter,
    SnapshotFooterRecord,
    SnapshotHeaderRecord,
    VersionRange,
    Voter,
    VotersRecord,
)
from quorate.metadata.records.declare import UNCHANGED, ControlRecord, DataRecord, Record, Unchanged
from quorate.metadata.records.flow import (
    AbortTransactionRecord,
    BeginTransactionRecord,
    EndTransactionRecord,
    MigrationState,
    NoOpRecord,
    ZkMigrationStateRecord,
)
from quorate.metadata.records.migration import MigrationOrder, MigrationOrderRecord
from quorate.metadata.records.nodes import (
    BrokerEndpoint,
    BrokerRegistrationChangeRecord,
    FeatureRange,
    FenceBrokerRecord,
    RegisterBrokerRecord,
    RegisterControllerRecord,
    UnfenceBrokerRecord,
    UnregisterBrokerRecord,
    UnregisterControllerRecord,
)
from quorate.metadata.records.opaque import OpaqueRecord
from quorate.metadata.records.recovery import (
    FormerIsrRecord,
    LostBroker,
    PartitionFormerIsr,
    QuorumRecoveryRecord,
    RecoveryStateRecord,
)
from quorate.metadata.records.security import (
    AccessControlEntryRecord,
    DelegationTokenRecord,
    RemoveAccessControlEntryRecord,
    RemoveDelegationTokenRecord,
    RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
)
from quorate.metadata.records.settings import (
    ClientQuotaRecord,
    ConfigRecord,
    FeatureLevelRecord,
    ProducerIdsRecord,
    QuotaEntity,
)
from quorate.metadata.records.topics import (
    NO_LEADER,
    RECOVERED,
    RECOVERING,
    ClearElrRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
)

type AnyDataRecord = (
    RegisterBrokerRecord
    | UnregisterBrokerRecord
    | TopicRecord
    | PartitionRecord
    | ConfigRecord
    | PartitionChangeRecord
    | FenceBrokerRecord
    | UnfenceBrokerRecord
    | RemoveTopicRecord
    | DelegationTokenRecord
    | UserScramCredentialRecord
    | FeatureLevelRecord
    | ClientQuotaRecord
    | ProducerIdsRecord
    | BrokerRegistrationChangeRecord
    | AccessControlEntryRecord
    | RemoveAccessControlEntryRecord
    | NoOpRecord
    | ZkMigrationStateRecord
    | RemoveUserScramCredentialRecord
    | BeginTransactionRecord
    | EndTransactionRecord
    | AbortTransactionRecord
    | RemoveDelegationTokenRecord
    | RegisterControllerRecord
    | ClearElrRecord
    | UnregisterControllerRecord
    | QuorumRecoveryRecord
    | MigrationOrderRecord
    | RecoveryStateRecord
    | FormerIsrRecord
)
type AnyControlRecord = (
    LeaderChangeRecord | SnapshotHeaderRecord | SnapshotFooterRecord | KRaftVersionRecord | VotersRecord
)
type AnyRecord = AnyDataRecord | AnyControlRecord | OpaqueRecord
"""Any record, as a union: a `match` over it can end with `assert_never`."""

DATA_RECORDS: Final[Mapping[int, type[DataRecord]]] = {
    c.api_key: c for c in get_args(AnyDataRecord.__value__)
}
"""Every data record by Kafka's api key; Quorate's own have numbers that Kafka will not reach."""
CONTROL_RECORDS: Final[Mapping[int, type[ControlRecord]]] = {
    c.control_type: c for c in get_args(AnyControlRecord.__value__)
}
"""Every control record by Kafka's control type."""
ALL_RECORDS: Final[tuple[type[AnyRecord], ...]] = (
    *get_args(AnyDataRecord.__value__),
    *get_args(AnyControlRecord.__value__),
    OpaqueRecord,
)
"""Every record that a log or a snapshot can hold."""

__all__ = [
    "ALL_RECORDS",
    "CONTROL_RECORDS",
    "DATA_RECORDS",
    "NO_LEADER",
    "RECOVERED",
    "RECOVERING",
    "UNCHANGED",
    "AbortTransactionRecord",
    "AccessControlEntryRecord",
    "AnyControlRecord",
    "AnyDataRecord",
    "AnyRecord",
    "BeginTransactionRecord",
    "BrokerEndpoint",
    "BrokerRegistrationChangeRecord",
    "ClearElrRecord",
    "ClientQuotaRecord",
    "ConfigRecord",
    "ControlRecord",
    "DataRecord",
    "DelegationTokenRecord",
    "EndTransactionRecord",
    "FeatureLevelRecord",
    "FeatureRange",
    "FenceBrokerRecord",
    "FormerIsrRecord",
    "KRaftVersionRecord",
    "LeaderChangeRecord",
    "LeaderChangeVoter",
    "MigrationOrder",
    "MigrationOrderRecord",
    "MigrationState",
    "NoOpRecord",
    "OpaqueRecord",
    "PartitionChangeRecord",
    "PartitionFormerIsr",
    "PartitionRecord",
    "ProducerIdsRecord",
    "QuorumRecoveryRecord",
    "RecoveryStateRecord",
    "LostBroker",
    "QuotaEntity",
    "Record",
    "RegisterBrokerRecord",
    "RegisterControllerRecord",
    "RemoveAccessControlEntryRecord",
    "RemoveDelegationTokenRecord",
    "RemoveTopicRecord",
    "RemoveUserScramCredentialRecord",
    "SnapshotFooterRecord",
    "SnapshotHeaderRecord",
    "TopicRecord",
    "Unchanged",
    "UnfenceBrokerRecord",
    "UnregisterBrokerRecord",
    "UnregisterControllerRecord",
    "UserScramCredentialRecord",
    "VersionRange",
    "Voter",
    "VotersRecord",
    "ZkMigrationStateRecord",
]
