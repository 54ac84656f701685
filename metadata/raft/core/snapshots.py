"""Fetching snapshots, and deleting old log and snapshots (KIP-630).

A replica that is too far behind fetches a snapshot from the leader in chunks, by position, and sends no Fetch
meanwhile. Then its log restarts at the snapshot's end. The shell creates this node's own snapshots from the applied
image; this module only says when. `retention` has the limits; this module keeps the snapshots that are being fetched.
"""

from typing import TYPE_CHECKING, Final

import attrs

from quorate.metadata.errors import ErrorCode, check
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.raft.core import elections, replication
from quorate.metadata.raft.core.effects import DropPrefix, Peer, SnapshotChunk
from quorate.metadata.raft.core.events import Token
from quorate.metadata.raft.core.log_interface import LogSummary
from quorate.metadata.raft.core.log_state import LogState
from quorate.metadata.raft.core.messages import (
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    Request,
    Response,
    SnapshotRead,
)
from quorate.metadata.raft.core.roles import Follower, Leader, SnapshotFetch

if TYPE_CHECKING:
    from quorate.metadata.raft.core.core import RaftCore

READER_TIMEOUT_MS: Final = 30_000
"""A snapshot is kept if a replica has requested a chunk of it within this time…"""
READER_LIMIT_MS: Final = 60 * 60 * 1000
"""…and started to fetch it within this time: an endless fetch must not fill the disk."""


# ---- fetching ----------------------------------------------------------------------------------------


def is_fetch(request: Request) -> bool:
    return isinstance(request, FetchSnapshotRequest)


def begin(core: "RaftCore", role: Follower, snapshot_id: OffsetAndEpoch) -> None:
    """Starts fetching the snapshot that the leader offers. It must not end below the high watermark."""
    check(
        core.high_watermark is None or snapshot_id.offset >= core.high_watermark,
        f"the leader offers snapshot {snapshot_id}, below the high watermark {core.high_watermark}",
    )
    role.snapshot = SnapshotFetch(snapshot_id)
    core.note(f"fetches snapshot {snapshot_id}")


def fetch(core: "RaftCore", snapshot: SnapshotFetch, peer: Peer, now_ms: int) -> None:
    request = FetchSnapshotRequest(
        replica=core.config.replica,
        epoch=core.election.epoch,
        snapshot_id=snapshot.snapshot_id,
        position=snapshot.position,
        max_bytes=core.config.snapshot_max_bytes,
    )
    core.send(peer, request, now_ms)


def on_fetch_snapshot_response(
    core: "RaftCore", request: FetchSnapshotRequest, response: Response, now_ms: int
) -> None:
    check(isinstance(response, FetchSnapshotResponse), "a FetchSnapshot was answered with something else")
    if not isinstance(response, FetchSnapshotResponse):
        return
    elections.observe(core, response.leader, now_ms)
    role = core.role
    if not isinstance(role, Follower) or role.snapshot is None or response.leader.epoch < core.election.epoch:
        return
    fetching = role.snapshot
    if request.snapshot_id != fetching.snapshot_id or request.position != fetching.position:
        return
    expected = (fetching.snapshot_id, fetching.position)
    if response.error is not ErrorCode.none or (response.snapshot_id, response.position) != expected:
        core.note(f"gives up fetching snapshot {fetching.snapshot_id}: {response.error.name}")
        role.snapshot = None
        core.fetch_at_ms = now_ms + core.config.retry_backoff_ms
        return
    if not response.data and fetching.position < response.size:
        core.fetch_at_ms = now_ms + core.config.retry_backoff_ms
        return
    replication.on_snapshot_chunk(core, role, now_ms)
    core.effects.snapshot_chunk = SnapshotChunk(fetching.snapshot_id, fetching.position, response.data)
    fetching.position += len(response.data)
    if fetching.position >= response.size:
        role.snapshot = None
        core.installing = fetching.snapshot_id
        core.effects.install_snapshot = fetching.snapshot_id
        core.log.generation += 1
        core.log.flushed_end = min(core.log.flushed_end, fetching.snapshot_id.offset)
        core.note(f"installs snapshot {fetching.snapshot_id}, {response.size} bytes")


def on_installed(core: "RaftCore", summary: LogSummary, now_ms: int) -> None:
    """The log restarts at the snapshot's end, with the voters and epochs of the snapshot."""
    wanted = core.installing
    core.installing = None
    if wanted is None or summary.end != wanted:
        core.note(f"snapshot {wanted} is corrupt; discarded")
        _adopt(core, summary)
        core.fetch_at_ms = now_ms + core.config.retry_backoff_ms
        return
    _adopt(core, summary)
    if core.high_watermark is None or core.high_watermark < wanted.offset:
        core.high_watermark = wanted.offset
        core.effects.committed = wanted.offset
    core.fetch_at_ms = now_ms


def _adopt(core: "RaftCore", summary: LogSummary) -> None:
    """Replaces the log state; the generation increases, so that older flushes are ignored."""
    fresh = LogState.of(summary)
    fresh.generation = core.log.generation + 1
    fresh.flush_running, fresh.flush_began_ms = core.log.flush_running, core.log.flush_began_ms
    core.log = fresh


# ---- serving -----------------------------------------------------------------------------------------


def on_fetch_snapshot(core: "RaftCore", token: Token, request: FetchSnapshotRequest, now_ms: int) -> None:
    error = replication.refusal(core, request.epoch)
    if error is ErrorCode.none:
        replication.track_snapshot_fetch(core, request.replica, request.snapshot_id, now_ms)
        if request.snapshot_id not in core.log.snapshots or request.snapshot_id.offset == 0:
            error = ErrorCode.snapshot_not_found
        elif request.position < 0:
            error = ErrorCode.position_out_of_range
    read = None
    if error is ErrorCode.none:
        max_bytes = replication.response_bytes(core, request.replica, request.max_bytes)
        read = SnapshotRead(request.snapshot_id, request.position, max_bytes)
    answer = FetchSnapshotResponse(
        leader=core.leader_and_epoch,
        snapshot_id=request.snapshot_id,
        position=request.position,
        error=error,
        read=read,
    )
    core.reply(token, answer)


# ---- our own -----------------------------------------------------------------------------------------


def on_created(core: "RaftCore", snapshot_id: OffsetAndEpoch) -> None:
    """This node has completed a snapshot."""
    log = core.log
    if snapshot_id in log.snapshots:
        return
    if snapshot_id.offset < log.start:  # a fetched snapshot was installed meanwhile
        core.effects.drop_prefix = DropPrefix(log.start, (snapshot_id,))
        return
    limit = max_snapshot_end(core)
    check(
        snapshot_id.offset <= limit,
        f"snapshot {snapshot_id} ends beyond what is committed and flushed ({limit})",
    )
    log.snapshots = tuple(sorted((*log.snapshots, snapshot_id), key=lambda one: one.offset))
    core.note(f"has snapshot {snapshot_id}")


def delete_before(core: "RaftCore", oldest_kept: OffsetAndEpoch, now_ms: int) -> None:
    """Deletes older snapshots and the log before this one; keeps for a while what a replica is fetching."""
    log = core.log
    if oldest_kept not in log.snapshots:
        return
    needed = [oldest_kept, *_being_read(core, now_ms)]
    first = log.snapshots.index(min(needed, key=lambda one: one.offset))
    dropped, kept = log.snapshots[:first], log.snapshots[first:]
    if kept[0].offset <= log.start and not dropped:
        return
    replication.answer_parked_before(core, kept[0].offset, now_ms)
    log.snapshots = kept
    log.start = max(log.start, kept[0].offset)
    log.epochs = log.epochs.from_start(log.start, log.end.offset)
    core.effects.drop_prefix = DropPrefix(log.start, dropped)
    core.note(f"deletes log and snapshots before {kept[0]}: its log now starts at {log.start}")


def _being_read(core: "RaftCore", now_ms: int) -> list[OffsetAndEpoch]:
    """Snapshots that replicas fetch: if one were deleted, its reader would restart, and might never finish."""
    role = core.role
    if not isinstance(role, Leader):
        return []
    return [
        one.reads.snapshot_id
        for one in role.progress.values()
        if one.reads is not None
        and one.reads.snapshot_id in core.log.snapshots
        and now_ms - one.reads.last_ms < READER_TIMEOUT_MS
        and now_ms - one.reads.began_ms < READER_LIMIT_MS
    ]


def max_snapshot_end(core: "RaftCore") -> Offset:
    """A snapshot must be committed and flushed here: otherwise the log could end before it after a crash."""
    return min(core.high_watermark or Offset(0), core.log.flushed_end)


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
