"""The judge of a contest accepts a good history, and finds each kind of violation in it."""

import itertools
import math
import random

import pytest

from tests.e2e.contest.contender import RUNTIMES, runtime_of
from tests.e2e.contest.ends import drawn_endings
from tests.e2e.contest.history import (
    ABANDONED,
    BAD_EXIT,
    CLOSE_TIMEOUT_S,
    EXIT_CODES,
    FROZEN,
    LATE_CHECK,
    OVERLAP,
    STALL_S,
    UNCANCELLED,
    UNFINISHED,
    End,
    Fault,
    History,
    Tenure,
    ends_at_work,
    takeovers,
    violations,
)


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


@pytest.fixture
def ended():
    """The first holder gets SIGTERM at 2, finishes its step at 3, and is succeeded at 4."""
    first = Tenure(pid=1, token=5, acquired=1, passed=[1.5], work=[(1.5, 3)], told=2.1)
    second = Tenure(pid=2, token=6, acquired=4, passed=[4.5], work=[(4.5, 5)], told=6)
    end = End(how="SIGTERM", pid=1, began=2, exited=5, code=0, stall_s=0.3)
    return History(tenures=[first, second], ends=[end], kinds={1: "one", 2: "other"})


def test_a_good_end_meets_work_and_has_no_violation(ended):
    assert _broken(ended) == []
    assert ends_at_work(ended) == ended.ends


def test_an_end_after_the_last_step_meets_no_work(ended):
    ended.ends[0].began = 3.5

    assert ends_at_work(ended) == []


@pytest.mark.parametrize("step", [(1.5, 4.001), (4.2, 4.3), (1.5, 2 + CLOSE_TIMEOUT_S)])
def test_no_step_may_overlap_the_successor(ended, step):
    ended.tenures[0].work.append(step)

    assert _broken(ended) == [OVERLAP]


@pytest.mark.parametrize(
    ("is_daemon", "close_timeout_s", "broken"),
    [(True, 1, []), (False, 1, [UNFINISHED, ABANDONED]), (True, 4, [UNFINISHED, ABANDONED])],
)
def test_the_exit_may_abandon_only_a_daemon_thread_after_close_timeout(
    ended, is_daemon, close_timeout_s, broken
):
    (end,) = ended.ends
    end.has_daemon_holder, end.close_timeout_s, end.znodes = is_daemon, close_timeout_s, ["kept"]
    ended.tenures[0].running_steps = 1
    assert _broken(ended) == broken

    ended.tenures[0].work.append((3, 4.5))
    assert OVERLAP in _broken(ended)


def test_the_judge_finds_an_exit_in_the_middle_of_a_step(ended):
    ended.tenures[0].running_steps = 1

    assert _broken(ended) == [UNFINISHED]


def test_an_end_is_not_blamed_for_a_lock_that_was_lost_before_it(ended):
    ended.tenures[1].acquired = 1.9

    assert _broken(ended) == []


@pytest.mark.parametrize(
    ("field", "value", "broken"),
    [
        ("code", None, BAD_EXIT),
        ("code", 1, BAD_EXIT),
        ("how", "Ctrl-C", BAD_EXIT),
        ("traceback", "Traceback (most recent call last):", BAD_EXIT),
        ("exited", 2 + CLOSE_TIMEOUT_S, BAD_EXIT),
        ("znodes", ["forgotten"], ABANDONED),
    ],
)
def test_the_judge_finds_a_bad_end(ended, field, value, broken):
    setattr(ended.ends[0], field, value)

    assert _broken(ended) == [broken]


def test_a_stall_excuses_an_overlap_and_an_expiry_but_no_hang(ended):
    (end,) = ended.ends
    end.stall_s = STALL_S
    end.znodes.append("forgotten")
    ended.tenures[0].work.append((3, 4.5))
    assert _broken(ended) == []
    assert ends_at_work(ended) == []

    end.code = None
    assert _broken(ended) == [BAD_EXIT]


@pytest.mark.parametrize(
    ("field", "value", "broken"),
    [
        ("passed", [15.1], LATE_CHECK),
        ("told", math.inf, "the event is set at a loss"),
        ("token", 4, "tokens only rise"),
    ],
)
def test_each_shard_is_judged_by_its_own_successors(history, field, value, broken):
    owner = Tenure(pid=1, token=2, acquired=0, passed=[12], told=14)
    history.shards["/shard"] = [owner, Tenure(pid=2, token=3, acquired=15, passed=[15.1], told=16)]
    assert _broken(history) == []

    setattr(owner, field, value)
    assert broken in _broken(history)


def test_the_judge_reports_a_frozen_contender(history):
    history.freezes.append("it did not get all its locks")

    assert _broken(history) == [FROZEN]


def test_the_first_endings_have_each_end_in_each_runtime_without_a_fault():
    pairs = set(itertools.product(RUNTIMES, EXIT_CODES))

    first = list(itertools.islice(drawn_endings(random.Random(1), 4), len(pairs)))

    assert {(runtime_of(ending.kind), ending.how) for ending in first} == pairs
    assert not any(ending.is_cut_off for ending in first)
