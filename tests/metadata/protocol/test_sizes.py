"""The limits of requests and responses: every list of every API is counted."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, RemoteProtocolError, RequestRejected
from quorate.metadata.protocol import sizes
from quorate.metadata.protocol.cluster import MetadataResponse, MetadataResponseTopic
from quorate.metadata.protocol.table import (
    APIS,
    check_elements,
    decode_request,
    decode_response,
    encode_response,
)
from quorate.metadata.protocol.topics import CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse
from quorate.metadata.protocol.writing import Repeated, TooLongToWrite, write_message
from tests.metadata.protocol.long_lists import TAGS, lists_of, long_request, plan_of

KEYS = {api.name: key for key, api in APIS.items()}


@pytest.mark.parametrize("name", KEYS)
def test_every_list_counts_against_the_limit(name: str) -> None:
    api = APIS[KEYS[name]]
    for version in {api.first, api.last}:
        plan = plan_of(api.key, version)
        for path, has_numbers in [*lists_of(plan), *([((TAGS,), False)] if plan.flexible else [])]:
            frame = long_request(
                api.key, version, path, 100 * (sizes.NUMBERS_PER_ELEMENT if has_numbers else 1)
            )

            assert 100 <= decode_request(frame).elements <= 100 + len(path), path
            with pytest.raises(RemoteProtocolError, match="more than 99 list elements"):
                decode_request(frame, 99)


def test_too_many_elements_are_rejected_before_one_is_read() -> None:
    frame = long_request(KEYS["Metadata"], 9, ("topics",), sizes.MAX_ELEMENTS + 1)
    unreadable = frame[:16] + b"\xff" * (len(frame) - 16)

    with pytest.raises(RemoteProtocolError, match=f"more than {sizes.MAX_ELEMENTS} list elements"):
        decode_request(unreadable)


def test_reassignments_of_two_million_named_partitions_are_within_the_limits() -> None:
    key = KEYS["ListPartitionReassignments"]

    decoded = decode_request(long_request(key, 0, ("topics", "partition_indexes"), 2_000_000))

    check_elements(key, decoded.elements)
    assert len(decoded.body.topics[0].partition_indexes) == 2_000_000


@pytest.mark.parametrize(
    ("name", "limit", "code"),
    [
        ("CreateTopics", 100_000, ErrorCode.policy_violation),
        ("DeleteAcls", 100_000, ErrorCode.policy_violation),
        ("Fetch", 5_000, ErrorCode.invalid_request),
        ("DescribeQuorum", 5_000, ErrorCode.invalid_request),
        ("BrokerHeartbeat", 5_000, ErrorCode.invalid_request),
    ],
)
def test_check_elements_applies_the_limit_of_each_api(name: str, limit: int, code: ErrorCode) -> None:
    check_elements(KEYS[name], limit)
    with pytest.raises(RequestRejected) as refused:
        check_elements(KEYS[name], limit + 1)
    assert refused.value.code is code


def test_only_reads_and_unsplittable_broker_requests_have_no_lower_limit() -> None:
    def is_unlimited(key: int) -> bool:
        try:
            check_elements(key, sizes.MAX_ELEMENTS)
        except RequestRejected:
            return False
        return True

    writes = {name for name, key in KEYS.items() if is_unlimited(key) and not APIS[key].reads}
    assert writes == {"AlterPartition", "AssignReplicasToDirs"}
    assert is_unlimited(KEYS["Metadata"])


def test_encoding_stops_at_the_limit() -> None:
    topic = MetadataResponseTopic(error_code=ErrorCode.none, name="t" * 100)
    response = MetadataResponse(
        topics=(*[topic] * 20, attrs.evolve(topic, name=7))
    )  # the last one is never reached

    with pytest.raises(TooLongToWrite):
        encode_response(KEYS["Metadata"], 12, 1, response, 1_000)


def test_error_message_that_quotes_a_long_value_is_truncated() -> None:
    result = CreatableTopicResult(name="t", error_code=ErrorCode.invalid_config, error_message="é" * 20_000)

    frame = encode_response(KEYS["CreateTopics"], 7, 1, CreateTopicsResponse(topics=(result,)))

    assert decode_response(KEYS["CreateTopics"], 7, frame[4:]).topics[0].error_message == "é" * 16_383


def test_a_repeated_list_has_the_bytes_and_the_limit_of_a_tuple() -> None:
    def written(configs, version, max_bytes):
        out, topics = bytearray(), tuple(CreatableTopicResult(name=name, configs=configs) for name in "abc")
        try:
            write_message(
                out, version, CreateTopicsResponse(topics=topics), is_request=False, max_bytes=max_bytes
            )
        except TooLongToWrite:
            return None
        return out

    plain = tuple(
        CreatableTopicConfigs(name=name, value=name, read_only=False, is_sensitive=False) for name in "xyz"
    )
    repeated = Repeated(plain)
    cases = [(version, max_bytes) for version in (5, 7) for max_bytes in [*range(200)] * 2]
    expected = [written(plain, *case) for case in cases]

    assert [written(repeated, *case) for case in cases] == expected
    assert expected[0] is None
    assert expected[-1] is not None
