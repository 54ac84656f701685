"""The fast path for Fetch encodes and decodes exactly like the general codec, and is used where it applies."""

from collections.abc import Callable
from typing import Any, Final
from unittest.mock import patch

import attrs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.ids import (
    METADATA_TOPIC_ID,
    QUORATE_TOPIC_ID,
    Endpoint,
    Epoch,
    NodeId,
    Offset,
    OffsetAndEpoch,
)
from quorate.metadata.protocol import raft as wire
from quorate.metadata.protocol.table import (
    APIS,
    RequestFrame,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
)
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft import fetch_codec
from quorate.raft.core.messages import FetchRequest, FetchResponse, LeaderAndEpoch
from quorate.raft.fetch_codec import FETCH, FetchCodec, RequestReader, ResponseWriter
from quorate.raft.messages_codec import (
    fetched_to_wire,
    request_from_wire,
    request_to_wire,
    response_from_wire,
    response_to_wire,
)
from quorate.server.kafka_brokers.fetch import (
    KafkaBatches,
    fetch_from_kafka,
    fetched_to_kafka,
    response_for_kafka,
)
from tests.paper.rig import KEYS

CLUSTER: Final = "cluster-of-this-test-0"
CLIENT: Final = "raft-client-2"
LISTENER: Final = "CONTROLLER"
NEWEST: Final = APIS[FETCH].last
LEADER: Final = LeaderAndEpoch(Epoch(3), NodeId(1), Endpoint(LISTENER, "one.example", 9093))

OFFSETS = st.integers(0, 2**63 - 2).map(Offset)
EPOCHS = st.sampled_from((Epoch(3), Epoch(4)))
VERSIONS = st.sampled_from((NEWEST - 1, NEWEST))


@st.composite
def requests(draw: st.DrawFn) -> FetchRequest:
    """Most of one row, as a follower makes them; now and then something else changes."""
    return FetchRequest(
        replica=draw(st.sampled_from((KEYS[2], KEYS[2], KEYS[2], KEYS[3]))),
        epoch=draw(EPOCHS),
        offset=draw(OFFSETS),
        last_fetched_epoch=Epoch(3),
        max_wait_ms=draw(st.sampled_from((500, 500, 500, 0))),
        max_bytes=8 * 1024 * 1024,
        high_watermark=draw(st.none() | OFFSETS | st.just(Offset(-1))),
        **draw(
            st.sampled_from(
                (
                    {},
                    {},
                    {"accepted_by": 7},
                    {"last_append_ms": 5},
                    {"objects": True},
                    {"is_static_voter": True},
                    {"read_round": 1},
                    {"read_round": 2},
                )
            )
        ),
    )


def batch(base: int, value: str) -> RecordBatch:
    record = ConfigRecord(resource_type=4, resource_name="", name="log.retention.ms", value=value)
    return RecordBatch.seal([record], base_offset=Offset(base), epoch=Epoch(3), append_time_ms=1)


@st.composite
def answers(draw: st.DrawFn) -> FetchResponse:
    """Mostly what a leader says again and again."""
    leader = draw(
        st.sampled_from(
            (
                *(LEADER,) * 4,
                attrs.evolve(LEADER, directory_id=KEYS[1].directory_id),
                LeaderAndEpoch(Epoch(4), NodeId(3), Endpoint(LISTENER, "three", 9093)),
                LeaderAndEpoch(Epoch(4)),
            )
        )
    )
    odd = draw(st.sampled_from(("", "", "", "", "diverging", "snapshot", "error", "recovered")))
    return FetchResponse(
        leader=leader,
        read_round=draw(st.sampled_from((0, 0, 0, 0, 1, 2))),
        error=ErrorCode.fenced_leader_epoch if odd == "error" else ErrorCode.none,
        high_watermark=draw(st.none() | OFFSETS),
        log_start=draw(st.sampled_from((Offset(0), Offset(0), Offset(7)))),
        diverging=OffsetAndEpoch(Offset(5), Epoch(2)) if odd == "diverging" else None,
        snapshot_id=OffsetAndEpoch(Offset(6), Epoch(2)) if odd == "snapshot" else None,
        batches=tuple(
            batch(base, "x" * draw(st.sampled_from((1, 60, 200)))) for base in range(draw(st.integers(0, 2)))
        ),
        recovery_id=KEYS[1].directory_id if odd == "recovered" else None,
    )


def generally(request: FetchRequest, version: int, number: int) -> bytes:
    return encode_request(request_to_wire(request, CLUSTER), version, number, CLIENT)


def form() -> FetchCodec:
    return FetchCodec(cluster_id=CLUSTER, client_id=CLIENT, listener=LISTENER)


def outcome(what: Callable[[], Any]) -> Any:
    """The value, or the kind of the error."""
    try:
        found = what()
        return response_from_wire(found, LISTENER) if isinstance(found, wire.FetchResponse) else found
    except RemoteProtocolError as error:
        return type(error)


def encoded(answer: FetchResponse, number: int, version: int = NEWEST) -> bytes:
    return encode_response(FETCH, version, number, response_to_wire(answer))


def answer_frame(answer: FetchResponse, number: int, version: int = NEWEST) -> bytes:
    return encoded(answer, number, version)[4:]


def decoded(reader: RequestReader, frame: bytes) -> RequestFrame:
    """What is said to be meant is what the body means."""
    found = with_its_numbers(reader.decode(frame))
    assert found.raft_message is None or found.raft_message == request_from_wire(found.body)
    return found


def with_its_numbers(found: RequestFrame) -> RequestFrame:
    """Beside a Raft message, the body is that of the template."""
    if (message := found.raft_message) is None:
        return found
    watermark = wire.NOT_TRACKED if message.high_watermark is None else message.high_watermark
    body = fetch_codec._with_numbers(found.body, message.max_wait_ms, message.offset, watermark)
    return attrs.evolve(found, body=body)


@given(st.lists(st.tuples(requests(), VERSIONS, st.integers(0, 2**31 - 1)), min_size=1, max_size=12))
def test_a_sequence_of_fetches_encodes_and_decodes_like_the_general_codec(
    asked: list[tuple[FetchRequest, int, int]],
) -> None:
    writer, reader = form(), RequestReader()
    for request, version, number in asked:
        frame = writer.write(request, version, number)
        assert frame == generally(request, version, number)
        assert decoded(reader, frame[4:]) == decode_request(frame[4:])


@given(requests(), requests(), st.data())
def test_a_corrupted_fetch_decodes_or_fails_like_the_general_codec(
    request: FetchRequest, other: FetchRequest, data: st.DataObject
) -> None:
    reader = RequestReader()
    for number in range(3):
        reader.decode(generally(request, NEWEST, number)[4:])
    same = attrs.evolve(request, offset=other.offset, high_watermark=other.high_watermark)
    frame = bytearray(generally(same, NEWEST, 9)[4:])
    at = data.draw(st.integers(0, len(frame) - 1))
    frame[at] ^= data.draw(st.integers(1, 255))

    assert outcome(lambda: decoded(reader, bytes(frame))) == outcome(lambda: decode_request(bytes(frame)))


@given(st.lists(st.tuples(answers(), VERSIONS, st.integers(0, 2**31 - 1)), min_size=1, max_size=12))
def test_a_sequence_of_responses_decodes_like_the_general_codec(
    answered: list[tuple[FetchResponse, int, int]],
) -> None:
    reader = form()
    for answer, version, number in answered:
        frame = answer_frame(answer, number, version)
        assert outcome(lambda f=frame, v=version: reader.read(v, f)) == outcome(  # type: ignore[misc]
            lambda f=frame, v=version: decode_response(FETCH, v, f)  # type: ignore[misc]
        )


@given(st.lists(st.tuples(answers(), VERSIONS, st.integers(0, 2**31 - 1)), min_size=1, max_size=12))
def test_a_sequence_of_responses_encodes_like_the_general_codec(
    answered: list[tuple[FetchResponse, int, int]],
) -> None:
    writer = ResponseWriter()
    for answer, version, number in answered:
        frame = writer.write(answer, version, number)
        plain = answer.diverging is None and answer.snapshot_id is None and not answer.read_round
        assert frame == (encoded(answer, number, version) if plain else None)


@given(answers(), answers(), st.data())
def test_a_corrupted_response_decodes_or_fails_like_the_general_codec(
    answer: FetchResponse, other: FetchResponse, data: st.DataObject
) -> None:
    reader = form()
    outcome(lambda: reader.read(NEWEST, answer_frame(answer, 1)))
    same = attrs.evolve(answer, high_watermark=other.high_watermark, batches=other.batches)
    frame = bytearray(answer_frame(same, 2))
    at = data.draw(st.integers(4, len(frame) - 1))
    if data.draw(st.booleans()):
        frame[at] ^= data.draw(st.integers(1, 255))
    else:
        del frame[at:]

    assert outcome(lambda: reader.read(NEWEST, bytes(frame))) == outcome(
        lambda: decode_response(FETCH, NEWEST, bytes(frame))
    )


def test_the_fast_path_starts_at_the_second_response_and_the_third_fetch(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    went: list[str] = []

    def counted(name: str) -> None:
        real = getattr(fetch_codec, name)
        monkeypatch.setattr(fetch_codec, name, lambda *arguments: (went.append(name), real(*arguments))[1])

    for name in ("decode_request", "decode_response", "request_to_wire", "response_to_wire"):
        counted(name)
    follower, leader, writer = form(), RequestReader(), ResponseWriter()
    for number in range(20):
        request = FetchRequest(
            replica=KEYS[2],
            epoch=Epoch(3),
            offset=Offset(number),
            last_fetched_epoch=Epoch(3),
            max_wait_ms=500 if number % 2 else 40,
            max_bytes=1 << 20,
            high_watermark=Offset(number),
        )
        read = leader.decode(follower.write(request, NEWEST, number)[4:])
        assert (read.raft_message == request) == (number > 1)
        answer = FetchResponse(
            leader=LEADER,
            high_watermark=Offset(number),
            log_start=Offset(7),
            batches=(batch(number, "v" * number),),
        )
        frame = writer.write(answer, NEWEST, number)
        assert frame is not None
        assert follower.read(NEWEST, frame[4:]) is not None

    assert sorted(went) == [
        "decode_request",
        "decode_request",
        "decode_response",
        "request_to_wire",
        "response_to_wire",
    ]


def test_other_requests_decode_like_the_general_codec() -> None:
    reader = RequestReader()
    other = encode_request(wire.DescribeQuorumRequest(topics=()), 2, 5, CLIENT)[4:]
    for _ in range(3):
        assert reader.decode(other) == decode_request(other)


@pytest.mark.parametrize("version", range(APIS[FETCH].first, NEWEST + 1))
def test_a_kafka_brokers_fetch_decodes_like_the_general_codec(version: int) -> None:
    """Kafka's brokers ask without a high watermark, for two partitions perhaps, or with bytes behind the end."""
    reader = RequestReader()
    partition = wire.FetchPartition(partition=0, fetch_offset=5, partition_max_bytes=1 << 20)
    topic = wire.FetchTopic(topic_id=QUORATE_TOPIC_ID, partitions=(partition,))
    for topics in ((topic,), (topic, topic), ()):
        request = wire.FetchRequest(max_wait_ms=500, min_bytes=1, topics=topics)
        for number in range(3):
            frame = encode_request(request, version, number, "broker-1")[4:]
            assert decoded(reader, frame) == decode_request(frame)
            assert decoded(reader, frame + b"behind") == decode_request(frame + b"behind")


@pytest.mark.parametrize("version", range(APIS[FETCH].first, NEWEST + 1))
@pytest.mark.parametrize(("behind", "general_decodings"), [(b"", 2), (b"behind", 20)])
def test_fetches_without_a_high_watermark_get_one_attempt_at_a_template(
    version: int, behind: bytes, general_decodings: int
) -> None:
    reader = RequestReader()
    with (
        patch.object(fetch_codec, "decode_request", wraps=decode_request) as decodings,
        patch.object(fetch_codec, "encode_request", wraps=encode_request) as attempts,
    ):
        for number in range(20):
            partition = wire.FetchPartition(partition=0, fetch_offset=number, partition_max_bytes=1 << 20)
            topic = wire.FetchTopic(topic_id=QUORATE_TOPIC_ID, partitions=(partition,))
            request = wire.FetchRequest(max_wait_ms=500 - number, min_bytes=1, topics=(topic,))
            frame = encode_request(request, version, number, "broker-1")[4:] + behind
            assert decoded(reader, frame) == decode_request(frame)
    assert (decodings.call_count, attempts.call_count) == (general_decodings, 1)


@pytest.mark.parametrize("version", range(APIS[FETCH].first, NEWEST + 1))
@pytest.mark.parametrize("serves_kafka", [True, False])
def test_a_fetch_in_kafkas_format_gets_a_message_only_where_it_is_served(
    version: int, serves_kafka: bool
) -> None:
    reader = RequestReader(serves_kafka=serves_kafka)
    for number in range(5):
        partition = wire.FetchPartition(partition=0, fetch_offset=number, partition_max_bytes=1 << 20)
        topic = wire.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=(partition,))
        frame = encode_request(
            wire.FetchRequest(max_wait_ms=500, min_bytes=1, topics=(topic,)), version, number, "b"
        )[4:]
        found = with_its_numbers(reader.decode(frame))
        assert found == decode_request(frame)
        assert found.raft_message == (fetch_from_kafka(found.body) if serves_kafka and number > 1 else None)


@given(
    requests(),
    st.lists(st.tuples(answers(), st.integers(APIS[FETCH].first, NEWEST)), min_size=1, max_size=12),
)
def test_responses_for_kafka_encode_like_the_general_codec(
    request: FetchRequest, answered: list[tuple[FetchResponse, int]]
) -> None:
    writer = ResponseWriter(is_for_kafka=True)
    for number, (answer, version) in enumerate(answered):
        asked = attrs.evolve(request, offset=answer.batches[0].base_offset) if answer.batches else request
        sent, records = response_for_kafka(answer, asked, answer.leader, answer.batches, KafkaBatches())
        frame = writer.write(sent, version, number, records)
        general = fetched_to_kafka(answer, asked, KafkaBatches())
        assert frame is None or frame == encode_response(FETCH, version, number, general, own_tags=False)


def test_brokers_of_two_releases_need_one_template_each() -> None:
    writer = ResponseWriter(is_for_kafka=True)
    with patch.object(fetch_codec, "fetched_to_wire", wraps=fetched_to_wire) as templates:
        for number in range(20):
            answer = FetchResponse(leader=attrs.evolve(LEADER), high_watermark=Offset(number))
            version, records = NEWEST - number % 2, b"r" * 20 * number
            general = encode_response(
                FETCH, version, number, fetched_to_wire(answer, METADATA_TOPIC_ID, records)
            )
            assert writer.write(answer, version, number, records) == general
    assert templates.call_count == 2


@pytest.mark.parametrize("is_for_kafka", [True, False])
def test_only_quorate_gets_the_leaders_directory_id(is_for_kafka: bool) -> None:
    writer, directory_id = ResponseWriter(is_for_kafka=is_for_kafka), KEYS[1].directory_id
    assert directory_id is not None
    for known in (directory_id, None, directory_id):
        frame = writer.write(FetchResponse(leader=attrs.evolve(LEADER, directory_id=known)), NEWEST, 1)
        assert frame is not None
        assert (directory_id.bytes in frame) is (known is not None and not is_for_kafka)


@pytest.mark.parametrize("high_watermark", [None, Offset(5)])
def test_each_fetch_carries_the_current_digest_of_the_certificates(high_watermark):
    request = FetchRequest(
        replica=KEYS[2],
        epoch=Epoch(3),
        offset=Offset(5),
        last_fetched_epoch=Epoch(3),
        max_wait_ms=500,
        max_bytes=1,
        high_watermark=high_watermark,
    )
    codec, reader = form(), RequestReader()

    for digest in (0, 0, 0, 11, 11, 11, 12, 12, 0):
        codec.certificates_digest = lambda digest=digest: digest
        frame = codec.write(request, 18, 1)
        assert reader.decode(frame[4:]).body.certificates_digest == digest
        assert (frame == generally(request, 18, 1)) == (digest == 0)
