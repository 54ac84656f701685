"""Splits any sequence, such as topic names or broker ids, into slices of bounded size, so that the admin client can
request them in batches (pure).
"""

from collections.abc import Iterator, Sequence
from typing import Final

ITEMS_PER_READ: Final = 500


def in_parts[Item](items: Sequence[Item], size: int = ITEMS_PER_READ) -> Iterator[Sequence[Item]]:
    """Yields consecutive slices of at most `size` items."""
    for first in range(0, len(items), size):
        yield items[first : first + size]
