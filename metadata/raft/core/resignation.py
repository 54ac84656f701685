"""A leader resigns, and names its successors in EndQuorumEpoch (KIP-595).

Writes: nothing.
"""

from quorate.metadata.raft.core import addresses
from quorate.metadata.raft.core.effects import Peer
from quorate.metadata.raft.core.messages import (
    EndQuorumEpochRequest,
)
from quorate.metadata.raft.core.roles import Leader, Resigned
from quorate.metadata.raft.core.state import CoreState
from quorate.metadata.raft.core.transitions import Why


def resign(core: CoreState, now_ms: int, reason: str) -> None:
    """Gives up the leadership of this epoch permanently, and names successors, longest log first."""
    role = core.role
    if not isinstance(role, Leader):
        return
    core.note(f"resigns as leader of epoch {core.election.epoch}: {reason}")
    others = addresses.other_voters(core)

    def end_of(peer: Peer) -> int:
        progress = role.progress.get(core.voters.key(peer.id))
        return -1 if progress is None or progress.end_offset is None else progress.end_offset

    def rank(peer: Peer) -> tuple[int, bool, bool, bool, bool, int]:
        return (
            -end_of(peer),
            role.unfit.get(peer.id, False),
            role.replaying.get(peer.id, False),
            role.short_of_space.get(peer.id, False),
            peer.id not in core.handover.preferred_voters,
            peer.id,
        )

    ranked = sorted(others, key=rank)
    resigned = Resigned(
        now_ms + core.election_timeout(),
        {peer.id for peer in others},
        tuple(core.voters.key(peer.id) for peer in ranked),
        addresses.announced(core, role),
    )
    core.become(Why.RESIGNED, resigned, core.election, now_ms)
    for peer in others:
        core.send(peer, end_request(core, resigned), now_ms)


def end_request(core: CoreState, role: Resigned) -> EndQuorumEpochRequest:
    return EndQuorumEpochRequest(
        epoch=core.election.epoch,
        leader_id=core.id,
        preferred=role.preferred,
        endpoints=role.endpoints,
        history_id=core.election.history_id,
    )
