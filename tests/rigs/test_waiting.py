"""The two functions with which tests wait: what they return, when they look again, and how they fail."""

import pytest
import trio

from tests.rigs.waiting import until, wait_until


def test_wait_until_returns_the_first_true_result() -> None:
    results = iter([None, 0, "found", "too late"])

    assert wait_until(lambda: next(results), every_s=0) == "found"


def test_wait_until_fails_with_the_complaint() -> None:
    with pytest.raises(AssertionError, match=r"^after 0 s: no leader$"):
        wait_until(lambda: False, "no leader", within_s=0)


async def test_until_looks_again_after_each_pause(autojump_clock: object) -> None:
    async def time_if_late() -> float | None:
        now = trio.current_time()
        return now if now > 5 else None

    assert await until(time_if_late, every_s=2) == 6


async def test_until_describes_the_state_at_its_deadline(autojump_clock: object) -> None:
    with pytest.raises(AssertionError, match=r"^after 7 s: it is 7.0$"):
        await until(lambda: False, lambda: f"it is {trio.current_time()}", within_s=7, every_s=2)
