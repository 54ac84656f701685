"""Watches, each of which fires once (pure).

A watch is set by a read, and belongs to a connection. `exists` and `get` set data watches, `exists` also on missing
znodes; `children` sets child watches. A watcher with both on a deleted znode gets one event.
"""

from collections.abc import Callable, Iterable
from typing import Final, Generic, TypeVar

from quorate.metadata.zookeeper.paths import parent_of
from quorate.metadata.zookeeper.transactions import Change, Created, DataSet, Deleted
from quorate.metadata.zookeeper.znodes import EventType, WatchEvent

W = TypeVar("W")
"""A watcher; hashable."""

_Table = dict[str, dict[W, None]]


class WatchTable(Generic[W]):
    """Events are in the order of changes; those of one change in the order in which the watches were set."""

    def __init__(self) -> None:
        self._data: Final[_Table[W]] = {}
        self._child: Final[_Table[W]] = {}
        self._paths: Final[dict[W, set[str]]] = {}
        """Watcher -> paths where it may have a watch."""

    def watch_data(self, path: str, watcher: W) -> None:
        self._data.setdefault(path, {})[watcher] = None
        self._paths.setdefault(watcher, set()).add(path)

    def watch_children(self, path: str, watcher: W) -> None:
        self._child.setdefault(path, {})[watcher] = None
        self._paths.setdefault(watcher, set()).add(path)

    def forget(self, watcher: W) -> None:
        for path in self._paths.pop(watcher, ()):
            for table in (self._data, self._child):
                if (there := table.get(path)) is not None:
                    there.pop(watcher, None)
                    if not there:
                        del table[path]

    def forget_if(self, meant: Callable[[W], bool]) -> None:
        for watcher in [watcher for watcher in self._paths if meant(watcher)]:
            self.forget(watcher)

    def count(self) -> int:
        return sum(map(len, self._data.values())) + sum(map(len, self._child.values()))

    def fire(self, changes: Iterable[Change]) -> list[tuple[W, WatchEvent]]:
        """Returns (watcher, event)."""
        if not self._paths:
            return []
        events: list[tuple[W, WatchEvent]] = []
        for change in changes:
            match change:
                case Created(path):
                    self._fire(events, self._data, path, EventType.CREATED)
                    self._fire(events, self._child, parent_of(path), EventType.CHILDREN_CHANGED)
                case DataSet(path):
                    self._fire(events, self._data, path, EventType.DATA_CHANGED)
                case Deleted(path):
                    notified = self._fire(events, self._data, path, EventType.DELETED)
                    self._fire(events, self._child, path, EventType.DELETED, notified)
                    self._fire(events, self._child, parent_of(path), EventType.CHILDREN_CHANGED)
                case _:
                    pass
        return events

    def _fire(
        self,
        events: list[tuple[W, WatchEvent]],
        table: _Table[W],
        path: str,
        what: EventType,
        notified: dict[W, None] | None = None,
    ) -> dict[W, None]:
        waiting = table.pop(path, None)
        if waiting is None:
            return {}
        other = self._child if table is self._data else self._data
        event = WatchEvent(what, path)
        for watcher in waiting:
            if watcher not in other.get(path, ()):
                self._forget_path(watcher, path)
            if notified is None or watcher not in notified:
                events.append((watcher, event))
        return waiting

    def _forget_path(self, watcher: W, path: str) -> None:
        if (paths := self._paths.get(watcher)) is not None:
            paths.discard(path)
            if not paths:
                del self._paths[watcher]
