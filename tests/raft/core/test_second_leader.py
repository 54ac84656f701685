"""A voter that hears of two leaders in one epoch moves to the next epoch. An observer stops."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, LogReverted
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import ResponseReceived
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
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint
from tests.raft.log.building import batch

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


@pytest.mark.parametrize("voter", [leader, follower, restarted_leader])
@pytest.mark.parametrize(
    ("message", "response"),
    [
        (BEGIN, BeginQuorumEpochResponse),
        (EndQuorumEpochRequest(epoch=4, leader_id=3, preferred=(KEYS[1],)), EndQuorumEpochResponse),
    ],
    ids=["begin", "end"],
)
def test_a_request_of_the_second_leader_ends_the_epoch_for_both(voter, message, response):
    rig = voter()

    rig.receive(message)

    assert rig.answered(response).leader == LeaderAndEpoch(5)
    assert (rig.role, rig.last.election, rig.core.disputed_epoch) == ("unattached", ElectionState(5), 4)
    assert "two leaders in epoch 4" in rig.last.warnings[0]


@pytest.mark.parametrize(
    ("voter", "kind", "response"),
    [
        (leader, BeginQuorumEpochRequest, BeginQuorumEpochResponse(leader=SECOND)),
        (follower, FetchRequest, FetchResponse(leader=SECOND, batches=(batch(LOG.offset, 4),))),
        (restarted_leader, VoteRequest, VoteResponse(leader=SECOND, granted=False)),
    ],
    ids=["begin", "fetch", "vote"],
)
def test_a_response_that_names_the_second_leader_ends_the_epoch_and_appends_nothing(voter, kind, response):
    rig = voter()
    while not rig.sent(kind):
        rig.until_timeout()
    (sent, _), end = rig.sent(kind)[-1], rig.core.log.end

    rig.step(ResponseReceived(sent.correlation, response))

    assert (rig.role, rig.epoch, rig.core.log.end) == ("unattached", 5, end)


def test_an_announcement_for_another_replica_changes_nothing():
    rig = follower()

    rig.receive(attrs.evolve(BEGIN, voter=KEYS[4]))

    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.invalid_voter_key
    assert (rig.role, rig.epoch, rig.core.disputed_epoch) == ("follower", 4, None)


def test_an_observer_stops():
    rig = CoreRig(me=4, election=ElectionState(4, 2))
    ((sent, _),) = rig.sent(FetchRequest)

    with pytest.raises(LogReverted, match="two leaders in epoch 4"):
        rig.step(ResponseReceived(sent.correlation, FetchResponse(leader=SECOND)))
