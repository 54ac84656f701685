"""Moves the leadership to a voter that is better suited to it, or that an operator names.

A voter with configuration drift, little disk space or a long replay ahead still stands for election, because it may be
the only one with the last commit. If it wins, one rule applies: *a leader resigns for a fetching voter of better rank*
(`resignation.Rank`). Under steady writes no follower has the whole log, so the leader first *drains*: writes wait for a
moment. Voters report their state in the BeginQuorumEpoch response; Kafka voters report no problem.

The successor may be sick itself, so handovers to it back off. EndQuorumEpoch tells all voters of a handover, because
several of them could otherwise take turns. A leader that cannot serve or replicate at all ignores the backoff.

A *move* is a handover that an operator requests. It is one attempt, which neither obeys nor changes the backoff. Kafka
has no such request, so under a Kafka leader the target itself stands for election. It skips the pre-vote, which the
followers of a live leader would reject. That is an ordinary election, so only its success depends on timing.

These conditions count against a voter, the most serious first: it declines the leadership; one of its flushes was
overdue in the last minute (unless it is the leader); it is still replaying its log; its disk is below the free-space
floor; it is not a preferred voter. Repeated handovers to one voter back off from 10 s to 5 minutes, unless the leader
lacks the authorizer, locks brokers out, or has a full or stalled disk.

The request for a move expires after five seconds. If the target loses its election against a Kafka leader, no voter
leads for an election timeout. That can happen under a busy leader with `controller.quorum.append.linger.ms=0`, whose
next batch can overtake the election.

Writes: `disk_low`, `fitness`, `flush_overdue`, `handover`, `role`, `short_of_space`.
"""

from typing import Final

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import Epoch, NodeId
from quorate.raft.core import resignation
from quorate.raft.core.events import Fitness, FitnessChanged, MoveRequested, ResignRequested, SpaceChanged
from quorate.raft.core.messages import BeginQuorumEpochResponse, Response
from quorate.raft.core.resignation import Rank, rank_of
from quorate.raft.core.role_parts import Progress
from quorate.raft.core.roles import Follower, Leader
from quorate.raft.core.state import CoreState, HandoverBackoff, Move

BACKOFF_MS: Final = (0, 10_000, 60_000, 300_000)
"""How long a voter is no successor after the first, second, third and each later handover to it."""
STABLE_MS: Final = 600_000
"""A leadership of this length resets the backoff. It must exceed the longest backoff."""
RECENTLY_STALLED_MS: Final = 60_000
_HEAD_START_ELECTION_TIMEOUTS: Final = {Fitness.YIELDING: 2, Fitness.UNFIT: 4}
_INACTIVE_FETCH_TIMEOUTS: Final = 5
"""How long a new leader stays inactive while a preferred voter catches up."""
_FRESH_BATCH_MS: Final = 10
"""How long after a new batch the target of a move may still stand for election. A Kafka leader waits 25 ms before it
writes the next batch, and the Vote request needs the rest of that time to arrive while the logs are equal.
"""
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


def on_resign_requested(core: CoreState, event: ResignRequested, now_ms: int) -> None:
    """Resigns because the state machine cannot serve, as after a lockout of brokers. Any successor is then better."""
    core.handover.backoffs.clear()
    resignation.resign(core, now_ms, event.reason, is_inconclusive=event.is_inconclusive)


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
    if core.handover.move is not None:
        _poll_move(core, core.handover.move, now_ms)
    if core.handover.preferred_voters or core.short_of_space or core.replaying or not _is_willing(core):
        _apply_rule(core, now_ms)


def _apply_rule(core: CoreState, now_ms: int) -> None:
    role = core.role
    if isinstance(role, Leader):
        core.handover.head_start_from_ms = now_ms
        if core.handover.move is None:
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
    ready = [voter.key.id for voter in successors if _waits_at_log_end(core, voter)]
    if ready:
        successor = min(ready, key=lambda voter_id: rank_of(core, role, voter_id))
        back_off(core, successor, now_ms)
        reason = _REPLAYING if core.replaying else _FULL_DISK if core.short_of_space else _BETTER_VOTER
        resignation.resign(core, now_ms, reason, successor, backs_off=True)
    elif successors and role.handover.may_serve and not role.handover.drains_for:
        role.handover.drains_for = tuple(voter.key.id for voter in successors)
        role.handover.drains_until_ms = now_ms + _longest_drain_ms(core)


def _longest_drain_ms(core: CoreState) -> int:
    return core.config.fetch_timeout_ms // 2


def _waits_at_log_end(core: CoreState, voter: Progress) -> bool:
    return voter.parked is not None and voter.end_offset == core.log.end.offset


def _keeps_up(core: CoreState, voter: Progress, now_ms: int) -> bool:
    since_ms = now_ms - core.config.fetch_timeout_ms
    return (voter.last_caught_up_ms or since_ms) > since_ms


def _is_successor(core: CoreState, role: Leader, voter: Progress, now_ms: int) -> bool:
    """Whether a voter has a better rank, keeps up with the log, and may get the leadership now."""
    if not role.high_watermark_known or rank_of(core, role, voter.key.id) >= _own_rank(core):
        return False
    if core.fitness is Fitness.UNFIT:
        return True
    if core.disk_low or core.flush_overdue or voter.key.id in role.reads.undialable:
        return False
    is_backing_off = any(now_ms < backoff.until_ms for backoff in _backoffs_for(core, voter.key.id))
    return _keeps_up(core, voter, now_ms) and not is_backing_off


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


# ---- a move that an operator requests -----------------------------------------------------------------


def move_rejection(core: CoreState, epoch: Epoch, target: NodeId, now_ms: int) -> RequestRejected | None:
    """Returns the rejection of a move, or None if it can begin now. After REQUEST_TIMED_OUT, the client may retry."""
    role, move = core.role, core.handover.move
    if epoch != core.election.epoch:
        why = f"the request is for epoch {epoch}, and controller {core.id} is in epoch {core.election.epoch}"
        return RequestRejected(ErrorCode.fenced_leader_epoch, why)
    if move is not None and move.target != target:
        why = f"another request is moving the leadership to controller {move.target}"
        return RequestRejected(ErrorCode.invalid_request, why)
    is_busy = isinstance(role, Leader) and (role.handover.drains_for or role.membership.change is not None)
    if move is not None or is_busy:
        why = f"controller {core.id} is in the middle of a handover or of a voter change"
        return RequestRejected(ErrorCode.request_timed_out, why)
    obstacle = _move_obstacle(core, target, now_ms)
    return None if obstacle is None else RequestRejected(ErrorCode.invalid_request, obstacle)


def _move_obstacle(core: CoreState, target: NodeId, now_ms: int) -> str | None:
    if target not in core.voters.keys:
        return f"node {target} is not a voter"
    if isinstance(core.role, Leader):
        obstacle = _successor_obstacle(core, core.role, target, now_ms)
    elif target == core.id:
        obstacle = _own_obstacle(core)
    else:
        return f"controller {core.id} is neither the leader nor the target"
    return None if obstacle is None else f"controller {target} {obstacle}"


def _successor_obstacle(core: CoreState, role: Leader, target: NodeId, now_ms: int) -> str | None:
    """Returns why this leader must not resign in favor of the target, or None if it may."""
    if target == core.id:
        return "already leads"
    fetching = _fetching_since(core, role, now_ms - core.config.fetch_timeout_ms)
    voter = next((voter for voter in fetching if voter.key.id == target), None)
    if voter is None or not _keeps_up(core, voter, now_ms):
        return "lags behind the leader"
    if target not in role.handover.reports or target in role.reads.undialable:
        return "does not respond to the leader's requests"
    can_follow = core.is_voter and not core.disk_low and not core.flush_overdue
    if len(fetching) + can_follow < core.voters.majority:
        return "would have no healthy majority"
    return _rank_obstacle(rank_of(core, role, target))


def _own_obstacle(core: CoreState) -> str | None:
    """Returns why this follower must not become the leader, or None if it may."""
    role = core.role
    declines = core.fitness is not Fitness.FIT or bool(core.handover.preferred_voters)
    rank = Rank(declines, replaying=core.replaying, short_of_space=core.short_of_space)
    if (obstacle := _rank_obstacle(rank)) is not None:
        return obstacle
    if not core.may_start_election:
        return "cannot stand for election now"
    if not isinstance(role, Follower) or not role.has_fetched or role.snapshot is not None:
        return "lags behind the leader"
    return None


def _rank_obstacle(rank: Rank) -> str | None:
    if rank.declines:
        return "declines the leadership, for example because of a recent start or configuration drift"
    if rank.replaying:
        return "still replays its log, and would hand the leadership on"
    return "is short of disk space, and would hand the leadership on" if rank.short_of_space else None


def on_move_requested(core: CoreState, event: MoveRequested, now_ms: int) -> None:
    """Begins a move. A leader holds back writes so that the target catches up; a follower waits for its next batch."""
    if (rejection := move_rejection(core, event.epoch, event.target, now_ms)) is not None:
        core.note(f"does not move the leadership: {rejection.message}")
        return
    move = Move(event.epoch, event.target, event.until_ms, now_ms + 2 * core.config.fetch_max_wait_ms)
    if isinstance(core.role, Leader):
        move.until_ms = min(move.until_ms, now_ms + _longest_drain_ms(core))
        core.role.handover.drains_until_ms = move.until_ms
    core.handover.move = move


def _poll_move(core: CoreState, move: Move, now_ms: int) -> None:
    """Gives up a move that is no longer possible. A leader resigns as soon as the target has the whole log."""
    role = core.role
    if move.epoch != core.election.epoch:
        obstacle: str | None = "the epoch has ended"
    elif now_ms >= move.until_ms:
        obstacle = "the request has expired"
    else:
        obstacle = _move_obstacle(core, move.target, now_ms)
    if obstacle is not None:
        core.handover.move = None
        core.note(f"gives up moving the leadership to controller {move.target}: {obstacle}")
        if isinstance(role, Leader):
            role.handover.drains_until_ms = 0
    elif isinstance(role, Leader) and _waits_at_log_end(core, role.progress[core.voters.key(move.target)]):
        core.handover.move = None
        resignation.resign(core, now_ms, f"an operator asked for controller {move.target}", move.target)


def on_fetched(core: CoreState, move: Move, now_ms: int, *, has_records: bool) -> None:
    """Notes whether a response has made the target's log as long as that of the other followers.

    That is most likely after a new batch, which they all get at the same time. An idle leader may write none.
    """
    is_caught_up = core.log.end.offset >= core.leader_high_watermark
    is_good_moment = has_records or now_ms >= move.selective_until_ms
    move.caught_up_ms = now_ms if is_caught_up and is_good_moment else None


def is_candidacy_due(move: Move, now_ms: int) -> bool:
    """Whether the target, whose log is flushed, stands for election instead of sending its next Fetch."""
    if move.caught_up_ms is None:
        return False
    return now_ms - move.caught_up_ms <= _FRESH_BATCH_MS or move.caught_up_ms >= move.selective_until_ms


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
