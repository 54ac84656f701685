"""Support for incremental work, written as a generator that yields after each bounded step (pure).

It is for work that grows with a request or with the state.

The server gives the event loop a turn between two steps. Other callers use `finish`.
"""

from collections.abc import Generator
from typing import Final

STEP_ITEMS: Final = 256
"""The number of operations, changes, watches or events in one step, which takes about a millisecond."""
STEP_ZNODES: Final = 32
"""The number of znodes whose ACLs one step checks. The longest ACL takes as long as dozens of other items."""

type Steps[T] = Generator[None, None, T]


def finish[T](steps: Steps[T]) -> T:
    """Takes all steps at once, and returns their result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result


def is_step_end(item_count: int) -> bool:
    """Whether a step ends after `item_count` items."""
    return item_count % STEP_ITEMS == 0
