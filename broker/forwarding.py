"""Forwarding of client requests to the active controller: routing, retries, and the errors that clients get.

Pure: `Forwarding.step(event, now_ms) -> effects`, `next_deadline()`. An Envelope carries the client's unchanged
request with its principal and address (KIP-590); the response comes back unchanged. One connection has many envelopes
in flight; the controller starts them in the order in which they arrive. `forwarding_channels` shares the connections
among principals. The shell is `forwarder`.

- A controller that responds with NOT_CONTROLLER has not appended the request, or knows that its records were replaced.
  The request is retried at the next controller. So is a request that was never written to a socket.
- A write that was written to a connection which then broke may have been applied. It is never retried: a second
  CreateTopics would get TOPIC_ALREADY_EXISTS for a topic that the first one created. The client gets
  REQUEST_TIMED_OUT, and the text says that the outcome is unknown. A read is retried.
- REQUEST_TIMED_OUT for a request that was never sent says that nothing was changed.
- A response has the log offset that it depends on. It is held until this broker's image has that offset: a client
  that created a topic through this broker finds it here.
"""

import enum
import heapq
from typing import Final, NewType, assert_never

import attrs

from quorate.broker.forwarding_channels import Channels, Principal, Ticket
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset
from quorate.metadata.protocol.envelope import EnvelopeRequest, EnvelopeResponse

FORWARD_TIMEOUT_MS: Final = 60_000
"""Timeout of a request, as in Kafka."""
UNSENT_TIMEOUT_MS: Final = 27_000
"""Timeout for reaching a controller, for requests without a timeout of their own: most clients time out after 30 s, and
would not get the reason."""
MIN_UNSENT_TIMEOUT_MS: Final = 5_000
"""Even a request with a short timeout should survive a failover."""
FORMER_CONTROLLER_GRACE_MS: Final = 1_500
"""How long a former controller may still respond to the writes that were sent to it."""
RETRY_MS: Final = 50
"""Backoff before a retry at a controller that responded with NOT_CONTROLLER; doubles."""
MAX_RETRY_MS: Final = 1_000
_MIN_ENTRIES_TO_COMPACT: Final = 1_000

Attempt = NewType("Attempt", int)
"""Identifies one attempt to send a request, so that responses to abandoned attempts are recognised."""


class ForwardFailure(enum.Enum):
    """Why an envelope got no response."""

    NOT_WRITTEN = "it could not be sent"
    """Refused connection, or a connection that broke before the first byte left."""
    LOST = "the connection broke before the response"
    TIMED_OUT = "the request timed out"
    UNSUPPORTED = "the controller does not support Envelope"


@attrs.frozen
class Controller:
    """The active controller of an epoch, and its endpoint."""

    node_id: NodeId
    epoch: Epoch
    endpoint: Endpoint

    def __str__(self) -> str:
        return f"controller {self.node_id} ({self.endpoint.host}:{self.endpoint.port})"


# --- events ---------------------------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class Submitted:
    """A client's request. `is_read`: it changes nothing, so a retry is harmless."""

    ticket: Ticket
    envelope: EnvelopeRequest
    deadline_ms: int
    unsent_deadline_ms: int
    """When it times out if it is not in flight."""
    is_read: bool


@attrs.frozen
class ResponseReceived:
    attempt: Attempt
    response: EnvelopeResponse


@attrs.frozen
class Failed:
    attempt: Attempt
    failure: ForwardFailure


@attrs.frozen
class ControllerChanged:
    """The active controller; None while it is unknown."""

    controller: Controller | None


@attrs.frozen
class ImagePublished:
    """This broker's image has the log up to this offset, inclusive."""

    offset: Offset


@attrs.frozen
class Abandoned:
    """The client has disconnected. A response to its request is dropped."""

    ticket: Ticket


@attrs.frozen
class TimePassed:
    """`next_deadline()` is reached."""


Event = Submitted | ResponseReceived | Failed | ControllerChanged | ImagePublished | Abandoned | TimePassed


# --- effects --------------------------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class Send:
    """Send the envelope to that controller; the resulting event has the same `attempt`."""

    attempt: Attempt
    controller: Controller
    channel: int
    envelope: EnvelopeRequest
    timeout_ms: int


@attrs.frozen
class Deliver:
    """The controller's response: the client's response frame, header and body, without its length."""

    ticket: Ticket
    response_data: bytes


@attrs.frozen
class Reject:
    """Send the client an error response of its API."""

    ticket: Ticket
    code: ErrorCode
    message: str


Effect = Send | Deliver | Reject

_CLIENT_VISIBLE_ERRORS: Final = frozenset({ErrorCode.unsupported_version, ErrorCode.request_timed_out})
"""Envelope errors that are passed to the client. Others concern only the broker and the controller."""


def unsent_timeout_ms(timeout_ms: int | None) -> int:
    """Returns how long a request waits for a controller. `timeout_ms` is its own timeout, or None if it has none.

    The result is 90% of that timeout, so that the client gets the reason before it times out itself. It stays
    between `MIN_UNSENT_TIMEOUT_MS` and `FORWARD_TIMEOUT_MS`.
    """
    if timeout_ms is None:
        return UNSENT_TIMEOUT_MS
    return min(max(timeout_ms * 9 // 10, MIN_UNSENT_TIMEOUT_MS), FORWARD_TIMEOUT_MS)


@attrs.define
class _Request:
    submitted: Submitted
    queued: bool = False
    abandoned: bool = False
    """Its client has disconnected. It stays in flight, because the connection to the controller still holds it."""
    attempt: Attempt | None = None
    sent_to: Controller | None = None
    rejected_by: Controller | None = None
    held: EnvelopeResponse | None = None
    """A response that depends on an offset which this broker's image does not have yet."""
    held_until_ms: int = 0

    @property
    def principal(self) -> Principal:
        return self.submitted.envelope.request_principal

    @property
    def size_bytes(self) -> int:
        response = b"" if self.held is None else self.held.response_data or b""
        return len(self.submitted.envelope.request_data) + len(response)


class Forwarding:
    """All requests of this broker's clients that wait for the active controller or are in flight."""

    def __init__(self, channel_count: int = 1) -> None:
        self._controller: Controller | None = None
        self._requests: dict[Ticket, _Request] = {}
        self._channels = Channels(channel_count)
        self._in_flight: dict[Attempt, Ticket] = {}
        self._deadlines: list[tuple[int, Ticket]] = []  # a heap; entries of finished requests are skipped
        self._unsent_deadlines: list[tuple[int, Ticket]] = []  # a heap; so are those of requests in flight
        self._held: list[tuple[int, Ticket]] = []  # a heap, by the offset; finished requests are skipped
        self._held_count = 0
        self._compact_at = _MIN_ENTRIES_TO_COMPACT
        self._image_offset = -1
        self._attempts = 0
        self._retry_at_ms: int | None = None
        self._retries = 0
        self._effects: list[Effect] = []

    @property
    def waiting(self) -> int:
        """Requests that still have to be sent."""
        return len(self._requests) - len(self._in_flight) - self._held_count

    @property
    def in_flight(self) -> int:
        return len(self._in_flight)

    def next_deadline(self) -> int | None:
        """When `TimePassed` is due, or None if only an event can change anything."""
        while self._deadlines and self._deadlines[0][1] not in self._requests:
            heapq.heappop(self._deadlines)
        while self._unsent_deadlines and not self._is_queued(self._unsent_deadlines[0][1]):
            heapq.heappop(self._unsent_deadlines)
        deadlines = [heap[0][0] for heap in (self._deadlines, self._unsent_deadlines) if heap]
        if self._retry_at_ms is not None and self.waiting:
            deadlines.append(self._retry_at_ms)
        return min(deadlines, default=None)

    def step(self, event: Event, now_ms: int) -> tuple[Effect, ...]:
        """Takes one event; returns what to do, in this order."""
        self._effects = []
        match event:
            case Submitted():
                self._on_submitted(event)
            case ResponseReceived():
                self._on_response(event, now_ms)
            case Failed():
                self._on_failed(event, now_ms)
            case ControllerChanged():
                self._on_controller_changed(event.controller, now_ms)
            case ImagePublished():
                self._on_image_published(event.offset)
            case Abandoned():
                self._on_abandoned(event.ticket)
            case TimePassed():
                pass
            case _:
                assert_never(event)
        self._expire(now_ms)
        self._send_waiting(now_ms)
        self._expire_unsent(now_ms)
        self._compact_if_due()
        return tuple(self._effects)

    # --- events -----------------------------------------------------------------------------------------

    def _on_submitted(self, event: Submitted) -> None:
        request = _Request(event)
        if not self._channels.has_room_for(request.principal, request.size_bytes):
            waiting = self._channels.waiting
            why = "its metadata is behind" if self._held_count > self.waiting else self._describe_controller()
            self._effects.append(
                Reject(
                    event.ticket,
                    ErrorCode.request_timed_out,
                    f"this broker already holds {waiting.count} requests ({waiting.size_bytes} bytes) "
                    f"because {why}; nothing was changed, try again later",
                )
            )
            return
        self._requests[event.ticket] = request
        self._channels.admit(request.principal)
        heapq.heappush(self._deadlines, (event.deadline_ms, event.ticket))
        self._enqueue(event.ticket)

    def _on_abandoned(self, ticket: Ticket) -> None:
        request = self._requests.get(ticket)
        if request is not None and request.attempt is not None:
            request.abandoned = True
        else:
            self._finish(ticket)

    def _on_response(self, event: ResponseReceived, now_ms: int) -> None:
        request = self._end_attempt(event.attempt)
        if request is None:
            return
        ticket, response = request.submitted.ticket, event.response
        if response.error_code is ErrorCode.not_controller:
            self._retry(request, now_ms)
        elif response.error_code in _CLIENT_VISIBLE_ERRORS:
            self._reject(ticket, response.error_code, f"{request.sent_to} rejected the forwarded request")
        elif response.error_code is not ErrorCode.none or response.response_data is None:
            code = response.error_code.name.upper()
            text = f"{request.sent_to} rejected the envelope with {code}; see its log"
            self._reject(ticket, ErrorCode.unknown_server_error, text)
        else:
            self._retries = 0
            if response.required_offset <= self._image_offset:
                self._deliver(ticket, response.response_data)
            else:
                self._hold(request, response, now_ms)

    def _hold(self, request: _Request, response: EnvelopeResponse, now_ms: int) -> None:
        ticket, unsent_deadline_ms = request.submitted.ticket, request.submitted.unsent_deadline_ms
        request.held = response
        request.held_until_ms = min(
            request.submitted.deadline_ms, max(unsent_deadline_ms, now_ms + FORMER_CONTROLLER_GRACE_MS)
        )
        self._held_count += 1
        self._channels.begin_wait(request.principal, request.size_bytes)
        heapq.heappush(self._held, (response.required_offset, ticket))
        heapq.heappush(self._deadlines, (request.held_until_ms, ticket))

    def _deliver(self, ticket: Ticket, data: bytes) -> None:
        self._finish(ticket)
        self._effects.append(Deliver(ticket, data))

    def _on_image_published(self, offset: Offset) -> None:
        self._image_offset = offset
        while self._held and self._held[0][0] <= offset:
            _, ticket = heapq.heappop(self._held)
            request = self._requests.get(ticket)
            if request is not None and request.held is not None and request.held.response_data is not None:
                self._deliver(ticket, request.held.response_data)

    def _on_failed(self, event: Failed, now_ms: int) -> None:
        request = self._end_attempt(event.attempt)
        if request is None:
            return
        ticket = request.submitted.ticket
        match event.failure:
            case ForwardFailure.NOT_WRITTEN:
                self._retry(request, now_ms)
            case ForwardFailure.LOST | ForwardFailure.TIMED_OUT:
                if request.submitted.is_read:
                    self._retry(request, now_ms)
                else:
                    text = f"{event.failure.value} ({request.sent_to}): {_UNKNOWN_OUTCOME}"
                    self._reject(ticket, ErrorCode.request_timed_out, text)
            case ForwardFailure.UNSUPPORTED:
                text = f"{request.sent_to} does not support forwarded requests; upgrade it"
                self._reject(ticket, ErrorCode.unsupported_version, text)
            case _:
                assert_never(event.failure)

    def _on_controller_changed(self, controller: Controller | None, now_ms: int) -> None:
        if controller == self._controller:
            return
        self._controller = controller
        self._retry_at_ms = None
        self._retries = 0
        if controller is None:
            return
        # The former controller may still respond to writes (it follows the new leader's log). If it is paused or
        # cut off, waiting longer gains nothing and blocks the client's next requests. Reads are retried at once.
        for attempt, ticket in list(self._in_flight.items()):
            if self._requests[ticket].submitted.is_read:
                if self._end_attempt(attempt) is not None:
                    self._enqueue(ticket)
            else:
                heapq.heappush(self._deadlines, (now_ms + FORMER_CONTROLLER_GRACE_MS, ticket))

    # --- sending ----------------------------------------------------------------------------------------

    def _send_waiting(self, now_ms: int) -> None:
        if self._controller is None or (self._retry_at_ms is not None and now_ms < self._retry_at_ms):
            return
        self._retry_at_ms = None
        while (ticket := self._channels.take_next()) is not None:
            request = self._requests[ticket]
            self._unqueue(request)
            self._attempts += 1
            attempt = request.attempt = Attempt(self._attempts)
            request.sent_to = self._controller
            self._in_flight[attempt] = ticket
            self._effects.append(
                Send(
                    attempt=attempt,
                    controller=self._controller,
                    channel=self._channels.channel_of(request.principal),
                    envelope=request.submitted.envelope,
                    timeout_ms=request.submitted.deadline_ms - now_ms,
                )
            )

    def _end_attempt(self, attempt: Attempt) -> _Request | None:
        """Ends an attempt and returns its request, or None if nobody waits for the result."""
        ticket = self._in_flight.pop(attempt, None)
        if ticket is None:
            return None
        request = self._requests[ticket]
        request.attempt = None
        self._channels.end_flight(request.principal)
        if request.abandoned:
            self._finish(ticket)
            return None
        return request

    def _enqueue(self, ticket: Ticket) -> None:
        request = self._requests[ticket]
        self._channels.enqueue(request.principal, ticket)
        heapq.heappush(self._unsent_deadlines, (request.submitted.unsent_deadline_ms, ticket))
        request.queued = True
        self._channels.begin_wait(request.principal, request.size_bytes)

    def _unqueue(self, request: _Request) -> None:
        request.queued = False
        self._channels.end_wait(request.principal, request.size_bytes)

    def _retry(self, request: _Request, now_ms: int) -> None:
        """Queues a retry, with a backoff if the controller that did not take it is still the known one."""
        request.rejected_by = request.sent_to
        self._enqueue(request.submitted.ticket)
        if request.sent_to == self._controller and self._retry_at_ms is None:
            self._retry_at_ms = now_ms + min(MAX_RETRY_MS, RETRY_MS << min(self._retries, 10))
            self._retries += 1

    # --- timeouts ----------------------------------------------------------------------------------------

    def _expire(self, now_ms: int) -> None:
        while self._deadlines and self._deadlines[0][0] <= now_ms:
            _, ticket = heapq.heappop(self._deadlines)
            request = self._requests.get(ticket)
            if request is None or not self._has_expired(request, now_ms):
                continue
            if request.held is not None:
                text = (
                    f"{request.sent_to} has responded, but this broker's metadata is behind: it is at offset "
                    f"{self._image_offset}, the response depends on offset {request.held.required_offset}: "
                    f"{_UNKNOWN_OUTCOME}"
                )
                self._reject(ticket, ErrorCode.request_timed_out, text)
            elif request.attempt is None:
                self._reject_unsent(request)
            else:
                text = f"{ForwardFailure.TIMED_OUT.value} ({request.sent_to}): {_UNKNOWN_OUTCOME}"
                self._reject(ticket, ErrorCode.request_timed_out, text)

    def _expire_unsent(self, now_ms: int) -> None:
        """Times out queued requests. Runs after `_send_waiting`, so a request that can be sent now does not time
        out.
        """
        while self._unsent_deadlines and self._unsent_deadlines[0][0] <= now_ms:
            _, ticket = heapq.heappop(self._unsent_deadlines)
            if self._is_queued(ticket):
                self._reject_unsent(self._requests[ticket])

    def _is_queued(self, ticket: Ticket) -> bool:
        request = self._requests.get(ticket)
        return request is not None and request.queued

    def _reject_unsent(self, request: _Request) -> None:
        text = f"{self._describe_controller(request)}; nothing was changed, try again later"
        self._reject(request.submitted.ticket, ErrorCode.request_timed_out, text)

    def _has_expired(self, request: _Request, now_ms: int) -> bool:
        """Whether the request timed out, or is in flight to a former controller after `FORMER_CONTROLLER_GRACE_MS`."""
        if request.held is not None:
            return request.held_until_ms <= now_ms
        if request.submitted.deadline_ms <= now_ms:
            return True
        return request.attempt is not None and request.sent_to != self._controller

    def _describe_controller(self, request: _Request | None = None) -> str:
        if self._controller is None:
            return "no active controller is known to this broker (is there a majority of controllers?)"
        if request is not None and request.rejected_by is not None:
            return f"{request.rejected_by} did not take the request and no other one is known"
        return f"{self._controller} does not keep up"

    def _reject(self, ticket: Ticket, code: ErrorCode, message: str) -> None:
        if not self._requests[ticket].abandoned:
            self._effects.append(Reject(ticket, code, message))
        self._finish(ticket)

    def _finish(self, ticket: Ticket) -> None:
        request = self._requests.pop(ticket, None)
        if request is None:
            return
        if request.attempt is not None:
            del self._in_flight[request.attempt]
            self._channels.end_flight(request.principal)
        if request.queued:
            self._channels.withdraw(request.principal, ticket)
            self._unqueue(request)
        if request.held is not None:
            self._held_count -= 1
            self._channels.end_wait(request.principal, request.size_bytes)
        self._channels.release(request.principal)

    def _compact_if_due(self) -> None:
        """Removes the entries of finished requests from the heaps. They reach the top only after the entries of older
        requests, which may wait for a minute, and never while there is no controller or the image stands still."""
        if self._heap_entries() < self._compact_at:
            return
        for heap in (self._deadlines, self._unsent_deadlines, self._held):
            heap[:] = sorted({entry for entry in heap if entry[1] in self._requests})
        self._compact_at = max(_MIN_ENTRIES_TO_COMPACT, 2 * self._heap_entries())

    def _heap_entries(self) -> int:
        return len(self._deadlines) + len(self._unsent_deadlines) + len(self._held)


_UNKNOWN_OUTCOME: Final = "the outcome is unknown; check it before you retry"
