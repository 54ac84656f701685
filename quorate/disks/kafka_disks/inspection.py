"""Scans a Kafka broker's log directories into an inventory of each replica's topic id, leader epoch, offsets and
highest producer id. It also checks the path to which the inventory will be written.
"""

import os
import pathlib

import attrs

from quorate.admin.text.wording import plural
from quorate.disks.kafka_disks import log_dirs, segments
from quorate.disks.kafka_disks.inventory import (
    DirectoryInventory,
    Inventory,
    Replica,
)
from quorate.disks.kafka_disks.log_dirs import Fingerprint, LogDir, Progress
from quorate.disks.kafka_disks.segments import Unreadable
from quorate.metadata.command_errors import Refused
from quorate.metadata.findings import Finding
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.path_checks import is_file


@attrs.frozen(kw_only=True)
class Inspection:
    """A broker's inventory, and the warnings that arose while it was taken."""

    inventory: Inventory
    warnings: tuple[str, ...]


@attrs.define
class ReplicaReader:
    """Reads the replicas of log directories, and collects what is wrong with them."""

    progress: Progress
    has_started: bool
    drops_lost_epochs: bool = False
    """Whether to ignore epochs that begin beyond the log's end, as Kafka does after a power loss."""
    up_since_ms: int | None = None
    """The time since which the disks have lost no write (see `segments.read_log_end`)."""
    blockers: list[Finding] = attrs.field(factory=list)
    warnings: list[str] = attrs.field(factory=list)

    def directory(self, directory: LogDir) -> DirectoryInventory:
        points = None if directory.clean_shutdown else self._recovery_points(directory)
        fingerprint, replicas = Fingerprint(directory), []
        deleted_to, starts = log_dirs.checkpoint(directory, log_dirs.START_OFFSETS), {}
        with self.progress(f"Reading {directory.path}", len(directory.replicas)) as advance:
            for index, name in enumerate(directory.replicas):
                point = None if points is None else points.get(name, 0)
                try:
                    files, epoch = fingerprint.add(name)
                    replicas.append(self._replica(directory, name, files, epoch, point))
                    if start := max([deleted_to.get(name, 0), *segments.file_offsets(files, ".log")[:1]]):
                        starts[name] = min(max(start, 0), replicas[-1].end_offset)
                except Unreadable as error:
                    self.blockers.append(log_dirs.unreadable(error))
                advance(index + 1)
        if legacy_count := sum(replica.message_format in (0, 1) for replica in replicas):
            self.warnings.append(
                f"{directory.path} has {plural(legacy_count, 'replica')} with messages of format v0 or v1. They stay "
                "readable; new ones get v2, which clients before Kafka 0.11 do not know"
            )
        return DirectoryInventory(
            path=directory.path,
            directory_id=directory.meta.directory_id,
            clean_shutdown=directory.clean_shutdown,
            fingerprint=fingerprint.text(),
            replicas=tuple(replicas),
            start_offsets=starts,
            strays=directory.strays,
        )

    def _recovery_points(self, directory: LogDir) -> dict[str, int]:
        self.warnings.append(
            f"{directory.path} was not shut down cleanly. Its next start will recover the logs, which takes time"
        )
        return log_dirs.checkpoint(directory, log_dirs.RECOVERY_POINTS)

    def _replica(
        self, directory: LogDir, name: str, files: list[str], epoch: int, recovery_point: int | None
    ) -> Replica:
        path = f"{directory.path}/{name}"
        topic, _, partition = name.rpartition("-")
        prepared = (
            not self.has_started
            and directory.journal is not None
            and name in directory.journal.topic_id_files
        )
        topic_id = None if prepared else segments.read_topic_id(path)
        end = segments.read_log_end(path, files, recovery_point, self.up_since_ms)
        if self.drops_lost_epochs:
            epoch = max(
                [-1, *(number for number, start in segments.read_epochs(path) if start <= end.end_offset)]
            )
        epoch = max(epoch, end.batch_epoch)
        if epoch >= 2**31 or end.end_offset >= 2**63:
            raise Unreadable(path, f"leader epoch {epoch} or end offset {end.end_offset} is impossible")
        if end.torn is not None:
            later = f" and delete {plural(end.dropped_segments, 'later segment')}" * bool(
                end.dropped_segments
            )
            self.warnings.append(
                f"{end.torn.path}, byte {end.torn.position}: {end.torn.why}. Kafka will truncate the log at offset "
                f"{end.end_offset}{later}"
            )
        return Replica(
            topic=topic,
            partition=int(partition),
            topic_id=None if topic_id is None else uuid_to_text(topic_id),
            leader_epoch=epoch,
            end_offset=end.end_offset,
            producer_id=end.producer_id,
            message_format=segments.oldest_format(path, files),
        )


def check_replaceable(out: pathlib.Path) -> None:
    """Raises `Refused` if the output path exists and is not an inventory."""
    if os.path.lexists(out):
        head = b'{"quorate_inventory"'
        if is_file(out):
            with out.open("rb") as file:
                if head.startswith(file.read(len(head))):
                    return
        raise Refused("--out exists, and is not an inventory.", where=str(out), remedy="name a new file")


def check_outside(out: pathlib.Path, inventory: Inventory) -> None:
    """Raises `Refused` if the output path is inside a log directory."""
    for directory in inventory.directories:
        if out.resolve().is_relative_to(os.path.realpath(directory.path)):
            remedy = "name a file outside the log directories"
            raise Refused(
                "--out is in a log directory.", where=str(out), why="they are only read", remedy=remedy
            )
