"""Broker sessions: expiry, pauses, controlled shutdown and duplicate processes."""

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from quorate.controller.engine.sessions import BrokerSessions
from quorate.metadata.ids import NodeId
from quorate.metadata.image.cluster import BrokerRegistration
from tests.controller.cluster_state import incarnation

TIMEOUT_MS = 100


def broker(
    broker_id: int, epoch: int = 1, *, fenced: bool = False, shutting_down: bool = False
) -> BrokerRegistration:
    return BrokerRegistration(
        id=NodeId(broker_id),
        epoch=epoch,
        incarnation_id=incarnation(broker_id),
        listeners=(),
        fenced=fenced,
        in_controlled_shutdown=shutting_down,
    )


def sessions(*brokers: BrokerRegistration) -> BrokerSessions:
    made = BrokerSessions(TIMEOUT_MS)
    made.restart(brokers, 0)
    return made


def test_restart_grants_every_broker_a_full_session() -> None:
    made = BrokerSessions(TIMEOUT_MS)

    made.restart([broker(1), broker(2)], 1_000)

    assert made.next_expiry_ms() == 1_100
    assert [*made.expired(1_099)] == []
    assert [*made.expired(1_100)] == [1, 2]


def test_sessions_expire_in_the_order_of_their_last_contact() -> None:
    made = sessions(broker(1), broker(2), broker(3))
    made.touch(3, 1, 0, 20)
    made.touch(1, 1, 0, 30)

    assert made.next_expiry_ms() == 100
    assert [*made.expired(200)] == [2, 3, 1]
    assert [*made.expired(120)] == [2, 3]


def test_fenced_brokers_do_not_expire_and_are_not_alive() -> None:
    made = sessions(broker(1, fenced=True))

    assert made.next_expiry_ms() is None
    assert [*made.expired(10_000)] == []
    assert not made.is_alive(1, 1, 0)


def test_session_timeout_starts_when_the_broker_is_unfenced() -> None:
    made = sessions(broker(1, fenced=True))

    made.follow(1, broker(1), 500)

    assert made.next_expiry_ms() == 600
    assert made.is_alive(1, 1, 599)
    assert not made.is_alive(1, 1, 600)
    assert not made.is_alive(1, 2, 500)


def test_heartbeat_counts_only_for_the_current_broker_epoch() -> None:
    made = sessions(broker(1, epoch=5))

    assert not made.touch(1, 4, 0, 50)
    assert not made.touch(2, 5, 0, 50)
    assert made.next_expiry_ms() == 100
    assert made.touch(1, 5, 0, 50)
    assert made.next_expiry_ms() == 150


def test_unregistration_removes_the_session() -> None:
    made = sessions(broker(1), broker(2))

    made.follow(1, None, 10)

    assert [*made.expired(1_000)] == [2]
    assert not made.touch(1, 1, 0, 20)


def test_new_registration_resets_the_metadata_offset() -> None:
    made = sessions(broker(1), broker(2))
    made.touch(2, 1, 50, 10)
    made.follow(1, broker(1, shutting_down=True), 10)
    made.partitions_done(1, 40, 10)
    assert made.may_shut_down(1, 10)

    made.follow(2, broker(2, epoch=2), 10)

    assert not made.may_shut_down(1, 10)


def test_broker_may_shut_down_once_all_active_brokers_have_its_records() -> None:
    made = sessions(broker(1, shutting_down=True), broker(2), broker(3), broker(4, fenced=True))
    assert not made.may_shut_down(1, 0), "nothing was handed over yet"

    made.partitions_done(1, 40, 0)
    assert not made.may_shut_down(1, 0)
    made.touch(2, 1, 40, 0)
    made.touch(3, 1, 39, 0)
    assert not made.may_shut_down(1, 0)
    made.touch(3, 1, 41, 0)
    assert made.may_shut_down(1, 0)


def test_lagging_broker_delays_a_shutdown_by_one_session_at_most() -> None:
    made = sessions(broker(1, shutting_down=True), broker(2))
    made.partitions_done(1, 40, 500)

    assert not made.may_shut_down(1, 599)
    assert made.may_shut_down(1, 600)


def test_partitions_done_before_a_shutdown_do_not_permit_it() -> None:
    made = sessions(broker(1), broker(2))
    made.touch(2, 1, 10, 0)
    made.partitions_done(1, 5, 0)

    made.follow(1, broker(1, shutting_down=True), 1)

    assert not made.may_shut_down(1, 1)
    made.partitions_done(1, 10, 1)
    assert made.may_shut_down(1, 1)


def test_partitions_are_pending_until_marked_done() -> None:
    made = sessions(broker(1))
    assert made.are_partitions_done(1)
    made.partitions_pending(1)
    made.partitions_pending(9)
    assert not made.are_partitions_done(1)
    made.partitions_done(1, 5, 0)
    made.partitions_done(9, 5, 0)
    assert made.are_partitions_done(1)
    assert made.are_partitions_done(9)


def test_metadata_offset_of_a_session_never_decreases() -> None:
    made = sessions(broker(1, shutting_down=True), broker(2))
    made.partitions_done(1, 40, 0)
    made.touch(2, 1, 40, 0)
    made.touch(2, 1, 10, 0)

    assert made.may_shut_down(1, 0)


def test_shutdown_waits_for_the_offset_of_the_first_handover_only() -> None:
    made = sessions(broker(1, shutting_down=True), broker(2))
    made.partitions_done(1, 40, 0)
    made.partitions_done(1, 90, 50)
    made.touch(2, 1, 40, 0)

    assert made.may_shut_down(1, 0)


def test_pause_of_the_controller_extends_sessions() -> None:
    made = sessions(broker(1), broker(2))
    made.touch(2, 1, 0, 10)

    made.extend(1_000)

    assert made.next_expiry_ms() == 1_100
    assert [*made.expired(1_105)] == [1]


def test_repeated_pauses_extend_a_session_by_one_timeout_until_the_next_heartbeat() -> None:
    made = sessions(broker(1), broker(2))
    made.extend(60)
    made.touch(2, 1, 0, 70)
    made.extend(60)

    assert [*made.expired(199)] == []
    assert [*made.expired(200)] == [1]
    assert [*made.expired(230)] == [1, 2]


def test_fenced_broker_with_heartbeats_is_alive() -> None:
    """It may be busy with a long recovery of its logs."""
    made = sessions(broker(1, fenced=True))
    made.touch(1, 1, 0, 50)

    assert made.is_alive(1, 1, 149)
    assert not made.is_alive(1, 1, 150)


def test_closed_connection_marks_a_broker_as_disconnected() -> None:
    made = sessions(broker(1))
    assert not made.is_disconnected(1, same_address=True), "this controller has not heard of it"

    made.touch(1, 1, 0, 0)
    assert not made.is_disconnected(1, same_address=True)
    made.touch(1, 1, 0, 0, connected=lambda: False)
    assert made.is_disconnected(1, same_address=True)
    assert made.is_disconnected(1, same_address=False)


@pytest.mark.parametrize("same_address", [True, False])
def test_live_duplicate_of_a_broker_is_recognized_by_its_address(same_address: bool) -> None:
    """A duplicate at the same address cannot be distinguished from a restart."""
    made = sessions(broker(1))
    for beats, proven in [(0, False), (1, False), (2, True), (3, True)]:
        if beats:
            made.touch(1, 1, 0, 0, connected=lambda: False)
        made.note_duplicate(1, same_address=same_address)
        assert made.has_duplicate(1, same_address=same_address) == proven
        assert not made.has_duplicate(1, same_address=not same_address)
        assert made.is_disconnected(1, same_address=False) == (beats > 0 and not proven)
        assert made.is_disconnected(1, same_address=True) == (beats > 0 and not (proven and same_address))

    made.follow(1, broker(1, epoch=2), 0)
    assert not made.has_duplicate(1, same_address=same_address), "another registration"


class SessionsAgainstAModel(RuleBasedStateMachine):
    """Against plain dicts, whatever the order of events."""

    def __init__(self) -> None:
        super().__init__()
        self.sessions = BrokerSessions(TIMEOUT_MS)
        self.now_ms = 0
        self.registered: dict[int, tuple[int, bool]] = {}
        self.heard_ms: dict[int, int] = {}
        self.extended_ms: dict[int, int] = {}
        self.known_alive: set[tuple[int, int]] = set()
        """(id, epoch) of which a heartbeat came."""

    def heard(self, broker_id: int) -> None:
        self.heard_ms[broker_id] = self.now_ms
        self.extended_ms[broker_id] = 0

    @rule(broker_id=st.integers(1, 4), fenced=st.booleans(), renew=st.booleans())
    def register(self, broker_id: int, fenced: bool, renew: bool) -> None:
        epoch, was_fenced = self.registered.get(broker_id, (0, True))
        if renew or epoch == 0:
            epoch += 1
            was_fenced = True
            self.heard(broker_id)
        if was_fenced and not fenced:
            self.heard(broker_id)
        self.registered[broker_id] = (epoch, fenced)
        self.sessions.follow(broker_id, broker(broker_id, epoch, fenced=fenced), self.now_ms)

    @rule(broker_id=st.integers(1, 4))
    def unregister(self, broker_id: int) -> None:
        self.registered.pop(broker_id, None)
        self.known_alive = {one for one in self.known_alive if one[0] != broker_id}
        self.extended_ms.pop(broker_id, None)
        self.sessions.follow(broker_id, None, self.now_ms)

    @rule(broker_id=st.integers(1, 4), old=st.booleans())
    def heartbeat(self, broker_id: int, old: bool) -> None:
        epoch = self.registered.get(broker_id, (0, True))[0] - old
        known = broker_id in self.registered and not old
        assert self.sessions.touch(broker_id, epoch, 0, self.now_ms) == known
        if known:
            self.heard(broker_id)
            self.known_alive.add((broker_id, epoch))

    @rule(passed_ms=st.integers(1, 60))
    def wait(self, passed_ms: int) -> None:
        self.now_ms += passed_ms

    @rule(pause_ms=st.integers(1, 200))
    def stall(self, pause_ms: int) -> None:
        self.now_ms += pause_ms
        self.sessions.extend(pause_ms)
        for broker_id, extended_ms in self.extended_ms.items():
            left_ms = max(0, TIMEOUT_MS - extended_ms)
            granted_ms = min(pause_ms, left_ms) if extended_ms else pause_ms
            self.heard_ms[broker_id] += granted_ms
            self.extended_ms[broker_id] += granted_ms

    @invariant()
    def agrees(self) -> None:
        live = {b: self.heard_ms[b] for b, (_, fenced) in self.registered.items() if not fenced}
        ends = {b: ms + TIMEOUT_MS for b, ms in live.items()}
        assert self.sessions.next_expiry_ms() == min(ends.values(), default=None)
        expired = [*self.sessions.expired(self.now_ms)]
        assert set(expired) == {b for b, end in ends.items() if end <= self.now_ms}
        assert [ends[b] for b in expired] == sorted(ends[b] for b in expired)
        for broker_id, (epoch, fenced) in self.registered.items():
            heard = not fenced or (broker_id, epoch) in self.known_alive
            alive = heard and self.now_ms < self.heard_ms[broker_id] + TIMEOUT_MS
            assert self.sessions.is_alive(broker_id, epoch, self.now_ms) == alive


TestSessionsAgainstAModel = SessionsAgainstAModel.TestCase
TestSessionsAgainstAModel.settings = settings(max_examples=40, stateful_step_count=30)
