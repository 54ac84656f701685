"""Reads the metadata history from a directory, a snapshot file or a backup, as `LiveLog` does from a cluster."""

import pathlib
from collections.abc import Iterator
from typing import Self

import attrs

from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.disks.metadata_logs.backup_file import is_backup
from quorate.disks.metadata_logs.log_format import Piece, UnreadableTail
from quorate.disks.metadata_logs.offline_log import LogFiles, described, is_snapshot
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import LOG_START, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.procedures.backups.backup import read_backup
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.layout import segment_base, snapshot_id_of, snapshot_name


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
        start = _oldest_state(files)
        paths = [*files.segments, *([files.directory / snapshot_name(start)] if start.offset else [])]
        return cls(
            cluster_id=None if meta is None else meta.cluster_id,
            node_id=None if meta is None else meta.node_id,
            is_kafka=files.is_kafka,
            size=sum(file.stat().st_size for file in paths),
            content=files,
        )

    @property
    def has_later_snapshot(self) -> bool:
        """Whether the newest snapshot is later than the oldest state."""
        files = self._content
        return isinstance(files, LogFiles) and _newest_state(files).offset > _oldest_state(files).offset

    def history(self, *, from_newest: bool = False) -> Iterator[LoadedSnapshot | RecordBatch]:
        """The oldest state or the newest snapshot, and every batch after it. A torn tail ends the history.

        Raises:
            StorageRefused, Refused: the log is damaged at this point.
        """
        files = self._content
        if isinstance(files, LoadedSnapshot):
            yield files
            return
        start = _newest_state(files) if from_newest else _oldest_state(files)
        if start.offset:
            yield LoadedSnapshot(start, tuple(files.snapshot_batches(start)))
            if is_snapshot(files.path):
                return
        end = start.offset
        for piece in _pieces_after(files, end):
            if isinstance(piece, UnreadableTail):
                if self.cluster_id is not None:
                    described(files.directory)  # raises unless this is a torn tail
            elif piece.batch.base_offset > end:
                why = f"offsets {end} to {piece.batch.base_offset - 1} are missing"
                raise Refused("The log has a gap.", where=str(piece.path), why=why)
            else:
                end = piece.batch.end_offset
                yield piece.batch
        if files.snapshots and (newest := files.snapshots[-1]).offset > end:
            yield LoadedSnapshot(newest, tuple(files.snapshot_batches(newest)))


def _pieces_after(files: LogFiles, start: Offset) -> Iterator[Piece | UnreadableTail]:
    """Yields what `files.pieces` does, but passes over damage that lies before `start`."""
    for piece in files.pieces(start):
        if isinstance(piece, UnreadableTail):
            for intact in files.format.surviving_pieces(piece.path):
                if isinstance(intact, UnreadableTail) or intact.position < piece.position:
                    continue
                if intact.batch.base_offset <= start <= intact.batch.end_offset:
                    yield from files.pieces(start, intact.position)
                    return
        yield piece


def _newest_state(files: LogFiles) -> OffsetAndEpoch:
    return files.snapshots[-1] if files.snapshots else _oldest_state(files)


def _oldest_state(files: LogFiles) -> OffsetAndEpoch:
    """The oldest snapshot that the log continues; `LOG_START` if the log is complete."""
    if not files.segments:
        return files.snapshots[-1] if files.snapshots else snapshot_id_of(files.path.name) or LOG_START
    first = segment_base(files.segments[0].name) or 0
    return next((id for id in (LOG_START, *files.snapshots) if id.offset >= first), LOG_START)
