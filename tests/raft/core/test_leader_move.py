"""An operator moves the leadership: a leader hands over, or the target stands for election. It is one attempt."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.events import (
    Fitness,
    FitnessChanged,
    MoveRequested,
    PeerFailure,
    ReplayChanged,
    RequestFailed,
    ResignRequested,
    ResponseReceived,
    ShutdownRequested,
    SpaceChanged,
    TimePassed,
)
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    RemoveVoterRequest,
    VoteRequest,
)
from quorate.raft.core.safeguards.handover import is_draining, move_rejection
from quorate.raft.core.state import HandoverBackoff
from quorate.raft.messages_codec import request_from_wire, request_to_wire
from tests.paper.rig import FIVE, KEYS, CoreRig, endpoint
from tests.raft.core.leader_rig import leader

VALID_MS = 5_000
DRAIN_MS = 1_000
SELECTIVE_MS = 1_000
FETCH_TIMEOUT_MS = 2_000


def request(rig, target, valid_ms=VALID_MS):
    rig.step(MoveRequested(rig.epoch, target, rig.now_ms + valid_ms))


def rejection(rig, target, epoch=None):
    error = move_rejection(rig.core, epoch or rig.epoch, target, rig.now_ms)
    return error and (error.code, error.message)


def obstacle(text):
    return ErrorCode.invalid_request, text


# ---- at the leader


def test_a_leader_drains_until_the_target_has_its_log_and_then_names_it_first():
    rig = leader()
    assert rejection(rig, 3) is None
    request(rig, 3)
    rig.fetch(2)
    assert rig.role == "leader"
    assert is_draining(rig.core, rig.now_ms)

    rig.fetch(3)
    assert rig.role == "resigned"
    assert rig.sent(EndQuorumEpochRequest)[0][1].preferred == (KEYS[3], KEYS[2])


@pytest.mark.parametrize("backoffs", [{}, {3: HandoverBackoff(3, 10**9)}])
def test_a_move_ignores_the_backoff_and_changes_it_at_no_voter(backoffs):
    rig = leader()
    rig.core.handover.backoffs.update(backoffs)
    request(rig, 3)
    rig.fetch(3)

    assert not rig.sent(EndQuorumEpochRequest)[0][1].is_handover
    assert rig.core.handover.backoffs == backoffs


@pytest.mark.parametrize(("valid_ms", "drain_ms"), [(VALID_MS, DRAIN_MS), (300, 300)])
def test_a_leader_gives_up_after_one_drain_without_a_backoff(valid_ms, drain_ms):
    rig = leader()
    request(rig, 3, valid_ms)
    rig.step(TimePassed(), drain_ms - 1)
    assert is_draining(rig.core, rig.now_ms)

    rig.step(TimePassed(), 1)
    assert "gives up moving the leadership to controller 3: the request has expired" in rig.last.notes
    rig.fetch(3)
    assert (rig.role, is_draining(rig.core, rig.now_ms), rig.core.handover.backoffs) == ("leader", False, {})


def test_a_leader_ends_the_drain_as_soon_as_the_target_becomes_unfit():
    rig = leader()
    request(rig, 3)
    rig.core.role.handover.reports[3] = attrs.evolve(rig.core.role.handover.reports[3], unfit=True)
    rig.fetch(3)

    assert (rig.role, is_draining(rig.core, rig.now_ms)) == ("leader", False)


def test_a_leader_that_has_resigned_for_the_target_does_not_report_a_failure():
    rig = leader()
    request(rig, 3)
    rig.fetch(3)
    notes = [*rig.last.notes, *rig.step(TimePassed(), 1).notes]

    assert rig.role == "resigned"
    assert not [note for note in notes if "gives up moving" in note]


def test_a_leader_that_is_removed_during_a_move_does_not_count_for_the_majority():
    rig = leader()
    rig.now_ms += FETCH_TIMEOUT_MS - 100
    rig.fetch(3)
    rig.propose()
    request(rig, 3)
    rig.receive(RemoveVoterRequest(voter=KEYS[1]))
    rig.step(TimePassed(), 100)

    assert any(note.endswith("controller 3 would have no healthy majority") for note in rig.last.notes)


def test_no_automatic_handover_overtakes_a_move():
    rig = leader()
    request(rig, 3)
    rig.step(FitnessChanged(Fitness.YIELDING, frozenset({2})))
    rig.fetch(2)
    rig.fetch(3)

    assert rig.sent(EndQuorumEpochRequest)[0][1].preferred[0] == KEYS[3]


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (
            {"unfit": True},
            "declines the leadership, for example because of a recent start or configuration drift",
        ),
        ({"replaying": True}, "still replays its log, and would hand the leadership on"),
        ({"short_of_space": True}, "is short of disk space, and would hand the leadership on"),
        ({"fetching": (2,)}, "lags behind the leader"),
        ({"reporting": (2,)}, "does not respond to the leader's requests"),
        ({"voters": FIVE, "fetching": (3,)}, "would have no healthy majority"),
    ],
)
def test_a_leader_rejects_a_target_and_disturbs_nothing(arguments, why):
    rig = leader(**arguments)
    assert rejection(rig, 3) == obstacle(f"controller 3 {why}")

    request(rig, 3)
    assert rig.last.notes == [f"does not move the leadership: controller 3 {why}"]
    assert not is_draining(rig.core, rig.now_ms)


def test_a_leader_accepts_a_target_whose_disk_has_recovered():
    assert rejection(leader(recently_stalled=True), 3) is None


def test_a_leader_rejects_a_target_that_fetches_but_does_not_catch_up():
    rig = leader()
    rejections = []
    for later_ms in (FETCH_TIMEOUT_MS - 1, 1):
        rig.now_ms += later_ms
        rig.fetch(3, offset=5, last_epoch=3)
        rejections.append(rejection(rig, 3))

    assert rejections == [None, obstacle("controller 3 lags behind the leader")]


def test_a_leader_rejects_a_target_that_it_cannot_tell_of_its_resignation():
    rig = leader()
    rig.step(TimePassed(), FETCH_TIMEOUT_MS // 2)
    sent = next(sent for sent, _ in rig.sent(BeginQuorumEpochRequest) if sent.peer.id == 3)
    rig.step(RequestFailed(sent.correlation, PeerFailure.REFUSED))

    assert rejection(rig, 3) == obstacle("controller 3 does not respond to the leader's requests")


@pytest.mark.parametrize("fault", ["disk_low", "flush_overdue"])
def test_a_leader_that_could_not_follow_does_not_count_for_the_majority(fault):
    rig = leader(fetching=(3,))
    assert rejection(rig, 3) is None

    setattr(rig.core, fault, True)
    assert rejection(rig, 3) == obstacle("controller 3 would have no healthy majority")


def test_a_leader_rejects_itself_and_an_observer():
    rig = leader(fetching=(2, 3, 4))

    assert rejection(rig, 1) == obstacle("controller 1 already leads")
    assert rejection(rig, 4) == obstacle("node 4 is not a voter")


def test_the_second_of_two_requests_loses():
    rig = leader()
    request(rig, 3)
    assert rejection(rig, 2) == obstacle("another request is moving the leadership to controller 3")
    assert rejection(rig, 3)[0] is ErrorCode.request_timed_out

    request(rig, 2)
    rig.fetch(2)
    assert rig.role == "leader"


def test_a_request_waits_for_an_automatic_handover_and_for_a_voter_change():
    draining, changing = leader(), leader()
    draining.step(FitnessChanged(Fitness.YIELDING, frozenset({2})))
    changing.receive(RemoveVoterRequest(voter=KEYS[2]))

    assert [rejection(rig, 3)[0] for rig in (draining, changing)] == [ErrorCode.request_timed_out] * 2


@pytest.mark.parametrize("difference", [-1, 1])
def test_a_request_for_another_epoch_does_nothing(difference):
    rig = leader()
    assert rejection(rig, 3, rig.epoch + difference)[0] is ErrorCode.fenced_leader_epoch

    rig.step(MoveRequested(rig.epoch + difference, 3, rig.now_ms + VALID_MS))
    rig.fetch(3)
    assert rig.role == "leader"


# ---- at the target, under a Kafka leader


def follower(epoch=4, rig=None):
    rig = rig or CoreRig()
    rig.receive(BeginQuorumEpochRequest(epoch=epoch, leader_id=2, voter=KEYS[1], endpoints=(endpoint(2),)))
    respond(rig, records=0)
    return rig


def respond(rig, *, records=1, missing=0, later_ms=0, flush_ms=0, **fields):
    """Responds to the open Fetch, and ends the flush. The high watermark is `missing` records beyond the response."""
    (correlation,) = (
        correlation
        for correlation, sent in rig.core.outstanding.items()
        if isinstance(sent.request, FetchRequest)
    )
    end, noops = rig.core.log.end.offset, [NoOpRecord(version=0)] * records
    response = FetchResponse(
        leader=LeaderAndEpoch(rig.epoch, 2),
        high_watermark=Offset(end + records + missing),
        batches=(RecordBatch.seal(noops, base_offset=end, epoch=rig.epoch, append_time_ms=0),)
        if noops
        else (),
        **fields,
    )
    rig.step(ResponseReceived(correlation, response), later_ms)
    if records:
        assert rig.role == "follower", "its log is not flushed"
        rig.now_ms += flush_ms
        rig.flushed()


def test_the_target_sends_a_real_vote_instead_of_the_fetch_after_its_next_batch():
    rig = follower()
    assert rejection(rig, 1) is None
    request(rig, 1)
    assert rig.role == "follower"

    respond(rig)
    assert [(vote.epoch, vote.pre_vote, vote.last.offset) for _, vote in rig.sent(VoteRequest)] == [
        (5, False, 11)
    ] * 2
    assert not rig.sent(FetchRequest)


@pytest.mark.parametrize(
    ("response", "role"),
    [
        ({"records": 0, "later_ms": SELECTIVE_MS - 1}, "follower"),
        ({"records": 0, "later_ms": SELECTIVE_MS}, "candidate"),
        ({"flush_ms": 10}, "candidate"),
        ({"flush_ms": 11, "later_ms": SELECTIVE_MS - 1}, "follower"),
        ({"flush_ms": 11, "later_ms": SELECTIVE_MS}, "candidate"),
        ({"missing": 1}, "follower"),
        ({"missing": 1, "later_ms": SELECTIVE_MS}, "follower"),
    ],
)
def test_the_target_waits_a_second_for_a_fresh_batch_and_always_for_the_high_watermark(response, role):
    rig = follower()
    request(rig, 1)
    respond(rig, **response)

    assert rig.role == role


@pytest.mark.parametrize(("later_ms", "role"), [(499, "candidate"), (500, "follower")])
def test_an_expired_request_starts_no_election(later_ms, role):
    rig = follower()
    request(rig, 1, valid_ms=500)
    respond(rig, later_ms=later_ms)

    assert rig.role == role


def test_a_request_ends_with_its_epoch():
    rig = follower()
    request(rig, 1)
    rig.receive(BeginQuorumEpochRequest(epoch=5, leader_id=2, voter=KEYS[1], endpoints=(endpoint(2),)))
    assert "gives up moving the leadership to controller 1: the epoch has ended" in rig.last.notes

    respond(rig)
    assert rig.role == "follower"


def test_a_lost_election_is_not_repeated():
    rig = follower()
    request(rig, 1)
    respond(rig)
    rig.answer_votes()
    respond(follower(6, rig))

    assert (rig.role, rig.epoch) == ("follower", 6)


@pytest.mark.parametrize("is_before_request", [True, False])
@pytest.mark.parametrize(
    ("event", "why"),
    [
        (FitnessChanged(Fitness.UNDECIDED), "declines the leadership"),
        (FitnessChanged(Fitness.YIELDING, frozenset({2})), "declines the leadership"),
        (FitnessChanged(Fitness.FIT, frozenset({3})), "declines the leadership"),
        (ReplayChanged(behind=True), "still replays its log"),
        (SpaceChanged(low=False, short=True), "is short of disk space"),
        (ShutdownRequested(), "cannot stand for election now"),
    ],
)
def test_a_target_that_must_not_lead_does_not_stand(event, why, is_before_request):
    rig = follower()
    if is_before_request:
        rig.step(event)
        assert rejection(rig, 1)[1].startswith(f"controller 1 {why}")
    request(rig, 1)
    rig.step(event)
    respond(rig)

    assert rig.role == "follower"


def test_a_target_rejects_the_request_unless_it_fetches_records():
    unattached, announced, behind = CoreRig(), CoreRig(), follower()
    announced.receive(BeginQuorumEpochRequest(epoch=4, leader_id=2, voter=KEYS[1], endpoints=(endpoint(2),)))
    respond(behind, records=0, snapshot_id=OffsetAndEpoch(Offset(50), 4))

    for rig in (unattached, announced, behind):
        assert rejection(rig, 1) == obstacle("controller 1 lags behind the leader")


def test_a_follower_rejects_a_request_for_another_voter():
    assert rejection(follower(), 3) == obstacle("controller 1 is neither the leader nor the target")


# ---- what a new leader knows of its predecessor -------------------------------------------------------


def fail_fetch(rig, failure):
    (correlation,) = (
        id for id, sent in rig.core.outstanding.items() if isinstance(sent.request, FetchRequest)
    )
    rig.step(RequestFailed(correlation, failure))


def hear_resignation(rig, **fields):
    ended = EndQuorumEpochRequest(epoch=rig.epoch, leader_id=2, preferred=(KEYS[3], KEYS[1]), **fields)
    rig.receive(request_from_wire(request_to_wire(ended, "c")))


def refuse_once(rig):
    fail_fetch(rig, PeerFailure.REFUSED)
    follower(rig.epoch + 1, rig)


@pytest.mark.parametrize(
    ("ending", "has_left"),
    [
        (lambda rig: None, False),
        (lambda rig: fail_fetch(rig, PeerFailure.TIMED_OUT), False),
        (lambda rig: fail_fetch(rig, PeerFailure.REFUSED), True),
        (refuse_once, False),
        (hear_resignation, True),
        (lambda rig: hear_resignation(rig, is_inconclusive=True), False),
    ],
    ids=["silence", "timeout", "refusal", "refusal of an earlier leader", "resignation", "inconclusive"],
)
def test_a_leader_knows_whether_its_predecessor_has_left(ending, has_left):
    rig = follower()
    ending(rig)
    rig.become_leader()

    assert rig.core.role.handover.predecessor_has_left == has_left


def test_a_move_under_a_kafka_leader_counts_as_its_resignation():
    rig = follower()
    request(rig, 1)
    respond(rig)
    rig.answer_votes(3)

    assert rig.core.role.handover.predecessor_has_left


@pytest.mark.parametrize("has_served", [True, False])
@pytest.mark.parametrize("has_left", [True, False])
def test_a_leader_that_has_not_served_passes_on_the_doubt_about_its_predecessor(has_served, has_left):
    rig = follower()
    if not has_served:
        rig.step(FitnessChanged(Fitness.YIELDING, frozenset({3})))
    if has_left:
        hear_resignation(rig)
    rig.become_leader()
    rig.step(ResignRequested(rig.epoch, "the test wants it"))

    assert rig.sent(EndQuorumEpochRequest)[0][1].is_inconclusive == (not has_served and not has_left)
