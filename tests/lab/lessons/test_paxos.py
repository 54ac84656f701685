"""The statements of the lesson on Paxos."""

import pytest

from quorate.lab.lesson import Step
from quorate.lab.lessons.paxos import LESSON
from quorate.metadata.errors import InvariantViolated
from tests.lab.models.mutation import mutated
from tests.lab.models.paxos_bugs import BUGS

ONE_VALUE, SECOND_PROPOSER, FORGOTTEN, DUEL, LEADER = LESSON.steps


@pytest.mark.parametrize(
    ("step", "options", "learned", "tone"),
    [
        (ONE_VALUE, {}, ("tea", "tea"), "good"),
        (SECOND_PROPOSER, {}, ("tea", "tea"), "good"),
        (FORGOTTEN, {"forgets": 0}, ("milk", "milk"), "good"),
        (FORGOTTEN, {"forgets": 1}, ("tea", "milk"), "bad"),
    ],
)
def test_each_step_ends_with_the_expected_learned_values(
    step: Step, options: dict[str, int], learned: tuple[str, str], tone: str
) -> None:
    for seed in range(20):
        model = step.play(seed, **options).model
        assert ((model.learned["L1"], model.learned["L2"]), model.scene().tone) == (learned, tone)


def test_duelling_proposers_choose_nothing_although_no_message_is_lost() -> None:
    run = DUEL.play()
    run.wait(30_000)

    assert run.model.ballots > 300
    assert run.model.invariants.chosen == {}
    assert not any(message.lost for message in run.model.messages)


@pytest.mark.parametrize("backoff_ms", [200, 1000])
def test_a_random_wait_ends_the_duel(backoff_ms: int) -> None:
    assert all(DUEL.play(seed, backoff_ms=backoff_ms).model.learned for seed in range(20))


def test_a_leader_skips_phase_1_and_its_successor_completes_the_open_slot() -> None:
    for seed in range(20):
        run = LEADER.play(seed)
        model, first_ms, third_ms = run.model, run.clicks[0].at_ms, run.clicks[2].at_ms
        sent = {one.label.split()[0] for one in model.messages if first_ms <= one.sent_ms <= third_ms}
        assert sent - {"Heartbeat"} == {"Accept", "Accepted", "Chosen"}
        assert "soda" not in model.acknowledged
        assert model.applied(model.host(*model.leaders())) == ["tea", "milk", "soda", "juice"]


@pytest.mark.parametrize(
    ("step", "bug", "banner"),
    [
        (SECOND_PROPOSER, "a proposer ignores the reported votes", "two values are chosen"),
        (LEADER, "a proposer ignores the reported votes", "two values are chosen"),
        (FORGOTTEN, "an acceptor votes below its promise", "A2 breaks its promise"),
    ],
)
def test_a_planted_bug_breaks_the_lesson(step: Step, bug: str, banner: str) -> None:
    with mutated(*BUGS[bug]), pytest.raises(InvariantViolated, match=banner):
        step.play(forgets=0)


def test_votes_of_two_ballots_in_one_round_differ_in_number_and_colour() -> None:
    nodes = {node.name: node for node in FORGOTTEN.play().model.scene().nodes}
    (tea,), (milk,) = nodes["A1"].log, nodes["A3"].log

    assert (tea.mark, milk.mark) == ("1.1", "1.2")
    assert tea.epoch != milk.epoch


def test_a_crashed_replica_shows_the_values_that_it_had_learned_as_chosen() -> None:
    (node,) = (node for node in LEADER.play().model.scene().nodes if node.status == "down")

    assert [entry.state for entry in node.log] == ["committed", "committed", "disk"]
