"""The exact limits of automatic handovers: backoffs, head starts, drains, and the conditions of a resignation."""

import attrs
import pytest

from quorate.raft.core.events import (
    Fitness,
    FitnessChanged,
    ReplayChanged,
    ResignRequested,
    SpaceChanged,
    TimePassed,
)
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    LeaderAndEpoch,
    VoteResponse,
)
from quorate.raft.core.safeguards import handover
from quorate.raft.core.state import HandoverBackoff
from tests.paper.rig import FIVE, KEYS, CoreRig, endpoint
from tests.raft.core.leader_rig import leader

PREFERS_3 = FitnessChanged(Fitness.YIELDING, frozenset({3}))
UNFIT = FitnessChanged(Fitness.UNFIT)
SHORT = SpaceChanged(low=False, short=True)
FULL = SpaceChanged(low=True, short=True)


def report(rig, voter_id, **fields):
    reports = rig.core.role.handover.reports
    reports[voter_id] = attrs.evolve(reports[voter_id], **fields)


def successor(rig):
    return rig.sent(EndQuorumEpochRequest)[0][1].preferred[0].id


# ---- backoffs


def test_each_handover_to_a_voter_lengthens_its_backoff():
    rig, delays_ms = CoreRig(), []
    for _ in range(5):
        handover.back_off(rig.core, 3, 7_000)
        delays_ms.append(rig.core.handover.backoffs[3].until_ms - 7_000)

    assert delays_ms == [0, 10_000, 60_000, 300_000, 300_000]


def test_a_node_that_is_no_voter_gets_no_backoff():
    rig = CoreRig()
    handover.back_off(rig.core, 4, rig.now_ms)

    assert rig.core.handover.backoffs == {}


@pytest.mark.parametrize(("later_ms", "is_kept"), [(599_999, True), (600_000, False)])
def test_backoffs_are_forgotten_ten_minutes_after_the_last_handover(later_ms, is_kept):
    rig = CoreRig()
    handover.back_off(rig.core, 3, rig.now_ms)
    rig.step(TimePassed(), later_ms)

    assert bool(rig.core.handover.backoffs) is is_kept


def test_a_handover_counts_at_this_voter_and_at_the_others_and_ends_at_its_backoff():
    rig = leader()
    rig.core.handover.backoffs[3] = HandoverBackoff(1, rig.now_ms + 100)
    rig.step(SHORT)
    report(rig, 2, unfit=True)
    rig.now_ms += 99
    rig.fetch(3)
    assert rig.role == "leader"

    rig.step(TimePassed(), 1)
    assert rig.sent(EndQuorumEpochRequest)[0][1].is_handover
    assert rig.core.handover.backoffs == {3: HandoverBackoff(2, rig.now_ms + 10_000)}


def test_a_drain_lasts_half_a_fetch_timeout_and_then_the_waiting_writes_get_a_whole_one():
    rig = leader()
    rig.step(PREFERS_3)
    rig.step(TimePassed(), 999)
    assert handover.is_draining(rig.core, rig.now_ms)
    assert rig.core.handover.backoffs == {}

    rig.step(TimePassed(), 1)
    assert not handover.is_draining(rig.core, rig.now_ms)
    assert rig.core.handover.backoffs == {3: HandoverBackoff(1, rig.now_ms + 2_000)}


# ---- what a voter learns


def test_a_voter_reports_each_change_of_its_disk_once():
    rig = CoreRig()
    notes = [rig.step(SpaceChanged(low=low)).notes for low in (True, True)]
    assert rig.core.short_of_space

    assert [*notes, rig.step(SpaceChanged(low=False)).notes] == [
        ["has only its disk reserve left"],
        [],
        ["has room on its disk again"],
    ]


def test_only_a_leader_keeps_reports_and_only_those_of_the_right_type():
    rig, response = leader(reporting=()), BeginQuorumEpochResponse(leader=LeaderAndEpoch(4))
    handover.on_begin_response(CoreRig().core, 2, response)
    handover.on_begin_response(rig.core, 2, VoteResponse(leader=LeaderAndEpoch(4), granted=True))

    assert rig.core.role.handover.reports == {}
    assert handover.fit_followers(CoreRig().core, 0) == []
    assert not handover.is_draining(CoreRig().core, 0)


def test_an_inactive_leader_need_not_resign_when_it_becomes_unfit():
    rig = leader(before=[FitnessChanged(Fitness.UNDECIDED)])
    rig.step(UNFIT)

    assert rig.role == "leader"


# ---- the choice of a successor


@pytest.mark.parametrize(
    ("event", "reason"),
    [
        (PREFERS_3, "another voter is better suited to be the active controller"),
        (SHORT, "its disk is almost full, another voter has room"),
        (ReplayChanged(behind=True), "it still replays its log, and another voter is ready"),
    ],
)
def test_a_leader_says_why_it_hands_over(event, reason):
    rig = leader()
    rig.fetch(3)

    assert f"resigns as leader of epoch 4: {reason}" in rig.step(event).notes


def test_the_successor_is_the_voter_of_the_best_rank():
    rig = leader()
    for voter_id in (2, 3):
        rig.fetch(voter_id)
    report(rig, 2, short_of_space=True)
    rig.step(ReplayChanged(behind=True))

    assert successor(rig) == 3


def test_a_voter_of_the_same_rank_is_no_successor():
    rig = leader(fetching=(3,), short_of_space=True)
    rig.fetch(3)
    rig.step(SHORT)

    assert (rig.role, handover.is_draining(rig.core, rig.now_ms)) == ("leader", False)


def test_a_successor_must_wait_for_records_and_have_all_of_them():
    rig = leader()
    rig.fetch(3)
    rig.step(TimePassed(), 500)
    progress = rig.core.role.progress[KEYS[3]]
    assert (progress.parked, progress.end_offset) == (None, rig.core.log.end.offset)
    rig.step(PREFERS_3)

    assert rig.role == "leader"


def test_a_parked_fetch_below_the_end_of_the_log_makes_no_successor():
    rig = leader()
    rig.fetch(3)
    rig.core.role.progress[KEYS[3]].end_offset -= 1
    handover.on_fitness_changed(rig.core, PREFERS_3, rig.now_ms)

    assert rig.role == "leader"


@pytest.mark.parametrize("obstacle", ["disk_low", "flush_overdue", "undialable", "lag"])
@pytest.mark.parametrize(("fitness", "role"), [(Fitness.YIELDING, "leader"), (Fitness.UNFIT, "resigned")])
def test_only_an_unfit_leader_hands_over_at_a_risk(obstacle, fitness, role):
    rig = leader(before=[FitnessChanged(Fitness.UNDECIDED)], fetching=(3,))
    rig.fetch(3)
    if obstacle == "undialable":
        rig.core.role.reads.undialable.add(3)
    elif obstacle == "lag":
        rig.core.role.progress[KEYS[3]].last_caught_up_ms = None
    else:
        setattr(rig.core, obstacle, True)
    rig.step(FitnessChanged(fitness, frozenset({3})))

    assert rig.role == role


def test_a_leader_hands_over_only_after_its_first_commit():
    rig = leader(voters=FIVE, fetching=(3,), before=[UNFIT])
    rig.fetch(3)
    assert rig.role == "leader"

    rig.fetch(4)
    assert successor(rig) == 3


def test_an_unfit_leader_takes_even_a_voter_that_has_stalled_and_drains_for_nobody():
    rig = leader(before=[FitnessChanged(Fitness.UNDECIDED)], fetching=(3,), recently_stalled=True)
    rig.step(UNFIT)
    assert not handover.is_draining(rig.core, rig.now_ms)

    rig.fetch(3)
    assert successor(rig) == 3


@pytest.mark.parametrize(("later_ms", "voter_ids"), [(1_999, [2, 3]), (2_000, [])])
def test_a_follower_counts_for_one_fetch_timeout(later_ms, voter_ids):
    rig = leader(voters=FIVE, fetching=(2, 3, 4), reporting=(2, 3, 5))

    assert [voter.key.id for voter in handover.fit_followers(rig.core, rig.now_ms + later_ms)] == voter_ids


# ---- a full or stalled disk


@pytest.mark.parametrize(
    ("fetching", "unfit", "later_ms", "role"),
    [
        ((2, 3), (2,), 999, "resigned"),
        ((2, 3), (2,), 1_000, "leader"),
        ((2, 3), (2, 3), 0, "leader"),
        ((3,), (), 0, "leader"),
    ],
)
def test_a_full_leader_resigns_for_a_live_majority_with_a_willing_voter(fetching, unfit, later_ms, role):
    rig = leader(fetching=fetching)
    for voter_id in unfit:
        report(rig, voter_id, unfit=True)
    rig.step(FULL, later_ms)

    assert rig.role == role


def test_a_willing_voter_that_is_silent_does_not_let_a_full_leader_resign():
    rig = leader(voters=FIVE, fetching=(2, 3), reporting=(2,))
    rig.now_ms += 1_000
    for voter_id in (3, 4, 5):
        rig.fetch(voter_id)
    rig.step(FULL)

    assert rig.role == "leader"


@pytest.mark.parametrize(
    ("ahead", "later_ms", "role"),
    [((2, 3), 2_000, "resigned"), ((2, 3), 1_999, "leader"), ((3,), 2_000, "leader")],
)
def test_a_stalled_leader_resigns_only_for_a_majority_that_has_flushed_more(ahead, later_ms, role):
    rig = leader()
    flushed_end = rig.core.log.end.offset
    rig.propose()
    rig.now_ms += 1_500
    for voter_id in (2, 3):
        rig.fetch(voter_id, offset=flushed_end + (voter_id in ahead))
    rig.step(TimePassed(), later_ms - 1_500)

    assert rig.role == role


@pytest.mark.parametrize(("unknown", "role"), [("end_offset", "resigned"), ("last_fetch_ms", "leader")])
def test_a_full_leader_counts_a_voter_that_has_fetched_even_if_its_offset_is_unknown(unknown, role):
    rig = leader()
    setattr(rig.core.role.progress[KEYS[2]], unknown, None)
    rig.step(FULL)

    assert rig.role == role


def test_a_full_leader_does_not_resign_merely_because_voters_are_ahead_of_its_flush():
    rig = leader()
    rig.propose()
    for voter_id in (2, 3):
        report(rig, voter_id, unfit=True)
        rig.fetch(voter_id)
    rig.step(FULL)

    assert rig.role == "leader"


# ---- head starts


def may_serve_after(rig, later_ms, fetching):
    """Lets time pass, while these voters fetch far behind the leader."""
    end_ms = rig.now_ms + later_ms
    while rig.now_ms < end_ms:
        rig.now_ms = min(rig.now_ms + 1_000, end_ms)
        for voter_id in fetching:
            rig.fetch(voter_id, offset=max(5, rig.core.role.progress[KEYS[voter_id]].end_offset))
    return rig.core.role.handover.may_serve


@pytest.mark.parametrize(("fetching", "wait_ms"), [((2,), 2_000), ((2, 3), 10_000)])
def test_a_new_leader_waits_longer_for_a_preferred_voter_that_fetches(fetching, wait_ms):
    rig = leader(before=[PREFERS_3], fetching=fetching, replaying=True)

    assert not may_serve_after(rig, wait_ms - 1, fetching)
    assert may_serve_after(rig, 1, fetching)


@pytest.mark.parametrize("voter_id", [1, 3])
@pytest.mark.parametrize(("handovers", "may_serve"), [(1, False), (2, True)])
def test_a_new_leader_does_not_wait_after_repeated_handovers(voter_id, handovers, may_serve):
    rig = leader(before=[PREFERS_3], fetching=(2,))
    rig.core.handover.backoffs[voter_id] = HandoverBackoff(handovers)
    rig.step(TimePassed())

    assert rig.core.role.handover.may_serve is may_serve


def test_a_new_leader_does_not_wait_for_a_preferred_voter_that_is_short_of_space():
    assert leader(before=[PREFERS_3], short_of_space=True).core.role.handover.may_serve


@pytest.mark.parametrize(("fitness", "role"), [(Fitness.UNFIT, "resigned"), (Fitness.UNDECIDED, "leader")])
def test_only_an_unfit_leader_gives_up_waiting_for_a_fit_follower(fitness, role):
    rig = leader(before=[FitnessChanged(fitness)], fetching=(3,), unfit=True)
    may_serve_after(rig, 5_999, (3,))
    assert rig.role == "leader"

    rig.step(TimePassed(), 1)
    assert rig.role == role


@pytest.mark.parametrize(
    ("event", "head_start_ms"),
    [
        (PREFERS_3, 4_000),
        (UNFIT, 6_000),
        (FitnessChanged(Fitness.YIELDING), None),
        (FitnessChanged(Fitness.FIT, frozenset({3})), None),
        (FitnessChanged(Fitness.UNDECIDED), None),
    ],
)
def test_the_head_start_of_the_others_begins_with_the_change_and_not_with_its_repetition(
    event, head_start_ms
):
    rig = CoreRig()
    rig.receive(BeginQuorumEpochRequest(epoch=4, leader_id=2, voter=KEYS[1], endpoints=(endpoint(2),)))
    rig.step(event, 100)
    changed_ms = rig.now_ms
    assert rig.core.handover.no_candidacy_until_ms == (head_start_ms and changed_ms + head_start_ms)

    rig.step(event, 100)
    assert rig.core.handover.no_candidacy_until_ms == (head_start_ms and changed_ms + head_start_ms)


def test_a_leader_that_has_resigned_gives_the_others_the_whole_head_start():
    rig = leader(before=[PREFERS_3], fetching=(2,))
    rig.step(TimePassed(), 500)
    rig.step(ResignRequested(rig.epoch, "a test"))

    assert rig.core.handover.no_candidacy_until_ms == rig.now_ms + 4_000


@pytest.mark.parametrize(
    ("voters", "behind", "delay_ms"), [((1, 2), True, 300), ((1,), True, 0), ((1, 2), False, 0)]
)
def test_a_replaying_voter_delays_its_candidacy_unless_it_is_alone(voters, behind, delay_ms):
    rig = CoreRig(voters=voters)
    rig.step(ReplayChanged(behind))

    assert handover.replay_delay_ms(rig.core) == delay_ms
