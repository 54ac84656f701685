"""Defines `LogFormat`, the read-only interface to a metadata directory in either Quorate's or Kafka's file format.

`quorate_log` and `kraft_log` implement it, and `offline_log` selects the implementation for a path.
"""

import pathlib
from collections.abc import Iterator
from typing import Protocol

import attrs

from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.voters import VoterHistory, VoterSet
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.identity import MetaProperties
from quorate.raft.log.recovery import RecoveryReport


@attrs.frozen
class Piece:
    """An intact batch and its position."""

    path: pathlib.Path
    position: int
    batch: RecordBatch


@attrs.frozen
class UnreadableTail:
    """The position in a file at which unreadable bytes begin, and the reason."""

    path: pathlib.Path
    position: int
    why: str

    def __str__(self) -> str:
        return f"{self.path}, byte {self.position}: {self.why}"


class LogFormat(Protocol):
    """Read-only access to the files of a metadata log. `directory` is the one that holds the segments."""

    def segment_pieces(self, path: pathlib.Path, position: int = 0) -> Iterator[Piece | UnreadableTail]:
        """The batches of a segment from a position on."""
        ...

    def surviving_pieces(self, path: pathlib.Path) -> Iterator[Piece | UnreadableTail]:
        """Yields all intact batches of a segment, and continues with the next intact batch after unreadable bytes."""
        ...

    def flushed_to(self, directory: pathlib.Path) -> Offset:
        """An offset that the log has certainly reached, according to the files that can be read."""
        ...

    def flush_mark(self, directory: pathlib.Path) -> Offset:
        """A lower bound of `flushed_to`, for which no segment is read."""
        ...

    def check_log(self, directory: pathlib.Path) -> tuple[RecoveryReport, VoterHistory]:
        """Checks the whole log as a starting node does. Raises `StorageRefused` for damage, but not for a torn tail."""
        ...

    def read_election(self, directory: pathlib.Path) -> tuple[ElectionState | None, VoterSet]:
        """Returns the election state (None if its file is missing or invalid), and the voters of a static quorum."""
        ...

    def position_before(self, path: pathlib.Path, offset: int) -> int:
        """The position of a batch at or before an offset in a segment; 0 if no nearer one is known."""
        ...

    def snapshot_pieces(self, path: pathlib.Path) -> Iterator[Piece | UnreadableTail]:
        """The batches of a snapshot file, header and footer included, as far as they are intact."""
        ...

    def snapshot_batches(self, directory: pathlib.Path, id: OffsetAndEpoch) -> Iterator[RecordBatch]:
        """The batches of a snapshot. Raises an error if it is incomplete."""
        ...

    def running_on(self, directory: pathlib.Path) -> str | None:
        """The id of the process that holds the directory's lock."""
        ...

    def read_identity(self, directory: pathlib.Path) -> MetaProperties:
        """Reads meta.properties. Raises `StorageRefused` if it is missing or invalid."""
        ...

    def describe(self, directory: pathlib.Path) -> DirectoryInfo:
        """Checks the whole log, and describes the directory. Raises `StorageRefused` if the log is damaged."""
        ...

    def check_votes(self, directory: pathlib.Path, info: DirectoryInfo) -> None:
        """Raises `StorageRefused` if the node would not start with its quorum-state file."""
        ...
