"""The state of a ZooKeeper server: tree, sessions, watches, last zxid; with its reads and writes (pure).

Shared by `server` and `embedded`. A write is applied at once, and returned as a transaction. The caller must make it
durable before any client sees it. Between the steps of a write, the caller must not read or change tree and watches.
"""

from collections.abc import Hashable, Iterable, Sequence
from typing import Final, Generic, TypeVar

import attrs

from quorate.metadata.errors import check
from quorate.metadata.zookeeper.acls import Acl, Identity, Permission, permits, without_passwords
from quorate.metadata.zookeeper.pending_write import PendingWrite, Write
from quorate.metadata.zookeeper.session_table import SessionTable
from quorate.metadata.zookeeper.steps import STEP_ITEMS, Steps, finish, is_step_end
from quorate.metadata.zookeeper.transactions import Change, Deleted, SessionClosed, SessionOpened, Transaction
from quorate.metadata.zookeeper.tree import Applied, Node, ZnodeTree
from quorate.metadata.zookeeper.watches import WatchTable
from quorate.metadata.zookeeper.znodes import (
    ErrorCode,
    EventType,
    MultiFailed,
    Stat,
    WatchEvent,
    Znode,
    ZooKeeperError,
)

TICK_MS: Final = 2000
"""ZooKeeper's own default (tickTime)."""

W = TypeVar("W", bound=Hashable)


@attrs.frozen
class Committed(Generic[W]):
    """An applied write."""

    transaction: Transaction
    results: list[Applied]
    """One for each change."""
    events: list[tuple[W, WatchEvent]]
    """(watcher, event), to be sent in this order, before any response with the new state."""


class ServerState(Generic[W]):
    """`W`: the caller's type of watchers, such as connections."""

    def __init__(self, tree: ZnodeTree | None = None, *, tick_ms: int = TICK_MS, last_zxid: int = 0) -> None:
        self.tree: Final = ZnodeTree() if tree is None else tree
        self.sessions: Final = SessionTable(tick_ms)
        self.watches: Final[WatchTable[W]] = WatchTable()
        self.last_zxid = last_zxid

    # -- sessions

    def open_session(
        self, session: int, timeout_ms: int, password: bytes, *, now_ms: int, time_ms: int
    ) -> Committed[W]:
        """`timeout_ms`: the granted timeout."""
        check(session not in self.sessions.sessions, f"session {session:#x} exists")
        opened = SessionOpened(session, timeout_ms, password)
        return self.replay(Transaction(self.last_zxid + 1, time_ms, session, (opened,)), now_ms=now_ms)

    def close_session(self, session: int, *, time_ms: int) -> Committed[W]:
        """Closes or expires a session: deletes its ephemerals in one transaction. For an unknown session too."""
        return finish(self.close_session_in_steps(session, time_ms=time_ms))

    def close_session_in_steps(self, session: int, *, time_ms: int) -> Steps[Committed[W]]:
        changes: list[Change] = []
        for path in self.tree.owned.get(session, ()):
            changes.append(Deleted(path))
            if is_step_end(len(changes)):
                yield
        changes.append(SessionClosed(session))
        return (yield from self._commit(session, changes, time_ms))

    def expire(self, *, now_ms: int, time_ms: int) -> list[Committed[W]]:
        """Closes expired sessions."""
        return [self.close_session(session, time_ms=time_ms) for session in self.sessions.ended(now_ms)]

    def check_session(self, session: int) -> None:
        """
        Raises:
            ZooKeeperError: SESSION_EXPIRED.
        """
        if session not in self.sessions.sessions:
            raise ZooKeeperError(ErrorCode.SESSION_EXPIRED)

    # -- writes

    def write(
        self, session: int, op: Write, *, time_ms: int, identities: tuple[Identity, ...] = ()
    ) -> Committed[W]:
        """
        Raises:
            ZooKeeperError: nothing was applied.
        """
        return finish(self.write_in_steps(session, op, time_ms=time_ms, identities=identities))

    def write_in_steps(
        self, session: int, op: Write, *, time_ms: int, identities: tuple[Identity, ...]
    ) -> Steps[Committed[W]]:
        self.check_session(session)
        return self._commit(session, (PendingWrite(self.tree, session, identities).add(op),), time_ms)

    def multi(
        self, session: int, ops: Sequence[Write], *, time_ms: int, identities: tuple[Identity, ...] = ()
    ) -> Committed[W]:
        """
        Raises:
            MultiFailed: an op is invalid; nothing was applied.
            ZooKeeperError: SESSION_EXPIRED.
        """
        return finish(self.multi_in_steps(session, ops, time_ms=time_ms, identities=identities))

    def multi_in_steps(
        self, session: int, ops: Sequence[Write], *, time_ms: int, identities: tuple[Identity, ...]
    ) -> Steps[Committed[W]]:
        self.check_session(session)
        pending_write = PendingWrite(self.tree, session, identities)
        changes: list[Change] = []
        for op in ops:
            try:
                changes.append(pending_write.add(op))
            except ZooKeeperError as e:
                raise MultiFailed(e.code, e.path, len(changes)) from None
            if pending_write.acl_entries >= STEP_ITEMS or is_step_end(len(changes)):
                pending_write.acl_entries = 0
                yield
        return (yield from self._commit(session, changes, time_ms))

    def replay(self, transaction: Transaction, *, now_ms: int = 0) -> Committed[W]:
        """Applies a committed transaction."""
        return finish(self._apply(transaction, now_ms))

    def _commit(self, session: int, changes: Sequence[Change], time_ms: int) -> Steps[Committed[W]]:
        return self._apply(Transaction(self.last_zxid + 1, time_ms, session, tuple(changes)), 0)

    def _apply(self, transaction: Transaction, now_ms: int) -> Steps[Committed[W]]:
        check(
            transaction.zxid > self.last_zxid,
            f"transaction {transaction.zxid:#x} does not follow {self.last_zxid:#x}",
        )
        done: Committed[W] = Committed(transaction, [], [])
        for change in transaction.changes:
            done.results.append(self.tree.apply(change, transaction))
            if isinstance(change, SessionOpened):
                self.sessions.add(change.session, change.timeout_ms, change.password, now_ms)
            elif isinstance(change, SessionClosed):
                self.sessions.remove(change.session)
            elif self.watches.total_bytes:
                yield from self.watches.fire(change, done.events)
            if is_step_end(len(done.results)):
                yield
        self.last_zxid = transaction.zxid
        return done

    # -- reads

    def get(self, path: str, watcher: W | None = None, identities: Iterable[Identity] = ()) -> Znode:
        """Raises NO_NODE, and then sets no watch; NO_AUTH."""
        node = self.readable(path, identities)
        if watcher is not None:
            self.watches.watch_data(path, watcher)
        return Znode(path, node.data, node.stat())

    def exists(self, path: str, watcher: W | None = None, identities: Iterable[Identity] = ()) -> Stat | None:
        """The watch is set even if the znode is missing. Raises NO_AUTH."""
        node = self.readable(path, identities) if path in self.tree.nodes or "\0" in path else None
        if watcher is not None:
            self.watches.watch_data(path, watcher)
        return None if node is None else node.stat()

    def children(
        self, path: str, watcher: W | None = None, identities: Iterable[Identity] = ()
    ) -> tuple[list[str], Node]:
        """Names, oldest first, and their parent. Raises NO_NODE, and then sets no watch; NO_AUTH."""
        node = self.readable(path, identities)
        if watcher is not None:
            self.watches.watch_children(path, watcher)
        return list(node.children or ()), node

    def acl(self, path: str, identities: Iterable[Identity] = ()) -> tuple[tuple[Acl, ...], Stat]:
        """Raises NO_NODE, NO_AUTH."""
        node = self.tree.node(path)
        if not permits(node.stored_acl, Permission.READ | Permission.ADMIN, identities):
            raise ZooKeeperError(ErrorCode.NO_AUTH, path)
        may_change = permits(node.stored_acl, Permission.ADMIN, identities)
        return node.stored_acl if may_change else without_passwords(node.stored_acl), node.stat()

    def set_watches(
        self,
        seen_zxid: int,
        data: Iterable[str],
        exist: Iterable[str],
        child: Iterable[str],
        watcher: W,
    ) -> list[WatchEvent]:
        """Restores the watches of a client that reconnects: returns events missed since `seen_zxid`, sets the
        others."""
        missed: list[WatchEvent] = []
        for path in data:
            node = self.tree.nodes.get(path)
            if node is None:
                missed.append(WatchEvent(EventType.DELETED, path))
            elif node.mzxid > seen_zxid:
                missed.append(WatchEvent(EventType.DATA_CHANGED, path))
            else:
                self.watches.watch_data(path, watcher)
        for path in exist:
            if path in self.tree.nodes:
                missed.append(WatchEvent(EventType.CREATED, path))
            else:
                self.watches.watch_data(path, watcher)
        for path in child:
            node = self.tree.nodes.get(path)
            if node is None:
                missed.append(WatchEvent(EventType.DELETED, path))
            elif node.pzxid > seen_zxid:
                missed.append(WatchEvent(EventType.CHILDREN_CHANGED, path))
            else:
                self.watches.watch_children(path, watcher)
        return missed

    def readable(self, path: str, identities: Iterable[Identity]) -> Node:
        """Raises NO_NODE, NO_AUTH."""
        node = self.tree.nodes.get(path)
        if node is None:
            code = ErrorCode.BAD_ARGUMENTS if "\0" in path else ErrorCode.NO_NODE
            raise ZooKeeperError(code, path)
        if not permits(node.stored_acl, Permission.READ, identities):
            raise ZooKeeperError(ErrorCode.NO_AUTH, path)
        return node
