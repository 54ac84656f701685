"""The rules of KIP-853 for changing who votes, and of Ongaro's thesis, chapter 4: one test a sentence."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import Endpoint, NodeId, Offset, ReplicaKey
from quorate.metadata.records import VersionRange, Voter, VotersRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.effects import SendResponse
from quorate.raft.core.events import PeerFailure, RequestFailed, ResponseReceived, TimePassed
from quorate.raft.core.messages import (
    AddVoterRequest,
    AddVoterResponse,
    BeginQuorumEpochRequest,
    EndQuorumEpochRequest,
    LeaderAndEpoch,
    RemoveVoterRequest,
    RemoveVoterResponse,
    UpdateVoterRequest,
    UpdateVoterResponse,
    VersionsRequest,
    VersionsResponse,
)
from quorate.raft.core.roles import Leader, Prospective
from tests.paper.rig import KEYS, CoreRig, endpoint
from tests.paper.roles import answer_fetch, following
from tests.paper.voter_changes import ADD_4, ask, leading, say_versions


def outcome(rig: CoreRig) -> ErrorCode:
    found = [one.response for one in rig.last.send if hasattr(one, "response")]
    changes = [one for one in found if isinstance(one, AddVoterResponse | RemoveVoterResponse)]
    return changes[-1].error


def appended(rig: CoreRig) -> list[VotersRecord]:
    return [
        record for batch in rig.last.append for record in batch.records() if isinstance(record, VotersRecord)
    ]


# ---- when


@pytest.mark.parametrize("request_", [ADD_4, RemoveVoterRequest(voter=KEYS[3])])
def test_a_follower_rejects_voter_changes(request_: AddVoterRequest | RemoveVoterRequest) -> None:
    assert ask(following(leader=2, epoch=4), request_) is ErrorCode.not_leader_or_follower


@pytest.mark.parametrize("request_", [ADD_4, RemoveVoterRequest(voter=KEYS[3])])
def test_a_voter_change_is_rejected_before_the_first_commit_of_the_epoch(
    request_: AddVoterRequest | RemoveVoterRequest,
) -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    assert ask(rig, request_) is ErrorCode.request_timed_out
    assert appended(rig) == []


def test_a_second_voter_change_is_rejected_while_one_is_in_progress() -> None:
    rig = leading()
    assert ask(rig, ADD_4) is None
    assert ask(rig, RemoveVoterRequest(voter=KEYS[3])) is ErrorCode.request_timed_out


def test_a_second_voter_change_is_rejected_while_a_timed_out_one_is_uncommitted() -> None:
    rig = leading()
    assert ask(rig, RemoveVoterRequest(voter=KEYS[3], timeout_ms=100)) is None
    rig.step(TimePassed(), later_ms=100)
    assert outcome(rig) is ErrorCode.request_timed_out
    assert ask(rig, RemoveVoterRequest(voter=KEYS[2])) is ErrorCode.request_timed_out
    rig.flushed()
    rig.fetch(2)
    assert ask(rig, ADD_4) is None, "committed: the next change may begin"


def test_a_static_quorum_rejects_voter_changes() -> None:
    """With kraft.version 0 the voters are in every node's configuration."""
    rig = leading()
    rig.core.log.voters = attrs.evolve(rig.core.log.voters, versions=())
    assert ask(rig, ADD_4) is ErrorCode.unsupported_version
    assert ask(rig, RemoveVoterRequest(voter=KEYS[3])) is ErrorCode.unsupported_version


def test_a_voter_change_completes_only_when_its_own_record_is_committed() -> None:
    rig = leading()
    rig.propose()
    before = rig.core.log.end.offset
    ask(rig, RemoveVoterRequest(voter=KEYS[3]))
    rig.flushed()
    rig.fetch(2, offset=before)
    assert rig.core.high_watermark == before
    with pytest.raises(IndexError):
        outcome(rig)
    rig.fetch(2)
    assert outcome(rig) is ErrorCode.none


# ---- adding


@pytest.mark.parametrize(
    ("request_", "expected"),
    [
        (attrs.evolve(ADD_4, voter=ReplicaKey(NodeId(4))), ErrorCode.invalid_request),
        (attrs.evolve(ADD_4, endpoints=()), ErrorCode.invalid_request),
        (attrs.evolve(ADD_4, endpoints=(Endpoint("OTHER", "h", 1),)), ErrorCode.invalid_request),
        (attrs.evolve(ADD_4, voter=KEYS[3]), ErrorCode.duplicate_voter),
        (attrs.evolve(ADD_4, voter=ReplicaKey(NodeId(3), KEYS[4].directory_id)), ErrorCode.duplicate_voter),
    ],
)
def test_add_voter_rejects_duplicate_and_invalid_voters(
    request_: AddVoterRequest, expected: ErrorCode
) -> None:
    rig = leading()
    assert ask(rig, request_) is expected
    assert rig.sent(VersionsRequest) == []


def test_a_new_voter_counts_from_the_append_of_its_record() -> None:
    rig = leading()
    ask(rig, ADD_4)
    say_versions(rig)
    (record,) = appended(rig)
    assert [voter.voter_id for voter in record.voters] == [1, 2, 3, 4]
    assert rig.core.voters.majority == 3
    rig.flushed()
    rig.fetch(2)
    assert rig.core.high_watermark == rig.core.log.end.offset - 1, "two of four are no majority"
    rig.fetch(4)
    assert rig.core.high_watermark == rig.core.log.end.offset
    assert outcome(rig) is ErrorCode.none


def test_a_new_voter_learns_the_leader_at_once() -> None:
    rig = leading()
    ask(rig, ADD_4)
    say_versions(rig)
    assert 4 in {sent.peer.id for sent, _ in rig.sent(BeginQuorumEpochRequest)}


def test_a_replica_without_the_kraft_version_is_not_added() -> None:
    rig = leading()
    for spoken in ((0, 0), None):
        ask(rig, ADD_4)
        say_versions(rig, spoken)
        assert outcome(rig) is ErrorCode.invalid_request
        assert appended(rig) == []


def test_a_replica_that_cannot_be_reached_is_not_added() -> None:
    rig = leading()
    ask(rig, ADD_4)
    ((asked, _),) = rig.sent(VersionsRequest)
    rig.step(RequestFailed(asked.correlation, PeerFailure.REFUSED))
    assert outcome(rig) is ErrorCode.request_timed_out
    assert ask(rig, ADD_4) is None, "nothing stays pending"


def test_a_replica_that_never_fetched_is_not_added() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    ask(rig, ADD_4)
    say_versions(rig)
    assert outcome(rig) is ErrorCode.request_timed_out
    assert "does not fetch" in str(rig.answered(AddVoterResponse).message)


def test_a_replica_that_stopped_fetching_is_not_added() -> None:
    rig = leading()
    for _ in range(3):
        rig.step(TimePassed(), later_ms=rig.core.config.fetch_timeout_ms // 2)
        rig.fetch(2)
    ask(rig, ADD_4)
    say_versions(rig)
    assert "does not fetch" in str(rig.answered(AddVoterResponse).message)


def test_a_replica_that_is_far_behind_is_not_added() -> None:
    rig = leading()
    rig.step(TimePassed(), later_ms=rig.core.config.fetch_timeout_ms - 500)
    rig.fetch(2)
    rig.propose()
    rig.flushed()
    rig.fetch(2)
    rig.step(TimePassed(), later_ms=600)
    rig.fetch(4, offset=0)
    ask(rig, ADD_4)
    say_versions(rig)
    assert outcome(rig) is ErrorCode.request_timed_out
    assert "still catching up" in str(rig.answered(AddVoterResponse).message)
    assert appended(rig) == []


def test_a_versions_response_after_the_deadline_adds_no_voter() -> None:
    rig = leading()
    ask(rig, attrs.evolve(ADD_4, timeout_ms=100))
    ((asked, _),) = rig.sent(VersionsRequest)
    rig.step(TimePassed(), later_ms=100)
    assert outcome(rig) is ErrorCode.request_timed_out
    rig.step(ResponseReceived(asked.correlation, VersionsResponse(kraft_versions=(0, 1))))
    assert appended(rig) == []


def test_a_late_response_for_an_earlier_voter_change_does_not_affect_the_next() -> None:
    """The first replica does not respond, its change times out, and the next change adds another replica."""
    for late in (RequestFailed, ResponseReceived):
        rig = leading()
        rig.fetch(5)
        ask(rig, attrs.evolve(ADD_4, timeout_ms=100))
        ((asked, _),) = rig.sent(VersionsRequest)
        rig.step(TimePassed(), later_ms=100)
        assert outcome(rig) is ErrorCode.request_timed_out
        at_4 = endpoint(4)  # a node that took over the address, or the id
        assert ask(rig, AddVoterRequest(voter=KEYS[5], endpoints=(at_4,), timeout_ms=5_000)) is None
        said = PeerFailure.TIMED_OUT if late is RequestFailed else VersionsResponse(kraft_versions=(0, 0))
        own = rig.last
        rig.step(late(asked.correlation, said))  # type: ignore[arg-type]
        assert not any(isinstance(one, SendResponse) for one in rig.last.send)
        rig.last = own
        say_versions(rig)
        assert [voter.voter_id for voter in appended(rig)[0].voters] == [1, 2, 3, 5]


def test_add_voter_without_ack_when_committed_responds_after_the_append() -> None:
    rig = leading()
    ask(rig, attrs.evolve(ADD_4, ack_when_committed=False))
    say_versions(rig)
    assert outcome(rig) is ErrorCode.none


def test_check_quorum_starts_when_a_second_voter_is_added() -> None:
    rig = leading((1,))
    role = rig.core.role
    assert isinstance(role, Leader)
    assert role.check_quorum_at_ms is None
    ask(rig, ADD_4)
    say_versions(rig)
    assert role.check_quorum_at_ms == rig.now_ms + rig.core.config.fetch_timeout_ms * 3 // 2


# ---- removing


@pytest.mark.parametrize("voter", [KEYS[4], ReplicaKey(NodeId(3), KEYS[4].directory_id)])
def test_remove_voter_rejects_a_non_voter_and_a_wrong_directory_id(voter: ReplicaKey) -> None:
    assert ask(leading(), RemoveVoterRequest(voter=voter)) is ErrorCode.voter_not_found


def test_remove_voter_rejects_the_last_voter() -> None:
    assert ask(leading((1,)), RemoveVoterRequest(voter=KEYS[1])) is ErrorCode.voter_not_found


def test_a_removed_voter_stops_counting_when_the_record_is_appended() -> None:
    rig = leading()
    ask(rig, RemoveVoterRequest(voter=KEYS[3]))
    rig.flushed()
    rig.fetch(3)
    assert rig.core.high_watermark == rig.core.log.end.offset - 1
    rig.fetch(2)
    assert rig.core.high_watermark == rig.core.log.end.offset
    assert outcome(rig) is ErrorCode.none


def test_a_removed_voter_does_not_count_for_check_quorum() -> None:
    rig = leading()
    ask(rig, ADD_4)
    say_versions(rig)
    rig.flushed()
    rig.fetch(2)
    rig.fetch(4)
    role = rig.core.role
    assert isinstance(role, Leader)
    role.fetched_since_check.clear()
    rig.fetch(3)
    assert role.fetched_since_check == {3}
    ask(rig, RemoveVoterRequest(voter=KEYS[3]))
    assert role.fetched_since_check == set()


def test_a_leader_that_removed_all_other_voters_passes_check_quorum() -> None:
    rig = leading((1, 2))
    ask(rig, RemoveVoterRequest(voter=KEYS[2]))
    rig.flushed()
    assert outcome(rig) is ErrorCode.none
    rig.step(TimePassed(), later_ms=60_000)
    assert rig.role == "leader"


def test_a_leader_that_removed_itself_leads_on_without_counting_itself_then_resigns() -> None:
    rig = leading()
    ask(rig, RemoveVoterRequest(voter=KEYS[1]))
    rig.flushed()
    rig.fetch(2)
    assert (rig.role, rig.core.high_watermark) == ("leader", rig.core.log.end.offset - 1)
    rig.fetch(3)
    assert rig.role == "resigned"
    assert rig.last.committed == rig.core.log.end.offset
    assert outcome(rig) is ErrorCode.none
    assert {sent.peer.id for sent, _ in rig.sent(EndQuorumEpochRequest)} == {2, 3}


def test_a_leader_that_removed_itself_still_reports_its_address() -> None:
    """Kafka's brokers exit when a response names a leader without its address."""
    rig = leading()
    rig.core.config = attrs.evolve(rig.core.config, endpoints=(endpoint(1),))
    ask(rig, RemoveVoterRequest(voter=KEYS[1]))
    assert rig.core.leader_and_epoch == LeaderAndEpoch(rig.epoch, NodeId(1), endpoint(1))


def test_a_replica_with_an_uncommitted_removal_seeks_votes_without_counting_itself() -> None:
    """Ongaro's thesis, 4.2.2: the voters that lack the record of its removal may need it, for its log is longer."""
    rig = following(leader=2, epoch=4)
    _append_voters(rig, (2, 3))
    rig.flushed()
    rig.step(TimePassed(), later_ms=60_000)
    rig.step(TimePassed(), later_ms=10_000)
    role = rig.core.role
    assert isinstance(role, Prospective)
    assert role.granted == set()


def test_a_removed_replica_starts_no_election() -> None:
    rig = following(leader=2, epoch=4)
    _append_voters(rig, (2, 3))
    rig.flushed()
    answer_fetch(rig, high_watermark=rig.core.log.end.offset)
    rig.step(TimePassed(), later_ms=60_000)
    assert rig.role == "follower"
    rig.step(TimePassed(), later_ms=600_000)
    assert rig.role == "follower"


def test_a_pending_voter_change_is_rejected_when_the_leader_changes() -> None:
    rig = leading()
    ask(rig, RemoveVoterRequest(voter=KEYS[3]))
    rig.receive(rig.vote_request(2, epoch=rig.epoch + 1))
    assert outcome(rig) is ErrorCode.not_leader_or_follower


# ---- updating


def test_a_follower_with_an_outdated_address_sends_update_voter() -> None:
    rig = following(leader=2, epoch=4)
    rig.core.config = attrs.evolve(rig.core.config, endpoints=(Endpoint("CONTROLLER", "new", 1),))
    _append_voters(rig, (1, 2, 3))
    asked = rig.sent(UpdateVoterRequest)
    assert [(sent.peer.id, update.endpoints[0].host) for sent, update in asked] == [(2, "new")]
    rig.step(TimePassed(), later_ms=100)
    assert rig.sent(UpdateVoterRequest) == [], "and does not ask again at once"


def test_update_voter_is_not_sent_before_the_leader_has_responded() -> None:
    rig = following(leader=2, epoch=4)
    rig.core.config = attrs.evolve(rig.core.config, endpoints=(Endpoint("CONTROLLER", "new", 1),))
    rig.core._cached_status = None
    rig.step(TimePassed(), later_ms=1)
    assert rig.core.entry_is_old
    assert rig.sent(UpdateVoterRequest) == []


def test_update_voter_responds_after_the_append_and_keeps_the_voter_set() -> None:
    rig = leading()
    moved = (Endpoint("CONTROLLER", "elsewhere", 9999),)
    request = UpdateVoterRequest(epoch=rig.epoch, voter=KEYS[3], endpoints=moved, kraft_versions=(0, 1))
    asked = rig.receive(request)
    rig.find(KEYS[3], moved[0])
    rig.last = asked
    rig.lose(endpoint(3))
    assert rig.answered(UpdateVoterResponse).error is ErrorCode.none
    assert rig.core.voters.endpoint(NodeId(3)) == moved[0]
    assert rig.core.voters.ids == (1, 2, 3)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"epoch": 3}, ErrorCode.fenced_leader_epoch),
        ({"epoch": 9}, ErrorCode.unknown_leader_epoch),
        ({"voter": KEYS[4]}, ErrorCode.voter_not_found),
        ({"endpoints": ()}, ErrorCode.invalid_request),
        ({"kraft_versions": (0, 0)}, ErrorCode.invalid_request),
    ],
)
def test_update_voter_rejects_invalid_requests_and_appends_nothing(
    change: dict[str, object], expected: ErrorCode
) -> None:
    rig = leading()
    request = UpdateVoterRequest(
        epoch=rig.epoch, voter=KEYS[3], endpoints=(endpoint(3),), kraft_versions=(0, 1)
    )
    rig.receive(attrs.evolve(request, **change))  # type: ignore[arg-type]
    assert rig.answered(UpdateVoterResponse).error is expected
    assert appended(rig) == []


def test_update_voter_without_a_change_appends_nothing() -> None:
    rig = leading()
    known = rig.core.voters.voters[NodeId(3)]
    request = UpdateVoterRequest(
        epoch=rig.epoch, voter=KEYS[3], endpoints=tuple(known.endpoints), kraft_versions=(0, 1)
    )
    rig.receive(request)
    assert rig.answered(UpdateVoterResponse).error is ErrorCode.none
    assert appended(rig) == []


# ---- in the log


def test_a_record_that_changes_several_voters_violates_an_invariant() -> None:
    rig = following(leader=2, epoch=4)
    with pytest.raises(InvariantViolated, match="in one record"):
        _append_voters(rig, (1, 4))


def _append_voters(rig: CoreRig, members: tuple[int, ...]) -> None:
    """The leader's response to the Fetch under way: a Voters record."""
    voters = tuple(
        Voter(
            voter_id=NodeId(n),
            voter_directory_id=KEYS[n].directory_id,  # type: ignore[arg-type]
            endpoints=(endpoint(n),),
            kraft_version_feature=VersionRange(min_supported_version=0, max_supported_version=1),
        )
        for n in members
    )
    batch = RecordBatch.seal(
        [VotersRecord(voters=voters)],
        base_offset=rig.core.log.end.offset,
        epoch=rig.epoch,
        append_time_ms=0,
        is_control=True,
    )
    answer_fetch(rig, high_watermark=Offset(0), batches=(batch,))
