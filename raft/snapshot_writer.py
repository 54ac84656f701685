"""Schedules and writes a replica's own snapshots (pure).

The log has everything that a snapshot would have, so a failed snapshot is retried while the replica keeps running.
"""

from collections.abc import Callable, Iterator
from typing import Final

import attrs

from quorate.metadata.files import MAX_UNFLUSHED_BYTES
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import SNAPSHOT_BATCH, BatchLimit
from quorate.metadata.records.control import KRaftVersionRecord
from quorate.raft.append_times import append_time_before
from quorate.raft.core.log_interface import Log, SnapshotWriter
from quorate.raft.core.messages import UNKNOWN_TIME
from quorate.raft.core.snapshots import max_snapshot_end
from quorate.raft.core.state import CoreState
from quorate.raft.core.voters import VoterHistory
from quorate.raft.disk.free_space import FreeSpace
from quorate.raft.log.snapshot_format import EXACT_TIME_MARK_MS, SnapshotComposer
from quorate.raft.state_machine import SnapshotSource

_RETRY_MS: Final = 1_000
_MAX_RETRY_MS: Final = 60_000
"""The longest wait before a failed snapshot is retried. The wait doubles with each failure."""
_LARGE_BYTES: Final = 5_000_000
"""The size from which a snapshot is large. Large ones are a second apart for each multiple of this size."""
_PAUSE_PER_DURATION: Final = 4
"""The minimum pause between large snapshots of a busy log, as a multiple of the last one's duration."""
_MAX_DURATION_MS: Final = 30_000
"""The cap on a snapshot's measured duration, so that a stall does not delay the next snapshot for long."""
_QUIET_MS: Final = 1_500
_QUIET_BYTES: Final = 60 * 1024
"""The log is quiet if it grows by fewer bytes than this in `_QUIET_MS`. That interval is longer than the gap
between two large requests of one client; otherwise each request would end a burst and cause a snapshot.
"""
_BURST_MS: Final = 30_000
"""The longest time for which bursts of records, alone or together, take priority over a large snapshot. A burst is
often a failover, for which clients wait. A log that stays busy for longer still needs snapshots.
"""
REST_IF_QUIET: Final = 0.25
_REST_IF_BUSY: Final = 7
_REST_IN_BURST: Final = 50


@attrs.define(eq=False)
class SnapshotSchedule:
    """When to create a snapshot: after this many bytes of log, or this much time with new records.

    A large state must restart quickly, and its snapshots must stay a small share of a node's work. So they are due
    after a quarter of those bytes, but with a pause in proportion to their cost. When a burst of records has ended, a
    sixteenth of the bytes and an eighth of the pause for their size are enough.
    """

    max_bytes: int
    max_interval_ms: int
    """The time after which new records make a snapshot due, or 0 for no limit."""
    bytes_since: int = 0
    last_ms: int = 0
    early_bytes: int = 0
    early_ms: int = 0
    """The first snapshot is due this much earlier."""
    snapshot_bytes: int = 0
    """The size of the newest snapshot."""
    duration_ms: int = 0
    """The duration of the last snapshot that this process wrote."""
    is_short_of_space: bool = False
    """Whether disk space is low. A snapshot is then also due if it would replace far more log than its own size."""
    _busy_ms: int = -_QUIET_MS
    _busy_bytes: int = 0
    """The time and `bytes_since` when the log was last found not quiet."""
    _burst_began_ms: int = 0
    yielded_ms: int = 0
    """How long the next snapshot has been delayed by bursts of records."""
    _last_yield_ms: int = -_QUIET_MS

    @classmethod
    def of(cls, node_id: int, max_bytes: int, max_interval_ms: int) -> SnapshotSchedule:
        """Creates a schedule that is shifted by node id, so that the voters do not all write at once."""
        early_bytes, early_ms = (limit * (node_id % 5) // 6 for limit in (max_bytes, max_interval_ms))
        return cls(max_bytes, max_interval_ms, early_bytes=early_bytes, early_ms=early_ms)

    def applied(self, size: int) -> None:
        self.bytes_since += size

    def begin(self, now_ms: int) -> None:
        """Starts the interval: a node does not start with a snapshot."""
        self.last_ms = now_ms

    def due(self, now_ms: int) -> bool:
        if self.is_short_of_space and self.bytes_since >= max(self.max_bytes // 8, 4 * self.snapshot_bytes):
            return True
        if self.snapshot_bytes >= _LARGE_BYTES:
            if self._is_large_snapshot_due(now_ms):
                return True
        elif self.bytes_since >= self.max_bytes - self.early_bytes:
            return True
        old = self.max_interval_ms > 0 and now_ms - self.last_ms >= self.max_interval_ms - self.early_ms
        return self.bytes_since > 0 and old

    def rest(self, now_ms: int) -> float:
        """Returns how long the snapshot writer pauses after a slice of work, as a multiple of the slice's duration."""
        if not self._is_log_busy(now_ms):
            return REST_IF_QUIET
        return _REST_IN_BURST if self._yield_to_burst(now_ms) else _REST_IF_BUSY

    def _is_log_busy(self, now_ms: int) -> bool:
        """Whether a burst of records is under way. It must be asked regularly."""
        if self.bytes_since - self._busy_bytes >= _QUIET_BYTES:
            if now_ms - self._busy_ms >= _QUIET_MS:
                self._burst_began_ms = now_ms
            self._busy_ms, self._busy_bytes = now_ms, self.bytes_since
        return now_ms - self._busy_ms < _QUIET_MS

    def _yield_to_burst(self, now_ms: int) -> bool:
        """Returns whether the snapshot should wait for the burst, and counts that wait towards `_BURST_MS`."""
        if (
            self.snapshot_bytes < _LARGE_BYTES
            or max(now_ms - self._burst_began_ms, self.yielded_ms) >= _BURST_MS
        ):
            return False
        self.yielded_ms += min(now_ms - self._last_yield_ms, _QUIET_MS)
        self._last_yield_ms = now_ms
        return True

    def _is_large_snapshot_due(self, now_ms: int) -> bool:
        pause_ms = self.snapshot_bytes * 1000 // _LARGE_BYTES
        if not self._is_log_busy(now_ms):
            return self.bytes_since > self.max_bytes // 16 and now_ms - self.last_ms >= pause_ms // 8
        pause_ms = max(pause_ms, self.duration_ms * _PAUSE_PER_DURATION)
        is_due = self.bytes_since > self.max_bytes // 4 and now_ms - self.last_ms >= pause_ms
        return is_due and not self._yield_to_burst(now_ms)

    def taken(self, now_ms: int, *, bytes_after: int = 0) -> None:
        """Records a finished snapshot. `bytes_after` were applied while it was written, and count for the next one."""
        self._busy_bytes -= self.bytes_since - bytes_after
        self.bytes_since, self.early_bytes, self.early_ms = bytes_after, 0, 0
        self.last_ms, self.yielded_ms = now_ms, 0


class SnapshotWrite:
    """One snapshot that is being written. The shell takes its `steps`, then calls `finish` and `close`."""

    def __init__(
        self, source: SnapshotSource, batches: Iterator[RecordBatch], log: Log, space: FreeSpace
    ) -> None:
        self.snapshot_id = source.snapshot_id
        self._source = source
        self._batches = batches
        self._log = log
        self._space = space
        self._writer: SnapshotWriter | None = None

    def steps(self) -> Iterator[Callable[[], None] | None]:
        """Writes one batch in each step. A step that is not None is a flush, for a worker thread.

        Raises:
            InsufficientDiskSpace, StorageFailed: `close` leaves nothing of the snapshot.
        """
        writer = self._writer = self._log.new_snapshot(self.snapshot_id)
        unflushed = 0
        for batch in self._batches:
            self._space.require(len(batch.data))
            writer.append(batch)
            yield None
            unflushed += len(batch.data)
            if unflushed >= MAX_UNFLUSHED_BYTES:
                yield writer.flush
                unflushed = 0

    def finish(self) -> None:
        """Makes the snapshot durable under its final name. Runs in a worker thread."""
        if self._writer is not None:
            self._writer.finish()
            self._writer = None

    def close(self) -> None:
        """Releases the source, and removes an unfinished file."""
        self._source.close()
        if self._writer is not None:
            self._writer.abort()


class Snapshotter:
    """Begins a snapshot whenever the schedule says so, one at a time."""

    def __init__(
        self, core: CoreState, log: Log, schedule: SnapshotSchedule, space: FreeSpace, limit: BatchLimit
    ) -> None:
        self.schedule = schedule
        self.failures = 0
        """The number of failed snapshots since the process started."""
        self._core = core
        self._log = log
        self._space = space
        self._limit = limit
        self._covered_bytes: int | None = None
        """The bytes of log since the last snapshot that the running one covers, or None if none is running."""
        self._began_ms = self._not_before_ms = 0
        self._backoff_ms = _RETRY_MS

    def is_due(self, now_ms: int, *, repairs_damage: bool = False) -> bool:
        may_begin = self._covered_bytes is None and now_ms >= self._not_before_ms
        return may_begin and (repairs_damage or self.schedule.due(now_ms))

    def begin(self, source: SnapshotSource | None, now_ms: int) -> SnapshotWrite | None:
        """Starts a snapshot. Returns None if an intact one exists, or if it cannot be written now and so stays due."""
        core = self._core
        if source is None or source.snapshot_id.offset > max_snapshot_end(core):
            self._not_before_ms = now_ms + _RETRY_MS
        elif source.snapshot_id in core.log.snapshots and not self._log.damage.has_snapshot(
            source.snapshot_id
        ):
            self.schedule.taken(now_ms)
        else:
            self._covered_bytes, self._began_ms = self.schedule.bytes_since, self._working_ms(now_ms)
            appended_ms = append_time_before(self._log, source.snapshot_id.offset)
            batches = snapshot_batches(core.log.voters, source, self._limit, appended_ms)
            return SnapshotWrite(source, batches, self._log, self._space)
        if source is not None:
            source.close()
        return None

    def on_written(self, now_ms: int) -> None:
        self.schedule.duration_ms = min(self._working_ms(now_ms) - self._began_ms, _MAX_DURATION_MS)
        self.schedule.taken(now_ms, bytes_after=self.schedule.bytes_since - (self._covered_bytes or 0))
        self._covered_bytes, self._backoff_ms = None, _RETRY_MS

    def on_failed(self, now_ms: int) -> int:
        """Returns the wait before the next attempt."""
        self.failures += 1
        wait_ms, self._backoff_ms = self._backoff_ms, min(2 * self._backoff_ms, _MAX_RETRY_MS)
        self._covered_bytes, self._not_before_ms = None, now_ms + wait_ms
        return wait_ms

    def _working_ms(self, now_ms: int) -> int:
        """A clock that stops while the snapshot makes way for a burst: that time says nothing about its cost."""
        return now_ms - self.schedule.yielded_ms


def snapshot_batches(
    history: VoterHistory,
    source: SnapshotSource,
    limit: BatchLimit = SNAPSHOT_BATCH,
    appended_ms: int = UNKNOWN_TIME,
) -> Iterator[RecordBatch]:
    """The batches of a snapshot: header and voters, the state's records, the footer (KIP-630).

    `appended_ms`: the append time of its last batch in the log. A leader's state has the earlier time of the request.
    """
    time_ms, mark_ms = (appended_ms, EXACT_TIME_MARK_MS) if appended_ms > 0 else (source.append_time_ms, 0)
    composer = SnapshotComposer(source.snapshot_id, wall_ms=time_ms + mark_ms)
    version, voters = history.at(source.snapshot_id.offset)
    dynamic = version > 0
    yield composer.header(
        last_contained_log_timestamp=time_ms,
        kraft_version=KRaftVersionRecord(k_raft_version=version) if dynamic else None,
        voters=voters.record() if dynamic else None,
    )
    yield from composer.data(source.records, limit)
    yield composer.footer()
