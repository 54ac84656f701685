"""Checks a controller's readiness for /readyz: contact with a leader, voter status, metadata lag and disk health
(pure).

It also tells whether a follower is so far behind that its clients should use another node.

A ready controller counts towards the majority, so a rolling restart may go on to the next one.
"""

from typing import Final

from quorate.metadata.ids import Offset
from quorate.raft.core.roles import Follower, Leader
from quorate.raft.core.state import CoreState
from quorate.raft.disk.disk_speed import overdue

MAX_LAG_RECORDS: Final = 10_000
"""The largest lag of a ready node. One request may write this many records, so less would fail under load."""


def readiness_checks(
    core: CoreState, applied: int, now_ms: int, flush_overdue_ms: int | None = None
) -> dict[str, str | None]:
    """Runs the readiness checks, and maps each to its failure or None. `applied` is the end of the applied records."""
    return {
        "quorum": _quorum(core, now_ms),
        "voter": _voter(core, applied),
        "metadata": _metadata(core, applied),
        "disk": _disk(core, flush_overdue_ms),
    }


def is_left_behind(core: CoreState, applied: int) -> bool:
    """Whether a follower has a full disk, is fetching a snapshot, or lags by more than `MAX_LAG_RECORDS`."""
    role = core.role
    if not isinstance(role, Follower):
        return False
    lag = (core.leader_high_watermark or 0) - applied
    return core.disk_low or role.snapshot is not None or lag > MAX_LAG_RECORDS


def _voter(core: CoreState, applied: int) -> str | None:
    """Returns why this controller does not count as a voter yet, or None.

    An uncommitted voter record may be truncated. Once it is applied, the replica also has all that came before.
    """
    if not core.is_voter:
        return "this controller is an observer"
    history = core.log.voters
    settled = history.truncated_to(Offset(applied)).sets or history.sets[:1]
    if not settled or settled[-1][1].contains(core.config.replica):
        return None
    return "the record that makes it a voter is not committed and applied yet"


def _disk(core: CoreState, flush_overdue_ms: int | None) -> str | None:
    if flush_overdue_ms is not None:
        return overdue(flush_overdue_ms)
    return "free space is far below quorate.free.space.floor.bytes" if core.disk_low else None


def _quorum(core: CoreState, now_ms: int) -> str | None:
    """Returns why the quorum check fails, or None. A leader without a majority resigns, so the role decides."""
    role, epoch = core.role, core.election.epoch
    if isinstance(role, Leader):
        return None if role.high_watermark_known else f"no majority has acknowledged epoch {epoch} yet"
    if not isinstance(role, Follower):
        return f"no leader in epoch {epoch}; this controller is {role.name.value}"
    if not role.has_fetched or now_ms >= role.fetch_deadline_ms:
        return f"no response from controller {role.leader_id}, the leader of epoch {epoch}"
    return None


def _metadata(core: CoreState, applied: int) -> str | None:
    role, committed = core.role, core.high_watermark
    if isinstance(role, Follower):
        if role.snapshot is not None:
            return "fetching a snapshot from the leader"
        if core.log.end.epoch < core.election.epoch:
            return f"the log has not reached epoch {core.election.epoch}"
        committed = core.leader_high_watermark or committed
    if not committed or not applied:
        return "no committed metadata is loaded yet"
    if committed - applied > MAX_LAG_RECORDS:
        return f"{committed - applied} committed records are not applied yet"
    return None
