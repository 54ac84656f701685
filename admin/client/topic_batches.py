"""Divides a read of many topics into requests whose work does not grow with the cluster (pure)."""

from collections.abc import Iterator, Sequence
from typing import Final, TypeVar

ITEMS_PER_READ: Final = 500

_Item = TypeVar("_Item")


def in_parts(items: Sequence[_Item], size: int = ITEMS_PER_READ) -> Iterator[Sequence[_Item]]:
    """Yields the items of each request."""
    for first in range(0, len(items), size):
        yield items[first : first + size]
