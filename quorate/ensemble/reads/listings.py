"""Caches the encoded child lists of znodes for responses (pure).

Locks, queues and service discovery list all the time, so each name is encoded once. Without that, listing a thousand
children takes fifteen times as long. These bytes are a cache with a bound of its own, and no part of the tree's size.

The cached lists take at most 32 MiB, and are those of parents with up to 32,768 children. Others are encoded again.
"""

from itertools import islice
from typing import Final

from quorate.metadata.memo import ENTRY_BYTES, MAX_BYTES, Memo
from quorate.metadata.steps import STEP_ITEMS, Steps
from quorate.zookeeper.jute import Writer
from quorate.zookeeper.tree import Node

_MAX_NAMES: Final = 32_768
_MAX_CHARACTERS: Final = 512 * 1024
"""A longer list would push all others out of the cache. It is encoded anew each time, in pieces."""


def _encoded(name: str) -> bytes:
    return Writer().text(name).done()


def _name_bytes(_name: str, encoded: bytes) -> int:
    """Estimates the memory of a cached name.

    The cache keeps a deleted znode's name alive, at up to 2 bytes a character.
    """
    return ENTRY_BYTES + 3 * len(encoded)


class Listings:
    """The cache of encoded child lists for one tree. Its names and its lists take at most `memo.MAX_BYTES` each."""

    def __init__(self) -> None:
        self._names: Final = Memo(_encoded, _name_bytes)
        self._lists: Final[dict[str, tuple[int, bytes]]] = {}
        """The pzxid and the encoded child list of each path. Creating or deleting a child raises a znode's pzxid,
        and so does recreating the znode.
        """
        self.list_bytes = 0

    def cached(self, path: str, parent: Node) -> bytes | None:
        """Returns the count and the names of the children, if they have not changed since they were encoded."""
        entry = self._lists.get(path)
        if entry is None:
            return None
        pzxid, listing = entry
        return listing if pzxid == parent.pzxid else None

    def encode(self, path: str, parent: Node) -> Steps[bytes | None]:
        """Encodes and caches the count and the names of the children. Returns None if the list is too long to
        cache.
        """
        listing = self.cached(path, parent)
        if listing is not None:
            return listing
        children = parent.children or {}
        if len(children) > _MAX_NAMES or sum(map(len, children)) > _MAX_CHARACTERS:
            return None
        pieces = [Writer().i32(len(children)).done()]
        names = iter(children)
        while chunk := list(islice(names, STEP_ITEMS)):
            if len(pieces) > 1:
                yield
            pieces.append(b"".join(map(self._names.__getitem__, chunk)))
        listing = b"".join(pieces)
        self._store(path, parent.pzxid, listing)
        return listing

    def _store(self, path: str, pzxid: int, listing: bytes) -> None:
        former = self._lists.pop(path, None)
        if former is not None:
            self.list_bytes -= _list_bytes(path, former[1])
        if self.list_bytes + _list_bytes(path, listing) > MAX_BYTES:
            self._lists.clear()
            self.list_bytes = 0
        self._lists[path] = (pzxid, listing)
        self.list_bytes += _list_bytes(path, listing)


def _list_bytes(path: str, listing: bytes) -> int:
    return ENTRY_BYTES + 2 * len(path) + len(listing)
