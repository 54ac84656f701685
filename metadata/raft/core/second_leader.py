"""Keeps a majority running when another node names a second leader for its epoch.

Raft rules that out, unless a voter has forgotten its vote: its disk was reverted, or its directory was created again
with the same id. `elections.observe` stops a replica that learns of two leaders. If that applied to every message, one
returning voter would stop the majority. So a voter stops only if the second leader announces itself while the voter's
own leader is gone. It rejects all other such messages. In a later epoch, `reverted_log` compares the logs.

Writes: nothing.
"""

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId
from quorate.metadata.raft.core import recovery_ids, reverted_log
from quorate.metadata.raft.core.events import Token
from quorate.metadata.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    Response,
    VersionsResponse,
)
from quorate.metadata.raft.core.roles import Follower
from quorate.metadata.raft.core.state import CoreState


def reject_begin(core: CoreState, token: Token, request: BeginQuorumEpochRequest, now_ms: int) -> bool:
    """Rejects a second leader's announcement while this voter's own leader is alive, and returns whether it did."""
    if not _is_second_leader(core, request.epoch, request.leader_id) or not core.answers_for(request.voter):
        return False
    role = core.role
    if not core.leads and not (
        isinstance(role, Follower) and role.has_fetched and now_ms < role.fetch_deadline_ms
    ):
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


def reject_response(core: CoreState, response: Response) -> bool:
    """Warns about a response that names a second leader, and returns whether it did. It must then count as silence."""
    if not _is_second_leader(core, response.leader.epoch, response.leader.leader_id):
        return False
    if isinstance(response, VersionsResponse) or recovery_ids.is_from_another_log(core, response):
        return False  # it may come from another quorum, which counts its own epochs
    _warn(core, response.leader.leader_id)
    return True


def _is_second_leader(core: CoreState, epoch: Epoch, leader_id: NodeId | None) -> bool:
    known = core.election.leader_id
    if leader_id is None or known in (None, leader_id) or epoch != core.election.epoch:
        return False
    return leader_id >= 0 and leader_id != core.id and core.is_voter


def _warn(core: CoreState, leader_id: NodeId | None) -> None:
    core.warn_once(
        f"ignores that {leader_id} is said to lead epoch {core.election.epoch}, whose leader is "
        f"{core.election.leader_id}. {reverted_log.REVERTED_DISKS_HINT}"
    )
