"""Maps API keys to their names for error messages, including the APIs that Quorate does not support.

Kafka's ApiKeys as of 4.4; a key never changes its meaning. No code decides anything by these names.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

_NAMES_IN_KEY_ORDER: Final = """
    Produce Fetch ListOffsets Metadata LeaderAndIsr StopReplica UpdateMetadata ControlledShutdown
    OffsetCommit OffsetFetch FindCoordinator JoinGroup Heartbeat LeaveGroup SyncGroup DescribeGroups
    ListGroups SaslHandshake ApiVersions CreateTopics DeleteTopics DeleteRecords InitProducerId OffsetForLeaderEpoch
    AddPartitionsToTxn AddOffsetsToTxn EndTxn WriteTxnMarkers TxnOffsetCommit DescribeAcls CreateAcls DeleteAcls
    DescribeConfigs AlterConfigs AlterReplicaLogDirs DescribeLogDirs
    SaslAuthenticate CreatePartitions CreateDelegationToken RenewDelegationToken
    ExpireDelegationToken DescribeDelegationToken DeleteGroups ElectLeaders
    IncrementalAlterConfigs AlterPartitionReassignments ListPartitionReassignments OffsetDelete
    DescribeClientQuotas AlterClientQuotas DescribeUserScramCredentials AlterUserScramCredentials
    Vote BeginQuorumEpoch EndQuorumEpoch DescribeQuorum AlterPartition UpdateFeatures Envelope FetchSnapshot
    DescribeCluster DescribeProducers BrokerRegistration BrokerHeartbeat
    UnregisterBroker DescribeTransactions ListTransactions AllocateProducerIds
    ConsumerGroupHeartbeat ConsumerGroupDescribe ControllerRegistration GetTelemetrySubscriptions
    PushTelemetry AssignReplicasToDirs ListConfigResources DescribeTopicPartitions
    ShareGroupHeartbeat ShareGroupDescribe ShareFetch ShareAcknowledge AddRaftVoter RemoveRaftVoter UpdateRaftVoter
    InitializeShareGroupState ReadShareGroupState WriteShareGroupState DeleteShareGroupState
    ReadShareGroupStateSummary StreamsGroupHeartbeat StreamsGroupDescribe
    DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets
    StreamsGroupTopologyDescriptionUpdate UnregisterController
"""

API_NAMES: Final[Mapping[int, str]] = MappingProxyType(dict(enumerate(_NAMES_IN_KEY_ORDER.split())))
"""The names of Kafka's APIs by key, including the removed APIs 4 to 7."""


OWN_NAMES: Final[Mapping[int, str]] = MappingProxyType(
    {
        20_000: "SteerMigration",
        20_001: "Forward",
        20_002: "DescribeMember",
        20_003: "DescribeBootstrap",
        20_004: "MoveLeader",
    }
)
"""Requests that Kafka does not have (`own_schemas`)."""


def api_name(key: int) -> str:
    """The API's name in messages."""
    name = API_NAMES.get(key, OWN_NAMES.get(key))
    return f"API {key}" if name is None else f"{name} (API {key})"
