"""A leader resigns for a voter of better rank, with a backoff. Unless it is unfit, it serves if none takes over."""

from itertools import pairwise

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, ReplicaKey
from quorate.raft.core.events import (
    DiskStalled,
    Fitness,
    FitnessChanged,
    ReplayChanged,
    ResignRequested,
    ResponseReceived,
    SpaceChanged,
    TimePassed,
)
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    LeaderAndEpoch,
    UpdateVoterRequest,
    VoteResponse,
)
from quorate.raft.core.safeguards.handover import is_draining
from quorate.raft.messages_codec import (
    request_from_wire,
    request_to_wire,
    response_from_wire,
    response_to_wire,
)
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
        if rig.core.role.handover.may_serve:
            return waited_ms
        rig.step(TimePassed(), 500)
    return None


def announcement(voter=KEYS[1]):
    return BeginQuorumEpochRequest(epoch=4, leader_id=2, voter=voter, endpoints=(endpoint(2),))


def elect(rig, *, unfit_followers=(), **report):
    rig.become_leader()
    for sent, _ in rig.sent(BeginQuorumEpochRequest):
        response = BeginQuorumEpochResponse(
            leader=LeaderAndEpoch(rig.epoch), unfit=sent.peer.id in unfit_followers, **report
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
    assert rig.core.role.handover.may_serve
    rig.fetch(3)
    assert rig.sent(EndQuorumEpochRequest)[0][1].preferred == (KEYS[3], KEYS[2])


def test_it_does_not_yield_to_a_voter_that_yields_itself():
    rig = leader_that_prefers_3(unfit_followers={3})
    rig.fetch(3)

    assert ms_until_it_serves(rig) == 0


def test_it_stays_inactive_for_a_lagging_voter_but_not_for_ever():
    assert ms_until_it_serves(leader_that_prefers_3(), lagging={3}) == 10_000


REASONS = {
    "drift": FitnessChanged(Fitness.YIELDING, frozenset({3})),
    "space": SpaceChanged(low=False, short=True),
    "replay": ReplayChanged(behind=True),
}
every_reason = pytest.mark.parametrize("reason", REASONS.values(), ids=REASONS)


def voter_with(reason):
    rig = CoreRig()
    rig.step(reason)
    return rig


def pass_500_ms(rig):
    rig.step(TimePassed(), 500)
    for sent, _ in rig.sent(BeginQuorumEpochRequest):
        rig.step(ResponseReceived(sent.correlation, rig.core.role.handover.reports[sent.peer.id]))


def lead(rig, duration_ms, *, fetching=(3,)):
    """Lets voters fetch until the leader resigns or the time has passed, and returns the time."""
    end_ms = rig.now_ms + duration_ms
    while rig.now_ms < end_ms:
        for voter_id in fetching:
            rig.fetch(voter_id)
            if rig.role != "leader":
                return rig.now_ms
        pass_500_ms(rig)
    return rig.now_ms


def fail_handovers(rig, count):
    """Returns the seconds between handovers to voter 3, which never wins."""
    times = [lead(elect(rig), 400_000) for _ in range(count)]
    return [(later - earlier) // 1000 for earlier, later in pairwise(times)]


@pytest.mark.sampled(1)
@every_reason
def test_handovers_to_a_voter_that_never_wins_back_off(reason):
    first, *later = fail_handovers(voter_with(reason), 7)

    assert first <= 4
    assert later == [10, 60, 300, 300, 300]


@pytest.mark.parametrize(("stable_ms", "is_reset"), [(590_000, False), (601_000, True)])
def test_only_a_long_leadership_resets_the_backoff(stable_ms, is_reset):
    rig = voter_with(REASONS["drift"])
    fail_handovers(rig, 4)
    lead(elect(rig), stable_ms, fetching=(2,))
    resigned_ms = lead(rig, 1_000)

    assert (lead(elect(rig), 400_000) - resigned_ms) // 1000 == (4 if is_reset else 300)


def test_the_backoff_for_one_voter_does_not_delay_the_handover_to_another():
    rig = voter_with(REASONS["space"])
    fail_handovers(rig, 4)

    lead(elect(rig), 500, fetching=(3, 2))

    assert rig.sent(EndQuorumEpochRequest)[0][1].preferred == (KEYS[2], KEYS[3])


@pytest.mark.parametrize("is_handover", [True, False])
def test_the_handovers_of_another_leader_count_once_each(is_handover):
    rig = voter_with(REASONS["space"])
    for epoch in (4, 4, 5, 6):
        request = EndQuorumEpochRequest(
            epoch=epoch, leader_id=2, preferred=(KEYS[3], KEYS[1]), is_handover=is_handover
        )
        rig.receive(request_from_wire(request_to_wire(request, "c")))
    began_ms = rig.now_ms
    rig.receive(rig.vote_request(3, epoch=7))

    due_ms = max(elect(rig).now_ms, began_ms + 60_000 * is_handover)
    assert due_ms <= lead(rig, 400_000) <= due_ms + 500


@pytest.mark.parametrize(("reason", "delay_ms"), [("drift", 60_000), ("space", 0), ("replay", 0)])
def test_a_working_leader_hands_over_only_when_its_successor_could_hand_back(reason, delay_ms):
    rig = voter_with(REASONS[reason])
    for epoch in (4, 6, 8):
        rig.receive(
            EndQuorumEpochRequest(epoch=epoch, leader_id=3, preferred=(KEYS[1], KEYS[2]), is_handover=True)
        )
    began_ms = rig.now_ms
    rig.receive(rig.vote_request(2, epoch=10))

    due_ms = max(elect(rig).now_ms, began_ms + delay_ms)
    assert rig.core.role.handover.may_serve
    assert due_ms <= lead(rig, 400_000) <= due_ms + 500


@pytest.mark.parametrize(
    "event",
    [
        lambda rig: SpaceChanged(low=True, short=True),
        lambda rig: FitnessChanged(Fitness.UNFIT, frozenset({3})),
        lambda rig: ResignRequested(rig.epoch, "running brokers have not reached it"),
    ],
    ids=["full disk", "no authorizer", "lockout"],
)
def test_no_backoff_delays_a_leader_that_cannot_serve(event):
    rig = voter_with(REASONS["drift"])
    fail_handovers(rig, 4)
    lead(elect(rig), 1_000, fetching=(2, 3))
    assert rig.role == "leader"

    rig.step(event(rig))
    assert rig.role == "resigned"

    if not rig.core.disk_low:
        elect(rig).fetch(3)
        assert rig.role == "resigned"


@every_reason
def test_a_voter_that_has_recently_stalled_is_no_successor(reason):
    rig = elect(voter_with(reason), recently_stalled=True)
    assert rig.core.role.handover.may_serve

    lead(rig, 5_000)
    assert rig.role == "leader"


def overdue_flush(rig):
    elect(rig).propose()
    rig.step(TimePassed(), 2_000)
    rig.flushed()


@pytest.mark.parametrize("stall", [overdue_flush, lambda rig: rig.step(DiskStalled())], ids=["flush", "vote"])
def test_a_voter_reports_a_stall_for_a_minute(stall):
    rig, reports = CoreRig(), []
    stall(rig)
    for later_ms in (59_999, 1):
        rig.now_ms += later_ms
        rig.receive(attrs.evolve(announcement(), epoch=9))
        reports.append(rig.answered(BeginQuorumEpochResponse).recently_stalled)

    assert reports == [True, False]


@pytest.mark.parametrize(("preferred", "role"), [({2}, "prospective"), ({2, 3}, "follower")])
def test_a_silent_leader_gets_no_head_start_in_the_election_that_replaces_it(preferred, role):
    rig = voter_with(FitnessChanged(Fitness.YIELDING, frozenset(preferred)))
    rig.receive(announcement())

    rig.step(TimePassed(), 2_000)

    assert rig.role == role


def test_drains_for_a_voter_that_never_gets_the_whole_log_back_off():
    rig, drained_ms = elect(CoreRig()), 0
    rig.step(REASONS["drift"])
    for _ in range(400):
        acknowledged = rig.core.log.end.offset
        rig.propose()
        rig.flushed()
        rig.fetch(3, offset=acknowledged)
        drained_ms += 500 * is_draining(rig.core, rig.now_ms)
        pass_500_ms(rig)

    assert (rig.role, drained_ms) == ("leader", 4_000)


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
