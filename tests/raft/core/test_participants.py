"""A directory that was created a second time does not vote; an initial voter that starts late does."""

import attrs
import pytest

from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.effects import SendResponse
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import (
    ReadRequested,
    RequestReceived,
    ResponseReceived,
    TimePassed,
    Token,
)
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    VoteRequest,
    VoteResponse,
)
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.messages_codec import (
    request_from_wire,
    request_to_wire,
    response_from_wire,
    response_to_wire,
)
from tests.paper.rig import KEYS, LOG, CoreRig


def restored(node_id, voters=(1, 2, 3)):
    return CoreRig(me=node_id, voters=voters, election=ElectionState(LOG.epoch, origin=LOG.offset))


def restarted(rig, directory):
    file = QuorumStateFile(RealFiles(), directory)
    file.write(rig.last.election or rig.core.election)
    return CoreRig(me=rig.core.id, election=file.read(), log=rig.core.log.end)


def next_request(rig, kind, receiver):
    while not rig.sent(kind):
        rig.until_timeout()
    request = next(request for sent, request in rig.sent(kind) if sent.peer.id == receiver)
    return request_from_wire(request_to_wire(request, "c"))


def leader_after_fetch_of_3(**position):
    leader = restored(1)
    leader.become_leader()
    leader.flushed()
    leader.fetch(2)
    leader.fetch(3, **position)
    return leader


def vote_request_of_2(leader, directory):
    """Voter 2 hears from the leader, restarts, and asks voter 3 for its vote."""
    election = ElectionState(leader.epoch, history_id=leader.core.election.history_id)
    follower = CoreRig(me=2, election=election, log=leader.core.log.end)
    follower.receive(next_request(leader, BeginQuorumEpochRequest, 2))
    request = next_request(restarted(follower, directory), VoteRequest, 3)
    return attrs.evolve(request, pre_vote=False, epoch=Epoch(request.epoch + 1))


def grants(voter, request):
    voter.receive(request)
    return voter.answered(VoteResponse).granted


@pytest.mark.parametrize("pre_vote", [False, True])
def test_a_voter_that_is_restored_again_neither_votes_nor_stands(tmp_path, pre_vote):
    request = attrs.evolve(vote_request_of_2(leader_after_fetch_of_3(), tmp_path), pre_vote=pre_vote)
    voter = restored(3)

    assert not grants(voter, request)
    assert "has lost its log" in voter.last.warnings[0]
    assert voter.last.election.has_lost_log

    voter = restarted(voter, tmp_path)
    assert not grants(voter, attrs.evolve(request, participants=frozenset()))
    voter.step(TimePassed(), 60_000)
    assert voter.role == "unattached"


def test_a_voter_that_has_never_stored_a_record_votes(tmp_path):
    leader = leader_after_fetch_of_3(offset=LOG.offset, last_epoch=LOG.epoch)

    assert grants(restored(3), vote_request_of_2(leader, tmp_path))


def test_a_participant_with_its_log_votes(tmp_path):
    request = vote_request_of_2(leader_after_fetch_of_3(), tmp_path)
    voter = CoreRig(me=3, election=ElectionState(request.last.epoch, origin=LOG.offset), log=request.last)

    assert grants(voter, request)


@pytest.mark.parametrize(("cluster_id", "receiver"), [("other", 3), ("c", 4)])
def test_a_request_for_another_cluster_or_replica_has_no_effect(tmp_path, cluster_id, receiver):
    request = attrs.evolve(vote_request_of_2(leader_after_fetch_of_3(), tmp_path), voter=KEYS[receiver])

    assert restored(3).step(RequestReceived(Token(1), request, cluster_id)).election is None


def test_a_voter_that_fetches_before_it_gets_the_list_does_not_vote():
    leader, voter = leader_after_fetch_of_3(), restored(3)
    voter.receive(attrs.evolve(next_request(leader, BeginQuorumEpochRequest, 3), participants=frozenset()))
    ((sent, request),) = voter.sent(FetchRequest)
    assert voter.core.may_vote

    leader.receive(request)
    response = response_to_wire(attrs.evolve(leader.answered(FetchResponse), read=None))
    voter.step(ResponseReceived(sent.correlation, response_from_wire(response, "CONTROLLER")))

    assert not voter.core.may_vote


def test_the_vote_returns_when_all_committed_records_are_flushed():
    leader, voter = leader_after_fetch_of_3(), restored(3)
    voter.receive(next_request(leader, BeginQuorumEpochRequest, 3))

    for offset in (LOG.offset, LOG.offset + 1):
        ((sent, _),) = voter.sent(FetchRequest)
        batch = RecordBatch.seal(
            [NoOpRecord(version=0)], base_offset=offset, epoch=leader.epoch, append_time_ms=0
        )
        response = FetchResponse(
            leader=leader.core.leader_and_epoch, batches=(batch,), high_watermark=Offset(LOG.offset + 2)
        )
        voter.step(ResponseReceived(sent.correlation, response))
        assert not voter.core.may_vote
        voter.flushed()

    assert not voter.last.election.has_lost_log
    assert grants(voter, voter.vote_request(2, epoch=voter.epoch + 1, last=voter.core.log.end))


def first_fetch(leader, voter):
    voter.receive(next_request(leader, BeginQuorumEpochRequest, voter.core.id))
    ((sent, request),) = voter.sent(FetchRequest)
    return sent, request_from_wire(request_to_wire(attrs.evolve(request, last_append_ms=0), "c"))


def announcements(leader):
    return {sent.peer.id: sent for sent, _ in leader.sent(BeginQuorumEpochRequest)}


def confirm(leader, sent, voter):
    voter.receive(sent.request)
    return leader.step(ResponseReceived(sent.correlation, voter.answered(BeginQuorumEpochResponse)))


def responses(effects):
    return [sent.response for sent in effects.send if isinstance(sent, SendResponse)]


def test_a_voter_that_has_lost_its_log_is_served_once_the_others_confirm_the_leader():
    leader, voter = leader_after_fetch_of_3(), restored(3)
    fetch, request = first_fetch(leader, voter)
    resigns_at_ms = leader.core.role.check_quorum_at_ms

    assert not responses(leader.receive(request))
    asked = announcements(leader)
    assert not responses(confirm(leader, asked[3], voter))
    assert leader.core.role.check_quorum_at_ms == resigns_at_ms
    (response,) = responses(confirm(leader, asked[2], CoreRig(me=2)))

    voter.step(ResponseReceived(fetch.correlation, response))
    assert not voter.core.may_vote
    leader.receive(voter.sent(FetchRequest)[0][1])
    assert leader.answered(FetchResponse).read.start == LOG.offset
    leader.step(ReadRequested(1))
    assert confirm(leader, announcements(leader)[3], voter).reads


def test_a_voter_that_has_lost_its_log_confirms_no_read():
    leader = leader_after_fetch_of_3()
    leader.step(ReadRequested(1))

    assert not confirm(leader, announcements(leader)[3], restored(3)).reads


def test_the_leader_of_two_voters_needs_no_confirmation():
    leader = restored(1, voters=(1, 2))
    leader.become_leader()
    leader.flushed()
    leader.fetch(2)

    leader.receive(first_fetch(leader, restored(2, voters=(1, 2)))[1])

    assert leader.answered(FetchResponse).read is not None


@pytest.mark.parametrize(
    "changes",
    [{"last_append_ms": None}, {"offset": LOG.offset + 1, "last_fetched_epoch": 4, "max_wait_ms": 0}],
    ids=["Kafka voter", "voter that has missed the history id"],
)
def test_other_participants_without_a_history_id_need_no_confirmation(changes):
    leader = leader_after_fetch_of_3()

    leader.receive(attrs.evolve(first_fetch(leader, restored(3))[1], **changes))

    assert leader.answered(FetchResponse).high_watermark == LOG.offset + 1
