"""Converts the controller's changes into ZooKeeper multis, each with a check of the controller epoch (pure).

The writer of `kafka_znodes` maps changes to znodes. Here ZooKeeper is authoritative, not a copy, which requires more:

- The partition epoch is the version of the state znode. So every change of a partition writes its state exactly once,
  even if only its replicas change, and expects the version in the image. If another client wrote the state, the multi
  fails, and the controller reloads the metadata.
- `KnownZnodes` tracks which znodes exist: a write never creates an existing one (an empty config that Kafka left), nor
  sets a missing one.
- Several operations share an atomic multi. Only larger ones are split, in the writer's order, where each prefix is
  consistent (a topic without states is one that no controller has processed yet).
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode, check
from quorate.metadata.image.partition import PartitionRegistration, epoch_after
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.layout import WriteOptions, partition_state
from quorate.zookeeper.kafka_znodes.topics import encode_state
from quorate.zookeeper.kafka_znodes.writer import writes
from quorate.zookeeper.kafka_znodes.writes import Notify, Write
from quorate.zookeeper.znodes import (
    MAX_ZNODE_BYTES,
    Check,
    Create,
    Delete,
    Op,
    SetData,
    Stat,
    Tree,
    Znode,
    op_bytes,
    shortened,
)
from quorate.zookeeper_mode.core import Step

MAX_OPS: Final = 1_000
MAX_BYTES: Final = 512 * 1024
"""The size limit of a multi. ZooKeeper servers close the connection if a request exceeds 1 MiB (jute.maxbuffer)."""
_EXISTING: Final = Znode("", None, Stat(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0))
"""Placeholder for an existing znode."""


class Unwritable(Exception):
    """Raised when ZooKeeper cannot store a batch of changes. Nothing was sent, and `code` is the client's error."""

    def __init__(self, code: ErrorCode, why: str) -> None:
        super().__init__(why)
        self.code: Final = code


def _unreadable_topic(path: str) -> Unwritable:
    """Returns the error for a new topic whose znode exists but cannot be decoded, and so is not overwritten."""
    why = f"{path} already exists, and this controller cannot decode it"
    return Unwritable(ErrorCode.unknown_server_error, why)


class KnownZnodes:
    """The paths of existing znodes."""

    def __init__(self, tree: Tree, unreadable: Iterable[str] = ()) -> None:
        """`unreadable`: znodes whose data is not in the image, and would be lost by a write."""
        self.unreadable: Final = frozenset(unreadable)
        self._names: dict[str, set[str]] = {"/": set()}
        for path in tree:
            self._add(path)

    def __contains__(self, path: str) -> bool:
        return path in self._names

    def apply(self, ops: Iterable[Op]) -> None:
        """Applies ops that were or will be written. Notifications are not tracked."""
        for op in ops:
            match op:
                case Create(sequential=False):
                    self._add(op.path)
                case Delete():
                    self._names.pop(op.path, None)
                    self._names.get(paths.parent(op.path), set()).discard(paths.name(op.path))
                case _:
                    pass

    def subtree_for(self, write: Write) -> Tree:
        """The part of the tree that `Write.resolved` needs."""
        subtree: dict[str, Znode] = {}
        announced = [step.prefix for step in write.steps if isinstance(step, Notify)]
        for path in (*write.paths, *announced):
            while path != "/" and path not in subtree:
                if path in self._names:
                    subtree[path] = _EXISTING
                path = paths.parent(path)
        waiting = list(write.removes)
        while waiting:
            path = waiting.pop()
            if path in self._names:
                subtree[path] = _EXISTING
                waiting += [f"{path}/{name}" for name in self._names[path]]
        return subtree

    def _add(self, path: str) -> None:
        if path != "/" and path not in self._names:
            self._names[path] = set()
            self._names.setdefault(paths.parent(path), set()).add(paths.name(path))


def multis(
    steps: Iterable[Step],
    known: KnownZnodes,
    options: WriteOptions,
    fence: Check,
    znode_bytes: int = MAX_ZNODE_BYTES,
) -> Iterator[list[Op]]:
    """Yields the multis to send, in order, and updates `known`.

    `znode_bytes`: the limit of one op. A request above the servers' limit would end the controller role.

    Raises:
        Unwritable: a step cannot be written; `known` is invalid then.
    """
    batch: list[Op] = []
    size = 0
    for ops in _operations(steps, known, options, znode_bytes):
        step_bytes = sum(map(op_bytes, ops))
        if batch and (len(batch) + len(ops) > MAX_OPS or size + step_bytes > MAX_BYTES):
            yield [fence, *batch]
            batch, size = [], 0
        for op in ops:
            is_notification = isinstance(op, Create) and op.sequential
            if batch and not is_notification and (len(batch) >= MAX_OPS or size + op_bytes(op) > MAX_BYTES):
                yield [fence, *batch]
                batch, size = [], 0
            batch.append(op)
            size += op_bytes(op)
    if batch:
        yield [fence, *batch]


def _operations(
    steps: Iterable[Step], known: KnownZnodes, options: WriteOptions, znode_bytes: int
) -> Iterator[Sequence[Op]]:
    """Yields the ZooKeeper operations of each step that has any."""
    for step in steps:
        ops: list[Op] = []
        states = dict(_changed_states(step))
        for write in writes(step.before, step.after, options, step.changes):
            resolved = write.resolved(known.subtree_for(write)).ops
            known.apply(resolved)
            for op in resolved:
                if op.path in known.unreadable and _loses_data(op):
                    raise Unwritable(
                        ErrorCode.invalid_request,
                        f"{op.path} holds data that this controller cannot decode, and the write would lose it. "
                        "See the controller's log",
                    )
                if op_bytes(op) > znode_bytes:
                    raise Unwritable(
                        ErrorCode.invalid_request,
                        f"{shortened(op.path)} would have {op_bytes(op)} bytes, but ZooKeeper accepts at most "
                        f"{znode_bytes} in one znode, which holds all replicas of a topic. Use fewer partitions "
                        "or replicas or a smaller value, or migrate to a KRaft quorum",
                    )
                changed = states.pop(op.path, None) if isinstance(op, SetData) else None
                ops.append(op if changed is None else _conditional(op, changed[0]))
        ops += [
            SetData(
                path, encode_state(partition_state(after, options.controller_epoch)), before.partition_epoch
            )
            for path, (before, after) in states.items()
        ]
        if ops:
            yield ops


def _loses_data(op: Op) -> bool:
    """Whether the operation loses the znode's data. A topic's config is deleted with its topic, readable or not."""
    if isinstance(op, Delete):
        return not op.path.startswith(f"{paths.TOPIC_CONFIGS}/")
    return isinstance(op, SetData)


def check_new_topics(steps: Iterable[Step], known: KnownZnodes) -> None:
    """Checks that no new topic would overwrite an existing znode. Call it before `multis`.

    Raises:
        Unwritable: a step creates a topic whose znode exists.
    """
    deleted_paths: set[str] = set()
    for step in steps:
        deleted_paths.update(paths.topic(topic.name) for topic in step.changes.deleted_topics.values())
        for name in step.changes.created_topics.values():
            path = paths.topic(name)
            if path in known and path not in deleted_paths:
                raise _unreadable_topic(path)


def _changed_states(
    step: Step,
) -> Iterator[tuple[str, tuple[PartitionRegistration, PartitionRegistration]]]:
    """Yields the state path, and the old and new state, of each existing partition that changed."""
    for topic_id, partitions in step.changes.changed_topics.items():
        topic = step.before.topics.by_id(topic_id)
        if topic is None:
            continue
        for index, after in partitions.items():
            before = topic.partition(index)
            if before is None or before.partition_epoch == after.partition_epoch:
                continue
            check(
                after.partition_epoch == epoch_after(before.partition_epoch),
                f"one operation changed partition {index} of {topic.name} more than once",
            )
            yield paths.state(topic.name, index), (before, after)


def _conditional(op: Op, before: PartitionRegistration) -> Op:
    return attrs.evolve(op, version=before.partition_epoch) if isinstance(op, SetData) else op
