"""Writes and reads backups of a cluster's metadata, for `snapshot save` and `storage restore`."""

import pathlib
from typing import Any

import attrs

from quorate.admin.error_translation import belongs_to_ensemble
from quorate.admin.text.wording import plural
from quorate.disks.metadata_logs.backup_file import (
    BackupFile,
    backup_content,
    check_digest,
    read_backup_file,
    replaying,
    write_backup_file,
)
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.metadata.ids import (
    Epoch,
    Offset,
    OffsetAndEpoch,
)
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.writer import digest
from quorate.metadata.records import VotersRecord


@attrs.frozen(kw_only=True)
class Backup(BackupFile):
    """A backup file together with the metadata image that its records produce."""

    image: MetadataImage
    records: int

    @property
    def is_converted(self) -> bool:
        """Tells whether `migrate offline convert` wrote it. A quorum's snapshot is past the first offset of its log."""
        return self.image.offset == 0 and not self.image.recoveries

    def document(self) -> dict[str, Any]:
        return {
            "cluster_id": self.cluster_id,
            "snapshot_id": str(self.snapshot_id),
            "records": self.records,
            "bytes": self.size,
            "time_ms": self.image.provenance.append_time_ms,
            "topics": self.image.topics.topic_count,
            "partitions": self.image.topics.partition_count,
            "sha256": self.sha256,
            "image_digest": self.image_digest,
        }

    def lines(self) -> list[str]:
        topics = self.image.topics
        return [
            f"Cluster       {self.cluster_id}",
            f"Snapshot      {self.snapshot_id}: {plural(self.records, 'record')}, {self.size:,} bytes",
            f"Topics        {topics.topic_count:,}, with {plural(topics.partition_count, 'partition')}",
            f"SHA-256       {self.sha256}",
            f"Image digest  {self.image_digest}",
            *self.confirmation_lines(),
        ]


def write_backup(
    path: pathlib.Path,
    cluster_id: str,
    image: MetadataImage,
    voters: VotersRecord | None,
    leader_confirmed: bool | None = None,
    *,
    may_have_uncommitted: bool = False,
    history_id: int | None = None,
) -> Backup:
    """Writes the backup of an image, then reads it back and verifies it.

    Raises:
        Refused: the file exists, or the written file differs from the image.
    """
    content = backup_bytes(
        cluster_id,
        image,
        voters,
        leader_confirmed,
        may_have_uncommitted=may_have_uncommitted,
        history_id=history_id,
    )
    write_backup_file(path, content)
    return read_backup(path)


def backup_bytes(
    cluster_id: str,
    image: MetadataImage,
    voters: VotersRecord | None,
    leader_confirmed: bool | None = None,
    *,
    may_have_uncommitted: bool = False,
    history_id: int | None = None,
) -> bytes:
    """The content of a backup file."""
    snapshot_id = OffsetAndEpoch(Offset(image.offset + 1), Epoch(image.provenance.epoch))
    return backup_content(
        cluster_id,
        snapshot_id,
        sealed(snapshot_id, image, voters),
        digest(image).hex(),
        leader_confirmed=leader_confirmed,
        may_have_uncommitted=may_have_uncommitted,
        history_id=history_id,
    )


def read_backup(path: pathlib.Path) -> Backup:
    """Reads, verifies and replays a backup file.

    Raises:
        Refused: it is not the backup of a cluster's metadata, or it is damaged.
    """
    return replay_backup(path, read_backup_file(path))


def replay_backup(path: pathlib.Path, file: BackupFile) -> Backup:
    """Replays a backup's records and verifies the image digest. Raises the same errors as `read_backup`."""
    if file.is_of_ensemble:
        raise belongs_to_ensemble("This backup", path)
    load = SnapshotLoad(file.snapshot_id)
    with replaying(path):
        for _ in load.steps(file.batches):
            pass
    image = load.image()
    check_digest(path, file, digest(image).hex())
    return Backup(**attrs.asdict(file, recurse=False), image=image, records=load.record_count)
