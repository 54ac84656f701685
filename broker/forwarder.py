"""Sends client requests to the active controller in envelopes and relays the responses, as `forwarding` decides
(shell).

All clients of this broker share one forwarder.
"""

import itertools
from collections.abc import Callable, Sequence
from typing import Any, Final, assert_never

from quorate.broker.controller_links import Sender
from quorate.broker.forwarding import (
    FORWARD_TIMEOUT_MS,
    Abandoned,
    Attempt,
    Controller,
    ControllerChanged,
    Deliver,
    Effect,
    Event,
    Failed,
    ForwardFailure,
    Forwarding,
    ImagePublished,
    Reject,
    ResponseReceived,
    Send,
    Submitted,
    TimePassed,
    unsent_timeout_ms,
)
from quorate.broker.forwarding_channels import Ticket
from quorate.broker.loader import Publication
from quorate.broker.step_driver import StepDriver
from quorate.metadata.clock import now_ms
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Offset
from quorate.metadata.protocol.table import APIS, timeout_of
from quorate.network.call import Call, ForwardingBroker, envelope_of
from quorate.network.connection import Failure, FailureKind
from quorate.network.connection_limits import Limits
from quorate.raft.core.messages import LeaderAndEpoch

_ENVELOPE_BYTES: Final = 256
"""An upper bound on the size of an Envelope's header, client address and length fields."""
_MAX_OFFSET: Final = Offset(2**63 - 1)


class Forwarder:
    """Forwards to the active controller. `run` handles the deadlines; everything else is synchronous."""

    def __init__(
        self,
        senders: Sequence[Sender],
        zk_mode_broker: Callable[[Call], ForwardingBroker | None] = lambda _: None,
        *,
        await_commit: Callable[[], None] = lambda: None,
        max_frame_bytes: int = Limits().frame_bytes,
    ) -> None:
        """`senders`: one for each channel (`forwarding_channels`).
        `zk_mode_broker`: what the controller needs to serve reads for this broker, if this broker has no image.
        `await_commit` is called for each write: its response will wait for this broker's image.
        `max_frame_bytes`: the controllers' limit, taken to be this broker's."""
        self._max_frame_bytes = max_frame_bytes
        self._await_commit = await_commit
        self._senders = senders
        self._zk_mode_broker = zk_mode_broker
        forwarder = Forwarding(len(senders))
        self._driver: StepDriver[Event, Effect] = StepDriver(
            step=forwarder.step,
            next_deadline=forwarder.next_deadline,
            carry_out=self._carry_out,
            time_passed=TimePassed(),
        )
        self._waiting: dict[Ticket, Call] = {}
        self._tickets = itertools.count(1)

    @property
    def pending(self) -> int:
        """Requests without a response yet."""
        return len(self._waiting)

    async def run(self) -> None:
        """Handles request deadlines until cancelled."""
        await self._driver.run()

    def forward(self, call: Call) -> None:
        """Forwards a client's request to the active controller."""
        is_read = APIS[call.api_key].reads
        unsent_ms = unsent_timeout_ms(timeout_of(call.request))
        envelope = envelope_of(call, self._zk_mode_broker(call))
        size = len(call.frame) + len(envelope.request_principal or b"") + len(envelope.broker_configs)
        size += len(envelope.listener_name) + len(envelope.new_spelling)
        if size + _ENVELOPE_BYTES > self._max_frame_bytes:
            # The controller would close the connection, which the requests of other clients share.
            call.reject(
                ErrorCode.invalid_request,
                f"In its envelope the request is over the limit of {self._max_frame_bytes} bytes. Split it.",
            )
            return
        ticket = Ticket(next(self._tickets))
        self._waiting[ticket] = call
        if not is_read:
            self._await_commit()
        now = now_ms()
        self._driver.take(
            Submitted(
                ticket=ticket,
                envelope=envelope,
                deadline_ms=now + FORWARD_TIMEOUT_MS,
                unsent_deadline_ms=now + unsent_ms,
                is_read=is_read,
            )
        )
        if not call.responded:
            call.on_gone = lambda: self._abandon(ticket)

    def leader_changed(self, leader: LeaderAndEpoch) -> None:
        """The active controller changed."""
        controller = None
        if leader.leader_id is not None and leader.endpoint is not None:
            controller = Controller(leader.leader_id, leader.epoch, leader.endpoint)
        self._driver.take(ControllerChanged(controller))

    def published(self, publication: Publication) -> None:
        """Releases the responses that were waiting for this image."""
        self._driver.take(ImagePublished(Offset(publication.image.offset)))

    def stop_waiting_for_images(self) -> None:
        """This broker has no image, so no response waits for one."""
        self._driver.take(ImagePublished(_MAX_OFFSET))

    def _abandon(self, ticket: Ticket) -> None:
        self._waiting.pop(ticket, None)
        self._driver.take(Abandoned(ticket))

    def _carry_out(self, effect: Effect) -> None:
        match effect:
            case Send():
                self._senders[effect.channel].send(
                    effect.controller.endpoint,
                    effect.envelope,
                    self._response_callback(effect.attempt),
                    timeout_ms=effect.timeout_ms,
                )
            case Deliver():
                call = self._waiting.pop(effect.ticket, None)
                if call is not None:
                    call.relay_response(effect.response_data)
            case Reject():
                call = self._waiting.pop(effect.ticket, None)
                if call is not None:
                    call.reject(effect.code, effect.message)
            case _:
                assert_never(effect)

    def _response_callback(self, attempt: Attempt) -> Callable[[Any], None]:
        def on_response(result: Any) -> None:
            if isinstance(result, Failure):
                self._driver.take(Failed(attempt, _failure(result)))
            else:
                self._driver.take(ResponseReceived(attempt, result))

        return on_response


def _failure(result: Failure) -> ForwardFailure:
    if result.kind is FailureKind.UNSUPPORTED_VERSION:
        return ForwardFailure.UNSUPPORTED
    if not result.written:
        return ForwardFailure.NOT_WRITTEN
    return ForwardFailure.TIMED_OUT if result.kind is FailureKind.TIMED_OUT else ForwardFailure.LOST
