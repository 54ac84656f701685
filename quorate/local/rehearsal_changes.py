"""Classifies the znodes that differ after a migration rehearsal by their cause (pure).

The rehearsal's controller is live, and its simulated brokers are in sync at once, so it changes the tree as any
controller would. Every difference that this does not explain is a failure.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final

import attrs

from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.topics import TopicZnode, decode_state, decode_topic

Contents = Mapping[str, bytes | None]
"""The data of each znode, by path."""

_NOT_COMPARED: Final = frozenset({paths.CONTROLLER, paths.CONTROLLER_EPOCH, paths.MIGRATION})
"""Znodes that always remain after a rollback."""
_NOTIFICATION_PREFIXES: Final = (f"{paths.CONFIG_CHANGES}/", f"{paths.DELETE_TOPICS}/")
_PARTITION_STATE_PATH: Final = re.compile(rf"{paths.TOPICS}/[^/]+/partitions/\d+/state")


@attrs.frozen(kw_only=True)
class Changes:
    """The differences from the original tree after the rollback."""

    unexplained: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    """Deleted znodes, as announced by `plan`: completed topic deletions, and configs without a topic."""
    states: tuple[str, ...] = ()
    """Partition states that were missing, or changed because absent brokers leave the ISR and live ones rejoin it."""
    reassigned: tuple[str, ...] = ()
    """Partitions whose reassignment ended, as `topic-index`."""


def _changed_paths(before: Contents, after: Contents) -> list[str]:
    """Returns the paths whose data or existence differs, except for notifications and `_NOT_COMPARED`."""
    return [
        path
        for path in sorted(before.keys() | after.keys())
        if path not in _NOT_COMPARED
        and not path.startswith(_NOTIFICATION_PREFIXES)
        and (path in after, after.get(path)) != (path in before, before.get(path))
    ]


def classify_changes(before: Contents, after: Contents, is_planned_removal: Callable[[str], bool]) -> Changes:
    """Classifies the znodes that differ between the original tree and the tree after the rollback."""
    changed = _changed_paths(before, after)
    removed = {path for path in changed if path not in after and is_planned_removal(path)}
    states = [path for path in changed if path in after and _PARTITION_STATE_PATH.fullmatch(path)]
    parents = {parent for path in (*states, *paths.PERSISTENT_PATHS) for parent in _with_parents(path)}
    unexplained: list[str] = []
    reassigned: list[str] = []
    for path in changed:
        is_new_parent = path in parents and path not in before and not after[path]
        if path in removed or is_new_parent or (path in after and _PARTITION_STATE_PATH.fullmatch(path)):
            continue
        if paths.parent(path) == paths.TOPICS and (ended := _ended_reassignments(path, before, after)):
            reassigned += ended
        else:
            unexplained.append(path)
    return Changes(
        unexplained=tuple(unexplained),
        removed=tuple(sorted(removed)),
        states=tuple(states),
        reassigned=tuple(reassigned),
    )


def _with_parents(path: str) -> list[str]:
    return [] if path == "/" else [path, *_with_parents(paths.parent(path))]


def _ended_reassignments(path: str, before: Contents, after: Contents) -> list[str]:
    """Returns the topic's partitions whose reassignment ended.

    The result is empty unless that is the only change to the topic's znode, and the new replicas are in sync.
    """
    name = paths.name(path)
    try:
        old, new = (
            _without_empty_reassignments(decode_topic(before.get(path))),
            _without_empty_reassignments(decode_topic(after.get(path))),
        )
        ended = {
            index
            for index in old.partitions
            if _is_reassigning(old, index) and not _is_reassigning(new, index)
        }
        for index in ended:
            if not set(old.adding.get(index, ())) <= set(
                decode_state(after.get(paths.state(name, index))).isr
            ):
                return []
    except ZnodeFormatError:
        return []
    targets = {
        index: tuple(
            replica for replica in old.partitions[index] if replica not in old.removing.get(index, ())
        )
        for index in ended
    }
    expected = attrs.evolve(
        old,
        partitions={**old.partitions, **targets},
        adding={index: ids for index, ids in old.adding.items() if index not in ended},
        removing={index: ids for index, ids in old.removing.items() if index not in ended},
    )
    return [f"{name}-{index}" for index in sorted(ended)] if new == expected else []


def _without_empty_reassignments(topic: TopicZnode) -> TopicZnode:
    """Returns the topic without empty reassignment lists, which mean the same as missing ones."""
    adding, removing = (
        {index: ids for index, ids in replicas.items() if ids} for replicas in (topic.adding, topic.removing)
    )
    return attrs.evolve(topic, adding=adding, removing=removing)


def _is_reassigning(topic: TopicZnode, index: int) -> bool:
    return index in topic.adding or index in topic.removing
