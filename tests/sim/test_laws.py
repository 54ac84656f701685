"""Each law is needed: there is a bug that is found with it, and that is missed without it.

`invariants.py`, `safety_checks.py`, `members.py` and `images.py` are read, so a new law without such a bug fails
here. Either plant one (see `planted_for_laws`), or do without the law.
"""

import ast
import inspect
from typing import Final

import pytest

from quorate.metadata.errors import InvariantViolated
from quorate.raft.core import invariants
from tests.rigs.sizes import size
from tests.sim.all_bugs import BUGS, BY_NAME
from tests.sim.classes import known_seed
from tests.sim.hunting import first_caught, seeds_from, violation
from tests.sim.law_book import GAP, LAWS, Law, broken_by, law
from tests.sim.planted_bugs import PlantedBug

pytestmark = pytest.mark.slow

FIRST: Final = {
    "… leads epoch … without …": (
        "vote_without_comparing_logs",
        1,
        "whatever its missing records lead to comes much later, and looks like something else",
    ),
    "one client request was applied twice": (
        "refused_though_appended",
        17,
        "the history would tell it too, at the end of the world and after a long search",
    ),
}
"""Laws that others follow from: kept because they are broken first, with the bug and a seed that show it."""

NEEDED: Final = [bug for bug in BUGS if bug.only is not None]


@pytest.mark.parametrize("bug", NEEDED[:: size(3, full=1)], ids=lambda bug: bug.name)
def test_each_invariant_catches_a_bug_that_the_others_miss(bug: PlantedBug) -> None:
    needed = law(bug.only or "")

    caught = first_caught(bug, start=known_seed(bug))
    assert caught is not None, f"{bug.name} stayed undetected for {bug.within} seeds"
    assert broken_by(caught[1]) is needed, caught[1]
    with needed.set_aside(), bug.plant():
        for seed in size([caught[0]], full=range(1, bug.within + 1)):
            assert violation(bug, seed) is None, seed


@pytest.mark.full
@pytest.mark.parametrize("text", FIRST)
def test_each_implied_invariant_is_violated_first_by_its_planted_bug(text: str) -> None:
    name, start, _ = FIRST[text]
    expected, bug = law(text), BY_NAME[name]

    with bug.plant():
        broken = (broken_by(violation(bug, seed) or "") for seed in seeds_from(start, bug.within))
        assert any(one is expected for one in broken), f"{name} never breaks the law {text!r} first"


def test_every_invariant_has_a_planted_bug() -> None:
    needed = {law(bug.only) for bug in NEEDED if bug.only is not None} | {law(text) for text in FIRST}

    assert [f"{one.where}: {one.text}" for one in LAWS if one not in needed] == []


def test_every_invariant_is_a_function_of_its_own() -> None:
    """So "each function has a bug that only it catches" is what the tests above say."""
    listed = [one.__name__ for one in (*invariants.STATE_INVARIANTS, *invariants.STEP_INVARIANTS)]
    tree = ast.parse(inspect.getsource(invariants))
    checking = [
        function.name
        for function in tree.body
        if isinstance(function, ast.FunctionDef)
        for call in ast.walk(function)
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Name) and call.func.id == "check"
    ]

    assert sorted(checking) == sorted(listed)
    assert len(set(listed)) == len(listed) >= 15


def test_invariants_are_distinguished_by_their_messages() -> None:
    for one in LAWS:
        said = one.text.replace(GAP, "n1")
        assert [other for other in LAWS if other.is_broken_in(said)] == [one]


def test_disabling_one_invariant_leaves_the_others_enabled() -> None:
    epoch, watermark = law("the epoch went back"), law("the high watermark went back")

    def check(broken: Law) -> None:
        vars(invariants)["check"](False, broken.text)

    with epoch.set_aside():
        check(epoch)
        with pytest.raises(InvariantViolated):
            check(watermark)
    with pytest.raises(InvariantViolated):
        check(epoch)


def test_an_invariant_lookup_rejects_an_ambiguous_or_unknown_prefix() -> None:
    with pytest.raises(ValueError, match="laws begin with"):
        law(GAP)
    with pytest.raises(ValueError, match="0 laws"):
        law("there is no such law")
