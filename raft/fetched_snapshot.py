"""Stores the chunks of the leader's snapshot, converting them if the leader uses another format (pure)."""

from collections.abc import Callable
from typing import Protocol

from quorate.metadata.ids import OffsetAndEpoch
from quorate.raft.core.effects import SnapshotChunk
from quorate.raft.core.log_interface import Log


class SnapshotConverter(Protocol):
    """Converts one snapshot into the form that the log stores."""

    def convert(self, chunk: bytes) -> bytes:
        """Takes the next bytes of the leader's snapshot, and returns the next bytes to store, if any.

        It raises nothing. For a damaged snapshot it returns bytes that the log rejects when it installs them.
        """
        ...


ChooseConverter = Callable[[OffsetAndEpoch, bytes], SnapshotConverter | None]
"""Chooses a converter from a snapshot's id and first chunk. Returns None to store the snapshot unchanged."""


class FetchedSnapshot:
    """The snapshot that a replica is fetching. The core counts the leader's bytes, and the log the stored ones."""

    def __init__(self, log: Log, choose_converter: ChooseConverter | None) -> None:
        self._log = log
        self._choose_converter = choose_converter
        self._converter: SnapshotConverter | None = None
        self._stored_bytes = 0

    def write(self, chunk: SnapshotChunk) -> None:
        """Stores the next chunk. One at position 0 begins a new snapshot."""
        if chunk.position == 0 and self._choose_converter is not None:
            self._converter = self._choose_converter(chunk.snapshot_id, chunk.data)
            self._stored_bytes = 0
        if self._converter is None:
            self._log.write_snapshot_chunk(chunk.snapshot_id, chunk.position, chunk.data)
            return
        data = self._converter.convert(chunk.data)
        self._log.write_snapshot_chunk(chunk.snapshot_id, self._stored_bytes, data)
        self._stored_bytes += len(data)
