"""A voter whose state machine would do harm leaves the leadership to the others.

It fetches and votes as usual. But it may be the only one that has the last commit, and then nobody else can win. So it
stands after a long time without a leader. Its state machine stays inactive, and it resigns once a fit voter has its
log. Voters report their fitness in the BeginQuorumEpoch response; Kafka's report none, and count as fit.

Writes: `fitness`, `role`, `stands_aside_until_ms`.
"""

from typing import Final

from quorate.metadata.ids import NodeId
from quorate.metadata.raft.core import resignation
from quorate.metadata.raft.core.events import Fitness
from quorate.metadata.raft.core.messages import BeginQuorumEpochResponse, Response
from quorate.metadata.raft.core.roles import Follower, Leader, Progress
from quorate.metadata.raft.core.state import CoreState

_ELECTION_TIMEOUTS_OF_OTHERS: Final = 4
"""A round of votes takes up to two election timeouts, and the others get two rounds."""
_REASON: Final = "it is unfit to be the active controller"


def on_changed(core: CoreState, fitness: Fitness, now_ms: int) -> None:
    was_fit = core.fitness is Fitness.FIT
    core.fitness = fitness
    core.stands_aside_until_ms = now_ms + _patience_ms(core) if fitness is Fitness.UNFIT else None
    if was_fit and fitness is not Fitness.FIT:
        resignation.resign(core, now_ms, _REASON)  # its state machine may be active


def on_begin_response(core: CoreState, voter_id: NodeId, response: Response) -> None:
    if isinstance(core.role, Leader) and isinstance(response, BeginQuorumEpochResponse):
        core.role.unfit[voter_id] = response.unfit


def poll(core: CoreState, now_ms: int) -> None:
    """Runs while this replica is unfit. Each sign of a leader starts its wait again."""
    role = core.role
    until_ms = core.stands_aside_until_ms or 0
    if isinstance(role, Leader):
        until_ms = now_ms + _patience_ms(core)
        if _is_done(core, role, now_ms):
            resignation.resign(core, now_ms, _REASON)
    elif isinstance(role, Follower):
        until_ms = max(until_ms, role.heard_ms + _patience_ms(core))
    core.stands_aside_until_ms = until_ms if until_ms > now_ms else None


def fit_followers(core: CoreState, now_ms: int) -> list[Progress]:
    """Returns the fit voters that fetch from this leader."""
    role = core.role
    if not isinstance(role, Leader):
        return []
    since_ms = now_ms - core.config.fetch_timeout_ms
    fit = [role.progress.get(key) for key in core.voters.keys.values() if role.unfit.get(key.id) is False]
    return [one for one in fit if one and one.last_fetch_ms is not None and one.last_fetch_ms >= since_ms]


def _is_done(core: CoreState, role: Leader, now_ms: int) -> bool:
    """Without a fit follower it resigns too, after a while: a fit voter may be able to reach another leader."""
    followers = fit_followers(core, now_ms)
    if not followers:
        return core.wall_ms(now_ms) - role.began_ms >= _patience_ms(core)
    return role.high_watermark_known and any(one.end_offset == core.log.end.offset for one in followers)


def _patience_ms(core: CoreState) -> int:
    return core.config.fetch_timeout_ms + _ELECTION_TIMEOUTS_OF_OTHERS * core.config.election_timeout_ms
