"""The judge of a contest accepts a good history, and finds each kind of violation in it."""

import math

import pytest

from tests.e2e.contest.history import LATE_CHECK, UNCANCELLED, Fault, History, Tenure, takeovers, violations


@pytest.fixture
def history():
    """The first holder is cut off from 2 to 20, and is succeeded at 10. The third leads after the fault."""
    first = Tenure(pid=1, token=5, acquired=1, passed=[1.5, 3], steps=[2, 3], told=4, last_refused=11)
    second = Tenure(pid=2, token=6, acquired=10, passed=[10.5], told=21)
    third = Tenure(pid=1, token=9, acquired=22, passed=[22.5], told=23)
    fault = Fault(kind="cut from holder", began=2, ended=20, holder=first)
    return History(tenures=[first, second, third], faults=[fault], kinds={1: "one", 2: "other"})


def _broken(history):
    return [name for name, texts in violations(history).items() if texts]


def test_a_good_history_has_a_takeover_and_no_violation(history):
    assert _broken(history) == []
    assert takeovers(history) == history.faults


@pytest.mark.parametrize(
    ("number", "field", "value", "broken"),
    [
        (0, "passed", [3, 10.001], LATE_CHECK),
        (0, "steps", [10.1, 10.2], UNCANCELLED),
        (0, "told", 14, "the event is set at a loss"),
        (1, "told", math.inf, "the event is set at a loss"),
        (2, "token", 6, "tokens only rise"),
        (2, "passed", [], "a leader returns after every fault"),
    ],
)
def test_the_judge_finds_a_violation(history, number, field, value, broken):
    setattr(history.tenures[number], field, value)

    assert broken in _broken(history)


def test_the_judge_reports_an_orphan(history):
    history.orphans.append("/contest/lock/forgotten")

    assert _broken(history) == ["no orphan znode is left"]


def test_a_paused_holder_may_be_told_when_it_runs_again(history):
    first = history.tenures[0]
    history.faults[0] = Fault(kind="pause holder", began=2, ended=20, holder=first)
    first.told = 20.1
    assert _broken(history) == []

    first.told = 24
    assert _broken(history) == ["the event is set at a loss"]


@pytest.mark.parametrize(("field", "value"), [("told", 1.9), ("last_refused", 9)])
def test_no_takeover_is_counted_if_the_holder_had_left_or_did_not_check(history, field, value):
    setattr(history.tenures[0], field, value)

    assert takeovers(history) == []
