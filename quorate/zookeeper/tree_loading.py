"""Dumps a znode tree with its ACLs from a running ZooKeeper ensemble, and loads a tree into one (shell).

It also advances the sequence counters of loaded znodes, and creates a path with its missing parents. Loaded
znodes get their ACLs from the client's ACL rule.
"""

import enum
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Final, Protocol

import attrs

from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.paths import ROOT, child_of, is_reserved, parent_of
from quorate.zookeeper.sequence import NUMBER
from quorate.zookeeper.tree import sequence_counter
from quorate.zookeeper.tree_dump import Dump
from quorate.zookeeper.znodes import (
    Create,
    Delete,
    ErrorCode,
    Op,
    SetData,
    Tree,
    Znode,
    ZooKeeperError,
    op_bytes,
)

COUNTER_STEPS: Final = 1_000_000
"""The default limit of `counter_steps`."""
_MAX_READS: Final = 9
_MAX_ZNODES_READ: Final = 200_000
"""A tree is always read twice. Further reads stop once this many znodes have been read in total."""
_PATHS_PER_BATCH: Final = 5000
_MAX_MULTI_OPS: Final = 500
_MAX_MULTI_BYTES: Final = 500_000
"""The size limit of one multi, well below the server's request limit."""
_SEQUENTIAL: Final = re.compile(NUMBER)

Progress = Callable[[int], None]
"""Receives the number of processed znodes."""


class AclReader(ZooKeeper, Protocol):
    async def acls_many(self, paths: Sequence[str]) -> list[tuple[Acl, ...] | None]: ...


async def read_tree(
    zookeeper: ZooKeeper,
    root: str = ROOT,
    *,
    denied: set[str] | None = None,
    progress: Progress = lambda done: None,
) -> dict[str, Znode]:
    """Reads `root` and all below it, without ZooKeeper's own znodes. The result is empty if `root` is missing.

    The result is no consistent snapshot: it may or may not contain concurrent changes.
    `denied` collects the znodes that the client may not read. Without it they raise NO_AUTH.
    """
    tree: dict[str, Znode] = {}
    level = [root]
    while level:
        child_paths: list[str] = []
        for first in range(0, len(level), _PATHS_PER_BATCH):
            znodes = await _read_permitted(
                zookeeper.get_many, level[first : first + _PATHS_PER_BATCH], denied
            )
            existing = {znode.path: znode for znode in znodes if znode is not None}
            tree |= existing
            parents = [path for path, znode in existing.items() if znode.stat.num_children]
            lists = await _read_permitted(zookeeper.children_many, parents, denied)
            for path, names in zip(parents, lists, strict=True):
                child_paths += [child_of(path, name) for name in names or ()]
            progress(len(tree))
        level = [path for path in child_paths if not is_reserved(path)]
    return tree


async def _read_permitted[T](
    read: Callable[[Sequence[str]], Awaitable[list[T | None]]], paths: Sequence[str], denied: set[str] | None
) -> list[T | None]:
    """Reads the paths, and adds unreadable ones to `denied`. One denial fails a whole read, so it bisects the list."""
    try:
        return await read(paths)
    except ZooKeeperError as error:
        if error.code is not ErrorCode.NO_AUTH or denied is None:
            raise
    if len(paths) == 1:
        denied.add(paths[0])
        return [None]
    half = len(paths) // 2
    return await _read_permitted(read, paths[:half], denied) + await _read_permitted(
        read, paths[half:], denied
    )


async def read_dump(
    zookeeper: AclReader, *, with_acls: bool = True, progress: Progress = lambda done: None
) -> Dump:
    """Reads the tree until two reads are equal: it was then the same at every moment between them.

    If they never are, the result has the last read, and names what differed.
    """
    tree: dict[str, Znode] = {}
    acls: dict[str, tuple[Acl, ...]] = {}
    denied: set[str] = set()
    changed: list[str] = []
    for reads in range(1, _MAX_READS + 1):
        await zookeeper.sync()
        denied.clear()
        last, tree = tree, await read_tree(zookeeper, denied=denied, progress=progress)
        changed = sorted(path for path in last.keys() | tree.keys() if last.get(path) != tree.get(path))
        acls_to_read = [
            path
            for path in changed
            if with_acls and path in tree and not _has_same_acl(last.get(path), tree[path])
        ]
        for path, acl in zip(
            acls_to_read, await _read_permitted(zookeeper.acls_many, acls_to_read, denied), strict=True
        ):
            if acl is None:
                del tree[path]  # it is gone; without its ACL it would be loaded open to all
            else:
                acls[path] = OPEN if acl == OPEN else acl
        if reads > 1 and (not changed or reads * len(tree) > _MAX_ZNODES_READ):
            break
    for path in list(tree):
        if parent_of(path) not in tree:
            del tree[path]
    await _update_counters(zookeeper, tree, changed)
    protected = {path: acls[path] for path in tree if acls[path] is not OPEN} if with_acls else None
    return Dump(tree, protected, changed=tuple(changed), unreadable=tuple(sorted(denied)))


def _has_same_acl(before: Znode | None, current: Znode) -> bool:
    return before is not None and (before.stat.czxid, before.stat.aversion) == (
        current.stat.czxid,
        current.stat.aversion,
    )


async def _update_counters(zookeeper: ZooKeeper, tree: dict[str, Znode], changed: Sequence[str]) -> None:
    """Rereads the sequence counters of changed znodes' parents, which were read before their children and may lag."""
    parents = sorted({parent_of(path) for path in changed} & tree.keys())
    for current in await _read_permitted(zookeeper.get_many, parents, set()):
        if current is not None and current.stat.czxid == (before := tree[current.path]).stat.czxid:
            stat = attrs.evolve(
                before.stat, cversion=current.stat.cversion, num_children=current.stat.num_children
            )
            tree[current.path] = attrs.evolve(before, stat=stat)


async def ensure_path(zookeeper: ZooKeeper, path: str, data: bytes | None = None) -> None:
    """Creates a persistent znode with `data`, and its parents, if missing."""
    if await zookeeper.exists(path) is not None:
        return
    parent = parent_of(path)
    if parent != ROOT:
        await ensure_path(zookeeper, parent)
    try:
        await zookeeper.create(path, data)
    except ZooKeeperError as error:
        if error.code is not ErrorCode.NODE_EXISTS:
            raise


class Ephemerals(enum.StrEnum):
    """How to load ephemeral znodes, whose sessions do not exist in the target."""

    PERSISTENT = "persistent"
    """Load them as persistent znodes, which stay until deleted."""
    SKIP = "skip"


def loaded_paths(tree: Tree, ephemerals: Ephemerals) -> list[str]:
    """The znodes that a load creates, parents first."""
    skips = ephemerals is Ephemerals.SKIP
    return [
        path
        for path in sorted(tree)
        if path != ROOT and not is_reserved(path) and not (skips and tree[path].stat.ephemeral_owner)
    ]


def counter_steps(tree: Tree, paths: Sequence[str], limit: int) -> tuple[dict[str, int], dict[str, int]]:
    """Returns how far each sequence counter lags once `paths` are created: first those within `limit`, then the
    rest.

    No request sets a counter. A step is the creation and the deletion of a child. The parents of sequential znodes come
    first, because their next names could collide.
    """
    children = Counter(map(parent_of, paths))
    queues = {parent_of(path) for path in paths if _SEQUENTIAL.search(path)}
    behind = {
        path: steps
        for path in (ROOT, *paths)
        if path in tree and (steps := sequence_counter(tree[path].stat) - children[path]) > 0
    }
    fitting: dict[str, int] = {}
    for path in sorted(behind, key=lambda path: (path not in queues, behind[path])):
        if behind[path] <= limit:
            limit -= behind[path]
            fitting[path] = behind.pop(path)
    return fitting, behind


async def load_tree(
    zookeeper: ZooKeeper,
    tree: Tree,
    *,
    ephemerals: Ephemerals = Ephemerals.PERSISTENT,
    versions: bool = True,
    counters: Mapping[str, int] | None = None,
    progress: Progress = lambda done: None,
) -> int:
    """Creates a tree's znodes (`loaded_paths`) in an ensemble, and returns their number.

    It preserves paths and data, including null and empty data. With `versions` it also preserves data versions,
    which are Kafka's partition epochs. The server assigns new zxids (and so broker epochs), times and owners.
    `counters` has the result of `counter_steps`: how far to advance each sequence counter.

    Raises:
        ZooKeeperError: NODE_EXISTS: a znode exists; those created before it stay.
    """
    created = 0
    batch: list[Op] = []
    size = 0
    for op, is_new in _ops(tree, ephemerals, counters or {}, versions=versions):
        if batch and (len(batch) >= _MAX_MULTI_OPS or size + op_bytes(op) > _MAX_MULTI_BYTES):
            await zookeeper.multi(batch)
            batch, size = [], 0
            progress(created)
        batch.append(op)
        created += is_new
        size += op_bytes(op)
    await zookeeper.multi(batch)
    return created


def _ops(
    tree: Tree, ephemerals: Ephemerals, counters: Mapping[str, int], *, versions: bool
) -> Iterator[tuple[Op, bool]]:
    """Yields each op of a load, parents first, and whether it creates a znode of the tree."""
    if ROOT in tree and tree[ROOT].data:
        yield SetData(ROOT, tree[ROOT].data), False
    for path in (ROOT, *loaded_paths(tree, ephemerals)):
        if path != ROOT:
            znode = tree[path]
            # Only the last write carries the data, because a version can be in the millions.
            version = znode.stat.version if versions else 0
            yield Create(path, b"" if version > 0 else znode.data), True
            for new_version in range(1, version + 1):
                yield SetData(path, znode.data if new_version == version else b""), False
        child = child_of(path, "0")  # its own children come later
        for _ in range(counters.get(path, 0)):
            yield Create(child), False
            yield Delete(child), False
