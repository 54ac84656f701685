"""The tree of znodes: reads, and replay of committed transactions (pure).

`pending_write.py` validates writes. Sessions and watches are in `state.py` and `watches.py`.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from quorate.metadata.errors import InvariantViolated
from quorate.zookeeper.acls import OPEN, READ_ONLY, Acl
from quorate.zookeeper.paths import CONFIG, QUOTA, RESERVED, ROOT, is_reserved, name_of, parent_of
from quorate.zookeeper.transactions import AclSet, Change, Created, DataSet, Deleted, Transaction
from quorate.zookeeper.znodes import ErrorCode, Stat, Znode, ZooKeeperError

_BUILT_IN_PATHS: Final = (ROOT, RESERVED, CONFIG, QUOTA)
_NODE_OVERHEAD: Final = 400
_ACL_ENTRY_OVERHEAD: Final = 200


class Node:
    """One znode. Hundreds of thousands are in memory, so equal values are shared."""

    __slots__ = (
        "aversion",
        "children",
        "creates",
        "ctime",
        "czxid",
        "data",
        "lifetime",
        "mtime",
        "mzxid",
        "owner",
        "pzxid",
        "stored_acl",
        "version",
    )

    def __init__(self, data: bytes | None, acl: tuple[Acl, ...], owner: int, zxid: int, time_ms: int) -> None:
        self.data = data
        self.stored_acl = acl
        self.owner = owner
        self.lifetime = 0
        """`znodes.CONTAINER` for a container, the TTL in ms for a TTL node, and otherwise 0."""
        self.czxid = self.mzxid = self.pzxid = zxid
        self.ctime = self.mtime = time_ms
        self.version = 0
        self.aversion = 0
        self.creates = 0
        """Children ever created, with or without a number: the next sequential child's number."""
        self.children: dict[str, None] | None = None
        """The children's names, oldest first, or None if there are no children."""

    def stat(self) -> Stat:
        return Stat(*self.stat_numbers())

    def stat_numbers(self) -> tuple[int, int, int, int, int, int, int, int, int, int, int]:
        """Returns the fields of its `Stat`, in their order."""
        count = 0 if self.children is None else len(self.children)
        return (
            self.czxid,
            self.mzxid,
            self.ctime,
            self.mtime,
            self.version,
            # cversion counts creations and deletions of children; `creates` only creations
            signed_32(2 * self.creates - count),
            self.aversion,
            self.owner,
            0 if self.data is None else len(self.data),
            count,
            self.pzxid,
        )


Applied = str | Stat | tuple[str, Stat] | None
"""The result of a change: path and Stat of Created, the Stat of DataSet and AclSet."""


class ZnodeTree:
    """The in-memory tree of znodes, indexed by path."""

    def __init__(self, nodes: Mapping[str, Node] | None = None) -> None:
        """Builds a tree from `nodes`, in any order. Adds the root and ZooKeeper's own znodes if they are missing."""
        self.nodes: Final[dict[str, Node]] = {}
        """The znodes by path. Each comes after its parent."""
        self.owned: Final[dict[int, dict[str, None]]] = {}
        """Ephemerals by session, oldest first."""
        self.with_lifetime: Final[dict[str, None]] = {}
        """Containers and TTL nodes."""
        self.size_bytes = 0
        """An estimate of the tree's memory."""
        self.before_change: Callable[[str], None] | None = None
        """Called with the path before a znode changes or is deleted, while a snapshot is written."""
        built_in = {
            path: Node(b"", READ_ONLY if path == CONFIG else OPEN, 0, 0, 0) for path in _BUILT_IN_PATHS
        }
        built_in[CONFIG].aversion = -1  # as in ZooKeeper 3.8
        initial = {**built_in, **(nodes or {})}
        for path in sorted(initial, key=lambda path: 0 if path == ROOT else path.count("/")):
            self.add(path, initial[path])

    def clear(self) -> None:
        """Removes even the root, before a snapshot is loaded with `add`."""
        for part in (self.nodes, self.owned, self.with_lifetime):
            part.clear()
        self.size_bytes = 0

    def add(self, path: str, node: Node) -> None:
        """Inserts a znode without its children, and leaves the stats of its parent as they are."""
        if path != ROOT:
            parent = self.nodes.get(parent_of(path))
            if parent is None:
                raise InvariantViolated(f"{path} has no parent: the tree is incomplete")
            if parent.children is None:
                parent.children = {}
            parent.children[name_of(path)] = None
        node.children = None
        self.nodes[path] = node
        self.size_bytes += _size_bytes(path, node)
        if node.owner:
            self.owned.setdefault(node.owner, {})[path] = None
        elif node.lifetime:
            self.with_lifetime[path] = None

    def __len__(self) -> int:
        return len(self.nodes)

    def node(self, path: str) -> Node:
        """Returns the stored node at a path. Raises ZooKeeperError (NO_NODE)."""
        node = self.nodes.get(path)
        if node is None:
            raise ZooKeeperError(ErrorCode.NO_NODE, path)
        return node

    def get(self, path: str) -> Znode:
        """Returns a znode's data and stat. Raises NO_NODE."""
        node = self.node(path)
        return Znode(path, node.data, node.stat())

    def children(self, path: str) -> list[str]:
        """Returns the names of a znode's children, oldest first. Raises NO_NODE."""
        return list(self.node(path).children or ())

    def apply(self, change: Change, by: Transaction) -> None:
        """Applies one change of the transaction `by`. Changes that modify no znode are ignored."""
        match change:
            case DataSet():
                node = self._node_for_update(change.path)
                self.size_bytes += len(change.data or b"") - len(node.data or b"")
                node.data, node.version = change.data, change.version
                node.mzxid, node.mtime = by.zxid, by.time_ms
            case Created():
                self._create(change, by)
            case Deleted():
                self._delete(change.path, by.zxid)
            case AclSet():
                node = self._node_for_update(change.path)
                self.size_bytes += _acl_memory(change.acl) - _acl_memory(node.stored_acl)
                node.stored_acl, node.aversion = change.acl, change.version
            case _:
                pass

    def result_of(self, change: Change) -> Applied:
        """Returns what a client is told of the change that was applied last."""
        if type(change) is DataSet or type(change) is AclSet:
            return self.nodes[change.path].stat()
        if type(change) is Created:
            return change.path, self.nodes[change.path].stat()
        return None

    def _node_for_update(self, path: str) -> Node:
        """Returns a znode that is about to change, after notifying `before_change`."""
        if self.before_change is not None:
            self.before_change(path)
        return self.nodes[path]

    def _create(self, change: Created, transaction: Transaction) -> None:
        path = change.path
        parent = self._node_for_update(parent_of(path))
        node = Node(change.data, change.acl, change.owner, transaction.zxid, transaction.time_ms)
        parent.creates = signed_32(parent.creates + 1)
        parent.pzxid = transaction.zxid
        node.lifetime = change.lifetime
        self.add(path, node)

    def _delete(self, path: str, zxid: int) -> None:
        parent = self._node_for_update(parent_of(path))
        node = self._node_for_update(path)
        del self.nodes[path]
        self.size_bytes -= _size_bytes(path, node)
        self.with_lifetime.pop(path, None)
        parent.pzxid = zxid
        if parent.children is not None:
            parent.children.pop(name_of(path))
            parent.children = parent.children or None
        if node.owner:
            ephemerals = self.owned[node.owner]
            del ephemerals[path]
            if not ephemerals:
                del self.owned[node.owner]


def _size_bytes(path: str, node: Node) -> int:
    return _NODE_OVERHEAD + 2 * len(path) + len(node.data or b"") + _acl_memory(node.stored_acl)


def _acl_memory(acl: tuple[Acl, ...]) -> int:
    return 0 if acl is OPEN else sum([_ACL_ENTRY_OVERHEAD + len(entry.id) for entry in acl])


def tree_of(znodes: Mapping[str, Znode]) -> ZnodeTree:
    """A tree from a dump, with the same stats. The sessions of its ephemerals do not exist."""
    nodes: dict[str, Node] = {}
    for path in sorted(znodes):
        nodes[path] = _node_of(znodes[path])
    return ZnodeTree(nodes)


def _node_of(znode: Znode) -> Node:
    stat = znode.stat
    node = Node(znode.data, OPEN, stat.ephemeral_owner, stat.czxid, stat.ctime)
    node.mzxid, node.pzxid, node.mtime = stat.mzxid, stat.pzxid, stat.mtime
    node.version, node.aversion = stat.version, stat.aversion
    node.creates = sequence_counter(stat)
    return node


def sequence_counter(stat: Stat) -> int:
    """The number of a znode's next sequential child."""
    return (stat.cversion + stat.num_children) % 2**32 // 2  # cversion overflows first


def newest_zxid(tree: ZnodeTree) -> int:
    """The highest zxid in the tree: later transactions must be above it."""
    return max(max(node.czxid, node.mzxid, node.pzxid) for node in tree.nodes.values())


def all_znodes(tree: ZnodeTree) -> Iterator[Znode]:
    """Yields all znodes except ZooKeeper's own, in no particular order."""
    for path, node in tree.nodes.items():
        if not is_reserved(path):
            yield Znode(path, node.data, node.stat())


def version_after(version: int) -> int:
    """A znode's next version. It wraps around and skips -1, which as an expected version means any (ZOOKEEPER-4743)."""
    return signed_32(version + 1) if version != -2 else 0


def signed_32(number: int) -> int:
    """Wraps a number to 32 signed bits, as Java's int overflows."""
    return (number + 0x8000_0000) % 0x1_0000_0000 - 0x8000_0000
