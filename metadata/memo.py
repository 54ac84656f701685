"""A cache for pure functions on hot paths, bounded by the bytes that it keeps alive (pure).

Without these caches, creating topics takes about 1.8 times as long.
"""

from collections.abc import Callable, Sized
from typing import Final

MAX_BYTES: Final = 16 * 1024 * 1024
ENTRY_BYTES: Final = 256
"""The size of an entry with a small key and a small value."""
_DECODED_GROWTH: Final = 8


def small_entry(_key: object, _value: object) -> int:
    """The size of an entry whose key and value cannot grow."""
    return ENTRY_BYTES


def by_key_length(key: Sized, _value: object) -> int:
    """The size of an entry whose key is bytes, and whose value is decoded from them."""
    return ENTRY_BYTES + _DECODED_GROWTH * len(key)


class Memo[K, V](dict[K, V]):
    """A cache in which `memo[key]` is `function(key)`. A hit costs one lookup, less than in `functools.lru_cache`.

    `size_of` estimates the bytes of an entry. The cache is emptied when it would exceed `MAX_BYTES`.
    """

    __slots__ = ("_bytes", "_function", "_size_of")

    def __init__(self, function: Callable[[K], V], size_of: Callable[[K, V], int]) -> None:
        self._function = function
        self._size_of = size_of
        self._bytes = 0

    def __missing__(self, key: K) -> V:
        value = self._function(key)
        size = self._size_of(key, value)
        if self._bytes + size > MAX_BYTES:
            self.clear()
            self._bytes = 0
        self._bytes += size
        self[key] = value
        return value
