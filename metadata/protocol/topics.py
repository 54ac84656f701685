"""Defines the requests and responses of CreateTopics, DeleteTopics, CreatePartitions, DescribeTopicPartitions,
ElectLeaders and the partition reassignment APIs. One class serves all versions of a message.

Names and meaning are those of Kafka's message definitions. -1 for a count or a factor asks for the default of
the cluster (KIP-464).
"""

import re
import uuid
from collections.abc import Sequence
from functools import cache
from typing import Any, ClassVar, Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.cluster import AUTHORIZED_OPERATIONS_OMITTED
from quorate.metadata.protocol.reading import Skimmed
from quorate.metadata.protocol.sizes import NUMBERS_PER_ELEMENT, ElementCount
from quorate.metadata.values import value_class


@attrs.frozen(kw_only=True)
class CreatableReplicaAssignment:
    partition_index: int
    broker_ids: tuple[int, ...] = ()


@attrs.frozen(kw_only=True)
class CreatableTopicConfig:
    name: str
    value: str | None = attrs.field(default=None, repr=False)


@value_class(kw_only=True)
class CreatableTopic:
    name: str
    num_partitions: int = -1
    replication_factor: int = -1
    assignments: tuple[CreatableReplicaAssignment, ...] = ()
    configs: tuple[CreatableTopicConfig, ...] = ()


@attrs.frozen(kw_only=True)
class CreateTopicsRequest:
    api_key: ClassVar[int] = 19

    topics: tuple[CreatableTopic, ...] = ()
    timeout_ms: int = 60000
    validate_only: bool = False

    def response_type(self) -> type[CreateTopicsResponse]:
        return CreateTopicsResponse


@attrs.frozen(kw_only=True)
class CreatableTopicConfigs:
    name: str
    value: str | None = attrs.field(default=None, repr=False)
    read_only: bool
    config_source: int = -1
    is_sensitive: bool


@value_class(kw_only=True)
class CreatableTopicResult:
    name: str
    topic_id: uuid.UUID = ZERO_UUID
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    topic_config_error_code: ErrorCode = ErrorCode.none
    num_partitions: int = -1
    replication_factor: int = -1
    configs: tuple[CreatableTopicConfigs, ...] | None = None


@attrs.frozen(kw_only=True)
class CreateTopicsResponse:
    api_key: ClassVar[int] = 19

    throttle_time_ms: int = 0
    topics: tuple[CreatableTopicResult, ...] = ()


@value_class(kw_only=True)
class DeleteTopicState:
    name: str | None = None
    topic_id: uuid.UUID = ZERO_UUID


@attrs.frozen(kw_only=True)
class DeleteTopicsRequest:
    api_key: ClassVar[int] = 20

    topics: tuple[DeleteTopicState, ...] = ()
    timeout_ms: int

    def response_type(self) -> type[DeleteTopicsResponse]:
        return DeleteTopicsResponse


@value_class(kw_only=True)
class DeletableTopicResult:
    name: str | None = None
    topic_id: uuid.UUID = ZERO_UUID
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None


@attrs.frozen(kw_only=True)
class DeleteTopicsResponse:
    api_key: ClassVar[int] = 20

    throttle_time_ms: int = 0
    responses: tuple[DeletableTopicResult, ...] = ()


@attrs.frozen(kw_only=True)
class CreatePartitionsAssignment:
    broker_ids: tuple[int, ...] = ()


@attrs.frozen(kw_only=True)
class CreatePartitionsTopic:
    name: str
    count: int
    assignments: tuple[CreatePartitionsAssignment, ...] | None = None


@attrs.frozen(kw_only=True)
class CreatePartitionsRequest:
    api_key: ClassVar[int] = 37

    topics: tuple[CreatePartitionsTopic, ...] = ()
    timeout_ms: int
    validate_only: bool = False

    def response_type(self) -> type[CreatePartitionsResponse]:
        return CreatePartitionsResponse


@attrs.frozen(kw_only=True)
class CreatePartitionsTopicResult:
    name: str
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None


@attrs.frozen(kw_only=True)
class CreatePartitionsResponse:
    api_key: ClassVar[int] = 37

    throttle_time_ms: int = 0
    results: tuple[CreatePartitionsTopicResult, ...] = ()


@value_class(kw_only=True)
class TopicPartitions:
    topic: str
    partitions: tuple[int, ...] = ()


@attrs.frozen(kw_only=True)
class ElectLeadersRequest:
    api_key: ClassVar[int] = 43

    election_type: int = 0
    topic_partitions: tuple[TopicPartitions, ...] | None = None
    timeout_ms: int = 60000

    def response_type(self) -> type[ElectLeadersResponse]:
        return ElectLeadersResponse


@value_class(kw_only=True)
class PartitionResult:
    partition_id: int
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None


@value_class(kw_only=True)
class ReplicaElectionResult:
    topic: str
    partition_result: tuple[PartitionResult, ...] = ()


@attrs.frozen(kw_only=True)
class ElectLeadersResponse:
    api_key: ClassVar[int] = 43

    throttle_time_ms: int = 0
    error_code: ErrorCode = ErrorCode.none
    replica_election_results: tuple[ReplicaElectionResult, ...] = ()


@attrs.frozen(kw_only=True)
class ReassignablePartition:
    partition_index: int
    replicas: tuple[int, ...] | None = None


@attrs.frozen(kw_only=True)
class ReassignableTopic:
    name: str
    partitions: tuple[ReassignablePartition, ...] = ()


@attrs.frozen(kw_only=True)
class AlterPartitionReassignmentsRequest:
    api_key: ClassVar[int] = 45

    timeout_ms: int = 60000
    allow_replication_factor_change: bool = True
    topics: tuple[ReassignableTopic, ...] = ()

    def response_type(self) -> type[AlterPartitionReassignmentsResponse]:
        return AlterPartitionReassignmentsResponse


@attrs.frozen(kw_only=True)
class ReassignablePartitionResponse:
    partition_index: int
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None


@attrs.frozen(kw_only=True)
class ReassignableTopicResponse:
    name: str
    partitions: tuple[ReassignablePartitionResponse, ...] = ()


@attrs.frozen(kw_only=True)
class AlterPartitionReassignmentsResponse:
    api_key: ClassVar[int] = 45

    throttle_time_ms: int = 0
    allow_replication_factor_change: bool = True
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    responses: tuple[ReassignableTopicResponse, ...] = ()


@attrs.frozen(kw_only=True)
class TopicRequest:
    name: str


@attrs.frozen(kw_only=True)
class Cursor:
    topic_name: str
    partition_index: int


@attrs.frozen(kw_only=True)
class DescribeTopicPartitionsRequest:
    api_key: ClassVar[int] = 75

    topics: tuple[TopicRequest, ...] = ()
    response_partition_limit: int = 2000
    cursor: Cursor | None = None

    def response_type(self) -> type[DescribeTopicPartitionsResponse]:
        return DescribeTopicPartitionsResponse


# The layout of a partition in version 0 of DescribeTopicPartitions, which is the only one.
_INDEX: Final = slice(2, 6)
_REPLICA_COUNT_AT: Final = 14
_FIXED_BYTES: Final = 20
_BYTES_PER_REPLICA: Final = 8
_MAX_SKIPPED_REPLICAS: Final = 16
_SKIPPED_AT_ONCE: Final = 1_024
"""The most partitions that one regular expression match skips, because it needs memory for each of them."""


@cache
def _healthy_partitions(replicas: int) -> re.Pattern[bytes]:
    brokers = rb"\x%02x.{%d}" % (replicas + 1, 4 * replicas)
    # The fields in order: no error, any index, a leader, any leader epoch, the replicas, an ISR of the same length, no
    # eligible or last known eligible replicas, no offline replicas, and no tagged fields.
    return re.compile(rb"(?s)(?:\0\0.{4}[\0-\x7f].{7}" + brokers + brokers + rb"[\0\x01]{2}\x01\0)*")


def first_replica_count(partitions: Sequence[Any]) -> int:
    """Returns the number of replicas of partition 0, or 0 if it is missing. It avoids decoding a `Skimmed` list."""
    if type(partitions) is Skimmed and partitions.data[_INDEX] == bytes(4):
        replicas = partitions.data[_REPLICA_COUNT_AT] - 1
        if replicas <= _MAX_SKIPPED_REPLICAS:  # a larger count may have more bytes
            return replicas
    return next((len(part.replica_nodes) for part in partitions if part.partition_index == 0), 0)


@attrs.frozen(kw_only=True)
class DescribeTopicPartitionsResponsePartition:
    error_code: ErrorCode = ErrorCode.none
    partition_index: int
    leader_id: int = -1
    leader_epoch: int = -1
    replica_nodes: tuple[int, ...] = ()
    isr_nodes: tuple[int, ...] = ()
    eligible_leader_replicas: tuple[int, ...] | None = None
    last_known_elr: tuple[int, ...] | None = None
    offline_replicas: tuple[int, ...] = ()

    @staticmethod
    def skip_usual(buffer: bytes, position: int, limit: int, elements: ElementCount) -> tuple[int, int]:
        """Skips healthy partitions with equally many replicas, so that their list is `reading.Skimmed`.

        With this, a client decodes a page of healthy partitions about twenty times as fast.
        """
        count_at = position + _REPLICA_COUNT_AT
        replicas = buffer[count_at] - 1 if count_at < len(buffer) else 0
        if not 0 < replicas <= _MAX_SKIPPED_REPLICAS:
            return 0, position
        size = _FIXED_BYTES + _BYTES_PER_REPLICA * replicas
        stop = position + size * min(limit, _SKIPPED_AT_ONCE)
        match = _healthy_partitions(replicas).match(buffer, position, stop)
        end = match.end() if match else position
        count = (end - position) // size
        elements.add(count * 2 * (replicas // NUMBERS_PER_ELEMENT))
        return count, end


@attrs.frozen(kw_only=True)
class DescribeTopicPartitionsResponseTopic:
    error_code: ErrorCode = ErrorCode.none
    name: str | None = None
    topic_id: uuid.UUID = ZERO_UUID
    is_internal: bool = False
    partitions: tuple[DescribeTopicPartitionsResponsePartition, ...] = ()
    topic_authorized_operations: int = AUTHORIZED_OPERATIONS_OMITTED


@attrs.frozen(kw_only=True)
class DescribeTopicPartitionsResponse:
    api_key: ClassVar[int] = 75

    throttle_time_ms: int = 0
    topics: tuple[DescribeTopicPartitionsResponseTopic, ...] = ()
    next_cursor: Cursor | None = None


@attrs.frozen(kw_only=True)
class ListPartitionReassignmentsTopics:
    name: str
    partition_indexes: tuple[int, ...] = ()


@attrs.frozen(kw_only=True)
class ListPartitionReassignmentsRequest:
    api_key: ClassVar[int] = 46

    timeout_ms: int = 60000
    topics: tuple[ListPartitionReassignmentsTopics, ...] | None = None

    def response_type(self) -> type[ListPartitionReassignmentsResponse]:
        return ListPartitionReassignmentsResponse


@attrs.frozen(kw_only=True)
class OngoingPartitionReassignment:
    partition_index: int
    replicas: tuple[int, ...] = ()
    adding_replicas: tuple[int, ...] = ()
    removing_replicas: tuple[int, ...] = ()


@attrs.frozen(kw_only=True)
class OngoingTopicReassignment:
    name: str
    partitions: tuple[OngoingPartitionReassignment, ...] = ()


@attrs.frozen(kw_only=True)
class ListPartitionReassignmentsResponse:
    api_key: ClassVar[int] = 46

    throttle_time_ms: int = 0
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    topics: tuple[OngoingTopicReassignment, ...] = ()
