"""The inventories of Kafka's brokers for a recovery: `storage inspect` takes them, `recover` and `restore` read them.

They are the migration's inventories, of a broker in KRaft mode, with the sizes and ages that retention goes by.
"""

import contextlib
import os
import pathlib
import socket
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from quorate.admin.cli.errors import Refused
from quorate.admin.offline_migration import log_dirs, segments
from quorate.admin.offline_migration.effective import without_secrets
from quorate.admin.offline_migration.formats import DirectoryInventory, Extent, Inventory, read_inventory
from quorate.admin.offline_migration.host_blockers import Blocked, Blocker, raise_if_any
from quorate.admin.offline_migration.inspection import Inspection, ReplicaReader
from quorate.admin.offline_migration.log_dirs import Broker, LogDir, Progress
from quorate.admin.offline_migration.segments import Unreadable
from quorate.metadata.server.config.settings import InvalidSettings

INSPECT: Final = "quorate storage inspect server.properties --out FILE"
_UNREADABLE: Final = (
    "if another broker has this partition, move this replica's directory out of the log directory. Otherwise copy it, "
    "and move only the damaged file out. Then inspect again"
)


def inspect_kraft_broker(config: pathlib.Path, *, host: str, now_ms: int, progress: Progress) -> Inspection:
    """Reads the disks of a broker that was stopped or killed, and writes nothing there.

    Raises:
        Blocked, InvalidSettings
    """
    broker = log_dirs.read_broker(config, log_dirs.read_settings(config), in_kraft=True)
    raise_if_any(broker.id, log_dirs.running(broker))
    reader = ReplicaReader(progress, has_started=True)
    directories = tuple(_with_extents(reader.directory(one), one) for one in broker.directories)
    raise_if_any(broker.id, log_dirs.running(broker))  # it may have started meanwhile
    raise_if_any(broker.id, _blockers(broker, reader, directories))
    metadata_end, metadata_epoch = _metadata_log_end(broker)
    inventory = Inventory(
        broker_id=broker.id,
        cluster_id=broker.cluster_id,
        host=host,
        server_properties=str(config),
        taken_at_ms=now_ms,
        config=without_secrets(broker.settings),
        directories=directories,
        after_start=True,
        metadata_end=metadata_end,
        metadata_epoch=metadata_epoch,
    )
    return Inspection(inventory=inventory, warnings=tuple(reader.warnings))


def _blockers(
    broker: Broker, reader: ReplicaReader, directories: Sequence[DirectoryInventory]
) -> Iterator[Blocker]:
    # The broker itself goes on with a move between its log directories.
    yield from (one for one in log_dirs.unexpected_directories(broker) if one.code != "future")
    yield from (attrs.evolve(one, remedy=_UNREADABLE) for one in reader.blockers)
    for directory in directories:
        for replica in directory.replicas:
            if replica.topic_id is None and replica.end_offset > 0:
                yield Blocker(
                    code="no-topic-id",
                    path=f"{directory.path}/{replica.name}/{segments.TOPIC_ID_FILE}",
                    words="the file is missing or empty, so Kafka would set this replica aside with its messages",
                    remedy="copy that file from any other partition or replica of the topic, and inspect again",
                )


def _with_extents(inventory: DirectoryInventory, directory: LogDir) -> DirectoryInventory:
    extents = {one.name: _extent(f"{directory.path}/{one.name}") for one in inventory.replicas}
    with_messages = {name: extent for name, extent in extents.items() if extent is not None}
    return attrs.evolve(inventory, extents=with_messages, futures=directory.futures)


def _extent(replica: str) -> Extent | None:
    """Returns None for a replica without messages."""
    paths = [segments.segment_path(replica, base) for base in segments.numbered(os.listdir(replica), ".log")]
    sizes = {path: os.path.getsize(path) for path in paths}
    first = next((path for path, size in sizes.items() if size > 0), None)
    if first is None:
        return None
    return Extent(
        size_bytes=sum(sizes.values()),
        first_segment_bytes=sizes[first],
        first_segment_time_ms=segments.retention_time_ms(first),
    )


def metadata_log_of(inventory: Inventory) -> str:
    """Returns the path of the broker's copy of the metadata log."""
    return _metadata_log(inventory.file.get("metadata.log.dir"), inventory.directories[0].path)


def _metadata_log(configured: str | None, first_log_dir: str) -> str:
    return os.path.join(configured or first_log_dir, log_dirs.METADATA_LOG)


def _metadata_log_end(broker: Broker) -> tuple[int | None, int | None]:
    """Returns the end offset and the last epoch, or None for both if that log is gone or damaged."""
    path = _metadata_log(broker.settings.get("metadata.log.dir"), broker.directories[0].path)
    with contextlib.suppress(OSError, Unreadable):
        for base in segments.numbered(os.listdir(path), ".log")[-1:]:
            end = segments.read_log_end(path, [f"{base:020}.log"], base)
            return end.end_offset, max(end.batch_epoch, 0)
    return None, None


def read_inventories(paths: Sequence[pathlib.Path], cluster_id: str) -> tuple[Inventory, ...]:
    """Returns them by broker id, so that the order of the options changes no byte of the result.

    Raises:
        Refused: a file is not an inventory of this cluster, or a broker has two different ones.
    """
    found: dict[int, Inventory] = {}
    for path in paths:
        inventory = read_inventory(path)
        if not inventory.directories or any(one.extents is None for one in inventory.directories):
            why = "`migrate offline inspect` wrote it, and a recovery needs to know more"
        elif inventory.cluster_id != cluster_id:
            why = f"its broker belongs to cluster {inventory.cluster_id}, and this is cluster {cluster_id}"
        elif found.setdefault(inventory.broker_id, inventory) != inventory:
            why = f"another inventory of broker {inventory.broker_id} was given too"
        else:
            continue
        raise Refused(
            "This inventory cannot be used.",
            where=str(path),
            why=why,
            remedy=f"give one for each broker of this cluster, taken after its last stop: {INSPECT}",
        )
    return tuple(found[broker_id] for broker_id in sorted(found))


def check_still_true(inventories: Sequence[Inventory], progress: Progress) -> None:
    """Compares the inventories of this host with their disks. Of the others, the report can only show the age.

    Raises:
        Refused: a broker has served since its inventory was taken.
    """
    for inventory in inventories:
        fingerprints = {one.directory_id: one.fingerprint for one in inventory.directories}
        for directory in _local_directories(inventory):
            fingerprint = fingerprints.get(directory.meta.directory_id)
            if fingerprint is not None and not log_dirs.is_unchanged(directory, fingerprint, progress):
                raise Refused(
                    f"The inventory of broker {inventory.broker_id} is outdated.",
                    where=directory.path,
                    why="the partitions there have changed since it was taken",
                    remedy=f"stop all brokers, and inspect each one again: {INSPECT}",
                )


def _local_directories(inventory: Inventory) -> tuple[LogDir, ...]:
    config = pathlib.Path(inventory.server_properties)
    with contextlib.suppress(OSError, ValueError, Blocked, InvalidSettings):
        if inventory.host == socket.gethostname() and config.is_file():
            return log_dirs.read_broker(config, log_dirs.read_settings(config), in_kraft=True).directories
    return ()
