"""Hands the Raft leadership to another voter when this one should not be the active controller.

The state machine names those voters, for example because of configuration drift. This replica still fetches, votes and
stands for election, because it may be the only one with the last commit. If it wins, it stays inactive, replicates to
a preferred voter, and resigns. Every wait is bounded, so a preference cannot keep a healthy majority from serving.

Voters report in the BeginQuorumEpoch response whether they yield themselves. Kafka voters never do.

Writes: `fitness`, `handover`, `role`.
"""

from typing import Final

from quorate.metadata.ids import NodeId
from quorate.metadata.raft.core import resignation
from quorate.metadata.raft.core.events import Fitness, FitnessChanged
from quorate.metadata.raft.core.messages import BeginQuorumEpochResponse, Response
from quorate.metadata.raft.core.roles import Follower, Leader, Progress
from quorate.metadata.raft.core.state import CoreState

_HEAD_START_ELECTION_TIMEOUTS: Final = {Fitness.YIELDING: 2, Fitness.UNFIT: 4}
_HANDOVER_FETCH_TIMEOUTS: Final = 10
"""How long a preferred voter gets to catch up and win. It may respond, and yet be unable to."""
_RETRY_HANDOVER_MS: Final = 300_000
_RESIGN_REASON: Final = "another voter is better suited to be the active controller"


def on_changed(core: CoreState, event: FitnessChanged, now_ms: int) -> None:
    """Applies a new leadership preference. An active leader resigns if it may no longer serve."""
    if event.fitness is not core.fitness:
        core.fitness = event.fitness
        core.handover.no_candidacy_until_ms = now_ms + _head_start_ms(core) if _head_start_ms(core) else None
    core.handover.preferred_voters = event.preferred_voters
    if not core.handover.preferred_voters:
        core.handover.began_ms = core.handover.yielded_ms = None
    if isinstance(core.role, Leader) and core.role.may_serve and not _is_willing(core):
        resignation.resign(core, now_ms, _RESIGN_REASON)
    poll(core, now_ms)


def on_begin_response(core: CoreState, voter_id: NodeId, response: Response) -> None:
    if isinstance(core.role, Leader) and isinstance(response, BeginQuorumEpochResponse):
        core.role.unfit[voter_id] = response.unfit


def poll(core: CoreState, now_ms: int) -> None:
    """Decides whether a leader serves or resigns, and delays the candidacy of a voter that yields."""
    role = core.role
    until_ms = core.handover.no_candidacy_until_ms or 0
    if isinstance(role, Leader):
        until_ms = now_ms + _head_start_ms(core)
        _poll_leader(core, role, now_ms)
    elif isinstance(role, Follower):
        until_ms = max(until_ms, role.heard_ms + _head_start_ms(core))
        has_lasted = role.heard_ms >= (core.handover.yielded_ms or 0) + 2 * core.config.fetch_timeout_ms
        if role.leader_id in core.handover.preferred_voters and role.has_fetched and has_lasted:
            core.handover.began_ms = core.handover.yielded_ms = None
    core.handover.no_candidacy_until_ms = until_ms if until_ms > now_ms else None


def fit_followers(core: CoreState, now_ms: int) -> list[Progress]:
    """Returns the voters that fetch from this leader and do not yield."""
    role = core.role
    if not isinstance(role, Leader):
        return []
    since_ms = now_ms - core.config.fetch_timeout_ms
    fit = [role.progress.get(key) for key in core.voters.keys.values() if role.unfit.get(key.id) is False]
    return [voter for voter in fit if voter and (voter.last_fetch_ms or since_ms) > since_ms]


def _poll_leader(core: CoreState, role: Leader, now_ms: int) -> None:
    fetch_timeout_ms = core.config.fetch_timeout_ms
    led_ms = core.wall_ms(now_ms) - role.began_ms
    candidates = {
        voter_id
        for voter_id in core.handover.preferred_voters
        if not role.unfit.get(voter_id) and not (role.short_of_space.get(voter_id) and _is_willing(core))
    }
    successors = [voter for voter in fit_followers(core, now_ms) if voter.key.id in candidates]
    if successors:
        _hand_over(core, role, successors, now_ms)
    elif _is_willing(core) and (not candidates or led_ms >= fetch_timeout_ms):
        role.may_serve = True
        core.handover.began_ms = core.handover.yielded_ms = None
    elif core.fitness is Fitness.UNFIT and led_ms >= _head_start_ms(core):
        resignation.resign(core, now_ms, _RESIGN_REASON)  # a fit voter may be able to reach another leader


def _hand_over(core: CoreState, role: Leader, successors: list[Progress], now_ms: int) -> None:
    """Resigns once a successor has the log. If none takes over in time, it serves and retries much later."""
    if core.handover.began_ms is None:
        core.handover.began_ms = now_ms
    waited_timeouts = (now_ms - core.handover.began_ms) // core.config.fetch_timeout_ms
    if waited_timeouts >= _HANDOVER_FETCH_TIMEOUTS and _is_willing(core):
        role.may_serve = True
        if core.handover.yielded_ms is not None and now_ms < core.handover.yielded_ms + _RETRY_HANDOVER_MS:
            return
    # Under steady writes, no follower of an active leader may ever have the whole log.
    needed = (core.high_watermark or 0) if role.may_serve and waited_timeouts else core.log.end.offset
    ready = [voter for voter in successors if not role.replaying.get(voter.key.id)]
    if role.high_watermark_known and any((voter.end_offset or 0) >= needed for voter in ready):
        core.handover.yielded_ms = now_ms
        resignation.resign(core, now_ms, _RESIGN_REASON)


def _is_willing(core: CoreState) -> bool:
    return core.fitness in (Fitness.FIT, Fitness.YIELDING)


def _head_start_ms(core: CoreState) -> int:
    """Returns how long after the last contact with a leader this voter leaves the election to the others."""
    timeouts = _HEAD_START_ELECTION_TIMEOUTS.get(core.fitness)
    return (
        0 if timeouts is None else core.config.fetch_timeout_ms + timeouts * core.config.election_timeout_ms
    )
