"""Serves FetchSnapshot to Kafka nodes, by converting the stored metadata snapshot and caching the result (shell).

The first request converts the stored snapshot into an unnamed temporary file in the metadata directory, so a crash
leaves nothing to clean up. Conversion is deterministic, so the file can be evicted and rebuilt, and a returning
reader continues at its position.

Conversion runs in slices between the node's other work, so it does not block the event loop. It is not throttled,
because a new Kafka broker cannot register without its snapshot, and exits after a minute.

A conversion that fails or runs out of disk space is logged. The reader gets SNAPSHOT_NOT_FOUND and retries.
"""

import contextlib
import os
import tempfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import IO, Final

import attrs
import structlog
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.slices import in_fair_slices
from quorate.network.call import Call
from quorate.raft.core.flow_control.holds import MAX_HELD_SNAPSHOTS
from quorate.raft.core.log_interface import Log, SnapshotNotFound
from quorate.raft.core.messages import FetchSnapshotRequest, FetchSnapshotResponse, Response
from quorate.raft.disk.free_space import FreeSpace, InsufficientDiskSpace
from quorate.raft.node import RaftNode

_MAX_CACHED_SNAPSHOTS: Final = MAX_HELD_SNAPSHOTS + 1
"""How many converted snapshots the LRU cache holds: the newest one, and those that slow readers still need."""
_WRITE_BYTES: Final = 1024 * 1024
"""The most bytes that one step writes. A batch written by Kafka may have up to 8 MiB."""
_RETRY_S: Final = 10.0
"""After a failure no conversion begins for this long: readers ask again without a backoff."""

_log = structlog.get_logger("raft")

Convert = Callable[[Iterable[RecordBatch]], Iterator[bytes]]
"""Takes the batches of a stored snapshot. Each part of the result is a short step."""
OnChunk = Callable[[int, bytes], None]
"""Receives the size of the whole snapshot, and the bytes at the requested position.

Size 0 means that there is no such snapshot. Otherwise, empty bytes mean that the position is out of range.
"""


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


class ConvertedSnapshots:
    """Converts snapshots on demand, caches the results, and serves chunks of them. `read` queues work for `run`."""

    def __init__(self, log: Log, directory: Path, space: FreeSpace, convert: Convert) -> None:
        self._conversion = convert
        self._log = log
        self._space = space
        self._directory = directory
        self._converted: dict[OffsetAndEpoch, _Converted] = {}
        """The converted snapshots, least recently read first."""
        self._waiting: deque[_ChunkRequest] = deque()
        self._wakeup = trio.lowlevel.ParkingLot()

    def fetch(
        self,
        node: RaftNode,
        call: Call,
        request: FetchSnapshotRequest,
        quorum_name: str | None,
        respond: Callable[[FetchSnapshotResponse], None],
    ) -> None:
        """Handles a FetchSnapshot whose position is one in the converted snapshot.

        The core decides whether, and how much of it, may be read.
        """

        def on_checked(response: Response | None) -> None:
            if not isinstance(response, FetchSnapshotResponse):
                call.reject(ErrorCode.inconsistent_cluster_id, f"this is cluster {node.config.cluster_id}")
            elif response.converted_read is None:
                respond(response)
            else:
                max_bytes = min(
                    max(response.converted_read.max_bytes, 1), node.config.observer_response_max_bytes
                )
                deliver = call.guard(partial(on_chunk, response))
                self.read(request.snapshot_id, request.position, max_bytes, deliver, call.connected)

        def on_chunk(response: FetchSnapshotResponse, size: int, data: bytes) -> None:
            error = ErrorCode.none
            if not data:
                error = ErrorCode.position_out_of_range if size else ErrorCode.snapshot_not_found
            respond(attrs.evolve(response, error=error, size=size, data=data))

        node.receive(attrs.evolve(request, is_converted=True), quorum_name, call.guard(on_checked))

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
        self._waiting = deque(waiting for waiting in self._waiting if waiting.connected())
        self._waiting.append(request)
        self._wakeup.unpark()

    async def run(self) -> None:
        """Converts snapshots for the queued requests, until cancelled."""
        try:
            while True:
                if not self._waiting:
                    await self._wakeup.park()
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
        except (OSError, InsufficientDiskSpace, CorruptBatch, MalformedRecord) as error:
            _log.error(
                f"snapshot {request.snapshot_id} could not be converted for Kafka brokers", why=str(error)
            )
            request.on_chunk(0, b"")
            await trio.sleep(_RETRY_S)
        else:
            _deliver(request, converted)

    async def _convert(self, snapshot_id: OffsetAndEpoch) -> _Converted:
        for deleted in self._converted.keys() - self._log.summary().snapshots:
            self._converted.pop(deleted).file.close()
        file = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115  kept until it leaves the cache
        try:
            await in_fair_slices(self._write(snapshot_id, file))
            file.flush()
        except BaseException:
            with contextlib.suppress(OSError):  # closing writes the buffer again
                file.close()
            raise
        converted = self._converted[snapshot_id] = _Converted(file, file.tell())
        _log.info(f"has converted snapshot {snapshot_id} for Kafka brokers", bytes=converted.size)
        while len(self._converted) > _MAX_CACHED_SNAPSHOTS:
            self._converted.pop(next(iter(self._converted))).file.close()
        return converted

    def _write(self, snapshot_id: OffsetAndEpoch, file: IO[bytes]) -> Iterator[None]:
        for part in self._conversion(self._log.snapshot_records(snapshot_id)):
            self._space.require(len(part), is_urgent=True)
            for position in range(0, len(part), _WRITE_BYTES):
                file.write(part[position : position + _WRITE_BYTES])
                yield


def _deliver(request: _ChunkRequest, converted: _Converted) -> None:
    data = b""
    if 0 <= request.position < converted.size:
        data = os.pread(converted.file.fileno(), request.max_bytes, request.position)
    request.on_chunk(converted.size, data)
