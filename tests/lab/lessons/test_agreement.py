"""The statements of the lesson on agreement without and with consensus."""

from unittest.mock import patch

import pytest

from quorate.lab.lesson import Step
from quorate.lab.lessons.agreement import LESSON
from quorate.lab.models.beside_raft import BesideRaft
from quorate.metadata.errors import InvariantViolated
from quorate.raft.core.voters import VoterSet

NO_FAULT, LOSS, DUPLICATION, REORDERING, CRASH, DELAY = LESSON.steps


def left_logs(model: BesideRaft) -> set[str]:
    return {"".join(model.other.applied(host)) for host in model.other.hosts}


def test_each_fault_does_its_own_damage_without_consensus() -> None:
    assert left_logs(NO_FAULT.play().model) == {"ABC"}
    assert left_logs(LOSS.play().model) & {"AC", "BC", "B", "C"}
    assert max(map(len, left_logs(DUPLICATION.play().model))) > 3
    assert left_logs(REORDERING.play().model) & {"ACB", "BAC", "BCA", "CAB", "CBA"}
    assert CRASH.play().model.other.lost == ["A"]
    assert DELAY.play().model.other.lost == ["B"]


def test_the_picture_shows_the_damage() -> None:
    assert [step.play().model.scene().tone for step in LESSON.steps] == ["plain", *["bad"] * 5]


@pytest.mark.slow
@pytest.mark.parametrize("step", LESSON.steps, ids=lambda step: step.title)
def test_raft_keeps_one_log_with_all_that_it_acknowledged(step: Step) -> None:
    assert step.play().model.raft.acknowledged
    for seed in range(8):
        raft = step.play(seed).model.raft
        (log,) = {"".join(raft.applied(name)) for name in raft.voters}
        assert "ABC".startswith(log)
        assert log.startswith("".join(raft.acknowledged))


def test_faults_apply_to_rafts_network_too() -> None:
    run = NO_FAULT.play()
    for fault, value in (("loss", "30"), ("duplicate", "60"), ("reorder", "300"), ("delay", "100")):
        run.click(fault, value=value)
    run.click("cut", "x1", "n1")
    network, (low, high) = run.model.raft.world.network, run.model.raft.world.options.delay_ms

    assert (network.loss, network.duplicate, network.ordered) == (0.3, 0.6, False)
    assert network.delay_ms == (low + 100, high + 400)
    assert network.cut == run.model.other.network.cut == {(1, 2), (2, 1), (1, 3), (3, 1)}


def test_a_raft_that_asks_no_majority_breaks_the_lesson() -> None:
    with patch.object(VoterSet, "majority", 1), pytest.raises(InvariantViolated):
        CRASH.play()
