"""A leader resigns, and names its successors in EndQuorumEpoch (KIP-595).

Writes: `handover`.
"""

from typing import NamedTuple

from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.raft.core.effects import Peer
from quorate.raft.core.messages import EndQuorumEpochRequest
from quorate.raft.core.roles import Leader, Resigned
from quorate.raft.core.safeguards import addresses
from quorate.raft.core.state import CoreState
from quorate.raft.core.transitions import Why


class Rank(NamedTuple):
    """What speaks against a voter as the leader, the gravest reason first. A lower rank is better."""

    declines: bool = False
    recently_stalled: bool = False
    replaying: bool = False
    short_of_space: bool = False
    not_preferred: bool = False


def rank_of(core: CoreState, role: Leader, voter_id: NodeId) -> Rank:
    """Returns another voter's rank, from its last report and this leader's preference."""
    not_preferred = voter_id not in core.handover.preferred_voters
    if (report := role.handover.reports.get(voter_id)) is None:
        return Rank(not_preferred=not_preferred)
    return Rank(report.unfit, report.recently_stalled, report.replaying, report.short_of_space, not_preferred)


def resign(
    core: CoreState,
    now_ms: int,
    reason: str,
    successor: NodeId | None = None,
    *,
    backs_off: bool = False,
    is_inconclusive: bool = False,
) -> None:
    """Gives up the leadership of this epoch permanently. It names `successor` first, and then the longest logs.

    Its preferred candidates are `successor`, and then the voters with the longest logs. With `backs_off`, the other
    voters count this handover towards their backoff.

    With `is_inconclusive`, the next leader does not assume that the observers seek it. The same holds if this leader
    could not assume that itself, and has never served.
    """
    role = core.role
    if not isinstance(role, Leader):
        return
    core.note(f"resigns as leader of epoch {core.election.epoch}: {reason}")
    is_inconclusive |= not (role.handover.may_serve or role.handover.predecessor_has_left)
    core.handover.leader_has_left = not is_inconclusive
    others = addresses.other_voters(core)

    def order(peer: Peer) -> tuple[bool, int, Rank, int]:
        progress = role.progress.get(core.voters.key(peer.id))
        end = -1 if progress is None or progress.end_offset is None else progress.end_offset
        return peer.id != successor, -end, rank_of(core, role, peer.id), peer.id

    resigned = Resigned(
        now_ms + core.election_timeout(),
        {peer.id for peer in others},
        tuple(core.voters.key(peer.id) for peer in sorted(others, key=order)),
        addresses.announced(core, role),
        is_handover=backs_off,
        is_inconclusive=is_inconclusive,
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
        is_handover=role.is_handover,
        is_inconclusive=role.is_inconclusive,
    )


def is_from_a_peer(core: CoreState, request: EndQuorumEpochRequest) -> bool:
    """Whether the sender belongs to this quorum: it is a known voter, or lists this replica as a successor."""
    if request.leader_id < 0 or request.leader_id == core.id:
        return False
    return (
        request.leader_id in core.voters.keys
        or successor_position(request.preferred, core.config.replica) is not None
    )


def successor_position(preferred: tuple[ReplicaKey, ...], replica: ReplicaKey) -> int | None:
    return next((index for index, key in enumerate(preferred) if key.matches(replica)), None)


def successor_wait(core: CoreState, position: int | None, count: int) -> int:
    """Returns how long a successor waits before an election. As in Kafka, later positions in the list wait longer."""
    longest_ms = core.config.election_backoff_max_ms
    if position is None:
        return longest_ms
    return min(longest_ms, (longest_ms >> (count - 1)) << (position - 1))
