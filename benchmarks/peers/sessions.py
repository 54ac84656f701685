"""One write in each system's native protocol: prepared request bytes, and the check of each response (pure)."""

import functools
import struct
from typing import Final, Protocol

import hpack

from benchmarks import load
from benchmarks.load import LoadFailed
from benchmarks.peers.znode_client import handshake
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.framing import FrameBuffer, framed
from quorate.metadata.protocol.table import APIS, correlation_id_of, decode_response, encode_request

FIRST_VALUE: Final = 1_000_000_000
"""All values have ten digits, so the lengths in prepared requests stay valid."""
_PLACEHOLDER: Final = b"%d" % FIRST_VALUE
KEY: Final = b"/benchmark"
_CLIENT_METRICS: Final = 16
_INT: Final = struct.Struct(">i")


class Session(Protocol):
    """The client's side of one connection, with one outstanding request."""

    opening: bytes
    """The first request. It has a response."""
    closing: bytes
    unmeasured_writes: int = 2
    """These come first. Their responses are decoded in full."""

    @property
    def can_close(self) -> bool:
        """False while later writes have to delete what earlier ones have created."""
        return True

    def write(self, value: bytes) -> bytes:
        """The request that sets the key to this value."""
        ...

    def receive(self, data: bytes) -> bool:
        """Whether these bytes complete the response.

        Raises:
            LoadFailed: it reports an error, or belongs to another request.
        """
        ...


class KafkaSession(Session):
    """IncrementalAlterConfigs, for Quorate and Kafka.

    It changes a client metrics subscription, which controllers only store. A default for all brokers, as in
    `benchmarks.load`, would make each Kafka controller reconfigure itself after every batch.
    """

    _CHANGE: Final = IncrementalAlterableConfig(name="metrics", config_operation=0, value=str(FIRST_VALUE))
    _RESOURCE: Final = IncrementalAlterConfigsResource(
        resource_type=_CLIENT_METRICS, resource_name="benchmark", configs=(_CHANGE,)
    )
    _REQUEST: Final = IncrementalAlterConfigsRequest(resources=(_RESOURCE,), validate_only=False)
    _VERSION: Final = APIS[_REQUEST.api_key].last
    opening = framed(struct.pack(">hhih", 18, 0, 0, -1))  # ApiVersions 0, correlation id 0, no client id
    closing = b""

    def __init__(self) -> None:
        frame = encode_request(self._REQUEST, self._VERSION, 0, "benchmark")
        self._before_id = frame[:8]
        self._before_value, self._after_value = frame[12:].split(_PLACEHOLDER)
        self._frames = FrameBuffer()
        self._id = 0
        self._success: bytes | None = None

    def write(self, value: bytes) -> bytes:
        self._id += 1
        return b"".join((self._before_id, _INT.pack(self._id), self._before_value, value, self._after_value))

    def receive(self, data: bytes) -> bool:
        self._frames.feed(data)
        if (frame := self._frames.next_frame()) is None:
            return False
        if correlation_id_of(frame) != self._id:
            raise LoadFailed(f"request {self._id} got the response to {correlation_id_of(frame)}")
        if self._id and frame[4:] != self._success:
            response = decode_response(self._REQUEST.api_key, self._VERSION, frame)
            if not load.acknowledged(response):
                raise LoadFailed(f"request {self._id} failed: {response}")
            self._success = frame[4:]
        return True


class ZooKeeperSession(Session):
    """setData of an existing znode, whatever its version."""

    _SET_DATA: Final = _INT.pack(5) + framed(KEY) + _INT.pack(len(_PLACEHOLDER))
    _ANY_VERSION: Final = _INT.pack(-1)
    _LENGTH: Final = _INT.pack(_INT.size + len(_SET_DATA + _PLACEHOLDER + _ANY_VERSION))
    _REPLY: Final = struct.Struct(">i8xi")  # xid, zxid, error
    opening = handshake(timeout_ms=40_000)
    closing = framed(struct.pack(">ii", 0, -11))  # closeSession

    def __init__(self) -> None:
        self._frames = FrameBuffer()
        self._xid = 0

    def write(self, value: bytes) -> bytes:
        self._xid += 1
        return b"".join((self._LENGTH, _INT.pack(self._xid), self._SET_DATA, value, self._ANY_VERSION))

    def receive(self, data: bytes) -> bool:
        self._frames.feed(data)
        if (frame := self._frames.next_frame()) is None:
            return False
        if self._xid:
            xid, error = self._REPLY.unpack_from(frame)
            if xid != self._xid:
                raise LoadFailed(f"request {self._xid} got the response to {xid}")
            if error:
                raise LoadFailed(f"request {xid} failed with error {error}")
        return True


# HTTP/2 (RFC 9113). The h2 library would cost the generator several times what the other protocols do.
_FRAME_HEADER: Final = struct.Struct(">IBI")  # length and type, flags, stream
_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _GOAWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 7, 8
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_INDEXED_FIELD: Final = 0x80


def _frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return _FRAME_HEADER.pack(len(payload) << 8 | kind, flags, stream) + payload


@functools.cache
def _put_headers() -> tuple[bytes, bytes]:
    """The header block of the first request, and that of all later ones, which only refers to HPACK's table."""
    headers = {
        ":method": "POST",
        ":scheme": "http",
        ":path": "/etcdserverpb.KV/Put",
        ":authority": "localhost",
        "content-type": "application/grpc",
        "te": "trailers",
    }
    encoder = hpack.Encoder()
    return encoder.encode(headers.items()), encoder.encode(headers.items())


class EtcdSession(Session):
    """KV.Put over gRPC.

    The send window is not tracked: etcd extends it as it reads, and one request of 29 bytes is outstanding.
    gRPC's ping for estimating the bandwidth gets no response, in etcd's favour: each response would cause another ping,
    and so one more packet for every write.
    """

    _PUT: Final = b"\x0a%c%b\x12%c" % (len(KEY), KEY, len(_PLACEHOLDER))  # Protobuf fields 1 and 2
    _BEFORE_VALUE: Final = b"\0" + _INT.pack(len(_PUT + _PLACEHOLDER)) + _PUT
    opening = (
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        + _frame(_SETTINGS, 0, 0)
        + _frame(_WINDOW_UPDATE, 0, 0, _INT.pack(2**30))
    )
    closing = b""

    def __init__(self) -> None:
        self._headers, self._later_headers = _put_headers()
        self._decoder = hpack.Decoder()
        self._decoded: dict[bytes, dict[bytes, bytes]] = {}
        self._stream = -1
        self._rest = b""
        self._acknowledgements = b""  # sent with the next request

    def write(self, value: bytes) -> bytes:
        self._stream += 2
        request = (
            self._acknowledgements
            + _frame(_HEADERS, _END_HEADERS, self._stream, self._headers)
            + _frame(_DATA, _END_STREAM, self._stream, self._BEFORE_VALUE + value)
        )
        self._acknowledgements, self._headers = b"", self._later_headers
        return request

    def receive(self, data: bytes) -> bool:
        data, at, complete = self._rest + data, 0, False
        while (start := at + _FRAME_HEADER.size) <= len(data):
            length_and_kind, flags, stream = _FRAME_HEADER.unpack_from(data, at)
            end, kind = start + (length_and_kind >> 8), length_and_kind & 0xFF
            if end > len(data):
                break
            at = end
            if kind == _HEADERS:
                complete |= self._check_headers(data[start:end], flags, stream)
            elif kind == _SETTINGS and not flags & _ACK:
                self._acknowledgements += _frame(_SETTINGS, _ACK, 0)
                complete |= self._stream < 0
            elif kind in (_RST_STREAM, _GOAWAY):
                raise LoadFailed(f"stream {self._stream} was aborted: {data[start:end]!r}")
        self._rest = data[at:]
        return complete

    def _check_headers(self, block: bytes, flags: int, stream: int) -> bool:
        if stream != self._stream:
            raise LoadFailed(f"stream {self._stream} got the response to {stream}")
        if (headers := self._decoded.get(block)) is None:
            headers = dict(self._decoder.decode(block, raw=True))
            if min(block) >= _INDEXED_FIELD:
                self._decoded[block] = headers
            else:
                self._decoded.clear()  # the table may have changed, and with it the meaning of every index
        if not flags & _END_STREAM:
            return False
        if headers.get(b"grpc-status") != b"0":
            raise LoadFailed(f"stream {stream} failed: {headers}")
        return True
