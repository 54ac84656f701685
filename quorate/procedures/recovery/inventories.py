"""Takes, loads and validates the broker inventories for a quorum recovery. An inventory lists the replicas on a
stopped Kafka broker's disks. `storage inspect` takes it, and `storage recover` and `storage restore` read it.

They are the migration's inventories, of a broker in KRaft mode, with the sizes and ages that retention goes by.
"""

import contextlib
import os
import pathlib
import socket
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from quorate.disks.kafka_disks import log_dirs, segments
from quorate.disks.kafka_disks.effective import without_secrets
from quorate.disks.kafka_disks.host_blockers import Blocked, host_blocker, raise_if_any
from quorate.disks.kafka_disks.inspection import Inspection, ReplicaReader
from quorate.disks.kafka_disks.inventory import (
    DirectoryInventory,
    EpochStart,
    Extent,
    Inventory,
    read_inventory,
)
from quorate.disks.kafka_disks.log_dirs import Broker, LogDir, Progress
from quorate.disks.kafka_disks.segments import Unreadable
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.findings import Finding
from quorate.metadata.path_checks import is_file
from quorate.raft.log.layout import snapshot_id_of
from quorate.server.config.settings import InvalidSettings

INSPECT: Final = "quorate storage inspect server.properties --out FILE"
_NEWEST_EPOCHS: Final = 7
"""How many of a replica's newest leader epochs an inventory records, in addition to the oldest."""
_UNREADABLE_REMEDY: Final = (
    "if another broker has this partition, move all files out of this replica's directory except partition.metadata. "
    "Otherwise copy the directory, and move only the damaged file out. Then inspect again"
)


def inspect_kraft_broker(
    config: pathlib.Path, *, host: str, now_ms: int, progress: Progress, up_since_ms: int | None = None
) -> Inspection:
    """Reads the disks of a broker that was stopped or killed, and writes nothing there.

    Raises:
        Blocked, InvalidSettings
    """
    broker = _read_broker(config)
    raise_if_any(broker.id, log_dirs.running(broker))
    reader = ReplicaReader(progress, has_started=True, drops_lost_epochs=True, up_since_ms=up_since_ms)
    directories = tuple(_with_extents(reader.directory(log_dir), log_dir) for log_dir in broker.directories)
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


def _read_broker(config: pathlib.Path) -> Broker:
    """Reads a broker's configuration and log directories. Like Kafka, it resolves paths against the working
    directory.
    """
    settings = log_dirs.read_settings(config)
    for key in settings.keys() & {"log.dirs", "log.dir", "metadata.log.dir"}:
        settings[key] = ",".join(map(os.path.abspath, split_list(settings[key])))
    return log_dirs.read_broker(config, settings, in_kraft=True)


def _blockers(
    broker: Broker, reader: ReplicaReader, directories: Sequence[DirectoryInventory]
) -> Iterator[Finding]:
    # The broker itself goes on with a move between its log directories.
    yield from (blocker for blocker in log_dirs.unexpected_directories(broker) if blocker.code != "future")
    yield from (attrs.evolve(blocker, remedy=_UNREADABLE_REMEDY) for blocker in reader.blockers)
    for directory in directories:
        for replica in directory.replicas:
            if replica.topic_id is None and replica.end_offset > 0:
                yield host_blocker(
                    code="no-topic-id",
                    path=f"{directory.path}/{replica.name}/{segments.TOPIC_ID_FILE}",
                    message="the file is missing or empty, so Kafka would set this replica aside with its messages",
                    remedy="copy that file from any other partition or replica of the topic, and inspect again",
                )


def _with_extents(inventory: DirectoryInventory, directory: LogDir) -> DirectoryInventory:
    starts = log_dirs.checkpoint(directory, log_dirs.START_OFFSETS)
    extents = {
        replica.name: _extent(f"{directory.path}/{replica.name}", starts.get(replica.name))
        for replica in inventory.replicas
    }
    with_messages = {name: extent for name, extent in extents.items() if extent is not None}
    return attrs.evolve(inventory, extents=with_messages, futures=directory.futures)


def _extent(replica: str, start_offset: int | None) -> Extent | None:
    """Reads a replica's sizes, age and epoch history. Returns None if it has no messages."""
    bases = segments.file_offsets(os.listdir(replica), ".log")
    sizes = [os.path.getsize(segments.segment_path(replica, base)) for base in bases]
    starts_before = start_offset is not None and 0 <= start_offset < min(bases, default=0)
    if not any(sizes) and not starts_before:
        return None
    first = next((at for at, size in enumerate(sizes) if size > 0), 0)
    return Extent(
        size_bytes=sum(sizes),
        first_segment_bytes=sizes[first],
        first_segment_time_ms=segments.largest_timestamp_ms(segments.segment_path(replica, bases[first])),
        starts_before_its_files=starts_before,
        epoch_starts=_epoch_starts(replica),
    )


def _epoch_starts(replica: str) -> tuple[EpochStart, ...]:
    starts = [
        EpochStart(epoch, offset)
        for epoch, offset in segments.read_epochs(replica)
        if 0 <= epoch < 2**31 and 0 <= offset < 2**63
    ]
    oldest, later = starts[:1], starts[1:]
    return (*oldest, *later[-_NEWEST_EPOCHS:])


def metadata_log_of(inventory: Inventory) -> str:
    """Returns the path of the broker's copy of the metadata log."""
    return _metadata_log(inventory.file.get("metadata.log.dir"), inventory.directories[0].path)


def _metadata_log(configured: str | None, first_log_dir: str) -> str:
    return os.path.join(configured or first_log_dir, log_dirs.METADATA_LOG)


def _metadata_log_end(broker: Broker) -> tuple[int | None, int | None]:
    """Returns the end offset and the last epoch, or None for both if that log is gone or damaged."""
    path = _metadata_log(broker.settings.get("metadata.log.dir"), broker.directories[0].path)
    with contextlib.suppress(OSError, Unreadable):
        for base in segments.file_offsets(os.listdir(path), ".log")[-1:]:
            end = segments.read_log_end(path, [f"{base:020}.log"], base)
            # The last segment may be empty, after it was rolled or a snapshot was fetched.
            in_checkpoint = [epoch for epoch, _ in segments.read_epochs(path)]
            of_snapshots = [
                snapshot.epoch for name in os.listdir(path) if (snapshot := snapshot_id_of(name)) is not None
            ]
            return end.end_offset, max([0, end.batch_epoch, *in_checkpoint, *of_snapshots])
    return None, None


def read_inventories(paths: Sequence[pathlib.Path], cluster_id: str) -> tuple[Inventory, ...]:
    """Reads inventories, and sorts them by broker id, so that the order of the options cannot affect the result.

    Raises:
        Refused: a file is not an inventory of this cluster, or a broker has two different ones.
    """
    by_broker: dict[int, Inventory] = {}
    for path in paths:
        inventory = read_inventory(path, "storage inspect")
        if not inventory.directories or any(log_dir.extents is None for log_dir in inventory.directories):
            why = "`migrate offline inspect` wrote it, and a recovery needs to know more"
        elif inventory.cluster_id != cluster_id:
            why = f"its broker belongs to cluster {inventory.cluster_id}, and this is cluster {cluster_id}"
        elif by_broker.setdefault(inventory.broker_id, inventory) != inventory:
            why = f"another inventory of broker {inventory.broker_id} was given too"
        else:
            continue
        raise Refused(
            "This inventory cannot be used.",
            where=str(path),
            why=why,
            remedy=f"give one for each broker of this cluster, taken after its last stop: {INSPECT}",
        )
    return tuple(by_broker[broker_id] for broker_id in sorted(by_broker))


def check_local_inventories_current(inventories: Sequence[Inventory], progress: Progress) -> None:
    """Checks that the inventories taken on this host still match their disks. Those of other hosts cannot be
    checked.

    Raises:
        Refused: a broker has served since its inventory was taken.
    """
    for inventory in inventories:
        fingerprints = {log_dir.directory_id: log_dir.fingerprint for log_dir in inventory.directories}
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
        if inventory.host == socket.gethostname() and is_file(config):
            return _read_broker(config).directories
    return ()
