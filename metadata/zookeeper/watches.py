"""Watches, each of which fires once (pure).

A watch is set by a read, and belongs to a connection. `exists` and `get` set data watches, `exists` also on missing
znodes; `children` sets child watches. A watcher with both on a deleted znode gets one event.
"""

from collections.abc import Callable
from typing import Final, Generic, TypeVar

from quorate.metadata.zookeeper.paths import parent_of
from quorate.metadata.zookeeper.steps import Steps, finish, is_step_end
from quorate.metadata.zookeeper.transactions import Change, Created, DataSet, Deleted
from quorate.metadata.zookeeper.znodes import EventType, WatchEvent, path_bytes

W = TypeVar("W")
"""A watcher; hashable."""

_Table = dict[str, dict[W, None]]
_WATCH_OVERHEAD: Final = 400


def watch_bytes(path: str) -> int:
    """The memory that a watch keeps alive."""
    return _WATCH_OVERHEAD + path_bytes(path)


class WatchTable(Generic[W]):
    """Events are in the order of changes; those of one change in the order in which the watches were set."""

    def __init__(self) -> None:
        self.total_bytes = 0
        self.bytes_by_watcher: Final[dict[W, int]] = {}
        self._count = 0
        self._data: Final[_Table[W]] = {}
        self._child: Final[_Table[W]] = {}
        self._paths: Final[dict[W, set[str]]] = {}
        """Watcher -> paths where it has a watch."""

    def watch_data(self, path: str, watcher: W) -> None:
        self._add(self._data, path, watcher)

    def watch_children(self, path: str, watcher: W) -> None:
        self._add(self._child, path, watcher)

    def forget(self, watcher: W) -> None:
        finish(self.forget_in_steps(watcher))

    def forget_in_steps(self, watcher: W) -> Steps[None]:
        paths, done = self._paths.pop(watcher, set()), 0
        self.total_bytes -= self.bytes_by_watcher.pop(watcher, 0)
        while paths:
            path = paths.pop()
            for table in (self._data, self._child):
                if watcher in (watchers := table.get(path, {})):
                    del watchers[watcher]
                    self._count -= 1
                    if not watchers:
                        del table[path]
            if is_step_end(done := done + 1):
                yield

    def forget_if(self, matches: Callable[[W], bool]) -> None:
        for watcher in [watcher for watcher in self._paths if matches(watcher)]:
            self.forget(watcher)

    def count(self) -> int:
        return self._count

    def fire(self, change: Change, events: list[tuple[W, WatchEvent]]) -> Steps[None]:
        """Appends (watcher, event) to `events`."""
        match change:
            case Created(path):
                yield from self._fire(events, self._data, path, EventType.CREATED)
                yield from self._fire(events, self._child, parent_of(path), EventType.CHILDREN_CHANGED)
            case DataSet(path):
                yield from self._fire(events, self._data, path, EventType.DATA_CHANGED)
            case Deleted(path):
                notified = self._data.get(path)
                yield from self._fire(events, self._data, path, EventType.DELETED)
                yield from self._fire(events, self._child, path, EventType.DELETED, notified)
                yield from self._fire(events, self._child, parent_of(path), EventType.CHILDREN_CHANGED)
            case _:
                pass

    def _add(self, table: _Table[W], path: str, watcher: W) -> None:
        watchers = table.setdefault(path, {})
        if watcher not in watchers:
            watchers[watcher] = None
            self._paths.setdefault(watcher, set()).add(path)
            size = watch_bytes(path)
            self.bytes_by_watcher[watcher] = self.bytes_by_watcher.get(watcher, 0) + size
            self.total_bytes += size
            self._count += 1

    def _fire(
        self,
        events: list[tuple[W, WatchEvent]],
        table: _Table[W],
        path: str,
        what: EventType,
        notified: dict[W, None] | None = None,
    ) -> Steps[None]:
        watchers = table.pop(path, None)
        if watchers is None:
            return
        other = self._child if table is self._data else self._data
        event, size = WatchEvent(what, path), watch_bytes(path)
        for watcher in watchers:
            self._count -= 1
            self.total_bytes -= size
            self.bytes_by_watcher[watcher] -= size
            if not self.bytes_by_watcher[watcher]:
                del self.bytes_by_watcher[watcher], self._paths[watcher]
            elif watcher not in other.get(path, ()):
                self._paths[watcher].discard(path)
            if notified is None or watcher not in notified:
                events.append((watcher, event))
                if is_step_end(len(events)):
                    yield
