"""Validates a write, and computes its changes (pure).

The ops of a multi see the effects of earlier ones, but no client sees any until all are applied. A failed write is
discarded, with its sequence numbers. If several errors apply, ZooKeeper's order decides (PrepRequestProcessor), since
it is visible to clients.
"""

from typing import Final

import attrs

from quorate.metadata.zookeeper.acls import OPEN, Acl, Identity, Permission, acl_bytes, expanded, permits
from quorate.metadata.zookeeper.paths import UNDELETABLE, parent_of, why_invalid
from quorate.metadata.zookeeper.transactions import AclSet, Change, Checked, Created, DataSet, Deleted
from quorate.metadata.zookeeper.tree import ZnodeTree, signed_32
from quorate.metadata.zookeeper.znodes import (
    ANY_VERSION,
    Check,
    Create,
    Delete,
    ErrorCode,
    Op,
    SetData,
    ZooKeeperError,
)

MAX_WRITE_ACL_BYTES: Final = 4 * 1024 * 1024
"""All ACLs of one write. With `auth` expanded, they may be far larger than the request."""


@attrs.frozen
class SetAcl:
    """Replaces the ACL; not allowed in a multi."""

    path: str
    acl: tuple[Acl, ...]
    version: int = ANY_VERSION


Write = Op | SetAcl


@attrs.define
class _PendingNode:
    """The state of a znode that validation needs."""

    version: int
    aversion: int
    children: int
    creates: int
    owner: int
    acl: tuple[Acl, ...]


class PendingWrite:
    """One session's write; takes its ops in order."""

    def __init__(self, tree: ZnodeTree, session: int, identities: tuple[Identity, ...]) -> None:
        self._nodes: Final = tree.nodes
        self._session: Final = session
        self._identities: Final = identities
        self._pending: Final[dict[str, _PendingNode | None]] = {}
        self._acl_bytes = 0
        self.acl_entries = 0
        """Entries checked or stored since the caller reset this count: they may cost more time than the ops."""

    def add(self, op: Write) -> Change:
        """
        Raises:
            ZooKeeperError: the op is invalid. This object cannot be used any more.
        """
        match op:
            case Create():
                return self._create(op)
            case Delete(path, version):
                return self._delete(path, version)
            case SetData(path, data, version):
                node = self._valid_node(path)
                self._check_permission(node, Permission.WRITE, path)
                node.version = _next_version(node.version, version, path)
                return DataSet(path, data, node.version)
            case Check(path, version):
                node = self._valid_node(path)
                self._check_permission(node, Permission.READ, path)
                _next_version(node.version, version, path)
                return Checked(path)
            case SetAcl(path, acl, version):
                _check_path(path)
                stored = self._expanded(acl, path)
                node = self._node(path)
                self._check_permission(node, Permission.ADMIN, path)
                node.aversion, node.acl = _next_version(node.aversion, version, path), stored
                return AclSet(path, stored, node.aversion)

    def _create(self, op: Create) -> Created:
        path = op.path
        if "/" not in path or "\0" in path:
            raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, path)
        acl = self._expanded(op.acl, path)
        parent = self._node(parent_of(path))
        self._check_permission(parent, Permission.CREATE, path)
        if op.sequential:
            path += f"{parent.creates:010d}"
        _check_path(path)
        if self._find(path) is not None:
            raise ZooKeeperError(ErrorCode.NODE_EXISTS, path)
        if parent.owner:
            raise ZooKeeperError(ErrorCode.NO_CHILDREN_FOR_EPHEMERALS, path)
        owner = self._session if op.ephemeral else 0
        parent.children += 1
        parent.creates = signed_32(parent.creates + 1)
        self._pending[path] = _PendingNode(0, 0, 0, 0, owner, acl)
        return Created(path, op.data, acl, owner)

    def _delete(self, path: str, version: int) -> Deleted:
        if "/" not in path or "\0" in path or path in UNDELETABLE:
            raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, path)
        parent = self._node(parent_of(path))
        self._check_permission(parent, Permission.DELETE, path)
        node = self._node(path)
        _next_version(node.version, version, path)
        if node.children:
            raise ZooKeeperError(ErrorCode.NOT_EMPTY, path)
        parent.children -= 1
        self._pending[path] = None
        return Deleted(path)

    def _find(self, path: str) -> _PendingNode | None:
        if path in self._pending:
            return self._pending[path]
        node = self._nodes.get(path)
        if node is None:
            return None
        count = 0 if node.children is None else len(node.children)
        pending = _PendingNode(node.version, node.aversion, count, node.creates, node.owner, node.stored_acl)
        self._pending[path] = pending
        return pending

    def _node(self, path: str) -> _PendingNode:
        found = self._find(path)
        if found is None:
            raise ZooKeeperError(ErrorCode.NO_NODE, path)
        return found

    def _valid_node(self, path: str) -> _PendingNode:
        _check_path(path)
        return self._node(path)

    def _check_permission(self, node: _PendingNode, permission: Permission, path: str) -> None:
        self.acl_entries += len(node.acl)
        if not permits(node.acl, permission, self._identities):
            raise ZooKeeperError(ErrorCode.NO_AUTH, path)

    def _expanded(self, acl: tuple[Acl, ...], path: str) -> tuple[Acl, ...]:
        found = expanded(acl, self._identities)
        if found is not None and found is not OPEN:
            self._acl_bytes += acl_bytes(found)
            self.acl_entries += len(acl) + len(found)
        if found is None or self._acl_bytes > MAX_WRITE_ACL_BYTES:
            raise ZooKeeperError(ErrorCode.INVALID_ACL, path)
        return found


def _check_path(path: str) -> None:
    if why_invalid(path) is not None:
        raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, path)


def _next_version(version: int, expected: int, path: str) -> int:
    if expected not in (ANY_VERSION, version):
        raise ZooKeeperError(ErrorCode.BAD_VERSION, path)
    # -1 is skipped: as an expected version it means any (ZOOKEEPER-4743)
    return signed_32(version + 1) if version != -2 else 0
