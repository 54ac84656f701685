"""The statements of the lesson that compares Multi-Paxos and Raft."""

import pytest

from quorate.lab.lesson import Step
from quorate.lab.lessons.paxos_and_raft import LESSON, lines_of_code
from quorate.lab.protocols.paxos.messages import is_majority
from quorate.metadata.errors import InvariantViolated
from tests.lab.models.mutation import mutated

CALM, SILENCE, CRASH, LOSS = LESSON.steps


def figures(step: Step) -> list[list[float]]:
    (table,) = step.tables(step.seed, {})
    return [[float(cell.replace(",", "")) for cell in row[1:]] for row in table.rows]


def test_paxos_and_raft_need_one_round_trip_and_raft_sends_more_messages() -> None:
    _, round_trips, (paxos_messages, raft_messages) = figures(CALM)

    assert round_trips == pytest.approx([1, 1], abs=0.15)
    assert 6 <= paxos_messages < raft_messages


@pytest.mark.slow
def test_paxos_and_raft_wait_for_a_silent_leader_and_only_raft_detects_a_crash() -> None:
    (silence,), ((paxos, raft),) = figures(SILENCE), figures(CRASH)

    assert all(took_ms > 1500 for took_ms in (*silence, paxos))
    assert raft < paxos * 2 / 3


@pytest.mark.slow
def test_loss_costs_raft_more_time() -> None:
    (paxos, raft), (calm, _), *_ = figures(LOSS)

    assert calm < paxos < raft


@pytest.mark.parametrize(("step", "values"), [(CALM, "ABC"), (SILENCE, "AB"), (CRASH, "AB"), (LOSS, "ABC")])
def test_paxos_and_raft_commit_the_same_values(step: Step, values: str) -> None:
    model = step.play().model

    assert (
        list(model.other.invariants.chosen.values())
        == model.raft.applied(model.raft.leader())
        == list(values)
    )


def test_lines_of_code_omits_comments_docstrings_and_empty_lines() -> None:
    assert lines_of_code('"""One.\n\nTwo."""\n\n# three\nx = (\n    "text"  # counts\n)\n"""Four."""\n') == 3


def test_a_paxos_that_saves_the_round_trip_breaks_the_lesson() -> None:
    with mutated(is_majority, "> acceptors", "> 0"), pytest.raises(InvariantViolated, match="not chosen"):
        CALM.play()
