"""Keeps a majority running when another node names a second leader for its epoch.

Raft rules that out, unless a voter has forgotten its vote: its disk was reverted, or its directory was created again
with the same id. `elections.observe` stops a replica that learns of two leaders. If that applied to every message, one
returning voter would stop the majority. So a voter stops only if the second leader announces itself while the voter's
own leader is gone, and the second leader was elected without its vote. It rejects all other such messages. In a later
epoch, `reverted_log` compares the logs.

Writes: nothing.
"""

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId
from quorate.metadata.raft.core import recovery_ids, reverted_log
from quorate.metadata.raft.core.events import Token
from quorate.metadata.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    LeaderAndEpoch,
    Response,
    VersionsResponse,
    VoteResponse,
)
from quorate.metadata.raft.core.roles import Follower
from quorate.metadata.raft.core.state import CoreState


def reject_begin(core: CoreState, token: Token, request: BeginQuorumEpochRequest, now_ms: int) -> bool:
    """Rejects a second leader's announcement unless this voter has to stop, and returns whether it did."""
    if not _is_second_leader(core, request.epoch, request.leader_id) or not core.answers_for(request.voter):
        return False
    if not _has_live_leader(core, now_ms) and not _has_voted_for(core, request.leader_id):
        return False
    _warn(core, request.leader_id)
    core.respond(
        token, BeginQuorumEpochResponse(leader=core.leader_and_epoch, error=ErrorCode.invalid_request)
    )
    return True


def reject_end(core: CoreState, token: Token, request: EndQuorumEpochRequest) -> bool:
    """Rejects a second leader's resignation, and returns whether it did."""
    if not _is_second_leader(core, request.epoch, request.leader_id):
        return False
    _warn(core, request.leader_id)
    core.respond(token, EndQuorumEpochResponse(leader=core.leader_and_epoch, error=ErrorCode.invalid_request))
    return True


def filter_response(core: CoreState, response: Response) -> Response | None:
    """Returns the response to handle, or None if it names a second leader. It must then count as silence.

    A granted pre-vote still counts. Otherwise, voters that disagree about an epoch's leader would never leave it.
    """
    if not _is_second_leader(core, response.leader.epoch, response.leader.leader_id):
        return response
    if isinstance(response, VersionsResponse) or recovery_ids.is_from_another_log(core, response):
        return response  # it may come from another quorum, which counts its own epochs
    _warn(core, response.leader.leader_id)
    if isinstance(response, VoteResponse) and response.granted:
        return attrs.evolve(response, leader=LeaderAndEpoch(response.leader.epoch))
    return None


def _is_second_leader(core: CoreState, epoch: Epoch, leader_id: NodeId | None) -> bool:
    known = core.election.leader_id
    if leader_id is None or known in (None, leader_id) or epoch != core.election.epoch:
        return False
    return leader_id >= 0 and leader_id != core.id and core.is_voter


def _has_live_leader(core: CoreState, now_ms: int) -> bool:
    role = core.role
    if not isinstance(role, Follower):
        return core.leads
    # After an election, the winner's announcement arrives before its first Fetch response.
    has_heard_winner = role.heard_ms > 0 and _has_voted_for(core, role.leader_id)
    return (role.has_fetched or has_heard_winner) and now_ms < role.fetch_deadline_ms


def _has_voted_for(core: CoreState, node_id: NodeId) -> bool:
    return core.election.voted is not None and core.election.voted.id == node_id


def _warn(core: CoreState, leader_id: NodeId | None) -> None:
    core.warn_once(
        f"ignores that {leader_id} is said to lead epoch {core.election.epoch}, whose leader is "
        f"{core.election.leader_id}. {reverted_log.REVERTED_DISKS_HINT}"
    )
