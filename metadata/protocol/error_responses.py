"""Builds the error response of each API, and chooses error codes that its clients can recover from.

Kafka has no common error response: most responses carry one code at the top, the older ones one for each item that
was asked for. A client looks only where its API keeps it, so the error must be there (Kafka: `getErrorResponse`
of each request).
"""

from collections.abc import Callable
from functools import cache
from typing import Any, Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import (
    acls,
    cluster,
    configs,
    coordinators,
    credentials,
    envelope,
    log_dirs,
    offsets,
    quotas,
    raft,
    topics,
)
from quorate.metadata.protocol.table import APIS

Builder = Callable[[Any, ErrorCode, str | None], Any]
"""Builds an error response from a request, an error code and a message."""

_RETRIABLE: Final[dict[type, ErrorCode]] = {
    # A Kafka broker resends the envelope. Other codes reach its client as UNKNOWN_SERVER_ERROR.
    envelope.EnvelopeRequest: ErrorCode.not_controller,
    coordinators.FindCoordinatorRequest: ErrorCode.coordinator_not_available,
    coordinators.InitProducerIdRequest: ErrorCode.coordinator_load_in_progress,
    # Kafka's Raft client takes this code for a failed connection: it backs off, and logs no error.
    raft.FetchRequest: ErrorCode.broker_not_available,
    raft.FetchSnapshotRequest: ErrorCode.broker_not_available,
    raft.VoteRequest: ErrorCode.broker_not_available,
    raft.BeginQuorumEpochRequest: ErrorCode.broker_not_available,
    raft.EndQuorumEpochRequest: ErrorCode.broker_not_available,
}


_FATAL_TO_KAFKA_RAFT: Final = (ErrorCode.invalid_request, ErrorCode.cluster_authorization_failed)
_BETWEEN_VOTERS: Final = (
    raft.VoteRequest,
    raft.BeginQuorumEpochRequest,
    raft.EndQuorumEpochRequest,
    raft.UpdateRaftVoterRequest,
)


def retriable_code(request: object) -> ErrorCode:
    """The code that tells the sender of this request that it was not served now, and may be served later."""
    return _RETRIABLE.get(type(request), ErrorCode.request_timed_out)


def code_for_kafka_raft(code: ErrorCode) -> ErrorCode:
    """Returns the error code that a Kafka node's Raft client gets instead of `code`, anywhere in a response.

    Two codes make that node exit, so one wrong `super.users` here would stop all Kafka controllers and brokers.
    With UNKNOWN_SERVER_ERROR they log an error and retry. The real reason is in this node's log.
    """
    return ErrorCode.unknown_server_error if code in _FATAL_TO_KAFKA_RAFT else code


def is_from_kafka_raft(request: object, *, is_from_quorate: bool) -> bool:
    """Whether the Raft client of a Kafka node may have sent the request."""
    if isinstance(request, _BETWEEN_VOTERS):
        return not is_from_quorate
    return raft.is_in_kafka_format(request)


def hides_error(request: object, version: int, code: ErrorCode) -> bool:
    """Whether clients would take the error response for a successful, empty one."""
    if code is ErrorCode.cluster_authorization_failed:
        # Kafka also reports this denial as an empty response. A closed connection would make the client retry.
        return False
    match request:
        case cluster.MetadataRequest() | topics.DescribeTopicPartitionsRequest():
            # Metadata has a code at the top since version 13, but it only tells clients to bootstrap again.
            return not request.topics
        case topics.ElectLeadersRequest():
            return version == 0 and request.topic_partitions is None
        case log_dirs.DescribeLogDirsRequest():
            return version < 3
        case _:
            return False


def error_response(request: Any, code: ErrorCode, message: str | None = None) -> Any:
    """The response to a request that is rejected as a whole, in the API's own shape.

    Where the API has no error of its own, every item that the request names carries it. The message goes where
    the version has a field for it.
    """
    kind: type = type(request)
    return _builder_of(kind)(request, code, message)


@cache
def _builder_of(request: type) -> Builder:
    return _PER_ITEM.get(request) or _top_level(APIS[request.api_key].response)  # type: ignore[attr-defined]


def _top_level(response: type) -> Builder:
    """Returns the builder for a response that has one top-level error code, and perhaps a message."""
    if any(field.name == "error_message" for field in attrs.fields(response)):
        return lambda request, code, message: response(error_code=code, error_message=message)
    return lambda request, code, message: response(error_code=code)


def _metadata(request: cluster.MetadataRequest, code: ErrorCode, message: str | None) -> Any:
    return cluster.MetadataResponse(
        error_code=code,
        topics=tuple(
            cluster.MetadataResponseTopic(
                error_code=code,
                name=topic.name or "",  # v10 and v11 ask by id alone, but their response needs a name
                topic_id=topic.topic_id,
            )
            for topic in request.topics or ()
        ),
    )


def _list_offsets(request: offsets.ListOffsetsRequest, code: ErrorCode, message: str | None) -> Any:
    return offsets.ListOffsetsResponse(
        topics=tuple(
            offsets.ListOffsetsTopicResponse(
                name=topic.name,
                partitions=tuple(
                    offsets.ListOffsetsPartitionResponse(
                        partition_index=partition.partition_index, error_code=code
                    )
                    for partition in topic.partitions
                ),
            )
            for topic in request.topics
        )
    )


def _find_coordinator(
    request: coordinators.FindCoordinatorRequest, code: ErrorCode, message: str | None
) -> Any:
    return coordinators.FindCoordinatorResponse(
        error_code=code,
        error_message=message,
        coordinators=tuple(
            coordinators.Coordinator(key=key, error_code=code, error_message=message)
            for key in request.coordinator_keys
        ),
    )


def _describe_topic_partitions(
    request: topics.DescribeTopicPartitionsRequest, code: ErrorCode, message: str | None
) -> Any:
    return topics.DescribeTopicPartitionsResponse(
        topics=tuple(
            topics.DescribeTopicPartitionsResponseTopic(error_code=code, name=topic.name)
            for topic in request.topics
        )
    )


def _create_topics(request: topics.CreateTopicsRequest, code: ErrorCode, message: str | None) -> Any:
    return topics.CreateTopicsResponse(
        topics=tuple(
            topics.CreatableTopicResult(name=topic.name, error_code=code, error_message=message)
            for topic in request.topics
        )
    )


def _delete_topics(request: topics.DeleteTopicsRequest, code: ErrorCode, message: str | None) -> Any:
    return topics.DeleteTopicsResponse(
        responses=tuple(
            topics.DeletableTopicResult(
                name=topic.name, topic_id=topic.topic_id, error_code=code, error_message=message
            )
            for topic in request.topics
        )
    )


def _create_partitions(request: topics.CreatePartitionsRequest, code: ErrorCode, message: str | None) -> Any:
    return topics.CreatePartitionsResponse(
        results=tuple(
            topics.CreatePartitionsTopicResult(name=topic.name, error_code=code, error_message=message)
            for topic in request.topics
        )
    )


def _elect_leaders(request: topics.ElectLeadersRequest, code: ErrorCode, message: str | None) -> Any:
    # v0 has no code at the top, so each partition carries it as well.
    return topics.ElectLeadersResponse(
        error_code=code,
        replica_election_results=tuple(
            topics.ReplicaElectionResult(
                topic=topic.topic,
                partition_result=tuple(
                    topics.PartitionResult(partition_id=partition, error_code=code, error_message=message)
                    for partition in topic.partitions
                ),
            )
            for topic in request.topic_partitions or ()
        ),
    )


def _alter_reassignments(
    request: topics.AlterPartitionReassignmentsRequest, code: ErrorCode, message: str | None
) -> Any:
    return topics.AlterPartitionReassignmentsResponse(
        error_code=code,
        error_message=message,
        responses=tuple(
            topics.ReassignableTopicResponse(
                name=topic.name,
                partitions=tuple(
                    topics.ReassignablePartitionResponse(
                        partition_index=partition.partition_index, error_code=code, error_message=message
                    )
                    for partition in topic.partitions
                ),
            )
            for topic in request.topics
        ),
    )


def _describe_configs(request: configs.DescribeConfigsRequest, code: ErrorCode, message: str | None) -> Any:
    return configs.DescribeConfigsResponse(
        results=tuple(
            configs.DescribeConfigsResult(
                error_code=code,
                error_message=message,
                resource_type=resource.resource_type,
                resource_name=resource.resource_name,
            )
            for resource in request.resources
        )
    )


def _alter_configs(response: type) -> Builder:
    def build(request: Any, code: ErrorCode, message: str | None) -> Any:
        return response(
            responses=tuple(
                configs.AlterConfigsResourceResponse(
                    error_code=code,
                    error_message=message,
                    resource_type=resource.resource_type,
                    resource_name=resource.resource_name,
                )
                for resource in request.resources
            )
        )

    return build


def _create_acls(request: acls.CreateAclsRequest, code: ErrorCode, message: str | None) -> Any:
    rejected = acls.AclCreationResult(error_code=code, error_message=message)
    return acls.CreateAclsResponse(results=(rejected,) * len(request.creations))


def _delete_acls(request: acls.DeleteAclsRequest, code: ErrorCode, message: str | None) -> Any:
    rejected = acls.DeleteAclsFilterResult(error_code=code, error_message=message)
    return acls.DeleteAclsResponse(filter_results=(rejected,) * len(request.filters))


def _alter_quotas(request: quotas.AlterClientQuotasRequest, code: ErrorCode, message: str | None) -> Any:
    return quotas.AlterClientQuotasResponse(
        entries=tuple(
            quotas.AlteredEntryResult(error_code=code, error_message=message, entity=entry.entity)
            for entry in request.entries
        )
    )


def _describe_quotas(
    request: quotas.DescribeClientQuotasRequest, code: ErrorCode, message: str | None
) -> Any:
    return quotas.DescribeClientQuotasResponse(error_code=code, error_message=message, entries=None)


def _alter_credentials(
    request: credentials.AlterUserScramCredentialsRequest, code: ErrorCode, message: str | None
) -> Any:
    users = dict.fromkeys(
        [change.name for change in request.deletions] + [change.name for change in request.upsertions]
    )
    return credentials.AlterUserScramCredentialsResponse(
        results=tuple(
            credentials.AlterUserScramCredentialsResult(user=user, error_code=code, error_message=message)
            for user in users
        )
    )


_PER_ITEM: Final[dict[type, Builder]] = {
    cluster.MetadataRequest: _metadata,
    offsets.ListOffsetsRequest: _list_offsets,
    coordinators.FindCoordinatorRequest: _find_coordinator,
    topics.DescribeTopicPartitionsRequest: _describe_topic_partitions,
    topics.CreateTopicsRequest: _create_topics,
    topics.DeleteTopicsRequest: _delete_topics,
    topics.CreatePartitionsRequest: _create_partitions,
    topics.ElectLeadersRequest: _elect_leaders,
    topics.AlterPartitionReassignmentsRequest: _alter_reassignments,
    acls.CreateAclsRequest: _create_acls,
    acls.DeleteAclsRequest: _delete_acls,
    quotas.AlterClientQuotasRequest: _alter_quotas,
    quotas.DescribeClientQuotasRequest: _describe_quotas,
    credentials.AlterUserScramCredentialsRequest: _alter_credentials,
    configs.DescribeConfigsRequest: _describe_configs,
    configs.AlterConfigsRequest: _alter_configs(configs.AlterConfigsResponse),
    configs.IncrementalAlterConfigsRequest: _alter_configs(configs.IncrementalAlterConfigsResponse),
}
