"""An unfit voter fetches and votes, and leads only to pass its log on. No request ends or misleads a node of Kafka."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, ReplicaKey
from quorate.metadata.raft.core.events import Fitness, FitnessChanged, ResponseReceived, TimePassed
from quorate.metadata.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    LeaderAndEpoch,
    UpdateVoterRequest,
    VoteResponse,
)
from quorate.metadata.raft.messages_codec import request_to_wire, response_from_wire, response_to_wire
from tests.paper.rig import KEYS, CoreRig, endpoint

PATIENCE_MS = 6_000


def unfit_voter():
    rig = CoreRig()
    rig.step(FitnessChanged(Fitness.UNFIT))
    return rig


def announcement(voter=KEYS[1]):
    return BeginQuorumEpochRequest(epoch=4, leader_id=2, voter=voter, endpoints=(endpoint(2),))


def elect(rig, *, unfit_followers):
    rig.become_leader()
    for sent, _ in rig.sent(BeginQuorumEpochRequest):
        response = BeginQuorumEpochResponse(
            leader=LeaderAndEpoch(rig.epoch), unfit=sent.peer.id in unfit_followers
        )
        rig.step(
            ResponseReceived(sent.correlation, response_from_wire(response_to_wire(response), "CONTROLLER"))
        )
    rig.flushed()
    return rig


def test_it_votes_and_tells_its_leader_that_it_is_unfit():
    rig = unfit_voter()
    rig.receive(rig.vote_request(2, epoch=4))
    assert rig.answered(VoteResponse).granted

    rig.receive(announcement())
    assert rig.answered(BeginQuorumEpochResponse).unfit


def test_it_stands_only_long_after_its_leaders_last_sign_even_as_the_named_successor():
    rig = unfit_voter()
    rig.step(TimePassed(), 5_000)
    rig.receive(announcement())
    rig.receive(EndQuorumEpochRequest(epoch=4, leader_id=2, preferred=(KEYS[1], KEYS[3])))
    rig.step(TimePassed(), PATIENCE_MS - 1)
    assert rig.role == "follower"

    rig.step(TimePassed(), 1)
    assert rig.role == "prospective"


def test_it_stands_at_once_when_it_is_fit_again():
    rig = unfit_voter()
    rig.step(FitnessChanged(Fitness.FIT), 1_000)

    assert rig.role == "prospective"


def test_as_the_leader_it_waits_until_a_fit_voter_has_its_log_and_names_that_one():
    rig = elect(unfit_voter(), unfit_followers={2})
    for _ in range(2 * PATIENCE_MS // 500):
        rig.fetch(2)
        rig.fetch(3, offset=5, last_epoch=3)
        rig.step(TimePassed(), 500)
    assert rig.role == "leader"

    rig.fetch(3)
    assert rig.sent(EndQuorumEpochRequest)[0][1].preferred == (KEYS[3], KEYS[2])


def test_without_a_fit_follower_it_resigns_after_a_while():
    rig = elect(unfit_voter(), unfit_followers={2, 3})
    roles = []
    for _ in range(PATIENCE_MS // 500):
        rig.fetch(2)
        rig.step(TimePassed(), 500)
        roles.append(rig.role)

    assert roles[-2:] == ["leader", "resigned"]


def test_a_leader_that_becomes_unfit_resigns_and_names_an_endpoint_for_each_listener_of_the_quorum():
    rig = elect(CoreRig(), unfit_followers=())
    rig.fetch(2)
    both = (endpoint(2), Endpoint("BROKERS", "host-2", 1))
    rig.receive(UpdateVoterRequest(epoch=rig.epoch, voter=KEYS[2], endpoints=both, kraft_versions=(0, 1)))
    rig.step(FitnessChanged(Fitness.UNFIT))

    sent = request_to_wire(rig.sent(EndQuorumEpochRequest)[0][1], "c")
    assert [attrs.astuple(one) for one in sent.leader_endpoints] == [
        ("CONTROLLER", "host-1", 9001),
        ("BROKERS", "host-1", 9001),
    ]


@pytest.mark.parametrize(("me", "error"), [(1, ErrorCode.none), (4, ErrorCode.invalid_voter_key)])
def test_only_a_voter_answers_requests_that_name_no_directory(me, error):
    rig = CoreRig(me=me)
    rig.receive(rig.vote_request(2, epoch=4, voter=ReplicaKey(me)))
    vote = rig.answered(VoteResponse)
    rig.receive(announcement(ReplicaKey(me)))

    assert (vote.error, vote.granted) == (error, error is ErrorCode.none)
    assert rig.answered(BeginQuorumEpochResponse).error is error
