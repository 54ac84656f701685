"""A client connection to another node: connects, negotiates versions, sends requests, receives responses (shell).

`connect` says exactly why it fails. `Connection.send` is synchronous and passes the result to a callback, so that the
Raft shell needs no task per request; `call` waits for it. Many requests may be in flight. Responses are matched by
correlation id; one that arrives after its request's timeout is dropped. A caller may let its timeout count silence
only: a large response on a slow link is then awaited while its bytes arrive, because a retry would take as long.

Every request ends exactly once: with a response, or with a `Failure` that says whether any byte of it may have reached
the other side. Only an unwritten request may be retried blindly.

A connection looks after its own health, so callers only need to check `is_open` and reconnect. It is *retired* when a
request times out and no data has moved since that request was sent (`progress`). A retired connection is no longer
open, and closes when its other requests have ended. An idle connection is probed, so that a failover does not start on
a dead one, and is closed once it has been unused for a long time.
"""

import heapq
import math
from collections import deque
from collections.abc import Awaitable, Callable
from functools import cached_property
from typing import Any, Final, Protocol

import attrs
import trio

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.explained import ExplainedError, one_line
from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.convert import UnencodableValue
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.table import (
    API_VERSIONS,
    APIS,
    correlation_id_of,
    decode_response,
    encode_request,
)
from quorate.network.addresses import Address
from quorate.network.direct_socket import DirectSocket
from quorate.network.failures import CallFailed, ConnectAgain, ConnectFailed, Failure, FailureKind
from quorate.network.handshakes import explain_handshake, is_tls_refusal
from quorate.network.hosts import Route, connect_to_host
from quorate.network.progress import Progress
from quorate.network.sides import Sides
from quorate.network.versions import common_versions, fetch_api_versions, load_schemas, versions_request

__all__ = ["CallFailed", "ConnectFailed", "Failure", "FailureKind"]  # besides what is defined here

MAX_IN_FLIGHT: Final = 128
"""Requests in flight on one connection. Below the limit of a listener, so that it never stops reading."""
MAX_RESPONSE_BYTES: Final = 256 * 1024 * 1024
MAX_TRANSFER_MS: Final = 15 * 60 * 1000
"""The limit for one response with a part of the log or of a snapshot: the largest batch at 10 kB/s."""
PROBE_AFTER_S: Final = 10.0
PROBE_TIMEOUT_MS: Final = 5_000
MAX_UNUSED_S: Final = 540.0
"""The default `connections.max.idle.ms` of Kafka clients. Probes do not count as use."""
REPORT_EVERY_S: Final = 0.1
"""A frame that is complete within this time is never reported to `OnArriving`."""
LEAST_BYTES: Final = 4096
"""The fewest bytes between two reports. A peer that sends only an occasional byte counts as unresponsive."""
MAX_CORRELATION_ID: Final = 2**31 - 1
_HEALTH_CHECK_S: Final = 1.0
CLIENT_ID: Final = "quorate"
_FULL: Final = (
    "may have too many connections (quorate.max.connections, max.connections.per.ip, its limit of open files). "
    "Check its log"
)
_SASL_HANDSHAKE: Final = 17
"""The API key of SaslHandshake. A client without SASL need not import its messages."""
_SASL_API_KEYS: Final = (_SASL_HANDSHAKE, 36)
_CORRELATION_ID_BYTES: Final = 4
_REAUTH_TIMEOUT_MS: Final = 10_000
"""The timeout of one step of a reauthentication."""


OnResponse = Callable[[Any], None]
"""Gets the response, or a `Failure`. May be called before `send` returns; must not raise."""
OnArriving = Callable[[int], None]
"""Receives the rate, in bytes per second, of a response that is still arriving. It must not raise."""
Check = Callable[["Connection"], ConnectFailed | None]
"""Checks that a connection reached the expected node. Returns the error if it did not, and otherwise None."""


class AuthenticationFailed(ExplainedError):
    """Authentication failed on either side. A retry is pointless."""

    failure_kind = FailureKind.AUTHENTICATION_FAILED

    def __init__(
        self,
        what: str,
        *,
        why: str | None = None,
        remedy: str | None = None,
        rejected_user: str | None = None,
    ) -> None:
        super().__init__(what, why=why, remedy=remedy, brief=one_line(what, why, remedy))
        self.rejected_user = rejected_user


class FallsBack(AuthenticationFailed):
    """The other side rejected one form of the credentials, and the next connection presents another."""


class Disconnected(AuthenticationFailed):
    """The other side disconnected during authentication. If that repeats, a retry is pointless too."""

    failure_kind = FailureKind.DISCONNECTED


class NoCredentialsYet(Disconnected):
    """The KDC or token issuer has a temporary problem, so the caller retries until its timeout."""

    failure_kind = FailureKind.TIMED_OUT


def malformed_after_handshake(address: Address) -> AuthenticationFailed:
    """Returns the error for a malformed response after the SASL handshake. It quotes nothing, as that may be secret."""
    return AuthenticationFailed(
        f"authentication to {address} failed",
        why="it accepted the SASL mechanism, and then sent a malformed response",
        remedy="Check the credentials: some services reject them in this way",
    )


@attrs.frozen
class SecuredStream:
    """An authenticated connection: its stream, and when reauthentication is due."""

    stream: trio.abc.Stream
    renew_after_ms: int = 0
    """The delay before reauthentication, or 0 if the session never expires."""
    is_authenticated: bool = False


class ClientSecurity(Protocol):
    """The step between connecting and the first request: TLS, SASL, or nothing."""

    async def handshake(
        self, stream: trio.abc.Stream, buffer: FrameBuffer, address: Address
    ) -> SecuredStream:
        """Secures and authenticates a new connection.

        Raises AuthenticationFailed if that fails on either side, or RemoteProtocolError if the peer violates the
        protocol.
        """
        ...

    async def renew(self, call: Callable[[Any], Awaitable[Any]], address: Address) -> int:
        """Reauthenticates through `call`, and returns the delay in ms until the next reauthentication (0: never).

        Raises:
            AuthenticationFailed: it is rejected.
            CallFailed: the connection is closed.
        """
        ...


class Plaintext:
    """The `ClientSecurity` of a connection without TLS or SASL."""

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
    security: ClientSecurity | Sides[ClientSecurity] | None = None,
    check: Check | None = None,
    lookup_ms: int | None = None,
    may_be_slow: bool = False,
) -> Connection:
    """Connects, authenticates, negotiates versions. The caller must then `run` the connection.

    All addresses of a name are tried, until one has a node that responds and passes `check`.
    `lookup_ms` limits the wait for DNS, and is `timeout_ms` by default. A later answer serves the next attempt, so only
    a caller that does not try again needs more. See `connect_to_host` for `may_be_slow`.

    Raises:
        ConnectFailed: with the failed step and a remedy.
    """

    async def greet(stream: trio.abc.Stream) -> Connection:
        if isinstance(security, Sides):
            connection = await _negotiate_with_side(stream, address, client_id, security)
        else:
            connection = await negotiate(stream, address, client_id=client_id, security=security)
        if check is not None and (problem := check(connection)) is not None:
            await connection.discard()
            raise problem.copy()
        return connection

    load_schemas()
    connection, route = await connect_to_host(
        address, timeout_ms, greet, Connection.discard, lookup_ms or timeout_ms, may_be_slow=may_be_slow
    )
    connection.route = route
    return connection


async def _negotiate_with_side(
    stream: trio.abc.Stream, address: Address, client_id: str, sides: Sides[ClientSecurity]
) -> Connection:
    """Negotiates with the credentials of the address's side. A failure names the option that has them."""
    try:
        connection = await negotiate(
            stream, address, client_id=client_id, security=sides.security_at(address)
        )
    except ConnectFailed as error:
        advice = sides.advice_at(address)
        if advice is None:
            raise
        remedy = f"{error.remedy}. {advice}" if error.remedy else advice
        raise type(error)(error.failure.kind, error.what, why=error.why, remedy=remedy) from None
    connection.report_to(sides)
    return connection


async def negotiate(
    stream: trio.abc.Stream,
    address: Address,
    *,
    client_id: str = CLIENT_ID,
    security: ClientSecurity | None = None,
) -> Connection:
    """Authenticates and negotiates API versions on an open stream. Closes the stream if that fails.

    Raises:
        ConnectFailed: the other side disconnected or is not a Kafka node.
    """
    buffer = FrameBuffer(MAX_RESPONSE_BYTES)
    try:
        secured = await (security or Plaintext()).handshake(stream, buffer, address)
        try:
            peer = await fetch_api_versions(secured.stream, buffer, client_id)
        except RemoteProtocolError:
            if secured.is_authenticated:
                raise malformed_after_handshake(address) from None
            raise
    except AuthenticationFailed as error:
        await trio.aclose_forcefully(stream)
        failed = ConnectAgain if isinstance(error, FallsBack) else ConnectFailed
        raise failed(
            error.failure_kind,
            error.what,
            why=error.why,
            remedy=error.remedy,
            rejected_user=error.rejected_user,
        ) from None
    except RemoteProtocolError as error:
        await trio.aclose_forcefully(stream)
        raise ConnectFailed(
            FailureKind.NOT_KAFKA,
            f"{address} does not speak the Kafka protocol",
            why=str(error),
            remedy="Check the port. If that listener requires TLS, a command needs --command-config",
        ) from None
    except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
        await trio.aclose_forcefully(stream)
        if is_tls_refusal(error):  # TLS 1.3 rejects a client's certificate late
            raise ConnectFailed(
                FailureKind.AUTHENTICATION_FAILED,
                f"{address} closed the connection",
                why=explain_handshake(error),
                remedy="Check ssl.keystore.location",
            ) from None
        raise ConnectFailed(
            FailureKind.RESET,
            f"{address} closed the connection before it responded. The listener may require TLS or SASL "
            f"(security.protocol), or the node {_FULL}",
        ) from None
    except BaseException:
        await trio.aclose_forcefully(stream)
        raise
    return Connection(secured, buffer, address, peer, client_id, security or Plaintext(), Progress(stream))


class ApiCodec(Protocol):
    """A special codec for the requests and responses of one API, instead of the general one."""

    @property
    def api_key(self) -> int: ...

    def write(self, request: Any, version: int, number: int) -> bytes:
        """Encodes a request as a frame with its length prefix.

        Raises:
            UnencodableValue: this version lacks a field.
        """
        ...

    def read(self, version: int, frame: bytes) -> Any:
        """Decodes a response frame, given without its length prefix, into the value for `on_response`.

        Raises:
            RemoteProtocolError: the bytes are not such a response.
        """
        ...


@attrs.define
class Traffic:
    """Counts the requests, responses and bytes of one or more connections, without their handshakes."""

    requests: int = 0
    responses: int = 0
    sent_bytes: int = 0
    received_bytes: int = 0


class Connection:
    """An open client connection that pipelines requests. Everything but `run`, `call` and `discard` is synchronous."""

    def __init__(
        self,
        secured: SecuredStream,
        buffer: FrameBuffer,
        address: Address,
        peer: ApiVersionsResponse,
        client_id: str,
        security: ClientSecurity,
        progress: Progress,
    ) -> None:
        self.address = address
        self.peer = peer
        """The other side's ApiVersions response when the connection was opened."""
        self.route = Route(address, address.host, 1)
        self.traffic = Traffic()
        self.out_of_use = trio.Event()
        """Set when the connection is closed or retired."""
        self._security = security
        self._sides: Sides[ClientSecurity] | None = None
        self._renew_after_ms = secured.renew_after_ms
        # Requests that wait for a reauthentication.
        self._deferred: list[tuple[_Request, bytes]] | None = None
        offers_sasl = any(api.api_key == _SASL_HANDSHAKE for api in peer.api_keys)
        self._refusal_hint = (
            f". The listener may require SASL authentication (security.protocol, sasl.mechanism), or the node {_FULL}"
            if offers_sasl and not secured.is_authenticated
            else f". The node {_FULL}"
        )
        self._stream = secured.stream
        self._direct = DirectSocket(secured.stream)
        self._idle = True  # whether the writer is not inside a write, which another write would corrupt
        self._buffer = buffer
        self._client_id = client_id
        self._versions = common_versions(peer)
        self._progress = progress
        self._used_at = trio.current_time()
        self._last_id = 0
        self._ids_have_wrapped = False
        self._in_flight: dict[int, _Request] = {}
        self._unwritten: deque[tuple[_Request, bytes]] = deque()
        self._deadlines: list[tuple[float, int]] = []  # a heap; entries of finished requests are skipped
        self._writer_wakeup = trio.lowlevel.ParkingLot()
        self._timer_wakeup = trio.lowlevel.ParkingLot()  # wakes the timer for an earlier deadline
        self._cancel_scope = trio.CancelScope()
        self._close_reason: Failure | None = None
        self._is_retired = False
        self._is_unresponsive = False
        self._arrival: Arrival | None = None  # of the incomplete frame
        self._progress_at = -math.inf  # the last report of any arrival
        self._on_late_arrival: OnArriving | None = None  # of the last request that had one and timed out

    @cached_property
    def replica(self) -> ReplicaKey | None:
        """The replica that the peer reports to be; None: it reports none."""
        peer = self.peer
        return None if peer.replica_id < 0 else ReplicaKey(NodeId(peer.replica_id), peer.replica_directory_id)

    @cached_property
    def is_to_kafka_controller(self) -> bool:
        return self.peer.is_from_kafka_controller

    @property
    def is_open(self) -> bool:
        """Whether the connection accepts new requests: it is neither closed nor retired."""
        return self._close_reason is None and not self._is_retired

    @property
    def in_flight(self) -> int:
        """Requests without a response or a failure."""
        return len(self._in_flight)

    def version_of(self, api_key: int) -> int | None:
        """The newest version of an API that both sides support."""
        return self._versions.get(api_key)

    def report_to(self, sides: Sides[ClientSecurity]) -> None:
        """Tells `sides` of the nodes in the responses to `call`, and adds its advice to a refusal."""
        self._sides = sides
        if advice := sides.advice_at(self.address):
            self._refusal_hint += f". {advice}"

    def close(self) -> None:
        """Closes the connection; requests in flight fail."""
        self._close_locally()

    async def discard(self) -> None:
        """Closes a connection whose `run` was never started."""
        self._close_locally()
        await trio.aclose_forcefully(self._stream)

    def pass_over(self) -> None:
        """Reports that this node cannot help. Retires the connection if the host name may lead to another node."""
        if self.is_open and self.route.pass_over():
            self._retire()
            self._close_if_drained()

    def _retire(self) -> None:
        self._is_retired = True
        self.out_of_use.set()

    def _close_if_drained(self) -> None:
        if not self._is_retired or self._in_flight:
            return
        if self._is_unresponsive:
            self._abort()
        else:
            self._close_locally()

    def _abort(self) -> None:
        self._close_with(FailureKind.TIMED_OUT, f"{self.address} has stopped responding")

    async def run(self) -> Failure:
        """Reads and writes until the connection ends, and returns the reason. Run it once, as a task."""
        try:
            with self._cancel_scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._write)
                    nursery.start_soon(self._watch_deadlines)
                    nursery.start_soon(self._watch_health)
                    if self._renew_after_ms:
                        nursery.start_soon(self._reauthenticate)
                    await self._read()
                    self._cancel_scope.cancel()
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
        codec: ApiCodec | None = None,
        longest_ms: int = 0,
        on_arriving: OnArriving | None = None,
    ) -> None:
        """Sends a request in the newest version that both sides support; `on_response` is called exactly once.

        Until `longest_ms`, the timeout starts again whenever a part of this response, or of an earlier one, arrives,
        or an upload moves. `on_arriving` is told of the parts of this response, even after its timeout.
        """
        failure = self._close_reason or self._in_flight_limit_failure()
        if failure is not None:
            on_response(attrs.evolve(failure, written=False))
            return
        correlation_id = self._next_id()
        try:
            version, data = self._encoded(request, correlation_id, codec)
        except UnencodableValue as error:
            advice = "The node has another role or an older release; use another node"
            text = f"{self.address} does not support this request: {error}. {advice}"
            on_response(Failure(kind=FailureKind.UNSUPPORTED_VERSION, written=False, text=text))
            return
        self._last_id = correlation_id
        entry = _Request(request.api_key if codec is None else codec.api_key, version, on_response, codec)
        self._in_flight[correlation_id] = entry
        self._put(entry, data)
        self.traffic.requests += 1
        self.traffic.sent_bytes += len(data)
        now = self._used_at = entry.sent_at = trio.current_time()
        if timeout_ms is not None:
            entry.timeout_s, entry.latest = timeout_ms / 1000, now + longest_ms / 1000
            entry.on_arriving = on_arriving
            self._set_deadline(correlation_id, now + entry.timeout_s)

    def _next_id(self) -> int:
        """Returns the next correlation id that is not in flight. The ids wrap around, as in Kafka."""
        correlation_id = self._last_id + 1
        while correlation_id > MAX_CORRELATION_ID or correlation_id in self._in_flight:
            self._ids_have_wrapped = True
            correlation_id = 1 if correlation_id > MAX_CORRELATION_ID else correlation_id + 1
        return correlation_id

    def _put(self, entry: _Request, data: bytes) -> None:
        """Writes immediately if no other write is running; the writer task writes the rest."""
        if self._deferred is not None and entry.api_key not in _SASL_API_KEYS:
            self._deferred = [held for held in self._deferred if not held[0].given_up] + [(entry, data)]
            return
        if self._idle and not self._unwritten:
            written_bytes = self._direct.write(data)
            entry.written = written_bytes > 0
            if written_bytes == len(data):
                return
            data = data[written_bytes:]
        self._unwritten.append((entry, data))
        self._writer_wakeup.unpark()

    async def call(self, request: Any, timeout_ms: int, *, longest_ms: int = 0) -> Any:
        """Sends a request and waits for its response. Cancelling drops the response, not the request.

        Raises:
            CallFailed: there is no response.
        """
        done = trio.Event()
        responses: list[Any] = []

        def on_response(response: Any) -> None:
            responses.append(response)
            done.set()

        self.send(request, on_response, timeout_ms=timeout_ms, longest_ms=longest_ms)
        await done.wait()
        if isinstance(responses[0], Failure):
            raise CallFailed(responses[0])
        if self._sides is not None:
            self._sides.learn(self.address, self.peer, responses[0])
        return responses[0]

    async def _reauthenticate(self) -> None:
        """Reauthenticates before the session ends.

        New requests wait meanwhile, because Kafka closes a connection that has one between the SASL steps.
        """

        async def call(request: Any) -> Any:
            # Responses come in order, so a step also waits for the requests before it.
            ahead_s = max((entry.timeout_s for entry in self._in_flight.values() if entry.written), default=0)
            timeout_ms = _REAUTH_TIMEOUT_MS + int(ahead_s * 1000)
            return await self.call(request, timeout_ms, longest_ms=MAX_TRANSFER_MS)

        while self._renew_after_ms:
            await trio.sleep(self._renew_after_ms / 1000)
            self._deferred = []
            try:
                self._renew_after_ms = await self._security.renew(call, self.address)
            except NoCredentialsYet as error:
                self._close_with(error.failure_kind, str(error))
            except AuthenticationFailed as error:
                self._close_with(FailureKind.AUTHENTICATION_FAILED, str(error))
            except CallFailed as error:
                self._close_with(error.failure.kind, error.failure.text)
            self._unwritten.extend(self._deferred or ())
            self._deferred = None
            self._writer_wakeup.unpark()

    def _in_flight_limit_failure(self) -> Failure | None:
        if len(self._in_flight) < MAX_IN_FLIGHT:
            return None
        text = f"{self.address} already has {MAX_IN_FLIGHT} requests in flight on this connection; try again later"
        return Failure(kind=FailureKind.TOO_MANY, written=False, text=text)

    def _encoded(self, request: Any, correlation_id: int, codec: ApiCodec | None) -> tuple[int, bytes]:
        api_key = request.api_key if codec is None else codec.api_key
        version = self._versions.get(api_key)
        if version is None:
            raise UnencodableValue(
                f"it does not offer {APIS[api_key].name} in a version that this client supports"
            )
        if codec is not None:
            return version, codec.write(request, version, correlation_id)
        return version, encode_request(request, version, correlation_id, self._client_id)

    def _set_deadline(self, correlation_id: int, deadline: float) -> None:
        earliest = self._deadlines[0][0] if self._deadlines else None
        heapq.heappush(self._deadlines, (deadline, correlation_id))
        if earliest is None or deadline < earliest:
            self._timer_wakeup.unpark()

    async def _write(self) -> None:
        while True:
            if not self._unwritten:
                await self._writer_wakeup.park()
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
                await self._progress.upload(self._stream, batch)
            except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
                self._fail_on(error)
                return
            self._idle = True

    async def _read(self) -> None:
        try:
            self._on_data(b"")  # what arrived with the end of authentication
            await self._direct.feed(self._on_data)
            self._close_with(FailureKind.RESET, f"{self.address} closed the connection{self._refusal_hint}")
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            self._fail_on(error)
        except RemoteProtocolError as error:
            if self._deferred is not None:  # It is reauthenticating.
                self._close_with(
                    FailureKind.AUTHENTICATION_FAILED, str(malformed_after_handshake(self.address))
                )
            else:
                self._close_with(
                    FailureKind.NOT_KAFKA, f"{self.address} violated the Kafka protocol: {error}"
                )

    def _on_data(self, data: bytes) -> bool:
        if data:
            self._progress.received_at = trio.current_time()
            self.traffic.received_bytes += len(data)
        self._buffer.feed(data)
        while (frame := self._buffer.next_frame()) is not None:
            self._arrival = None
            self.traffic.responses += 1
            self._handle_response(frame)
        if self._buffer.size:
            self._watch_arrival()
        return True

    def _watch_arrival(self) -> None:
        now, size = trio.current_time(), self._buffer.size
        if self._arrival is None:
            self._arrival = Arrival(now, size)
        elif (rate := self._arrival.report(now, size)) is not None:
            self._progress_at = now
            entry = self._in_flight.get(correlation_id_of(self._buffer.peek(_CORRELATION_ID_BYTES)))
            on_arriving = self._on_late_arrival if entry is None else entry.on_arriving
            if on_arriving is not None:
                on_arriving(rate)

    def _handle_response(self, frame: bytes) -> None:
        correlation_id = correlation_id_of(frame)
        entry = self._in_flight.get(correlation_id)
        if entry is None:
            if correlation_id > 0 and (correlation_id <= self._last_id or self._ids_have_wrapped):
                return  # its request has timed out
            raise RemoteProtocolError(f"it responded to request {correlation_id}, which was never sent")
        codec = entry.codec
        if codec is None:
            response = decode_response(entry.api_key, entry.version, frame)
        else:
            response = codec.read(entry.version, frame)
        del self._in_flight[correlation_id]
        if entry.api_key != API_VERSIONS:
            # The peer responds, so a later disconnect is not caused by missing authentication or a limit.
            self._refusal_hint = ""
        entry.on_response(response)
        self._close_if_drained()

    async def _watch_health(self) -> None:
        """Probes the connection while it is idle, and closes it if it is unreachable or has long been unused."""
        while True:
            await trio.sleep(_HEALTH_CHECK_S)
            now, used_at = trio.current_time(), self._used_at
            if self._progress.is_unreachable:
                self.route.try_last()
                self._abort()
            elif self._in_flight or now - max(used_at, self._progress.received_at) < PROBE_AFTER_S:
                continue
            elif now - used_at >= MAX_UNUSED_S:
                self._close_locally()
            else:
                self.send(versions_request(), lambda _: None, timeout_ms=PROBE_TIMEOUT_MS)
                self._used_at = used_at

    async def _watch_deadlines(self) -> None:
        while True:
            while self._deadlines and self._deadlines[0][1] not in self._in_flight:
                heapq.heappop(self._deadlines)
            if not self._deadlines:
                await self._timer_wakeup.park()
                continue
            deadline, correlation_id = self._deadlines[0]
            if trio.current_time() >= deadline:
                heapq.heappop(self._deadlines)
                self._on_deadline(correlation_id)
                continue
            with trio.move_on_at(deadline):
                await self._timer_wakeup.park()

    def _on_deadline(self, correlation_id: int) -> None:
        """Fails a request that has timed out, unless a transfer in progress extends its deadline."""
        entry = self._in_flight[correlation_id]
        moved_at = max(self._progress_at, self._progress.uploading_at)
        extended = min(moved_at + entry.timeout_s, entry.latest)
        if extended > trio.current_time():
            heapq.heappush(self._deadlines, (extended, correlation_id))
            return
        del self._in_flight[correlation_id]
        entry.given_up = True
        self._on_late_arrival = entry.on_arriving or self._on_late_arrival
        # This comes before the callback, which may retry at once.
        if not self._progress.has_progressed_since(entry.sent_at):
            self._is_unresponsive = True
            self.route.try_last()
            self._retire()
        text = f"{self.address} did not respond to {APIS[entry.api_key].name} in time"
        entry.on_response(Failure(kind=FailureKind.TIMED_OUT, written=entry.written, text=text))
        self._close_if_drained()

    def _close_locally(self) -> Failure:
        return self._close_with(
            FailureKind.CLOSED, f"the connection to {self.address} was closed by this side"
        )

    def _fail_on(self, error: Exception) -> None:
        cause = error.__cause__
        why = cause.strerror if isinstance(cause, OSError) and cause.strerror else "the stream was closed"
        self._close_with(
            FailureKind.RESET, f"the connection to {self.address} was lost: {why}{self._refusal_hint}"
        )

    def _close_with(self, kind: FailureKind, text: str) -> Failure:
        """Fails all requests in flight; only the first reason counts, and is returned."""
        if self._close_reason is not None:
            return self._close_reason
        self._close_reason = Failure(kind=kind, written=False, text=text)
        self._progress.discard_backlog_on_close(is_aborted=kind is FailureKind.TIMED_OUT)
        self._cancel_scope.cancel()
        self.out_of_use.set()
        requests = list(self._in_flight.values())
        self._in_flight.clear()
        self._unwritten.clear()
        self._deferred = None
        self._on_late_arrival = None  # it may refer to this connection
        for entry in requests:
            entry.on_response(attrs.evolve(self._close_reason, written=entry.written))
        return self._close_reason


class Arrival:
    """Measures the rate at which one frame arrives, to tell a slow transfer from an unresponsive peer.

    Times are seconds, and sizes are the bytes received so far.
    """

    __slots__ = ("_began", "_began_size", "_reported", "_reported_size")

    def __init__(self, now: float, size: int) -> None:
        self._began = self._reported = now
        self._began_size = self._reported_size = size

    def report(self, now: float, size: int) -> int | None:
        """Returns the average rate in bytes per second, or None if too little time or data has passed since the
        last report.
        """
        if now - self._reported < REPORT_EVERY_S or size - self._reported_size < LEAST_BYTES:
            return None
        self._reported, self._reported_size = now, size
        return int((size - self._began_size) / (now - self._began))


class _Request:
    """A request in flight."""

    __slots__ = (
        "api_key", "codec", "given_up", "latest", "on_arriving", "on_response", "sent_at", "timeout_s", "version",
        "written",
    )  # fmt: skip

    def __init__(self, api_key: int, version: int, on_response: OnResponse, codec: ApiCodec | None) -> None:
        self.api_key = api_key
        self.codec = codec
        self.version = version
        self.on_response = on_response
        self.written = False
        self.given_up = False
        self.sent_at = self.timeout_s = self.latest = 0.0
        self.on_arriving: OnArriving | None = None
