"""Opens a Quorate or Kafka metadata directory, or one of its files, read-only. It detects the format, and reads the
snapshots and batches. The node may be running.

The log on a disk may have uncommitted records after the high watermark. Damage raises an error, whereas a torn tail
just ends the log. A running node may be writing a batch, or delete a file that is being read: see `read_consistently`.
"""

import contextlib
import itertools
import pathlib
from bisect import bisect_right
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Final, Self

import attrs

from quorate.admin.error_translation import belongs_to_ensemble
from quorate.admin.text.shell import quote
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.disks.metadata_logs import kraft_log, quorate_log
from quorate.disks.metadata_logs.backup_file import is_backup, read_backup_file
from quorate.disks.metadata_logs.log_format import LogFormat, Piece, UnreadableTail
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.explained import ExplainedError
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import LOG_START, Offset, OffsetAndEpoch
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.path_checks import exists, is_dir, is_file
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.metadata.reporting import Warn, ignore
from quorate.raft.core.log_interface import SnapshotNotFound, StorageFailed
from quorate.raft.log.directory import DirectoryInfo, describe_directory
from quorate.raft.log.errors import CorruptLog, StorageRefused, with_ensemble_remedies
from quorate.raft.log.identity import ENSEMBLE_FORMAT, read_meta, refuse_retired
from quorate.raft.log.layout import BOOTSTRAP, DISCARDED, segment_base, snapshot_id_of, snapshot_name

_FILES: Final = RealFiles()
_MAX_READS: Final = 10
_MAX_NAMES: Final = 10
_VERIFY: Final = "`quorate log verify` checks the whole directory; another node may have an intact copy"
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
    (result,) = iterate_consistently(directory, lambda: [read()])
    return result


def iterate_consistently[Item](directory: pathlib.Path, read: Callable[[], Iterable[Item]]) -> Iterator[Item]:
    """Yields the items of `read`, and retries as `read_consistently`. A retry must resume after the last item."""
    previous_failure = None
    for _ in range(_MAX_READS):
        process = running_on(directory)
        try:
            yield from read()
        except _TRANSIENT_ERRORS as problem:
            where = getattr(problem.__cause__, "filename", None) or getattr(problem, "where", "")
            failure = getattr(problem, "what", str(problem)), str(where)
            if failure == previous_failure or not (process or running_on(directory)):
                raise
            previous_failure = failure
        else:
            return
    raise DirectoryKeptChanging(directory)


def running_on(path: pathlib.Path) -> str | None:
    """The process that uses a directory, or a file's directory."""
    format, path = locate(path)
    return format.running_on(path if is_dir(path) else path.parent)


def described(directory: pathlib.Path, *, as_for_start: bool = False) -> DirectoryInfo:
    """Returns a directory's identity and contents, even if its node runs.

    Raises:
        StorageRefused: it is damaged. With `as_for_start`, damage that would not stop a start is only listed.
    """
    format, path = locate(directory)
    return read_consistently(path, lambda: _checked(path, format.describe(path), as_for_start=as_for_start))


def _checked(directory: pathlib.Path, info: DirectoryInfo, *, as_for_start: bool) -> DirectoryInfo:
    if not as_for_start:
        info.log.refuse_damage(directory)
    return info


def describe_member_directory(directory: pathlib.Path, *, as_for_start: bool = False) -> DirectoryInfo | None:
    """Describes a ZooKeeper member's directory, or returns None if it is another kind of directory."""
    try:
        read_meta(_FILES, directory, ENSEMBLE_FORMAT)
    except StorageRefused:
        return None

    def describe() -> DirectoryInfo:
        return _checked(
            directory, describe_directory(directory, form=ENSEMBLE_FORMAT), as_for_start=as_for_start
        )

    with with_ensemble_remedies():
        return read_consistently(directory, describe)


def describe_any_directory(directory: pathlib.Path, *, as_for_start: bool = False) -> DirectoryInfo:
    """Describes the directory of a controller, a broker or a ZooKeeper member. Raises as `described`."""
    if is_file(directory):
        LogFiles.at(directory)  # names the commands for a backup
        raise Refused(
            "This command needs a directory.",
            where=str(directory),
            remedy="`quorate log dump` reads one file",
        )
    member = describe_member_directory(directory, as_for_start=as_for_start)
    return member or described(directory, as_for_start=as_for_start)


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

    @property
    def is_member(self) -> bool:
        """Whether the directory is that of a ZooKeeper member."""
        try:
            read_meta(_FILES, self.directory, ENSEMBLE_FORMAT)
        except StorageRefused:
            return False
        return True

    @property
    def log_start(self) -> Offset:
        """The base offset of the first segment, or else the end of the newest snapshot."""
        return (
            (segment_base(self.segments[0].name) or Offset(0)) if self.segments else self.newest_state.offset
        )

    @property
    def oldest_state(self) -> OffsetAndEpoch:
        """The oldest snapshot that the log continues; `LOG_START` if the log is complete."""
        if not self.segments:
            return self.newest_state
        return next((id for id in (LOG_START, *self.snapshots) if id.offset >= self.log_start), LOG_START)

    @property
    def newest_state(self) -> OffsetAndEpoch:
        return self.snapshots[-1] if self.snapshots else snapshot_id_of(self.path.name) or LOG_START

    def state_before(self, offset: int) -> OffsetAndEpoch:
        """The best start of a replay up to the record at `offset`. If all states are later, it is the oldest."""
        usable = [id for id in self.snapshots if min(self.log_start, offset + 1) <= id.offset <= offset + 1]
        return usable[-1] if usable else self.oldest_state

    def refuse_member(self) -> None:
        """Rejects the log of a ZooKeeper member, which has no metadata image.

        A single file may have been copied out of its directory, so its first records are checked too.
        """
        is_single = not is_dir(self.path)
        if self.is_member:
            raise belongs_to_ensemble("This file" if is_single else "This directory", self.path)
        if is_single and not self.is_kafka:
            first = next((batch for batch in self.readable_batches() if not batch.is_control), None)
            if first and not first.wraps_kafka_batch and isinstance(first.records()[0], OpaqueRecord):
                raise belongs_to_ensemble("This file", self.path)

    def pieces(self, start: Offset = LOG_START.offset, position: int = 0) -> Iterator[Piece | UnreadableTail]:
        """Yields the batches that end after `start`, in order. For a snapshot file, it yields all batches.

        They end at the first unreadable bytes. Only `checked_pieces` tells whether those are damage.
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

    def readable_batches(self, start: Offset = LOG_START.offset) -> Iterator[RecordBatch]:
        """The batches of `pieces`, for a search that may miss some."""
        return (piece.batch for piece in self.pieces(start) if isinstance(piece, Piece))

    def checked_pieces(
        self, start: Offset = LOG_START.offset, warn: Warn = ignore, after: Piece | None = None
    ) -> Iterator[Piece | UnreadableTail]:
        """Yields all retained batches that end after `start`, and then the torn tail, if there is one.

        `warn` gets the damage that was passed on the way to `start`. `after` is the batch that ends there, if known.

        Raises:
            StorageRefused, Refused: the log is damaged after the last batch that was yielded.
        """
        if is_snapshot(self.path):
            return self._checked_snapshot_file()
        return _LogWalk(self, start, warn).checked(self.pieces_after(after) if after else self.pieces(start))

    def _checked_snapshot_file(self) -> Iterator[Piece]:
        for piece in self.format.snapshot_pieces(self.path):
            if isinstance(piece, UnreadableTail):
                raise _damaged("This snapshot is damaged", piece)
            yield piece
        if (id := snapshot_id_of(self.path.name)) is not None:
            for _ in self.snapshot_batches(id):  # checks the footer
                pass

    def batches(self, start: Offset = LOG_START.offset) -> Iterator[RecordBatch]:
        """The log's batches that end after `start`. Raises as `checked_pieces`."""
        return (piece.batch for piece in self.checked_pieces(start) if isinstance(piece, Piece))

    def snapshot_batches(self, id: OffsetAndEpoch) -> Iterator[RecordBatch]:
        return self.format.snapshot_batches(self.directory, id)

    def history(
        self, choose_start: Callable[[LogFiles], OffsetAndEpoch], warn: Warn = ignore
    ) -> Iterator[LoadedSnapshot | RecordBatch]:
        """Yields the chosen state and every batch after it.

        If a running node deletes the next batches, it goes on with the newest snapshot. Raises as `checked_pieces`.
        """
        reached: OffsetAndEpoch | None = None
        listings = itertools.chain([self], map(LogFiles.at, itertools.repeat(self.path)))

        def resume() -> Iterator[LoadedSnapshot | RecordBatch]:
            nonlocal reached
            files = next(listings)
            if reached is None or reached.offset < min(files.log_start, files.newest_state.offset):
                start = choose_start(files) if reached is None else files.newest_state
                if start.offset:
                    yield files._loaded(start)
                reached = start
            for batch in files._batches_after(reached, warn):
                reached = batch.end
                yield batch
            if files.newest_state.offset > reached.offset or files.newest_state.epoch > reached.epoch:
                yield files._loaded(files.newest_state)

        return iterate_consistently(self.path, resume)

    def _loaded(self, id: OffsetAndEpoch) -> LoadedSnapshot:
        try:
            return LoadedSnapshot(id, tuple(self.snapshot_batches(id)))
        except (StorageRefused, CorruptBatch) as cause:
            remedy = _VERIFY
            if self.oldest_state.offset < id.offset:
                remedy = (
                    f"to read the state before it, use {_image_command(self.path, id.offset - 2)};\n{remedy}"
                )
            raise StorageRefused(
                "This snapshot is damaged",
                where=self.directory / snapshot_name(id),
                why=getattr(cause, "why", None) or str(cause),
                remedy=remedy,
            ) from cause

    def _batches_after(self, state: OffsetAndEpoch, warn: Warn) -> Iterator[RecordBatch]:
        if is_snapshot(self.path) and state.offset:
            return
        for piece in self.checked_pieces(state.offset, warn):
            if isinstance(piece, UnreadableTail) or piece.batch.epoch < state.epoch:
                return  # the latter is a diverged log, which the fetched snapshot replaces
            if piece.batch.base_offset > state.offset:
                why = f"offsets {state.offset} to {piece.batch.base_offset - 1} are missing"
                raise Refused("The log has a gap.", where=str(piece.path), why=why)
            state = piece.batch.end
            yield piece.batch

    def image(self) -> MetadataImage:
        """The image at the end of the log. `LogReader` in history/ finds earlier ones. Raises as `checked_pieces`."""
        return self.built().image()

    def built(self) -> ImageBuilder:
        """Replays the log like `image`, but returns the builder."""
        self.refuse_member()
        builder = ImageBuilder()
        for piece in LogFiles.at(self.path).history(lambda files: files.newest_state):
            if isinstance(piece, LoadedSnapshot):
                builder.load_snapshot(piece.id, piece.batches)
            else:
                builder.add(piece)
        return builder


class _LogWalk:
    """Follows the batches of a log from an offset, and tells damage from a torn tail where they end.

    Recovery's own check decides that for a directory. It reads the log again, so it runs only if there is a doubt.
    """

    def __init__(self, files: LogFiles, start: Offset, warn: Warn) -> None:
        self._files, self._warn = files, warn
        self._is_directory = is_dir(files.path)
        # A copy of discarded records begins where the log was truncated, and needs no snapshot.
        is_whole_log = self._is_directory and files.path.resolve().parent.name != DISCARDED
        retained = min(files.log_start, files.newest_state.offset) if is_whole_log else files.log_start
        self._start = max(start, retained)
        self._last: Piece | None = None

    @property
    def _end(self) -> Offset:
        return self._start if self._last is None else self._last.batch.end_offset

    def checked(self, pieces: Iterator[Piece | UnreadableTail]) -> Iterator[Piece | UnreadableTail]:
        files = self._files
        # The bound is read first, because a running node raises it.
        read_bound = files.format.flush_mark if self._is_directory else files.format.flushed_to
        bound = read_bound(files.directory)
        try:
            tail = yield from self._chain(pieces)
            while tail is not None and (resumed := self._resumed(tail)) is not None:
                tail = yield from self._chain(resumed)
            if self._is_directory:
                self._check_directory(tail, bound)
            else:
                self._check_file(tail, bound)
        except (StorageRefused, Refused) as error:
            self._name_intact_part(error)
            with with_ensemble_remedies() if files.is_member else contextlib.nullcontext():
                raise
        if tail is not None:
            yield tail

    def _chain(
        self, pieces: Iterator[Piece | UnreadableTail]
    ) -> Generator[Piece, None, UnreadableTail | None]:
        """Yields batches while each continues the one before it. Kafka's checksum covers no offset or epoch."""
        try:
            for piece in pieces:
                if isinstance(piece, UnreadableTail):
                    return piece
                batch, last = piece.batch, self._last
                if batch.base_offset > self._end or (last and batch.base_offset < self._end):
                    why = f"offset {batch.base_offset} is where offset {self._end} was expected"
                    return _Gap(piece.path, piece.position, why)
                if last and batch.epoch < last.batch.epoch:
                    why = f"a batch of epoch {batch.epoch} follows epoch {last.batch.epoch}"
                    return _Gap(piece.path, piece.position, why)
                self._last = piece
                yield piece
        except kraft_log.KraftDamaged as error:
            if error.tail is None:
                raise
            return _Gap(error.tail.path, error.tail.position, error.tail.why)
        return None

    def _resumed(self, tail: UnreadableTail) -> Iterator[Piece | UnreadableTail] | None:
        """Returns the pieces from the start offset on, if the unreadable bytes lie before it."""
        if self._last is not None:
            return None
        for piece in self._files.format.surviving_pieces(tail.path):
            if isinstance(piece, UnreadableTail) or piece.position <= tail.position:
                continue
            if piece.batch.base_offset > self._start:
                break
            if piece.batch.end_offset >= self._start:
                self._warn(
                    [f"The log is damaged before offset {self._start}, where this read begins: {tail}"]
                )
                return self._files.pieces(self._start, piece.position)
        return None

    def _check_directory(self, tail: UnreadableTail | None, bound: Offset) -> None:
        files = self._files
        last_base = (segment_base(files.segments[-1].name) or 0) if files.segments else 0
        if tail is None and max(bound, last_base) <= self._end:
            return
        try:
            log, _ = read_consistently(files.path, lambda: files.format.check_log(files.path))
        except StorageRefused as error:
            if tail is not None and not _names(error, tail):
                error.why = f"{error.why}.\nThis read has stopped at offset {self._end}: {tail}"
            raise
        if log.end.offset > self._end and (isinstance(tail, _Gap) or log.start > self._end):
            raise Refused(
                "The log has changed while it was read.",
                where=str(files.path),
                why=f"the batch at offset {self._end} was deleted or replaced",
                remedy="try again",
            )

    def _check_file(self, tail: UnreadableTail | None, bound: Offset) -> None:
        """Checks one segment. The bound of its directory says nothing about a clean end, unless no segment follows."""
        path = self._files.path
        if isinstance(tail, _Gap) or (tail is not None and bound > self._end):
            raise _damaged("This segment is damaged", tail)
        if bound > self._end and LogFiles.at(path.parent).segments[-1] == path:
            why = f"it ends at offset {self._end}, but the node had flushed the records up to offset {bound}"
            raise _damaged("This segment is damaged", UnreadableTail(path, path.stat().st_size, why))

    def _name_intact_part(self, error: ExplainedError) -> None:
        if self._last is None:
            return
        offset = self._end - 1
        commands = f"`quorate log dump {quote(self._files.path)} --to {offset}`"
        if not self._files.is_member:
            commands = f"{_image_command(self._files.path, offset)}\nor {commands}"
        error.remedy = f"to read the part before the damage, use {commands};\n{error.remedy}"


class _Gap(UnreadableTail):
    """A place after which intact batches follow that do not continue the log."""


def _names(error: StorageRefused, tail: UnreadableTail) -> bool:
    """Tells whether an error is known to be about `tail`. The check of a directory names only one damaged place."""
    place = error.tail if isinstance(error, kraft_log.KraftDamaged) else error
    if not isinstance(place, CorruptLog | UnreadableTail):
        return False
    return (place.path, place.position) == (tail.path, tail.position)


def _damaged(what: str, tail: UnreadableTail) -> StorageRefused:
    return StorageRefused(
        what,
        where=f"{tail.path}, byte {tail.position}",
        why=tail.why,
        remedy=_VERIFY,
    )


def _image_command(path: pathlib.Path, offset: int) -> str:
    return f"`quorate image ls --offset {offset} --directory {quote(path)}`"


def is_snapshot(path: pathlib.Path) -> bool:
    return snapshot_id_of(path.name) is not None or path.name == BOOTSTRAP
