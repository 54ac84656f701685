"""A bounded cache for pure functions that run once for each partition."""

from collections.abc import Callable
from typing import Final, TypeVar

K = TypeVar("K")
V = TypeVar("V")

_KEPT: Final = 16_384


class Memo(dict[K, V]):
    """`memo[key]` is `function(key)`. A hit costs one lookup, which is less than in `functools.lru_cache`."""

    __slots__ = ("_function",)

    def __init__(self, function: Callable[[K], V]) -> None:
        self._function = function

    def __missing__(self, key: K) -> V:
        if len(self) >= _KEPT:
            self.clear()
        value = self[key] = self._function(key)
        return value
