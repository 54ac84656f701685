"""When a leader expires a session, to the millisecond."""

import pytest

from quorate.ensemble.expiry import SessionExpiry

TIMEOUT_MS = 12_000
LIFE_MS = 13_500


def with_session(timeout_ms: int = TIMEOUT_MS) -> SessionExpiry:
    expiry = SessionExpiry()
    expiry.touch(7, timeout_ms, 0)
    return expiry


def expires_at(expiry: SessionExpiry, at_ms: int) -> bool:
    return [expiry.pop_expired(at_ms - 1), expiry.pop_expired(at_ms), expiry.pop_expired(10**9)] == [
        None,
        7,
        None,
    ]


@pytest.mark.parametrize(("timeout_ms", "life_ms"), [(4000, 4500), (16_000, 18_000), (40_000, 42_000)])
def test_session_expires_an_eighth_after_its_timeout_and_2_s_at_most(timeout_ms: int, life_ms: int) -> None:
    expiry = with_session(timeout_ms)

    assert expiry.due_ms == life_ms
    assert expires_at(expiry, life_ms)


def test_touch_counts_from_when_the_client_was_heard() -> None:
    expiry = with_session()
    expiry.touch(7, TIMEOUT_MS, 1)

    assert expires_at(expiry, 1 + LIFE_MS)


@pytest.mark.parametrize(("timeout_ms", "heard_ms"), [(4000, 1000), (TIMEOUT_MS, -1)])
def test_touch_never_shortens_a_session(timeout_ms: int, heard_ms: int) -> None:
    expiry = with_session()
    expiry.touch(7, timeout_ms, heard_ms)

    assert expires_at(expiry, LIFE_MS)


def test_removed_session_does_not_expire_and_its_id_may_return() -> None:
    expiry = with_session()
    expiry.remove(7)
    expiry.remove(8)
    assert expiry.pop_expired(LIFE_MS) is None

    expiry.touch(7, TIMEOUT_MS, 5)
    assert expires_at(expiry, 5 + LIFE_MS)


def test_all_sessions_that_are_due_expire_the_oldest_first() -> None:
    expiry = with_session()
    expiry.touch(8, 4000, 0)

    assert [expiry.pop_expired(LIFE_MS) for _ in range(3)] == [8, 7, None]


@pytest.mark.parametrize(
    ("timeout_ms", "duration_ms", "is_postponed"),
    [
        (12_000, 3999, False),
        (12_000, 4000, True),
        (12_003, 4049, False),
        (12_003, 4050, True),
        (100, 49, False),
        (100, 50, True),
    ],
)
def test_stall_of_a_third_of_the_timeout_gives_a_whole_timeout_again(
    timeout_ms, duration_ms, is_postponed
) -> None:
    """Stalls are measured in steps of 50 ms."""
    expiry, life_ms = with_session(timeout_ms), timeout_ms + timeout_ms // 8
    expiry.on_stall(duration_ms, 60)

    assert expires_at(expiry, life_ms + 60 * is_postponed)


def test_stall_before_the_last_touch_postpones_nothing() -> None:
    expiry = SessionExpiry()
    expiry.on_stall(5000, 100)
    expiry.touch(7, TIMEOUT_MS, 100)

    assert expires_at(expiry, 100 + LIFE_MS)


@pytest.mark.parametrize(
    ("stalls", "counted_ms"),
    [
        ([(9000, 100), (4000, 200)], 200),
        ([(4000, 100), (9000, 200)], 200),
        ([(4000, 100), (1000, 200)], 100),
        ([(9000, 100), (1000, 200), (2000, 300)], 100),
    ],
)
def test_latest_stall_that_is_long_enough_counts(stalls, counted_ms: int) -> None:
    expiry = with_session()
    for duration_ms, end_ms in stalls:
        expiry.on_stall(duration_ms, end_ms)

    assert expires_at(expiry, counted_ms + LIFE_MS)


def test_postponed_session_hides_no_other_that_is_due() -> None:
    expiry = with_session(4000)
    expiry.touch(8, TIMEOUT_MS, 0)
    expiry.on_stall(2000, LIFE_MS)

    assert [expiry.pop_expired(LIFE_MS), expiry.pop_expired(LIFE_MS)] == [8, None]
    assert expires_at(expiry, LIFE_MS + 4500)


def test_stall_counts_with_the_latest_timeout_of_the_session() -> None:
    expiry = with_session()
    expiry.touch(7, 4000, 0)
    expiry.on_stall(2000, 13_000)

    assert expires_at(expiry, 13_000 + 4500)


def test_only_stalls_that_no_later_one_matches_are_kept() -> None:
    expiry = SessionExpiry()
    for end_ms, duration_ms in enumerate([0, 49, 500, 100, 149, 50, 60, 100, 10]):
        expiry.on_stall(duration_ms, end_ms)

    assert expiry._stalls == [(500, 2), (100, 7)]
