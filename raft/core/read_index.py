"""Serves linearizable reads by having a majority confirm the Raft leadership first (read index; Ongaro's thesis,
6.4).

A deposed leader that does not know its successor would return stale data. So before a read is served, a majority
must confirm this epoch in response to a request sent after the read arrived. One round of BeginQuorumEpoch
requests, matched by correlation id, serves all waiting reads; later reads wait for the next round. A plain Fetch
confirms nothing: it may have been sent before its sender voted for another candidate, and clocks are not trusted.

Followers connect to the leader to fetch, so a leader keeps its role even if it cannot connect to them. It then puts
the round's number into its Fetch responses. A Fetch that repeats the number was sent after the round began, and
counts.

The response must include everything committed when the read arrived, and everything that earlier leaders committed.
The latter is below the end of the first record of this epoch.

Writes: `role`.
"""

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId, Offset
from quorate.raft.core import elections, replication
from quorate.raft.core.effects import ReadResult
from quorate.raft.core.events import Correlation, ReadId, Token
from quorate.raft.core.messages import (
    BeginQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    Response,
)
from quorate.raft.core.role_parts import HeldResponse, PendingRead, ReadRound
from quorate.raft.core.roles import Leader
from quorate.raft.core.safeguards import addresses
from quorate.raft.core.state import CoreState


def on_requested(core: CoreState, read_id: ReadId, now_ms: int) -> None:
    """Queues a read for the next round of confirmations, or fails it if this replica is not the leader."""
    role = core.role
    if not isinstance(role, Leader):
        core.effects.reads.append(ReadResult(read_id, None))
        return
    index = max(core.high_watermark or 0, role.epoch_start + 1)
    role.reads.waiting.append(PendingRead(read_id, Offset(index)))
    if role.reads.round is None:
        _begin_round(core, role, now_ms)


def respond_if_leading(
    core: CoreState, role: Leader, token: Token, response: FetchResponse, now_ms: int
) -> None:
    """Sends the response once a round has confirmed the leadership; a deposed leader sends an error instead."""
    role.reads.waiting.append(HeldResponse(token, response))
    if role.reads.round is None:
        _begin_round(core, role, now_ms)


def _begin_round(core: CoreState, role: Leader, now_ms: int) -> None:
    reads, role.reads.waiting = role.reads.waiting, []
    role.reads.rounds_begun += 1
    role.reads.round = ReadRound(reads, role.reads.rounds_begun)
    _request_confirmations(core, role, role.reads.round, now_ms)


def _request_confirmations(core: CoreState, role: Leader, current: ReadRound, now_ms: int) -> None:
    for peer in addresses.other_voters(core):
        current.pending[elections.announce_to(core, role, peer, now_ms)] = peer.id
    if role.reads.undialable:
        replication.complete_prompt(core, now_ms)
    _complete_or_retry(core, role, current, now_ms)


def on_response(
    core: CoreState, peer_id: NodeId, correlation: Correlation, response: Response, now_ms: int
) -> None:
    """Handles a response to BeginQuorumEpoch, which may belong to the round."""
    role = core.role
    if not isinstance(role, Leader):
        return
    role.reads.undialable.discard(peer_id)
    current = role.reads.round
    if current is None or current.pending.pop(correlation, None) is None:
        return
    leader = response.leader
    follows = leader.epoch == core.election.epoch and leader.leader_id == core.id
    if isinstance(response, BeginQuorumEpochResponse) and response.error is ErrorCode.none and follows:
        current.agreed.add(peer_id)  # a replica with another directory id does not count (INVALID_VOTER_KEY)
    _complete_or_retry(core, role, current, now_ms)


def on_failure(core: CoreState, peer_id: NodeId, correlation: Correlation, now_ms: int) -> None:
    """Handles a failed BeginQuorumEpoch, after which that voter confirms the leadership through its Fetches."""
    role = core.role
    if not isinstance(role, Leader):
        return
    role.reads.undialable.add(peer_id)
    current = role.reads.round
    if current is None:
        return
    replication.complete_prompt(core, now_ms)
    if current.pending.pop(correlation, None) is not None:
        _complete_or_retry(core, role, current, now_ms)


def on_fetch(core: CoreState, request: FetchRequest, now_ms: int) -> None:
    """Counts a voter's Fetch that repeats the number of the open round.

    Safety rule: only this round's number counts, in this epoch. Otherwise: B repeats round 1, but its Fetch is delayed.
    B elects C, which commits x. A begins round 2 for a later read, takes that Fetch for B's consent, and misses x.
    """
    role = core.role
    if not isinstance(role, Leader) or (current := role.reads.round) is None:
        return
    if request.read_round != current.number or request.epoch != core.election.epoch:
        return
    voter = request.replica
    if voter.id != core.id and core.voters.contains(voter) and voter not in role.membership.duplicates:
        current.agreed.add(voter.id)
        _complete_or_retry(core, role, current, now_ms)


def _complete_or_retry(core: CoreState, role: Leader, current: ReadRound, now_ms: int) -> None:
    """Confirms the reads of the round, or schedules a retry if it failed."""
    voters = core.voters
    agreed = len(current.agreed.intersection(voters.ids)) + (1 if core.is_voter else 0)
    if agreed >= voters.majority:
        for read in current.reads:
            if isinstance(read, HeldResponse):
                core.respond(read.token, read.response)
            else:
                core.effects.reads.append(ReadResult(read.id, read.index))
        role.reads.round = None
        if role.reads.waiting:
            _begin_round(core, role, now_ms)
    elif not current.pending and current.retry_at_ms is None:
        current.retry_at_ms = now_ms + core.config.retry_backoff_ms


def poll(core: CoreState, role: Leader, now_ms: int) -> None:
    current = role.reads.round
    if current is not None and (current.retry_at_ms or now_ms + 1) <= now_ms:
        # The round keeps its number, because a Fetch may take longer than the backoff to repeat it.
        current.retry_at_ms = None
        _request_confirmations(core, role, current, now_ms)
