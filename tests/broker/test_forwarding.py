"""Every way in which a forwarded request can end, and what its client receives."""

import pickle
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.broker.forwarding import (
    FORMER_CONTROLLER_GRACE_MS,
    MAX_RETRY_MS,
    RETRY_MS,
    Abandoned,
    Attempt,
    Controller,
    ControllerChanged,
    Deliver,
    Effect,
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
from quorate.broker.forwarding_channels import MAX_IN_FLIGHT, MAX_WAITING, MAX_WAITING_BYTES, Ticket
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset
from quorate.metadata.protocol.envelope import EnvelopeRequest, EnvelopeResponse

ONE = Controller(NodeId(1), Epoch(4), Endpoint("CONTROLLER", "one", 9093))
TWO = Controller(NodeId(2), Epoch(5), Endpoint("CONTROLLER", "two", 9093))


def _submit(
    ticket: int,
    *,
    deadline_ms: int = 60_000,
    unsent_deadline_ms: int | None = None,
    is_read: bool = False,
    size: int = 10,
    principal: object = "guest",
) -> Submitted:
    return Submitted(
        ticket=Ticket(ticket),
        envelope=EnvelopeRequest(
            request_data=bytes(size),
            request_principal=str(principal).encode(),
            client_host_address=b"\x7f\0\0\1",
        ),
        deadline_ms=deadline_ms,
        unsent_deadline_ms=deadline_ms if unsent_deadline_ms is None else unsent_deadline_ms,
        is_read=is_read,
    )


def _forwarder(controller: Controller | None = ONE) -> Forwarding:
    forwarder = Forwarding()
    assert not forwarder.step(ControllerChanged(controller), 0)
    return forwarder


def _send(effects: tuple[Effect, ...]) -> Send:
    (effect,) = effects
    assert isinstance(effect, Send)
    return effect


def _rejection(effects: tuple[Effect, ...]) -> Reject:
    (effect,) = effects
    assert isinstance(effect, Reject)
    return effect


def _error(code: ErrorCode) -> EnvelopeResponse:
    return EnvelopeResponse(error_code=code)


def test_a_response_is_delivered_unchanged() -> None:
    forwarder = _forwarder()

    send = _send(forwarder.step(_submit(7, deadline_ms=900), 100))
    effects = forwarder.step(ResponseReceived(send.attempt, EnvelopeResponse(response_data=b"frame")), 110)

    assert (send.controller, send.timeout_ms) == (ONE, 800)
    assert effects == (Deliver(Ticket(7), b"frame"),)
    assert forwarder.next_deadline() is None


def _required_offset(offset: int, data: bytes = b"x") -> EnvelopeResponse:
    return EnvelopeResponse(response_data=data, required_offset=offset)


def test_a_response_is_held_until_the_image_has_its_offset() -> None:
    """Otherwise a client could create a topic through this broker, and then not find it here."""
    forwarder = _forwarder()
    forwarder.step(ImagePublished(Offset(10)), 0)
    shown, later, latest = [_send(forwarder.step(_submit(n), 0)) for n in (1, 2, 3)]

    assert forwarder.step(ResponseReceived(shown.attempt, _required_offset(10)), 1) == (
        Deliver(Ticket(1), b"x"),
    )
    assert not forwarder.step(ResponseReceived(latest.attempt, _required_offset(12)), 1)
    assert not forwarder.step(ResponseReceived(later.attempt, _required_offset(11)), 1)
    assert (forwarder.waiting, forwarder.in_flight) == (0, 0)

    assert forwarder.step(ImagePublished(Offset(11)), 2) == (Deliver(Ticket(2), b"x"),)
    assert forwarder.step(ImagePublished(Offset(13)), 3) == (Deliver(Ticket(3), b"x"),)
    assert forwarder.next_deadline() is None


def test_a_held_response_times_out_if_the_image_does_not_catch_up() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1, deadline_ms=60_000, unsent_deadline_ms=5_000), 0))
    forwarder.step(ResponseReceived(send.attempt, _required_offset(12)), 1)
    assert forwarder.next_deadline() == 5_000

    refusal = _rejection(forwarder.step(TimePassed(), 5_000))

    assert refusal.code is ErrorCode.request_timed_out
    assert "at offset -1, the response depends on offset 12" in refusal.message
    assert not forwarder.step(ImagePublished(Offset(12)), 5_001)
    assert (forwarder.waiting, forwarder.next_deadline()) == (0, None)


def test_a_late_response_is_held_for_a_grace_period() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1, deadline_ms=60_000, unsent_deadline_ms=5_000), 0))

    forwarder.step(ResponseReceived(send.attempt, _required_offset(12)), 20_000)

    assert forwarder.next_deadline() == 20_000 + FORMER_CONTROLLER_GRACE_MS
    assert forwarder.step(ImagePublished(Offset(12)), 20_001) == (Deliver(Ticket(1), b"x"),)


def test_a_held_response_survives_a_change_of_controller() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1), 0))
    forwarder.step(ResponseReceived(send.attempt, _required_offset(12)), 1)

    assert not forwarder.step(ControllerChanged(TWO), 2)
    assert not forwarder.step(TimePassed(), 2 + FORMER_CONTROLLER_GRACE_MS)
    assert forwarder.step(ImagePublished(Offset(12)), 3 + FORMER_CONTROLLER_GRACE_MS) == (
        Deliver(Ticket(1), b"x"),
    )


def test_a_held_response_is_dropped_when_its_client_disconnects() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1), 0))
    forwarder.step(ResponseReceived(send.attempt, _required_offset(12)), 1)

    forwarder.step(Abandoned(Ticket(1)), 2)

    assert not forwarder.step(ImagePublished(Offset(12)), 3)
    assert forwarder.waiting == 0


def test_requests_beyond_the_in_flight_limit_are_sent_later_in_order() -> None:
    forwarder = _forwarder()
    sent = [effect for n in range(MAX_IN_FLIGHT + 3) for effect in forwarder.step(_submit(n), 0)]
    assert len(sent) == MAX_IN_FLIGHT
    assert forwarder.waiting == 3

    first, second = sent[0], sent[1]
    assert isinstance(first, Send)
    assert isinstance(second, Send)
    after_first = forwarder.step(ResponseReceived(first.attempt, EnvelopeResponse(response_data=b"1")), 1)
    assert isinstance(after_first[1], Send)
    after_second = forwarder.step(
        ResponseReceived(after_first[1].attempt, EnvelopeResponse(response_data=b"2")), 1
    )

    assert after_second[0] == Deliver(Ticket(MAX_IN_FLIGHT), b"2")


def test_not_controller_is_retried_at_the_next_controller_before_newer_requests() -> None:
    forwarder = _forwarder()
    first = _send(forwarder.step(_submit(1), 0))
    assert not forwarder.step(ResponseReceived(first.attempt, _error(ErrorCode.not_controller)), 1)
    assert not forwarder.step(_submit(2), 2)

    resent, later = forwarder.step(ControllerChanged(TWO), 3)

    assert isinstance(resent, Send)
    assert isinstance(later, Send)
    assert (resent.controller, later.controller) == (TWO, TWO)
    assert forwarder.step(ResponseReceived(resent.attempt, EnvelopeResponse(response_data=b"x")), 4) == (
        Deliver(Ticket(1), b"x"),
    )


def test_not_controller_from_a_former_controller_is_retried_at_once() -> None:
    forwarder = _forwarder()
    first = _send(forwarder.step(_submit(1), 0))
    forwarder.step(ControllerChanged(TWO), 1)

    assert (
        _send(forwarder.step(ResponseReceived(first.attempt, _error(ErrorCode.not_controller)), 2)).controller
        == TWO
    )


def test_retries_at_the_same_controller_back_off() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1, deadline_ms=10**9), 0))
    now_ms, waits = 0, []
    for _ in range(8):
        forwarder.step(ResponseReceived(send.attempt, _error(ErrorCode.not_controller)), now_ms)
        deadline = forwarder.next_deadline()
        assert deadline is not None
        assert not forwarder.step(TimePassed(), deadline - 1)
        waits.append(deadline - now_ms)
        now_ms = deadline
        send = _send(forwarder.step(TimePassed(), now_ms))

    assert waits == [RETRY_MS, 100, 200, 400, 800, MAX_RETRY_MS, MAX_RETRY_MS, MAX_RETRY_MS]


def test_a_request_is_retried_after_a_refused_connection() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1), 0))

    assert not forwarder.step(Failed(send.attempt, ForwardFailure.NOT_WRITTEN), 1)
    assert _send(forwarder.step(TimePassed(), 1 + RETRY_MS)).attempt != send.attempt


@pytest.mark.parametrize("failure", [ForwardFailure.LOST, ForwardFailure.TIMED_OUT])
def test_a_write_that_may_have_arrived_is_never_sent_again(failure: ForwardFailure) -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1), 0))

    refusal = _rejection(forwarder.step(Failed(send.attempt, failure), 1))

    assert refusal.code is ErrorCode.request_timed_out
    assert "unknown" in refusal.message
    assert "controller 1 (one:9093)" in refusal.message
    assert not forwarder.step(ControllerChanged(TWO), 2)


def test_a_read_that_may_have_arrived_is_sent_again() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1, is_read=True), 0))

    assert not forwarder.step(Failed(send.attempt, ForwardFailure.LOST), 1)

    assert _send(forwarder.step(ControllerChanged(TWO), 2)).controller == TWO


def test_a_new_controller_gets_the_reads_at_once_and_writes_wait_for_the_old_one() -> None:
    forwarder = _forwarder()
    write = _send(forwarder.step(_submit(1), 0))
    read = _send(forwarder.step(_submit(2, is_read=True), 0))

    again = _send(forwarder.step(ControllerChanged(TWO), 1))

    assert (again.controller, again.envelope) == (TWO, read.envelope)
    assert not forwarder.step(ResponseReceived(read.attempt, EnvelopeResponse(response_data=b"old")), 2)
    assert forwarder.step(ResponseReceived(write.attempt, EnvelopeResponse(response_data=b"w")), 3) == (
        Deliver(Ticket(1), b"w"),
    )


def test_writes_to_a_former_controller_time_out_after_the_grace_period() -> None:
    forwarder = _forwarder()
    _send(forwarder.step(_submit(1), 0))
    assert not forwarder.step(ControllerChanged(TWO), 100)

    assert forwarder.next_deadline() == 100 + FORMER_CONTROLLER_GRACE_MS
    refusal = _rejection(forwarder.step(TimePassed(), 100 + FORMER_CONTROLLER_GRACE_MS))

    assert refusal.code is ErrorCode.request_timed_out
    assert "may have been carried out" in refusal.message or "unknown" in refusal.message


def test_a_request_retried_at_the_next_controller_keeps_its_deadline() -> None:
    forwarder = _forwarder()
    first = _send(forwarder.step(_submit(1), 0))
    forwarder.step(ControllerChanged(TWO), 100)
    _send(forwarder.step(ResponseReceived(first.attempt, _error(ErrorCode.not_controller)), 110))

    assert not forwarder.step(TimePassed(), 100 + FORMER_CONTROLLER_GRACE_MS)
    assert forwarder.next_deadline() == 60_000


def test_a_controller_without_envelope_support_causes_unsupported_version() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1), 0))

    assert _rejection(forwarder.step(Failed(send.attempt, ForwardFailure.UNSUPPORTED), 1)).code is (
        ErrorCode.unsupported_version
    )


@pytest.mark.parametrize(
    ("response", "code"),
    [
        (_error(ErrorCode.unsupported_version), ErrorCode.unsupported_version),
        (_error(ErrorCode.request_timed_out), ErrorCode.request_timed_out),
        (_error(ErrorCode.cluster_authorization_failed), ErrorCode.unknown_server_error),
        (_error(ErrorCode.principal_deserialization_failure), ErrorCode.unknown_server_error),
        (EnvelopeResponse(), ErrorCode.unknown_server_error),
    ],
)
def test_a_rejected_envelope_gives_the_client_an_error(response: EnvelopeResponse, code: ErrorCode) -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1), 0))

    assert _rejection(forwarder.step(ResponseReceived(send.attempt, response), 1)).code is code
    assert forwarder.in_flight == 0


def test_a_request_times_out_if_no_controller_becomes_known() -> None:
    forwarder = _forwarder(None)
    assert not forwarder.step(_submit(1, deadline_ms=500), 0)
    assert forwarder.next_deadline() == 500

    refusal = _rejection(forwarder.step(TimePassed(), 500))

    assert refusal.code is ErrorCode.request_timed_out
    assert "nothing was changed" in refusal.message
    assert "no active controller" in refusal.message


def test_a_client_that_waits_for_a_controller_gets_an_error_before_its_own_timeout() -> None:
    forwarder = _forwarder(None)
    assert not forwarder.step(_submit(1, unsent_deadline_ms=300), 0)
    assert not forwarder.step(TimePassed(), 299)
    assert forwarder.next_deadline() == 300

    refusal = _rejection(forwarder.step(TimePassed(), 300))

    assert "nothing was changed" in refusal.message
    assert forwarder.next_deadline() is None


def test_a_request_is_sent_if_a_controller_appears_at_its_deadline() -> None:
    forwarder = _forwarder(None)
    assert not forwarder.step(_submit(1, unsent_deadline_ms=300), 0)

    send = _send(forwarder.step(ControllerChanged(ONE), 300))

    # In flight it has its full timeout; if it is queued again, it times out at once.
    assert not forwarder.step(TimePassed(), 400)
    refusal = _rejection(
        forwarder.step(ResponseReceived(send.attempt, _error(ErrorCode.not_controller)), 401)
    )
    assert "did not take the request" in refusal.message


@pytest.mark.parametrize(
    ("said", "waits"),
    [(None, 27_000), (1, 5_000), (30_000, 27_000), (10_000, 9_000), (2**31 - 1, 60_000)],
)
def test_the_timeout_of_an_unsent_request_follows_its_own_timeout(said: int | None, waits: int) -> None:
    assert unsent_timeout_ms(said) == waits


def test_a_write_without_a_response_times_out_with_an_unknown_outcome() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1, deadline_ms=500), 0))

    assert "unknown" in _rejection(forwarder.step(TimePassed(), 500)).message
    assert not forwarder.step(ResponseReceived(send.attempt, EnvelopeResponse(response_data=b"late")), 501)


def test_requests_beyond_the_queue_limits_are_rejected_at_once() -> None:
    forwarder = _forwarder(None)
    for n in range(MAX_WAITING):
        assert not forwarder.step(_submit(n, principal=n), 0)
    assert _rejection(forwarder.step(_submit(MAX_WAITING), 0)).code is ErrorCode.request_timed_out

    forwarder = _forwarder(None)
    assert not forwarder.step(_submit(1, size=MAX_WAITING_BYTES), 0)
    assert "nothing was changed" in _rejection(forwarder.step(_submit(2, size=1), 0)).message
    # An abandoned request frees its bytes.
    forwarder.step(Abandoned(Ticket(1)), 1)
    assert not forwarder.step(_submit(3, size=MAX_WAITING_BYTES), 1)


def test_an_abandoned_request_is_not_sent_and_its_response_is_ignored() -> None:
    forwarder = _forwarder(None)
    forwarder.step(_submit(1), 0)
    forwarder.step(Abandoned(Ticket(1)), 1)
    assert not forwarder.step(ControllerChanged(ONE), 2)

    send = _send(forwarder.step(_submit(2), 3))
    assert not forwarder.step(Abandoned(Ticket(2)), 4)
    assert not forwarder.step(ResponseReceived(send.attempt, EnvelopeResponse(response_data=b"x")), 5)


class _FlakyControllers:
    """Controllers that may or may not apply writes, and connections that break; records what really happened."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.forwarder = Forwarding()
        self.now_ms = 0
        self.applied: dict[bytes, int] = {}
        self.offsets: dict[Ticket, int] = {}
        self.end = self.shown = 0
        self.under_way: list[Send] = []
        self.endings: dict[Ticket, Deliver | Reject] = {}

    def step(
        self, event: Submitted | ResponseReceived | Failed | ControllerChanged | ImagePublished | TimePassed
    ) -> None:
        for effect in self.forwarder.step(event, self.now_ms):
            if isinstance(effect, Send):
                self.under_way.append(effect)
            else:
                assert not isinstance(effect, Abandoned)
                assert effect.ticket not in self.endings
                assert isinstance(effect, Reject) or self.offsets.get(effect.ticket, 0) <= self.shown
                self.endings[effect.ticket] = effect

    def show_more(self) -> None:
        self.shown = self.rng.randint(self.shown, self.end)
        self.step(ImagePublished(Offset(self.shown)))

    def resolve_one(self) -> None:
        if not self.under_way:
            return
        send = self.under_way.pop(self.rng.randrange(len(self.under_way)))
        key = send.envelope.request_data
        match self.rng.randrange(6):
            case 0:
                self.step(Failed(send.attempt, ForwardFailure.NOT_WRITTEN))
            case 1:
                self.applied[key] = self.applied.get(key, 0) + self.rng.randrange(2)
                self.step(
                    Failed(send.attempt, self.rng.choice([ForwardFailure.LOST, ForwardFailure.TIMED_OUT]))
                )
            case 2 | 3:
                self.step(ResponseReceived(send.attempt, _error(ErrorCode.not_controller)))
            case 4:
                self.applied[key] = self.applied.get(key, 0) + 1
                self.end += 1
                self.offsets[Ticket(int(key))] = self.end
                self.step(ResponseReceived(send.attempt, _required_offset(self.end, key)))
            case _:  # applied, but the response is lost
                self.applied[key] = self.applied.get(key, 0) + 1


@given(st.integers(0, 2**32), st.integers(1, 120))
def test_no_write_is_applied_twice_and_every_response_is_true(seed: int, steps: int) -> None:
    rng = random.Random(seed)
    cluster = _FlakyControllers(rng)
    submitted: list[Submitted] = []
    for n in range(steps):
        cluster.now_ms += rng.randrange(0, 400)
        match rng.randrange(6):
            case 0 | 1:
                envelope = EnvelopeRequest(request_data=b"%d" % n, client_host_address=b"")
                event = Submitted(
                    ticket=Ticket(n),
                    envelope=envelope,
                    deadline_ms=cluster.now_ms + rng.randrange(5000, 9000),
                    unsent_deadline_ms=cluster.now_ms + rng.randrange(1, 9000),
                    is_read=rng.random() < 0.3,
                )
                submitted.append(event)
                cluster.step(event)
            case 2:
                cluster.step(ControllerChanged(rng.choice([None, ONE, TWO])))
            case 3:
                cluster.resolve_one()
            case 4:
                cluster.show_more()
        cluster.step(TimePassed())
        deadline = cluster.forwarder.next_deadline()
        assert deadline is None or deadline > cluster.now_ms
    cluster.now_ms += 60_000
    cluster.step(TimePassed())
    assert cluster.forwarder.next_deadline() is None
    assert (cluster.forwarder.waiting, cluster.forwarder.in_flight) == (0, 0)
    for request in submitted:
        applied = cluster.applied.get(request.envelope.request_data, 0)
        ending = cluster.endings.pop(request.ticket)
        assert request.is_read or applied <= 1
        if isinstance(ending, Deliver):
            assert ending.response_data == request.envelope.request_data
            assert applied >= 1
        elif not request.is_read and "nothing was changed" in ending.message:
            assert applied == 0
        else:
            assert request.is_read or "unknown" in ending.message
    assert not cluster.endings


def test_attempts_are_never_used_twice() -> None:
    forwarder = _forwarder()
    seen: set[Attempt] = set()
    send = _send(forwarder.step(_submit(1), 0))
    for now_ms in range(1, 5):
        assert send.attempt not in seen
        seen.add(send.attempt)
        forwarder.step(ResponseReceived(send.attempt, _error(ErrorCode.not_controller)), now_ms)
        send = _send(forwarder.step(ControllerChanged(TWO if now_ms % 2 else ONE), now_ms))


def _kept_bytes(forwarder: Forwarding) -> int:
    return len(pickle.dumps(forwarder))


@pytest.mark.parametrize("controller", [None, ONE])
def test_finished_requests_leave_nothing_behind_an_older_one(controller: Controller | None) -> None:
    """Without a controller they wait to be sent; with one, their responses wait for an image that stands still."""
    forwarder = _forwarder(controller)
    forwarder.step(_submit(0), 0)

    for ticket in range(1, 5_000):
        for send in forwarder.step(_submit(ticket), 0):
            forwarder.step(ResponseReceived(send.attempt, _required_offset(12)), 0)
        forwarder.step(Abandoned(Ticket(ticket)), 0)

    assert _kept_bytes(forwarder) < 12_000
    assert _rejection(forwarder.step(TimePassed(), 60_000)).ticket == 0


def test_responses_that_wait_for_the_image_count_towards_the_limit_of_bytes() -> None:
    forwarder = _forwarder()
    send = _send(forwarder.step(_submit(1), 0))
    forwarder.step(ResponseReceived(send.attempt, _required_offset(12, bytes(MAX_WAITING_BYTES))), 0)

    assert "its metadata is behind; nothing was changed" in _rejection(forwarder.step(_submit(2), 0)).message

    forwarder.step(ImagePublished(Offset(12)), 0)
    assert _send(forwarder.step(_submit(3, size=MAX_WAITING_BYTES), 0))


def test_responses_that_wait_for_the_image_count_towards_the_limit_of_requests() -> None:
    forwarder = _forwarder()
    for ticket in range(MAX_WAITING):
        send = _send(forwarder.step(_submit(ticket, principal=ticket), 0))
        forwarder.step(ResponseReceived(send.attempt, _required_offset(12)), 0)

    assert _rejection(forwarder.step(_submit(MAX_WAITING), 0)).code is ErrorCode.request_timed_out


def test_clients_that_disconnect_cannot_exceed_the_limit_of_envelopes_in_flight() -> None:
    forwarder = _forwarder()
    sent: list[Effect] = []
    for ticket in range(3 * MAX_IN_FLIGHT):
        sent += forwarder.step(_submit(ticket, is_read=ticket % 2 == 0), 0)
        sent += forwarder.step(Abandoned(Ticket(ticket)), 0)

    assert len(sent) == MAX_IN_FLIGHT

    # Abandoned requests are neither retried nor rejected.
    assert not forwarder.step(Failed(sent[1].attempt, ForwardFailure.NOT_WRITTEN), 1)
    assert not forwarder.step(ControllerChanged(TWO), 1)
    assert not forwarder.step(TimePassed(), 1 + FORMER_CONTROLLER_GRACE_MS)
    assert (forwarder.waiting, forwarder.in_flight, forwarder.next_deadline()) == (0, 0, None)


# ---- several principals ----------------------------------------------------------------------------------


def _flooded(channel_count: int) -> tuple[Forwarding, list[Send]]:
    """Returns a forwarder with 300 requests of a guest, and those of them that are in flight."""
    forwarder = Forwarding(channel_count)
    forwarder.step(ControllerChanged(ONE), 0)
    return forwarder, [send for ticket in range(300) for send in forwarder.step(_submit(ticket), 0)]


def test_a_principal_is_not_sent_behind_the_envelopes_of_a_busy_one() -> None:
    forwarder, in_flight = _flooded(channel_count=2)

    send = _send(forwarder.step(_submit(300, principal="alice"), 0))

    assert [one.channel for one in in_flight] == [0] * MAX_IN_FLIGHT
    assert send.channel == 1


def test_principals_that_share_a_lane_take_turns_and_keep_their_order() -> None:
    forwarder, in_flight = _flooded(channel_count=1)
    for ticket in (300, 301):
        assert not forwarder.step(_submit(ticket, principal="alice"), 0)

    delivered = []
    while in_flight:
        response = ResponseReceived(in_flight.pop(0).attempt, EnvelopeResponse(response_data=b""))
        delivery, *sends = forwarder.step(response, 0)
        delivered.append(delivery.ticket)
        in_flight += sends

    first = MAX_IN_FLIGHT
    assert delivered == [*range(first + 1), 300, first + 1, 301, *range(first + 2, 300)]


@pytest.mark.parametrize(("size", "admitted"), [(10, MAX_WAITING // 2), (MAX_WAITING_BYTES // 8, 4)])
def test_one_principal_leaves_half_of_the_queue_to_others(size: int, admitted: int) -> None:
    forwarder = _forwarder(None)
    for ticket in range(admitted):
        assert not forwarder.step(_submit(ticket, size=size), 0)

    assert _rejection(forwarder.step(_submit(admitted, size=size), 0)).code is ErrorCode.request_timed_out
    assert not forwarder.step(_submit(admitted + 1, size=size, principal="alice"), 0)


def test_principals_without_requests_leave_nothing_behind() -> None:
    forwarder = _forwarder(None)
    for ticket in range(5_000):
        forwarder.step(_submit(ticket, principal=ticket), 0)
        forwarder.step(Abandoned(Ticket(ticket)), 0)

    assert _kept_bytes(forwarder) < 12_000
