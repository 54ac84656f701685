"""Turns desired znode changes (put, remove, notify) into the create, set and delete ops of ZooKeeper multis.

ZooKeeper has no "create or set" and no recursive delete, so the right ops depend on the existing znodes. A `Write`
holds the desired state (`steps`), and the ops for the znodes that are assumed to exist (`ops`). After NO_NODE,
NODE_EXISTS or NOT_EMPTY, or an unknown outcome, the caller reads the actual znodes and computes new ops (`resolved`).
"""

from collections.abc import Iterable, Iterator
from typing import Final, Protocol

import attrs

from quorate.metadata.findings import Category
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.znodes import Create, Delete, Op, SetData, Tree, op_bytes

MAX_WRITE_OPS: Final = 500
"""The number of ops at which a write is split. A single step, or a notification, may exceed it."""
MAX_WRITE_BYTES: Final = 500_000
"""The size at which a write is split. ZooKeeper's default limit for a request is 1 MiB (jute.maxbuffer)."""


@attrs.frozen
class Put:
    """A step that makes a znode exist with this data. Missing parents are created with null data."""

    path: str
    data: bytes | None


@attrs.frozen
class Remove:
    """A step that removes a znode and its descendants, if they exist."""

    path: str


@attrs.frozen
class Notify:
    """A sequential znode that notifies brokers in ZooKeeper mode of a change. Duplicates are harmless."""

    prefix: str
    data: bytes


Step = Put | Remove | Notify


class ExistingZnodes(Protocol):
    """The existing znodes, actual or assumed."""

    def exists(self, path: str) -> bool: ...

    def below(self, path: str) -> list[str]:
        """The existing paths at and below `path`; children before their parents."""
        ...


@attrs.frozen(kw_only=True)
class Write:
    """One multi, without the version checks that the caller prepends (`/controller_epoch`, `/migration`)."""

    category: Category
    steps: tuple[Step, ...]
    ops: tuple[Op, ...]

    @property
    def size_bytes(self) -> int:
        """Approximate size in a request, in bytes."""
        return sum(map(op_bytes, self.ops))

    @property
    def paths(self) -> tuple[str, ...]:
        """The znodes that it puts or removes, without notifications."""
        return tuple(step.path for step in self.steps if not isinstance(step, Notify))

    @property
    def removes(self) -> tuple[str, ...]:
        """The roots of the subtrees that it removes."""
        return tuple(step.path for step in self.steps if isinstance(step, Remove))

    def resolved(self, tree: Tree) -> Write:
        """The same write, with ops for the actual znodes.

        `tree` must have all existing znodes of `paths`, their ancestors, and the descendants of `removes`.
        """
        return attrs.evolve(self, ops=tuple(_Plan(ChildIndex(tree)).ops(self.steps)))


class Writer:
    """Groups steps into writes. Each write assumes that all earlier ones were applied."""

    def __init__(self, existing: ExistingZnodes) -> None:
        self._plan: Final = _Plan(existing)

    def write(self, category: Category, steps: Iterable[Step]) -> Iterator[Write]:
        """Yields one write for the steps, several if they are too large, or none if they only notify.

        Steps are never split, and keep their order. A notification stays with the change before it.
        """
        batch: list[Step] = []
        ops: list[Op] = []
        size = 0
        has_changes = False
        for step in steps:
            step_ops = list(self._plan.ops([step]))
            step_bytes = sum(map(op_bytes, step_ops))
            is_full = len(ops) + len(step_ops) > MAX_WRITE_OPS or size + step_bytes > MAX_WRITE_BYTES
            if ops and is_full and not isinstance(step, Notify):
                yield Write(category=category, steps=tuple(batch), ops=tuple(ops))
                batch, ops, size = [], [], 0
            has_changes = has_changes or (bool(step_ops) and not isinstance(step, Notify))
            batch.append(step)
            ops += step_ops
            size += step_bytes
        if ops and has_changes:
            yield Write(category=category, steps=tuple(batch), ops=tuple(ops))


class _Plan:
    """Computes the ops of successive steps."""

    def __init__(self, existing: ExistingZnodes) -> None:
        self._existing = existing
        self._created: set[str] = {"/"}
        self._deleted: set[str] = set()

    def _exists(self, path: str) -> bool:
        return path in self._created or (path not in self._deleted and self._existing.exists(path))

    def ops(self, steps: Iterable[Step]) -> Iterator[Op]:
        for step in steps:
            match step:
                case Put():
                    yield from self._put(step)
                case Remove():
                    yield from self._remove(step.path)
                case Notify():
                    yield from self._ancestors(step.prefix)
                    yield Create(step.prefix, step.data, sequential=True)

    def _put(self, step: Put) -> Iterator[Op]:
        if self._exists(step.path):
            yield SetData(step.path, step.data)
            return
        yield from self._ancestors(step.path)
        self._mark_created(step.path)
        yield Create(step.path, step.data)

    def _ancestors(self, path: str) -> Iterator[Op]:
        parts = path.split("/")[1:-1]
        ancestors = ["/" + "/".join(parts[: i + 1]) for i in range(len(parts))]
        missing = []
        for ancestor in reversed(ancestors):
            if self._exists(ancestor):
                break
            missing.append(ancestor)
        for ancestor in reversed(missing):
            self._mark_created(ancestor)
            yield Create(ancestor, None)

    def _remove(self, path: str) -> Iterator[Op]:
        existing = [
            znode_path for znode_path in self._existing.below(path) if znode_path not in self._deleted
        ]
        existing += [
            znode_path
            for znode_path in self._created
            if (znode_path == path or znode_path.startswith(f"{path}/")) and znode_path not in existing
        ]
        for znode_path in sorted(existing, key=lambda candidate: (-candidate.count("/"), candidate)):
            self._created.discard(znode_path)
            self._deleted.add(znode_path)
            yield Delete(znode_path)

    def _mark_created(self, path: str) -> None:
        self._created.add(path)
        self._deleted.discard(path)
