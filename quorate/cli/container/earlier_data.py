"""Keeps a node in a container from starting empty while a volume has the data of an earlier cluster (shell).

That happens when the image, a mount path or a directory setting changes. The search covers the data directories of
the Apache, Confluent and Bitnami images and of this one, the surroundings of the node's own directory, and the top
levels of every volume.
On a host these paths may belong to other services, so only the image's entry point enables the search.
"""

import contextlib
import itertools
import os
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from quorate.metadata.command_errors import Refused
from quorate.metadata.path_checks import is_file
from quorate.metadata.reporting import Warn
from quorate.metadata.system import mount_point, mount_table
from quorate.raft.log import layout
from quorate.raft.log.identity import ENSEMBLE_FORMAT
from quorate.raft.log.retired import HAND_BACK, TAKE_OVER, Stage, SwapMark
from quorate.server.config.node import NodeConfig

_OWN_VOLUME: Final = "var/lib/quorate"
CONTROLLER_DIRECTORY: Final = f"{_OWN_VOLUME}/controller"
MEMBER_DIRECTORY: Final = f"{_OWN_VOLUME}/zookeeper"
_KAFKA_DIRECTORIES: Final = (
    "var/lib/kafka/data",
    "bitnami/kafka/data",
    "tmp/kafka-logs",
    "tmp/kraft-combined-logs",
    "tmp/kraft-controller-logs",
)
_ZOOKEEPER_DIRECTORIES: Final = (
    "data",
    "datalog",
    "var/lib/zookeeper/data",
    "var/lib/zookeeper/log",
    "bitnami/zookeeper/data",
)
_PATHS_IN_VOLUME: Final = (".", "data", "kafka/data", "zookeeper/data")
"""Where other images keep their data, relative to the root of their volume."""
_KERNEL_MOUNTS: Final = ("dev", "proc", "sys")
_MAX_ENTRIES: Final = 10_000
_MAX_IDENTITY_BYTES: Final = 4096
_MAX_SHOWN: Final = 4
_NODE_ID: Final = re.compile(r"^(?:(?:node|broker)\.id=)?(\d{1,10})\s*$", re.MULTILINE)
_TREE_FILE: Final = re.compile(r"(log|snapshot)\.[0-9a-f]+(\.gz|\.snappy)?")
_OLD_JOURNAL: Final = re.compile(r"journal\.[0-9a-f]{16}")
"""The log of a member of release 0.1."""


@attrs.frozen
class _Data:
    """A kind of data, and how the operator can keep using it."""

    description: str
    remedy: str


_KAFKA: Final = _Data(
    "the data of an Apache Kafka node",
    "run or repeat `storage take-over` as in\n"
    "docs/containers.md#take-over-a-kafka-controller, or go back to Kafka's image",
)
_ZOOKEEPER: Final = _Data(
    "the data of an Apache ZooKeeper server",
    "set ZOO_DATA_DIR and ZOO_DATA_LOG_DIR (dataDir and dataLogDir) to that server's\n"
    "directories, and import the data as in docs/ensemble-migration.md",
)
_CONTROLLER: Final = _Data(
    "a Quorate metadata log in another directory",
    "set KAFKA_METADATA_LOG_DIR (metadata.log.dir) to that directory",
)
_MEMBER: Final = _Data(
    "a Quorate member's log in another directory",
    "set ZOO_DATA_DIR (dataDir), or ZOO_DATA_LOG_DIR (dataLogDir) if you use one, to that directory",
)
_UNREADABLE: Final = _Data(
    "an unreadable directory that may hold a cluster's data", "let the container's user read that directory"
)


@attrs.define
class _Container:
    root: Path | None = None


_CONTAINER: Final = _Container()


def enable_search(root: Path) -> None:
    """Declares that this process runs in a container with this root directory."""
    _CONTAINER.root = root


def has_kafka_data(directory: Path) -> bool:
    """Tells whether a directory has the data of a Kafka node, even if a take-over has retired it."""
    return _inspect(directory, _metadata_in) is _KAFKA


def is_taken_over(directory: Path) -> bool:
    """Tells whether a take-over has retired this directory, so that Kafka cannot start on it."""
    with contextlib.suppress(OSError):
        mark = SwapMark.find(_read(directory / layout.META_PROPERTIES).encode())
        return mark is not None and (mark.command, mark.stage) == (TAKE_OVER, Stage.RETIRED)
    return False


def default_kafka_directory(root: Path) -> Path:
    """Returns the default directory of the Kafka image whose data this container has, or else the usual one."""
    directories = [root / path for path in _KAFKA_DIRECTORIES]
    if _inspect(directories[0], _metadata_in) is _CONTROLLER:
        return directories[0]
    return next(filter(has_kafka_data, directories), directories[0])


def is_static_voter(directory: Path) -> bool:
    with contextlib.suppress(OSError):  # the node reports that error
        return "quorate.static.voters=" in _read(directory / layout.META_PROPERTIES)
    return False


def check_controller_volumes(config: NodeConfig, warn: Warn) -> None:
    """Raises Refused if the controller has no log, and its container has that of a Kafka or Quorate node."""
    own = config.metadata_log_dir
    if _CONTAINER.root is None or (_has_run(own) and _inspect(own, _metadata_in) is not _KAFKA):
        return
    standard = [_CONTAINER.root / path for path in (CONTROLLER_DIRECTORY, *_KAFKA_DIRECTORIES)]
    candidates = _candidates(_CONTAINER.root, [own, *log_dirs(config), *standard], config.node_id)
    _refuse_if_found(own, candidates, _metadata_in)
    warn(list(_unused_volumes(standard[1:], [own])))


def log_dirs(config: NodeConfig) -> list[Path]:
    texts = [
        text.strip() for key in ("log.dirs", "log.dir") for text in config.static.get(key, "").split(",")
    ]
    return [Path(text).absolute() for text in texts if text]


def check_member_volumes(own: Path, data_dir: Path | None, member_id: int, warn: Warn) -> None:
    """Raises Refused if a member has no log in `own`, and its container has the data of a ZooKeeper server."""
    if _CONTAINER.root is None or _has_run(own):
        return
    configured = [Path(os.path.realpath(path)) for path in (own, data_dir or own)]
    if any(_inspect(path, _tree_in) for path in configured):
        return  # the member converts or refuses that data itself
    standard = [_CONTAINER.root / path for path in (MEMBER_DIRECTORY, *_ZOOKEEPER_DIRECTORIES)]
    _refuse_if_found(own, _candidates(_CONTAINER.root, [*configured, *standard], member_id), _tree_in)
    warn(list(_unused_volumes(standard[1:], configured)))


def _refuse_if_found(own: Path, candidates: Iterator[Path], data_in: Callable[[Path], _Data | None]) -> None:
    matches = {path: data for path in candidates if (data := _inspect(path, data_in))}
    if not matches:
        return
    first = next(iter(matches.values()))
    paths = [str(path) for path, data in matches.items() if data is first]
    raise Refused(
        f"This container has {first.description}.",
        where=", ".join(paths[:_MAX_SHOWN]),
        why=f"the node has no log of its own in {own}, so it would start empty",
        remedy=f"to keep the cluster, {first.remedy}.\n"
        "To start empty on purpose, unmount or replace that volume, or move the data off it",
    )


def _candidates(root: Path, directories: Sequence[Path], node_id: int) -> Iterator[Path]:
    """Yields the directories, then their parents, siblings and children, and then the top levels of each volume.

    Nodes may share a volume, so such a neighbor counts only if it is readable and has no other node's id.
    """
    yield from directories
    # A pod may inherit the claim of another chart, which numbered its nodes differently.
    yield from (root / _OWN_VOLUME / path for path in _PATHS_IN_VOLUME)
    parents = [directory.parent for directory in directories]
    for parent in dict.fromkeys([*directories, *parents, *_volumes(root)]):
        with contextlib.suppress(OSError):
            neighbors = [parent / name for name in (*_PATHS_IN_VOLUME, *layout.occupants(_names(parent)))]
            yield from (neighbor for neighbor in neighbors if _may_belong_to(node_id, neighbor))


def _may_belong_to(node_id: int, directory: Path) -> bool:
    try:
        owner = _NODE_ID.search(_read(directory / layout.META_PROPERTIES) or _read(directory / "myid"))
        return bool(_names(directory)) and (owner is None or int(owner[1]) == node_id)
    except OSError:
        return False


def _volumes(root: Path) -> Iterator[Path]:
    for path in sorted(map(Path, mount_table())):
        if root in path.parents and path.relative_to(root).parts[0] not in _KERNEL_MOUNTS:
            yield path


def _inspect(directory: Path, data_in: Callable[[Path], _Data | None]) -> _Data | None:
    try:
        return data_in(directory)
    except OSError:
        return _UNREADABLE


def _metadata_in(directory: Path) -> _Data | None:
    identity = _read(directory / layout.META_PROPERTIES)
    mark = SwapMark.find(identity.encode())
    if mark is not None and mark.command == (HAND_BACK if mark.stage is Stage.UNFINISHED else TAKE_OVER):
        return _KAFKA
    if "quorate.format=" in identity:
        return None if _is_member(identity) else _CONTROLLER
    return _KAFKA if "cluster.id" in identity or _names(directory / "__cluster_metadata-0") else None


def _tree_in(directory: Path) -> _Data | None:
    if _is_member(_read(directory / layout.META_PROPERTIES)) or any(
        map(_OLD_JOURNAL.fullmatch, _names(directory))
    ):
        return _MEMBER
    if any(map(_TREE_FILE.fullmatch, _names(directory / "version-2"))):
        return _ZOOKEEPER
    return None


def _is_member(identity: str) -> bool:
    return f"quorate.format={ENSEMBLE_FORMAT}" in identity.splitlines()


def _has_run(directory: Path) -> bool:
    """Tells whether a node has used the directory. One whose files were set aside is empty on purpose."""
    try:
        names = _names(directory)
    except OSError:
        return True  # the node reports that error
    return layout.META_PROPERTIES in names or any(name.startswith(layout.SET_ASIDE_PREFIX) for name in names)


def _unused_volumes(directories: Sequence[Path], used: Sequence[Path]) -> Iterator[str]:
    """Describes the volumes at other images' paths on which this node stores nothing."""
    for volume in sorted(set(map(mount_point, directories)) - set(map(mount_point, used))):
        if volume.name not in ("", "tmp"):
            yield f"the volume at {volume} is unused: this node stores its data in {used[0]}"


def _names(directory: Path) -> list[str]:
    try:
        with os.scandir(directory) as entries:
            return sorted(entry.name for entry in itertools.islice(entries, _MAX_ENTRIES))
    except FileNotFoundError, NotADirectoryError:
        return []


def _read(path: Path) -> str:
    if not is_file(path):
        return ""
    with path.open("rb") as file:
        return file.read(_MAX_IDENTITY_BYTES).decode(errors="replace")
