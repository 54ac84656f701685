"""A client connection to another node: connects, negotiates versions, sends requests, receives responses (shell).

`connect` says exactly why it fails. `Connection.send` is synchronous and passes the result to a callback, so that the
Raft shell needs no task per request; `call` waits for it. Many requests may be in flight. Responses are matched by
correlation id; one that arrives after its request's timeout is dropped.

Every request ends exactly once: with a response, or with a `Failure` that says whether any byte of it may have reached
the other side. Only an unwritten request may be retried blindly.
"""

import errno
import heapq
import importlib.metadata
import itertools
import socket
import ssl
from collections import deque
from collections.abc import Awaitable, Callable
from enum import Enum
from functools import cache, cached_property
from typing import Any, Final, Protocol

import attrs
import trio

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.direct_socket import DirectSocket
from quorate.metadata.network.handshakes import explain_handshake
from quorate.metadata.network.poller import READ_BYTES
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.convert import UnencodableValue
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.own_tags import SOFTWARE_NAME
from quorate.metadata.protocol.sasl import SaslHandshakeRequest
from quorate.metadata.protocol.table import (
    API_VERSIONS,
    APIS,
    correlation_id_of,
    decode_response,
    encode_request,
)

MAX_IN_FLIGHT: Final = 128
"""Requests in flight on one connection. Below the limit of a listener, so that it never stops reading."""
MAX_RESPONSE_BYTES: Final = 256 * 1024 * 1024
LOOKUP_ERRORS: Final = (ValueError, OverflowError, RuntimeError)
"""Besides OSError, of a name lookup: an invalid name or port, or no thread for it."""
CLIENT_ID: Final = "quorate"
_RENEW_MS: Final = 10_000
"""The timeout of one step of a reauthentication."""


class FailureKind(Enum):
    """Why there is no response."""

    REFUSED = "refused"
    """The connection was refused."""
    RESET = "reset"
    """The connection was open and broke."""
    TIMED_OUT = "timed out"
    UNREACHABLE = "unreachable"
    """No route, or a name that does not resolve."""
    NOT_KAFKA = "not Kafka"
    """The other side does not speak the Kafka protocol."""
    UNSUPPORTED_VERSION = "unsupported version"
    """The node does not support the API, or no version with the required fields."""
    TOO_MANY = "too many"
    """`MAX_IN_FLIGHT` requests are in flight."""
    CLOSED = "closed"
    """This side closed the connection."""
    AUTHENTICATION_FAILED = "authentication failed"
    """Authentication failed on either side: a password, a certificate, a mechanism."""
    DISCONNECTED = "disconnected"
    """The other side disconnected during authentication: it expects another security protocol, or it crashed."""
    WRONG_REPLICA = "wrong replica"
    """Another node than the expected one responds."""

    @property
    def node_responded(self) -> bool:
        """Whether the other side was reached and is incompatible, so that the same attempt would fail again."""
        return self in (
            FailureKind.NOT_KAFKA,
            FailureKind.UNSUPPORTED_VERSION,
            FailureKind.AUTHENTICATION_FAILED,
        )


@attrs.frozen(kw_only=True)
class Failure:
    """No response: the kind, whether the request may have been seen, and a text with reason and remedy."""

    kind: FailureKind
    written: bool
    """False: no byte of the request was sent. True: it may have been executed, or may be later."""
    text: str

    def __str__(self) -> str:
        return self.text


OnResponse = Callable[[Any], None]
"""Gets the response, or a `Failure`. May be called before `send` returns; must not raise."""


class ConnectFailed(Exception):
    """Connecting failed, or the other side is not a Kafka node."""

    def __init__(self, kind: FailureKind, text: str) -> None:
        super().__init__(text)
        self.failure = Failure(kind=kind, written=False, text=text)


class CallFailed(Exception):
    """A call ended without a response."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.text)
        self.failure = failure


class AuthenticationFailed(Exception):
    """Authentication failed on either side. A retry is pointless; the text says what to change."""


class Disconnected(AuthenticationFailed):
    """The other side disconnected during authentication. If that repeats, a retry is pointless too."""


@attrs.frozen
class SecuredStream:
    """An authenticated connection: its stream, and when reauthentication is due."""

    stream: trio.abc.Stream
    renew_after_ms: int = 0
    """0: never."""
    logged_in: bool = False


class ClientSecurity(Protocol):
    """The step between connecting and the first request: TLS, SASL, or nothing."""

    async def handshake(
        self, stream: trio.abc.Stream, buffer: FrameBuffer, address: Address
    ) -> SecuredStream:
        """
        Raises:
            AuthenticationFailed: authentication failed on either side.
            RemoteProtocolError: the other side violates the protocol.
        """
        ...

    async def renew(self, call: Callable[[Any], Awaitable[Any]], address: Address) -> int:
        """Reauthenticates by such calls; returns in how many ms it is due again (0: never).

        Raises:
            AuthenticationFailed: it is rejected.
            CallFailed: the connection is closed.
        """
        ...


class Plaintext:
    """No security."""

    async def handshake(
        self, stream: trio.abc.Stream, buffer: FrameBuffer, address: Address
    ) -> SecuredStream:
        await trio.lowlevel.checkpoint()
        return SecuredStream(stream)

    async def renew(self, call: Callable[[Any], Awaitable[Any]], address: Address) -> int:
        await trio.lowlevel.checkpoint()
        return 0


async def connect(
    address: Address,
    *,
    timeout_ms: int,
    client_id: str = CLIENT_ID,
    security: ClientSecurity | None = None,
    host: str | None = None,
) -> "Connection":
    """Connects, authenticates, negotiates versions. The caller must then `run` the connection.

    `host`: the address to use, if the name resolves to several.

    Raises:
        ConnectFailed: with the failed step and a remedy.
    """
    stream: trio.abc.Stream | None = None
    try:
        with trio.fail_after(timeout_ms / 1000):
            stream = await _open_stream(host or address.host, address.port)
            return await negotiate(stream, address, client_id=client_id, security=security)
    except trio.TooSlowError:
        said = "accepted the connection but did not respond" if stream else "did not accept a connection"
        raise ConnectFailed(
            FailureKind.TIMED_OUT,
            f"{address} {said} within {timeout_ms} ms. "
            "Check whether the node is overloaded, paused or behind a firewall",
        ) from None
    except OSError as error:
        raise _connect_error(address, error) from error


async def _open_stream(host: str, port: int) -> trio.SocketStream:
    try:
        return await trio.open_tcp_stream(host, port)
    except LOOKUP_ERRORS as error:
        raise socket.gaierror(socket.EAI_FAIL, str(error)) from error


async def negotiate(
    stream: trio.abc.Stream,
    address: Address,
    *,
    client_id: str = CLIENT_ID,
    security: ClientSecurity | None = None,
) -> "Connection":
    """The part of `connect` after TCP, for other streams too. Closes the stream if it fails.

    Raises:
        ConnectFailed: the other side disconnected or is not a Kafka node.
    """
    buffer = FrameBuffer(MAX_RESPONSE_BYTES)
    try:
        secured = await (security or Plaintext()).handshake(stream, buffer, address)
        peer = await _learn_versions(secured.stream, buffer, client_id)
    except AuthenticationFailed as error:
        await trio.aclose_forcefully(stream)
        kind = (
            FailureKind.DISCONNECTED if isinstance(error, Disconnected) else FailureKind.AUTHENTICATION_FAILED
        )
        raise ConnectFailed(kind, str(error)) from None
    except RemoteProtocolError as error:
        await trio.aclose_forcefully(stream)
        raise ConnectFailed(
            FailureKind.NOT_KAFKA,
            f"{address} does not speak the Kafka protocol: {error}. Check the port, and whether that listener "
            "requires TLS",
        ) from None
    except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
        await trio.aclose_forcefully(stream)
        if isinstance(error.__cause__, ssl.SSLError):  # TLS 1.3 rejects a client's certificate late
            raise ConnectFailed(
                FailureKind.AUTHENTICATION_FAILED,
                f"{address} ended the connection: {explain_handshake(error)}. Check ssl.keystore.location",
            ) from None
        raise ConnectFailed(
            FailureKind.RESET,
            f"{address} closed the connection before it responded. The listener may require TLS or SASL "
            "(security.protocol), or the node may have too many connections. Check its log",
        ) from None
    except BaseException:
        await trio.aclose_forcefully(stream)
        raise
    return Connection(secured, buffer, address, peer, client_id, security or Plaintext())


class ApiCodec(Protocol):
    """A special codec for the requests and responses of one API, instead of the general one."""

    @property
    def api_key(self) -> int: ...

    def write(self, request: Any, version: int, number: int) -> bytes:
        """The frame with its length prefix.

        Raises:
            UnencodableValue: this version lacks a field.
        """
        ...

    def read(self, version: int, frame: bytes) -> Any:
        """The value for `on_response`, from a response frame without its length prefix.

        Raises:
            RemoteProtocolError: the bytes are not such a response.
        """
        ...


class Connection:
    """An open connection. Everything but `run` and `call` is synchronous."""

    def __init__(
        self,
        secured: SecuredStream,
        buffer: FrameBuffer,
        address: Address,
        peer: ApiVersionsResponse,
        client_id: str,
        security: ClientSecurity,
    ) -> None:
        self.address = address
        self.peer = peer
        """The other side's ApiVersions response when the connection was opened."""
        self._security = security
        self._renew_after_ms = secured.renew_after_ms
        takes_logins = any(one.api_key == SaslHandshakeRequest.api_key for one in peer.api_keys)
        self._hint = (
            ". The listener may require SASL authentication (security.protocol, sasl.mechanism)"
            if takes_logins and not secured.logged_in
            else ""
        )
        self._stream = secured.stream
        self._direct = DirectSocket(secured.stream)
        self._idle = True  # whether the writer is not inside a write, which another write would corrupt
        self._buffer = buffer
        self._client_id = client_id
        self._versions = _common_versions(peer)
        self._ids = itertools.count(1)
        self._last_id = 0
        self._in_flight: dict[int, _Request] = {}
        self._unwritten: deque[tuple[_Request, bytes]] = deque()
        self._deadlines: list[tuple[float, int]] = []  # a heap; requests of finished requests are skipped
        self._to_write = trio.lowlevel.ParkingLot()
        self._earlier = trio.lowlevel.ParkingLot()  # wakes the timer for an earlier deadline
        self._life = trio.CancelScope()
        self._loss: Failure | None = None

    @cached_property
    def replica(self) -> ReplicaKey | None:
        """The replica that the peer reports to be; None: it reports none."""
        peer = self.peer
        return None if peer.replica_id < 0 else ReplicaKey(NodeId(peer.replica_id), peer.replica_directory_id)

    @property
    def is_open(self) -> bool:
        return self._loss is None

    @property
    def in_flight(self) -> int:
        """Requests without a response or a failure."""
        return len(self._in_flight)

    def version_of(self, api_key: int) -> int | None:
        """The newest version of an API that both sides support."""
        return self._versions.get(api_key)

    def close(self) -> None:
        """Closes the connection; requests in flight fail."""
        self._close_locally()

    async def run(self) -> Failure:
        """Reads and writes until the connection ends, and returns the reason. Run it once, as a task."""
        try:
            with self._life:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._write)
                    nursery.start_soon(self._watch_deadlines)
                    if self._renew_after_ms:
                        nursery.start_soon(self._renew_login)
                    await self._read()
                    self._life.cancel()
        finally:
            loss = self._close_locally()  # no-op if it is already lost
            await trio.aclose_forcefully(self._stream)
        return loss

    def send(
        self,
        request: Any,
        on_response: OnResponse,
        *,
        timeout_ms: int | None = None,
        codec: "ApiCodec | None" = None,
    ) -> None:
        """Sends a request in the newest version that both sides support; `on_response` is called exactly once."""
        failure = self._loss or self._too_many()
        if failure is not None:
            on_response(attrs.evolve(failure, written=False))
            return
        number = next(self._ids)
        try:
            version, data = self._encoded(request, number, codec)
        except UnencodableValue as error:
            advice = "The node has another role or an older release; use another node"
            text = f"{self.address} does not support this request: {error}. {advice}"
            on_response(Failure(kind=FailureKind.UNSUPPORTED_VERSION, written=False, text=text))
            return
        self._last_id = number
        entry = _Request(request.api_key if codec is None else codec.api_key, version, on_response, codec)
        self._in_flight[number] = entry
        self._put(entry, data)
        if timeout_ms is not None:
            self._set_deadline(number, trio.current_time() + timeout_ms / 1000)

    def _put(self, entry: "_Request", data: bytes) -> None:
        """Writes immediately if no other write is running; the writer task writes the rest."""
        if self._idle and not self._unwritten:
            taken = self._direct.write(data)
            entry.written = taken > 0
            if taken == len(data):
                return
            data = data[taken:]
        self._unwritten.append((entry, data))
        self._to_write.unpark()

    async def call(self, request: Any, timeout_ms: int) -> Any:
        """Sends a request and waits for the response. Cancelling it drops the response, not the request.

        Raises:
            CallFailed: there is no response.
        """
        done = trio.Event()
        responses: list[Any] = []

        def on_response(response: Any) -> None:
            responses.append(response)
            done.set()

        self.send(request, on_response, timeout_ms=timeout_ms)
        await done.wait()
        if isinstance(responses[0], Failure):
            raise CallFailed(responses[0])
        return responses[0]

    async def _renew_login(self) -> None:
        """Reauthenticates before the session ends; other requests may be in flight meanwhile."""

        async def call(request: Any) -> Any:
            return await self.call(request, _RENEW_MS)

        while self._renew_after_ms:
            await trio.sleep(self._renew_after_ms / 1000)
            try:
                self._renew_after_ms = await self._security.renew(call, self.address)
            except AuthenticationFailed as error:
                self._lose(FailureKind.AUTHENTICATION_FAILED, str(error))
            except CallFailed as error:
                self._lose(error.failure.kind, error.failure.text)

    def _too_many(self) -> Failure | None:
        if len(self._in_flight) < MAX_IN_FLIGHT:
            return None
        text = f"{self.address} already has {MAX_IN_FLIGHT} requests in flight on this connection; try again later"
        return Failure(kind=FailureKind.TOO_MANY, written=False, text=text)

    def _encoded(self, request: Any, number: int, codec: "ApiCodec | None") -> tuple[int, bytes]:
        api_key = request.api_key if codec is None else codec.api_key
        version = self._versions.get(api_key)
        if version is None:
            raise UnencodableValue(
                f"it does not offer {APIS[api_key].name} in a version that this client supports"
            )
        if codec is not None:
            return version, codec.write(request, version, number)
        return version, encode_request(request, version, number, self._client_id)

    def _set_deadline(self, number: int, deadline: float) -> None:
        earliest = self._deadlines[0][0] if self._deadlines else None
        heapq.heappush(self._deadlines, (deadline, number))
        if earliest is None or deadline < earliest:
            self._earlier.unpark()

    async def _write(self) -> None:
        while True:
            if not self._unwritten:
                await self._to_write.park()
                continue
            batch = bytearray()
            while self._unwritten:
                entry, data = self._unwritten.popleft()
                # A request that timed out unwritten may have been retried elsewhere. A partly written frame is
                # completed.
                if entry.written or not entry.given_up:
                    entry.written = True
                    batch += data
            self._idle = False
            try:
                await self._stream.send_all(batch)
            except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
                self._fail_on(error)
                return
            self._idle = True

    async def _read(self) -> None:
        try:
            self._take_arrived(b"")  # what arrived with the end of authentication
            await self._direct.feed(self._take_arrived)
            self._lose(FailureKind.RESET, f"{self.address} closed the connection{self._hint}")
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            self._fail_on(error)
        except RemoteProtocolError as error:
            self._lose(FailureKind.NOT_KAFKA, f"{self.address} violated the Kafka protocol: {error}")

    def _take_arrived(self, data: bytes) -> bool:
        self._buffer.feed(data)
        while (frame := self._buffer.next_frame()) is not None:
            self._take(frame)
        return True

    def _take(self, frame: bytes) -> None:
        number = correlation_id_of(frame)
        entry = self._in_flight.get(number)
        if entry is None:
            if 0 < number <= self._last_id:
                return  # its request has timed out
            raise RemoteProtocolError(f"it responded to request {number}, which was never sent")
        codec = entry.codec
        if codec is None:
            response = decode_response(entry.api_key, entry.version, frame)
        else:
            response = codec.read(entry.version, frame)
        del self._in_flight[number]
        self._hint = ""  # it responds: the connection does not end for lack of authentication
        entry.on_response(response)

    async def _watch_deadlines(self) -> None:
        while True:
            while self._deadlines and self._deadlines[0][1] not in self._in_flight:
                heapq.heappop(self._deadlines)
            if not self._deadlines:
                await self._earlier.park()
                continue
            deadline, number = self._deadlines[0]
            if trio.current_time() >= deadline:
                entry = self._in_flight.pop(number)
                entry.given_up = True
                entry.on_response(
                    Failure(
                        kind=FailureKind.TIMED_OUT,
                        written=entry.written,
                        text=f"{self.address} did not respond to {APIS[entry.api_key].name} in time",
                    )
                )
                continue
            with trio.move_on_at(deadline):
                await self._earlier.park()

    def _close_locally(self) -> Failure:
        return self._lose(FailureKind.CLOSED, f"the connection to {self.address} was closed by this side")

    def _fail_on(self, error: Exception) -> None:
        cause = error.__cause__
        why = cause.strerror if isinstance(cause, OSError) and cause.strerror else "the stream was closed"
        self._lose(FailureKind.RESET, f"the connection to {self.address} was lost: {why}")

    def _lose(self, kind: FailureKind, text: str) -> Failure:
        """Fails all requests in flight; only the first reason counts, and is returned."""
        if self._loss is not None:
            return self._loss
        self._loss = Failure(kind=kind, written=False, text=text)
        self._life.cancel()
        requests = list(self._in_flight.values())
        self._in_flight.clear()
        self._unwritten.clear()
        for entry in requests:
            entry.on_response(attrs.evolve(self._loss, written=entry.written))
        return self._loss


class _Request:
    """A request in flight."""

    __slots__ = ("api_key", "codec", "given_up", "on_response", "version", "written")

    def __init__(self, api_key: int, version: int, on_response: OnResponse, codec: "ApiCodec | None") -> None:
        self.api_key = api_key
        self.codec = codec
        self.version = version
        self.on_response = on_response
        self.written = False
        self.given_up = False


def _common_versions(peer: ApiVersionsResponse) -> dict[int, int]:
    """The newest version of each API that both sides support."""
    common = {}
    for offered in peer.api_keys:
        api = APIS.get(offered.api_key)
        if api is not None:
            newest = min(api.last, offered.max_version)
            if newest >= max(api.first, offered.min_version):
                common[api.key] = newest
    return common


async def _learn_versions(
    stream: trio.abc.Stream, buffer: FrameBuffer, client_id: str
) -> ApiVersionsResponse:
    """Sends ApiVersions in the newest version; an older node returns error 35 as v0, with its range (KIP-511)."""
    version = APIS[API_VERSIONS].last
    while True:
        request = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version=_version())
        await stream.send_all(encode_request(request, version, 0, client_id))
        frame = await _next_frame(stream, buffer)
        if correlation_id_of(frame) != 0:
            raise RemoteProtocolError(
                f"the first response has the correlation id {correlation_id_of(frame)}, not 0"
            )
        is_unsupported = frame[4:6] == ErrorCode.unsupported_version.to_bytes(2, "big")
        response: ApiVersionsResponse = decode_response(API_VERSIONS, 0 if is_unsupported else version, frame)
        if response.error_code is ErrorCode.none:
            return response
        if not is_unsupported or version == 0:
            raise RemoteProtocolError(f"ApiVersions failed with {response.error_code.name.upper()}")
        theirs = [api.max_version for api in response.api_keys if api.api_key == API_VERSIONS]
        version = min(version - 1, max(0, *theirs, 0))


async def _next_frame(stream: trio.abc.Stream, buffer: FrameBuffer) -> bytes:
    while (frame := buffer.next_frame()) is None:
        data = await stream.receive_some(READ_BYTES)
        if not data:
            raise trio.BrokenResourceError("end of stream")
        buffer.feed(data)
    return frame


@cache
def _version() -> str:
    return importlib.metadata.version("quorate")


_KINDS: Final = {
    errno.ECONNREFUSED: FailureKind.REFUSED,
    errno.ECONNRESET: FailureKind.RESET,
    errno.ECONNABORTED: FailureKind.RESET,
    errno.EPIPE: FailureKind.RESET,
    errno.ETIMEDOUT: FailureKind.TIMED_OUT,
}
_ADVICE: Final = {
    FailureKind.REFUSED: "the connection was refused. Check that the node is running and listens on this port.",
    FailureKind.RESET: "the connection was reset at once. The node may be starting or stopping.",
    FailureKind.TIMED_OUT: "the attempt timed out. Check that the host is up and that no firewall blocks the port.",
    FailureKind.UNREACHABLE: "Check the name and the network.",
}


def _connect_error(address: Address, error: OSError) -> ConnectFailed:
    """A name may have several addresses, each with its own error: reports the one that got furthest."""
    causes = _leaves(error)
    kinds = [_KINDS.get(cause.errno or 0, FailureKind.UNREACHABLE) for cause in causes]
    order = (FailureKind.RESET, FailureKind.REFUSED, FailureKind.TIMED_OUT, FailureKind.UNREACHABLE)
    kind = min(kinds, key=order.index)
    cause = causes[kinds.index(kind)]
    if kind is FailureKind.UNREACHABLE:
        reason = (
            "the name does not resolve"
            if isinstance(cause, socket.gaierror)
            else cause.strerror or str(cause)
        )
        return ConnectFailed(kind, f"cannot connect to {address}: {reason}. {_ADVICE[kind]}")
    return ConnectFailed(kind, f"cannot connect to {address}: {_ADVICE[kind]}")


def _leaves(error: BaseException) -> list[OSError]:
    """The errors of all attempts; trio wraps them in one."""
    if isinstance(error, BaseExceptionGroup):
        return [leaf for one in error.exceptions for leaf in _leaves(one)]
    if isinstance(error, OSError) and error.errno is None and error.__cause__ is not None:
        return _leaves(error.__cause__) or [error]
    return [error] if isinstance(error, OSError) else []
