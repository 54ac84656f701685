"""Writes a node's own snapshots from its image (shell).

The log has everything that a snapshot would have. So a snapshot that cannot be written is reported and tried again, and
the node goes on.
"""

from collections.abc import Awaitable, Callable, Iterator
from typing import Final, Self

import attrs
import structlog
import trio

from quorate.metadata.clock import now_ms
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import snapshot_records
from quorate.metadata.raft.core.core import RaftCore
from quorate.metadata.raft.core.log_interface import Log, StorageFailed
from quorate.metadata.raft.core.snapshots import max_snapshot_end
from quorate.metadata.raft.disk.free_space import FreeSpace, NoRoom
from quorate.metadata.raft.log.files import MAX_UNFLUSHED_BYTES
from quorate.metadata.raft.log.snapshot_format import SnapshotComposer
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import EncodedRecords
from quorate.metadata.records.control import KRaftVersionRecord
from quorate.metadata.records.declare import Record
from quorate.metadata.slices import Slices

_REST: Final = 24
_REST_IF_LATE: Final = 9
"""After each slice, writing a snapshot pauses this many times as long: it takes 4 % of the event loop, or 10 %."""
_RETRY_MS: Final = 1_000
_MAX_RETRY_MS: Final = 60_000
"""The wait doubles with each failure, up to this."""

_log = structlog.get_logger("raft")


@attrs.frozen
class SnapshotSource:
    """An image as records, at an offset of the log."""

    snapshot_id: OffsetAndEpoch
    append_time_ms: int
    """Wall clock, of the last batch in the image."""
    records: Iterator[Record | EncodedRecords]
    image: MetadataImage | None = None

    @classmethod
    def of(cls, image: MetadataImage) -> Self | None:
        """None for the empty image."""
        at = image.provenance
        if at.offset < 0:
            return None
        return cls(
            OffsetAndEpoch(Offset(at.offset + 1), Epoch(at.epoch)),
            at.append_time_ms,
            snapshot_records(image),
            image,
        )


@attrs.define(eq=False)
class SnapshotSchedule:
    """When to create a snapshot: after this many bytes of log, or this much time with new records."""

    max_bytes: int
    max_interval_ms: int
    """0: no limit by time."""
    bytes_since: int = 0
    last_ms: int = 0
    early_bytes: int = 0
    early_ms: int = 0
    """The first snapshot is due this much earlier."""

    @classmethod
    def of(cls, node_id: int, max_bytes: int, max_interval_ms: int) -> "SnapshotSchedule":
        """Shifted by node id, so that the voters do not all write at once."""
        early_bytes, early_ms = (limit * (node_id % 5) // 6 for limit in (max_bytes, max_interval_ms))
        return cls(max_bytes, max_interval_ms, early_bytes=early_bytes, early_ms=early_ms)

    def applied(self, size: int) -> None:
        self.bytes_since += size

    def begin(self, now_ms: int) -> None:
        """Starts the interval: a node does not start with a snapshot."""
        self.last_ms = now_ms

    def due(self, now_ms: int) -> bool:
        if self.bytes_since >= self.max_bytes - self.early_bytes:
            return True
        old = self.max_interval_ms > 0 and now_ms - self.last_ms >= self.max_interval_ms - self.early_ms
        return self.bytes_since > 0 and old

    def taken(self, now_ms: int, *, bytes_after: int = 0) -> None:
        """`bytes_after` were applied while it was written: they count for the next one."""
        self.bytes_since, self.early_bytes, self.early_ms = bytes_after, 0, 0
        self.last_ms = now_ms


class Snapshotter:
    """Writes a snapshot whenever the schedule says so, one at a time."""

    def __init__(
        self,
        core: RaftCore,
        log: Log,
        schedule: SnapshotSchedule,
        space: FreeSpace,
        *,
        source: Callable[[], SnapshotSource | None],
        before_finish: Callable[[SnapshotSource], Callable[[], Awaitable[None]] | None],
        on_created: Callable[[OffsetAndEpoch], None],
    ) -> None:
        """`before_finish` is called when a snapshot begins; its result, before that snapshot gets its name."""
        self.schedule = schedule
        self.failures = 0
        """Since the process started."""
        self._core = core
        self._log = log
        self._space = space
        self._source = source
        self._before_finish = before_finish
        self._on_created = on_created
        self._wanted = trio.Event()
        self._not_before_ms = 0
        self._backoff_ms = _RETRY_MS

    def start_if_due(self, now_ms: int) -> None:
        if now_ms >= self._not_before_ms and self.schedule.due(now_ms):
            self._wanted.set()

    async def run(self) -> None:
        """Runs until cancelled."""
        while True:
            await self._wanted.wait()
            await self._attempt()
            self._wanted = trio.Event()

    async def _attempt(self) -> None:
        source, covered_bytes = self._source(), self.schedule.bytes_since
        if source is None or source.snapshot_id.offset > max_snapshot_end(self._core):
            self._not_before_ms = now_ms() + _RETRY_MS  # it stays due
            return
        if source.snapshot_id not in self._core.log.snapshots:
            try:
                await self._write(source)
            except Exception as error:  # noqa: BLE001  a failure of the log itself is raised by its next call
                self._report(source.snapshot_id, error)
                return
            self._on_created(source.snapshot_id)
        self._backoff_ms = _RETRY_MS
        self.schedule.taken(now_ms(), bytes_after=self.schedule.bytes_since - covered_bytes)

    def _report(self, snapshot_id: OffsetAndEpoch, error: Exception) -> None:
        self.failures += 1
        _log.error(
            f"snapshot {snapshot_id} could not be written; the log is kept, and the node tries again",
            node=self._core.id,
            why=str(error.__cause__ or error),
            retry_ms=self._backoff_ms,
            exc_info=None if isinstance(error, StorageFailed | NoRoom) else error,
        )
        self._not_before_ms = now_ms() + self._backoff_ms
        self._backoff_ms = min(2 * self._backoff_ms, _MAX_RETRY_MS)

    async def _write(self, source: SnapshotSource) -> None:
        schedule = self.schedule
        late_bytes = schedule.bytes_since + schedule.max_bytes
        await write_snapshot(
            self._core,
            self._log,
            source,
            self._space,
            self._before_finish(source),
            lambda: schedule.bytes_since >= late_bytes,
        )


async def write_snapshot(
    core: RaftCore,
    log: Log,
    source: SnapshotSource,
    space: FreeSpace,
    before_finish: Callable[[], Awaitable[None]] | None = None,
    is_late: Callable[[], bool] = lambda: False,
) -> None:
    """Writes a snapshot in slices, without delaying elections and heartbeats; flushes it in a worker thread.

    `is_late`: whether the log has grown so much meanwhile that the next snapshot is due.

    Raises:
        NoRoom, StorageFailed: nothing of the snapshot is left.
    """
    writer = log.new_snapshot(source.snapshot_id)
    try:
        slices, unflushed = Slices(), 0
        for batch in snapshot_batches(core, source):
            space.require(len(batch.data))
            writer.append(batch)
            await slices.pause_if_due(_REST_IF_LATE if is_late() else _REST)
            unflushed += len(batch.data)
            if unflushed >= MAX_UNFLUSHED_BYTES:
                await trio.to_thread.run_sync(writer.flush)
                slices.restart()
                unflushed = 0
        if before_finish is not None:
            await before_finish()
        await trio.to_thread.run_sync(writer.finish)
    except BaseException:
        writer.abort()
        raise


def snapshot_batches(core: RaftCore, source: SnapshotSource) -> Iterator[RecordBatch]:
    """The batches of a snapshot: header and voters, the image's records, the footer (KIP-630)."""
    composer = SnapshotComposer(source.snapshot_id, wall_ms=source.append_time_ms)
    version, voters = core.log.voters.at(source.snapshot_id.offset)
    dynamic = version > 0
    yield composer.header(
        last_contained_log_timestamp=source.append_time_ms,
        kraft_version=KRaftVersionRecord(k_raft_version=version) if dynamic else None,
        voters=voters.record() if dynamic else None,
    )
    yield from composer.data(source.records)
    yield composer.footer()
