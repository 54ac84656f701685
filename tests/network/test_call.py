"""Calls inside envelopes: the request keeps its client's identity, and the response is returned unchanged."""

import gc
import sys
from typing import Any

import attrs
import pytest
import structlog.testing

from quorate.metadata.acls.spellings import RespelledPrincipal, all_spellings
from quorate.metadata.errors import ErrorCode, InvariantViolated, RemoteProtocolError, RequestRejected
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.metadata.protocol.envelope import EnvelopeRequest, EnvelopeResponse
from quorate.metadata.protocol.principal import decode_principal
from quorate.metadata.protocol.raft import (
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
)
from quorate.metadata.protocol.table import APIS, decode_response, encode_request, encode_response
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from quorate.network.call import Call, envelope_of, open_envelope, predecode, respond_to_read
from tests.network.listener_rig import RecordingSink

SERVED = frozenset(APIS)
CREATE = CreateTopicsRequest(topics=(CreatableTopic(name="a"),))


def call_of(
    sink: RecordingSink, frame: bytes, *, principal: str = "User:alice", client_host: str = "10.0.0.7"
) -> Call:
    return Call(
        sink,
        frame,
        principal=principal,
        client_host=client_host,
        listener_name="CLIENTS",
        connection_id=3,
        received_ms=1_000,
    )


def client_call(request: Any = CREATE, version: int = 7, **who: str) -> tuple[Call, RecordingSink]:
    sink = RecordingSink()
    return call_of(sink, encode_request(request, version, 42, "adminclient-1")[4:], **who), sink


def enveloped(request: EnvelopeRequest) -> tuple[Call, RecordingSink]:
    """The envelope's call, as the controller received it from a broker."""
    sink = RecordingSink()
    frame = encode_request(request, 0, 9, "1")[4:]
    return call_of(sink, frame, principal="User:broker", client_host="10.0.0.1"), sink


def test_opened_envelope_has_the_request_and_identity_of_the_client() -> None:
    call, _ = client_call(client_host="2001:db8::1")
    outer, _ = enveloped(envelope_of(call))

    inner = open_envelope(outer, SERVED, lambda: 77)

    assert inner is not None
    assert inner.request == CREATE
    assert (inner.principal, inner.client_host) == ("User:alice", "2001:db8::1")
    assert (inner.api_version, inner.client_id, inner.correlation_id) == (7, "adminclient-1", 42)
    assert inner.received_ms == 1_000


def test_forwarded_request_may_have_a_client_id_and_strings_that_are_not_utf_8() -> None:
    request = CreateTopicsRequest(topics=(CreatableTopic(name="caf~"),))
    frame = encode_request(request, 7, 42, "caf~")[4:].replace(b"caf~", b"caf\xe9")
    envelope = envelope_of(call_of(RecordingSink(), frame))

    inner = open_envelope(enveloped(envelope)[0], SERVED, lambda: 77)

    assert envelope.request_data == frame
    assert inner is not None
    assert (inner.client_id, inner.request.topics[0].name) == ("caf\ufffd", "caf\ufffd")


def test_envelope_carries_both_spellings_and_the_former_where_release_0_8_0_reads_it() -> None:
    call, _ = client_call()
    call.principal = RespelledPrincipal("User:CN=ä\\=b", "User:CN=ä=b")
    envelope = envelope_of(call)

    inner = open_envelope(enveloped(envelope)[0], SERVED, lambda: 77)

    assert all_spellings(inner.principal) == all_spellings(call.principal)
    assert decode_principal(envelope.request_principal) == ("User:CN=ä=b", False)


def test_inner_response_uses_the_version_and_correlation_id_of_the_client() -> None:
    call, client_box = client_call(version=5)
    outer, sink = enveloped(envelope_of(call))
    inner = open_envelope(outer, SERVED, lambda: 77)
    assert inner is not None
    answer = CreateTopicsResponse(topics=(CreatableTopicResult(name="a", num_partitions=1, configs=()),))

    inner.respond(answer)

    (response,) = sink.responses
    assert response.error_code is ErrorCode.none
    assert response.required_offset == 77
    assert response.response_data == encode_response(19, 5, 42, answer)[4:]
    call.relay_response(response.response_data)
    assert decode_response(19, 5, client_box.frames[0]) == answer


def test_not_controller_is_returned_on_the_envelope_instead_of_inside_it() -> None:
    call, _ = client_call()
    outer, sink = enveloped(envelope_of(call))
    inner = open_envelope(outer, SERVED, lambda: 77)
    assert inner is not None

    inner.reject(ErrorCode.not_controller, "node 2 is")

    assert sink.responses == [EnvelopeResponse(error_code=ErrorCode.not_controller)]


@pytest.mark.parametrize(
    ("code", "moved"),
    [(ErrorCode.not_leader_or_follower, True), (ErrorCode.unknown_topic_or_partition, False)],
)
def test_not_leader_of_describe_quorum_becomes_not_controller_on_the_envelope(
    code: ErrorCode, moved: bool
) -> None:
    call, _ = client_call(DescribeQuorumRequest(), 2)
    outer, sink = enveloped(envelope_of(call))
    inner = open_envelope(outer, SERVED, lambda: 77)
    assert inner is not None
    partition = DescribeQuorumResponsePartitionData(
        partition_index=0, error_code=code, leader_id=2, leader_epoch=4, high_watermark=-1
    )
    topic = DescribeQuorumResponseTopicData(topic_name="__cluster_metadata", partitions=(partition,))

    inner.respond(DescribeQuorumResponse(topics=(topic,)))

    assert (sink.responses[0].error_code is ErrorCode.not_controller) == moved
    assert (sink.responses[0].response_data is None) == moved


HEARTBEAT = BrokerHeartbeatRequest(broker_id=1, current_metadata_offset=0)
GOOD = envelope_of(client_call()[0])


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"request_principal": None}, ErrorCode.principal_deserialization_failure),
        ({"request_principal": b"\0\1junk"}, ErrorCode.principal_deserialization_failure),
        ({"client_host_address": b"\x7f\0\0"}, ErrorCode.invalid_request),
        ({"request_data": b"\0"}, ErrorCode.unsupported_version),
        ({"request_data": bytes.fromhex("0013 0063 00000001 ffff 00")}, ErrorCode.unsupported_version),
        (
            {
                "request_data": encode_request(
                    BrokerHeartbeatRequest(broker_id=1, current_metadata_offset=0), 1, 1, None
                )[4:]
            },
            ErrorCode.invalid_request,
        ),
        ({"request_data": encode_request(GOOD, 0, 1, None)[4:]}, ErrorCode.invalid_request),
    ],
    ids=[
        "no principal",
        "a principal of junk",
        "3 bytes of address",
        "junk",
        "an unknown version",
        "a heartbeat",
        "an envelope",
    ],
)
def test_invalid_envelope_is_rejected_and_logged(changes: dict[str, Any], code: ErrorCode) -> None:
    outer, sink = enveloped(attrs.evolve(GOOD, **changes))

    with structlog.testing.capture_logs() as logs:
        assert open_envelope(outer, SERVED, lambda: 77) is None

    assert sink.responses == [EnvelopeResponse(error_code=code)]
    assert [(line["event"], line["sender"]) for line in logs] == [("an envelope was rejected", "10.0.0.1")]


def test_disconnect_of_the_broker_notifies_the_inner_call_once() -> None:
    outer, _ = enveloped(GOOD)
    inner = open_envelope(outer, SERVED, lambda: 77)
    assert inner is not None
    gone: list[str] = []
    inner.on_gone = lambda: gone.append("told")

    outer.gone()
    outer.gone()

    assert gone == ["told"]


def test_disconnect_after_the_response_does_not_call_on_gone() -> None:
    call, _ = client_call()
    gone: list[str] = []
    call.on_gone = lambda: gone.append("told")
    call.respond(CreateTopicsResponse())

    call.gone()

    assert gone == []


def test_read_gets_its_response_its_rejection_or_unknown_server_error() -> None:
    def refuse(call: Call) -> Any:
        raise RequestRejected(ErrorCode.invalid_request, "no")

    def fail(call: Call) -> Any:
        raise KeyError("a bug")

    codes = []
    with structlog.testing.capture_logs() as logs:
        for read in (
            lambda call: CreateTopicsResponse(topics=(CreatableTopicResult(name="a"),)),
            refuse,
            fail,
        ):
            call, sink = client_call()
            respond_to_read(call, read)
            codes.append(sink.responses[0].topics[0].error_code)

    assert codes == [ErrorCode.none, ErrorCode.invalid_request, ErrorCode.unknown_server_error]
    assert [line["event"] for line in logs] == ["unexpected error"]


def test_second_response_violates_an_invariant() -> None:
    call, sink = client_call()
    call.respond(CreateTopicsResponse())

    with pytest.raises(InvariantViolated):
        call.relay_response(b"again")
    assert len(sink.responses) == 1


@pytest.mark.parametrize("version", [b"\0\5", b"\0\x63"], ids=["cut short", "unsupported version"])
def test_a_request_that_fails_to_decode_is_freed_without_a_garbage_collection(version: bytes) -> None:
    frame = b"\0\x13" + version + b"\0\0\0\1\0\0\0\x09"
    references = sys.getrefcount(frame)

    gc.disable()
    try:
        with pytest.raises(RemoteProtocolError):
            predecode(frame)(frame)
        assert sys.getrefcount(frame) == references
    finally:
        gc.enable()
