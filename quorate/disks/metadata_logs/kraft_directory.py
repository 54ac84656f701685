"""Reads a stopped Kafka controller's metadata directory for `storage import-kraft`, and creates such a directory
for `storage export-kraft`.

    meta.properties                          cluster id, node id and directory id
    bootstrap.checkpoint                     the initial records of a new quorum
    __cluster_metadata-0/
      <20 digits>.log                        segments: batches in Kafka's format; the next start truncates a torn end
      <20 digits>-<10 digits>.checkpoint     snapshots
      quorum-state                           the epoch, the leader and the vote
      leader-epoch-checkpoint, partition.metadata

Reading changes nothing, and is refused while a process holds the lock. A directory is only created where there is none.
"""

import contextlib
import json
import os
import uuid
from collections.abc import Iterable, Iterator
from pathlib import Path

import attrs

from quorate.disks.metadata_logs import kraft_log
from quorate.disks.metadata_logs.kraft_log import PARTITION
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.files import RealFiles, replace_file, write_fully
from quorate.metadata.ids import (
    LOG_START,
    METADATA_TOPIC_ID,
    Epoch,
    NodeId,
    Offset,
    OffsetAndEpoch,
    ReplicaKey,
    uuid_to_text,
)
from quorate.metadata.path_checks import exists, is_dir
from quorate.metadata.records.kafka_format import KafkaBatch, decoded
from quorate.raft.core.voters import VoterSet
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import refuse_retired
from quorate.raft.log.layout import (
    BOOTSTRAP,
    META_PROPERTIES,
    QUORUM_STATE,
    occupants,
    segment_name,
    snapshot_name,
)
from quorate.server.config.files import escaped


class KraftDirectoryRefused(StorageRefused):
    """The directory does not belong to a Kafka controller, or cannot be used."""


@attrs.frozen(kw_only=True)
class KraftDirectory:
    """The contents of a stopped Kafka controller's metadata directory."""

    path: Path
    """The directory of its segments and snapshots."""
    cluster_id: str
    replica: ReplicaKey
    voters: VoterSet
    """The last voters of its log, or those of a static quorum. Empty if they are unknown."""
    snapshot_id: OffsetAndEpoch | None
    """The id of the newest snapshot."""
    end: OffsetAndEpoch
    """The end of its intact log."""
    known_epoch: Epoch
    """The highest known epoch, including that of the quorum-state file."""
    torn: str | None
    """Describes the torn write at the end of the last segment, which is ignored, or None if there is none."""

    def snapshot_batches(self) -> Iterator[KafkaBatch]:
        """Yields the batches of the newest snapshot, if there is one, including its header and footer."""
        if self.snapshot_id is not None:
            yield from map(decoded, kraft_log.snapshot_batches(self.path, self.snapshot_id))

    def log_batches(self) -> Iterator[KafkaBatch]:
        """The intact batches after the newest snapshot."""
        start = LOG_START.offset if self.snapshot_id is None else self.snapshot_id.offset
        return map(decoded, LogFiles.at(self.path).batches(start) if self.end.offset > start else ())


def read_kraft_directory(directory: Path) -> KraftDirectory:
    """Reads a directory (`metadata.log.dir`, or the partition's in it) and checks its newest snapshot and log.

    Raises:
        KraftDirectoryRefused: it is not such a directory, it is locked, or its log is damaged before the end.
    """
    refuse_retired(directory)
    path = kraft_log.log_directory(directory)
    meta_path = kraft_log.node_directory(path) / META_PROPERTIES
    if not exists(meta_path) or not is_dir(path):
        raise KraftDirectoryRefused(
            "This is not a metadata directory of an Apache Kafka controller",
            where=directory,
            why=f"there is no {META_PROPERTIES} in it or next to it",
            remedy=f"name the metadata.log.dir of a stopped controller: the one that holds {PARTITION}",
        )
    if kraft_log.is_quorate_directory(meta_path.parent):
        LogFiles(path=meta_path.parent, segments=(), snapshots=()).refuse_member()
        raise KraftDirectoryRefused(
            "This is already a directory of a Quorate controller",
            where=meta_path,
            why="its meta.properties has quorate.format",
            remedy="start a controller on it, or copy it; there is nothing to import",
        )
    if (process := kraft_log.running_on(path)) is not None:
        raise KraftDirectoryRefused(
            "A process is using this directory",
            where=meta_path.parent,
            why=f"its lock is held by process {process}",
            remedy="stop that controller first: its later writes would be missing",
        )
    try:
        info = kraft_log.describe(path)
    except kraft_log.KraftDamaged as error:
        raise KraftDirectoryRefused(
            "This log cannot be imported",
            where=str(error.where),
            why=str(error.why),
            remedy="import another controller's directory: every voter has the whole log",
        ) from error
    log = info.log
    return KraftDirectory(
        path=path,
        cluster_id=info.meta.cluster_id,
        replica=ReplicaKey(info.meta.node_id, info.meta.directory_id),
        voters=info.voters,
        snapshot_id=next((id for id in reversed(log.snapshots) if id.offset > 0), None),
        end=log.end,
        known_epoch=Epoch(max(log.end.epoch, 0 if info.election is None else info.election.epoch)),
        torn=None if log.torn is None else f"{log.torn.name}, byte {log.torn.position}: {log.torn.reason}",
    )


# ---- writing one --------------------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class KraftPlan:
    """The directory to create. Batches are already in Kafka's format."""

    directory: Path
    cluster_id: str
    node_id: NodeId
    directory_id: uuid.UUID
    bootstrap: bytes
    snapshot: tuple[OffsetAndEpoch, Iterable[bytes]] | None
    log_start: Offset
    log: Iterable[bytes]
    epochs: tuple[tuple[Epoch, Offset], ...]
    """The start offset of each epoch in the log."""
    epoch: Epoch
    """The epoch at the controllers' first start. Elections use later ones."""
    static_voters: tuple[NodeId, ...] | None
    """The voter ids of a static quorum (kraft.version 0), or None if the voters are stored in the log."""
    leader_id: NodeId | None = None
    voted: ReplicaKey | None = None


def make_kraft_directory(plan: KraftPlan) -> None:
    """Creates a Kafka controller's directory. `meta.properties` is written last, to mark it as complete.

    Raises:
        KraftDirectoryRefused: the target is not empty.
    """
    refuse_retired(plan.directory)
    if exists(plan.directory) and occupants(os.listdir(plan.directory)):
        raise KraftDirectoryRefused(
            "The directory is not empty",
            where=plan.directory,
            why="existing files are never overwritten",
            remedy="name another directory, or move this one away",
        )
    replace_file(RealFiles(), plan.directory / META_PROPERTIES, write_kraft_files(plan))


def write_kraft_files(plan: KraftPlan) -> bytes:
    """Writes all files except `meta.properties`, and returns the content of that one."""
    files, path = RealFiles(), plan.directory / PARTITION
    files.make_directory(path)
    if plan.snapshot is not None:
        snapshot_id, parts = plan.snapshot
        _write(path / snapshot_name(snapshot_id), parts)
    _write(path / segment_name(plan.log_start), plan.log)
    epochs = "".join(f"{epoch} {offset}\n" for epoch, offset in plan.epochs)
    replace_file(files, path / "leader-epoch-checkpoint", f"0\n{len(plan.epochs)}\n{epochs}".encode())
    topic = f"version: 0\ntopic_id: {uuid_to_text(METADATA_TOPIC_ID)}"
    replace_file(files, path / "partition.metadata", topic.encode())
    replace_file(files, path / QUORUM_STATE, json.dumps(_quorum_state(plan), separators=(",", ":")).encode())
    replace_file(files, plan.directory / BOOTSTRAP, plan.bootstrap)
    lines = (
        "version=1",
        f"cluster.id={escaped(plan.cluster_id)}",
        f"node.id={plan.node_id}",
        f"directory.id={uuid_to_text(plan.directory_id)}",
    )
    return ("\n".join(lines) + "\n").encode()


def _write(path: Path, parts: Iterable[bytes]) -> None:
    with contextlib.closing(RealFiles().open(path, "new")) as file:
        position = 0
        for part in parts:
            position = write_fully(file, [part], position)
        file.fsync()


def _quorum_state(plan: KraftPlan) -> dict[str, object]:
    leader_id = -1 if plan.leader_id is None else plan.leader_id
    voted = plan.voted or ReplicaKey(NodeId(-1))
    if plan.static_voters is None:
        return {
            "leaderId": leader_id,
            "leaderEpoch": plan.epoch,
            "votedId": voted.id,
            "votedDirectoryId": uuid_to_text(voted.directory_id or uuid.UUID(int=0)),
            "data_version": 1,
        }
    return {
        "clusterId": "",
        "leaderId": leader_id,
        "leaderEpoch": plan.epoch,
        "votedId": voted.id,
        "appliedOffset": 0,
        "currentVoters": [{"voterId": voter} for voter in plan.static_voters],
        "data_version": 0,
    }
