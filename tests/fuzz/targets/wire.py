"""Kafka's protocol: requests and responses of every API and version, Raft's messages, the fast path of Fetch."""

import contextlib
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import attrs

from quorate.metadata.errors import ErrorCode, RemoteProtocolError, RequestRejected
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.protocol import table
from quorate.metadata.protocol.convert import StructPlan, WireField, message_plan
from quorate.metadata.protocol.framing import FrameBuffer, framed
from quorate.metadata.protocol.principal import decode_principal, encode_principal
from quorate.metadata.records import NoOpRecord
from quorate.raft import messages_codec as codec
from quorate.raft.core import messages as raft
from quorate.raft.fetch_codec import FETCH, FetchCodec, RequestReader, ResponseWriter, _with_numbers
from tests.fuzz.target import SEPARATOR, Parser, Target, outcome
from tests.fuzz.targets.samples import sealed

_VERSIONS: Final = [(api, v) for api in table.APIS.values() for v in range(api.first, api.last + 1)]
_NEWEST_FETCH: Final = table.APIS[FETCH].last
_LISTENER: Final = "CONTROLLER"
_ENDPOINT: Final = Endpoint(_LISTENER, "one.example", 9093)
_KEY: Final = ReplicaKey(NodeId(2), uuid.UUID(int=2**100))
_END: Final = OffsetAndEpoch(Offset(7), Epoch(2))
_LEADER: Final = raft.LeaderAndEpoch(Epoch(3), NodeId(1), _ENDPOINT)
_FETCH: Final = raft.FetchRequest(
    replica=_KEY,
    epoch=Epoch(3),
    offset=Offset(7),
    last_fetched_epoch=Epoch(2),
    max_wait_ms=500,
    max_bytes=1024,
    high_watermark=Offset(6),
)
_FETCHED: Final = raft.FetchResponse(leader=_LEADER, high_watermark=Offset(6))
_SCALARS: Final = {
    "string": "né",
    "bool": True,
    "uuid": _KEY.directory_id,
    "bytes": b"\0\1",
    "records": b"",
    "error_code": ErrorCode.none,
    "float64": 1.5,
}


def request(data: bytes, _: Path) -> None:
    """A broker writes what it has read into an Envelope, so every request that is read can be written."""
    found = table.decode_request(data)
    written = _request_bytes(found.body, found.api_version)
    assert _request_bytes(table.decode_request(written).body, found.api_version) == written
    if isinstance(found.body, codec.WireRequest):
        with contextlib.suppress(RequestRejected):
            codec.request_from_wire(found.body)


def response(data: bytes, _: Path) -> None:
    """The first byte selects the API and the version."""
    api, version = _VERSIONS[int.from_bytes(data[:1]) % len(_VERSIONS)]
    found = table.decode_response(api.key, version, data[1:])
    table.reports_not_controller(api.key, found)
    table.encode_response(api.key, version, 0, found)
    if isinstance(found, codec.WireResponse):
        with contextlib.suppress(RemoteProtocolError):
            codec.response_from_wire(found, _LISTENER)


def fetch_requests(data: bytes, _: Path) -> None:
    """The first frame comes twice, so that it becomes the template."""
    reader, frames = RequestReader(), data.split(SEPARATOR)
    table.decode_request(frames[0])
    for frame in (frames[0], *frames):
        fast = outcome(lambda frame=frame: reader.decode(frame), RemoteProtocolError)
        general = outcome(lambda frame=frame: table.decode_request(frame), RemoteProtocolError)
        if isinstance(fast, table.RequestFrame) and fast.raft_message is not None:
            assert fast.raft_message == codec.request_from_wire(general.body)
            # Beside a Raft message, the body has the template's wait, offset and high watermark.
            (partition,) = general.body.topics[0].partitions
            numbers = general.body.max_wait_ms, partition.fetch_offset, partition.high_watermark
            fast = attrs.evolve(fast, body=_with_numbers(fast.body, *numbers))
        assert fast == general or repr(fast) == repr(general)  # a NaN is not equal to itself


def fetch_responses(data: bytes, _: Path) -> None:
    reader = FetchCodec(cluster_id="cluster", client_id="client", listener=_LISTENER)
    writer, frames = ResponseWriter(), data.split(SEPARATOR)
    table.decode_response(FETCH, _NEWEST_FETCH, frames[0])
    for frame in frames:
        fast = _fetched(reader.read, _NEWEST_FETCH, frame)
        assert fast == _fetched(table.decode_response, FETCH, _NEWEST_FETCH, frame)
        if fast is not None and (written := writer.write(fast, _NEWEST_FETCH, 0)) is not None:
            assert written[4:] == _response_bytes(FETCH, _NEWEST_FETCH, codec.response_to_wire(fast))


def principal(data: bytes, _: Path) -> None:
    decode_principal(data)


def stream(data: bytes, _: Path) -> None:
    """Frames arrive in pieces of the size in the first byte."""
    buffer, step, frames = FrameBuffer(1000), 1 + int.from_bytes(data[:1]), []
    for at in range(1, len(data), step):
        buffer.feed(data[at : at + step])
        frames += iter(buffer.next_frame, None)
    assert b"".join(map(framed, frames)) + buffer.rest() == data[1:]


def _fetched(read: Any, *arguments: Any) -> raft.FetchResponse | None:
    try:
        found = read(*arguments)
        return found if isinstance(found, raft.FetchResponse) else codec.response_from_wire(found, _LISTENER)
    except RemoteProtocolError:
        return None


def _request_bytes(body: Any, version: int) -> bytes:
    return table.encode_request(body, version, 1, "client")[4:]


def _response_bytes(api_key: int, version: int, body: Any) -> bytes:
    return table.encode_response(api_key, version, 0, body)[4:]


def _filled(plan: StructPlan) -> Any:
    return plan.value_class(**{field.name: _value(field) for field in (*plan.fields, *plan.tagged)})


def _value(field: WireField) -> Any:
    one = _SCALARS.get(field.kind, 0) if field.nested is None else _filled(field.nested)
    value = (one,) if field.is_array else one
    return value if field.legacy_encoding is None else field.legacy_encoding.read(value)


def _request_seeds() -> Iterator[bytes]:
    for api, version in _VERSIONS:
        yield _request_bytes(_filled(message_plan(api.request, version, is_request=True)), version)
    epoch, leader = Epoch(3), NodeId(1)
    for message in (
        _FETCH,
        raft.VoteRequest(
            epoch=epoch, candidate=_KEY, voter=_KEY, last=_END, pre_vote=True, endpoint=_ENDPOINT
        ),
        raft.BeginQuorumEpochRequest(
            epoch=epoch, leader_id=leader, voter=_KEY, endpoints=(_ENDPOINT,), new_endpoint=_ENDPOINT
        ),
        raft.EndQuorumEpochRequest(epoch=epoch, leader_id=leader, preferred=(_KEY,)),
        raft.FetchSnapshotRequest(replica=_KEY, epoch=epoch, snapshot_id=_END, position=0, max_bytes=9),
    ):
        body = codec.request_to_wire(message, "cluster")
        yield _request_bytes(body, table.APIS[body.api_key].last)


def _response_seeds() -> Iterator[bytes]:
    for index, (api, version) in enumerate(_VERSIONS):
        body = _filled(message_plan(api.response, version, is_request=False))
        yield bytes([index]) + _response_bytes(api.key, version, body)


def _fetch_request_seeds() -> Iterator[bytes]:
    messages = (_FETCH, attrs.evolve(_FETCH, offset=Offset(9)))
    bodies = [codec.request_to_wire(message, "cluster") for message in messages]
    for version in (_NEWEST_FETCH - 1, _NEWEST_FETCH):
        yield SEPARATOR.join(_request_bytes(body, version) for body in bodies)


def _fetch_response_seeds() -> Iterator[bytes]:
    for change in ({"batches": (sealed([NoOpRecord()]),)}, {}, {"diverging": _END}, {"snapshot_id": _END}):
        bodies = map(codec.response_to_wire, (_FETCHED, attrs.evolve(_FETCHED, **change)))
        yield SEPARATOR.join(_response_bytes(FETCH, _NEWEST_FETCH, body) for body in bodies)


TARGET: Final = Target(
    (
        Parser(request, (RemoteProtocolError,), _request_seeds),
        Parser(response, (RemoteProtocolError,), _response_seeds),
        Parser(fetch_requests, (RemoteProtocolError,), _fetch_request_seeds),
        Parser(fetch_responses, (RemoteProtocolError,), _fetch_response_seeds),
        Parser(principal, (RemoteProtocolError,), lambda: [encode_principal("User:alice")]),
        Parser(stream, (RemoteProtocolError,), lambda: [b"\2" + framed(b"one") + framed(b"")]),
    ),
    (
        *(f"metadata/protocol/{name}.py" for name in ("reading", "table", "framing", "principal")),
        *(f"raft/{name}.py" for name in ("fetch_codec", "messages_codec")),
        "metadata/records/batch.py",
    ),
)
