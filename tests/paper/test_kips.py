"""The rules of KIP-595, KIP-853, KIP-996 and KIP-1166 that apply to the core, one test a sentence."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.events import (
    PeerFailure,
    RequestFailed,
    RequestReceived,
    ResponseReceived,
    ShutdownRequested,
    TimePassed,
    Token,
)
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    VoteRequest,
    VoteResponse,
)
from tests.paper.rig import KEYS, CoreRig, endpoint
from tests.paper.roles import answer_fetch, following

# ---- KIP-595


def test_a_follower_rejects_fetch_and_names_the_leader() -> None:
    """KIP-595, Fetch: NOT_LEADER_OR_FOLLOWER with the leader's id and epoch."""
    rig = following(leader=2, epoch=4)
    rig.fetch(3)
    response = rig.answered(FetchResponse)
    assert response.error is ErrorCode.not_leader_or_follower
    assert response.leader == LeaderAndEpoch(Epoch(4), NodeId(2), endpoint(2))


def test_a_fetch_with_an_older_or_newer_epoch_is_rejected() -> None:
    rig = CoreRig()
    rig.become_leader()
    request = FetchRequest(
        replica=KEYS[2],
        epoch=Epoch(3),
        offset=Offset(10),
        last_fetched_epoch=Epoch(3),
        max_wait_ms=0,
        max_bytes=1,
    )
    rig.receive(request)
    assert rig.answered(FetchResponse).error is ErrorCode.fenced_leader_epoch
    rig.receive(attrs.evolve(request, epoch=Epoch(9)))
    assert rig.answered(FetchResponse).error is ErrorCode.unknown_leader_epoch


def test_a_request_of_another_cluster_is_rejected() -> None:
    """KIP-595: INCONSISTENT_CLUSTER_ID."""
    rig = CoreRig()
    rig.step(RequestReceived(Token(99), rig.vote_request(2, epoch=9), "another"))
    assert rig.epoch == 3
    assert type(rig.last.send[0]).__name__ == "RejectClusterId"


def test_the_leader_repeats_begin_quorum_epoch() -> None:
    """KIP-595, BeginQuorumEpoch; periodic since KIP-853, so that a voter that restarts finds its leader."""
    rig = CoreRig()
    rig.become_leader()
    assert {one.peer.id for one, _ in rig.sent(BeginQuorumEpochRequest)} == {2, 3}
    rig.step(TimePassed(), 1_000)
    assert {one.peer.id for one, _ in rig.sent(BeginQuorumEpochRequest)} == {2, 3}


def test_a_resigning_leader_prefers_the_longest_logs() -> None:
    """KIP-595, EndQuorumEpoch: preferred successors by descending fetch offset."""
    rig = CoreRig()
    rig.become_leader()
    rig.fetch(2, offset=10, last_epoch=3)
    rig.fetch(3)
    rig.step(ShutdownRequested())
    preferred = rig.sent(EndQuorumEpochRequest)[0][1].preferred
    assert [key.id for key in preferred] == [3, 2]


def test_the_first_successor_becomes_a_candidate_at_once() -> None:
    rig = following()
    rig.receive(EndQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), preferred=(KEYS[1], KEYS[3])))
    assert rig.role == "candidate"
    assert rig.epoch == 5


def test_a_later_successor_waits_before_its_election() -> None:
    rig = following()
    rig.receive(EndQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), preferred=(KEYS[3], KEYS[1])))
    assert rig.role == "follower"
    assert rig.core.role.fetch_deadline_ms == rig.now_ms + 500  # type: ignore[union-attr]


def test_a_leader_without_a_majority_resigns() -> None:
    """KAFKA-15489: check quorum, 1.5 fetch timeouts."""
    rig = CoreRig()
    rig.become_leader()
    rig.step(TimePassed(), 2_999)
    assert rig.role == "leader"
    rig.step(TimePassed(), 2)
    assert rig.role == "resigned"


def test_one_fetching_follower_keeps_a_leader_of_three_in_office() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.step(TimePassed(), 2_000)
    rig.fetch(3)
    rig.step(TimePassed(), 2_000)
    assert rig.role == "leader"


def test_an_observers_fetch_does_not_move_the_high_watermark() -> None:
    """KIP-595: observers "do not participate in leader election" nor in the high watermark."""
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(4)
    assert rig.core.high_watermark is None


def test_an_observer_gets_committed_records_only() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    committed = rig.core.high_watermark
    rig.propose(3)
    rig.fetch(4, offset=2, last_epoch=3)
    read = rig.answered(FetchResponse).read
    assert read is not None
    assert read.end == committed


def test_a_fetch_response_with_a_higher_epoch_is_not_applied() -> None:
    """KIP-595: the replica first joins the epoch, then fetches again."""
    rig = following(leader=2, epoch=4)
    one, _ = rig.sent(FetchRequest)[0]
    leader = LeaderAndEpoch(Epoch(6), NodeId(3), endpoint(3))
    response = FetchResponse(leader=leader, diverging=OffsetAndEpoch(Offset(1), Epoch(1)))
    rig.step(ResponseReceived(one.correlation, response))
    assert (rig.epoch, rig.core.log.end.offset) == (6, 10)
    assert rig.last.truncate_to is None


# ---- KIP-1166


@pytest.mark.parametrize(("offset", "epoch"), [(9, 4), (11, 4), (10, 2), (10, 5)])
def test_batches_that_do_not_continue_the_log_are_not_appended(offset: int, epoch: int) -> None:
    """The follower survives and fetches again. If the fault persists, it looks for another leader."""
    rig = following(leader=2, epoch=4)
    wrong = RecordBatch.seal(
        [NoOpRecord(version=0)], base_offset=Offset(offset), epoch=Epoch(epoch), append_time_ms=0
    )
    answer_fetch(rig, high_watermark=Offset(0), batches=(wrong,))
    assert rig.last.append == []
    assert rig.core.log.end.offset == 10
    rig.step(TimePassed(), later_ms=rig.core.config.retry_backoff_ms)
    assert len(rig.sent(FetchRequest)) == 1
    rig.step(TimePassed(), later_ms=rig.core.config.fetch_timeout_ms)
    assert rig.role == "prospective"


def test_an_observers_parked_fetch_returns_when_the_high_watermark_moves() -> None:
    """KIP-1166 (KAFKA-14145): without it a commit is seen up to half a second late."""
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(4, offset=10, last_epoch=3)
    assert not [one for one in rig.last.send if type(one).__name__ == "SendResponse"]
    rig.fetch(2)
    response = rig.answered(FetchResponse)
    assert response.high_watermark == rig.core.high_watermark
    assert response.read is not None


def test_a_new_leader_reports_an_unknown_high_watermark() -> None:
    """A high watermark below that of an earlier leader would crash Kafka's brokers."""
    rig = following()
    answer_fetch(rig, high_watermark=Offset(8))
    rig.become_leader()
    rig.fetch(4, offset=4, last_epoch=3)
    assert rig.answered(FetchResponse).high_watermark is None
    assert rig.core.high_watermark == 8


# ---- KIP-853


def test_a_vote_request_for_another_directory_is_rejected() -> None:
    """KIP-853: the addressee's key must match: a wiped disk cannot vote as its old self."""
    rig = CoreRig()
    other = ReplicaKey(NodeId(1), KEYS[4].directory_id)
    rig.receive(rig.vote_request(2, epoch=9, voter=other))
    assert rig.answered(VoteResponse).error is ErrorCode.invalid_voter_key
    assert rig.core.election.voted is None


def test_a_replica_with_another_directory_id_is_not_a_voter() -> None:
    rig = CoreRig(voters=(2, 3, 4), me=1)
    assert not rig.core.is_voter
    rig.step(TimePassed(), 60_000)
    assert rig.role in ("unattached", "follower")


def test_begin_quorum_epoch_for_another_replica_changes_nothing() -> None:
    """KIP-853 adopts the epoch first. Quorate does not: it may come from another quorum with the same cluster id."""
    rig = CoreRig()
    wrong = ReplicaKey(NodeId(1), KEYS[4].directory_id)
    rig.receive(
        BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=wrong, endpoints=(endpoint(2),))
    )
    assert (rig.role, rig.epoch) == ("unattached", 3)
    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.invalid_voter_key


def test_a_candidate_outside_the_voter_set_can_be_voted_for() -> None:
    """KIP-853: a replica whose log lags behind a change of the voters must still be able to elect."""
    rig = CoreRig(voters=(1, 2, 3))
    rig.receive(rig.vote_request(4, epoch=9))
    assert rig.answered(VoteResponse).granted


# ---- KIP-996


def test_a_pre_vote_raises_no_epoch_and_persists_nothing() -> None:
    """KIP-996: "the node does not increase its epoch"."""
    rig = CoreRig()
    while rig.role != "prospective":
        rig.until_timeout()
    assert (rig.epoch, rig.core.election.voted) == (3, None)
    assert all(request.pre_vote and request.epoch == 3 for _, request in rig.sent(VoteRequest))


def test_granting_a_pre_vote_records_no_vote() -> None:
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=3, pre_vote=True))
    assert rig.answered(VoteResponse).granted
    rig.receive(rig.vote_request(3, epoch=3, pre_vote=True))
    assert rig.answered(VoteResponse).granted
    assert rig.core.election.voted is None


def test_a_follower_that_has_fetched_grants_no_pre_vote() -> None:
    """KIP-996: else a follower that is merely cut off would unseat its leader."""
    rig = following()
    rig.receive(rig.vote_request(3, epoch=4, pre_vote=True))
    assert rig.answered(VoteResponse).granted
    rig = following()
    answer_fetch(rig, high_watermark=Offset(1))
    rig.receive(rig.vote_request(3, epoch=4, pre_vote=True))
    assert not rig.answered(VoteResponse).granted


def test_a_leader_rejects_a_pre_vote_and_the_sender_follows_it() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.receive(rig.vote_request(2, epoch=rig.epoch, pre_vote=True, last=rig.core.log.end))
    response = rig.answered(VoteResponse)
    assert (response.granted, response.leader.leader_id) == (False, 1)
    asker = following()
    asker.step(TimePassed(), 2_000)
    one = next(one for one, _ in asker.sent(VoteRequest) if one.peer.id == 2)
    asker.step(
        ResponseReceived(
            one.correlation, VoteResponse(leader=LeaderAndEpoch(Epoch(4), NodeId(2), endpoint(2)))
        )
    )
    assert asker.role == "follower"


def test_a_pre_vote_with_a_shorter_log_is_rejected() -> None:
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=3, pre_vote=True, last=OffsetAndEpoch(Offset(9), Epoch(3))))
    assert not rig.answered(VoteResponse).granted


def test_the_loser_of_an_election_returns_to_its_previous_leader() -> None:
    rig = following()
    rig.step(TimePassed(), 2_000)
    assert rig.role == "prospective"
    rig.answer_votes()
    assert rig.role == "follower"


def test_a_peer_without_pre_vote_support_counts_as_granting() -> None:
    """KIP-996 falls back to a real candidacy. The leader's own answer is still awaited for a moment."""
    rig = following()
    rig.step(TimePassed(), 2_000)
    for one, _ in rig.sent(VoteRequest):
        rig.step(RequestFailed(one.correlation, PeerFailure.UNSUPPORTED))
    assert (rig.epoch, rig.role) == (4, "prospective")
    rig.until_timeout()
    assert (rig.epoch, rig.role) == (5, "candidate")


# ---- suspicion (ours)


def test_one_reset_connection_raises_no_suspicion() -> None:
    rig = following()
    one, _ = rig.sent(FetchRequest)[0]
    rig.step(RequestFailed(one.correlation, PeerFailure.RESET))
    assert rig.sent(FetchRequest)
    assert rig.core.role.suspicion.suspect_at_ms is None  # type: ignore[union-attr]


def test_a_refused_connection_raises_suspicion_within_150_ms() -> None:
    rig = following()
    one, _ = rig.sent(FetchRequest)[0]
    rig.step(RequestFailed(one.correlation, PeerFailure.REFUSED))
    deadline = rig.core.role.suspicion.suspect_at_ms  # type: ignore[union-attr]
    assert 10 <= deadline - rig.now_ms <= 150


def test_a_suspecting_follower_becomes_a_candidate_only_after_the_leader_fails_to_respond() -> None:
    rig = following()
    one, _ = rig.sent(FetchRequest)[0]
    rig.step(RequestFailed(one.correlation, PeerFailure.REFUSED))
    rig.step(TimePassed(), 150)
    asked = {one.peer.id: one for one, _ in rig.sent(VoteRequest)}
    rig.step(
        ResponseReceived(asked[3].correlation, VoteResponse(leader=LeaderAndEpoch(Epoch(4)), granted=True))
    )
    assert rig.role == "prospective"
    rig.step(RequestFailed(asked[2].correlation, PeerFailure.RESET))
    assert rig.role == "prospective"
    rig.step(TimePassed(), 50)
    again = next(one for one, _ in rig.sent(VoteRequest) if one.peer.id == 2)
    rig.step(RequestFailed(again.correlation, PeerFailure.REFUSED))
    assert rig.role == "candidate"
