"""The leases of a member, to the millisecond, with a leader whose answers a test decides."""

import pytest

from quorate.ensemble import leases
from quorate.ensemble.forward import Accepted, NotAccepted, Touch
from quorate.ensemble.in_memory import MemoryLink
from quorate.ensemble.leases import Leases, may_read, may_send
from quorate.raft.core.messages import LeaderAndEpoch

T = 12_000
LEASE = 4750
"""T/3 and half of the grace."""
TOUCH_WAIT = 375
SILENCE = 12_750
PATIENCE = 4000
START = 1000


class Rig:
    """Its first connection begins at START. Only the times that `due_ms` names get a `poll`."""

    def __init__(self, timeout_ms: int = T) -> None:
        self.now_ms, self.sent, self.renewed, self.closed, self._count = START, [], [], {}, 0
        self.leases = Leases(self._send, self._close, self.renewed.append, lambda: self.now_ms)
        self.leases.on_leader_change(LeaderAndEpoch(3, 1))
        self.one = self.connect(timeout_ms)

    def _send(self, leader, forward, on_result) -> None:
        assert forward.epoch == leader.epoch
        self.sent.append((self.now_ms, [*forward.touches], on_result))

    def _close(self, connection) -> None:
        connection.is_closed, self.closed[connection] = True, self.now_ms
        self.leases.forget(connection)

    def arrive(self, timeout_ms: int = T):
        self._count += 1
        connection = MemoryLink("client").connection
        connection.ticket, connection.timeout_ms, connection.opened_ms = self._count, timeout_ms, self.now_ms
        self.leases.add(connection)
        return connection

    def begin(self, connection):
        connection.session, connection.attachment = connection.ticket, 100 + connection.ticket
        self.leases.begin(connection, self.now_ms)
        return connection

    def connect(self, timeout_ms: int = T):
        return self.begin(self.arrive(timeout_ms))

    def until(self, end_ms: int) -> None:
        for _ in range(10_000):
            if (due_ms := self.leases.due_ms) is None or due_ms > end_ms:
                self.now_ms = end_ms
                return
            self.now_ms = max(self.now_ms, due_ms)
            self.leases.poll(self.now_ms)
        raise AssertionError("it spins")

    def hear(self, at_ms: int, connection=None) -> None:
        self.until(at_ms)
        self.leases.on_heartbeat(connection or self.one, at_ms)
        self.until(at_ms)

    def answer(self, at_ms: int, result=None) -> None:
        self.until(at_ms)
        self.sent[-1][2](Accepted() if result is None else result)
        self.until(at_ms)

    def touches(self) -> list[tuple[int, list[int]]]:
        """When each Forward was sent, with the ages in it."""
        return [(at_ms, [one.age_ms for one in touches]) for at_ms, touches, _ in self.sent]

    def closes_ms(self, connection=None) -> int:
        self.until(10**6)
        return self.closed[connection or self.one]

    def fill(self) -> None:
        self.one.is_full = True
        self.leases.on_full(self.one, self.now_ms)


def sends_until(connection, end_ms: int) -> bool:
    return may_send(connection, end_ms - 1) and not may_send(connection, end_ms)


@pytest.mark.parametrize(("timeout_ms", "grace_ms"), [(4000, 500), (16_000, 2000), (40_000, 2000)])
def test_grace_is_an_eighth_of_the_timeout_and_2_s_at_most(timeout_ms: int, grace_ms: int) -> None:
    assert leases.grace_ms(timeout_ms) == grace_ms


def test_connection_is_closed_on_time_while_the_touch_of_another_waits() -> None:
    rig = Rig()
    rig.until(START + SILENCE - 100)
    rig.hear(rig.now_ms, rig.connect())

    assert rig.closes_ms() == START + SILENCE


def test_idle_connection_is_due_only_at_its_end() -> None:
    rig = Rig()
    rig.until(START + PATIENCE)

    assert rig.leases.due_ms == START + SILENCE


def test_session_that_is_shorter_than_the_wait_for_its_handshake_ends_on_time() -> None:
    assert Rig(timeout_ms=480).closes_ms() == START + 480 + 30


def test_connection_that_stays_behind_is_closed_on_time_without_a_further_message() -> None:
    rig = Rig()
    rig.hear(2000)
    rig.answer(2400, Accepted(7))

    assert rig.closes_ms() == 2400 + 2 * PATIENCE


def test_second_message_does_not_hasten_the_touch_of_the_first() -> None:
    rig = Rig()
    last_ms = START + LEASE - 2 * TOUCH_WAIT
    rig.hear(last_ms)
    rig.hear(last_ms + 1)
    rig.until(last_ms + TOUCH_WAIT)

    assert rig.touches() == [(last_ms + TOUCH_WAIT, [TOUCH_WAIT - 1])]


# ---- what may leave


def test_nothing_leaves_before_the_handshake_is_confirmed() -> None:
    rig = Rig()
    rig.now_ms = 0

    assert not may_send(rig.arrive(), 0)


def test_lease_counts_from_when_the_client_was_heard_and_not_from_the_answer() -> None:
    rig = Rig()
    rig.hear(2000)
    rig.answer(3000)
    rig.hear(3001)

    assert sends_until(rig.one, 2000 + LEASE)
    assert rig.renewed == [rig.one]


def test_message_that_the_leader_has_not_confirmed_ends_the_output_with_the_lease() -> None:
    rig = Rig()
    rig.hear(START + T // 3)

    assert sends_until(rig.one, START + LEASE)


def test_quiet_client_gets_output_until_its_connection_is_closed_before_the_expiry() -> None:
    rig = Rig()

    assert sends_until(rig.one, START + SILENCE)
    assert (rig.closes_ms(), rig.sent) == (START + SILENCE, [])


def test_client_whose_message_waits_in_the_socket_is_not_quiet() -> None:
    """The member may have been paused, and the client may count on its usual pace."""
    rig = Rig()
    rig.one.link.unread_bytes = 1

    assert sends_until(rig.one, START + LEASE)


def test_closed_connection_has_only_the_rest_of_its_lease() -> None:
    rig = Rig()
    rig.one.is_closed = True

    assert sends_until(rig.one, START + LEASE)


def test_client_that_sends_once_in_each_timeout_keeps_its_connection() -> None:
    rig = Rig()
    for number in (1, 2, 3):
        rig.hear(START + number * T)
        rig.answer(START + number * T + 749)

    assert rig.closes_ms() == START + 3 * T + SILENCE


# ---- touches


def test_touch_waits_a_quarter_of_the_grace_for_others_and_has_the_age_of_each() -> None:
    rig = Rig()
    other = rig.connect()
    rig.hear(2000)
    rig.hear(2100, other)
    rig.hear(2200)
    rig.until(5000)

    assert [one[:2] for one in rig.sent] == [(2000 + TOUCH_WAIT, [Touch(1, 101, 175), Touch(2, 102, 275)])]


@pytest.mark.parametrize(("heard_ms", "wait_ms"), [(START + T // 3, TOUCH_WAIT), (START + T // 3 + 1, 0)])
def test_touch_leaves_at_once_when_the_lease_is_nearly_over(heard_ms: int, wait_ms: int) -> None:
    rig = Rig()
    rig.hear(heard_ms)
    rig.until(heard_ms + 1000)

    assert rig.touches() == [(heard_ms + wait_ms, [wait_ms])]


def test_urgent_touch_takes_the_waiting_ones_along() -> None:
    rig = Rig()
    rig.until(6000)
    young = rig.connect()
    rig.hear(6100, young)
    rig.hear(6200)

    assert rig.touches() == [(6200, [100, 0])]


def test_poll_for_another_reason_sends_no_touch_early_and_no_second_one() -> None:
    rig = Rig()
    rig.hear(2000)
    rig.leases.poll(2000 + TOUCH_WAIT - 1)
    assert rig.sent == []

    rig.hear(2500)
    rig.leases.poll(3000)
    rig.answer(3100)
    rig.answer(3200)
    rig.until(9000)
    assert rig.touches() == [(2375, [375]), (3100, [600])]


def test_forward_has_a_limited_number_of_touches(monkeypatch) -> None:
    monkeypatch.setattr(leases, "MAX_ITEMS", 2)
    rig = Rig()
    for connection in (rig.one, rig.connect(), rig.connect()):
        rig.hear(2000, connection)
    rig.answer(2400)

    assert rig.touches() == [(2375, [375, 375]), (2400, [400])]


@pytest.mark.parametrize("failure", NotAccepted)
def test_repeated_touch_extends_the_session_no_further(failure) -> None:
    rig = Rig()
    rig.hear(2000)
    rig.answer(2400, failure)
    rig.answer(2500)

    assert rig.touches() == [(2375, [375]), (2410, [410])]
    assert rig.closes_ms() == 2000 + SILENCE


def test_touch_goes_to_the_next_leader_and_the_answer_of_the_former_is_ignored() -> None:
    rig = Rig()
    rig.hear(2000)
    rig.until(2500)
    rig.leases.on_leader_change(None)
    rig.leases.poll(2600)
    rig.answer(2700)
    assert (rig.one.lease.ends_ms, len(rig.sent)) == (START + LEASE, 1)

    rig.leases.on_leader_change(LeaderAndEpoch(4, 2))
    rig.answer(2800)
    assert (rig.one.lease.ends_ms, rig.touches()[1:]) == (2000 + LEASE, [(2700, [700])])


def test_session_that_the_leader_refuses_gets_no_lease() -> None:
    rig = Rig()
    other = rig.connect()
    rig.hear(2000)
    rig.hear(2000, other)
    rig.answer(2400, Accepted(0, [rig.one.session]))

    assert (rig.one.lease.ends_ms, other.lease.ends_ms, rig.renewed) == (START + LEASE, 2000 + LEASE, [other])


@pytest.mark.parametrize("closes_ms", [2000, 2400], ids=["before the touch", "after the touch"])
@pytest.mark.parametrize("is_refused", [False, True])
def test_last_message_of_a_closed_connection_is_reported_and_renews_no_lease(closes_ms, is_refused) -> None:
    rig = Rig()
    rig.hear(2000)
    rig.until(closes_ms)
    rig._close(rig.one)
    if is_refused:
        rig.answer(2500, NotAccepted.REFUSED)
    rig.answer(4000)
    rig.until(10**6)

    assert [at_ms - age_ms for at_ms, (age_ms,) in rig.touches()] == [2000] * (1 + is_refused)
    assert (rig.renewed, rig.leases.due_ms) == ([], None)
    assert (rig.leases._by_ticket, rig.closed) == ({}, {rig.one: closes_ms})


def test_last_message_is_reported_to_a_leader_that_comes_after_every_timer() -> None:
    rig = Rig()
    rig.leases.on_leader_change(None)
    rig.hear(2000)
    rig.until(100_000)
    rig.leases.on_leader_change(LeaderAndEpoch(4, 1))
    rig.until(100_000)

    assert rig.touches() == [(100_000, [98_000])]


# ---- waiting for the leader


@pytest.mark.parametrize(("timeout_ms", "patience_ms"), [(T, PATIENCE), (1500, 1000)])
def test_handshake_waits_a_third_of_its_timeout_and_1_s_at_least(timeout_ms: int, patience_ms: int) -> None:
    rig = Rig()

    assert rig.closes_ms(rig.arrive(timeout_ms)) == START + patience_ms


@pytest.mark.parametrize(
    ("took_ms", "heard_ms"), [(TOUCH_WAIT, START), (TOUCH_WAIT + 1, START + TOUCH_WAIT + 1)]
)
def test_timeout_begins_with_a_late_response_to_the_handshake(took_ms: int, heard_ms: int) -> None:
    rig = Rig()
    late = rig.arrive()
    rig.until(START + took_ms)
    rig.begin(late)
    rig.until(3000)
    for _, _, on_result in rig.sent:
        on_result(Accepted())

    assert rig.closes_ms(late) == heard_ms + SILENCE


@pytest.mark.parametrize(
    ("heard_ms", "closed_ms"), [(1001, START + LEASE), (3000, 3000 + PATIENCE), (12_000, START + SILENCE)]
)
def test_connection_is_closed_when_the_leader_does_not_answer(heard_ms: int, closed_ms: int) -> None:
    """Not while its lease lasts, and not after its session may have expired."""
    rig = Rig()
    rig.hear(heard_ms)
    rig.hear(heard_ms + 500)

    assert rig.closes_ms() == closed_ms


def test_wait_of_a_client_that_was_heard_behind_the_touches_of_others_begins_with_their_answer() -> None:
    rig = Rig()
    other = rig.connect()
    rig.hear(2000, other)
    rig.hear(3000)
    rig.answer(4000)

    assert rig.closes_ms() == 4000 + PATIENCE


def test_wait_begins_again_with_each_answer() -> None:
    rig = Rig()
    rig.hear(2000)
    rig.hear(2500)
    rig.answer(5000)

    assert rig.closes_ms() == 5000 + PATIENCE


def test_client_that_has_gone_is_not_touched_and_its_writes_have_a_limited_time() -> None:
    rig = Rig()
    rig.hear(2000)
    rig.until(2400)
    rig.one.is_gone = True
    rig.leases.await_leader(rig.one, 2400)
    rig.answer(2500)
    rig.hear(3000)

    assert (rig.closes_ms(), len(rig.sent)) == (2000 + LEASE, 1)


# ---- committed records


def reads_until(connection, asked_ms: int) -> bool:
    """Whether that is the last time of arrival for which the tree is recent enough."""
    return may_read(connection, asked_ms) and not may_read(connection, asked_ms + 1)


def test_lease_begins_before_the_committed_records_are_applied_and_reads_wait_for_them() -> None:
    rig = Rig()
    rig.hear(2000)
    rig.answer(2400, Accepted(9))
    rig.leases.on_applied(8)
    assert (rig.one.lease.ends_ms, reads_until(rig.one, START + LEASE)) == (2000 + LEASE, True)

    rig.leases.on_applied(9)
    assert (reads_until(rig.one, 2000 + LEASE), rig.renewed) == (True, [rig.one] * 2)
    assert (rig.closes_ms(), len(rig.sent)) == (2000 + SILENCE, 1)


def test_reads_do_not_wait_on_a_member_that_is_current() -> None:
    rig = Rig()
    rig.leases.on_applied(9)
    rig.hear(2000)
    rig.answer(2400, Accepted(9))

    assert reads_until(rig.one, 2000 + LEASE)


def test_member_that_stays_behind_closes_the_connection_and_extends_no_session() -> None:
    rig = Rig()
    rig.hear(2000)
    rig.answer(2400, Accepted(1))
    rig.hear(6000)
    rig.answer(6400, Accepted(2))

    assert (rig.closes_ms(), len(rig.sent)) == (2400 + 2 * PATIENCE, 2)
    rig.leases.on_applied(2)
    assert len(rig.renewed) == 2


def test_member_that_catches_up_slowly_waits_for_the_latest_touch_next() -> None:
    rig = Rig()
    for number in (1, 2, 3):
        rig.hear(2000 * number)
        rig.answer(2000 * number + 400, Accepted(number))
    rig.leases.on_applied(2)
    assert reads_until(rig.one, 2000 + LEASE)
    assert (rig.one.lease.awaits_records_since_ms, len(rig.leases._awaited_records)) == (6400, 1)

    rig.leases.on_applied(3)
    assert (reads_until(rig.one, 6000 + LEASE), rig.one.lease.awaits_records_since_ms) == (True, None)


def test_reached_touch_is_not_awaited_again() -> None:
    rig = Rig()
    other = rig.connect()
    rig.hear(2000)
    rig.answer(2400, Accepted(1))
    rig.hear(2500, other)
    rig.answer(2900, Accepted(2))
    rig.leases.on_applied(1)

    assert (
        rig.one.lease.awaits_records_since_ms,
        other.lease.awaits_records_since_ms,
        len(rig.leases._awaited_records),
    ) == (None, 2900, 1)


# ---- full connections


def heard_while(rig: Rig, unread: list[int]) -> list[int]:
    """The looks at which the client counts as heard."""
    looks = []
    for number, rig.one.link.unread_bytes in enumerate(unread, 1):
        at_ms = START + number * (TOUCH_WAIT + 1)
        rig.until(at_ms)
        looks += [number] * (rig.one.lease.heard_ms == at_ms)
    return looks


def test_full_connection_is_heard_while_its_messages_wait_for_the_member() -> None:
    rig = Rig()
    rig.fill()

    assert heard_while(rig, [0, 1, 1, 0]) == [2, 3]


def test_full_connection_that_takes_no_responses_is_heard_only_when_it_sends_more() -> None:
    rig = Rig()
    rig.one.link.is_congested, rig.one.lease.unread_bytes = True, 500
    rig.fill()

    assert heard_while(rig, [1, 1, 13, 13]) == [1, 3]


def test_full_connection_of_a_dead_client_is_closed_in_time() -> None:
    rig = Rig()
    rig.one.link.is_congested = True
    rig.fill()

    assert (rig.closes_ms(), rig.sent) == (START + SILENCE, [])


def test_connection_that_is_read_again_is_heard_only_by_its_messages() -> None:
    rig = Rig()
    rig.fill()
    rig.one.is_full = False

    assert heard_while(rig, [5, 5]) == []


def test_full_connection_without_a_session_is_not_touched() -> None:
    rig = Rig()
    rig.one = rig.arrive()
    rig.fill()

    assert (heard_while(rig, [5, 5]), rig.sent) == ([], [])


@pytest.mark.parametrize(("is_full", "late_ms", "touches"), [(True, 0, 3), (True, -1, 2), (False, 0, 2)])
def test_full_connection_is_touched_again_if_its_lease_is_over_when_it_begins(
    is_full, late_ms, touches
) -> None:
    """Its writer waits for a lease, so its client cannot show that it takes responses."""
    rig = Rig()
    rig.one.is_full = is_full
    rig.hear(2000)
    rig.hear(2500)
    rig.answer(5000)
    rig.answer(2500 + LEASE + late_ms)

    assert len(rig.sent) == touches


@pytest.mark.parametrize("order", [1, -1])
def test_a_resumed_session_is_confirmed_although_its_former_connection_is_refused(order: int) -> None:
    rig = Rig()
    former, resumed = rig.one, rig.connect()
    resumed.session = former.session
    for connection in (former, resumed)[::order]:
        rig.leases.on_heartbeat(connection, START + 1)
    rig.leases.poll(START + 1 + TOUCH_WAIT)

    ((_, touches, answer),) = rig.sent
    answer(Accepted(0, [one.session for one in touches if one.attachment != resumed.attachment]))

    assert (former.lease.confirmed_ms, resumed.lease.confirmed_ms) == (START, START + 1)
