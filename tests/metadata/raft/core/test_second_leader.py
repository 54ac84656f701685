"""A second leader of one epoch stops only a voter whose own leader is gone."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, LogReverted
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.events import ResponseReceived
from quorate.metadata.raft.core.messages import (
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
from tests.metadata.raft.log.building import batch
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

SECOND = LeaderAndEpoch(4, 3, endpoint(3))
BEGIN = BeginQuorumEpochRequest(epoch=4, leader_id=3, voter=KEYS[1], endpoints=(endpoint(3),))


def leader():
    rig = CoreRig()
    rig.become_leader()
    return rig


def restarted_leader():
    return CoreRig(election=ElectionState(4, 1))


def follower():
    rig = CoreRig(election=ElectionState(4, 2))
    ((sent, _),) = rig.sent(FetchRequest)
    rig.step(ResponseReceived(sent.correlation, FetchResponse(leader=LeaderAndEpoch(4, 2, endpoint(2)))))
    return rig


@pytest.mark.parametrize("voter", [leader, follower])
def test_a_voter_with_a_live_leader_rejects_the_announcement(voter):
    rig = voter()
    role = rig.core.role

    rig.receive(BEGIN)

    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.invalid_request
    assert "3 is said to lead epoch 4" in rig.last.warnings[0]
    assert rig.core.role is role


@pytest.mark.parametrize("voter", [restarted_leader, follower])
def test_a_voter_whose_leader_is_gone_stops_at_the_announcement(voter):
    rig = voter()
    rig.now_ms += rig.core.config.fetch_timeout_ms

    with pytest.raises(LogReverted, match="two leaders in epoch 4"):
        rig.receive(BEGIN)


@pytest.mark.parametrize("voter", [leader, follower, restarted_leader])
def test_a_resignation_causes_no_election(voter):
    rig = voter()
    role = rig.core.role

    rig.receive(EndQuorumEpochRequest(epoch=4, leader_id=3, preferred=(KEYS[1],)))

    assert rig.answered(EndQuorumEpochResponse).error is ErrorCode.invalid_request
    assert rig.core.role is role


@pytest.mark.parametrize(
    ("voter", "kind", "response"),
    [
        (leader, BeginQuorumEpochRequest, BeginQuorumEpochResponse(leader=SECOND)),
        (follower, FetchRequest, FetchResponse(leader=SECOND, batches=(batch(LOG.offset, 4),))),
        (restarted_leader, VoteRequest, VoteResponse(leader=SECOND, granted=False)),
    ],
    ids=["begin", "fetch", "vote"],
)
def test_a_response_counts_as_silence(voter, kind, response):
    rig = voter()
    while not rig.sent(kind):
        rig.until_timeout()
    (sent, _), role, end = rig.sent(kind)[-1], rig.core.role, rig.core.log.end

    rig.step(ResponseReceived(sent.correlation, response))

    assert (rig.core.role, rig.core.log.end) == (role, end)
    assert sent.correlation not in rig.core.outstanding


def test_a_voter_of_the_new_leader_keeps_running_if_the_old_leader_resigns_before_the_announcement():
    rig = CoreRig(election=ElectionState(4, voted=KEYS[3]))
    rig.receive(EndQuorumEpochRequest(epoch=4, leader_id=2, preferred=(KEYS[3], KEYS[1])))
    assert rig.core.election.leader_id == 2

    rig.receive(BEGIN)
    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.invalid_request

    rig.receive(attrs.evolve(BEGIN, epoch=5))
    assert rig.core.election.leader_id == 3


def test_a_voter_that_has_just_elected_its_leader_keeps_running_before_its_first_fetch():
    rig = CoreRig(election=ElectionState(4, voted=KEYS[2]))
    rig.now_ms += 1
    rig.receive(attrs.evolve(BEGIN, leader_id=2, endpoints=(endpoint(2),)))

    rig.receive(BEGIN)

    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.invalid_request
    assert rig.core.election.leader_id == 2


def test_a_granted_pre_vote_lets_voters_leave_the_disputed_epoch():
    rig = restarted_leader()
    while not rig.sent(VoteRequest):
        rig.until_timeout()
    sent, _ = rig.sent(VoteRequest)[-1]

    rig.step(ResponseReceived(sent.correlation, VoteResponse(leader=SECOND, granted=True)))

    assert rig.core.election.epoch == 5
