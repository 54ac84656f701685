"""Waits for a condition that no event announces, such as one in another process.

Both functions return the first true result of the condition. After `within_s` they fail with the text `otherwise`,
which may be a function if the text describes the state at that moment.
"""

import inspect
import time
from collections.abc import Callable
from typing import Any, Final

import trio

_NEVER_HELD: Final = "the condition never held"

Complaint = str | Callable[[], str]


def wait_until(
    condition: Callable[[], Any],
    otherwise: Complaint = _NEVER_HELD,
    *,
    within_s: float = 120.0,
    every_s: float = 0.05,
) -> Any:
    """Blocks the thread until the condition holds."""
    deadline = time.monotonic() + within_s
    while True:
        outcome = condition()
        if outcome:
            return outcome
        if time.monotonic() >= deadline:
            raise _failure(otherwise, within_s)
        time.sleep(every_s)


async def until(
    condition: Callable[[], Any],
    otherwise: Complaint = _NEVER_HELD,
    *,
    within_s: float = 60.0,
    every_s: float = 0.002,
) -> Any:
    """Lets the other tasks run until the condition holds. The condition may be async.

    The times are those of trio's clock, so under a `MockClock` each pause moves virtual time by `every_s`.
    """
    with trio.move_on_after(within_s):
        while True:
            outcome = condition()
            if inspect.isawaitable(outcome):
                outcome = await outcome
            if outcome:
                return outcome
            await trio.sleep(every_s)
    raise _failure(otherwise, within_s)


def _failure(otherwise: Complaint, within_s: float) -> AssertionError:
    text = otherwise() if callable(otherwise) else otherwise
    return AssertionError(f"after {within_s:g} s: {text}")
