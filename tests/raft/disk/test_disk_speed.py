"""When a disk is called slow, and how often."""

import pytest

from quorate.raft.disk.disk_speed import LATENCY_WINDOW, DiskSpeed


def after(*spent_ms: float, slow_ms: int = 100) -> DiskSpeed:
    speed = DiskSpeed(slow_ms)
    for one in spent_ms:
        speed.add(one / 1000)
    return speed


@pytest.mark.parametrize(
    ("spent_ms", "slow"),
    [
        ([340] * 4, False),  # too few to say
        ([340] * 5, True),
        ([2] * 15 + [900] * 5, False),  # one that stalls now and then
        ([2] * 9 + [101] * 11, True),
        ([100] * 20, False),
        ([340] * 100 + [2] * 11, False),  # it has recovered
    ],
)
def test_a_disk_is_slow_if_the_median_of_recent_flushes_is_high(spent_ms: list[float], slow: bool) -> None:
    assert after(*spent_ms).slow is slow


def test_the_median_ignores_older_flushes() -> None:
    assert after(*[900] * 1000, *[3] * LATENCY_WINDOW).median_ms == 3


def test_a_slow_disk_is_reported_at_once_then_every_minute_and_on_recovery() -> None:
    speed = after(*[340] * 5)
    text = "the disk is slow: it takes 340 ms for a flush (median of the last 20; more than 100)"
    assert speed.status_change(1_000) == text
    assert [speed.status_change(now) for now in (1_001, 60_999)] == [None, None]
    assert speed.status_change(61_000) == text
    for _ in range(LATENCY_WINDOW):
        speed.add(0.002)
    assert speed.status_change(61_001) == "the disk is fast again: a flush takes 2 ms"
    assert speed.status_change(200_000) is None


def test_a_fast_disk_is_not_reported() -> None:
    assert after(*[1] * 50).status_change(1_000_000) is None


def test_the_median_flush_time_needs_enough_samples() -> None:
    assert after(5).median_ms is None
    assert after(*[340] * 5).median_ms == 340
