"""Reads Kafka's znodes from a running ZooKeeper ensemble, and compares two such reads (shell).

The tree is read level by level, with pipelined reads, while other clients may write. So the result is no consistent
snapshot: a second read detects concurrent writes (`differences`).
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Protocol

import attrs

from quorate.metadata.findings import Category
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.categories import category_of
from quorate.zookeeper.znodes import Tree, Znode

ROOTS: Final = (
    "/cluster",
    paths.CONTROLLER,
    paths.CONTROLLER_EPOCH,
    "/brokers",
    paths.CONFIG,
    "/admin",
    paths.ISR_CHANGES,
    paths.LOG_DIR_EVENTS,
    paths.PRODUCER_IDS,
    paths.FEATURE,
    paths.LITERAL_ACLS,
    paths.LITERAL_ACL_CHANGES,
    "/kafka-acl-extended",
    paths.PREFIXED_ACL_CHANGES,
    "/delegation_token",
    paths.MIGRATION,
    paths.CONSUMERS,
)
"""Kafka's top-level znodes; others below the chroot are ignored. Offsets of old consumers may be millions, and no
migration needs them: they are not read."""

PROGRESS_INTERVAL: Final = 1000
"""Znodes read between two progress reports."""


class Progress(Protocol):
    """Receives the progress of a read; totals grow while more znodes are found."""

    def __call__(self, category: Category, done: int, total: int) -> None: ...


def no_progress(category: Category, done: int, total: int) -> None:
    """Ignores progress."""


async def read_tree(zookeeper: ZooKeeper, *, progress: Progress = no_progress) -> dict[str, Znode]:
    """Reads Kafka's znodes, except those below `/consumers`. A znode that is deleted meanwhile may be missing.

    Raises:
        ZooKeeperError: a read failed; nothing was retried.
    """
    await zookeeper.sync()
    traversal = _Traversal(zookeeper=zookeeper, progress=progress)
    await traversal.level(["/", *ROOTS])
    await traversal.below([root for root in ROOTS if root in traversal.tree])
    return dict(sorted(traversal.tree.items()))


def differences(first: Tree, second: Tree) -> tuple[str, ...]:
    """The paths that were written between two reads. A parent is listed for its children only if no other difference
    explains their change: a child was created and deleted in between."""
    changed: list[str] = []
    explained: set[str] = set()
    for path in sorted({*first, *second}):
        before, after = first.get(path), second.get(path)
        if before is not None and after is not None:
            if before.stat.czxid != after.stat.czxid:
                explained.add(path)
            elif before.stat.mzxid == after.stat.mzxid:
                continue
        changed.append(path)
        explained.add(paths.parent(path))
    others = sorted((first.keys() & second.keys()) - explained)
    return (*changed, *(path for path in others if first[path].stat.pzxid != second[path].stat.pzxid))


@attrs.define(kw_only=True)
class _Traversal:
    """One traversal of the tree."""

    zookeeper: ZooKeeper
    progress: Progress
    tree: dict[str, Znode] = attrs.Factory(dict)
    _done: dict[Category, int] = attrs.Factory(dict)
    _total: dict[Category, int] = attrs.Factory(dict)

    async def below(self, parents: Sequence[str]) -> None:
        """Reads all descendants of `parents`, which were read already."""
        while parents:
            with_children = [
                path for path in parents if self.tree[path].stat.num_children and path != paths.CONSUMERS
            ]
            lists = await _read_in_batches(self.zookeeper.children_many, with_children)
            children = [
                f"{path}/{name}"
                for path, names in zip(with_children, lists, strict=True)
                for name in sorted(names or ())
            ]
            await self.level(children)
            parents = [path for path in children if path in self.tree]

    async def level(self, level: Sequence[str]) -> None:
        """Reads these znodes."""
        for path in level:
            category = category_of(path)
            self._total[category] = self._total.get(category, 0) + 1
        for start in range(0, len(level), PROGRESS_INTERVAL):
            piece = level[start : start + PROGRESS_INTERVAL]
            nodes = await self.zookeeper.get_many(piece)
            self.tree.update({node.path: node for node in nodes if node is not None})
            self._report(piece)

    def _report(self, piece: Sequence[str]) -> None:
        touched: dict[Category, None] = {}
        for path in piece:
            category = category_of(path)
            self._done[category] = self._done.get(category, 0) + 1
            touched[category] = None
        for category in touched:
            self.progress(category, self._done[category], self._total[category])


async def _read_in_batches[T](
    read: Callable[[Sequence[str]], Awaitable[list[T]]], znode_paths: Sequence[str]
) -> list[T]:
    responses: list[T] = []
    for start in range(0, len(znode_paths), PROGRESS_INTERVAL):
        responses += await read(znode_paths[start : start + PROGRESS_INTERVAL])
    return responses
