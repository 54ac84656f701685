"""The table of requests: versions that clients need, headers, and the rules around ApiVersions."""

import uuid
from typing import Any

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.protocol import cluster, configs, envelope, raft, topics
from quorate.metadata.protocol.error_responses import error_response
from quorate.metadata.protocol.table import (
    API_VERSIONS,
    APIS,
    Access,
    UnsupportedRequest,
    correlation_id_of,
    decode_header,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
    has_error,
    offered,
    unsupported_api_versions,
)

VOTER = uuid.UUID(int=5)
VERSIONS = {
    "Fetch": (13, 18),
    "Metadata": (0, 13),
    "ApiVersions": (0, 5),
    "CreateTopics": (2, 7),
    "DeleteTopics": (1, 6),
    "DescribeConfigs": (1, 4),
    "AlterConfigs": (0, 2),
    "CreatePartitions": (0, 3),
    "IncrementalAlterConfigs": (0, 1),
    "ListPartitionReassignments": (0, 0),
    "DescribeQuorum": (0, 2),
    "UpdateFeatures": (0, 2),
    "DescribeCluster": (0, 2),
    "DescribeTopicPartitions": (0, 0),
    "BrokerRegistration": (0, 4),
    "BrokerHeartbeat": (0, 2),
    "AlterPartition": (2, 3),
    "Envelope": (0, 0),
    "FetchSnapshot": (0, 1),
    "AllocateProducerIds": (0, 0),
    "AssignReplicasToDirs": (0, 0),
}
"""What librdkafka, kafka-python, aiokafka, Kafka's tools and Kafka's brokers send, less what KIP-896 dropped."""


@pytest.mark.parametrize(("name", "versions"), VERSIONS.items())
def test_table_supports_the_versions_of_clients_and_brokers(name: str, versions: tuple[int, int]) -> None:
    (api,) = [api for api in APIS.values() if api.name == name]

    assert (api.first, api.last) == versions


def test_each_api_resolves_to_its_own_classes() -> None:
    for key, api in APIS.items():
        assert (api.key, api.request.api_key) == (key, key)  # type: ignore[attr-defined]
        assert (api.request.__name__, api.response.__name__) == (f"{api.name}Request", f"{api.name}Response")


def test_table_marks_the_apis_that_brokers_forward() -> None:
    """KIP-590, as Kafka's KafkaApis does it; the quorum's own requests and heartbeats never travel in an envelope.
    InitProducerId does not with Kafka's brokers, which hold blocks of ids; these ask for one when a producer does.
    """
    assert {api.name for api in APIS.values() if api.forwardable} == {
        "CreateTopics",
        "DeleteTopics",
        "CreatePartitions",
        "InitProducerId",
        "AlterConfigs",
        "IncrementalAlterConfigs",
        "ElectLeaders",
        "AlterPartitionReassignments",
        "ListPartitionReassignments",
        "UpdateFeatures",
        "UnregisterBroker",
        "UnregisterController",
        "DescribeQuorum",
        "AddRaftVoter",
        "RemoveRaftVoter",
        "AlterClientQuotas",
        "AlterUserScramCredentials",
        "CreateDelegationToken",
        "RenewDelegationToken",
        "ExpireDelegationToken",
        "CreateAcls",
        "DeleteAcls",
        "SteerMigration",
    }


def test_raft_apis_need_cluster_action() -> None:
    for key in (1, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82):
        assert APIS[key].access is Access.CLUSTER_ACTION
    assert APIS[API_VERSIONS].access is Access.NOTHING


def test_no_mutating_api_is_marked_as_a_read() -> None:
    reads = {api.name for api in APIS.values() if api.reads}

    assert reads >= {"Metadata", "DescribeQuorum", "DescribeConfigs"}
    assert not any(
        word in name for name in reads for word in ("Create", "Delete", "Alter", "Update", "Elect", "Vote")
    )


def test_offered_lists_only_the_served_apis() -> None:
    assert offered({44, 18}) == (
        cluster.ApiVersion(api_key=18, min_version=0, max_version=5),
        cluster.ApiVersion(api_key=44, min_version=0, max_version=1),
    )


def test_request_header_is_encoded_as_kafka_does() -> None:
    """The head of a request that a Java admin client sent through an envelope."""
    head = bytes.fromhex("0013 0007 00000003 000d") + b"adminclient-1" + b"\0"
    request = topics.CreateTopicsRequest(topics=(topics.CreatableTopic(name="a"),))

    frame = encode_request(request, 7, 3, "adminclient-1")

    assert frame[4 : 4 + len(head)] == head
    assert int.from_bytes(frame[:4], "big") == len(frame) - 4


@pytest.mark.parametrize(
    ("meant", "body"),
    [
        ({}, "0261 0231 00 ffffffff 00"),
        ({"cluster_id": "cid", "node_id": 7}, "0261 0231 04636964 00000007 00"),
    ],
)
def test_api_versions_5_matches_the_bytes_of_kafka_4_4(meant: dict[str, Any], body: str) -> None:
    request = cluster.ApiVersionsRequest(client_software_name="a", client_software_version="1", **meant)

    assert encode_request(request, 5, 3, None)[4:] == bytes.fromhex(f"0012 0005 00000003 ffff 00 {body}")
    said = encode_request(request, 4, 3, None)
    assert decode_request(said[4:]).body == cluster.ApiVersionsRequest(
        client_software_name="a", client_software_version="1"
    )


def test_header_of_an_old_version_has_no_tags() -> None:
    frame = encode_request(topics.CreateTopicsRequest(), 4, 3, None)[4:]

    assert frame == bytes.fromhex("0013 0004 00000003 ffff00000000 0000ea60 00")


def test_response_header_has_tags_in_flexible_versions() -> None:
    answer = topics.CreateTopicsResponse()

    assert encode_response(19, 4, 9, answer)[4:] == bytes.fromhex("0000000900000000 00000000")
    assert encode_response(19, 5, 9, answer)[4:] == bytes.fromhex("00000009 0000000000 01 00")


def test_api_versions_response_header_never_has_tags() -> None:
    """A client must be able to read it before it knows which versions the node speaks (KIP-511)."""
    answer = cluster.ApiVersionsResponse(api_keys=offered({18}))

    data = encode_response(API_VERSIONS, 4, 9, answer)

    assert data[4:] == bytes.fromhex("00000009000002 0012 0000 0005 000000000000")
    assert decode_response(API_VERSIONS, 4, data[4:]) == answer


def test_api_versions_in_an_unknown_version_returns_the_range_as_v0() -> None:
    """librdkafka asks again with the greatest version of that body (KIP-511)."""
    data = encode_response(API_VERSIONS, 0, 9, unsupported_api_versions())

    assert data[4:] == bytes.fromhex("000000090023000000010012 0000 0005")


def test_feature_with_minimum_0_is_shown_only_from_v4() -> None:
    """Parsers of the time of v3 break on it."""
    answer = cluster.ApiVersionsResponse(
        supported_features=(
            cluster.SupportedFeatureKey(name="kraft.version", min_version=0, max_version=1),
            cluster.SupportedFeatureKey(name="metadata.version", min_version=21, max_version=25),
        ),
        finalized_features_epoch=12,
        finalized_features=(
            cluster.FinalizedFeatureKey(name="kraft.version", max_version_level=1, min_version_level=1),
        ),
    )

    v4 = decode_response(API_VERSIONS, 4, encode_response(API_VERSIONS, 4, 1, answer)[4:])
    v3 = decode_response(API_VERSIONS, 3, encode_response(API_VERSIONS, 3, 1, answer)[4:])
    v2 = decode_response(API_VERSIONS, 2, encode_response(API_VERSIONS, 2, 1, answer)[4:])

    assert v4 == answer
    assert v3 == attrs.evolve(answer, supported_features=answer.supported_features[1:])
    assert v2 == cluster.ApiVersionsResponse()


@pytest.mark.parametrize("head", ["0012 0063 00000007 0002 6d65", "7fff 0000 00000007 0002 6d65"])
def test_unsupported_request_is_reported_with_its_header(head: str) -> None:
    frame = bytes.fromhex(head) + b"anything"

    with pytest.raises(UnsupportedRequest) as caught:
        decode_request(frame)

    assert caught.value.header.correlation_id == 7
    assert caught.value.header.client_id == "me"


@pytest.mark.parametrize(
    "frame", [b"", b"\0\x12\0\0\0\0\0\1\0", bytes.fromhex("0012 0000 00000001 0005") + b"ab"]
)
def test_malformed_header_raises_a_protocol_error(frame: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        decode_header(frame)


def test_client_id_may_be_null() -> None:
    header, end = decode_header(bytes.fromhex("0012 0000 00000001 ffff"))

    assert header.client_id is None
    assert end == 10


def test_response_too_short_for_its_id_raises_a_protocol_error() -> None:
    with pytest.raises(RemoteProtocolError):
        correlation_id_of(b"\0\0\0")


def test_decode_request_accepts_a_memoryview() -> None:
    frame = encode_request(cluster.MetadataRequest(), 13, 5, "me")[4:]

    assert decode_request(memoryview(frame)).correlation_id == 5


def test_impossible_lengths_are_rejected_before_allocation() -> None:
    """Lengths that no frame could hold are refused before anything is made for them."""
    for length in ("ffffffff0f", "8080808008", "ffffffffff"):
        frame = bytes.fromhex("002c 0001 00000001 0000 00" + length)
        with pytest.raises(RemoteProtocolError):
            decode_request(frame)
    with pytest.raises(RemoteProtocolError):
        decode_request(bytes.fromhex("0003 0001 00000001 00007fffffff"))


def test_error_response_has_the_code_where_its_api_keeps_errors() -> None:
    alter = configs.IncrementalAlterConfigsRequest(
        resources=(configs.IncrementalAlterConfigsResource(resource_type=2, resource_name="a"),)
    )

    assert error_response(alter, ErrorCode.invalid_config, "why") == configs.IncrementalAlterConfigsResponse(
        responses=(
            configs.AlterConfigsResourceResponse(
                error_code=ErrorCode.invalid_config, error_message="why", resource_type=2, resource_name="a"
            ),
        )
    )
    assert error_response(
        raft.RemoveRaftVoterRequest(voter_id=1, voter_directory_id=VOTER), ErrorCode.voter_not_found, "w"
    ) == (raft.RemoveRaftVoterResponse(error_code=ErrorCode.voter_not_found, error_message="w"))
    assert error_response(
        envelope.EnvelopeRequest(request_data=b"", client_host_address=b""), ErrorCode.not_controller
    ) == (envelope.EnvelopeResponse(error_code=ErrorCode.not_controller))
    elect = topics.ElectLeadersRequest(
        topic_partitions=(topics.TopicPartitions(topic="a", partitions=(0, 1)),)
    )
    refused = error_response(elect, ErrorCode.not_controller, "why")
    assert refused.error_code is ErrorCode.not_controller
    assert [r.error_code for r in refused.replica_election_results[0].partition_result] == [
        ErrorCode.not_controller
    ] * 2


def test_has_error_finds_a_code_at_any_depth() -> None:
    deep = topics.AlterPartitionReassignmentsResponse(
        responses=(
            topics.ReassignableTopicResponse(
                name="a",
                partitions=(
                    topics.ReassignablePartitionResponse(partition_index=0),
                    topics.ReassignablePartitionResponse(
                        partition_index=1, error_code=ErrorCode.not_controller
                    ),
                ),
            ),
        )
    )

    assert has_error(deep, ErrorCode.not_controller)
    assert not has_error(deep, ErrorCode.invalid_request)
    assert has_error(raft.VoteResponse(error_code=ErrorCode.invalid_request), ErrorCode.invalid_request)
    assert not has_error(topics.DescribeTopicPartitionsResponse(next_cursor=None), ErrorCode.not_controller)


@pytest.mark.parametrize(
    ("frame", "text"),
    [
        (b"", "an empty frame is too short for a request: the header alone has 10 bytes"),
        (bytes(9), "a frame of 9 bytes is too short for a request: the header alone has 10 bytes"),
        (bytes(8) + b"\0\3a", "a client id of 3 bytes does not fit in a frame of 11"),
    ],
)
def test_frame_shorter_than_a_header_is_reported_as_such(frame: bytes, text: str) -> None:
    with pytest.raises(RemoteProtocolError) as said:
        decode_request(frame)

    assert str(said.value) == text
