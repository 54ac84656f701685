"""Runs Raft leader elections: timers, Vote, BeginQuorumEpoch and EndQuorumEpoch (KIP-595, KIP-996; paper 5.2, 5.4).

A leaderless voter runs `_ask_for_pre_votes`, `_become_candidate` and `_maybe_become_leader`. Peers decide in
`_grants_pre_vote` and `_grants_vote`. The winner announces itself with BeginQuorumEpoch, because followers must know
whom to fetch from. The safety rules are in `start`, `_grants_vote` and `observe`; timers only decide how soon a leader
is found. Three additions to KRaft make that faster:

- *Suspicion.* A leader that was killed on a live host leaves refused connections. A follower whose connection to the
  leader breaks reconnects once, immediately. If that is refused or breaks again, it suspects the leader and becomes
  Prospective after 10 to 150 ms instead of two seconds.
- *The old leader decides first.* If the live leader responds, the election ends, whatever votes were granted. A
  *refused* connection counts as no leader; so does no response until the fetch timeout (after it, for another 150 ms).
  Connections that merely break never depose a healthy leader; nor does a follower that was itself paused.
- *A second delay.* Two replicas with equal logs that grant each other's pre-vote would both raise the epoch and split
  the vote. A replica that has granted such a peer waits one more random delay before it becomes a candidate.

Writes: `disputed_epoch`, `elections_lost`, `handed_over`, `handover`, `high_watermark`, `role`.
"""

from typing import Final

from quorate.metadata.errors import ErrorCode, InvariantViolated, LogReverted, check
from quorate.metadata.ids import Endpoint, Epoch, NodeId, ReplicaKey
from quorate.raft.core import replication, resignation
from quorate.raft.core.effects import Peer
from quorate.raft.core.election_state import MAX_EPOCH, ElectionState
from quorate.raft.core.events import Correlation, Fitness, PeerFailure, Token
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    LeaderAndEpoch,
    Response,
    VoteRequest,
    VoteResponse,
)
from quorate.raft.core.roles import Candidate, Follower, Leader, Prospective, Resigned, Unattached
from quorate.raft.core.safeguards import addresses, duplicates, handover, participants
from quorate.raft.core.safeguards.remedies import REVERTED_DISKS_HINT
from quorate.raft.core.state import CoreState
from quorate.raft.core.transitions import Why

_REFUSED_RETRY_MS: Final = 50
"""The retry backoff for an unreachable voter: if all start together, each is up within moments."""
_BACKOFF_UNIT_MS: Final = 100
_LEADER_GONE: Final = (PeerFailure.REFUSED, PeerFailure.WRONG_REPLICA)


# ---- starting ----------------------------------------------------------------------------------------


def start(core: CoreState, now_ms: int) -> None:
    """Chooses the initial role from the stored state (KRaft: `QuorumState.initialize`).

    Safety rule: a restarted leader never leads the same epoch again, so it starts as Resigned. Otherwise: A sends
    record x at offset 10 to B, and crashes before its own flush. It restarts without x, and appends y at offset 10 in
    the same epoch. Raft compares logs by offset and epoch, so it would take x and y for one record.
    """
    check(
        core.election.epoch >= core.log.end.epoch,
        f"quorum-state knows epoch {core.election.epoch}, the log has records of epoch {core.log.end.epoch}",
    )
    newest = core.log.newest_snapshot
    if newest is not None:
        core.high_watermark = newest.offset
        core.effects.committed = newest.offset
    addresses.probe_own_addresses(core, now_ms)
    duplicates.start_search(core, now_ms)
    # Pre-votes disrupt nothing, so the first requests need not wait for an election timeout.
    soon = now_ms + core.rng.randint(*core.config.suspicion_delay_ms)
    if core.election.leader_id == core.id:
        core.role = Resigned(soon, set())
        core.note(f"starts as resigned leader of epoch {core.election.epoch}")
        return
    leader_id = core.election.leader_id
    endpoint = None if leader_id is None else core.voters.endpoint(leader_id, core.config.listener)
    if leader_id is not None and leader_id != core.id and endpoint is not None:
        deadline_ms = now_ms + core.config.fetch_timeout_ms
        core.role = Follower(core.voters.key(leader_id), endpoint, deadline_ms, remembered=True)
    else:
        core.role = Unattached(soon if core.is_electable else None)
    core.note(f"starts as {core.role.name.value} in epoch {core.election.epoch}, log ends at {core.log.end}")


# ---- timers ------------------------------------------------------------------------------------------


def poll(core: CoreState, now_ms: int) -> None:
    """Runs the election timers. A sole voter passes through every role in one step."""
    role = core.role
    match role:
        case Unattached(election_deadline_ms=deadline):
            _poll_unattached(core, role, deadline, now_ms)
        case Follower():
            _poll_follower(core, role, now_ms)
        case Prospective():
            _poll_prospective(core, role, now_ms)
        case Candidate():
            _poll_candidate(core, role, now_ms)
        case Leader():
            _poll_leader(core, role, now_ms)
        case Resigned():
            _poll_resigned(core, role, now_ms)


def _poll_unattached(core: CoreState, role: Unattached, deadline: int | None, now_ms: int) -> None:
    if not core.is_electable:
        role.election_deadline_ms = None
    elif not core.may_start_election:
        return
    elif deadline is None:  # a record in its log made it a voter
        role.election_deadline_ms = now_ms + core.election_timeout()
    elif deadline <= now_ms:
        _ask_for_pre_votes(core, Why.ELECTION_TIMEOUT, now_ms)


def _poll_follower(core: CoreState, role: Follower, now_ms: int) -> None:
    overdue = role.fetch_deadline_ms <= now_ms
    suspected = role.suspicion.suspect_at_ms is not None and role.suspicion.suspect_at_ms <= now_ms
    if not (overdue or suspected) or not core.may_start_election:
        return  # an observer that cannot reach its leader fetches from the bootstrap servers instead
    _ask_for_pre_votes(core, Why.FETCH_TIMEOUT if overdue else Why.SUSPICION, now_ms)


def _poll_prospective(core: CoreState, role: Prospective, now_ms: int) -> None:
    if role.election_deadline_ms <= now_ms and role.awaits_leader:
        role.awaits_leader = False
        role.election_deadline_ms = now_ms + core.election_timeout()
        core.note("fetch timeout")
    elif role.election_deadline_ms <= now_ms:
        _pre_votes_lost(core, role, now_ms)
        return
    for peer in _pop_due_retries(core, role.resend_at_ms, now_ms):
        core.send(peer, _vote_request(core, peer, pre_vote=True), now_ms)
    _maybe_become_candidate(core, role, now_ms)


def _poll_candidate(core: CoreState, role: Candidate, now_ms: int) -> None:
    if role.election_deadline_ms <= now_ms or (role.retry_at_ms is not None and role.retry_at_ms <= now_ms):
        _ask_for_pre_votes(core, Why.VOTES_LOST, now_ms)
        return
    for peer in _pop_due_retries(core, role.resend_at_ms, now_ms):
        core.send(peer, _vote_request(core, peer, pre_vote=False), now_ms)


def _poll_leader(core: CoreState, role: Leader, now_ms: int) -> None:
    if role.check_quorum_at_ms is not None and role.check_quorum_at_ms <= now_ms:
        resignation.resign(core, now_ms, "no majority has fetched for 1.5 fetch timeouts")
    elif role.begin_quorum_at_ms <= now_ms:
        _announce(core, role, now_ms)


def _poll_resigned(core: CoreState, role: Resigned, now_ms: int) -> None:
    is_expired = role.election_deadline_ms <= now_ms
    if core.shutting_down:
        core.handed_over = core.handed_over or is_expired or not role.unacknowledged
    if is_expired and core.election.epoch == MAX_EPOCH:
        role.election_deadline_ms = now_ms + core.election_timeout()
    elif is_expired and not core.is_electable:
        # With a new epoch, this replica is no longer reported as its leader.
        _to_unattached(core, Why.NO_LONGER_VOTER, core.next_epoch(), now_ms)
    elif is_expired and core.may_start_election:
        _ask_for_pre_votes(core, Why.ELECTION_TIMEOUT, now_ms)
    else:
        for peer in _pop_due_retries(core, role.resend_at_ms, now_ms):
            core.send(peer, resignation.end_request(core, role), now_ms)


def _pop_due_retries(core: CoreState, resend_at_ms: dict[NodeId, int], now_ms: int) -> list[Peer]:
    """Returns the peers whose retry is due, and removes them from `resend_at_ms`."""
    due = [peer for peer in addresses.other_voters(core) if resend_at_ms.get(peer.id, now_ms + 1) <= now_ms]
    for peer in due:
        del resend_at_ms[peer.id]
    return due


# ---- pre-votes and votes, asking ---------------------------------------------------------------------


def _vote_request(core: CoreState, peer: Peer, *, pre_vote: bool) -> VoteRequest:
    return VoteRequest(
        epoch=core.election.epoch,
        candidate=core.config.replica,
        voter=core.voters.key(peer.id),
        last=core.log.end,
        pre_vote=pre_vote,
        participants=core.election.participants,
        history_id=core.election.history_id,
        endpoint=addresses.new_endpoint(core),
    )


def _ask_for_pre_votes(core: CoreState, why: Why, now_ms: int) -> None:
    """Becomes Prospective in the same epoch and requests pre-votes of all other voters, including its leader."""
    old = core.role
    role = Prospective(now_ms + core.election_timeout(), core.own_votes)
    if isinstance(old, Follower):
        role.leader = old
        role.awaits_leader = True
        role.election_deadline_ms = max(old.fetch_deadline_ms, now_ms + core.config.suspicion_delay_ms[1])
    core.become(why, role, core.election, now_ms)
    for peer in addresses.other_voters(core):
        core.send(peer, _vote_request(core, peer, pre_vote=True), now_ms)
    addresses.probe_voter_addresses(core, now_ms)
    _maybe_become_candidate(core, role, now_ms)


def _maybe_become_candidate(core: CoreState, role: Prospective, now_ms: int) -> None:
    """Becomes a candidate once a majority has granted its pre-vote and no delay is left."""
    if len(role.granted) < core.voters.majority or role.awaits_leader:
        return
    if role.candidacy_at_ms is None and (head_start_ms := handover.replay_delay_ms(core)):
        role.candidacy_at_ms = now_ms + head_start_ms + core.rng.randint(*core.config.suspicion_delay_ms)
        role.election_deadline_ms = max(
            role.election_deadline_ms, role.candidacy_at_ms + core.config.election_timeout_ms
        )
        core.note("still replays its log: waits for another candidate")
    if role.granted_equal and role.candidacy_at_ms is None:
        role.candidacy_at_ms = now_ms + core.rng.randint(*core.config.suspicion_delay_ms)
        core.note("granted a pre-vote to a peer with an equal log: waits before it stands for election")
    if role.candidacy_at_ms is None or role.candidacy_at_ms <= now_ms:
        _become_candidate(core, Why.PRE_VOTES_WON, now_ms)


def stand_on_request(core: CoreState, now_ms: int) -> None:
    """Makes this follower a candidate without a pre-vote, because an operator has asked it to lead (`handover`)."""
    core.handover.move = None
    core.handover.leader_has_left = True  # the leader is running, and steps down at the Vote request
    _become_candidate(core, Why.MOVE_REQUESTED, now_ms)


def _become_candidate(core: CoreState, why: Why, now_ms: int) -> None:
    """Raises the epoch, votes for itself, and requests the other votes."""
    if core.election.epoch == MAX_EPOCH and isinstance(core.role, Prospective):  # it lost the last election
        _pre_votes_lost(core, core.role, now_ms)
        return
    role = Candidate(now_ms + core.election_timeout() * core.election_timeout_factor, core.own_votes)
    election = ElectionState(core.next_epoch(), None, core.config.replica)
    core.become(why, role, election, now_ms)
    for peer in addresses.other_voters(core):
        core.send(peer, _vote_request(core, peer, pre_vote=False), now_ms)
    _maybe_become_leader(core, role, now_ms)


def _maybe_become_leader(core: CoreState, role: Candidate, now_ms: int) -> None:
    """Becomes the leader once a majority has voted for it, appends the epoch's first record, and announces itself."""
    if len(role.granted) < core.voters.majority:
        return
    config = core.config
    leader = Leader(
        epoch_start=core.log.end.offset,
        begin_quorum_at_ms=now_ms,
        check_quorum_at_ms=None
        if core.voters.ids == (core.id,)
        else now_ms + core.election_timeout_factor * config.fetch_timeout_ms * 3 // 2,
        endpoint=addresses.own_endpoint(core),
    )
    leader.comparison.began_ms = core.wall_ms(now_ms)
    leader.handover.may_serve = core.fitness is Fitness.FIT and not core.handover.preferred_voters
    leader.handover.predecessor_has_left = core.handover.leader_has_left
    core.handover.leader_has_left = False
    election = ElectionState(core.election.epoch, core.id, core.election.voted)
    core.become(Why.VOTES_WON, leader, election, now_ms)
    core.elections_lost = 0
    replication.open_epoch(core, sorted(role.granted), now_ms)
    _announce(core, leader, now_ms)


def _pre_votes_lost(core: CoreState, role: Prospective, now_ms: int) -> None:
    """Returns to the former leader, or becomes Unattached. The replica grants pre-votes until it fetches again."""
    if role.leader is not None:
        leader = role.leader
        _to_follower(
            core, Why.PRE_VOTES_LOST_TO_LEADER, core.election.epoch, leader.leader, leader.endpoint, now_ms
        )
    else:
        _to_unattached(core, Why.PRE_VOTES_LOST, core.election.epoch, now_ms)


def on_vote_response(
    core: CoreState, peer: Peer, request: VoteRequest, response: Response, now_ms: int
) -> None:
    """Counts a vote or a pre-vote, but only for the epoch and the role that asked for it."""
    if not isinstance(response, VoteResponse):
        raise InvariantViolated("a Vote got a response of another type")
    role = core.role
    if (
        isinstance(role, Prospective)
        and response.leader.epoch == core.election.epoch
        and response.leader.leader_id == peer.id
        and core.election.leader_id in (None, peer.id)
    ):
        endpoint = response.leader.endpoint or peer.endpoint
        leader = ReplicaKey(peer.id, response.leader.directory_id)
        _to_follower(core, Why.LEADER_RESPONDED, core.election.epoch, leader, endpoint, now_ms)
        return
    observe(core, response.leader, now_ms)
    if core.role is not role or request.epoch != core.election.epoch:
        return
    granted = response.granted and response.error is ErrorCode.none
    if isinstance(role, Prospective) and request.pre_vote:
        if role.leader is not None and role.leader.leader_id == peer.id:
            _stop_awaiting_leader(core, role, now_ms)  # it responded, and is no longer the leader
        _record_vote(role, peer.id, granted)
        if _cannot_win(core, role):
            _pre_votes_lost(core, role, now_ms)
        else:
            _maybe_become_candidate(core, role, now_ms)
    elif isinstance(role, Candidate) and not request.pre_vote:
        _record_vote(role, peer.id, granted)
        _maybe_become_leader(core, role, now_ms)
        if core.role is role and _cannot_win(core, role) and role.retry_at_ms is None:
            role.retry_at_ms = now_ms + _backoff(core)
            core.note("cannot win this epoch any more")


def _stop_awaiting_leader(core: CoreState, role: Prospective, now_ms: int) -> None:
    """Stops waiting for the old leader, and extends the deadline so that the pre-vote is not cut short."""
    if role.awaits_leader:
        role.awaits_leader = False
        role.election_deadline_ms = max(role.election_deadline_ms, now_ms + core.config.election_timeout_ms)


def _record_vote(role: Prospective | Candidate, peer_id: NodeId, granted: bool) -> None:
    """Records a peer's vote. The last response counts, since a peer may decide differently on a repeated pre-vote."""
    (role.granted if granted else role.rejected).add(peer_id)
    (role.rejected if granted else role.granted).discard(peer_id)


def _cannot_win(core: CoreState, role: Prospective | Candidate) -> bool:
    return len(core.voters) - len(role.rejected) < core.voters.majority


def _backoff(core: CoreState) -> int:
    """Kafka's binary exponential backoff after a lost election."""
    steps = core.rng.randrange(2 * 2 ** min(20, core.elections_lost))
    core.elections_lost += 1
    return min(core.config.election_backoff_max_ms, _BACKOFF_UNIT_MS * steps)


def on_vote_failure(
    core: CoreState, peer: Peer, request: VoteRequest, failure: PeerFailure, now_ms: int
) -> None:
    """Schedules the retry of a failed Vote request, and stops waiting for a former leader that is down."""
    role = core.role
    if not isinstance(role, Prospective | Candidate) or request.epoch != core.election.epoch:
        return
    if failure is PeerFailure.UNSUPPORTED:
        # Kafka 3.9 has no pre-vote. If that counted as a rejection, a voter that alone has the last commit could never
        # stand, and nobody else could win.
        if isinstance(role, Prospective) and request.pre_vote:
            _record_vote(role, peer.id, granted=True)
            _maybe_become_candidate(core, role, now_ms)
        return
    role.resend_at_ms[peer.id] = now_ms + (1 if failure is PeerFailure.WRONG_REPLICA else _REFUSED_RETRY_MS)
    if not isinstance(role, Prospective):
        return
    if failure in _LEADER_GONE and role.leader is not None and role.leader.leader_id == peer.id:
        _stop_awaiting_leader(core, role, now_ms)
        _maybe_become_candidate(core, role, now_ms)


# ---- Vote requests -----------------------------------------------------------------------------------


def on_vote_request(core: CoreState, token: Token, request: VoteRequest, now_ms: int) -> None:
    """Validates the request, its receiver and its epoch, and then grants or rejects the vote.

    Unlike Kafka, it checks the receiver before it adopts a higher epoch: a request that is meant for another replica
    may carry the epoch of another quorum (`addresses`).
    """
    last_allowed = request.epoch if request.pre_vote else request.epoch - 1
    if request.last.offset < 0 or not 0 <= request.last.epoch <= last_allowed or request.candidate.id < 0:
        return _respond_to_vote(core, token, error=ErrorCode.invalid_request)
    if not core.answers_for(request.voter):
        core.note(f"was asked for the vote of {request.voter}, but is {core.config.replica}")
        return _respond_to_vote(core, token, error=ErrorCode.invalid_voter_key)
    addresses.on_advertised(core, request.candidate, request.endpoint)
    if request.epoch < core.election.epoch:
        return _respond_to_vote(core, token, error=ErrorCode.fenced_leader_epoch)
    if request.epoch > core.election.epoch:
        _to_unattached(core, Why.HIGHER_EPOCH, request.epoch, now_ms)
    _cancel_fetch_timeout_extension(core, now_ms)
    decide = _grants_pre_vote if request.pre_vote else _grants_vote
    granted = core.may_vote and decide(core, request, now_ms)
    kind = "pre-vote" if request.pre_vote else "vote"
    verdict = "grants" if granted else "denies"
    core.note(f"{verdict} {request.candidate.id} its {kind} in epoch {request.epoch}")
    if not granted:
        _after_rejection(core, request, now_ms)
    return _respond_to_vote(core, token, granted=granted)


def _cancel_fetch_timeout_extension(core: CoreState, now_ms: int) -> None:
    """Stops a partly received response from extending the fetch timeout, since another voter has lost the leader."""
    role = core.role
    if isinstance(role, Follower) and role.transfer.arriving_ms is not None:
        role.fetch_deadline_ms = min(
            role.fetch_deadline_ms, role.transfer.heard_ms + core.config.fetch_timeout_ms
        )


def _after_rejection(core: CoreState, request: VoteRequest, now_ms: int) -> None:
    """Shortens timeouts after a rejected request, by what the request shows of its sender.

    - A rival candidate of the same epoch: the vote may be split. A candidate waits only a few message delays longer.
    - A replica with a shorter log: it has no leader either, so it will grant this replica's vote.
    """
    role = core.role
    shortest, longest = core.config.suspicion_delay_ms
    soon = now_ms + core.rng.randint(shortest, longest)
    if isinstance(role, Candidate):
        if not request.pre_vote:
            role.election_deadline_ms = min(role.election_deadline_ms, soon + longest)
    elif request.last.at_least(core.log.end):
        return
    elif isinstance(role, Unattached) and role.election_deadline_ms is not None:
        role.election_deadline_ms = min(role.election_deadline_ms, soon)
    elif isinstance(role, Prospective) and request.candidate.id in role.rejected:
        role.resend_at_ms.setdefault(request.candidate.id, soon)


def _respond_to_vote(
    core: CoreState, token: Token, *, granted: bool = False, error: ErrorCode = ErrorCode.none
) -> None:
    core.respond(token, VoteResponse(leader=core.leader_and_epoch, granted=granted, error=error))


def _grants_pre_vote(core: CoreState, request: VoteRequest, now_ms: int) -> bool:
    """Decides on a pre-vote, which is not binding or stored. Leaders and followers of a live leader reject it.

    A replica that cannot stand for election (an observer, or a voter with a full disk) stays a follower when its leader
    is silent. It must still grant pre-votes: in the sender's log it may be a voter.
    """
    role = core.role
    if isinstance(role, Leader):
        return False
    if isinstance(role, Follower) and role.has_fetched and now_ms < role.fetch_deadline_ms:
        return False
    if not request.last.at_least(core.log.end):
        return False
    if isinstance(role, Prospective) and request.last == core.log.end:
        role.granted_equal = True
    return True


def _grants_vote(core: CoreState, request: VoteRequest, now_ms: int) -> bool:
    """Decides on a real vote. `become` adds it to the effects, which write it to disk before they send the response.

    Safety rule: one vote per epoch. Any two majorities share a voter, so only one candidate can win. Otherwise, of
    voters A, B and C, B votes for both A and C, and both lead the epoch.

    Safety rule: the candidate's log is at least as up to date as this one (Raft paper, 5.4.1). Otherwise: A commits x
    with B, and dies. B elects C, which lacks x, and then truncates x to match C. The epoch of the last record is
    compared before the length, because a deposed leader may have a long tail that was never committed.

    Neither the candidate nor this replica need be in this replica's voter set: a replica whose log lags behind a change
    of the voters must still be able to vote (KIP-853).
    """
    if core.election.leader_id is not None or not isinstance(core.role, Unattached | Prospective):
        return False
    if not request.last.at_least(core.log.end):
        return False
    if core.election.voted is not None:
        return core.election.voted == request.candidate
    election = ElectionState(core.election.epoch, None, request.candidate)
    deadline = now_ms + core.election_timeout() * core.election_timeout_factor if core.is_electable else None
    core.become(Why.VOTE_GIVEN, Unattached(deadline), election, now_ms)
    return True


# ---- the leader's presence ---------------------------------------------------------------------------


def observe(core: CoreState, hint: LeaderAndEpoch, now_ms: int) -> None:
    """Handles the leader and epoch that another replica reports.

    Safety rule: a replica never goes back to an older epoch. Otherwise: B elects C in epoch 6, and then returns to A,
    the leader of epoch 5. A commits a new record with B's acknowledgement, and C, which lacks it, overwrites it.
    """
    election = core.election
    if hint.epoch < election.epoch:
        return
    leader_id = None if hint.leader_id == core.id else hint.leader_id
    if hint.epoch == election.epoch and leader_id is not None and election.leader_id not in (None, leader_id):
        _leave_disputed_epoch(core, leader_id, now_ms)
        return
    endpoint = _endpoint_of(core, leader_id, hint.endpoint)
    if leader_id is not None and endpoint is not None:
        # The stored id is not enough: a replica restarts without the address of a leader that its log lacks.
        followed = core.role.leader if isinstance(core.role, Prospective) else core.role
        is_followed = isinstance(followed, Follower) and election.leader_id == leader_id
        if hint.epoch > election.epoch or not is_followed:
            leader = ReplicaKey(leader_id, hint.directory_id)
            _to_follower(core, Why.LEADER_FOUND, hint.epoch, leader, endpoint, now_ms)
    elif hint.epoch > election.epoch:
        _to_unattached(core, Why.HIGHER_EPOCH, hint.epoch, now_ms)


def _leave_disputed_epoch(core: CoreState, second_leader: NodeId, now_ms: int) -> None:
    """Ends an epoch with two leaders, which means that a voter has forgotten its vote.

    The next leader compares the logs (`reverted_log`). An observer cannot begin an epoch, so it stops.
    """
    epoch = core.election.epoch
    why = (
        f"there were two leaders in epoch {epoch}: {core.election.leader_id} earlier, and now {second_leader}"
    )
    if not core.is_voter or epoch == MAX_EPOCH:
        raise LogReverted(why)
    core.disputed_epoch = epoch
    core.warn_once(f"moves to the next epoch: {why}. {REVERTED_DISKS_HINT}")
    _to_unattached(core, Why.HIGHER_EPOCH, core.next_epoch(), now_ms)


def _endpoint_of(core: CoreState, leader_id: NodeId | None, reported: Endpoint | None) -> Endpoint | None:
    if leader_id is None:
        return None
    return reported or core.voters.endpoint(leader_id, core.config.listener)


def on_begin_quorum_epoch(
    core: CoreState, token: Token, request: BeginQuorumEpochRequest, now_ms: int
) -> None:
    """Follows the leader that announces itself, unless the request is stale or meant for another replica."""
    error, new_endpoint_works, receiving = ErrorCode.none, False, False
    if not core.answers_for(request.voter):
        error = ErrorCode.invalid_voter_key
    elif request.epoch < core.election.epoch:
        error = ErrorCode.fenced_leader_epoch
    elif request.leader_id < 0 or request.leader_id == core.id:
        error = ErrorCode.invalid_request
    else:
        endpoint = next(
            (offered for offered in request.endpoints if offered.name == core.config.listener), None
        )
        leader = ReplicaKey(request.leader_id, request.leader_directory_id)
        observe(core, LeaderAndEpoch(request.epoch, leader.id, endpoint, leader.directory_id), now_ms)
        _return_to_leader(core, leader, endpoint, now_ms)
        addresses.on_leader_announced(core, endpoint)
        role = core.role
        if isinstance(role, Follower):
            role.transfer.heard_ms = now_ms
            receiving = (
                role.transfer.arriving_ms is not None
                and now_ms - role.transfer.arriving_ms < core.config.fetch_timeout_ms
            )
        if request.new_endpoint is not None:
            new_endpoint_works = addresses.try_new_endpoint(core, leader, request.new_endpoint, now_ms)
    response = BeginQuorumEpochResponse(
        leader=participants.confirmed_leader(core),
        error=error,
        new_endpoint_works=new_endpoint_works,
        replaying=core.replaying,
        receiving=receiving,
        short_of_space=core.short_of_space,
        unfit=core.fitness is not Fitness.FIT,
        recently_stalled=now_ms < core.handover.stalled_until_ms,
    )
    core.respond(token, response)


def _return_to_leader(core: CoreState, leader: ReplicaKey, reported: Endpoint | None, now_ms: int) -> None:
    """Makes a Prospective follow its former leader again, after a request from that leader."""
    role = core.role
    if isinstance(role, Prospective) and role.leader is not None and role.leader.leader_id == leader.id:
        endpoint = reported or role.leader.endpoint
        _to_follower(core, Why.LEADER_RESPONDED, core.election.epoch, leader, endpoint, now_ms)


def on_end_quorum_epoch(core: CoreState, token: Token, request: EndQuorumEpochRequest, now_ms: int) -> None:
    """Handles a leader's resignation. The first successor stands for election at once, and the others wait."""
    error = ErrorCode.none
    if request.epoch < core.election.epoch:
        error = ErrorCode.fenced_leader_epoch
    elif not resignation.is_from_a_peer(core, request):
        error = ErrorCode.invalid_request
    else:
        observe(core, LeaderAndEpoch(request.epoch, request.leader_id), now_ms)
        core.handover.leader_has_left = not request.is_inconclusive
    core.respond(token, EndQuorumEpochResponse(leader=core.leader_and_epoch, error=error))
    role = core.role
    if error is not ErrorCode.none or not isinstance(role, Follower) or not core.is_electable:
        return
    if request.is_handover and request.preferred and not role.leader_resigned:
        handover.back_off(core, request.preferred[0].id, now_ms)
    role.has_fetched, role.leader_resigned = False, True
    position = resignation.successor_position(request.preferred, core.config.replica)
    if position == 0 and core.may_start_election:
        _become_candidate(core, Why.SUCCESSOR, now_ms)
    else:
        wait = resignation.successor_wait(core, position or None, len(request.preferred))
        role.fetch_deadline_ms = min(role.fetch_deadline_ms, now_ms + wait)


def _announce(core: CoreState, role: Leader, now_ms: int) -> None:
    """Sends BeginQuorumEpoch to the other voters, now and every half fetch timeout: restarted voters need it."""
    role.begin_quorum_at_ms = now_ms + core.config.fetch_timeout_ms // 2
    for peer in addresses.other_voters(core):
        announce_to(core, role, peer, now_ms)
    addresses.probe_voter_addresses(core, now_ms)


def announce_to(core: CoreState, role: Leader, peer: Peer, now_ms: int) -> Correlation:
    request = BeginQuorumEpochRequest(
        epoch=core.election.epoch,
        leader_id=core.id,
        voter=core.voters.key(peer.id),
        endpoints=addresses.announced(core, role),
        new_endpoint=addresses.new_endpoint(core),
        leader_directory_id=core.config.replica.directory_id,
        participants=core.election.participants,
        history_id=core.election.history_id,
    )
    return core.send(peer, request, now_ms)


# ---- EndQuorumEpoch -------------------------------------------------------------------------------


def on_end_quorum_response(core: CoreState, peer: Peer, response: Response, now_ms: int) -> None:
    role = core.role
    if isinstance(role, Resigned) and isinstance(response, EndQuorumEpochResponse):
        role.unacknowledged.discard(peer.id)
    observe(core, response.leader, now_ms)


def on_end_quorum_failure(core: CoreState, peer: Peer, failure: PeerFailure, now_ms: int) -> None:
    role = core.role
    if not isinstance(role, Resigned) or peer.id not in role.unacknowledged:
        return
    if failure is PeerFailure.REFUSED and core.shutting_down:
        role.unacknowledged.discard(peer.id)  # the process is down
    else:
        role.resend_at_ms[peer.id] = now_ms + _REFUSED_RETRY_MS


# ---- becoming Unattached or Follower --------------------------------------------------------------


def _to_unattached(core: CoreState, why: Why, epoch: Epoch, now_ms: int) -> None:
    """Becomes Unattached. A running election timer is kept, so that others' epochs cannot postpone it for ever."""
    old = core.role
    deadline: int | None = None
    if core.is_electable:
        deadline = now_ms + core.election_timeout()
        if isinstance(old, Unattached | Candidate) and old.election_deadline_ms is not None:
            deadline = max(now_ms + 1, min(deadline, old.election_deadline_ms))
    election = core.election
    if epoch > election.epoch:
        election = ElectionState(epoch)
    core.become(why, Unattached(deadline), election, now_ms)


def _to_follower(
    core: CoreState, why: Why, epoch: Epoch, leader: ReplicaKey, endpoint: Endpoint, now_ms: int
) -> None:
    check(leader.id != core.id, "a replica cannot follow itself")
    # The vote is kept for the whole epoch, even if another candidate has won.
    voted = core.election.voted if epoch == core.election.epoch else None
    missing = why is Why.PRE_VOTES_LOST_TO_LEADER
    role = Follower(leader, endpoint, now_ms + core.config.fetch_timeout_ms, remembered=missing)
    old = core.role
    if isinstance(old, Prospective) and old.leader is not None and epoch == core.election.epoch:
        role.snapshot = old.leader.snapshot  # one lost response must not cost the whole transfer
    core.become(why, role, ElectionState(epoch, leader.id, voted), now_ms)
    addresses.on_advertised(core, leader, endpoint)
    if core.is_voter:
        addresses.probe_addresses(core, core.leader_key(role), now_ms)
    core.elections_lost = 0
