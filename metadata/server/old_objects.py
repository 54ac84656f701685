"""Keeps a large image out of garbage collections (shell).

A collection visits every object that is not frozen: with 100,000 new or changed topics it stops the event loop for
hundreds of milliseconds. So objects are frozen while topics change. An image has no cycles, and its frozen objects are
still freed. Other frozen objects leak if they later become cyclic garbage; a rare collection of everything frees them.
"""

import gc
from collections.abc import Callable
from typing import Final

import trio

from quorate.metadata.image.image import MetadataImage

_LARGE_TOPICS: Final = 2_000
_RECORDS: Final = 5_000
"""Between two freezes."""
_FREEZES: Final = 1_000
"""Between two collections of everything."""
_CHECK_S: Final = 1.0


async def freeze_as_topics_change(current: Callable[[], MetadataImage | None]) -> None:
    """Runs until cancelled."""
    seen, due_offset, freezes = MetadataImage.EMPTY, 0, 0
    while True:
        await trio.sleep(_CHECK_S)
        before, seen = seen.topics, current() or MetadataImage.EMPTY
        has_changed = seen.topics is not before
        del before  # an old image must not stay in memory
        if has_changed and _is_large(seen) and seen.offset >= due_offset:
            due_offset, freezes = seen.offset + _RECORDS, freezes + 1
            if freezes % _FREEZES == 0:
                gc.unfreeze()
            gc.collect()
            gc.freeze()


def _is_large(image: MetadataImage) -> bool:
    return image.topics.topic_count >= _LARGE_TOPICS
