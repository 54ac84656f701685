"""The ApiVersions, Metadata and DescribeCluster messages, which clients send first and every command loads.

Plain values, the same for every version of an API. Names and meaning are those of Kafka's message
definitions.
"""

import uuid
from typing import ClassVar, Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.own_tags import SOFTWARE_NAME, own_tag
from quorate.metadata.values import value_class

AUTHORIZED_OPERATIONS_OMITTED: Final = -(2**31)
"""Authorized operations that were not requested."""


@attrs.frozen(kw_only=True)
class ApiVersionsRequest:
    api_key: ClassVar[int] = 18

    client_software_name: str = ""
    client_software_version: str = ""
    cluster_id: str | None = None
    """The cluster and the node that the client means to ask; it names both, or neither (KIP-1242)."""
    node_id: int = -1

    @property
    def is_from_quorate(self) -> bool:
        """Whether a Quorate node or command sent the request. Only they get Quorate's own tagged fields."""
        return self.client_software_name == SOFTWARE_NAME

    def response_type(self) -> type[ApiVersionsResponse]:
        return ApiVersionsResponse


@attrs.frozen(kw_only=True)
class ApiVersion:
    api_key: int
    min_version: int
    max_version: int


@attrs.frozen(kw_only=True)
class SupportedFeatureKey:
    name: str
    min_version: int
    max_version: int


@attrs.frozen(kw_only=True)
class FinalizedFeatureKey:
    name: str
    max_version_level: int
    min_version_level: int


@attrs.frozen(kw_only=True)
class ApiVersionsResponse:
    api_key: ClassVar[int] = 18

    error_code: ErrorCode = ErrorCode.none
    api_keys: tuple[ApiVersion, ...] = ()
    throttle_time_ms: int = 0
    supported_features: tuple[SupportedFeatureKey, ...] = ()
    finalized_features_epoch: int = -1
    finalized_features: tuple[FinalizedFeatureKey, ...] = ()
    zk_migration_ready: bool = False
    replica_id: int = own_tag(10_000, "int32", default=-1)
    """The id of the replica that responds; -1: not reported."""
    replica_directory_id: uuid.UUID = own_tag(10_001, "uuid", default=ZERO_UUID)
    quorum_name: str = own_tag(10_003, "string", default="")
    """The name of the quorum that the responding replica belongs to (`ids.quorum_name`)."""
    incarnation_id: uuid.UUID = own_tag(10_002, "uuid", default=ZERO_UUID)
    """A random id that changes each time the responding process starts."""
    log_began_ms: int = own_tag(10_004, "int64", default=-1)
    """When the responding replica's log began (`ElectionState.log_began_ms`)."""
    denies_voters: bool = own_tag(10_005, "bool", default=False)
    """Whether the node denies the requests of Kafka voters. Reported here, because it may deny admin requests too."""
    has_lost_log: bool = own_tag(10_006, "bool", default=False)
    """Whether the responding voter has a new disk, and votes only after it has caught up with a leader."""
    quorum_epoch: int = own_tag(10_010, "int32", default=-1)
    """The latest quorum epoch that the responding replica knows."""
    waiting_node_id: int = own_tag(10_020, "int32", default=-1)
    """The id of a controller that waits to create or join a quorum. It has no `replica_id` yet."""

    @property
    def is_from_kafka_controller(self) -> bool:
        """Whether a Kafka controller responded. No other node lacks both a quorum name and the Metadata API."""
        return not self.quorum_name and all(api.api_key != MetadataRequest.api_key for api in self.api_keys)


@attrs.frozen(kw_only=True)
class MetadataRequestTopic:
    topic_id: uuid.UUID = ZERO_UUID
    name: str | None = None


@attrs.frozen(kw_only=True)
class MetadataRequest:
    api_key: ClassVar[int] = 3

    topics: tuple[MetadataRequestTopic, ...] | None = None
    allow_auto_topic_creation: bool = True
    include_cluster_authorized_operations: bool = False
    include_topic_authorized_operations: bool = False

    def response_type(self) -> type[MetadataResponse]:
        return MetadataResponse


@attrs.frozen(kw_only=True)
class MetadataResponseBroker:
    node_id: int
    host: str
    port: int
    rack: str | None = None


@value_class(kw_only=True)
class MetadataResponsePartition:
    error_code: ErrorCode = ErrorCode.none
    partition_index: int
    leader_id: int = -1
    leader_epoch: int = -1
    replica_nodes: tuple[int, ...] = ()
    isr_nodes: tuple[int, ...] = ()
    offline_replicas: tuple[int, ...] = ()


@value_class(kw_only=True)
class MetadataResponseTopic:
    error_code: ErrorCode = ErrorCode.none
    name: str | None = None
    topic_id: uuid.UUID = ZERO_UUID
    is_internal: bool = False
    partitions: tuple[MetadataResponsePartition, ...] = ()
    topic_authorized_operations: int = AUTHORIZED_OPERATIONS_OMITTED


@attrs.frozen(kw_only=True)
class MetadataResponse:
    api_key: ClassVar[int] = 3

    throttle_time_ms: int = 0
    brokers: tuple[MetadataResponseBroker, ...] = ()
    cluster_id: str | None = None
    controller_id: int = -1
    topics: tuple[MetadataResponseTopic, ...] = ()
    cluster_authorized_operations: int = AUTHORIZED_OPERATIONS_OMITTED
    error_code: ErrorCode = ErrorCode.none


@attrs.frozen(kw_only=True)
class DescribeClusterRequest:
    api_key: ClassVar[int] = 60

    include_cluster_authorized_operations: bool = False
    endpoint_type: int = 1
    include_fenced_brokers: bool = False

    def response_type(self) -> type[DescribeClusterResponse]:
        return DescribeClusterResponse


@attrs.frozen(kw_only=True)
class DescribeClusterBroker:
    broker_id: int
    host: str
    port: int
    rack: str | None = None
    is_fenced: bool = False
    kind: str = own_tag(10_000, "string", default="")
    """The kind of broker, `lightweight` or `kafka`. Kafka nodes leave it empty."""
    listeners: str = own_tag(10_001, "string", default="")
    """All of the broker's listeners, as in advertised.listeners, if it has several. Only a controller lists them."""


@attrs.frozen(kw_only=True)
class DescribeClusterResponse:
    api_key: ClassVar[int] = 60

    throttle_time_ms: int = 0
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    endpoint_type: int = 1
    cluster_id: str = ""
    controller_id: int = -1
    brokers: tuple[DescribeClusterBroker, ...] = ()
    cluster_authorized_operations: int = AUTHORIZED_OPERATIONS_OMITTED
