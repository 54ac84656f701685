"""A request in progress, and the interface of services.

The receiver of a request (a connection of `listener`, or an opened envelope) creates a `Call` and passes it to a
`Service`, which answers it immediately or later, at most once. Nothing here waits: requests have no tasks.
"""

import ipaddress
import json
import socket
from collections.abc import Callable, Mapping, Set
from typing import Any, Final, Protocol

import attrs
import structlog

from quorate.metadata.errors import ErrorCode, InvariantViolated, RemoteProtocolError, RequestRejected
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.convert import UnencodableValue
from quorate.metadata.protocol.envelope import EnvelopeRequest, EnvelopeResponse
from quorate.metadata.protocol.framing import framed, readdressed
from quorate.metadata.protocol.principal import decode_principal, encode_principal
from quorate.metadata.protocol.refusals import refusal
from quorate.metadata.protocol.table import APIS, RequestFrame, decode_request, encode_response, says_moved

ANONYMOUS: Final = "User:ANONYMOUS"
"""The principal of clients on a listener without authentication."""

_log = structlog.get_logger(__name__)


class Sink(Protocol):
    """The receiver of a call's response."""

    def deliver(self, call: "Call", response: Any, data: bytes) -> None:
        """`data` is the response frame with its length prefix; `response` the value, None if only bytes exist."""
        ...


class Call:
    """One request in progress.

    The fields are read-only. The service may set `on_gone`: it is called, at most once, if the client's connection is
    closed before the response; answering afterwards is harmless.
    """

    __slots__ = (
        "_sink",
        "answered",
        "api_key",
        "api_version",
        "by_token",
        "client_host",
        "client_id",
        "connected",
        "connection_id",
        "correlation_id",
        "data",
        "forwarded",
        "forwarded_by",
        "frame",
        "listener_name",
        "on_gone",
        "principal",
        "raft_message",
        "received_ms",
        "request",
    )

    def __init__(
        self,
        sink: Sink,
        frame: bytes,
        *,
        principal: str,
        by_token: bool = False,
        client_host: str,
        listener_name: str,
        connection_id: int,
        received_ms: int,
        forwarded: bool = False,
        forwarded_by: "ForwardingBroker | None" = None,
        decode: Callable[[bytes], RequestFrame] = decode_request,
        connected: Callable[[], bool] = lambda: True,
    ) -> None:
        """Decodes the frame.

        Raises:
            UnsupportedRequest: an unsupported API or version.
            RemoteProtocolError: the bytes are not a request.
        """
        decoded = decode(frame)
        self.api_key: int = decoded.api_key
        self.api_version: int = decoded.api_version
        self.correlation_id: int = decoded.correlation_id
        self.client_id: str | None = decoded.client_id
        self.request: Any = decoded.body
        self.raft_message: Any = decoded.raft_message
        """The request as a message of `raft.core.messages`, if the decoder created it; otherwise None."""
        self.frame: bytes = frame
        """The received request, header and body, without its length prefix: a broker forwards it."""
        self.principal: str = principal
        """`User:alice`."""
        self.by_token: bool = by_token
        """Whether the client authenticated with a delegation token."""
        self.client_host: str = client_host
        """The client's address as text."""
        self.listener_name: str = listener_name
        self.forwarded: bool = forwarded
        """Whether a broker forwarded it."""
        self.forwarded_by: ForwardingBroker | None = forwarded_by
        """The forwarding broker, if it has no image."""
        self.connection_id: int = connection_id
        self.connected: Callable[[], bool] = connected
        """Whether the client's connection is open; callable at any time."""
        self.received_ms: int = received_ms
        """Monotonic."""
        self.on_gone: Callable[[], None] | None = None
        self.answered: bool = False
        self.data: bytes | None = None  # for the sink: the response while it waits for earlier ones
        self._sink = sink

    def answer(self, response: Any) -> bytes:
        """Sends the response. Callable at any later time, at most once. Returns its frame.

        A response that cannot be encoded (a bug) becomes UNKNOWN_SERVER_ERROR: one unexpected value must not crash the
        node, and then the next node.
        """
        try:
            data = encode_response(self.api_key, self.api_version, self.correlation_id, response)
        except UnencodableValue as error:
            _log.exception("an answer could not be written", request=repr(self.request)[:500], why=str(error))
            response = refusal(self.request, ErrorCode.unknown_server_error, str(error)[:200])
            data = encode_response(self.api_key, self.api_version, self.correlation_id, response)
        self._deliver(response, data)
        return data

    def answer_alike(self, response: Any, frame: bytes) -> None:
        """Sends the response of another call with the same API and version: this value, in this frame."""
        self._deliver(response, readdressed(frame, self.correlation_id))

    def answer_written(self, response: Any, frame: bytes) -> None:
        """Sends a response that the caller has encoded: the whole frame, for this call."""
        self._deliver(response, frame)

    def reject(self, code: ErrorCode, message: str | None = None) -> None:
        """Sends an error response; with the message if the version has a field for it."""
        self.answer(refusal(self.request, code, message))

    def answer_frame(self, data: bytes) -> None:
        """Sends a response from another node: header and body, without length prefix."""
        self._deliver(None, framed(data))

    def gone(self) -> None:
        """For the sink: the client's connection was closed before the response."""
        callback, self.on_gone = self.on_gone, None
        if callback is not None and not self.answered:
            callback()

    def _deliver(self, response: Any, data: bytes) -> None:
        if self.answered:
            raise InvariantViolated(f"{self} is answered twice")
        self.answered = True
        self._sink.deliver(self, response, data)

    def __repr__(self) -> str:
        api = APIS[self.api_key].name
        return f"<Call {api} v{self.api_version} of {self.client_id!r} at {self.client_host}>"


@attrs.frozen(kw_only=True)
class ForwardingBroker:
    """A broker without an image that forwards its clients' reads (ZooKeeper mode). They are answered on its behalf."""

    broker_id: NodeId
    listener_name: str
    configs: Mapping[str, str]
    """Its configuration file, for requests of its own configs; sensitive values are empty."""


def described_by(call: Call) -> tuple[tuple[str, str], ...]:
    """The configs of the forwarding broker: the response may depend on them."""
    return () if call.forwarded_by is None else tuple(sorted(call.forwarded_by.configs.items()))


class Service(Protocol):
    """Handles the requests of a listener.

    ApiVersions never reaches `handle`: the listener answers it from `api_versions`.
    """

    @property
    def serves(self) -> Set[int]:
        """The API keys that `handle` supports. Any other one closes the client's connection."""
        ...

    def api_versions(
        self, listener_name: str, request: ApiVersionsRequest | None = None
    ) -> ApiVersionsResponse:
        """The advertised APIs: see `table.offered`, and `ApiVersionsResponse` for the features.

        `request`: that of an authenticated client; None before authentication. It has both a cluster id and a node id,
        or neither: see `advertised`.
        """
        ...

    def handle(self, call: Call) -> None:
        """Answers the call, now or later. Must not block, and must not raise: what escapes ends the process."""
        ...


def advertised(
    service: Service, listener_name: str, request: ApiVersionsRequest, *, let_in: bool
) -> ApiVersionsResponse:
    """The response to ApiVersions, before and after authentication.

    A cluster id without a node id, or vice versa, gets INVALID_REQUEST in both cases (KIP-1242).
    """
    if (request.cluster_id is None) != (request.node_id == -1):
        return ApiVersionsResponse(error_code=ErrorCode.invalid_request)
    return service.api_versions(listener_name, request if let_in else None)


def answer_read(call: Call, read: Callable[[Call], Any]) -> None:
    """Answers a read from local state. A bug costs the client its response, but does not crash the node."""
    try:
        response = read(call)
    except RequestRejected as refusal_:
        call.reject(refusal_.code, refusal_.message)
    except Exception:  # noqa: BLE001  one unusual request must not crash one node after another
        _log.exception("unexpected error", operation=repr(call), request=repr(call.request)[:500])
        call.reject(
            ErrorCode.unknown_server_error,
            "The request failed because of a bug; the node's log has the details.",
        )
    else:
        call.answer(response)


def envelope_of(call: Call, forwarded_by: ForwardingBroker | None = None) -> EnvelopeRequest:
    """The envelope in which a broker forwards the call (KIP-590). `forwarded_by`: this broker, if it has no image."""
    envelope = EnvelopeRequest(
        request_data=call.frame,
        request_principal=encode_principal(call.principal, by_token=call.by_token),
        client_host_address=_address_bytes(call.client_host),
    )
    if forwarded_by is None:
        return envelope
    return attrs.evolve(
        envelope,
        broker_id=forwarded_by.broker_id,
        listener_name=forwarded_by.listener_name,
        broker_configs=json.dumps(dict(forwarded_by.configs)).encode() if forwarded_by.configs else b"",
    )


def open_envelope(outer: Call, served: Set[int], rests_on: Callable[[], int]) -> Call | None:
    """The client's call inside a broker's envelope; None if the envelope is invalid and was rejected.

    `served`: the supported APIs. A broker forwards all forwardable requests, and may be newer than this node.
    `rests_on`: the last offset that a response may depend on now.
    The caller has checked that the sender may send envelopes. The inner response is sent inside the outer one, except
    NOT_CONTROLLER: the broker handles that, and retries at the next controller.
    """
    try:
        inner = _inner_call(outer, served, rests_on)
    except RequestRejected as error:
        _log.warning("an envelope was refused", why=str(error), sender=outer.client_host)
        outer.reject(error.code)
        return None
    outer.on_gone = inner.gone
    return inner


def _inner_call(outer: Call, served: Set[int], rests_on: Callable[[], int]) -> Call:
    request: EnvelopeRequest = outer.request
    try:
        principal, by_token = decode_principal(request.request_principal or b"")
    except RemoteProtocolError as error:
        raise RequestRejected(ErrorCode.principal_deserialization_failure, str(error)) from None
    try:
        host = _address_text(request.client_host_address)
    except ValueError as error:
        raise RequestRejected(ErrorCode.invalid_request, str(error)) from None
    try:
        inner = Call(
            _EnvelopeSink(outer, rests_on),
            request.request_data,
            principal=principal,
            by_token=by_token,
            client_host=host,
            listener_name=outer.listener_name,
            connection_id=outer.connection_id,
            received_ms=outer.received_ms,
            forwarded=True,
            forwarded_by=_asked_at(request),
        )
    except RemoteProtocolError as error:
        raise RequestRejected(ErrorCode.unsupported_version, str(error)) from None
    api = APIS[inner.api_key]
    if not api.forwardable and not (api.reads and inner.forwarded_by is not None):
        raise RequestRejected(ErrorCode.invalid_request, f"{APIS[inner.api_key].name} is never forwarded")
    if inner.api_key not in served:
        raise RequestRejected(
            ErrorCode.unsupported_version, f"{APIS[inner.api_key].name} is not offered by this controller"
        )
    return inner


def _asked_at(request: EnvelopeRequest) -> ForwardingBroker | None:
    if request.broker_id < 0:
        return None
    configs: object = {}
    try:
        if request.broker_configs:
            configs = json.loads(request.broker_configs)
    except (ValueError, RecursionError):
        configs = None
    if not isinstance(configs, dict) or not all(isinstance(value, str) for value in configs.values()):
        raise RequestRejected(ErrorCode.invalid_request, "the broker's configs are no JSON object of texts")
    return ForwardingBroker(
        broker_id=NodeId(request.broker_id), listener_name=request.listener_name, configs=configs
    )


class _EnvelopeSink:
    """Puts the inner response into the outer one."""

    __slots__ = ("_outer", "_rests_on")

    def __init__(self, outer: Call, rests_on: Callable[[], int]) -> None:
        self._outer = outer
        self._rests_on = rests_on

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        moved = response is not None and says_moved(call.api_key, response)
        if moved:
            self._outer.answer(EnvelopeResponse(error_code=ErrorCode.not_controller))
        else:
            self._outer.answer(EnvelopeResponse(response_data=data[4:], rests_on=self._rests_on()))


# Nearly all addresses are IPv4, and each forwarded request has one: the C library parses them ten times as fast.


def _address_bytes(host: str) -> bytes:
    try:
        return socket.inet_pton(socket.AF_INET, host)
    except OSError:
        try:
            return ipaddress.ip_address(host).packed
        except ValueError:  # a stream without a socket: within one process
            return socket.inet_aton("127.0.0.1")


def _address_text(packed: bytes) -> str:
    """Raises ValueError for an invalid address."""
    return socket.inet_ntoa(packed) if len(packed) == 4 else str(ipaddress.ip_address(packed))
