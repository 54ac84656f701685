"""The state of a ZooKeeper server: tree, sessions, watches, last zxid; with its reads and writes (pure).

Shared by the members of an ensemble, which apply committed transactions, and by `embedded`, whose writes are validated
and applied at once. Between the steps of a transaction, the caller must not read the tree.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Final

import attrs

from quorate.metadata.errors import InvariantViolated, check
from quorate.metadata.steps import STEP_ITEMS, Steps, finish
from quorate.zookeeper.acls import Acl, Identity, Permission, permits, without_passwords
from quorate.zookeeper.paths import ROOT, parent_of
from quorate.zookeeper.pending_write import PendingWrite, Write
from quorate.zookeeper.sessions import Session
from quorate.zookeeper.transactions import (
    AclSet,
    Change,
    Checked,
    Created,
    DataSet,
    Deleted,
    EnsembleBootstrapped,
    SessionClosed,
    SessionOpened,
    SessionResumed,
    Transaction,
)
from quorate.zookeeper.tree import Applied, Node, ZnodeTree
from quorate.zookeeper.watches import WatchKind, WatchTable
from quorate.zookeeper.znodes import ErrorCode, EventType, Stat, WatchEvent, Znode, ZooKeeperError

type Notify[W: Hashable] = Callable[[Iterable[W], WatchEvent, tuple[Acl, ...]], None]
"""Tells watchers of an event. The ACL is that of the event's znode."""

_PATH_ITEM_CHARACTERS: Final = 32
"""A long path counts as several items of a step: recursive watches look up each of its ancestors."""
_ZNODE_CHANGES: Final = (DataSet, Created, Deleted, Checked, AclSet)
_EVENT_TYPES: Final = {
    Created: EventType.CREATED,
    DataSet: EventType.DATA_CHANGED,
    Deleted: EventType.DELETED,
}


@attrs.frozen
class Committed[W: Hashable]:
    """An applied write."""

    transaction: Transaction
    results: list[Applied]
    """The result of each change, in order."""
    events: list[tuple[W, WatchEvent]]
    """(watcher, event), to be sent in this order, before any response with the new state."""


class ServerState[W: Hashable]:
    """A server's tree, sessions and watches. `W` is the caller's type of watchers, such as connections."""

    def __init__(self, tree: ZnodeTree | None = None, *, last_zxid: int = 0) -> None:
        self.tree: Final = ZnodeTree() if tree is None else tree
        self.sessions: Final[dict[int, Session]] = {}
        self.watches: Final[WatchTable[W]] = WatchTable()
        self.last_zxid = last_zxid
        self.is_bootstrapped = False
        """Whether enough members have joined the new ensemble, so that it serves clients."""

    # -- writes that are applied at once

    def open_session(self, session: int, timeout_ms: int, password: bytes, *, time_ms: int) -> Committed[W]:
        check(session not in self.sessions, f"session {session:#x} exists")
        return self._commit(session, (SessionOpened(session, timeout_ms, password),), time_ms)

    def close_session(self, session: int, *, time_ms: int) -> Committed[W]:
        """Closes or expires a session: deletes its ephemerals in one transaction. For an unknown session too."""
        return self._commit(session, (SessionClosed(session),), time_ms)

    def write(
        self, session: int, op: Write, *, time_ms: int, identities: tuple[Identity, ...] = ()
    ) -> Committed[W]:
        """Validates and applies one op. Raises ZooKeeperError if it is invalid, and then applies nothing."""
        return self._commit(session, (self._begin_write(session, identities).add(op),), time_ms)

    def multi(
        self, session: int, ops: Sequence[Write], *, time_ms: int, identities: tuple[Identity, ...] = ()
    ) -> Committed[W]:
        """Validates and applies ops atomically.

        Raises MultiFailed if an op is invalid, or ZooKeeperError (SESSION_EXPIRED). Nothing is applied then.
        """
        return self._commit(session, finish(self._begin_write(session, identities).add_all(ops)), time_ms)

    def _begin_write(self, session: int, identities: tuple[Identity, ...]) -> PendingWrite:
        if session not in self.sessions:
            raise ZooKeeperError(ErrorCode.SESSION_EXPIRED)
        return PendingWrite(self.tree, session, identities)

    def _commit(self, session: int, changes: Sequence[Change], time_ms: int) -> Committed[W]:
        return self.replay(Transaction(self.last_zxid + 1, time_ms, session, tuple(changes)))

    # -- committed transactions

    def replay(self, transaction: Transaction) -> Committed[W]:
        """Applies a committed transaction at once."""
        events: list[tuple[W, WatchEvent]] = []

        def collect(watchers: Iterable[W], event: WatchEvent, _acl: tuple[Acl, ...]) -> None:
            events.extend((watcher, event) for watcher in watchers)

        return Committed(transaction, finish(self.apply(transaction, collect)), events)

    def apply(self, transaction: Transaction, notify: Notify[W]) -> Steps[list[Applied]]:
        """Applies a committed transaction in steps, fires its watches, and returns the result of each change."""
        if transaction.zxid <= self.last_zxid:
            raise self._out_of_order(transaction)
        results: list[Applied] = []
        work = 0
        for change in transaction.changes:
            for part in self._with_ephemerals(change) if type(change) is SessionClosed else (change,):
                if work >= STEP_ITEMS:
                    work = 0
                    yield
                if self.watches.total_bytes and isinstance(part, Created | DataSet | Deleted):
                    work = yield from self._apply_watched(part, transaction, notify, work)
                else:
                    self._apply_change(part, transaction)
                    work += 1
            results.append(self.tree.result_of(change))
        self.last_zxid = transaction.zxid
        return results

    def is_quiet(self, changes: Sequence[Change]) -> bool:
        """Tells whether these changes fit into one step, concern only znodes, and fire no watch."""
        if len(changes) > STEP_ITEMS:
            return False
        watches = self.watches
        for change in changes:
            if not isinstance(change, _ZNODE_CHANGES):
                return False
            if not watches.total_bytes or type(change) not in _EVENT_TYPES:
                continue
            if watches.may_fire(change.path, with_parent=type(change) is not DataSet):
                return False
        return True

    def apply_unwatched(self, transaction: Transaction, *, with_results: bool) -> list[Applied]:
        """The fast path of `apply`, without steps, for changes that satisfy `is_quiet`."""
        if transaction.zxid <= self.last_zxid:
            raise self._out_of_order(transaction)
        results: list[Applied] = []
        for change in transaction.changes:
            self.tree.apply(change, transaction)
            if with_results:
                results.append(self.tree.result_of(change))
        self.last_zxid = transaction.zxid
        return results

    def _out_of_order(self, transaction: Transaction) -> InvariantViolated:
        return InvariantViolated(f"transaction {transaction.zxid:#x} does not follow {self.last_zxid:#x}")

    def _with_ephemerals(self, closed: SessionClosed) -> Iterable[Change]:
        """Yields the deletions of a closed session's ephemerals, oldest first, and then the close itself."""
        yield from map(Deleted, [*self.tree.owned.get(closed.session, ())])
        yield closed

    def _apply_change(self, change: Change, transaction: Transaction) -> None:
        match change:
            case SessionOpened(session, timeout_ms, password):
                self.sessions[session] = Session(timeout_ms, password, transaction.zxid)
            case SessionResumed(session, timeout_ms):
                self.sessions[session] = Session(
                    timeout_ms, self.sessions[session].password, transaction.zxid
                )
            case SessionClosed(session):
                self.sessions.pop(session, None)
            case EnsembleBootstrapped():
                self.is_bootstrapped = True
            case _:
                self.tree.apply(change, transaction)

    def _apply_watched(
        self, change: Created | DataSet | Deleted, transaction: Transaction, notify: Notify[W], work: int
    ) -> Steps[int]:
        """Applies a change and notifies its watchers.

        It takes and returns the work done in the current step. An event counts once for each entry of its ACL.
        """
        path, nodes = change.path, self.tree.nodes
        acl = change.acl if isinstance(change, Created) else nodes[path].stored_acl
        events = [(_EVENT_TYPES[type(change)], path, acl)]
        if not isinstance(change, DataSet):
            parent = parent_of(path)
            events.append((EventType.CHILDREN_CHANGED, parent, nodes[parent].stored_acl))
        self.tree.apply(change, transaction)
        work += 1 + len(path) // _PATH_ITEM_CHARACTERS
        for event_type, event_path, acl in events:
            watchers, cost = self.watches.watchers_of(event_type, event_path), len(acl) or 1
            batch_size = STEP_ITEMS // cost or 1
            for start in range(0, len(watchers), batch_size):
                if work >= STEP_ITEMS:
                    work = 0
                    yield
                batch = watchers[start : start + batch_size]
                self.watches.remove_fired(event_type, event_path, batch)
                notify(batch, WatchEvent(event_type, event_path, transaction.zxid), acl)
                work += cost * len(batch)
        return work

    # -- reads

    def get(self, path: str, watcher: W | None = None, identities: Iterable[Identity] = ()) -> Znode:
        """Returns a znode, and sets a data watch. Raises NO_NODE or NO_AUTH, and then sets no watch."""
        node = self.readable(path, identities)
        if watcher is not None:
            self.watches.add(WatchKind.DATA, path, watcher)
        return Znode(path, node.data, node.stat())

    def exists(self, path: str, watcher: W | None = None, identities: Iterable[Identity] = ()) -> Stat | None:
        """Returns a znode's stat or None, and sets the watch in either case. Raises BAD_ARGUMENTS or NO_AUTH."""
        if "\0" in path:  # for other reads it is a missing znode
            raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, path)
        node = None if self._find(path) is None else self.readable(path, identities)
        if watcher is not None:
            self.watches.add(WatchKind.DATA, path, watcher)
        return None if node is None else node.stat()

    def children(
        self, path: str, watcher: W | None = None, identities: Iterable[Identity] = ()
    ) -> tuple[list[str], Node]:
        """Returns the children's names, oldest first, and their parent, and sets a child watch.

        Raises NO_NODE or NO_AUTH, and then sets no watch.
        """
        node = self.readable(path, identities)
        if watcher is not None:
            self.watches.add(WatchKind.CHILDREN, path, watcher)
        return list(node.children or ()), node

    def acl(self, path: str, identities: Iterable[Identity] = ()) -> tuple[tuple[Acl, ...], Stat]:
        """Returns a znode's ACL and stat. Raises NO_NODE or NO_AUTH.

        Digests are redacted unless the client has the ADMIN permission.
        """
        node = self.tree.node(path or ROOT)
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
        """Restores the watches of a client that reconnects, and returns the events it missed since `seen_zxid`.

        A watch that has a missed event is not set again.
        """
        missed: list[WatchEvent] = []
        for path in data:
            node = self._find(path)
            if node is None:
                missed.append(WatchEvent(EventType.DELETED, path))
            elif node.mzxid > seen_zxid:
                missed.append(WatchEvent(EventType.DATA_CHANGED, path))
            else:
                self.watches.add(WatchKind.DATA, path, watcher)
        for path in exist:
            if self._find(path) is not None:
                missed.append(WatchEvent(EventType.CREATED, path))
            else:
                self.watches.add(WatchKind.DATA, path, watcher)
        for path in child:
            node = self._find(path)
            if node is None:
                missed.append(WatchEvent(EventType.DELETED, path))
            elif node.pzxid > seen_zxid:
                missed.append(WatchEvent(EventType.CHILDREN_CHANGED, path))
            else:
                self.watches.add(WatchKind.CHILDREN, path, watcher)
        return missed

    def readable(self, path: str, identities: Iterable[Identity]) -> Node:
        """Returns a znode that the identities may read. Raises NO_NODE or NO_AUTH."""
        node = self._find(path)
        if node is None:
            raise ZooKeeperError(ErrorCode.NO_NODE, path)
        if not permits(node.stored_acl, Permission.READ, identities):
            raise ZooKeeperError(ErrorCode.NO_AUTH, path)
        return node

    def _find(self, path: str) -> Node | None:
        """Looks up a znode for a read. The empty path means the root, but a watch on it never fires."""
        return self.tree.nodes.get(path or ROOT)
