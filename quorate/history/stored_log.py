"""Reads the metadata history from a directory, a snapshot file or a backup, as `LiveLog` does from a cluster."""

import pathlib
from collections.abc import Iterator
from typing import Self

import attrs

from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.disks.metadata_logs.backup_file import is_backup
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.reporting import Warn, ignore
from quorate.procedures.backups.backup import read_backup
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.layout import snapshot_name


@attrs.frozen(kw_only=True)
class StoredLog:
    """Metadata on this machine's disk, written by Quorate or by Kafka."""

    cluster_id: str | None
    node_id: int | None
    is_kafka: bool
    may_have_uncommitted: bool = True
    size: int
    """The size in bytes of the files that `history` reads."""
    _content: LogFiles | LoadedSnapshot = attrs.field(alias="content")

    @classmethod
    def at(cls, path: pathlib.Path) -> Self:
        """Opens the metadata at a path. Raises `Refused` if there is none, or if it is a damaged backup."""
        if is_backup(path):
            backup = read_backup(path)
            content = LoadedSnapshot(backup.snapshot_id, backup.batches)
            return cls(
                cluster_id=backup.cluster_id,
                node_id=None,
                is_kafka=False,
                may_have_uncommitted=backup.may_have_uncommitted,
                size=backup.size,
                content=content,
            )
        files = LogFiles.at(path)
        files.refuse_member()
        try:
            meta = files.format.read_identity(files.directory)
        except StorageRefused:
            meta = None
        start = files.oldest_state
        paths = [*files.segments, *([files.directory / snapshot_name(start)] if start.offset else [])]
        return cls(
            cluster_id=None if meta is None else meta.cluster_id,
            node_id=None if meta is None else meta.node_id,
            is_kafka=files.is_kafka,
            size=sum(map(_size, paths)),
            content=files,
        )

    @property
    def has_later_snapshot(self) -> bool:
        """Whether the newest snapshot is later than the oldest state."""
        files = self._content
        return isinstance(files, LogFiles) and files.newest_state.offset > files.oldest_state.offset

    def history(
        self, *, from_newest: bool = False, before: int | None = None, warn: Warn = ignore
    ) -> Iterator[LoadedSnapshot | RecordBatch]:
        """The oldest state or the newest snapshot, and every batch after it. A torn tail ends the history.

        With `before`, it begins at the newest state that has no record after that offset.

        Raises:
            StorageRefused, Refused: the log is damaged at this point.
        """

        def start(files: LogFiles) -> OffsetAndEpoch:
            if before is not None:
                return files.state_before(before)
            return files.newest_state if from_newest else files.oldest_state

        content = self._content
        return content.history(start, warn) if isinstance(content, LogFiles) else iter([content])


def _size(path: pathlib.Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:  # a running node has deleted it
        return 0
