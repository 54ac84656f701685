"""Rebuilds a znode tree for an import, by replaying Apache ZooKeeper's transaction log on its snapshot (pure).

Apache's snapshots are fuzzy: the server writes one while the tree changes. So each znode in it may have some of the
later changes already, and a znode that was deleted or created meanwhile may be there or not. A znode's zxids show
how new it is:

    czxid   the transaction that created it
    mzxid   the last one that set its data
    pzxid   the last one that created or deleted a child

A change is left out if the znode is newer than the change, so that no version goes back (ZOOKEEPER-3249). An equal
zxid does not count as newer, because the snapshot may have only the first changes of a multi.
"""

from typing import Any, Final

from quorate.ensemble.storage.apache_format import (
    NOT_LOGGED,
    UNKNOWN_ACL,
    Change,
    ChildCreated,
    SessionEnded,
    Snapshot,
    Transaction,
    Unreadable,
)
from quorate.metadata.errors import InvariantViolated
from quorate.zookeeper.paths import ROOT, UNDELETABLE, child_of, parent_of
from quorate.zookeeper.sessions import MIN_TIMEOUT_TICKS, TICK_MS, Session
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import AclSet, DataSet, Deleted, SessionOpened
from quorate.zookeeper.transactions import Transaction as OwnTransaction
from quorate.zookeeper.tree import Node, ZnodeTree, newest_zxid, signed_32
from quorate.zookeeper.znodes import shortened


class Replay:
    """A tree that begins as a snapshot. The caller applies the later transactions in order, and then calls `finish`.

    Every method raises `Unreadable` if the snapshot and the transactions do not form a tree.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        for path in snapshot.nodes:
            _check_path(path)
        try:
            self._tree: Final = ZnodeTree(snapshot.nodes)
        except InvariantViolated as error:
            raise Unreadable(shortened(str(error))) from None
        self._timeouts_ms: Final = dict(snapshot.timeouts_ms)
        """The timeout of each open session."""
        self._missing_parents: Final[dict[str, int]] = {}
        """The paths under which a child was to be created, but which the tree lacks, each with the first such zxid.
        The snapshot may lack them only because a later transaction deletes them, which takes them out of here."""

    def apply(self, transaction: Transaction) -> None:
        for change in transaction.changes:
            self._apply(change, transaction.zxid, transaction.time_ms)

    def finish(self, last_zxid: int) -> ServerState[Any]:
        """Checks the tree, and returns it with its sessions.

        No client can resume these sessions. Apache's server derives a password from the session's id, so anybody could.
        """
        self._check_tree()
        tree = self._tree
        state: ServerState[Any] = ServerState(tree, last_zxid=max(last_zxid, newest_zxid(tree)))
        # Apache ZooKeeper deletes ephemerals without a session when it starts. Here they get one that soon expires.
        timeouts_ms = dict.fromkeys(tree.owned, MIN_TIMEOUT_TICKS * TICK_MS)
        timeouts_ms.update(self._timeouts_ms)
        for session, timeout_ms in timeouts_ms.items():
            state.sessions[session] = Session(timeout_ms, password=b"")
        return state

    def _check_tree(self) -> None:
        if self._missing_parents:
            path, zxid = next(iter(self._missing_parents.items()))
            raise Unreadable(f"transaction {zxid:#x} creates a child of {shortened(path)}, which is missing")
        for path, node in self._tree.nodes.items():
            if node.stored_acl is UNKNOWN_ACL:
                raise Unreadable(f"neither the snapshot nor a log has the ACL of {shortened(path)}")
            is_ephemeral_parent = node.owner and node.children
            is_expiring_builtin = path in UNDELETABLE and (node.owner or node.lifetime)
            if is_ephemeral_parent or is_expiring_builtin:
                raise Unreadable(f"{shortened(path)} is ephemeral, but cannot be deleted")

    def _apply(self, change: Change, zxid: int, time_ms: int) -> None:
        match change:
            case ChildCreated():
                self._create(change, zxid, time_ms)
            case Deleted(path):
                self._delete(path, zxid)
            case DataSet(path):
                node = self._tree.nodes.get(path)
                if node is not None and node.mzxid <= zxid:
                    self._tree.apply(change, _transaction_at(zxid, time_ms))
            case AclSet(path, version=version):
                # No zxid records a change of the ACL, so its version decides. That number may wrap around.
                node = self._tree.nodes.get(path)
                if node is not None and node.czxid <= zxid and signed_32(version - node.aversion) >= 0:
                    self._tree.apply(change, _transaction_at(zxid, time_ms))
            case SessionOpened(session, timeout_ms):
                self._timeouts_ms[session] = timeout_ms
            case SessionEnded(session, paths):
                self._timeouts_ms.pop(session, None)
                for path in [*paths, *self._tree.owned.get(session, ())]:
                    self._delete(path, zxid)

    def _create(self, change: ChildCreated, zxid: int, time_ms: int) -> None:
        created = change.created
        path = created.path
        _check_path(path)
        parent = self._tree.nodes.get(parent_of(path))
        if parent is None:
            self._missing_parents.setdefault(parent_of(path), zxid)
            return
        if parent.czxid > zxid:
            return  # the child was under an earlier znode with the parent's path, and has gone with it
        existing = self._tree.nodes.get(path)
        if existing is not None and existing.czxid < zxid:
            self._delete(path, zxid)
        if path not in self._tree.nodes:
            node = Node(created.data, created.acl, created.owner, zxid, time_ms)
            node.lifetime = created.lifetime
            self._tree.add(path, node)
        elif existing is not None and existing.czxid == zxid and existing.aversion == 0:
            existing.stored_acl = (
                created.acl
            )  # the snapshot has this very znode, but perhaps with `UNKNOWN_ACL`
        _count_creation(parent, change, zxid)

    def _delete(self, path: str, zxid: int) -> None:
        nodes = self._tree.nodes
        self._missing_parents.pop(path, None)
        if path in UNDELETABLE:
            return
        parent = nodes.get(parent_of(path))
        if parent is None:
            return
        pzxid = max(parent.pzxid, zxid)  # the deletion below would set it back to `zxid`
        if path in nodes and not _was_created_later(nodes[path], zxid):
            self._delete_subtree(path, zxid)
        parent.pzxid = pzxid

    def _delete_subtree(self, top: str, zxid: int) -> None:
        """Deletes a znode with all below it.

        It had no children when it was deleted. But the snapshot may give it those of a later znode with the same path.
        Later transactions create them again.
        """
        parents_first = [top]
        for path in parents_first:  # the list grows while it is walked
            children = self._tree.nodes[path].children or ()
            parents_first.extend(child_of(path, name) for name in children)
        for path in reversed(parents_first):
            self._tree.apply(Deleted(path), _transaction_at(zxid, time_ms=0))


def _transaction_at(zxid: int, time_ms: int) -> OwnTransaction:
    """Returns the transaction from which the tree takes the zxid and the time of a change."""
    return OwnTransaction(zxid, time_ms, session=0, changes=())


def _count_creation(parent: Node, change: ChildCreated, zxid: int) -> None:
    """Updates the parent's pzxid and the counter that numbers its sequential children, unless they are newer."""
    if parent.pzxid > zxid:
        return
    if change.parent_creates != NOT_LOGGED:
        parent.creates = change.parent_creates
    elif parent.pzxid < zxid:
        parent.creates = signed_32(parent.creates + 1)
    parent.pzxid = zxid


def _was_created_later(node: Node, deletion_zxid: int) -> bool:
    """Tells whether the znode was created after this deletion. If one multi did both, only a later change proves it."""
    if node.czxid == deletion_zxid:
        return max(node.mzxid, node.pzxid) > deletion_zxid or node.aversion != 0
    return node.czxid > deletion_zxid


def _check_path(path: str) -> None:
    """Checks only the slashes. Earlier releases allowed more characters than a new znode may have."""
    has_empty_name = "//" in path or (path != ROOT and path.endswith("/"))
    if not path.startswith("/") or has_empty_name:
        raise Unreadable(f"{shortened(path)!r} is not a path")
