"""Excludes a large metadata image or znode tree from garbage collections, with `gc.freeze` (shell).

A collection visits every object that is not frozen: with 100,000 new or changed topics it stops the event loop for
hundreds of milliseconds. So objects are frozen while the image changes. It has no cycles, and its frozen objects are
still freed. Other frozen objects leak if they later become cyclic garbage; a rare collection of everything frees them.

Without freezing, the longest collection beside a million partitions takes about twice as long, and the longest write
about 1.5 times as long.
"""

import gc
from collections.abc import Callable
from typing import Final, NamedTuple

import trio

from quorate.metadata.image.image import MetadataImage

_LARGE_TOPICS: Final = 2_000
_LARGE_PARTITIONS: Final = 100_000
_LARGE_SETTINGS: Final = 5_000
_MIN_RECORDS_BETWEEN_FREEZES: Final = 5_000
"""The minimum number of records between two freezes."""
_RECORDS_WITHOUT_GROWTH: Final = 200_000
"""The minimum number of records between two freezes if no partitions or settings were added.

Elections and deletions add few objects, but copy many pages of the image, which a freeze visits.
"""
_FREEZES_PER_FULL_COLLECTION: Final = 1_000
"""The number of freezes between two collections that include frozen objects."""
_CHECK_S: Final = 1.0
_STATE_CHECK_S: Final = 0.25
_LARGE_STATE: Final = 20_000
_MIDDLE_COLLECTIONS: Final = 4
"""The generation-1 collections that trigger a freeze. Each means some thousand more live objects."""
_ITEMS_PER_FREEZE: Final = 1_000
"""A larger state waits for more freezes before everything is collected."""
_YOUNG: Final = 0
_MIDDLE: Final = 1
_ALL: Final = 2
"""Generations of the collector."""


async def freeze_as_image_changes(current: Callable[[], MetadataImage | None]) -> None:
    """Freezes live objects periodically while a large image grows or its topics change. Runs until cancelled."""
    last_topics_id, partitions, settings = id(MetadataImage.EMPTY.topics), 0, 0
    frozen_offset, freezes, has_just_frozen = 0, 0, False
    while True:
        await trio.sleep(_CHECK_S)
        image = current() or MetadataImage.EMPTY
        has_grown = image.topics.partition_count > partitions or _settings(image) > settings
        records = _MIN_RECORDS_BETWEEN_FREEZES if has_grown else _RECORDS_WITHOUT_GROWTH
        has_changed = has_grown or id(image.topics) != last_topics_id
        is_due = has_changed and _is_large(image) and image.offset >= frozen_offset + records
        last_topics_id, offset = id(image.topics), image.offset
        partitions, settings = image.topics.partition_count, _settings(image)
        del image  # it would keep every page alive that changes before the next check
        if is_due:
            frozen_offset, freezes = offset, freezes + 1
            if freezes % _FREEZES_PER_FULL_COLLECTION == 0:
                gc.unfreeze()
            # Within a burst the older generations hold little but the new parts of the image.
            gc.collect(_YOUNG if has_just_frozen and freezes % _FREEZES_PER_FULL_COLLECTION else _ALL)
            gc.freeze()
        has_just_frozen = is_due


def _is_large(image: MetadataImage) -> bool:
    return (
        image.topics.topic_count >= _LARGE_TOPICS
        or image.topics.partition_count >= _LARGE_PARTITIONS
        or _settings(image) >= _LARGE_SETTINGS
    )


def _settings(image: MetadataImage) -> int:
    """Counts the entries that can grow without any new partition."""
    security = len(image.acls) + len(image.credentials.by_user) + len(image.tokens.by_id)
    return security + len(image.quotas) + len(image.configs)


class ChangingState(NamedTuple):
    """A summary of a mutable state, such as a znode tree, from which the next freeze is scheduled."""

    identity: int
    """Identifies the state object. It changes when a snapshot replaces the state, which may leave cyclic garbage."""
    items: int
    offset: int
    leads: bool


async def freeze_as_state_changes(current: Callable[[], ChangingState]) -> None:
    """Freezes live objects periodically while a mutable state changes. Runs until cancelled.

    A leader with a large state never collects frozen objects, because the pause could cost it the leadership.
    """
    last, collections, freezes, is_replaced = current(), _middle_collections(), 0, False
    while True:
        await trio.sleep(_STATE_CHECK_S)
        state = current()
        is_large, is_new = state.items >= _LARGE_STATE, state.identity != last.identity
        has_grown = _middle_collections() >= collections + _MIDDLE_COLLECTIONS
        if not (
            is_new or has_grown or (is_large and state.offset >= last.offset + _MIN_RECORDS_BETWEEN_FREEZES)
        ):
            continue
        is_replaced = is_replaced or (is_new and last.items >= _LARGE_STATE)
        if (is_replaced or freezes > max(state.items, _LARGE_STATE) // _ITEMS_PER_FREEZE) and not (
            is_large and state.leads
        ):
            gc.unfreeze()
            freezes, is_replaced = 0, False
        gc.collect(_ALL)
        gc.freeze()
        last, collections, freezes = state, _middle_collections(), freezes + 1


def _middle_collections() -> int:
    return int(gc.get_stats()[_MIDDLE]["collections"])
