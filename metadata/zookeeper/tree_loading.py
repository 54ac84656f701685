"""Reads whole trees from a live ensemble, and loads them into one (shell, over `interface.ZooKeeper`)."""

import enum
from collections.abc import Callable, Iterator
from typing import Final

from quorate.metadata.zookeeper.interface import ZooKeeper
from quorate.metadata.zookeeper.paths import ROOT, child_of, is_reserved, parent_of
from quorate.metadata.zookeeper.znodes import (
    Create,
    ErrorCode,
    Op,
    SetData,
    Tree,
    Znode,
    ZooKeeperError,
    op_bytes,
)

_ATTEMPTS: Final = 8
_PATHS_AT_ONCE: Final = 5000
_MAX_MULTI_OPS: Final = 500
_MAX_MULTI_BYTES: Final = 500_000
"""Well below the server's limit of a request."""

Progress = Callable[[int], None]
"""Receives the number of processed znodes."""


class TreeChanging(Exception):
    """The tree changed during every attempt to read it."""


async def read_tree(
    zookeeper: ZooKeeper, root: str = ROOT, *, progress: Progress = lambda done: None
) -> dict[str, Znode]:
    """`root` and all below it, without ZooKeeper's own znodes. Empty if `root` is missing.

    The result is no consistent snapshot: it may or may not contain concurrent changes.
    """
    found: dict[str, Znode] = {}
    level = [root]
    while level:
        below: list[str] = []
        for first in range(0, len(level), _PATHS_AT_ONCE):
            paths = level[first : first + _PATHS_AT_ONCE]
            znodes = await zookeeper.get_many(paths)
            existing = {znode.path: znode for znode in znodes if znode is not None}
            found |= existing
            parents = [path for path, znode in existing.items() if znode.stat.num_children]
            for path, names in zip(parents, await zookeeper.children_many(parents), strict=True):
                below += [child_of(path, name) for name in names or ()]
            progress(len(found))
        level = [path for path in below if not is_reserved(path)]
    return found


async def read_stable_tree(
    zookeeper: ZooKeeper, root: str = ROOT, *, progress: Progress = lambda done: None
) -> dict[str, Znode]:
    """Repeats `read_tree` until two successive results are equal.

    Raises:
        TreeChanging: they never were.
    """
    last = await read_tree(zookeeper, root, progress=progress)
    for _ in range(_ATTEMPTS):
        await zookeeper.sync(root)
        again = await read_tree(zookeeper, root, progress=progress)
        if again == last:
            return again
        last = again
    raise TreeChanging


async def ensure_path(zookeeper: ZooKeeper, path: str, data: bytes | None = None) -> None:
    """Creates a persistent znode with `data`, and its parents, if missing."""
    if await zookeeper.exists(path) is not None:
        return
    above = parent_of(path)
    if above != ROOT:
        await ensure_path(zookeeper, above)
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


async def load_tree(
    zookeeper: ZooKeeper,
    tree: Tree,
    *,
    ephemerals: Ephemerals = Ephemerals.PERSISTENT,
    versions: bool = True,
    progress: Progress = lambda done: None,
) -> int:
    """Creates all znodes, and returns their number. Preserves paths, data (null or empty too), and with `versions` the
    data versions, which are Kafka's partition epochs. Does not preserve what the server assigns: zxids (so Kafka's
    broker epochs), times, owners, and the counters of sequential names.

    Raises:
        ZooKeeperError: NODE_EXISTS: a znode exists; those created before it stay.
    """
    created = 0
    batch: list[Op] = []
    size = 0
    for op, is_new in _ops(tree, ephemerals, versions=versions):
        if batch and (len(batch) >= _MAX_MULTI_OPS or size + op_bytes(op) > _MAX_MULTI_BYTES):
            await zookeeper.multi(batch)
            batch, size = [], 0
            progress(created)
        batch.append(op)
        created += is_new
        size += op_bytes(op)
    await zookeeper.multi(batch)
    return created


def _ops(tree: Tree, ephemerals: Ephemerals, *, versions: bool) -> Iterator[tuple[Op, bool]]:
    """(op, whether it creates a znode), parents first."""
    for path in sorted(tree):
        znode = tree[path]
        if path == ROOT or is_reserved(path):
            continue
        if znode.stat.ephemeral_owner and ephemerals is Ephemerals.SKIP:
            continue
        yield Create(path, znode.data), True
        for _ in range(znode.stat.version if versions else 0):
            yield SetData(path, znode.data), False
