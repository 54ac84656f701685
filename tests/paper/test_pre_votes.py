"""KIP-996, sentence by sentence, where `test_kips` has no test of it yet."""

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import PeerFailure, RequestFailed, ResponseReceived, TimePassed
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    FetchRequest,
    LeaderAndEpoch,
    VoteRequest,
    VoteResponse,
)
from quorate.raft.core.roles import Candidate, Prospective, Unattached
from tests.paper.rig import FIVE, KEYS, LOG, CoreRig, endpoint
from tests.paper.roles import answer_fetch, following, resigned


def asking(voters: tuple[int, ...] = (1, 2, 3), election: ElectionState | None = None) -> CoreRig:
    """A prospective without a leader, in epoch 4."""
    rig = CoreRig(voters=voters, election=election or ElectionState(Epoch(4)))
    while rig.role != "prospective":
        rig.until_timeout()
    return rig


# ---- answering


def test_a_pre_vote_of_the_same_epoch_changes_no_state() -> None:
    """KIP-996: no transition: neither role, nor vote, nor timer."""
    rig = following()
    role = rig.core.role
    rig.receive(rig.vote_request(3, epoch=4, pre_vote=True))
    assert rig.answered(VoteResponse).granted
    assert rig.core.role is role
    assert rig.last.election is None


def test_a_pre_vote_of_a_higher_epoch_raises_the_epoch_before_it_is_decided() -> None:
    """KIP-996: a higher epoch is adopted from a pre-vote too; then the logs decide."""
    rig = following()
    answer_fetch(rig)
    rig.receive(rig.vote_request(3, epoch=7, pre_vote=True))
    assert (rig.role, rig.last.election) == ("unattached", ElectionState(Epoch(7)))
    assert rig.answered(VoteResponse).granted


def test_a_pre_vote_of_an_older_epoch_is_fenced() -> None:
    rig = following()
    rig.receive(rig.vote_request(3, epoch=3, pre_vote=True))
    response = rig.answered(VoteResponse)
    assert (response.error, response.granted) == (ErrorCode.fenced_leader_epoch, False)
    assert response.leader == LeaderAndEpoch(Epoch(4), NodeId(2), endpoint(2))


@pytest.mark.parametrize(("last_epoch", "error"), [(4, ErrorCode.none), (5, ErrorCode.invalid_request)])
def test_the_log_of_a_prospective_may_end_in_the_epoch_that_it_asks_in(
    last_epoch: int, error: ErrorCode
) -> None:
    """KIP-996: its epoch is the current one, not the next: LastOffsetEpoch may be equal, and no more."""
    rig = following()
    last = OffsetAndEpoch(Offset(11), Epoch(last_epoch))
    rig.receive(rig.vote_request(3, epoch=4, pre_vote=True, last=last))
    assert rig.answered(VoteResponse).error is error


@pytest.mark.parametrize("role", ["unattached", "prospective", "candidate", "resigned", "voted"])
def test_a_replica_without_a_leader_grants_pre_votes_to_up_to_date_logs(role: str) -> None:
    """KIP-996: granted by unattached, prospective, candidate and resigned, voted or not, if the log is as good."""
    if role == "resigned":
        rig = resigned()
    elif role == "prospective":
        rig = asking()
    else:
        rig = CoreRig(election=ElectionState(Epoch(4), None, KEYS[2] if role == "voted" else None))
        if role == "candidate":
            rig.become_candidate()
    before = rig.core.election
    end = rig.core.log.end
    for last, granted in ((end, True), (OffsetAndEpoch(Offset(9), Epoch(3)), False)):
        rig.receive(rig.vote_request(3, epoch=rig.epoch, last=last, pre_vote=True))
        assert rig.answered(VoteResponse).granted is granted
    assert rig.core.election == before


# ---- asking


def test_a_pre_vote_request_carries_the_log_end() -> None:
    rig = asking()
    for sent, request in rig.sent(VoteRequest):
        assert request == VoteRequest(
            epoch=Epoch(4), candidate=KEYS[1], voter=KEYS[sent.peer.id], last=LOG, pre_vote=True
        )
    assert len(rig.sent(VoteRequest)) == 2


def test_a_majority_of_pre_votes_makes_a_candidate_of_the_next_epoch() -> None:
    """KIP-996: it becomes a candidate: it raises its epoch, votes for itself, and requests real votes."""
    rig = asking(FIVE)
    rig.win_votes(2)
    assert rig.role == "prospective"
    answered = [one for one in rig.core.outstanding.values() if isinstance(one.request, VoteRequest)]
    assert len(answered) == 3
    rig = asking(FIVE)
    rig.win_votes(2, 3)
    assert rig.last.election == ElectionState(Epoch(5), None, KEYS[1])
    assert [(one.peer.id, request.pre_vote) for one, request in rig.sent(VoteRequest)] == [
        (2, False),
        (3, False),
        (4, False),
        (5, False),
    ]


def test_a_pre_vote_is_not_counted_as_a_vote() -> None:
    """KIP-996: a granted pre-vote does not count in the election."""
    rig = asking()
    late = rig.sent(VoteRequest)[1]
    rig.win_votes(2)
    assert rig.role == "candidate"
    rig.answer_vote(late, granted=True)
    assert rig.role == "candidate"


def test_a_prospective_rejected_by_a_majority_becomes_unattached() -> None:
    """KIP-996: rejected by so many that no majority is left: unattached, in the same epoch, its vote kept."""
    rig = asking(election=ElectionState(Epoch(4), None, KEYS[2]))
    rig.answer_votes()
    assert (rig.role, rig.core.election) == ("unattached", ElectionState(Epoch(4), None, KEYS[2]))
    assert isinstance(rig.core.role, Unattached)
    assert rig.core.role.election_deadline_ms is not None
    assert rig.core.role.election_deadline_ms > rig.now_ms


def test_a_prospective_without_responses_becomes_unattached_after_a_timeout() -> None:
    rig = asking()
    role = rig.core.role
    assert isinstance(role, Prospective)
    left = role.election_deadline_ms - rig.now_ms
    assert 1_000 <= left < 2_000
    rig.step(TimePassed(), left - 1)
    assert rig.role == "prospective"
    rig.step(TimePassed(), 1)
    assert (rig.role, rig.epoch) == ("unattached", 4)


@pytest.mark.parametrize(
    ("told", "role"),
    [
        (LeaderAndEpoch(Epoch(7)), "unattached"),
        (LeaderAndEpoch(Epoch(7), NodeId(3), endpoint(3)), "follower"),
        (LeaderAndEpoch(Epoch(4), NodeId(3), endpoint(3)), "follower"),
    ],
)
def test_a_response_with_a_leader_or_a_higher_epoch_ends_the_pre_vote(
    told: LeaderAndEpoch, role: str
) -> None:
    """KIP-996: until it learns of a leader, or of a higher epoch."""
    rig = asking()
    one, _ = rig.sent(VoteRequest)[0]
    rig.step(ResponseReceived(one.correlation, VoteResponse(leader=told, granted=True)))
    assert (rig.role, rig.epoch) == (role, told.epoch)


def test_begin_quorum_epoch_turns_a_prospective_into_a_follower() -> None:
    """KIP-996: BeginQuorumEpoch of the same epoch makes a follower of a prospective."""
    rig = following()
    rig.step(TimePassed(), 2_000)
    assert rig.role == "prospective"
    rig.receive(BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=KEYS[1]))
    assert rig.role == "follower"
    assert rig.sent(FetchRequest)[0][0].peer.id == 2


def test_a_follower_after_a_failed_pre_vote_grants_pre_votes_until_it_has_fetched() -> None:
    """kafka#17807: else two followers of a dead leader would reject each other forever."""
    rig = following()
    answer_fetch(rig)
    rig.step(TimePassed(), 2_000)
    rig.answer_votes()
    assert rig.role == "follower"
    rig.receive(rig.vote_request(3, epoch=4, pre_vote=True))
    assert rig.answered(VoteResponse).granted


def test_a_candidate_that_lost_holds_a_pre_vote_before_the_next_election() -> None:
    """KIP-996: candidate to prospective, after its backoff: the next epoch needs a majority of pre-votes again."""
    rig = CoreRig()
    for _ in range(8):  # the first backoffs may be none at all
        rig.become_candidate()
        rig.answer_votes()
        if rig.role == "candidate":
            break
    role, lost = rig.core.role, rig.epoch
    assert isinstance(role, Candidate)
    assert role.retry_at_ms is not None
    assert role.retry_at_ms - rig.now_ms <= rig.core.config.election_backoff_max_ms
    rig.step(TimePassed(), role.retry_at_ms - rig.now_ms)
    assert (rig.role, rig.epoch) == ("prospective", lost)
    assert rig.core.election.voted == KEYS[1]


def test_the_backoff_after_many_lost_elections_is_bounded() -> None:
    """KIP-595: binary exponential backoff, up to controller.quorum.election.backoff.max.ms."""
    rig = CoreRig()
    longest = 0
    for _ in range(12):
        rig.become_candidate()
        rig.answer_votes()
        role = rig.core.role
        if isinstance(role, Candidate) and role.retry_at_ms is not None:
            longest = max(longest, role.retry_at_ms - rig.now_ms)
    assert 500 < longest <= rig.core.config.election_backoff_max_ms


def test_a_pre_vote_can_be_won_although_one_peer_does_not_support_it() -> None:
    """KIP-996, mixed versions: a peer that cannot be asked counts as one grant, and not as a majority."""
    rig = asking(FIVE)
    asked = {one.peer.id: one for one, _ in rig.sent(VoteRequest)}
    rig.step(RequestFailed(asked[NodeId(5)].correlation, PeerFailure.UNSUPPORTED))
    assert rig.role == "prospective"
    response = VoteResponse(leader=LeaderAndEpoch(Epoch(4)), granted=True)
    rig.step(ResponseReceived(asked[NodeId(2)].correlation, response))
    assert rig.role == "candidate"


def test_a_candidate_that_held_no_pre_vote_can_get_votes() -> None:
    """KIP-996, mixed versions: an older peer holds no pre-vote, and must be able to win."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=4))
    assert rig.answered(VoteResponse).granted
