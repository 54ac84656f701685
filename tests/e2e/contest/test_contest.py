"""A short contest, and planted bugs that its judge must find."""

import pytest

from tests.e2e.contest.contender import KINDS
from tests.e2e.contest.ends import Ending, long_endings
from tests.e2e.contest.history import (
    ABANDONED,
    CHECKS,
    EXIT_CODES,
    LATE_CHECK,
    OVERLAP,
    UNCANCELLED,
    ends_at_work,
    takeovers,
    violations,
)
from tests.e2e.contest.run import Plan, Round, contest

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.mark.full
def test_a_short_contest_breaks_no_promise(tmp_path):
    rounds = (
        Round(kind="cut from holder", is_busy=True, holders=["blocking-lock"]),
        Round(kind="pause holder", holders=["blocking-election"]),
        Round(kind="strand holder", order="wait", holders=["asyncio-election"]),
        Round(kind="cut to holder", order="wait", sessions=0.6, holders=["trio-election"]),
        Round(kind="kill members", sessions=0.1, holders=["asyncio-lock"]),
    )
    endings = (
        Ending(kind="blocking-election", how="close"),
        Ending(kind="trio-election", how="cancelled scope"),
    )

    history = contest(tmp_path, Plan(seed=1, seconds=0, first_rounds=rounds, first_endings=endings), print)

    assert violations(history) == {name: [] for name in CHECKS}
    assert {fault.kind for fault in takeovers(history)} == {
        "cut from holder",
        "pause holder",
        "strand holder",
    }


@pytest.mark.full
@pytest.mark.parametrize(
    ("server", "bug", "order", "broken"),
    [
        ("quorate", "late-deadline", "check", LATE_CHECK),
        ("apache", "late-deadline", "check", LATE_CHECK),
        ("quorate", "no-cancellation", "wait", UNCANCELLED),
    ],
)
def test_the_judge_finds_a_planted_bug(tmp_path, server, bug, order, broken):
    rounds = [Round(kind="cut from holder", order=order, holders=["asyncio-lock"])]

    history = contest(tmp_path, Plan(seed=1, seconds=0, server=server, first_rounds=rounds, bug=bug), print)

    assert violations(history)[broken]


@pytest.mark.full
def test_each_kind_of_holder_finishes_its_step_at_each_end(tmp_path):
    endings = [Ending(kind=kind, how=how, after_s=0.2) for how in EXIT_CODES for kind in KINDS]

    history = contest(tmp_path, Plan(seed=1, seconds=0, first_endings=endings), print)

    assert violations(history) == {name: [] for name in CHECKS}
    assert len(ends_at_work(history)) == len(endings)


@pytest.mark.full
@pytest.mark.parametrize(
    ("bug", "how", "broken"),
    [("release-at-close", "close", OVERLAP), ("no-exit-hook", "plain exit", ABANDONED)],
)
def test_the_judge_finds_a_planted_bug_in_closing(tmp_path, bug, how, broken):
    endings = [Ending(kind="blocking-election", how=how, step_s=5)]

    history = contest(tmp_path, Plan(seed=1, seconds=0, first_endings=endings, bug=bug), print)

    assert violations(history)[broken]


@pytest.mark.full
@pytest.mark.parametrize(
    ("bug", "form"), [("disconnect-at-timeout", "await"), ("uncounted-shield", "gather")]
)
def test_the_judge_finds_a_lock_that_is_given_up_in_a_long_step(tmp_path, bug, form):
    endings = [ending for ending in long_endings(session_s=4) if ending.form == form]

    history = contest(tmp_path, Plan(seed=1, seconds=0, first_endings=endings, bug=bug), print)

    assert violations(history)[OVERLAP]
