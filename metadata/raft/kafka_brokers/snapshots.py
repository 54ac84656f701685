"""Snapshots in Kafka's format, for Kafka brokers that are too far behind (shell).

The first request converts Quorate's snapshot with the same id, in slices that do not block the event loop, into an
unnamed file in the metadata directory: it cannot outlive the process, so a crash leaves nothing to clean up. The
conversion is deterministic, so the bytes never change, and the file may be deleted with the snapshot: a broker that
returns later continues at its position.
"""

import os
import tempfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import IO, Final

import attrs
import trio

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.raft.core.log_interface import Log, SnapshotNotFound
from quorate.metadata.raft.kafka_brokers.fetch import in_kafkas_form
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import cut_snapshot_batch

_SLICE_MS: Final = 4
_SHARE: Final = 4
"""After each slice the conversion pauses this many times as long: it takes a fifth of the event loop at most."""
_FILES: Final = 2
"""How many are cached, by last use: a newer one may be requested while a broker still fetches the previous one."""

OnChunk = Callable[[int, bytes], None]
"""Takes the size of the whole snapshot and the bytes at the requested position. Size 0: there is no such snapshot. No
bytes: the position is outside the snapshot."""


@attrs.frozen
class _ChunkRequest:
    snapshot_id: OffsetAndEpoch
    position: int
    max_bytes: int
    on_chunk: OnChunk


@attrs.frozen
class _Made:
    file: IO[bytes]
    size: int


class KafkaSnapshots:
    """`run` converts; `read` only queues."""

    def __init__(self, log: Log, directory: Path) -> None:
        self._log = log
        self._directory = directory
        self._made: dict[OffsetAndEpoch, _Made] = {}
        """Ordered by last read, the latest last."""
        self._waiting: deque[_ChunkRequest] = deque()
        self._wanted = trio.lowlevel.ParkingLot()

    def read(self, snapshot_id: OffsetAndEpoch, position: int, max_bytes: int, on_chunk: OnChunk) -> None:
        """Passes a chunk of a snapshot to the callback, immediately or later."""
        request = _ChunkRequest(snapshot_id, position, max_bytes, on_chunk)
        made = self._found(snapshot_id)
        if made is not None:
            _answer(request, made)
            return
        self._waiting.append(request)
        self._wanted.unpark()

    async def run(self) -> None:
        """Runs until cancelled."""
        try:
            while True:
                if not self._waiting:
                    await self._wanted.park()
                    continue
                request = self._waiting.popleft()
                made = self._found(request.snapshot_id)
                if made is None:
                    made = await self._make(request.snapshot_id)
                if made is None:
                    request.on_chunk(0, b"")
                else:
                    _answer(request, made)
        finally:
            for one in self._made.values():
                one.file.close()

    def _found(self, snapshot_id: OffsetAndEpoch) -> _Made | None:
        made = self._made.pop(snapshot_id, None)
        if made is not None:
            self._made[snapshot_id] = made
        return made

    async def _make(self, snapshot_id: OffsetAndEpoch) -> _Made | None:
        try:
            parts = iter(self._parts(snapshot_id))
        except SnapshotNotFound:
            return None
        file = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115  kept until it leaves the cache
        try:
            size, began = 0, trio.current_time()
            for part in parts:
                size += file.write(part)
                spent = trio.current_time() - began
                if spent * 1000 >= _SLICE_MS:
                    await trio.sleep(spent * _SHARE)
                    began = trio.current_time()
            file.flush()
        except BaseException:
            file.close()
            raise
        made = self._made[snapshot_id] = _Made(file, size)
        while len(self._made) > _FILES:
            self._made.pop(next(iter(self._made))).file.close()
        return made

    def _parts(self, snapshot_id: OffsetAndEpoch) -> Iterator[bytes]:
        batches = self._log.snapshot_records(snapshot_id)
        return snapshot_in_kafkas_form(batches)


def snapshot_in_kafkas_form(batches: Iterable[RecordBatch]) -> Iterator[bytes]:
    """The batches of a snapshot in Kafka's format."""
    return (in_kafkas_form(part) for batch in batches for part in cut_snapshot_batch(batch))


def _answer(request: _ChunkRequest, made: _Made) -> None:
    data = b""
    if 0 <= request.position < made.size:
        data = os.pread(made.file.fileno(), request.max_bytes, request.position)
    request.on_chunk(made.size, data)
