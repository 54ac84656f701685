"""Figure 2 of the Raft paper, row by row, where `test_raft` has no test of the sentence yet.

Terms are epochs here, AppendEntries is pulled: a follower's Fetch is the call, and its response carries the entries.
"""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import LOG_START, Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import (
    PeerFailure,
    RequestFailed,
    ResponseReceived,
    Started,
    TimePassed,
)
from quorate.raft.core.log_interface import EpochStart
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    LogRead,
    Request,
    VoteRequest,
    VoteResponse,
)
from quorate.raft.core.roles import Candidate, Follower, Leader, Unattached
from tests.paper.rig import FIVE, KEYS, LOG, CoreRig, endpoint
from tests.paper.roles import answer_fetch, batch, following


def answer_later(rig: CoreRig, later_ms: int, **fields: object) -> None:
    """The leader's response to the Fetch under way, after a while."""
    asked = rig.last
    rig.step(TimePassed(), later_ms)
    rig.last = asked
    answer_fetch(rig, **fields)


def deadline(rig: CoreRig) -> int:
    """The time at which the replica would start an election."""
    role = rig.core.role
    if isinstance(role, Follower):
        return role.fetch_deadline_ms
    assert isinstance(role, Unattached | Candidate)
    assert role.election_deadline_ms is not None
    return role.election_deadline_ms


# ---- State


def test_a_first_boot_begins_at_term_zero_without_a_vote() -> None:
    """Figure 2, State: "latest term server has seen (initialized to 0 on first boot)", "votedFor ... or null"."""
    rig = CoreRig(log=LOG_START, election=ElectionState.primordial())
    assert rig.core.election == ElectionState(Epoch(0), None, None)
    assert rig.core.high_watermark is None


def test_a_replica_refuses_to_start_with_a_term_behind_its_log() -> None:
    """Figure 2, State: the term "increases monotonically", and was written before any entry of it."""
    rig = CoreRig()
    rig.core.election = ElectionState(Epoch(LOG.epoch - 1))
    with pytest.raises(InvariantViolated, match="quorum-state knows epoch 2, the log has records of epoch 3"):
        rig.core.step(Started(), 0)


def test_a_new_term_begins_without_a_vote() -> None:
    """Figure 2, State: votedFor is "candidateId that received vote in current term"."""
    rig = CoreRig(election=ElectionState(Epoch(4), None, KEYS[2]))
    rig.receive(rig.vote_request(3, epoch=5))
    assert rig.answered(VoteResponse).granted
    assert rig.last.election == ElectionState(Epoch(5), None, KEYS[3])


def test_the_vote_is_kept_beside_the_leader_of_its_term() -> None:
    """Figure 2, State: votedFor holds for the whole term, also once somebody leads it."""
    rig = CoreRig()
    rig.receive(rig.vote_request(3, epoch=4))
    rig.receive(BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=KEYS[1]))
    assert rig.last.election == ElectionState(Epoch(4), NodeId(2), KEYS[3])


def test_after_a_restart_nothing_counts_as_committed() -> None:
    """Figure 2, volatile state: commitIndex is "initialized to 0": a log on disk proves no commit."""
    assert CoreRig().core.high_watermark is None


def test_after_a_restart_the_newest_snapshot_counts_as_committed() -> None:
    """Section 7: snapshots cover committed entries only, so a restart knows that much."""
    snapshot = OffsetAndEpoch(Offset(6), Epoch(3))
    rig = CoreRig(snapshots=(snapshot,))
    assert rig.core.high_watermark == 6
    assert rig.last.committed == 6


def test_a_reordered_fetch_does_not_lower_a_followers_match_index() -> None:
    """Figure 2, volatile state on leaders: matchIndex "increases monotonically": calls may be reordered."""
    rig = CoreRig()
    rig.become_leader()
    rig.fetch(2)
    rig.fetch(2, offset=LOG.offset, last_epoch=LOG.epoch)
    rig.flushed()
    assert rig.core.high_watermark == rig.core.log.end.offset


def test_a_new_leader_starts_without_follower_progress() -> None:
    """Figure 2, volatile state on leaders: "Reinitialized after election"."""
    rig = CoreRig()
    rig.become_leader()
    rig.fetch(2)
    rig.receive(rig.vote_request(3, epoch=9, last=OffsetAndEpoch(Offset(1), Epoch(1))))
    rig.become_leader()
    role = rig.core.role
    assert isinstance(role, Leader)
    assert role.progress == {}


# ---- AppendEntries, receiver


def test_a_response_of_a_smaller_term_appends_nothing() -> None:
    """Figure 2, AppendEntries 1: "Reply false if term < currentTerm"."""
    rig = following(epoch=4)
    before = deadline(rig)
    one, _ = rig.sent(FetchRequest)[0]
    rig.step(TimePassed(), 100)
    stale = LeaderAndEpoch(Epoch(3), NodeId(2), endpoint(2))
    rig.step(ResponseReceived(one.correlation, FetchResponse(leader=stale, batches=(batch(10, 3),))))
    assert rig.last.append == []
    assert deadline(rig) == before
    assert not rig.core.role.has_fetched  # type: ignore[union-attr]


@pytest.mark.parametrize(
    ("offset", "last_epoch", "expected"),
    [
        (10, 3, None),
        (10, 2, (6, 2)),  # at 10 it has epoch 3 here, epoch 2 there
        (6, 2, None),
        (7, 2, (6, 2)),
        (6, 1, (2, 1)),
        (12, 3, (10, 3)),  # more of the epoch than the leader ever had
    ],
)
def test_a_fetch_diverges_unless_the_previous_entry_has_the_same_term(
    offset: int, last_epoch: int, expected: tuple[int, int] | None
) -> None:
    """Figure 2, AppendEntries 2: "false if log doesn't contain an entry at prevLogIndex whose term matches"."""
    starts = (
        EpochStart(Epoch(1), Offset(0)),
        EpochStart(Epoch(2), Offset(2)),
        EpochStart(Epoch(3), Offset(6)),
    )
    rig = CoreRig(epochs=starts)
    rig.become_leader()
    rig.fetch(2, offset=offset, last_epoch=last_epoch)
    diverging = rig.answered(FetchResponse).diverging
    assert (diverging and (diverging.offset, diverging.epoch)) == expected


def test_entries_that_agree_are_never_deleted() -> None:
    """Figure 2, AppendEntries 3: only "if an existing entry conflicts": a longer log of the leader is no conflict."""
    rig = following()
    answer_fetch(rig, diverging=OffsetAndEpoch(Offset(15), Epoch(3)))
    assert rig.last.truncate_to is None
    assert rig.core.log.end == LOG


def test_new_entries_go_to_the_end_of_the_log() -> None:
    """Figure 2, AppendEntries 4: "Append any new entries not already in the log"."""
    rig = following()
    new = (batch(10, 3), batch(11, 4))
    answer_fetch(rig, batches=new)
    assert rig.last.append == list(new)
    assert rig.core.log.end == OffsetAndEpoch(Offset(12), Epoch(4))


def test_a_duplicated_response_appends_once() -> None:
    """Figure 2, AppendEntries 4 with 5.5: what is in the log already is not appended again."""
    rig = following()
    one, _ = rig.sent(FetchRequest)[0]
    leader = LeaderAndEpoch(rig.epoch, NodeId(2), endpoint(2))
    response = ResponseReceived(one.correlation, FetchResponse(leader=leader, batches=(batch(10, 3),)))
    rig.step(response)
    rig.step(response)
    assert rig.last.append == []
    assert rig.core.log.end.offset == 11


@pytest.mark.parametrize(("told", "expected"), [(5, 5), (10, 10), (11, 11), (99, 11), (None, None)])
def test_the_commit_index_is_the_leaders_or_the_end_of_the_log(
    told: int | None, expected: int | None
) -> None:
    """Figure 2, AppendEntries 5: "set commitIndex = min(leaderCommit, index of last new entry)"."""
    rig = following()
    answer_fetch(rig, batches=(batch(10, 3),), high_watermark=told)
    assert rig.core.high_watermark == expected
    assert rig.last.committed == expected


def test_the_commit_index_of_a_follower_never_goes_back() -> None:
    """Figure 2, State: commitIndex "increases monotonically": a leader that says less ends the process."""
    rig = following()
    answer_fetch(rig, high_watermark=Offset(8))
    with pytest.raises(InvariantViolated, match="the leader's high watermark 7 is behind 8"):
        answer_fetch(rig, high_watermark=Offset(7))


# ---- Rules for Servers: all


def higher(epoch: int) -> list[Request]:
    """The requests that candidates and leaders of an epoch send to replica 1."""
    return [
        CoreRig().vote_request(3, epoch=epoch),
        BeginQuorumEpochRequest(
            epoch=Epoch(epoch), leader_id=NodeId(3), voter=KEYS[1], endpoints=(endpoint(3),)
        ),
        EndQuorumEpochRequest(epoch=Epoch(epoch), leader_id=NodeId(3), preferred=()),
    ]


@pytest.mark.parametrize("index", range(3))
@pytest.mark.parametrize("begins_as", ["candidate", "leader"])
def test_a_higher_term_in_a_request_is_adopted(index: int, begins_as: str) -> None:
    """Figure 2, all servers: "If RPC request ... contains term T > currentTerm: set currentTerm = T"."""
    rig = CoreRig()
    if begins_as == "leader":
        rig.become_leader()
    else:
        rig.become_candidate()
    rig.receive(higher(9)[index])
    assert rig.epoch == 9
    assert rig.last.election is not None
    assert rig.last.election.epoch == 9
    assert rig.role in ("unattached", "follower")


def test_a_higher_term_in_a_fetch_is_not_adopted() -> None:
    """KIP-595 differs: UNKNOWN_LEADER_EPOCH. A Fetch proves no election; the new leader will announce itself."""
    rig = CoreRig()
    rig.become_leader()
    rig.receive(
        FetchRequest(
            replica=KEYS[2],
            epoch=Epoch(9),
            offset=Offset(10),
            last_fetched_epoch=Epoch(3),
            max_wait_ms=0,
            max_bytes=1,
        )
    )
    assert rig.answered(FetchResponse).error is ErrorCode.unknown_leader_epoch
    assert (rig.role, rig.epoch) == ("leader", 4)


@pytest.mark.parametrize("led", [False, True])
def test_a_higher_term_in_a_vote_response_is_adopted(led: bool) -> None:
    """Figure 2, all servers: "If RPC ... response contains term T > currentTerm"."""
    rig = CoreRig()
    rig.become_candidate()
    one, _ = rig.sent(VoteRequest)[0]
    known = LeaderAndEpoch(Epoch(9), NodeId(3), endpoint(3)) if led else LeaderAndEpoch(Epoch(9))
    rig.step(ResponseReceived(one.correlation, VoteResponse(leader=known, granted=True)))
    assert (rig.role, rig.epoch) == ("follower" if led else "unattached", 9)


def test_a_higher_term_in_a_begin_quorum_epoch_response_is_adopted() -> None:
    rig = CoreRig()
    rig.become_leader()
    one, _ = rig.sent(BeginQuorumEpochRequest)[0]
    rig.step(
        ResponseReceived(
            one.correlation,
            BeginQuorumEpochResponse(leader=LeaderAndEpoch(Epoch(9)), error=ErrorCode.fenced_leader_epoch),
        )
    )
    assert (rig.role, rig.epoch) == ("unattached", 9)


# ---- Rules for Servers: followers


def test_a_follower_starts_an_election_after_its_fetch_timeout() -> None:
    """Figure 2, followers: "If election timeout elapses without receiving AppendEntries": asks, KIP-996."""
    rig = following()
    rig.step(TimePassed(), rig.core.config.fetch_timeout_ms - 1)
    assert rig.role == "follower"
    rig.step(TimePassed(), 1)
    assert rig.role == "prospective"


def test_a_response_from_the_leader_resets_the_fetch_timeout() -> None:
    """5.2: "A server remains in follower state as long as it receives valid RPCs from a leader"."""
    rig = following()
    for _ in range(4):
        answer_later(rig, 1_500)
        assert rig.role == "follower"
    assert deadline(rig) == rig.now_ms + rig.core.config.fetch_timeout_ms


def test_an_error_response_does_not_reset_the_fetch_timeout() -> None:
    """Figure 2, followers: only a leader's call puts off the election, not any response."""
    rig = following()
    before = deadline(rig)
    answer_later(rig, 100, error=ErrorCode.not_leader_or_follower)
    assert deadline(rig) == before


def test_granting_a_vote_resets_the_election_timeout() -> None:
    """Figure 2, followers: "or granting vote to candidate"."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=4))
    assert deadline(rig) >= rig.now_ms + rig.core.config.election_timeout_ms


def test_rejecting_a_vote_of_a_higher_term_does_not_reset_the_election_timeout() -> None:
    """Figure 2, followers: only granting resets the timer, so higher epochs cannot hold back the best log."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=4, last=OffsetAndEpoch(Offset(1), Epoch(1))))
    assert not rig.answered(VoteResponse).granted
    first = deadline(rig)
    rig.step(TimePassed(), 5)
    rig.receive(rig.vote_request(3, epoch=5, last=OffsetAndEpoch(Offset(1), Epoch(1))))
    assert rig.epoch == 5
    assert deadline(rig) <= first


# ---- Rules for Servers: candidates


def test_a_candidate_draws_a_new_timeout() -> None:
    """Figure 2, candidates: "Reset election timer"; 5.2: "restarts its randomized election timeout"."""
    drawn = set()
    rig = CoreRig()
    for factor in (1, 1, 1, 3, 5, 5, 5, 5):  # `election_timeout_factor`, which the paper lacks
        rig.become_candidate()
        left = deadline(rig) - rig.now_ms
        assert 1_000 <= left / factor < 2_000
        drawn.add(left)
        rig.until_timeout()
    assert len(drawn) > 4


def test_a_candidate_that_times_out_tries_again_in_a_higher_term() -> None:
    """Figure 2, candidates: "If election timeout elapses: start new election" (by way of pre-votes, KIP-996)."""
    rig = CoreRig()
    rig.become_candidate()
    first = rig.epoch
    rig.step(TimePassed(), 2_000)
    assert (rig.role, rig.epoch) == ("prospective", first)
    rig.become_candidate()
    assert rig.epoch == first + 1


def test_votes_of_an_earlier_term_are_not_counted() -> None:
    """5.2: votes "for the same term"."""
    rig = CoreRig()
    rig.become_candidate()
    late = rig.sent(VoteRequest)[0]
    rig.step(TimePassed(), 2_000)
    rig.become_candidate()
    rig.answer_vote(late, granted=True)
    assert rig.role == "candidate"


def test_a_repeated_vote_is_counted_once() -> None:
    """5.2: a majority "of the servers": two grants from one server count once."""
    rig = CoreRig(voters=FIVE)
    while rig.role != "prospective":
        rig.until_timeout()
    rig.win_votes(2, 3)
    assert rig.role == "candidate"
    (first, *_) = rig.sent(VoteRequest)
    rig.answer_vote(first, granted=True)
    rig.answer_vote(first, granted=True)
    assert rig.role == "candidate"


def test_a_vote_request_that_got_lost_is_sent_again() -> None:
    """5.5: "Raft handles these failures by retrying indefinitely"."""
    rig = CoreRig()
    rig.become_candidate()
    one, request = rig.sent(VoteRequest)[1]
    rig.step(RequestFailed(one.correlation, PeerFailure.RESET))
    rig.step(TimePassed(), 50)
    assert [(sent.peer.id, again) for sent, again in rig.sent(VoteRequest)] == [(one.peer.id, request)]


def test_a_fetch_that_got_lost_is_sent_again() -> None:
    """5.3: "the leader retries AppendEntries RPCs indefinitely": here the follower does."""
    rig = following()
    for _ in range(5):
        one, request = rig.sent(FetchRequest)[0]
        rig.step(RequestFailed(one.correlation, PeerFailure.TIMED_OUT))
        rig.step(TimePassed(), rig.core.config.retry_backoff_ms)
        assert [again for _, again in rig.sent(FetchRequest)] == [request]


def test_a_follower_has_at_most_one_outstanding_fetch() -> None:
    """5.3: two responses to the same Fetch could append an entry twice."""
    rig = following()
    rig.step(TimePassed(), 100)
    assert not rig.sent(FetchRequest)


# ---- Rules for Servers: leaders


def test_a_proposal_is_appended_at_the_end_of_the_log() -> None:
    """Figure 2, leaders: "If command received from client: append entry to local log"."""
    rig = CoreRig()
    rig.become_leader()
    end = rig.core.log.end.offset
    rig.propose(3)
    assert [(one.base_offset, one.epoch) for one in rig.last.append] == [(end, rig.epoch)]
    assert rig.core.log.end.offset == end + 3


def test_a_fetch_returns_the_entries_after_the_followers_log_end() -> None:
    """Figure 2, leaders: "If last log index ≥ nextIndex ...: send log entries starting at nextIndex"."""
    rig = CoreRig()
    rig.become_leader()
    end = rig.core.log.end.offset
    rig.fetch(2, offset=4, last_epoch=3)
    assert rig.answered(FetchResponse).read == LogRead(Offset(4), end, 1_000_000)


def test_a_parked_fetch_gets_new_entries_at_once() -> None:
    rig = CoreRig()
    rig.become_leader()
    end = rig.core.log.end.offset
    rig.fetch(2)
    assert not rig.last.send
    rig.propose()
    assert rig.answered(FetchResponse).read == LogRead(end, Offset(end + 1), 1_000_000)


def test_a_fetch_response_carries_the_commit_index() -> None:
    """5.3: "it includes that index in future AppendEntries RPCs ... so that the other servers eventually find out"."""
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    rig.fetch(3, offset=4, last_epoch=3)
    assert rig.answered(FetchResponse).high_watermark == rig.core.log.end.offset


def test_a_replica_fetches_again_after_a_truncation() -> None:
    """Figure 2, leaders: "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry"."""
    rig = following()
    answer_fetch(rig, diverging=OffsetAndEpoch(Offset(6), Epoch(3)))
    (_, request) = rig.sent(FetchRequest)[0]
    assert (request.offset, request.last_fetched_epoch) == (6, 3)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ((8, 2), (6, 2)),  # the leader's epoch 2 is longer: the follower keeps its log
        ((4, 2), (4, 2)),  # the leader's epoch 2 is shorter: the follower truncates the rest
        ((9, 1), (2, 1)),  # it has no epoch 2 at all: the follower truncates to the end of epoch 1
        ((0, 0), (0, 0)),  # nothing in common
    ],
)
def test_a_follower_truncates_to_the_last_entry_where_the_logs_agree(
    given: tuple[int, int], expected: tuple[int, int]
) -> None:
    """5.3: "the leader must find the latest log entry where the two logs agree" (KIP-595, DivergingEpoch)."""
    starts = (
        EpochStart(Epoch(1), Offset(0)),
        EpochStart(Epoch(2), Offset(2)),
        EpochStart(Epoch(3), Offset(6)),
    )
    rig = CoreRig(epochs=starts)
    rig.receive(
        BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=KEYS[1], endpoints=(endpoint(2),))
    )
    answer_fetch(rig, diverging=OffsetAndEpoch(Offset(given[0]), Epoch(given[1])))
    assert rig.core.log.end == OffsetAndEpoch(Offset(expected[0]), Epoch(expected[1]))


def test_an_unknown_diverging_epoch_truncates_to_the_end_of_the_previous_one() -> None:
    """KIP-595, DivergingEpoch: a replica without that epoch truncates to the end of its last smaller one."""
    starts = (EpochStart(Epoch(1), Offset(0)), EpochStart(Epoch(3), Offset(6)))
    rig = CoreRig(epochs=starts)
    rig.receive(
        BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=KEYS[1], endpoints=(endpoint(2),))
    )
    answer_fetch(rig, diverging=OffsetAndEpoch(Offset(8), Epoch(2)))
    assert rig.core.log.end == OffsetAndEpoch(Offset(6), Epoch(1))


@pytest.mark.parametrize(
    ("ends", "own", "committed"),
    [
        ({}, 13, None),
        ({2: 13}, 13, None),
        ({2: 13, 3: 12}, 13, 12),
        ({2: 13, 3: 12, 4: 13}, 13, 13),
        ({2: 13, 3: 13, 4: 13}, 10, 13),
        ({2: 13, 3: 12, 4: 12, 5: 12}, 13, 12),
    ],
)
def test_the_commit_index_is_what_a_majority_holds(
    ends: dict[int, int], own: int, committed: int | None
) -> None:
    """Figure 2, leaders: "If there exists an N such that N > commitIndex, a majority of matchIndex[i] ≥ N ..."."""
    rig = CoreRig(voters=FIVE)
    while rig.role != "prospective":
        rig.until_timeout()
    rig.win_votes(2, 3)
    rig.win_votes(2, 3)
    assert rig.role == "leader"
    rig.propose()
    rig.propose()
    assert rig.core.log.end.offset == 13
    rig.core.log.flushed_end = Offset(own)
    for node, end in ends.items():
        rig.fetch(node, offset=end)
    assert rig.core.high_watermark == committed


# ---- Figure 3


def test_a_leader_never_truncates_for_a_diverging_follower() -> None:
    """Figure 3, Leader Append-Only: "a leader never overwrites or deletes entries in its log"."""
    rig = CoreRig()
    rig.become_leader()
    before = rig.core.log.end
    for offset, epoch in ((0, 0), (4, 2), (99, 4), (11, 4)):
        rig.fetch(2, offset=offset, last_epoch=epoch)
        assert rig.last.truncate_to is None
        assert rig.core.log.end == before


def test_a_candidate_that_lacks_a_voters_entries_does_not_get_its_vote() -> None:
    """Figure 3, Leader Completeness: a vote means that the candidate's log is at least as up to date."""
    rig = CoreRig()
    for offset, epoch in ((9, 3), (50, 2)):
        last = OffsetAndEpoch(Offset(offset), Epoch(epoch))
        request = rig.vote_request(2, epoch=9, last=last)
        for one in (request, attrs.evolve(request, pre_vote=True)):
            rig.receive(one)
            assert not rig.answered(VoteResponse).granted
