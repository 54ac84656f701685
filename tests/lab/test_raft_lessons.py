"""The statements of the lessons on the real Raft core hold in their runs, and planted bugs show on the page."""

from unittest.mock import patch

import pytest

from quorate.lab.lessons import kraft_way, raft, split_brain
from quorate.lab.models.raft import Raft
from quorate.lab.replay import replay
from quorate.lab.run import Run
from quorate.lab.state import State
from quorate.raft.core import read_index
from quorate.raft.core.effects import ReadResult
from quorate.raft.core.voters import VoterSet
from tests.lab.moments import captioned
from tests.rigs.sizes import size
from tests.sim import planted_bugs


@pytest.fixture(params=size((1, 21), full=range(1, 1000, 20)))
def seed(request):
    return request.param


def at_captions(lesson, number, seed):
    """The model at each caption of a step, as the page replays it."""
    return (model for _, model in captioned(lesson.steps[number - 1], seed))


def at_end(lesson, number, seed):
    return lesson.steps[number - 1].play(seed).model


def applied(model):
    return {"".join(model.applied(name)) for name, node in model.nodes.items() if node.up}


def test_a_candidate_with_a_majority_of_votes_leads(seed):
    moments = at_captions(raft.LESSON, 1, seed)
    assert [node.role for node in next(moments).scene().nodes] == ["follower"] * 5
    (candidate,) = next(moments).in_role("candidate")
    next(moments)
    votes = [dict(node.facts)["vote on disk"] for node in next(moments).scene().nodes]
    assert votes.count(candidate) >= 3
    assert len(next(moments).in_role("follower")) == 4


def test_a_pre_vote_raises_no_epoch(seed):
    epochs = [set(map(model.epoch, model.voters)) for model in at_captions(raft.LESSON, 7, seed)]

    assert len(epochs[0]) == 1
    assert epochs[0] == epochs[1] == epochs[2] < epochs[3]


def test_the_first_step_introduces_the_words_of_the_raft_paper_one_at_a_time():
    captions = [text for _, text in raft.LESSON.steps[0].play().captions]
    words = ("follower", "candidate", "epoch (term)", "is the leader", "heartbeat", "fetch")

    assert [next(index for index, text in enumerate(captions) if word in text) for word in words] == [
        *range(6)
    ]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("number", range(1, 8))
def test_pre_votes_and_their_roles_appear_only_in_the_last_step(number):
    step = raft.LESSON.steps[number - 1]
    run = replay([raft.LESSON], State("raft", number))
    shown = str(
        [step.text, step.transitions, *(run[key] for key in ("nodes", "messages", "lines", "captions"))]
    )

    found = {word for word in ("pre-vote", "prospective", "unattached", "resigned") if word in shown}
    assert len(found) == (4 if number == 7 else 0)


def test_the_picture_without_pre_votes_shows_one_response_for_each_request_for_a_vote(seed):
    labels = [one.label for one in at_end(raft.LESSON, 1, seed).messages]

    assert labels.count("vote?") == labels.count("yes") == 4


def test_committed_entries_stay_committed_in_a_crash_and_a_restart():
    run = split_brain.LESSON.steps[1].play(1)
    for action in ("crash", "restart"):
        run.click(action, "n1")
        (node,) = (one for one in run.model.scene().nodes if one.name == "n1")
        assert [(one.text, one.state) for one in node.log][1:] == [("A", "committed"), ("X", "disk")]


def test_the_epoch_that_a_successor_starts_in_the_minority_is_explained(seed):
    run = split_brain.LESSON.steps[1].play(seed)
    (successor,) = run.model.in_role("candidate")
    for _ in range(2):
        notes = {node.name: node.note for node in run.model.scene().nodes}
        assert notes[successor] == "Stood as the old leader's successor. It reaches only 2 of 5."
        run.wait(4000)


def test_a_write_is_acknowledged_after_a_majority_has_it(seed):
    seen = [(len(model.holders("A")) >= 3, model.acknowledged) for model in at_captions(raft.LESSON, 2, seed)]

    assert seen == [(False, []), (True, []), (True, ["A"]), (True, ["A"])]


def test_a_node_without_a_committed_entry_is_not_elected(seed):
    moments = at_captions(raft.LESSON, 3, seed)
    model = next(moments)
    (behind,) = model.others(*model.holders("B"))
    assert [node.name for node in next(moments).scene().nodes if "log is behind" in node.note] == [behind]
    assert next(moments).leader() not in ("", behind)
    assert applied(next(moments)) == {"AB"}


def test_the_epoch_of_a_split_vote_has_no_leader(seed):
    moments = at_captions(raft.LESSON, 4, seed)
    model = next(moments)
    one, other = map(model.epoch, next(moments).in_role("candidate"))
    list(moments)
    assert one == other == model.epoch(model.leader()) - 1
    assert not any(f"leader in epoch {one}:" in line.text for line in model.lines)


def test_a_repair_deletes_only_what_was_not_acknowledged(seed):
    seen = [
        (len(model.holders("Y")), "".join(model.acknowledged)) for model in at_captions(raft.LESSON, 5, seed)
    ]

    assert seen == [(1, "A"), (1, "AB"), (0, "AB"), (0, "AB")]


@pytest.mark.slow
def test_an_old_entry_on_a_majority_is_not_committed_and_can_vanish(seed):
    seen = [(len(model.holders("X")), applied(model)) for model in at_captions(raft.LESSON, 6, seed)]

    assert seen == [(copies, {""}) for copies in (1, 1, 2, 2, 0)]


def test_of_two_leaders_only_the_one_with_a_majority_acknowledges(seed):
    moments = at_captions(split_brain.LESSON, 2, seed)
    assert len(next(moments).leaders()) == 2
    model = next(moments)
    assert (model.holders("X"), model.holders("Y")) == (["n1", "n2"], ["n3", "n4", "n5"])
    assert "2 of 5 voters: it cannot commit" in model.scene().summary
    assert next(moments).requests[1].response.startswith("not acknowledged")
    healed = at_end(split_brain.LESSON, 3, seed)
    assert (healed.acknowledged, applied(healed)) == (["A", "Y"], {"AY"})


def test_without_a_majority_an_acknowledged_write_is_lost(seed):
    model = at_end(split_brain.LESSON, 5, seed)

    assert (sorted(model.acknowledged), model.lost) == (["A", "X", "Y"], ["Y"])


@pytest.mark.parametrize(("value", "lost"), [("A", ["Y", "A"]), ("X", ["Y", "X"])])
def test_a_write_is_lost_even_if_another_with_its_value_survives(value, lost):
    run = split_brain.LESSON.steps[3].play()
    run.click("write", "n3", value=value)
    assert run.model.lost == []
    run.click("heal")
    run.wait(3000)
    assert f"Acknowledged and then lost: {', '.join(lost)}." in run.model.scene().summary

    run.click("write", "n1", value=value)
    run.wait(100)
    assert run.outcome().text == f"Your write {value} at n1: acknowledged."


def test_a_crash_counts_its_lost_records_in_words():
    texts = set()
    for seed in range(6):
        run = Run(Raft(seed, {"voters": 1}))
        run.until(run.model.settled)
        run.click("disk", "n1")
        run.click("write", "n1", value="A")
        run.wait(20)
        run.click("crash", "n1")
        texts |= {line.text for line in run.model.lines if "unflushed" in line.text}

    assert texts == {"crashes, 0 unflushed records are lost", "crashes, 1 unflushed record is lost"}


def test_the_summary_of_a_single_voter_that_is_down_names_no_count():
    run = Run(Raft(1, {"voters": 1}))
    run.click("crash", "n1")

    assert run.model.scene().summary == "No leader: too few voters are running and connected to elect one."


def test_an_acknowledgement_waits_for_two_disks_and_survives_a_power_failure(seed):
    moments = at_captions(kraft_way.LESSON, 1, seed)
    model = next(moments)
    assert sorted(node.log[-1].state for node in model.scene().nodes) == ["disk", "memory", "memory"]
    assert model.acknowledged == []
    assert len(next(moments).holders("A")) >= 2
    assert [applied(model) for model in moments] == [set(), {"A"}]


def test_observers_apply_committed_changes_once_and_in_order(seed):
    seen = [
        "".join(model.applied("n100") + model.applied("n101"))
        for model in at_captions(kraft_way.LESSON, 2, seed)
    ]

    assert seen == ["AA", "AA", "AA", "ABCABC"]


def test_a_local_read_may_be_old_and_a_confirmed_one_is_not(seed):
    local, confirmed = (
        [one.response for one in at_end(kraft_way.LESSON, step, seed).requests[2:]] for step in (3, 4)
    )

    assert local == ["old (out of date)", "new"]
    assert confirmed == ["old (out of date)", "rejected: not the leader", "new"]


def test_a_single_voter_serves_writes_and_confirmed_reads_alone():
    run = Run(Raft(1, {"voters": 1}))
    raft.prepare(run, "A")
    run.click("confirmed-read", "n1")

    assert [one.response for one in run.model.requests] == ["acknowledged", "A"]


def test_a_leader_that_counts_old_entries_shows_a_violation_on_the_page():
    with planted_bugs.old_epoch_committed_by_counting():
        assert replay([raft.LESSON], State("raft", 6))["violation"]


def test_two_of_five_as_a_majority_shows_a_violation_on_the_page():
    with patch.object(VoterSet, "majority", 2):
        assert replay([split_brain.LESSON], State("split-brain", 2, seed=5000))["violation"]


def test_a_leader_that_confirms_reads_alone_shows_an_old_value():
    def alone(core, read_id, now_ms):
        core.effects.reads.append(ReadResult(read_id, core.high_watermark))

    with patch.object(read_index, "on_requested", alone):
        run = replay([kraft_way.LESSON], State("kraft-way", 4, seed=5000))

    assert "confirmed read: old (out of date)" in [line["text"] for line in run["lines"]]
