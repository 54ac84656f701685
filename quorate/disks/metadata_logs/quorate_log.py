"""Reads and checks the log of a Quorate node: its segments, snapshots, meta.properties, quorum-state and lock. It
implements `LogFormat`, and `raft/log` defines the files.
"""

import contextlib
import pathlib
from collections.abc import Generator, Iterator
from typing import Final

from quorate.disks.metadata_logs.log_format import Piece, UnreadableTail
from quorate.metadata.files import File, RealFiles, read_whole
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.path_checks import exists
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.core.voters import VoterHistory, VoterSet
from quorate.raft.log.directory import DirectoryInfo, describe_directory
from quorate.raft.log.errors import QuorumStateRefused
from quorate.raft.log.identity import MetaProperties, locked_by, read_meta
from quorate.raft.log.layout import BOOTSTRAP, FLUSHED, segment_base, unpack_flushed_offset
from quorate.raft.log.quorum_state_file import QuorumStateFile, check_against_log
from quorate.raft.log.recovery import RecoveryReport, survey
from quorate.raft.log.scan import Stop, prefixes_from, scan
from quorate.raft.log.snapshot_files import SnapshotReader, read_batches
from quorate.server.snapshot_formats import in_format_1

_FILES: Final = RealFiles()


def segment_pieces(path: pathlib.Path, position: int = 0) -> Iterator[Piece | UnreadableTail]:
    base = segment_base(path.name)
    if base is None:
        raise ValueError(f"{path} is not a segment")
    with contextlib.closing(_FILES.open(path, "read")) as file:
        stop = yield from _intact_pieces(path, file, base, position)
        while stop.bad is not None and running_on(path.parent):
            before = stop
            stop = yield from _intact_pieces(path, file, base, before.position)
            if stop == before:
                break  # otherwise the node was writing a batch, which is complete now
        if stop.bad is not None:
            yield UnreadableTail(path, stop.position, stop.bad)


def surviving_pieces(path: pathlib.Path) -> Iterator[Piece | UnreadableTail]:
    position: int | None = 0
    while position is not None:
        last = None
        for last in segment_pieces(path, position):
            yield last
        if not isinstance(last, UnreadableTail):
            return
        position = next((at for at, _ in _prefixes(path, last.position + 1)), None)


def _prefixes(path: pathlib.Path, position: int) -> Iterator[tuple[int, Offset]]:
    with contextlib.closing(_FILES.open(path, "read")) as file:
        yield from prefixes_from(file, segment_base(path.name) or Offset(0), position, file.size())


def flushed_to(directory: pathlib.Path) -> Offset:
    """Returns the highest flushed offset in the flush mark or in the batch prefixes of the last written segment."""
    mark, bound = flush_mark(directory), Offset(0)
    segments = [name for name in _FILES.names(directory) if segment_base(name) is not None]
    while segments and not bound:
        with contextlib.suppress(OSError):
            bound = max((offset for _, offset in _prefixes(directory / segments.pop(), 0)), default=bound)
    return max(mark, bound)


def flush_mark(directory: pathlib.Path) -> Offset:
    try:
        return unpack_flushed_offset(read_whole(_FILES, directory / FLUSHED)) or Offset(0)
    except OSError:
        return Offset(0)


def check_log(directory: pathlib.Path) -> tuple[RecoveryReport, VoterHistory]:
    with contextlib.closing(survey(_FILES, directory, "read")) as surveyed:
        report = surveyed.report()
        report.refuse_damage(directory)
        return report, VoterHistory.of(surveyed.history.summary().control)


def read_election(directory: pathlib.Path) -> tuple[ElectionState | None, VoterSet]:
    try:
        return QuorumStateFile(_FILES, directory).read(), VoterSet.empty()
    except QuorumStateRefused, StorageFailed:
        return None, VoterSet.empty()


def position_before(path: pathlib.Path, offset: int) -> int:
    """Returns 0, because Quorate's segments have no index on disk."""
    return 0


def _intact_pieces(
    path: pathlib.Path, file: File, base: Offset, position: int
) -> Generator[Piece, None, Stop]:
    stop = Stop(position, None)
    for scanned in scan(file, base, position, file.size()):
        if isinstance(scanned, Stop):
            stop = scanned
        else:
            yield Piece(path, scanned.position, scanned.batch)
    return stop


def snapshot_pieces(path: pathlib.Path) -> Iterator[Piece | UnreadableTail]:
    """Yields a snapshot's batches, converting formats 2 and 3 to format 1.

    Each converted batch has the position of the last stored batch that it needed.
    """
    begin = end = 0
    problem = None

    def stored(file: File) -> Iterator[RecordBatch]:
        nonlocal begin, end, problem
        try:
            for begin, batch in read_batches(file):
                end = begin + len(batch.data)
                yield batch
        except CorruptBatch as error:
            problem = error

    with contextlib.closing(_FILES.open(path, "read")) as file:
        for batch in in_format_1(stored(file)):
            yield Piece(path, begin, batch)
    if problem is not None:
        yield UnreadableTail(path, end, str(problem))


def snapshot_batches(directory: pathlib.Path, id: OffsetAndEpoch) -> Iterator[RecordBatch]:
    return SnapshotReader(_FILES, directory).batches(id)


def running_on(directory: pathlib.Path) -> str | None:
    return locked_by(_FILES, directory)


def read_identity(directory: pathlib.Path) -> MetaProperties:
    return read_meta(_FILES, directory)


def describe(directory: pathlib.Path) -> DirectoryInfo:
    return describe_directory(directory)


def check_votes(directory: pathlib.Path, info: DirectoryInfo) -> None:
    """Checks a controller's quorum-state file against its log. Brokers do not vote, so they are not checked."""
    if exists(directory / BOOTSTRAP):
        check_against_log(QuorumStateFile(_FILES, directory).read(), info.log.end.epoch, directory)
