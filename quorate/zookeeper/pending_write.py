"""Validates a ZooKeeper write or multi against the znode tree, and computes its changes without applying them (pure).

The ops of a multi see the effects of earlier ones, but no client sees any until all are applied. A failed write is
discarded, with its sequence numbers. If several errors apply, ZooKeeper's order decides (PrepRequestProcessor), since
it is visible to clients.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

import attrs

from quorate.metadata.steps import STEP_ITEMS, Steps, is_step_end
from quorate.zookeeper.acls import (
    OPEN,
    SCHEMES,
    Acl,
    Identity,
    Permission,
    acl_bytes,
    expanded,
    permits,
)
from quorate.zookeeper.paths import (
    MAX_PATH_BYTES,
    MAX_PATH_BYTES_TIMES_NAMES,
    MAX_PATH_NAMES,
    QUOTA,
    UNDELETABLE,
    parent_of,
    why_invalid,
)
from quorate.zookeeper.transactions import AclSet, Change, Checked, Created, DataSet, Deleted
from quorate.zookeeper.tree import ZnodeTree, signed_32, version_after
from quorate.zookeeper.znodes import (
    ANY_VERSION,
    Check,
    Create,
    Delete,
    ErrorCode,
    MultiFailed,
    Op,
    SetData,
    ZooKeeperError,
    path_bytes,
)

MAX_WRITE_ACL_BYTES: Final = 4 * 1024 * 1024
"""The limit for all ACLs of one write. With `auth` expanded, they may be far larger than the request."""


@attrs.frozen
class SetAcl:
    """An op that replaces a znode's ACL. It is not allowed in a multi."""

    path: str
    acl: tuple[Acl, ...]
    version: int = ANY_VERSION


@attrs.frozen
class InvalidCreate:
    """A create whose flags or TTL are invalid. In a multi it fails when its turn comes."""

    path: str


Write = Op | SetAcl | InvalidCreate


@attrs.define(eq=False)
class PendingNode:
    """The state of a znode that validation needs."""

    version: int
    aversion: int
    children: int
    creates: int
    owner: int
    acl: tuple[Acl, ...]
    data_bytes: int
    exists: bool = True


class PendingWrite:
    """Validates the ops of one session's write in order, without changing the tree."""

    def __init__(
        self,
        tree: ZnodeTree,
        session: int,
        identities: tuple[Identity, ...],
        overlay: Mapping[str, PendingNode] | None = None,
        *,
        is_full: bool = False,
        schemes: Collection[str] = SCHEMES,
    ) -> None:
        """Begins a write.

        `overlay` has the znodes that earlier, unapplied writes will change. With `is_full`, the tree must not grow.
        `schemes` are the schemes that a new ACL may use.
        """
        self._nodes: Final = tree.nodes
        self._session: Final = session
        self._identities: Final = identities
        self._overlay: Final = {} if overlay is None else overlay
        self._is_full: Final = is_full
        self._schemes: Final = schemes
        self.pending: Final[dict[str, PendingNode]] = {}
        """The znodes that it has read or changed."""
        self._acl_bytes = 0
        self._acl_entries = 0
        """Entries checked or stored in this step: they may cost more time than the ops."""

    def add(self, op: Write) -> Change:
        """Validates an op and returns its change. After a ZooKeeperError, this object cannot be used any more."""
        match op:
            case SetData():
                return self._set_data(op)
            case Create():
                return self._create(op)
            case Delete():
                return self._delete(op.path, op.version)
            case Check():
                return self._check(op.path, op.version)
            case SetAcl():
                return self._set_acl(op.path, op.acl, op.version)
            case InvalidCreate():
                raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, op.path)

    def _set_data(self, op: SetData) -> DataSet:
        path = op.path
        data_bytes = len(op.data or b"")
        node = self._valid_node(path)
        self._check_permission(node, Permission.WRITE, path)
        node.version = _next_version(node.version, op.version, path)
        self._check_growth(data_bytes > node.data_bytes, path)
        node.data_bytes = data_bytes
        return DataSet(path, op.data, node.version)

    def _check(self, path: str, version: int) -> Checked:
        node = self._valid_node(path)
        self._check_permission(node, Permission.READ, path)
        _next_version(node.version, version, path)
        return Checked(path)

    def _set_acl(self, path: str, acl: tuple[Acl, ...], version: int) -> AclSet:
        _check_path(path)
        stored = self._expanded(acl, path)
        node = self._node(path)
        self._check_permission(node, Permission.ADMIN, path)
        self._check_growth(self._is_full and acl_bytes(stored) > acl_bytes(node.acl), path)
        node.aversion, node.acl = _next_version(node.aversion, version, path), stored
        return AclSet(path, stored, node.aversion)

    def _create(self, op: Create) -> Created:
        path = op.path
        if "/" not in path or "\0" in path or (len(path) > MAX_PATH_NAMES and _is_too_long(path)):
            raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, path)
        if path.startswith(f"{QUOTA}/"):  # the znodes would set a quota that nothing enforces
            raise ZooKeeperError(ErrorCode.UNIMPLEMENTED, path)
        acl = self._expanded(op.acl, path)
        parent = self._node(parent_of(path))
        self._check_permission(parent, Permission.CREATE, path)
        if op.sequential:
            path += f"{parent.creates:010d}"
        _check_path(path)
        if self.find(path) is not None:
            raise ZooKeeperError(ErrorCode.NODE_EXISTS, path)
        if parent.owner:
            raise ZooKeeperError(ErrorCode.NO_CHILDREN_FOR_EPHEMERALS, path)
        self._check_growth(True, path)
        owner = self._session if op.ephemeral else 0
        parent.children += 1
        parent.creates = signed_32(parent.creates + 1)
        self.pending[path] = PendingNode(0, 0, 0, 0, owner, acl, len(op.data or b""))
        return Created(path, op.data, acl, owner, op.lifetime)

    def _delete(self, path: str, version: int) -> Deleted:
        if "/" not in path or "\0" in path or path in UNDELETABLE:
            raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, path)
        parent = self._node(parent_of(path))
        self._check_permission(parent, Permission.DELETE, path)
        node = self._node(path)
        _next_version(node.version, version, path)
        if node.children:
            raise ZooKeeperError(ErrorCode.NOT_EMPTY, path)
        return self.remove(path)

    def remove(self, path: str) -> Deleted:
        """Deletes an existing, childless znode for the server itself, whatever the ACLs say."""
        self._node(parent_of(path)).children -= 1
        self._node(path).exists = False
        return Deleted(path)

    def find(self, path: str) -> PendingNode | None:
        """The znode as this write sees it."""
        pending = self.pending.get(path)
        if pending is None:
            if (earlier := self._overlay.get(path)) is not None:
                pending = PendingNode(
                    earlier.version,
                    earlier.aversion,
                    earlier.children,
                    earlier.creates,
                    earlier.owner,
                    earlier.acl,
                    earlier.data_bytes,
                    earlier.exists,
                )
            elif (node := self._nodes.get(path)) is not None:
                count, size = len(node.children or ()), len(node.data or b"")
                pending = PendingNode(
                    node.version, node.aversion, count, node.creates, node.owner, node.stored_acl, size
                )
            else:
                return None
            self.pending[path] = pending
        return pending if pending.exists else None

    def _check_growth(self, grows: bool, path: str) -> None:
        if grows and self._is_full:
            raise ZooKeeperError(ErrorCode.QUOTA_EXCEEDED, path)

    def add_all(self, ops: Iterable[Write]) -> Steps[list[Change]]:
        """The changes of a multi.

        Raises:
            MultiFailed: an op is invalid.
        """
        changes: list[Change] = []
        for op in ops:
            try:
                changes.append(self.add(op))
            except ZooKeeperError as e:
                raise MultiFailed(e.code, e.path, len(changes)) from None
            if self._acl_entries >= STEP_ITEMS or is_step_end(len(changes)):
                self._acl_entries = 0
                yield
        return changes

    def _node(self, path: str) -> PendingNode:
        node = self.find(path)
        if node is None:
            raise ZooKeeperError(ErrorCode.NO_NODE, path)
        return node

    def _valid_node(self, path: str) -> PendingNode:
        _check_path(path)
        return self._node(path)

    def _check_permission(self, node: PendingNode, permission: Permission, path: str) -> None:
        self._acl_entries += len(node.acl)
        if node.acl is not OPEN and not permits(node.acl, permission, self._identities):
            raise ZooKeeperError(ErrorCode.NO_AUTH, path)

    def _expanded(self, acl: tuple[Acl, ...], path: str) -> tuple[Acl, ...]:
        stored = expanded(acl, self._identities, self._schemes)
        if stored is not None and stored is not OPEN:
            self._acl_bytes += acl_bytes(stored)
            self._acl_entries += len(acl) + len(stored)
        if stored is None or self._acl_bytes > MAX_WRITE_ACL_BYTES:
            raise ZooKeeperError(ErrorCode.INVALID_ACL, path)
        return stored


def _is_too_long(path: str) -> bool:
    size, names = path_bytes(path), path.count("/")
    return size > MAX_PATH_BYTES or names > MAX_PATH_NAMES or size * names > MAX_PATH_BYTES_TIMES_NAMES


def _check_path(path: str) -> None:
    if why_invalid(path) is not None:
        raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, path)


def _next_version(version: int, expected: int, path: str) -> int:
    if expected not in (ANY_VERSION, version):
        raise ZooKeeperError(ErrorCode.BAD_VERSION, path)
    return version_after(version)
