"""Moves the leadership to a voter that is better suited to it.

A voter with configuration drift, little disk space or a long replay ahead still stands for election, because it may be
the only one with the last commit. If it wins, one rule applies: *a leader resigns for a fetching voter of better rank*
(`resignation.Rank`). Under steady writes no follower has the whole log, so the leader first *drains*: writes wait for a
moment. Voters report their state in the BeginQuorumEpoch response; Kafka voters report no problem.

The successor may be sick itself, so handovers to it back off. EndQuorumEpoch tells all voters of a handover, because
several of them could otherwise take turns. A leader that cannot serve or replicate at all ignores the backoff.

Writes: `disk_low`, `fitness`, `flush_overdue`, `handover`, `role`, `short_of_space`.
"""

from typing import Final

from quorate.metadata.ids import NodeId
from quorate.raft.core import resignation
from quorate.raft.core.events import Fitness, FitnessChanged, SpaceChanged
from quorate.raft.core.messages import BeginQuorumEpochResponse, Response
from quorate.raft.core.resignation import Rank, rank_of
from quorate.raft.core.role_parts import Progress
from quorate.raft.core.roles import Follower, Leader
from quorate.raft.core.state import CoreState, HandoverBackoff

BACKOFF_MS: Final = (0, 10_000, 60_000, 300_000)
"""How long a voter is no successor after the first, second, third and each later handover to it."""
STABLE_MS: Final = 600_000
"""A leadership of this length resets the backoff. It must exceed the longest backoff."""
RECENTLY_STALLED_MS: Final = 60_000
_HEAD_START_ELECTION_TIMEOUTS: Final = {Fitness.YIELDING: 2, Fitness.UNFIT: 4}
_INACTIVE_FETCH_TIMEOUTS: Final = 5
"""How long a new leader stays inactive while a preferred voter catches up."""
_BETTER_VOTER: Final = "another voter is better suited to be the active controller"
_FULL_DISK: Final = "its disk is almost full, another voter has room"
_REPLAYING: Final = "it still replays its log, and another voter is ready"


# ---- what a voter learns -----------------------------------------------------------------------------


def on_fitness_changed(core: CoreState, event: FitnessChanged, now_ms: int) -> None:
    """Applies the state machine's preference. An active leader resigns if it may no longer serve."""
    if event.fitness is not core.fitness:
        core.fitness, core.handover.head_start_from_ms = event.fitness, now_ms
    core.handover.preferred_voters = event.preferred_voters
    if isinstance(core.role, Leader) and core.role.handover.may_serve and not _is_willing(core):
        resignation.resign(core, now_ms, _BETTER_VOTER)
    _apply_rule(core, now_ms)


def on_space_changed(core: CoreState, event: SpaceChanged) -> None:
    core.short_of_space = event.low or event.short
    if core.disk_low != event.low:
        core.disk_low = event.low
        core.note("has only its disk reserve left" if core.disk_low else "has room on its disk again")


def on_disk_stalled(core: CoreState, now_ms: int) -> None:
    core.handover.stalled_until_ms = now_ms + RECENTLY_STALLED_MS


def on_begin_response(core: CoreState, voter_id: NodeId, response: Response) -> None:
    if isinstance(core.role, Leader) and isinstance(response, BeginQuorumEpochResponse):
        core.role.handover.reports[voter_id] = response


def on_resign_requested(core: CoreState, reason: str, now_ms: int) -> None:
    """Resigns because the state machine cannot serve, as after a lockout of brokers. Any successor is then better."""
    core.handover.backoffs.clear()
    resignation.resign(core, now_ms, reason)


def back_off(core: CoreState, successor: NodeId, now_ms: int) -> None:
    """Counts a handover to that voter, whichever leader made it."""
    earlier = core.handover.backoffs.get(successor, HandoverBackoff()).handovers
    delay_ms = BACKOFF_MS[min(earlier, len(BACKOFF_MS) - 1)]
    if successor in core.voters.keys:
        core.handover.backoffs[successor] = HandoverBackoff(earlier + 1, now_ms + delay_ms)
        core.handover.stable_since_ms = now_ms


# ---- the rule ----------------------------------------------------------------------------------------


def poll(core: CoreState, now_ms: int) -> None:
    """Applies the rules of this module. A healthy voter without preferences needs none of them."""
    if core.log.flush_running and now_ms - core.log.flush_began_ms >= core.flush_timeout_ms:
        core.flush_overdue = True
        on_disk_stalled(core, now_ms)
    if (core.flush_overdue or core.disk_low) and isinstance(core.role, Leader):
        _resign_for_majority(core, core.role, now_ms)
    if core.handover.backoffs and now_ms - core.handover.stable_since_ms >= STABLE_MS:
        core.handover.backoffs.clear()
    if core.handover.preferred_voters or core.short_of_space or core.replaying or not _is_willing(core):
        _apply_rule(core, now_ms)


def _apply_rule(core: CoreState, now_ms: int) -> None:
    role = core.role
    if isinstance(role, Leader):
        core.handover.head_start_from_ms = now_ms
        _hand_over(core, role, now_ms)
        if core.role is role and not role.handover.may_serve:
            _poll_inactive(core, role, now_ms)
    elif isinstance(role, Follower):
        core.handover.head_start_from_ms = max(core.handover.head_start_from_ms, role.transfer.heard_ms)
    until_ms = core.handover.head_start_from_ms + _head_start_ms(core)
    core.handover.no_candidacy_until_ms = until_ms if until_ms > now_ms else None


def _hand_over(core: CoreState, role: Leader, now_ms: int) -> None:
    """Resigns for the best successor that waits at the end of the log, or drains for those that are close to it."""
    if role.handover.drains_for and now_ms >= role.handover.drains_until_ms:
        for voter_id in role.handover.drains_for:
            back_off(core, voter_id, now_ms + core.config.fetch_timeout_ms)  # the waiting writes come first
        role.handover.drains_for = ()
    successors = [voter for voter in fit_followers(core, now_ms) if _is_successor(core, role, voter, now_ms)]
    ready = [voter.key.id for voter in successors if voter.parked and voter.end_offset == core.log.end.offset]
    if ready:
        successor = min(ready, key=lambda voter_id: rank_of(core, role, voter_id))
        back_off(core, successor, now_ms)
        reason = _REPLAYING if core.replaying else _FULL_DISK if core.short_of_space else _BETTER_VOTER
        resignation.resign(core, now_ms, reason, successor)
    elif successors and role.handover.may_serve and not role.handover.drains_for:
        role.handover.drains_for = tuple(voter.key.id for voter in successors)
        role.handover.drains_until_ms = now_ms + core.config.fetch_timeout_ms // 2


def _is_successor(core: CoreState, role: Leader, voter: Progress, now_ms: int) -> bool:
    """Whether a voter has a better rank, keeps up with the log, and may get the leadership now."""
    if not role.high_watermark_known or rank_of(core, role, voter.key.id) >= _own_rank(core):
        return False
    if core.fitness is Fitness.UNFIT:
        return True
    if core.disk_low or core.flush_overdue or voter.key.id in role.reads.undialable:
        return False
    since_ms = now_ms - core.config.fetch_timeout_ms
    keeps_up = (voter.last_caught_up_ms or since_ms) > since_ms
    return keeps_up and all(now_ms >= backoff.until_ms for backoff in _backoffs_for(core, voter.key.id))


def _backoffs_for(core: CoreState, successor: NodeId) -> list[HandoverBackoff]:
    """Returns the backoffs that delay a handover. A working leader also waits until the successor could hand back.

    Otherwise, a preferred voter whose disk keeps filling up would be left to lead, and to reject writes.
    """
    voter_ids = (successor,) if core.replaying or core.short_of_space else (successor, core.id)
    return [core.handover.backoffs.get(voter_id, HandoverBackoff()) for voter_id in voter_ids]


def _own_rank(core: CoreState) -> Rank:
    """Returns the rank that a successor must beat. An earlier stall is no reason to give up a working leadership."""
    if core.fitness is Fitness.UNFIT:
        return Rank(declines=True)
    return Rank(replaying=core.replaying, short_of_space=core.short_of_space, not_preferred=True)


def _resign_for_majority(core: CoreState, role: Leader, now_ms: int) -> None:
    """Resigns with a full or stalled disk. It could not replicate as a follower, so the others must be a majority."""
    # Half the timeout: a voter that has died since the flush began must not count.
    alive = _fetching_since(core, role, now_ms - core.config.fetch_timeout_ms // 2)
    ahead = [voter for voter in alive if (voter.end_offset or 0) > core.log.flushed_end]
    is_any_willing = any(voter in alive for voter in fit_followers(core, now_ms))
    if core.flush_overdue and len(ahead) >= core.voters.majority:
        reason = "its flush is overdue, and a majority of other voters has flushed more"
        resignation.resign(core, now_ms, reason)
    elif core.disk_low and is_any_willing and len(alive) >= core.voters.majority:
        resignation.resign(core, now_ms, _FULL_DISK)


# ---- waiting for a better voter, which avoids a handover ---------------------------------------------


def _poll_inactive(core: CoreState, role: Leader, now_ms: int) -> None:
    """Lets a new leader serve, unless a preferred voter is about to take over."""
    led_ms = core.wall_ms(now_ms) - role.comparison.began_ms
    fetching = {voter.key.id for voter in fit_followers(core, now_ms)}
    if _is_willing(core):
        awaited = {
            voter_id
            for voter_id in _awaited_voters(core)
            if rank_of(core, role, voter_id)._replace(replaying=False) < _own_rank(core)
        }
        timeouts = _INACTIVE_FETCH_TIMEOUTS if awaited & fetching else 1
        role.handover.may_serve = not awaited or led_ms >= timeouts * core.config.fetch_timeout_ms
    elif core.fitness is Fitness.UNFIT and not fetching and led_ms >= _head_start_ms(core):
        resignation.resign(core, now_ms, _BETTER_VOTER)  # a fit voter may be able to reach another leader


def _awaited_voters(core: CoreState) -> frozenset[NodeId]:
    """Returns the preferred voters, except the leader that is being replaced, and those with repeated handovers."""
    return frozenset(
        voter_id
        for voter_id in core.handover.preferred_voters - {core.election.leader_id}
        if all(backoff.handovers <= 1 for backoff in _backoffs_for(core, voter_id))
    )


def _head_start_ms(core: CoreState) -> int:
    """Returns how long after the last contact with a leader this voter leaves the election to the others."""
    timeouts = _HEAD_START_ELECTION_TIMEOUTS.get(core.fitness)
    if timeouts is None or (_is_willing(core) and not _awaited_voters(core)):
        return 0
    return core.config.fetch_timeout_ms + timeouts * core.config.election_timeout_ms


def replay_delay_ms(core: CoreState) -> int:
    """Returns how long a voter that still replays waits with a majority of pre-votes, so that another one can win."""
    return 2 * core.config.suspicion_delay_ms[1] if core.replaying and len(core.voters) > 1 else 0


# ---- queries -----------------------------------------------------------------------------------------


def is_draining(core: CoreState, now_ms: int) -> bool:
    """Whether this leader is pausing writes so that a successor can fetch the whole log."""
    return isinstance(core.role, Leader) and now_ms < core.role.handover.drains_until_ms


def fit_followers(core: CoreState, now_ms: int) -> list[Progress]:
    """Returns the voters that fetch from this leader, and have reported that they would serve."""
    role = core.role
    if not isinstance(role, Leader):
        return []
    fetching = _fetching_since(core, role, now_ms - core.config.fetch_timeout_ms)
    return [
        voter
        for voter in fetching
        if (report := role.handover.reports.get(voter.key.id)) and not report.unfit
    ]


def _fetching_since(core: CoreState, role: Leader, since_ms: int) -> list[Progress]:
    voters = (role.progress.get(key) for key in core.voters.keys.values())
    return [voter for voter in voters if voter and (voter.last_fetch_ms or since_ms) > since_ms]


def _is_willing(core: CoreState) -> bool:
    return core.fitness in (Fitness.FIT, Fitness.YIELDING)
