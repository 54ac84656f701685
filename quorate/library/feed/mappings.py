"""Provides the read-only mappings of the metadata feed's views and updates, which create their values on access
(pure). One object per partition could take a gigabyte.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sized
from itertools import islice
from typing import Final

_SHOWN: Final = 5


class LazyMapping[K, V](Mapping[K, V]):
    """A read-only mapping whose values are computed on access.

    `find` receives only keys of type `kind`, and returns None for a missing key.
    """

    __slots__ = ("_find", "_keys", "_kind", "_size")

    def __init__(
        self, kind: type, size: int, keys: Callable[[], Iterable[K]], find: Callable[[K], V | None]
    ) -> None:
        self._kind = kind
        self._size = size
        self._keys = keys
        self._find = find

    def __getitem__(self, key: K) -> V:
        value = self._find(key) if isinstance(key, self._kind) else None
        if value is None:
            raise KeyError(key)
        return value

    def __iter__(self) -> Iterator[K]:
        return iter(self._keys())

    def __len__(self) -> int:
        return self._size

    def __repr__(self) -> str:
        entries = [f"{key!r}: {self[key]!r}" for key in islice(self, _SHOWN)]
        if self._size > _SHOWN:
            entries.append(f"... and {self._size - _SHOWN} more")
        return "{" + ", ".join(entries) + "}"


def is_pair(key: Sized) -> bool:
    """Tells whether a tuple can be a key of two parts. A lookup of any other one finds nothing, as in a dict."""
    return len(key) == 2


def by_partition[V](
    indexes: Mapping[str, Collection[int]], size: int, make: Callable[[str, int], V]
) -> Mapping[tuple[str, int], V]:
    """Returns a mapping by topic and partition number. `indexes` has the numbers of each topic, `size` in all."""

    def keys() -> Iterator[tuple[str, int]]:
        return ((name, index) for name, numbers in indexes.items() for index in numbers)

    def find(key: tuple[str, int]) -> V | None:
        if not is_pair(key):
            return None
        name, index = key
        return make(name, index) if index in indexes.get(name, ()) else None

    return LazyMapping(tuple, size, keys, find)


def selection[K, V](keys: Iterable[K], make: Callable[[K], V]) -> Mapping[K, V]:
    """Returns a mapping with these keys, in their order."""
    chosen = dict.fromkeys(keys)
    return LazyMapping(object, len(chosen), chosen.keys, lambda key: make(key) if key in chosen else None)
