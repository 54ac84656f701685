"""Moves the leadership from a voter that is far behind with replaying its log to one that is ready.

A leader becomes the active controller only when it has replayed its log, which takes many seconds after a restart with
millions of partitions. Such a voter stands for election late. It still stands: its log may be the longest. If it wins,
it resigns once a voter that is ready has the whole log. Voters report their state in the BeginQuorumEpoch response.

Writes: `role`.
"""

from quorate.metadata.ids import NodeId
from quorate.metadata.raft.core.messages import BeginQuorumEpochResponse, Response
from quorate.metadata.raft.core.roles import Leader
from quorate.metadata.raft.core.state import CoreState


def head_start_ms(core: CoreState) -> int:
    """How long this voter waits with a majority of pre-votes, so that another one can win."""
    return 2 * core.config.suspicion_delay_ms[1] if core.replaying and len(core.voters) > 1 else 0


def on_begin_response(core: CoreState, voter_id: NodeId, response: Response) -> None:
    if isinstance(core.role, Leader) and isinstance(response, BeginQuorumEpochResponse):
        core.role.replaying[voter_id] = response.replaying


def has_successor(core: CoreState, role: Leader) -> bool:
    return any(not role.unfit.get(voter_id) for voter_id in ready_voters(core, role))


def ready_voters(core: CoreState, role: Leader) -> list[NodeId]:
    """Returns the voters that have replayed their log, and wait at the end of this leader's."""
    if not role.high_watermark_known:
        return []
    return [
        key.id
        for key, progress in role.unpaced_replicas.items()
        if role.replaying.get(key.id) is False
        and core.voters.contains(key)
        and progress.parked is not None
        and progress.end_offset == core.log.end.offset
    ]
