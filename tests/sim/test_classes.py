"""The table of bug classes: complete, and the page says what is declared."""

from typing import Final

import pytest

from tests.scenarios.runner import scenarios
from tests.sim.all_bugs import BUGS, BY_NAME
from tests.sim.classes import CLASSES, PAGE, BugClass, page, seeds_on

AGAIN: Final = "python -m tests.sim.classes --rewrite"


def test_every_bug_class_has_a_planted_bug() -> None:
    assert [one.number for one in CLASSES] == list(range(1, 36))
    assert [one.number for one in CLASSES if not one.bugs] == []


@pytest.mark.parametrize("one", CLASSES, ids=lambda one: str(one.number))
def test_bug_classes_cite_existing_bugs_and_transcripts(one: BugClass) -> None:
    assert [name for name in one.bugs if name not in BY_NAME] == []
    assert set(one.transcripts) <= {path.stem for path in scenarios()}
    assert one.seen_in


def test_every_planted_bug_belongs_to_a_class_or_an_invariant() -> None:
    in_classes = {name for one in CLASSES for name in one.bugs}

    assert [bug.name for bug in BUGS if bug.name not in in_classes and bug.only is None] == SPARE


SPARE: Final = ["vote_without_comparing_logs"]
"""The rule that all of Raft rests on (5.4.1): nobody we know of has got it wrong."""


def test_the_bug_classes_page_is_current_and_its_seeds_are_within_bounds() -> None:
    text = PAGE.read_text()
    seeds = seeds_on(text)

    assert text == page({**dict.fromkeys(BY_NAME, 0), **seeds}), AGAIN
    shown = {name for one in CLASSES for name in one.bugs} | {
        bug.name for bug in BUGS if bug.only is not None
    }
    assert seeds.keys() == shown, AGAIN
    assert [name for name, seed in seeds.items() if not 1 <= seed <= BY_NAME[name].within] == []
