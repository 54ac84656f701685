"""Collects a Raft replica's metrics: its role, epoch and log offsets and, on the leader, each follower's lag
(pure).
"""

import heapq
from collections import Counter
from typing import Final

import attrs

from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.raft.core.role_parts import Progress
from quorate.raft.core.roles import Leader
from quorate.raft.core.state import CoreState
from quorate.raft.core.transitions import RoleName, Why

MAX_OBSERVER_SERIES: Final = 1_000
"""The most observers that get metric series, slowest first. Each costs time on the leader's event loop."""
_OBSERVER_IS_GONE_MS: Final = 300_000
"""The time without a Fetch after which an observer is no longer counted or reported, as in Kafka."""


@attrs.frozen
class FollowerMetrics:
    """The lag and the time since the last Fetch of one replica. Each is None until it is known."""

    key: ReplicaKey
    lag: int | None
    silence_ms: int | None


@attrs.frozen(kw_only=True)
class LeaderMetrics:
    voters: list[FollowerMetrics]
    slowest_observers: list[FollowerMetrics]
    observer_count: int


@attrs.frozen(kw_only=True)
class ReplicaMetrics:
    role: RoleName
    is_voter: bool
    epoch: Epoch
    leader_id: NodeId | None
    voted: ReplicaKey | None
    high_watermark: Offset | None
    voter_count: int
    role_changes: Counter[tuple[RoleName, Why]]
    log_start: Offset
    log_end: OffsetAndEpoch
    flushed_end: Offset
    batches_appended: int
    records_appended: int
    newest_snapshot: OffsetAndEpoch | None
    leader: LeaderMetrics | None
    """The metrics of the leader's followers, or None unless this replica leads."""


def replica_metrics(core: CoreState, now_ms: int) -> ReplicaMetrics:
    log, counters = core.log, core.counters
    return ReplicaMetrics(
        role=core.role.name,
        is_voter=core.is_voter,
        epoch=core.election.epoch,
        leader_id=core.leader_and_epoch.leader_id,
        voted=core.election.voted,
        high_watermark=core.high_watermark,
        voter_count=len(core.voters.voters),
        role_changes=counters.role_changes.copy(),
        log_start=log.start,
        log_end=log.end,
        flushed_end=log.flushed_end,
        batches_appended=counters.batches_appended,
        records_appended=counters.records_appended,
        newest_snapshot=log.newest_snapshot,
        leader=_leader_metrics(core, core.role, now_ms) if isinstance(core.role, Leader) else None,
    )


def _leader_metrics(core: CoreState, role: Leader, now_ms: int) -> LeaderMetrics:
    def follower(progress: Progress) -> FollowerMetrics:
        end, last_ms = progress.end_offset, progress.last_fetch_ms
        return FollowerMetrics(
            progress.key,
            None if end is None else max(0, core.log.end.offset - end),
            None if last_ms is None else max(0, now_ms - last_ms),
        )

    voters: list[Progress] = []
    observers: list[Progress] = []
    for key, progress in role.progress.items():
        if key.id == core.id:
            continue
        if core.voters.contains(key):
            voters.append(progress)
        elif not _is_gone(progress, now_ms):
            observers.append(progress)
    slowest = heapq.nsmallest(MAX_OBSERVER_SERIES, observers, key=lambda progress: progress.end_offset or 0)
    return LeaderMetrics(
        voters=[follower(progress) for progress in voters],
        slowest_observers=[follower(progress) for progress in slowest],
        observer_count=len(observers),
    )


def _is_gone(observer: Progress, now_ms: int) -> bool:
    return observer.last_fetch_ms is None or now_ms - observer.last_fetch_ms > _OBSERVER_IS_GONE_MS
