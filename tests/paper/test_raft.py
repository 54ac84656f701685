"""The rules of "In Search of an Understandable Consensus Algorithm" (Ongaro, Ousterhout 2014), one test a sentence."""

import pytest

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.records import LeaderChangeRecord
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import LogFlushed, Proposed
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    VoteRequest,
    VoteResponse,
)
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint
from tests.paper.roles import answer_fetch, batch, following

# ---- 5.1


def test_a_server_with_a_smaller_term_updates_its_term() -> None:
    """5.1: "if one server's current term is smaller than the other's, then it updates its current term"."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=9))
    assert rig.epoch == 9


def test_a_leader_that_discovers_a_higher_term_reverts_to_follower_state() -> None:
    """5.1: "If a candidate or leader discovers that its term is out of date, it immediately reverts"."""
    rig = CoreRig()
    rig.become_leader()
    rig.receive(rig.vote_request(2, epoch=rig.epoch + 1))
    assert rig.role == "unattached"


def test_a_request_with_a_stale_term_is_rejected() -> None:
    """5.1: "If a server receives a request with a stale term number, it rejects the request"."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=9))
    rig.receive(rig.vote_request(3, epoch=8, last=OffsetAndEpoch(Offset(99), Epoch(7))))
    assert rig.answered(VoteResponse).error is ErrorCode.fenced_leader_epoch
    assert rig.answered(VoteResponse).leader.epoch == 9


# ---- 5.2


def test_a_candidate_increments_its_term_and_votes_for_itself() -> None:
    """5.2: "a follower increments its current term and transitions to candidate state. It then votes for itself"."""
    rig = CoreRig()
    rig.become_candidate()
    assert rig.core.election == ElectionState(Epoch(4), None, KEYS[1])
    assert rig.last.election == rig.core.election
    assert {one.peer.id for one, _ in rig.sent(VoteRequest)} == {2, 3}


def test_a_candidate_wins_with_the_votes_of_a_majority() -> None:
    """5.2: "A candidate wins an election if it receives votes from a majority of the servers"."""
    rig = CoreRig()
    rig.become_candidate()
    rig.answer_votes(3)
    assert rig.role == "leader"


def test_a_candidate_does_not_win_without_a_majority() -> None:
    rig = CoreRig()
    rig.become_candidate()
    rig.answer_votes()
    assert rig.role != "leader"
    assert rig.epoch == 4


def test_each_server_votes_for_at_most_one_candidate_in_a_term() -> None:
    """5.2: "Each server will vote for at most one candidate in a given term, on a first-come-first-served basis"."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=4))
    assert rig.answered(VoteResponse).granted
    rig.receive(rig.vote_request(3, epoch=4))
    assert not rig.answered(VoteResponse).granted


def test_the_same_candidate_is_granted_the_same_vote_again() -> None:
    """5.5: "Raft RPCs are idempotent"."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=4))
    rig.receive(rig.vote_request(2, epoch=4))
    assert rig.answered(VoteResponse).granted


def test_a_vote_is_persisted_before_the_response() -> None:
    """Figure 2: "Persistent state on all servers: (Updated on stable storage before responding to RPCs)"."""
    rig = CoreRig()
    effects = rig.receive(rig.vote_request(2, epoch=4))
    assert effects.election == ElectionState(Epoch(4), None, KEYS[2])
    assert rig.answered(VoteResponse).granted


def test_a_vote_survives_a_restart() -> None:
    rig = CoreRig(election=ElectionState(Epoch(4), None, KEYS[2]))
    rig.receive(rig.vote_request(3, epoch=4))
    assert not rig.answered(VoteResponse).granted


def test_a_candidate_that_hears_a_legitimate_leader_returns_to_follower_state() -> None:
    """5.2: "If the leader's term is at least as large as the candidate's ..., then the candidate ... returns"."""
    rig = CoreRig()
    rig.become_candidate()
    rig.receive(
        BeginQuorumEpochRequest(epoch=rig.epoch, leader_id=NodeId(2), voter=KEYS[1], endpoints=(endpoint(2),))
    )
    assert rig.role == "follower"
    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.none


def test_a_leader_of_a_smaller_term_is_rejected() -> None:
    """5.2: "If the term in the RPC is smaller than the candidate's current term, then the candidate rejects"."""
    rig = CoreRig()
    rig.become_candidate()
    rig.receive(BeginQuorumEpochRequest(epoch=Epoch(3), leader_id=NodeId(2), voter=KEYS[1]))
    assert rig.role == "candidate"
    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.fenced_leader_epoch


def test_election_timeouts_are_random_within_one_to_two_timeouts() -> None:
    """5.2: "election timeouts are chosen randomly from a fixed interval"."""
    rig = CoreRig()
    drawn = {rig.core.election_timeout() for _ in range(200)}
    assert min(drawn) >= 1000
    assert max(drawn) < 2000
    assert len(drawn) > 100


def test_a_second_leader_in_a_term_is_not_followed() -> None:
    """5.2, Election Safety: a voter that hears of two leaders of one term leaves that term."""
    rig = following(leader=2, epoch=4)
    rig.receive(
        BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(3), voter=KEYS[1], endpoints=(endpoint(3),))
    )
    assert (rig.role, rig.epoch) == ("unattached", 5)


# ---- 5.3


def test_a_leader_cannot_append_before_its_log_end() -> None:
    """5.3, Leader Append-Only: it only appends at the end."""
    rig = CoreRig()
    rig.become_leader()
    with pytest.raises(InvariantViolated, match="cannot follow a log"):
        rig.step(Proposed(rig.epoch, (batch(5, rig.epoch),)))


def test_an_entry_is_committed_once_a_majority_has_it() -> None:
    """5.3: "A log entry is committed once the leader ... has replicated it on a majority of the servers"."""
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    assert rig.last.committed is None
    rig.fetch(2)
    assert rig.last.committed == rig.core.log.end.offset


def test_a_leader_counts_itself_only_after_its_own_flush() -> None:
    """The leader's copy counts only if it would survive a crash."""
    rig = CoreRig()
    rig.become_leader()
    rig.fetch(2)
    assert rig.last.committed is None
    rig.flushed()
    assert rig.last.committed == rig.core.log.end.offset


def test_a_flush_from_before_a_truncation_is_ignored() -> None:
    rig = following()
    old = rig.core.log.generation
    answer_fetch(rig, batches=(batch(10, 3),))
    assert rig.core.log.flushed_end == 10
    response = LogFlushed(Offset(11), old - 1)
    rig.step(response)
    assert rig.core.log.flushed_end == 10


def test_a_follower_fetches_again_only_after_its_flush() -> None:
    """Figure 2 again: the next Fetch is the acknowledgement, so it waits for the flush."""
    rig = following()
    answer_fetch(rig, batches=(batch(10, 3),))
    assert rig.last.flush is not None
    assert not rig.sent(FetchRequest)
    rig.flushed()
    assert rig.sent(FetchRequest)[0][1].offset == 11


def test_a_diverging_follower_learns_where_the_logs_diverge() -> None:
    """5.3: "If a follower's log is inconsistent with the leader's, the AppendEntries consistency check will fail"."""
    rig = CoreRig()
    rig.become_leader()
    rig.fetch(2, offset=14, last_epoch=2)
    response = rig.answered(FetchResponse)
    assert response.diverging == OffsetAndEpoch(Offset(0), Epoch(0))
    assert response.read is None


def test_a_follower_deletes_conflicting_entries() -> None:
    """Figure 2: "If an existing entry conflicts with a new one, delete the existing entry and all that follow it"."""
    rig = following()
    answer_fetch(rig, diverging=OffsetAndEpoch(Offset(6), Epoch(3)))
    assert rig.last.truncate_to == 6
    assert rig.core.log.end == OffsetAndEpoch(Offset(6), Epoch(3))


def test_a_truncation_below_the_high_watermark_violates_an_invariant() -> None:
    """5.4, State Machine Safety: a leader that asks for it ends the process."""
    rig = following()
    answer_fetch(rig, high_watermark=Offset(8))
    with pytest.raises(InvariantViolated, match="below the high watermark"):
        answer_fetch(rig, diverging=OffsetAndEpoch(Offset(6), Epoch(3)))


# ---- 5.4


@pytest.mark.parametrize(
    ("offset", "epoch", "granted"),
    [(10, 3, True), (11, 3, True), (2, 4, True), (9, 3, False), (99, 2, False)],
)
def test_the_voter_denies_its_vote_if_its_own_log_is_more_up_to_date(
    offset: int, epoch: int, granted: bool
) -> None:
    """5.4.1: the later term wins; with the same term, the longer log."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=9, last=OffsetAndEpoch(Offset(offset), Epoch(epoch))))
    assert rig.answered(VoteResponse).granted is granted


def test_entries_of_previous_terms_are_not_committed_by_counting_replicas() -> None:
    """5.4.2: "Raft never commits log entries from previous terms by counting replicas"."""
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2, offset=LOG.offset, last_epoch=LOG.epoch)
    assert rig.last.committed is None
    assert rig.core.high_watermark is None


def test_an_entry_of_the_leaders_term_commits_all_earlier_entries() -> None:
    """5.4.2: "once an entry from the current term has been committed in this way, then all prior entries are"."""
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(3)
    assert rig.core.high_watermark == rig.core.log.end.offset > LOG.offset


# ---- 8


def test_a_leader_begins_its_term_with_an_entry() -> None:
    """8: "each leader [commits] a blank no-op entry into the log at the start of its term" (here: LeaderChange)."""
    rig = CoreRig()
    rig.become_leader()
    first = rig.last.append[0]
    assert first.is_control
    assert isinstance(first.records()[0], LeaderChangeRecord)
    assert first.epoch == rig.epoch


def test_a_restarted_leader_never_leads_its_term_again() -> None:
    """An unflushed tail may be lost: an offset of this term could come to name two entries."""
    rig = CoreRig(election=ElectionState(Epoch(3), NodeId(1), KEYS[1]))
    assert rig.role == "resigned"
    rig.become_leader()
    assert rig.epoch == 4
