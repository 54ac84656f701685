"""A leader suspects itself before it would fence a broker that has not reached it. The next leader shows the truth."""

import uuid

import attrs
import pytest

from quorate.controller.engine.sessions import BrokerSessions
from quorate.controller.fitness.lockouts import SILENCE_COUNTS_MS, Denial, Lockouts
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest, BrokerRegistrationRequest

SESSION_MS = 9_000
DISK = uuid.UUID(int=1_000)
DENIAL = Denial("User:broker", "10.0.0.7")


def cluster(*, fenced):
    broker = BrokerRegistration(
        id=7, epoch=5, incarnation_id=ZERO_UUID, listeners=(), fenced=fenced, log_dirs=(DISK,)
    )
    return attrs.evolve(ClusterImage.EMPTY, brokers=ClusterImage.EMPTY.brokers.set(7, broker))


SERVED, FENCED = cluster(fenced=False), cluster(fenced=True)


def active(image):
    lockouts = Lockouts(SESSION_MS)
    lockouts.on_active(image)
    sessions = BrokerSessions(SESSION_MS)
    sessions.restart(image.brokers.values(), 0)
    return lockouts, lambda now_ms: lockouts.endangered(image, sessions, now_ms)


def follow(lockouts, image, epoch, for_ms, *, admits=False):
    for now_ms in (100_000, 100_000 + for_ms):
        lockouts.review(image, epoch, lambda denial: admits, now_ms)
    return {id: lockout.is_confirmed for id, lockout in lockouts.brokers.items()}


def registration(disk):
    return BrokerRegistrationRequest(broker_id=7, cluster_id="c", incarnation_id=ZERO_UUID, log_dirs=(disk,))


def test_only_an_unheard_broker_near_the_end_of_its_session_is_endangered():
    lockouts, endangered = active(SERVED)
    assert (endangered(5_999), endangered(6_000)) == ([], [7])

    lockouts.clear(7)
    assert endangered(6_000) == []


@pytest.mark.parametrize(
    ("image", "epoch", "for_ms", "expected"),
    [
        (SERVED, 4, 2 * SESSION_MS, {7: True}),
        (SERVED, 4, SESSION_MS, {7: False}),
        (SERVED, None, 100 * SESSION_MS, {7: False}),
        (FENCED, 4, 2 * SESSION_MS, {}),
        (ClusterImage.EMPTY, 4, 0, {}),
    ],
    ids=[
        "served by the next",
        "too early to tell",
        "the others are silent",
        "fenced there too",
        "unregistered",
    ],
)
def test_the_next_leader_confirms_or_clears_a_suspicion(image, epoch, for_ms, expected):
    lockouts, _ = active(SERVED)
    lockouts.suspect([7], 0)

    assert follow(lockouts, image, epoch, for_ms) == expected


def test_an_acl_clears_a_denial():
    lockouts, _ = active(SERVED)
    heartbeat = BrokerHeartbeatRequest(
        broker_id=7, broker_epoch=5, current_metadata_offset=0, want_fence=False, want_shut_down=False
    )
    lockouts.on_denied(attrs.evolve(heartbeat, broker_epoch=4), DENIAL, SERVED)
    assert not lockouts.is_known_to_run(7, 0)
    lockouts.on_denied(heartbeat, DENIAL, SERVED)
    assert lockouts.is_known_to_run(7, 0)
    lockouts.suspect([7], 0)

    assert follow(lockouts, SERVED, 4, 0) == {7: False}
    assert follow(lockouts, SERVED, 4, 0, admits=True) == {}


def test_a_denied_registration_causes_one_hand_over_and_only_with_the_brokers_directory():
    lockouts, endangered = active(FENCED)
    lockouts.on_denied(registration(uuid.UUID(int=2_000)), DENIAL, FENCED)
    assert endangered(0) == []
    lockouts.on_denied(registration(DISK), DENIAL, FENCED)
    assert endangered(0) == [7]

    lockouts.suspect([7], 0)
    follow(lockouts, FENCED, 4, 2 * SESSION_MS)
    lockouts.on_denied(registration(DISK), DENIAL, FENCED)
    assert endangered(0) == []


def test_a_late_request_ends_a_lockout_without_a_denial_and_so_does_time():
    lockouts, _ = active(SERVED)
    lockouts.suspect([7], 0)
    lockouts.on_sent_away(registration(DISK), SERVED, 1, is_admitted=False)
    assert lockouts.is_known_to_run(7, 2)
    lockouts.on_sent_away(registration(DISK), SERVED, 1, is_admitted=True)
    assert lockouts.brokers == {}

    lockouts, _ = active(SERVED)
    lockouts.suspect([7], 0)
    assert follow(lockouts, SERVED, 4, SILENCE_COUNTS_MS) == {}
