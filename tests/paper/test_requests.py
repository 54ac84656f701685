"""The requests of KIP-595: their errors, the order of their checks, and the state that they change."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import LOG_START, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.records import KRaftVersionRecord, LeaderChangeRecord, VotersRecord
from quorate.raft.core.effects import SendResponse
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import (
    PeerFailure,
    RequestFailed,
    ResponseReceived,
    ShutdownRequested,
    SpaceChanged,
    TimePassed,
)
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    VoteRequest,
    VoteResponse,
)
from quorate.raft.core.roles import Follower, Leader, Prospective, Resigned, Unattached
from tests.paper.rig import FIVE, KEYS, LOG, CoreRig, endpoint
from tests.paper.roles import answer_fetch, following, leading, resigned

BEGIN = BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=KEYS[1], endpoints=(endpoint(2),))
END = EndQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), preferred=())


# ---- at the start (KIP-595, "Quorum State")


@pytest.mark.parametrize(
    ("election", "role"),
    [
        (ElectionState(Epoch(4), was_voter=True), "unattached"),
        (ElectionState(Epoch(4), None, KEYS[2], was_voter=True), "unattached"),
        (ElectionState(Epoch(4), None, KEYS[1], was_voter=True), "unattached"),
        (ElectionState(Epoch(4), NodeId(2), was_voter=True), "follower"),
        (ElectionState(Epoch(4), NodeId(9), was_voter=True), "unattached"),
        (ElectionState(Epoch(4), NodeId(1), KEYS[1], was_voter=True), "resigned"),
    ],
)
def test_the_quorum_state_file_determines_the_initial_role(election: ElectionState, role: str) -> None:
    """A replica that voted for itself starts its election over. KRaft resumes as a candidate."""
    rig = CoreRig(election=election)
    assert rig.role == role
    assert rig.core.election == election
    assert rig.last.election is None


def test_the_only_voter_leads_at_once() -> None:
    """KIP-595: it needs nobody's vote, so it waits for no election timeout."""
    rig = CoreRig(voters=(1,))
    rig.until_timeout()
    assert (rig.role, rig.epoch) == ("leader", LOG.epoch + 1)
    assert rig.now_ms < 1_000 + rig.core.config.election_timeout_ms


def test_a_replica_without_voters_starts_no_election() -> None:
    """KIP-853: an empty voter set elects nobody, so a wiped majority cannot begin a history of its own."""
    rig = CoreRig(voters=(), log=LOG_START, election=ElectionState.primordial(), formatted=True)
    rig.step(TimePassed(), 600_000)
    assert (rig.role, rig.epoch) == ("unattached", 0)


# ---- Vote


@pytest.mark.parametrize(
    "change",
    [
        {"last": OffsetAndEpoch(Offset(-1), Epoch(3))},
        {"last": OffsetAndEpoch(Offset(10), Epoch(-1))},
        {"last": OffsetAndEpoch(Offset(10), Epoch(9))},
        {"candidate": ReplicaKey(NodeId(-1), KEYS[2].directory_id)},
    ],
)
def test_an_impossible_vote_request_gets_invalid_request(change: dict[str, object]) -> None:
    """KIP-595, Vote: INVALID_REQUEST, and before anything else: it moves no epoch."""
    rig = CoreRig()
    rig.receive(attrs.evolve(rig.vote_request(2, epoch=9), **change))  # type: ignore[arg-type]
    assert rig.answered(VoteResponse).error is ErrorCode.invalid_request
    assert rig.epoch == 3


@pytest.mark.parametrize("epoch", [2, 9])
def test_a_vote_request_for_another_replica_changes_nothing(epoch: int) -> None:
    """KIP-853 adopts the epoch first. Quorate does not: it may come from another quorum with the same cluster id."""
    rig = CoreRig()
    other = ReplicaKey(NodeId(1), KEYS[4].directory_id)
    last = OffsetAndEpoch(Offset(10), Epoch(1))
    rig.receive(rig.vote_request(2, epoch=epoch, voter=other, last=last))
    assert rig.answered(VoteResponse).error is ErrorCode.invalid_voter_key
    assert (rig.last.election, rig.epoch) == (None, 3)


def test_a_vote_is_not_repeated_for_the_same_id_with_another_directory() -> None:
    """KIP-853: a vote goes to a node id and a directory id. Another directory is another replica."""
    rig = CoreRig()
    rig.receive(rig.vote_request(2, epoch=4))
    request = rig.vote_request(2, epoch=4)
    rig.receive(attrs.evolve(request, candidate=ReplicaKey(NodeId(2), KEYS[4].directory_id)))
    assert not rig.answered(VoteResponse).granted


def test_a_vote_is_repeated_for_the_same_candidate_unless_it_has_lost_its_log() -> None:
    """KIP-595, Vote: the same response to the same candidate. As in the paper's figure 2, its log is compared again."""
    rig = CoreRig()
    for _ in range(2):
        rig.receive(rig.vote_request(2, epoch=4))
        assert rig.answered(VoteResponse).granted
    rig.receive(rig.vote_request(2, epoch=4, last=OffsetAndEpoch(Offset(0), Epoch(0))))
    assert not rig.answered(VoteResponse).granted


@pytest.mark.parametrize("role", ["candidate", "leader", "follower", "resigned"])
def test_a_replica_with_a_candidate_or_leader_in_this_epoch_grants_no_vote(role: str) -> None:
    """KIP-595, Vote: only a replica without candidate and without leader in this epoch has a vote to give."""
    if role == "candidate":
        rig = CoreRig()
        rig.become_candidate()
    else:
        rig = {"leader": leading, "follower": following, "resigned": resigned}[role]()
    rig.receive(rig.vote_request(3, epoch=rig.epoch, last=OffsetAndEpoch(Offset(99), Epoch(3))))
    assert not rig.answered(VoteResponse).granted
    assert rig.answered(VoteResponse).error is ErrorCode.none
    assert rig.role == role


def test_a_replica_that_knows_an_unreachable_leader_grants_no_vote() -> None:
    """KIP-595, Vote: a leader known by id only is a leader."""
    rig = CoreRig(election=ElectionState(Epoch(4), NodeId(9)))
    rig.receive(rig.vote_request(3, epoch=4))
    assert not rig.answered(VoteResponse).granted


def test_a_prospective_without_a_leader_grants_a_vote() -> None:
    """KIP-996: a prospective without a leader votes as an unattached replica does, and gives up its own plan."""
    rig = CoreRig(election=ElectionState(Epoch(4)))
    rig.until_timeout()
    assert rig.role == "prospective"
    rig.receive(rig.vote_request(3, epoch=4))
    assert rig.answered(VoteResponse).granted
    assert (rig.role, rig.core.election.voted) == ("unattached", KEYS[3])


def test_an_observer_grants_a_vote() -> None:
    """KIP-853: a voter whose log lacks its own addition must be able to elect."""
    rig = CoreRig(voters=(2, 3, 4))
    rig.receive(rig.vote_request(2, epoch=4))
    assert rig.answered(VoteResponse).granted
    assert isinstance(rig.core.role, Unattached)
    assert rig.core.role.election_deadline_ms is None


# ---- BeginQuorumEpoch


@pytest.mark.parametrize("leader", [-1, 1])
def test_begin_quorum_epoch_rejects_a_missing_leader_and_the_receivers_own_id(leader: int) -> None:
    """KIP-595, BeginQuorumEpoch: INVALID_REQUEST."""
    rig = CoreRig()
    rig.receive(attrs.evolve(BEGIN, leader_id=NodeId(leader)))
    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.invalid_request
    assert (rig.role, rig.epoch) == ("unattached", 3)


def test_a_node_that_learns_of_a_leader_fetches_from_it() -> None:
    """KIP-595, BeginQuorumEpoch: the voter turns follower and fetches."""
    rig = CoreRig()
    rig.receive(BEGIN)
    assert rig.last.election == ElectionState(Epoch(4), NodeId(2))
    assert [(one.peer.id, request.epoch) for one, request in rig.sent(FetchRequest)] == [(2, 4)]


def test_a_follower_fetches_at_the_announced_address_or_else_the_logged_one() -> None:
    """KIP-853, BeginQuorumEpoch: its endpoints, not those of the log; without any, the log's."""
    rig = CoreRig()
    elsewhere = attrs.evolve(endpoint(2), host="elsewhere")
    rig.receive(attrs.evolve(BEGIN, endpoints=(attrs.evolve(elsewhere, name="OTHER"), elsewhere)))
    assert rig.sent(FetchRequest)[0][0].peer.endpoint == elsewhere
    rig = CoreRig()
    rig.receive(attrs.evolve(BEGIN, endpoints=()))
    assert rig.sent(FetchRequest)[0][0].peer.endpoint == endpoint(2)


def test_a_repeated_begin_quorum_epoch_changes_nothing() -> None:
    """KIP-853: it is sent all the time; only a Fetch that succeeds shows that its leader serves."""
    rig = following()
    role = rig.core.role
    assert isinstance(role, Follower)
    before = role.fetch_deadline_ms
    rig.step(TimePassed(), 100)
    rig.receive(BEGIN)
    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.none
    assert rig.core.role is role
    assert (role.fetch_deadline_ms, role.has_fetched) == (before, False)
    assert rig.last.election is None


# ---- EndQuorumEpoch


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"epoch": Epoch(3)}, ErrorCode.fenced_leader_epoch),
        ({"epoch": Epoch(3), "leader_id": NodeId(-1)}, ErrorCode.fenced_leader_epoch),
        ({"leader_id": NodeId(-1)}, ErrorCode.invalid_request),
        ({"leader_id": NodeId(1)}, ErrorCode.invalid_request),
    ],
)
def test_end_quorum_epoch_rejects_stale_and_invalid_requests(
    change: dict[str, object], expected: ErrorCode
) -> None:
    """KIP-595, EndQuorumEpoch: FENCED_LEADER_EPOCH, INVALID_REQUEST."""
    rig = following()
    rig.receive(attrs.evolve(END, preferred=(KEYS[1],), **change))  # type: ignore[arg-type]
    assert rig.answered(EndQuorumEpochResponse).error is expected
    assert (rig.role, rig.epoch) == ("follower", 4)


@pytest.mark.parametrize(
    ("preferred", "wait_ms"),
    [((2, 1), 500), ((2, 1, 3), 250), ((2, 3, 1), 500), ((2, 3, 4, 1), 500), ((2, 3), 1_000), ((), 1_000)],
)
def test_a_successors_backoff_grows_with_its_place_in_the_list(
    preferred: tuple[int, ...], wait_ms: int
) -> None:
    """KIP-595, EndQuorumEpoch: the first stands at once, the others back off; one not named waits longest."""
    rig = following()
    rig.receive(attrs.evolve(END, preferred=tuple(KEYS[n] for n in preferred)))
    role = rig.core.role
    assert isinstance(role, Follower)
    assert role.fetch_deadline_ms == rig.now_ms + wait_ms


def test_the_end_of_an_epoch_never_makes_a_follower_wait_longer() -> None:
    rig = following()
    rig.step(TimePassed(), 1_900)
    rig.receive(END)
    assert rig.core.role.fetch_deadline_ms == rig.now_ms + 100  # type: ignore[union-attr]


def test_the_end_of_an_epoch_lets_its_followers_grant_pre_votes() -> None:
    """KIP-996 with KIP-595: a follower that has fetched rejects pre-votes only while its leader leads."""
    rig = following()
    answer_fetch(rig)
    rig.receive(END)
    rig.receive(rig.vote_request(3, epoch=4, pre_vote=True))
    assert rig.answered(VoteResponse).granted


@pytest.mark.parametrize("why", ["observer", "disk", "stopping"])
def test_a_successor_that_cannot_lead_starts_no_election(why: str) -> None:
    """KIP-595: an observer starts no election. In Quorate, neither does a voter with a low disk or one that is
    stopping.
    """
    rig = CoreRig(voters=(2, 3, 4)) if why == "observer" else CoreRig()
    rig.receive(BEGIN)
    if why != "observer":
        rig.step(SpaceChanged(low=True) if why == "disk" else ShutdownRequested())
    rig.receive(attrs.evolve(END, preferred=(KEYS[1], KEYS[3])))
    assert (rig.role, rig.epoch) == ("follower", 4)


def test_a_resigned_leader_repeats_end_quorum_epoch_until_it_is_acknowledged() -> None:
    """KIP-595, EndQuorumEpoch: sent to every voter, and again to each that did not acknowledge it."""
    rig = resigned()
    (first, _), (second, request) = rig.sent(EndQuorumEpochRequest)
    response = EndQuorumEpochResponse(leader=LeaderAndEpoch(rig.epoch))
    rig.step(ResponseReceived(first.correlation, response))
    rig.step(RequestFailed(second.correlation, PeerFailure.RESET))
    rig.step(TimePassed(), 50)
    assert [(one.peer.id, again) for one, again in rig.sent(EndQuorumEpochRequest)] == [
        (second.peer.id, request)
    ]


def test_a_resigned_leader_holds_a_pre_vote_after_an_election_timeout() -> None:
    """KIP-595: resigned until a new leader, or its election timeout."""
    rig = resigned()
    rig.flushed()  # a voter does not stand while its flush is overdue
    role = rig.core.role
    assert isinstance(role, Resigned)
    assert 1_000 <= role.election_deadline_ms - rig.now_ms < 2_000
    rig.step(TimePassed(), role.election_deadline_ms - rig.now_ms - 1)
    assert rig.role == "resigned"
    rig.step(TimePassed(), 1)
    assert (rig.role, rig.epoch) == ("prospective", 4)


def test_a_resigned_leader_reports_no_leader() -> None:
    """KIP-595: NOT_LEADER_OR_FOLLOWER without a leader id, so that replicas stop fetching from it."""
    rig = resigned()
    rig.fetch(2)
    response = rig.answered(FetchResponse)
    assert response.error is ErrorCode.not_leader_or_follower
    assert response.leader == LeaderAndEpoch(Epoch(4))


def test_a_resigned_leader_ignores_late_votes_of_its_epoch() -> None:
    """KIP-595: it never leads the same epoch again: late votes count for nothing."""
    rig = CoreRig()
    rig.become_candidate()
    asked = rig.sent(VoteRequest)
    rig.answer_vote(asked[0], granted=True)
    rig.step(TimePassed(), 3_000)
    assert rig.role == "resigned"
    rig.answer_vote(asked[1], granted=True)
    assert rig.role == "resigned"


# ---- Fetch


@pytest.mark.parametrize(
    "change",
    [
        {"max_wait_ms": -1},
        {"offset": Offset(-1)},
        {"last_fetched_epoch": Epoch(-1)},
        {"last_fetched_epoch": Epoch(5)},
    ],
)
def test_an_impossible_fetch_gets_invalid_request(change: dict[str, object]) -> None:
    """KIP-595, Fetch: INVALID_REQUEST, also where it would be rejected for its epoch."""
    rig = leading()
    request = FetchRequest(
        replica=KEYS[2],
        epoch=rig.epoch,
        offset=Offset(10),
        last_fetched_epoch=Epoch(3),
        max_wait_ms=0,
        max_bytes=1,
    )
    rig.receive(attrs.evolve(request, **change))  # type: ignore[arg-type]
    assert rig.answered(FetchResponse).error is ErrorCode.invalid_request
    role = rig.core.role
    assert isinstance(role, Leader)
    assert role.progress == {}


def test_a_fetch_at_the_log_end_waits_for_its_max_wait() -> None:
    """KIP-595, Fetch: long polling, as for any Kafka partition."""
    rig = leading()
    rig.fetch(2)
    assert not rig.last.send
    rig.step(TimePassed(), 499)
    assert not [one for one in rig.last.send if isinstance(one, SendResponse)]
    rig.step(TimePassed(), 1)
    response = rig.answered(FetchResponse)
    assert (response.error, response.read) == (ErrorCode.none, None)


def test_a_new_fetch_replaces_the_replicas_parked_fetch() -> None:
    rig = leading()
    rig.fetch(2)
    rig.fetch(2)
    answers = [one for one in rig.last.send if isinstance(one, SendResponse)]
    assert [one.token for one in answers] == [1]


def test_parked_fetches_are_rejected_when_leadership_ends() -> None:
    """KIP-595: parked Fetches end with NOT_LEADER_OR_FOLLOWER, and with the epoch that has begun."""
    rig = leading()
    rig.fetch(2)
    rig.receive(rig.vote_request(3, epoch=9))
    response = next(one.response for one in rig.last.send if isinstance(one, SendResponse))
    assert isinstance(response, FetchResponse)
    assert (response.error, response.leader) == (ErrorCode.not_leader_or_follower, LeaderAndEpoch(Epoch(9)))


def test_a_fetch_with_a_negative_replica_id_is_served_and_not_tracked() -> None:
    """KIP-595, Fetch: a negative id reads, and moves nothing."""
    rig = leading()
    rig.flushed()
    rig.fetch(2)
    replica = ReplicaKey(NodeId(-1))
    rig.receive(
        FetchRequest(
            replica=replica,
            epoch=rig.epoch,
            offset=Offset(0),
            last_fetched_epoch=Epoch(0),
            max_wait_ms=500,
            max_bytes=1_000,
        )
    )
    read = rig.answered(FetchResponse).read
    assert read is not None
    assert read.end == rig.core.high_watermark
    role = rig.core.role
    assert isinstance(role, Leader)
    assert set(role.progress) == {KEYS[2]}


def test_a_voters_id_with_another_disk_is_an_observer() -> None:
    """KIP-853, Fetch: progress is kept by id and directory: a wiped voter acknowledges nothing for its old self."""
    rig = leading()
    rig.flushed()
    request = FetchRequest(
        replica=ReplicaKey(NodeId(2), KEYS[4].directory_id),
        epoch=rig.epoch,
        offset=rig.core.log.end.offset,
        last_fetched_epoch=rig.core.log.end.epoch,
        max_wait_ms=0,
        max_bytes=1,
    )
    rig.receive(request)
    assert rig.core.high_watermark is None
    role = rig.core.role
    assert isinstance(role, Leader)
    assert role.fetched_since_check == set()


def test_a_fetch_response_carries_the_log_start_offset() -> None:
    """KIP-630, Fetch: LogStartOffset."""
    rig = CoreRig(snapshots=(OffsetAndEpoch(Offset(6), Epoch(3)),))
    rig.become_leader()
    rig.fetch(2, offset=8, last_epoch=3)
    assert rig.answered(FetchResponse).log_start == 6


def test_an_observer_that_learns_the_leader_fetches_from_it() -> None:
    """KIP-595: observers find the leader by asking, since nobody announces it to them."""
    rig = CoreRig(voters=(2, 3, 4))
    rig.step(TimePassed())
    one, request = next(iter(rig.core.outstanding.items()))
    assert isinstance(request.request, FetchRequest)
    response = FetchResponse(
        leader=LeaderAndEpoch(Epoch(5), NodeId(4), endpoint(4)), error=ErrorCode.fenced_leader_epoch
    )
    rig.step(ResponseReceived(one, response))
    assert (rig.role, rig.epoch) == ("follower", 5)
    assert rig.sent(FetchRequest)[0][0].peer.id == 4


# ---- check quorum (KAFKA-15489)


def test_check_quorum_of_five_needs_two_fetching_followers() -> None:
    """KIP-595 as amended: the timer begins again with each majority, the leader counted."""
    rig = leading(FIVE)
    rig.step(TimePassed(), 2_000)
    rig.fetch(2)
    rig.fetch(4)
    rig.step(TimePassed(), 2_999)
    assert rig.role == "leader"
    rig.step(TimePassed(), 1)
    assert rig.role == "resigned"


def test_check_quorum_counts_repeated_fetches_of_one_follower_once() -> None:
    rig = leading(FIVE)
    for _ in range(3):
        rig.fetch(2)
        rig.step(TimePassed(), 1_000)
    assert rig.role == "resigned"


def test_check_quorum_does_not_count_observers() -> None:
    rig = leading()
    for _ in range(3):
        rig.fetch(4)
        rig.step(TimePassed(), 1_000)
    assert rig.role == "resigned"


def test_a_sole_voter_always_passes_check_quorum() -> None:
    rig = leading((1,))
    rig.step(TimePassed(), 600_000)
    assert rig.role == "leader"


# ---- the first records of an epoch


def test_the_leader_change_record_lists_leader_voters_and_granting_voters() -> None:
    """KIP-595, LeaderChangeMessage: leader, voters, granting voters."""
    rig = CoreRig()
    rig.become_candidate()
    rig.win_votes(3)
    (record,) = rig.last.append[0].records()
    assert isinstance(record, LeaderChangeRecord)
    assert record.leader_id == 1
    assert [one.voter_id for one in record.voters] == [1, 2, 3]
    assert [one.voter_id for one in record.granting_voters] == [1, 3]


def test_the_first_leader_writes_the_formatted_voters_to_the_log() -> None:
    """KIP-853: the 0-0 snapshot is never shipped, so its voters are written, in the batch of the LeaderChange."""
    rig = CoreRig(log=LOG_START, election=ElectionState.primordial(), formatted=True)
    rig.become_leader()
    (first,) = rig.last.append
    assert [type(one) for one in first.records()] == [LeaderChangeRecord, KRaftVersionRecord, VotersRecord]
    assert rig.core.log.voters.last_offset == 2


def test_a_later_leader_does_not_write_the_voters_again() -> None:
    rig = CoreRig()
    rig.become_leader()
    assert [type(one) for one in rig.last.append[0].records()] == [LeaderChangeRecord]


# ---- state transitions that no request causes


def test_a_prospective_keeps_the_vote_of_its_epoch() -> None:
    """KIP-996: a pre-vote does not release the vote of the epoch."""
    rig = CoreRig(election=ElectionState(Epoch(4), None, KEYS[2]))
    while not isinstance(rig.core.role, Prospective):
        rig.until_timeout()
    assert rig.core.election.voted == KEYS[2]
    rig.receive(rig.vote_request(3, epoch=4))
    assert not rig.answered(VoteResponse).granted
