"""Snapshots in Kafka's format, for Kafka brokers that are too far behind (shell).

The first request converts Quorate's snapshot with the same id, in slices that do not block the event loop, into an
unnamed file in the metadata directory: it cannot outlive the process, so a crash leaves nothing to clean up. The
conversion is deterministic, so the bytes never change, and the file may be deleted with the snapshot: a broker that
returns later continues at its position.

A conversion that fails, or that has no disk space, is reported. The broker is told that the snapshot is gone, and asks
again.
"""

import contextlib
import os
import tempfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import IO, Final

import attrs
import structlog
import trio

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.raft.core.log_interface import Log, SnapshotNotFound
from quorate.metadata.raft.disk.free_space import FreeSpace, NoRoom
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import cut_snapshot_batch
from quorate.metadata.server.kafka_brokers.fetch import in_kafkas_form
from quorate.metadata.slices import Slices

_SHARE: Final = 4
"""After each slice the conversion pauses this many times as long: it takes a fifth of the event loop at most."""
_FILES: Final = 2
"""How many are cached, by last use: a newer one may be requested while a broker still fetches the previous one."""
_RETRY_S: Final = 10.0
"""After a failure no conversion begins for this long: brokers ask again without a backoff."""

_log = structlog.get_logger("raft")

OnChunk = Callable[[int, bytes], None]
"""Takes the size of the whole snapshot and the bytes at the requested position. Size 0: there is no such snapshot. No
bytes: the position is outside the snapshot."""


@attrs.frozen
class _ChunkRequest:
    snapshot_id: OffsetAndEpoch
    position: int
    max_bytes: int
    on_chunk: OnChunk
    connected: Callable[[], bool]


@attrs.frozen
class _Converted:
    file: IO[bytes]
    size: int


class KafkaSnapshots:
    """`run` converts; `read` only queues."""

    def __init__(self, log: Log, directory: Path, space: FreeSpace) -> None:
        self._log = log
        self._space = space
        self._directory = directory
        self._converted: dict[OffsetAndEpoch, _Converted] = {}
        """Ordered by last read, the latest last."""
        self._waiting: deque[_ChunkRequest] = deque()
        self._wanted = trio.lowlevel.ParkingLot()

    def read(
        self,
        snapshot_id: OffsetAndEpoch,
        position: int,
        max_bytes: int,
        on_chunk: OnChunk,
        connected: Callable[[], bool] = lambda: True,
    ) -> None:
        """Passes a chunk of a snapshot to the callback: immediately, or later if its client is still connected."""
        request = _ChunkRequest(snapshot_id, position, max_bytes, on_chunk, connected)
        converted = self._cached(snapshot_id)
        if converted is not None:
            _deliver(request, converted)
            return
        self._waiting = deque(one for one in self._waiting if one.connected())
        self._waiting.append(request)
        self._wanted.unpark()

    async def run(self) -> None:
        """Runs until cancelled."""
        try:
            while True:
                if not self._waiting:
                    await self._wanted.park()
                    continue
                await self._serve(self._waiting.popleft())
        finally:
            while self._converted:  # it may run again after an error
                self._converted.popitem()[1].file.close()

    def _cached(self, snapshot_id: OffsetAndEpoch) -> _Converted | None:
        converted = self._converted.pop(snapshot_id, None)
        if converted is not None:
            self._converted[snapshot_id] = converted
        return converted

    async def _serve(self, request: _ChunkRequest) -> None:
        await trio.lowlevel.checkpoint()
        try:
            converted = self._cached(request.snapshot_id) or await self._convert(request.snapshot_id)
        except SnapshotNotFound:
            request.on_chunk(0, b"")
        except (OSError, NoRoom) as error:
            _log.error(
                f"snapshot {request.snapshot_id} could not be converted for Kafka's brokers", why=str(error)
            )
            request.on_chunk(0, b"")
            await trio.sleep(_RETRY_S)
        else:
            _deliver(request, converted)

    async def _convert(self, snapshot_id: OffsetAndEpoch) -> _Converted:
        file = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115  kept until it leaves the cache
        try:
            size, slices = 0, Slices()
            for part in snapshot_in_kafkas_form(self._log.snapshot_records(snapshot_id)):
                self._space.require(len(part))
                size += file.write(part)
                await slices.pause_if_due(_SHARE)
            file.flush()
        except BaseException:
            with contextlib.suppress(OSError):  # closing writes the buffer again
                file.close()
            raise
        converted = self._converted[snapshot_id] = _Converted(file, size)
        while len(self._converted) > _FILES:
            self._converted.pop(next(iter(self._converted))).file.close()
        return converted


def snapshot_in_kafkas_form(batches: Iterable[RecordBatch]) -> Iterator[bytes]:
    """The batches of a snapshot in Kafka's format."""
    return (in_kafkas_form(part) for batch in batches for part in cut_snapshot_batch(batch))


def _deliver(request: _ChunkRequest, converted: _Converted) -> None:
    data = b""
    if 0 <= request.position < converted.size:
        data = os.pread(converted.file.fileno(), request.max_bytes, request.position)
    request.on_chunk(converted.size, data)
