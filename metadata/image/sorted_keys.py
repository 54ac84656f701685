"""An immutable sorted set, which keeps the keys of a large map in order (pure).

Snapshots and paged responses list topics by name. Sorting 100,000 names for each would stop the event loop.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from operator import itemgetter
from typing import Final

import attrs

_FIRST_KEY: Final = itemgetter(0)
_PAGE_KEYS: Final = 128
"""The target number of keys in a page. A page is split when it has twice as many."""
_FEW_KEYS: Final = 16


@attrs.frozen(eq=False)
class SortedKeys[K: tuple[str, bytes] | tuple[int, str]]:
    """An immutable sorted set, stored in non-empty pages. A change copies one page and shares the others."""

    _pages: tuple[tuple[K, ...], ...] = ()

    def __iter__(self) -> Iterator[K]:
        return chain.from_iterable(self._pages)

    def starting_at(self, key: K) -> Iterator[K]:
        """Yields the keys that are not below this one."""
        for page_number in range(_page_of(self._pages, key), len(self._pages)):
            page = self._pages[page_number]
            yield from page[bisect_left(page, key) :]

    def floor(self, key: K) -> K | None:
        """Returns the highest key that is not above this one, or None if all are."""
        if not self._pages:
            return None
        page = self._pages[_page_of(self._pages, key)]
        count_not_above = bisect_right(page, key)
        return page[count_not_above - 1] if count_not_above else None

    def changed(self, removed: Iterable[K], added: Iterable[K]) -> SortedKeys[K]:
        """Removes keys that are present, then adds keys that are absent."""
        pages = list(self._pages)
        _remove(pages, sorted(removed))
        _insert(pages, sorted(added))
        return SortedKeys(tuple(pages))

    def extended(self, keys: Iterable[K]) -> SortedKeys[K]:
        """Adds sorted keys that are above all present ones."""
        return SortedKeys((*self._pages, *_in_pages(tuple(keys))))


def _remove[K: tuple[str, bytes] | tuple[int, str]](pages: list[tuple[K, ...]], keys: list[K]) -> None:
    """Removes sorted keys, with one copy of each page that has some."""
    begin = 0
    while begin < len(keys):
        page_number = _page_of(pages, keys[begin])
        remaining = [*pages[page_number]]
        end = bisect_right(keys, remaining[-1], begin + 1)
        for key in keys[begin:end]:
            del remaining[bisect_left(remaining, key)]
        if remaining:
            pages[page_number] = tuple(remaining)
        else:
            del pages[page_number]
        begin = end


def _insert[K: tuple[str, bytes] | tuple[int, str]](pages: list[tuple[K, ...]], keys: list[K]) -> None:
    """Inserts sorted keys, with one copy of each page that gets some."""
    begin = 0
    while begin < len(keys):
        page_number = _page_of(pages, keys[begin])
        end = len(keys)
        if page_number + 1 < len(pages):
            first_of_next_page = pages[page_number + 1][0]
            end = bisect_left(keys, first_of_next_page, begin + 1)
        present = pages[page_number] if pages else ()
        merged = _merged(present, keys[begin:end])
        replacements = [merged] if len(merged) < 2 * _PAGE_KEYS else _in_pages(merged)
        pages[page_number : page_number + 1] = replacements
        begin = end


def _merged[K: tuple[str, bytes] | tuple[int, str]](page: tuple[K, ...], keys: list[K]) -> tuple[K, ...]:
    """Merges sorted keys into a page.

    A few keys are inserted one by one, since sorting would compare every key. That case is common, because Kafka
    lists topics in no order.
    """
    if len(keys) > _FEW_KEYS:
        return tuple(sorted(chain(page, keys)))
    merged = [*page]
    for key in keys:
        insort(merged, key)
    return tuple(merged)


def _page_of[K: tuple[str, bytes] | tuple[int, str]](pages: Sequence[tuple[K, ...]], key: K) -> int:
    """Returns the number of the last page whose first key is not above this one, or 0 if there is none."""
    return bisect_right(pages, key, 1, key=_FIRST_KEY) - 1


def _in_pages[K: tuple[str, bytes] | tuple[int, str]](keys: tuple[K, ...]) -> list[tuple[K, ...]]:
    return [keys[begin : begin + _PAGE_KEYS] for begin in range(0, len(keys), _PAGE_KEYS)]
