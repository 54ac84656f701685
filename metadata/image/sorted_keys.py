"""The keys of a large map in their order, immutable (pure).

Snapshots and paged responses list topics by name. Sorting 100,000 names for each would stop the event loop.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from operator import itemgetter
from typing import Final, Generic, TypeVar

import attrs

K = TypeVar("K", bound=tuple[str, bytes] | tuple[int, str])

_PAGE_KEYS: Final = 128
"""A page is split when it has twice as many."""


@attrs.frozen(eq=False)
class SortedKeys(Generic[K]):
    """Pages of keys, none of them empty. A change copies one page and shares the others."""

    _pages: tuple[tuple[K, ...], ...] = ()

    def __iter__(self) -> Iterator[K]:
        return chain.from_iterable(self._pages)

    def starting_at(self, key: K) -> Iterator[K]:
        """The keys that are not below this one."""
        for page in map(self._pages.__getitem__, range(_page_of(self._pages, key), len(self._pages))):
            yield from page[bisect_left(page, key) :]

    def floor(self, key: K) -> K | None:
        """The highest key that is not above this one."""
        page = self._pages[_page_of(self._pages, key)] if self._pages else ()
        return page[at - 1] if (at := bisect_right(page, key)) else None

    def changed(self, removed: Iterable[K], added: Iterable[K]) -> "SortedKeys[K]":
        """Removes keys that are present, then adds keys that are absent."""
        pages = list(self._pages)
        gone, at = sorted(removed), 0
        while at < len(gone):
            place = _page_of(pages, gone[at])
            end = bisect_right(gone, pages[place][-1], at + 1)
            kept = [*pages[place]]
            for key in gone[at:end]:
                del kept[bisect_left(kept, key)]
            pages[place : place + 1], at = [tuple(kept)] if kept else [], end
        new, at = sorted(added), 0
        while at < len(new):
            place = _page_of(pages, new[at])
            end = bisect_left(new, pages[place + 1][0], at + 1) if place + 1 < len(pages) else len(new)
            page = tuple(sorted(chain(*pages[place : place + 1], new[at:end])))
            pages[place : place + 1], at = [page] if len(page) < 2 * _PAGE_KEYS else _in_pages(page), end
        return SortedKeys(tuple(pages))

    def extended(self, keys: Iterable[K]) -> "SortedKeys[K]":
        """Adds sorted keys that are above all present ones."""
        return SortedKeys((*self._pages, *_in_pages(tuple(keys))))


def _page_of(pages: Sequence[tuple[K, ...]], key: K) -> int:
    return max(bisect_right(pages, key, key=itemgetter(0)) - 1, 0)


def _in_pages(keys: tuple[K, ...]) -> list[tuple[K, ...]]:
    return [keys[at : at + _PAGE_KEYS] for at in range(0, len(keys), _PAGE_KEYS)]
