"""Splits any sequence, such as topic names or broker ids, into slices of bounded size, so that the admin client can
request them in batches (pure).
"""

from collections.abc import Iterator, Sequence
from typing import Final, TypeVar

ITEMS_PER_READ: Final = 500

_Item = TypeVar("_Item")


def in_parts(items: Sequence[_Item], size: int = ITEMS_PER_READ) -> Iterator[Sequence[_Item]]:
    """Yields consecutive slices of at most `size` items."""
    for first in range(0, len(items), size):
        yield items[first : first + size]
