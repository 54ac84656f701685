"""A tree of znodes as a dictionary. It shares no code with the member's."""

from posixpath import basename, dirname
from typing import Final, NamedTuple

from tests.e2e.session_model.calls import Call, Event, Result, stat_of

NO_NODE: Final = -101
NO_AUTH: Final = -102
NODE_EXISTS: Final = -110
NOT_EMPTY: Final = -111
CREATED, DELETED, DATA_CHANGED, CHILDREN_CHANGED = 1, 2, 3, 4


class Znode(NamedTuple):
    data: bytes = b""
    owner: str | None = None
    czxid: int = 0
    mzxid: int = 0
    pzxid: int = 0
    version: int = 0
    cversion: int = 0
    aversion: int = 0

    def admits(self, users: frozenset[str]) -> bool:
        return self.owner is None or self.owner in users


class Tree:
    """The state at one zxid."""

    def __init__(self, znodes: dict[str, Znode], zxid: int) -> None:
        self.znodes = dict(znodes)
        self.zxid = zxid
        self.events: list[tuple[Event, Znode]] = []
        """The write of this zxid has caused them. Each has the znode whose ACL decides who gets it."""

    def read(self, call: Call) -> Result:
        znode = self.znodes.get(call.path)
        if znode is None:
            return Result(NO_NODE)
        if not znode.admits(call.logged_in):
            return Result(NO_AUTH)
        return Result(
            data=znode.data if call.kind == "get" else None,
            children=self._children(call.path) if call.kind.startswith("list") else None,
            stat=None if call.kind == "list" else stat_of(znode),
        )

    def write(self, call: Call) -> Result:
        """Applies a write. After an error the caller drops this tree, which may have half of a multi."""
        for part in call.parts or (call,):
            error = self._error_of(part, call.logged_in)
            if error:
                return Result(error)
            self._apply(part)
        return Result()

    def _children(self, path: str) -> list[str]:
        return sorted(basename(other) for other in self.znodes if dirname(other) == path)

    def _error_of(self, call: Call, users: frozenset[str]) -> int:
        znode = self.znodes.get(call.path)
        if znode is None:
            return 0 if call.kind == "create" and dirname(call.path) in self.znodes else NO_NODE
        if call.kind == "create":
            return NODE_EXISTS
        if call.kind == "delete" and self._children(call.path):
            return NOT_EMPTY
        if call.kind == "set" and not znode.admits(users):
            return NO_AUTH
        return 0

    def _apply(self, call: Call) -> None:
        path, zxid = call.path, self.zxid
        if call.kind == "create":
            self.znodes[path] = Znode(call.data, call.user, czxid=zxid, mzxid=zxid, pzxid=zxid)
            self._on_child(Event(CREATED, path), self.znodes[path])
            return
        znode = self.znodes.pop(path)
        if call.kind == "delete":
            self._on_child(Event(DELETED, path), znode)
        elif call.kind == "set":
            self.znodes[path] = znode._replace(data=call.data, mzxid=zxid, version=znode.version + 1)
            self.events.append((Event(DATA_CHANGED, path), znode))
        else:
            self.znodes[path] = znode._replace(owner=call.user, aversion=znode.aversion + 1)

    def _on_child(self, event: Event, child: Znode) -> None:
        path = dirname(event.path)
        parent = self.znodes[path]
        self.znodes[path] = parent._replace(cversion=parent.cversion + 1, pzxid=self.zxid)
        self.events += [(event, child), (Event(CHILDREN_CHANGED, path), parent)]
