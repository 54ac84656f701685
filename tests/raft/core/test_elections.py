"""Courtesies of elections that no paper knows: they only save time, so each test shows the time saved."""

from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import PeerFailure, RequestFailed, ResponseReceived
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    FetchRequest,
    LeaderAndEpoch,
    VoteRequest,
    VoteResponse,
)
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

BEHIND = OffsetAndEpoch(Offset(LOG.offset - 1), LOG.epoch)


def test_a_voter_that_rejects_a_shorter_log_starts_its_own_election_early() -> None:
    """An orderly stop: the last records reached replica 1 only, and replica 2 was named as successor."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=4, last=BEHIND))

    rig.until_timeout()

    assert rig.role == "prospective"
    assert rig.now_ms <= 1_000 + 150


def test_a_voter_that_granted_its_vote_waits_a_full_election_timeout() -> None:
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=4))

    rig.until_timeout()

    assert rig.now_ms >= 1_000 + 1_000


def test_a_prospective_repeats_its_pre_vote_to_a_rival_with_a_shorter_log() -> None:
    """Leader paused: replica 2 still believed in it when it was asked, and now looks for a leader as well."""
    rig = CoreRig()
    while rig.role != "prospective":
        rig.until_timeout()
    rig.answer_votes()  # both refuse: a majority is out of reach
    while rig.role != "prospective":
        rig.until_timeout()
    asked = rig.sent(VoteRequest)
    rig.answer_vote(asked[0], granted=False)
    assert asked[0][0].peer.id == 2

    rig.receive(rig.vote_request(2, epoch=rig.epoch, last=BEHIND, pre_vote=True))
    rig.until_timeout()

    again = rig.sent(VoteRequest)
    assert [(one.peer.id, request.pre_vote) for one, request in again] == [(2, True)]
    assert Epoch(again[0][1].epoch) == rig.epoch


def test_a_candidate_that_has_a_rival_does_not_wait_out_its_election_timeout() -> None:
    """Leader paused, both others stood in the same millisecond: neither can win, and neither hears of a majority."""
    rig = CoreRig()
    rig.become_candidate()
    began = rig.now_ms
    rig.receive(rig.vote_request(2, epoch=rig.epoch))
    assert not rig.answered(VoteResponse).granted

    while rig.role == "candidate":
        rig.until_timeout()

    assert rig.role == "prospective"
    assert began + 150 < rig.now_ms <= began + 300


# ---- the leader is asked first


def following(epoch: int = 4) -> CoreRig:
    """A follower of replica 2 whose Fetch is under way."""
    rig = CoreRig()
    rig.receive(
        BeginQuorumEpochRequest(
            epoch=Epoch(epoch), leader_id=NodeId(2), voter=KEYS[1], endpoints=(endpoint(2),)
        )
    )
    return rig


def timed_out() -> CoreRig:
    """Its fetch timeout is over, as after a pause of this very process; it asks replicas 2 and 3."""
    rig = following()
    while rig.role != "prospective":
        rig.until_timeout()
    return rig


def test_granted_pre_votes_do_not_unseat_a_leader_before_it_can_respond() -> None:
    """Replica 3 has just fallen back to following, so it grants; its answer overtakes that of the living leader."""
    rig = timed_out()
    to_leader, to_other = rig.sent(VoteRequest)

    rig.answer_vote(to_other, granted=True)
    assert (rig.role, rig.epoch) == ("prospective", 4)

    alive = VoteResponse(leader=LeaderAndEpoch(Epoch(4), NodeId(2), endpoint(2)))
    rig.step(ResponseReceived(to_leader[0].correlation, alive))
    assert (rig.role, rig.epoch) == ("follower", 4)


def test_a_leader_that_stays_silent_after_the_fetch_timeout_is_given_150_ms() -> None:
    rig = timed_out()
    began = rig.now_ms
    rig.answer_vote(rig.sent(VoteRequest)[1], granted=True)

    rig.until_timeout()

    assert (rig.role, rig.epoch) == ("candidate", 5)
    assert rig.now_ms == began + 150


def test_a_prospective_does_not_wait_for_a_leader_that_has_resigned() -> None:
    rig = timed_out()
    to_leader, to_other = rig.sent(VoteRequest)
    rig.answer_vote(to_other, granted=True)

    rig.answer_vote(to_leader, granted=False)

    assert rig.role == "candidate"


def test_a_leader_whose_connections_only_break_is_replaced_after_the_fetch_timeout() -> None:
    """A proxy before a dead leader resets every connection: no refusal ever comes, nor any answer."""
    rig = following()
    began = rig.now_ms
    for _ in range(2):
        rig.step(RequestFailed(rig.sent(FetchRequest)[0][0].correlation, PeerFailure.RESET))
    while rig.role != "prospective":
        rig.until_timeout()
    assert rig.now_ms <= began + 150
    asked = rig.sent(VoteRequest)
    rig.answer_vote(asked[1], granted=True)

    while rig.role == "prospective":
        for request, _ in rig.sent(VoteRequest)[:1]:
            rig.step(RequestFailed(request.correlation, PeerFailure.RESET))
        rig.until_timeout()

    assert rig.role == "candidate"
    assert began + 2_000 <= rig.now_ms <= began + 2_200


# ---- starting


def test_a_former_leader_that_is_no_voter_any_more_leaves_its_epoch() -> None:
    """Its removal is in its log, committed or not; it must neither vote nor lead in the epoch that it led."""
    rig = CoreRig(voters=(2, 3), election=ElectionState(Epoch(4), NodeId(1)))
    assert rig.role == "resigned"

    while rig.role == "resigned":
        rig.until_timeout()

    assert (rig.role, rig.epoch) == ("unattached", 5)
