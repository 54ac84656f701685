"""Quorate's own tagged fields reach its nodes and commands, and no other client. Some clients fail on them."""

import io
import uuid

import attrs
import pytest
from kio.serial import entity_reader, entity_writer

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import raft
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.convert import message_plan
from quorate.metadata.protocol.schemas import load_response_schema
from quorate.metadata.protocol.table import (
    API_VERSIONS,
    APIS,
    decode_response,
    encode_request,
    encode_response,
    response_has_own_tags,
)
from quorate.network.call import Call, envelope_of, open_envelope
from quorate.network.connection import negotiate
from tests.network import listener_rig
from tests.network.listener_rig import RecordingSink
from tests.network.security import secured_listener
from tests.network.streams import settled

SAMPLES = dict.fromkeys(("int16", "int32", "int64", "datetime_i64"), 7000) | {
    "bool": True,
    "string": "x",
    "bytes": b"x",
    "uuid": uuid.UUID(int=7),
}
QUORUM = raft.DescribeQuorumResponse(error_message="kept", remarks="the disk is full")
QUORUM_KEY = QUORUM.api_key


def filled(plan):
    """A value with one element in each list, and with every tagged field set."""
    values = {}
    for field in (*plan.fields, *plan.tagged):
        if field.legacy_encoding is not None:
            continue
        if field.nested is not None:
            values[field.name] = (filled(field.nested),) if field.is_array else filled(field.nested)
        elif field.kind in SAMPLES and not field.is_array:
            values[field.name] = SAMPLES[field.kind]
        else:
            values[field.name] = field.default
    return plan.value_class(**values)


def has_only_kafkas_fields(api_key, version, frame):
    """Whether kio writes the frame again as it has read it. The frame has no length prefix."""
    schema = load_response_schema(api_key, version)
    written = io.BytesIO()
    try:
        for part in (schema.__header_schema__, schema):
            entity_writer(part)(written, entity_reader(part)(frame, written.tell())[0])
    except KeyError:  # kio skips an unknown tag only since 0.7
        return False
    return written.getvalue() == frame


def call_of(request, *, own_tags, client_id="tester"):
    sink = RecordingSink()
    frame = encode_request(request, APIS[request.api_key].last, 1, client_id)[4:]
    who = {"principal": "User:a", "client_host": "10.0.0.7", "listener_name": "L", "connection_id": 1}
    return Call(sink, frame, received_ms=0, own_tags=own_tags, **who), sink


@pytest.mark.sampled(7)
@pytest.mark.parametrize("api", APIS.values(), ids=lambda api: api.name)
def test_every_response_for_other_clients_has_only_kafkas_fields(api):
    for version in range(api.first, api.last + 1):
        response = filled(message_plan(api.response, version, is_request=False))

        ours = encode_response(api.key, version, 1, response, own_tags=True)[4:]
        theirs = encode_response(api.key, version, 1, response, own_tags=False)[4:]

        assert (ours != theirs) == response_has_own_tags(api.key, version)
        if ours != theirs:
            assert decode_response(api.key, version, ours) == response
            assert not has_only_kafkas_fields(api.key, version, ours)
        assert has_only_kafkas_fields(api.key, version, theirs)


def identify(service):
    """Makes the service report its replica id, as a controller does."""
    keys = service.api_versions("L").api_keys
    service.api_versions = lambda *_: ApiVersionsResponse(api_keys=keys, replica_id=3000)


@pytest.mark.parametrize(
    ("names", "own_tags"),
    [
        ([], False),
        ([""], False),
        (["kio"], False),
        (["apache-kafka-java"], False),
        (["quorate-exporter"], False),
        (["quorate"], True),
        (["quorate", ""], True),
        (["kio", "quorate"], True),
    ],
)
async def test_listener_sends_own_tags_after_the_client_names_quorate(names, own_tags):
    async with listener_rig.serving() as served:
        identify(served.service)
        client, other = served.connect(), served.connect()
        await other.send(ApiVersionsRequest(client_software_name="quorate"), 3, 1)
        await other.frame()
        for name in names:
            await client.send(ApiVersionsRequest(client_software_name=name), 3, 1)
            frame = await client.frame()
        await client.send(listener_rig.unregister(1), 0, 2)
        await settled(lambda: served.service.calls)

        assert served.service.calls[0].own_tags == own_tags
        if names:
            assert has_only_kafkas_fields(API_VERSIONS, 3, frame) != own_tags


@pytest.mark.parametrize(("name", "replica_id"), [("kio", -1), ("quorate", 3000)])
async def test_api_versions_before_authentication_has_own_tags_only_for_quorate(name, replica_id):
    async with secured_listener.serving(secured_listener.sasl()) as served:
        identify(served.service)
        client = served.connect()
        await client.send(ApiVersionsRequest(client_software_name=name), 3, 1)

        assert (await client.response(API_VERSIONS, 3))[1].replica_id == replica_id


async def test_quorates_own_connections_get_own_tags():
    async with listener_rig.serving() as served:
        identify(served.service)

        connection = await negotiate(served.connect().stream, secured_listener.HERE)

        assert connection.peer.replica_id == 3000


@pytest.mark.parametrize(
    ("broker_is_quorate", "client_is_quorate", "client_id", "own_tags"),
    [
        (True, True, "any", True),
        (True, False, "any", False),
        (True, False, "quorate-admin", False),
        (False, True, "quorate-admin", True),
        (False, False, "any", False),
    ],
)
def test_forwarded_response_has_own_tags_only_for_quorate(
    broker_is_quorate, client_is_quorate, client_id, own_tags
):
    version = APIS[QUORUM_KEY].last
    call, client = call_of(raft.DescribeQuorumRequest(), own_tags=client_is_quorate, client_id=client_id)
    outer, broker = call_of(envelope_of(call), own_tags=broker_is_quorate)

    open_envelope(outer, APIS.keys(), lambda: 77).respond(QUORUM)
    assert has_only_kafkas_fields(outer.api_key, 0, broker.frames[0]) != broker_is_quorate
    frame = broker.responses[0].response_data
    if broker_is_quorate:  # Kafka's brokers pass the bytes on
        call.relay_response(frame)
        (frame,) = client.frames

    assert decode_response(QUORUM_KEY, version, frame) == (
        QUORUM if own_tags else attrs.evolve(QUORUM, remarks="")
    )
    assert has_only_kafkas_fields(QUORUM_KEY, version, frame) != own_tags


def test_invalid_forwarded_response_becomes_an_error_response():
    call, client = call_of(raft.DescribeQuorumRequest(), own_tags=False)

    call.relay_response(b"\0\0\0\1\0")

    assert client.responses[0].error_code is ErrorCode.unknown_server_error
