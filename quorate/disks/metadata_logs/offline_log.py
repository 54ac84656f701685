"""Opens a Quorate or Kafka metadata directory, or one of its files, read-only. It detects the format, reads the
batches, and replays the metadata image at any retained offset. The node may be running.

The log on a disk may have uncommitted records after the high watermark. This module reports where the intact batches
end; `log verify` decides whether that is damage. A running node may be writing a batch, or delete a file that is being
read: see `read_consistently`.
"""

import contextlib
import pathlib
from bisect import bisect_right
from collections.abc import Callable, Iterator
from typing import Final, Self

import attrs

from quorate.admin.error_translation import belongs_to_ensemble
from quorate.disks.metadata_logs import kraft_log, quorate_log
from quorate.disks.metadata_logs.backup_file import is_backup, read_backup_file
from quorate.disks.metadata_logs.log_format import LogFormat, Piece, UnreadableTail
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import LOG_START, Offset, OffsetAndEpoch
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.path_checks import exists, is_dir, is_file
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.raft.core.log_interface import SnapshotNotFound, StorageFailed
from quorate.raft.log.directory import DirectoryInfo, describe_directory
from quorate.raft.log.errors import StorageRefused, with_ensemble_remedies
from quorate.raft.log.identity import ENSEMBLE_FORMAT, read_meta, refuse_retired
from quorate.raft.log.layout import BOOTSTRAP, segment_base, snapshot_id_of

_FILES: Final = RealFiles()
_MAX_READS: Final = 10
_MAX_NAMES: Final = 10
_TRANSIENT_ERRORS: Final = (
    StorageRefused,
    StorageFailed,
    SnapshotNotFound,
    CorruptBatch,
    Refused,
    InvariantViolated,
    ReplayError,
    OSError,
)
"""Errors that a reader may get while the node changes the files."""


class DirectoryKeptChanging(Refused):
    """Each read of a running node's directory failed at another place."""

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(
            "The directory kept changing while it was read.",
            where=str(directory),
            why="its node is running, and changed the files during each attempt",
            remedy="try again when the node is less busy, or stop it first",
        )


def locate(path: pathlib.Path) -> tuple[LogFormat, pathlib.Path]:
    """The format of a directory or file, and the path to read: Kafka keeps its log in a subdirectory."""
    path = kraft_log.log_directory(path)
    if kraft_log.recognizes(path):
        return kraft_log, path
    return quorate_log, path


def _has_log(directory: pathlib.Path) -> bool:
    try:
        names = _FILES.names(locate(directory)[1])
    except OSError:
        return False
    return any(segment_base(name) is not None or snapshot_id_of(name) is not None for name in names)


def node_directories(path: pathlib.Path) -> list[pathlib.Path]:
    """Returns the node directories inside a parent directory, such as that of `quorate dev`, with brokers last."""
    if not is_dir(path) or _has_log(path):
        return []
    directories = [child for child in path.iterdir() if is_dir(child) and _has_log(child)]
    return sorted(
        directories,
        key=lambda directory: (directory.name.startswith("broker"), len(directory.name), directory.name),
    )


def names_of(directories: list[pathlib.Path]) -> str:
    more = len(directories) - _MAX_NAMES
    return ", ".join(directory.name for directory in directories[:_MAX_NAMES]) + (
        f" and {more} more" if more > 0 else ""
    )


def is_kafka_log(path: pathlib.Path) -> bool:
    return locate(path)[0] is kraft_log


def refuse_kafka_directory(directory: pathlib.Path) -> None:
    """Raises `Refused` for a Kafka directory, on behalf of commands that need a Quorate directory."""
    refuse_retired(directory)
    if is_kafka_log(directory):
        raise Refused(
            "This directory belongs to Apache Kafka.",
            where=str(directory),
            why="this command needs the directory of a Quorate controller",
            remedy="`quorate storage import-kraft` creates one from it; `quorate log` and `quorate image` read it",
        )


def read_consistently[Read](directory: pathlib.Path, read: Callable[[], Read]) -> Read:
    """Calls `read` and returns its result. While the node runs, it retries until the same error occurs twice."""
    previous_failure = None
    for _ in range(_MAX_READS):
        process = running_on(directory)
        try:
            return read()
        except _TRANSIENT_ERRORS as problem:
            failure = getattr(problem, "what", str(problem)), str(getattr(problem, "where", ""))
            if failure == previous_failure or not (process or running_on(directory)):
                raise
            previous_failure = failure
    raise DirectoryKeptChanging(directory)


def running_on(path: pathlib.Path) -> str | None:
    """The process that uses a directory, or a file's directory."""
    format, path = locate(path)
    return format.running_on(path if is_dir(path) else path.parent)


def described(directory: pathlib.Path) -> DirectoryInfo:
    """Returns a directory's identity and contents, even if its node runs. Raises `StorageRefused` on damage."""
    format, path = locate(directory)
    return read_consistently(path, lambda: format.describe(path))


def describe_member_directory(directory: pathlib.Path) -> DirectoryInfo | None:
    """Describes a ZooKeeper member's directory, or returns None if it is another kind of directory."""
    try:
        read_meta(_FILES, directory, ENSEMBLE_FORMAT)
    except StorageRefused:
        return None
    with with_ensemble_remedies():
        return read_consistently(directory, lambda: describe_directory(directory, form=ENSEMBLE_FORMAT))


def describe_any_directory(directory: pathlib.Path) -> DirectoryInfo:
    """Describes the directory of a controller, a broker or a ZooKeeper member."""
    if is_file(directory):
        LogFiles.at(directory)  # names the commands for a backup
        raise Refused(
            "This command needs a directory.",
            where=str(directory),
            remedy="`quorate log dump` reads one file",
        )
    return describe_member_directory(directory) or described(directory)


@attrs.frozen(kw_only=True)
class LogFiles:
    """The log files of a path: a directory's, or a single file."""

    path: pathlib.Path
    segments: tuple[pathlib.Path, ...]
    snapshots: tuple[OffsetAndEpoch, ...]
    format: LogFormat = quorate_log

    @classmethod
    def at(cls, path: pathlib.Path) -> Self:
        """Lists the files.

        Raises:
            Refused: there are no metadata log files.
        """
        format, path = locate(path)
        if is_dir(path):
            names = _FILES.names(path)
            segments = tuple(path / name for name in names if segment_base(name) is not None)
            snapshots = tuple(
                snapshot_id for name in names if (snapshot_id := snapshot_id_of(name)) is not None
            )
            if segments or snapshots:
                return cls(path=path, format=format, segments=segments, snapshots=snapshots)
            why = "there is neither a log segment (*.log) nor a snapshot (*.checkpoint)"
            if nodes := node_directories(path):
                why = f"it is not a node's directory, but it contains some: {names_of(nodes)}"
        elif not exists(path):
            why = "the path does not exist"
        elif segment_base(path.name) is not None:
            return cls(path=path, format=format, segments=(path,), snapshots=())
        elif is_snapshot(path):
            return cls(path=path, format=format, segments=(), snapshots=())
        elif is_backup(path) and read_backup_file(path).is_of_ensemble:
            raise Refused(
                "This is the backup of a ZooKeeper ensemble.",
                where=str(path),
                why="this command needs a log",
                remedy="`quorate zookeeper ls --directory` and `quorate log dump` read it;\n"
                "`quorate snapshot verify` checks it",
            )
        elif is_backup(path):
            why = "it is a backup, which `quorate snapshot verify` checks and `quorate image` reads"
        else:
            why = "it is neither a log segment (20 digits and .log) nor a snapshot (.checkpoint)"
        raise Refused(
            "There is no metadata log to read.",
            where=str(path),
            why=why,
            remedy="name a node's metadata.log.dir, or a .log or .checkpoint file in it",
        )

    @property
    def is_kafka(self) -> bool:
        return self.format is kraft_log

    @property
    def directory(self) -> pathlib.Path:
        return self.path if is_dir(self.path) else self.path.parent

    def refuse_member(self) -> None:
        """Rejects the log of a ZooKeeper member, which has no metadata image.

        A single file may have been copied out of its directory, so its first records are checked too.
        """
        is_single = not is_dir(self.path)
        with contextlib.suppress(StorageRefused):
            read_meta(_FILES, self.directory, ENSEMBLE_FORMAT)
            raise belongs_to_ensemble("This file" if is_single else "This directory", self.path)
        if is_single and not self.is_kafka:
            first = next((batch for batch in self.batches() if not batch.is_control), None)
            if first and not first.wraps_kafka_batch and isinstance(first.records()[0], OpaqueRecord):
                raise belongs_to_ensemble("This file", self.path)

    def pieces(self, start: Offset = LOG_START.offset, position: int = 0) -> Iterator[Piece | UnreadableTail]:
        """Yields the batches that end after `start`, in order. For a snapshot file, it yields all batches.

        Files that a running node deletes are skipped. `position` is where to begin in the segment that has `start`.
        """
        if is_snapshot(self.path):
            yield from self.format.snapshot_pieces(self.path)
        bases = [segment_base(path.name) or 0 for path in self.segments]
        for path in self.segments[max(bisect_right(bases, start) - 1, 0) :]:
            try:
                begin, position = position or self.format.position_before(path, start), 0
                for piece in self.format.segment_pieces(path, begin):
                    if isinstance(piece, UnreadableTail):
                        yield piece
                        return
                    if piece.batch.end_offset > start:
                        yield piece
            except FileNotFoundError:
                if path == self.path:
                    raise

    def pieces_after(self, last: Piece) -> Iterator[Piece | UnreadableTail]:
        """Returns the batches that a running node has appended after `last`.

        Reading resumes at the file position of `last` if that batch is still there.
        """
        if self.segments[-1:] == (last.path,):
            rest = self.format.segment_pieces(last.path, last.position)
            with contextlib.suppress(StorageRefused, FileNotFoundError):  # the log was truncated
                if next(rest, None) == last:
                    return rest
        return self.pieces(last.batch.end_offset) if self.segments else iter(())

    def batches(self, start: Offset = LOG_START.offset) -> Iterator[RecordBatch]:
        """The log's intact batches that end after `start`."""
        return (piece.batch for piece in self.pieces(start) if isinstance(piece, Piece))

    def snapshot_batches(self, id: OffsetAndEpoch) -> Iterator[RecordBatch]:
        return self.format.snapshot_batches(self.directory, id)

    def image(self, last: Offset | None = None) -> MetadataImage:
        """The image at the end, or at the offset `last`. Inside a batch, that is the image before the batch.

        Raises:
            Refused: the directory has no image at that offset.
        """
        return self.built(last).image()

    def built(self, last: Offset | None = None) -> ImageBuilder:
        """Replays the log like `image`, but returns the builder."""
        self.refuse_member()
        return read_consistently(self.path, lambda: LogFiles.at(self.path)._replay(last))

    def _replay(self, last: Offset | None) -> ImageBuilder:
        target_end = None if last is None else Offset(last + 1)
        builder = ImageBuilder()
        if (file_snapshot_id := snapshot_id_of(self.path.name)) is not None and file_snapshot_id.offset > 0:
            if target_end not in (None, file_snapshot_id.offset):
                raise self._no_image_error(
                    last, f"the snapshot has only the image at offset {file_snapshot_id.offset - 1}"
                )
            builder.load_snapshot(file_snapshot_id, self.snapshot_batches(file_snapshot_id))
            return builder
        usable = [
            snapshot_id
            for snapshot_id in self.snapshots
            if target_end is None or snapshot_id.offset <= target_end
        ]
        start = usable[-1] if usable else LOG_START
        if start.offset > 0:
            builder.load_snapshot(start, self.snapshot_batches(start))
        end = start.offset
        for batch in self.batches(start.offset):
            if batch.base_offset > end:
                raise self._no_image_error(last, f"the log begins at offset {batch.base_offset}")
            if target_end is not None and batch.end_offset > target_end:
                return builder
            builder.add(batch)
            end = batch.end_offset
        if target_end is not None and end < target_end:
            raise self._no_image_error(
                last, f"the log ends at offset {end - 1}" if end else "the log is empty"
            )
        return builder

    def _no_image_error(self, last: Offset | None, why: str) -> Refused:
        return Refused(
            "This directory has no image at that offset." if last is not None else "The log has a gap.",
            where=str(self.path),
            why=why,
            remedy="name another offset, or leave out --offset for the newest image"
            if last is not None
            else None,
        )


def is_snapshot(path: pathlib.Path) -> bool:
    return snapshot_id_of(path.name) is not None or path.name == BOOTSTRAP
