"""The metrics of a node's disk, applied records, snapshots and listeners (shell)."""

from collections.abc import Iterator, Sequence
from typing import Final, Protocol

from quorate.metadata.clock import now_ms
from quorate.raft.node import RaftNode
from quorate.server.metrics import quorum_metrics
from quorate.server.metrics.families import Sample, counter, gauge, histogram

FLUSH_TIME: Final = histogram(
    "log_flush_duration_seconds",
    "How long flushes of the metadata log (fdatasync) took.",
    unit="seconds",
    kafka="LogFlushRateAndTimeMs",
)
FLUSHES_SLOW: Final = counter(
    "log_slow_flushes", "Flushes that took longer than the 3 ms for which a follower waits."
)
DISK_SLOW: Final = gauge(
    "disk_slow",
    "1 while the median of the last 20 flushes is more than quorate.slow.flush.ms, or a flush is overdue.",
)
FLUSH_OVERDUE: Final = gauge(
    "log_flush_overdue_seconds",
    "How long the running flush has taken, once that exceeds the fetch timeout and 2 s; otherwise 0.",
    unit="seconds",
)
APPLIED: Final = gauge(
    "metadata_last_applied_offset",
    "The last offset that was applied to this node's state; -1 before any.",
    unit="offset",
)
APPLY_LAG: Final = gauge(
    "metadata_apply_lag_records",
    "Records that are known to be committed and not applied yet; absent before any is known.",
    unit="records",
)
SNAPSHOT_AGE: Final = gauge(
    "snapshot_generated_age_seconds",
    "Time since this node made a snapshot, or since it started if it has made none.",
    unit="seconds",
)
SNAPSHOT_BYTES: Final = gauge(
    "snapshot_bytes_since",
    "Bytes applied since the last snapshot; compared with metadata.log.max.record.bytes.between.snapshots.",
    unit="bytes",
)
SNAPSHOT_FAILURES: Final = counter(
    "snapshot_failures", "Snapshots that could not be written. The node tries again; meanwhile its log grows."
)
DAMAGED_FILES: Final = gauge(
    "damaged_files", "Segments and snapshots in which this node has found damage, at its start or since."
)
DISK_FREE: Final = gauge(
    "disk_free_bytes",
    "Free space on the metadata disk, sampled every second.",
    unit="bytes",
)
DISK_LOW: Final = gauge(
    "disk_low",
    "1 while free space is below quorate.free.space.floor.bytes. "
    "A leader that cannot hand over then rejects administrative writes.",
)
CONNECTIONS: Final = gauge(
    "listener_connections",
    "Connections that are open now.",
    labels=("listener",),
    kafka="connection-count",
)
REFUSED: Final = counter(
    "listener_connections_refused",
    "Connections closed because there were too many.",
    labels=("listener",),
)
CUT: Final = counter(
    "listener_connections_cut",
    "Connections closed because of what their client sent, or did not send in time.",
    labels=("listener",),
)


class CountedListener(Protocol):
    """The connection counters of a listener."""

    @property
    def name(self) -> str: ...

    @property
    def connections(self) -> int: ...

    @property
    def closed_at_limit(self) -> int: ...

    @property
    def closed_for_errors(self) -> int: ...


def node_samples(node: RaftNode) -> Iterator[Sample]:
    now = now_ms()
    yield from quorum_metrics.quorum_samples(node.metrics())
    yield quorum_metrics.LEADER_CHANGES.of(node.leader_changes)
    yield FLUSH_TIME.of(node.flushes.seconds)
    yield FLUSHES_SLOW.of(node.flushes.slow)
    yield DISK_SLOW.of(node.flushes.speed.slow or node.flush_overdue_ms is not None)
    yield FLUSH_OVERDUE.of((node.flush_overdue_ms or 0) / 1000)
    yield APPLIED.of(node.applied - 1)
    if node.high_watermark is not None:
        yield APPLY_LAG.of(max(0, node.high_watermark - node.applied))
    yield SNAPSHOT_AGE.of(max(0, now - node.snapshots.schedule.last_ms) / 1000)
    yield SNAPSHOT_BYTES.of(node.snapshots.schedule.bytes_since)
    yield SNAPSHOT_FAILURES.of(node.snapshots.failures)
    yield DAMAGED_FILES.of(len(node.log.damage.file_names))
    if node.space.free_bytes is not None:
        yield DISK_FREE.of(node.space.free_bytes)
    yield DISK_LOW.of(node.disk_low)


def listener_samples(listeners: Sequence[CountedListener]) -> Iterator[Sample]:
    for listener in listeners:
        yield CONNECTIONS.of(listener.connections, listener.name)
        yield REFUSED.of(listener.closed_at_limit, listener.name)
        yield CUT.of(listener.closed_for_errors, listener.name)
