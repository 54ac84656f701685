"""Moves the Raft leadership away from a voter whose disk is almost full, or whose log flush has stalled.

The followers of a leader with a stalled disk still form a majority, so its writes go on. But it counts for nothing, and
the next restart of a follower would stop the quorum without a visible reason.

Voters report their space in the BeginQuorumEpoch response. A voter that is short of it may have the longest log, and so
win an election. It then resigns as soon as one with room has that log. Under steady writes no follower ever has the
whole log, so the leader *drains*: it lets writes wait for a moment.

A leader that has only its reserve left would not fetch as a follower. So it resigns only if the others are a majority.

Writes: `disk_low`, `flush_overdue`, `role`, `short_of_space`, `space_handover`.
"""

from typing import Final

from quorate.metadata.ids import NodeId
from quorate.metadata.raft.core import resignation, takeover
from quorate.metadata.raft.core.events import SpaceChanged
from quorate.metadata.raft.core.messages import BeginQuorumEpochResponse, Response
from quorate.metadata.raft.core.roles import Leader, Progress
from quorate.metadata.raft.core.state import CoreState, HandoverBackoff

_DRAIN_INTERVAL_FACTOR: Final = 10
"""The interval between drains, in drain durations. Writes wait for at most a tenth of the time."""
_MAX_HANDOVER_BACKOFF_MS: Final = 300_000
_RESIGN_REASON: Final = "its disk is almost full, another voter has room"


def on_space_changed(core: CoreState, event: SpaceChanged, now_ms: int) -> None:
    """Records the new state of the disk space, and resets the handover backoff once there is enough."""
    core.short_of_space = event.low or event.short
    if not core.short_of_space:
        core.space_handover = HandoverBackoff(not_before_ms=now_ms)
    if core.disk_low != event.low:
        core.disk_low = event.low
        core.note("has only its disk reserve left" if core.disk_low else "has room on its disk again")


def on_begin_response(core: CoreState, voter_id: NodeId, response: Response) -> None:
    if isinstance(core.role, Leader) and isinstance(response, BeginQuorumEpochResponse):
        core.role.short_of_space[voter_id] = response.short_of_space


def poll_space(core: CoreState, now_ms: int) -> None:
    """Hands the leadership to a voter that is ready and has room. Called while this replica is short of space."""
    role = core.role
    if not isinstance(role, Leader):
        return
    if core.disk_low:
        if _can_others_serve(core, role, now_ms):
            resignation.resign(core, now_ms, _RESIGN_REASON)
    elif now_ms >= core.space_handover.not_before_ms:
        _hand_over(core, role, now_ms)


def _can_others_serve(core: CoreState, role: Leader, now_ms: int) -> bool:
    """Tells whether the other voters can elect an active leader, and commit without this one."""
    fetching = _voters_fetching_since(core, role, now_ms - core.config.fetch_timeout_ms // 2)
    is_any_willing = any(role.unfit.get(voter.key.id) is False for voter in fetching)
    return is_any_willing and len(fetching) >= core.voters.majority


def _hand_over(core: CoreState, role: Leader, now_ms: int) -> None:
    """Resigns in favor of a voter with free disk space, or pauses writes so that one can catch up.

    That voter may be unable to win or to stay the leader. Repeated handovers therefore back off exponentially.
    """
    if any(_can_take_over(role, voter_id) for voter_id in takeover.ready_voters(core, role)):
        doubled_ms = max(2 * core.space_handover.delay_ms, core.config.fetch_timeout_ms)
        delay_ms = min(doubled_ms, _MAX_HANDOVER_BACKOFF_MS)
        core.space_handover = HandoverBackoff(now_ms + delay_ms, delay_ms)
        resignation.resign(core, now_ms, _RESIGN_REASON)
    elif now_ms >= role.next_drain_ms and _has_close_successor(core, role, now_ms):
        drain_ms = core.config.fetch_timeout_ms // 2
        role.drains_until_ms = now_ms + drain_ms
        role.next_drain_ms = now_ms + _DRAIN_INTERVAL_FACTOR * drain_ms


def is_draining(core: CoreState, now_ms: int) -> bool:
    """Whether this leader is pausing writes so that a successor can fetch the whole log."""
    return core.short_of_space and isinstance(core.role, Leader) and now_ms < core.role.drains_until_ms


def _can_take_over(role: Leader, voter_id: NodeId) -> bool:
    """Whether a voter could take over: it is reachable, has disk space, and would become active at once."""
    has_room = role.short_of_space.get(voter_id) is False
    would_serve = not role.replaying.get(voter_id) and not role.unfit.get(voter_id)
    return has_room and would_serve and voter_id not in role.undialable


def _has_close_successor(core: CoreState, role: Leader, now_ms: int) -> bool:
    """Tells whether a voter with room keeps up with the log, and lacks only its newest records."""
    since_ms = now_ms - core.config.fetch_timeout_ms
    return any(
        _can_take_over(role, voter.key.id)
        for voter in _voters_fetching_since(core, role, since_ms)
        if voter.last_caught_up_ms is not None and voter.last_caught_up_ms >= since_ms
    )


def poll_flush(core: CoreState, now_ms: int) -> None:
    """Marks a long-running flush as overdue, and resigns if a majority of other voters has flushed more.

    A stalled disk cannot store a vote, so the other voters must be a majority by themselves.
    """
    if now_ms - core.log.flush_began_ms < core.flush_timeout_ms:
        return
    core.flush_overdue = True
    role = core.role
    if not isinstance(role, Leader):
        return
    # Half the timeout: a voter that has died since the flush began must not count.
    alive = _voters_fetching_since(core, role, now_ms - core.config.fetch_timeout_ms // 2)
    ahead = [voter for voter in alive if (voter.end_offset or 0) > core.log.flushed_end]
    if len(ahead) >= core.voters.majority:
        resignation.resign(
            core, now_ms, "its flush is overdue, and a majority of other voters has flushed more"
        )


def _voters_fetching_since(core: CoreState, role: Leader, since_ms: int) -> list[Progress]:
    """Returns the progress of the other voters that have fetched since `since_ms`."""
    voters = (role.progress.get(key) for key in core.voters.keys.values())
    return [
        voter
        for voter in voters
        if voter and voter.last_fetch_ms is not None and voter.last_fetch_ms >= since_ms
    ]
