"""The watch table, which determines the watchers to notify of each change (pure).

A watch belongs to a connection. `exists` and `get` set data watches, `exists` also on missing znodes; `children` sets
child watches. Those fire once. A persistent watch is both and stays. A recursive one stays too, and is a data watch on
a znode and all below it. A watcher gets one event for a change, however many of its watches match.
"""

import enum
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Final

from quorate.metadata.steps import Steps, finish, is_step_end
from quorate.zookeeper.paths import ROOT, parent_of
from quorate.zookeeper.znodes import EventType, path_bytes

_WATCH_OVERHEAD: Final = 400


class WatchKind(enum.IntEnum):
    """The kinds of watch, with ZooKeeper's numbers (Watcher.WatcherType). On the wire, 3 means any kind."""

    CHILDREN = 1
    DATA = 2
    PERSISTENT = 4
    RECURSIVE = 5


def watch_bytes(path: str) -> int:
    """The memory that a watch keeps alive."""
    return _WATCH_OVERHEAD + path_bytes(path)


class WatchTable[W: Hashable]:
    """A server's watches, by path and by watcher. Those of one kind fire in the order in which they were set."""

    def __init__(self) -> None:
        self.total_bytes = 0
        self.bytes_by_watcher: Final[dict[W, int]] = {}
        self._count = 0
        self._tables: Final[dict[WatchKind, dict[str, dict[W, None]]]] = {kind: {} for kind in WatchKind}
        self._watches: Final[dict[W, dict[tuple[WatchKind, str], None]]] = {}

    def add(self, kind: WatchKind, path: str, watcher: W) -> None:
        watchers = self._tables[kind].setdefault(path, {})
        if watcher not in watchers:
            watchers[watcher] = None
            self._watches.setdefault(watcher, {})[kind, path] = None
            size = watch_bytes(path)
            self.bytes_by_watcher[watcher] = self.bytes_by_watcher.get(watcher, 0) + size
            self.total_bytes += size
            self._count += 1

    def has(self, kind: WatchKind, path: str, watcher: W) -> bool:
        return watcher in self._tables[kind].get(path, ())

    def remove(self, kind: WatchKind, path: str, watcher: W) -> None:
        """Removes a watch, which must exist."""
        table, size = self._tables[kind], watch_bytes(path)
        del table[path][watcher]
        if not table[path]:
            del table[path]
        self._watches[watcher].pop((kind, path), None)
        self.bytes_by_watcher[watcher] -= size
        self.total_bytes -= size
        self._count -= 1
        if not self._watches[watcher]:
            del self._watches[watcher], self.bytes_by_watcher[watcher]

    def forget(self, watcher: W) -> None:
        finish(self.forget_in_steps(watcher))

    def forget_in_steps(self, watcher: W) -> Steps[None]:
        """Removes all watches of a watcher. The table may be used between the steps."""
        removed = 0
        while watches := self._watches.get(watcher):
            (kind, path), _ = watches.popitem()
            self.remove(kind, path, watcher)
            if is_step_end(removed := removed + 1):
                yield

    def forget_if(self, matches: Callable[[W], bool]) -> None:
        for watcher in [watcher for watcher in self._watches if matches(watcher)]:
            self.forget(watcher)

    def count(self) -> int:
        return self._count

    def path_count(self) -> int:
        """Returns the number of watched paths. A path counts once for each kind of watch on it."""
        return sum(map(len, self._tables.values()))

    def data_watches(self) -> Iterator[tuple[str, W]]:
        """Yields the path and the watcher of each watch, except those that are only for children."""
        for kind in (WatchKind.DATA, WatchKind.PERSISTENT, WatchKind.RECURSIVE):
            for path, watchers in self._tables[kind].items():
                for watcher in watchers:
                    yield path, watcher

    def may_fire(self, path: str, *, with_parent: bool) -> bool:
        """Whether a change of this znode may fire a watch. `with_parent`: it also changes its parent's children."""
        for table in self._tables.values():
            if path in table:
                return True
        if with_parent:
            parent = parent_of(path)
            if parent in self._tables[WatchKind.CHILDREN] or parent in self._tables[WatchKind.PERSISTENT]:
                return True
        recursive = self._tables[WatchKind.RECURSIVE]
        return bool(recursive) and not recursive.keys().isdisjoint(_with_ancestors(path))

    def watchers_of(self, event_type: EventType, path: str) -> list[W]:
        """Returns the watchers to notify of this event."""
        watchers: dict[W, None] = {}
        for kind in (*_ONE_TIME[event_type], WatchKind.PERSISTENT):
            watchers.update(self._tables[kind].get(path, ()))
        recursive = self._tables[WatchKind.RECURSIVE]
        if recursive and event_type is not EventType.CHILDREN_CHANGED:  # ZOOKEEPER-4475
            for ancestor in _with_ancestors(path):
                watchers.update(recursive.get(ancestor, ()))
        return [*watchers]

    def remove_fired(self, event_type: EventType, path: str, watchers: Sequence[W]) -> None:
        """Removes the one-time watches that this event has fired for these watchers."""
        for kind in _ONE_TIME[event_type]:
            watching = self._tables[kind].get(path, ())
            for watcher in watchers if watching else ():
                if watcher in watching:
                    self.remove(kind, path, watcher)


_ONE_TIME: Final = {
    EventType.CREATED: (WatchKind.DATA,),
    EventType.DATA_CHANGED: (WatchKind.DATA,),
    EventType.DELETED: (WatchKind.DATA, WatchKind.CHILDREN),
    EventType.CHILDREN_CHANGED: (WatchKind.CHILDREN,),
}


def _with_ancestors(path: str) -> Iterator[str]:
    while path != ROOT:
        yield path
        path = parent_of(path)
    yield ROOT
