"""Keeps a growing image out of full garbage collections (shell).

A full collection visits every object: with 100,000 topics it stops the event loop for hundreds of milliseconds. Frozen
objects are not visited. An image has no cycles, so its objects are still freed. Other frozen objects leak if they later
become cyclic garbage, so objects are frozen only when the number of topics reaches a new maximum.
"""

import gc
from collections.abc import Callable
from typing import Final

import trio

_TOPICS: Final = 2_000
_CHECK_S: Final = 1.0


async def freeze_as_topics_grow(topic_count: Callable[[], int]) -> None:
    """Runs until cancelled."""
    frozen_at = 0
    while True:
        await trio.sleep(_CHECK_S)
        if (count := topic_count()) >= frozen_at + _TOPICS:
            frozen_at = count
            gc.collect()
            gc.freeze()
