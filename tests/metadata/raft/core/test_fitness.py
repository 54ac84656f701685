"""A voter hands over to the voters that it prefers. Unless it is unfit, it serves if none takes over."""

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
    rig.step(FitnessChanged(Fitness.UNFIT, frozenset({2, 3})))
    return rig


def leader_that_prefers_3(*, unfit_followers=()):
    rig = CoreRig()
    rig.step(FitnessChanged(Fitness.YIELDING, frozenset({3})))
    return elect(rig, unfit_followers=unfit_followers)


def ms_until_it_serves(rig, *, lagging=()):
    for waited_ms in range(0, 60_000, 500):
        rig.fetch(2)
        for voter_id in lagging:
            rig.fetch(voter_id, offset=5, last_epoch=3)
        if rig.core.role.may_serve:
            return waited_ms
        rig.step(TimePassed(), 500)
    return None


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


def test_it_serves_after_a_fetch_timeout_without_its_preferred_voter_and_hands_over_when_that_returns():
    rig = leader_that_prefers_3()
    assert ms_until_it_serves(rig) == 2_000

    rig.fetch(3, offset=5, last_epoch=3)
    assert rig.core.role.may_serve
    rig.fetch(3)
    assert rig.sent(EndQuorumEpochRequest)[0][1].preferred == (KEYS[3], KEYS[2])


def test_it_does_not_yield_to_a_voter_that_yields_itself():
    rig = leader_that_prefers_3(unfit_followers={3})
    rig.fetch(3)

    assert ms_until_it_serves(rig) == 0


def test_it_stays_inactive_for_a_lagging_voter_but_not_for_ever():
    assert ms_until_it_serves(leader_that_prefers_3(), lagging={3}) == 20_000


def test_it_serves_if_its_preferred_voter_never_wins_and_retries_after_five_minutes():
    rig = leader_that_prefers_3()
    began_ms = rig.now_ms
    rig.fetch(3)
    while rig.role != "leader" and rig.now_ms < began_ms + 60_000:
        resigned_ms = rig.now_ms
        elect(rig, unfit_followers=()).fetch(3)
    assert rig.core.role.may_serve
    assert 20_000 <= rig.now_ms - began_ms <= 30_000

    while rig.role == "leader" and rig.now_ms < resigned_ms + 400_000:
        rig.step(TimePassed(), 1_000)
        rig.fetch(3)
    assert 300_000 <= rig.now_ms - resigned_ms <= 301_000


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
