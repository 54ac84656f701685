"""The rules agree with the manual, and excuse no effect that they do not name."""

import re

import attrs
import pytest

from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import NO_LEADER
from tests import ROOT
from tests.controller.cluster_state import directory
from tests.e2e.differential import outcomes
from tests.e2e.differential.comparison import EXPIRY, Difference, Event
from tests.e2e.differential.documented import RULES, rows_of
from tests.e2e.differential.effects import Effect, effects_of
from tests.e2e.differential.rules.rule import LISTS, Rules
from tests.e2e.differential.side import Key


def cases_in(text: str) -> dict[str, str]:
    """The text of each table row by its first cell, and of each subsection by its heading."""
    rows = re.findall(r"^\| (?!subject )(.+?) \| (.*)", text, re.MULTILINE)
    return dict(rows + re.findall(r"^### (.+)\n((?:(?!#).*\n)*)", text, re.MULTILINE))


RARE_PAGE = (ROOT / "docs/partition-differences.md").read_text()
CASES = cases_in((ROOT / "docs/differences.md").read_text()) | cases_in(RARE_PAGE)
BOOKKEEPING = cases_in(RARE_PAGE.partition("\n## Differences in epochs and lists of candidates\n")[2])

MOVING = PartitionRegistration(
    replicas=(2, 1),
    directories=(directory(2), directory(1)),
    isr=(2,),
    removing_replicas=(1,),
    adding_replicas=(2,),
    eligible_leader_replicas=(),
    last_known_elr=(),
    leader=2,
    leader_recovery_state=1,
    leader_epoch=1,
    partition_epoch=2,
)
MOVED = attrs.evolve(
    MOVING, replicas=(2,), directories=(directory(2),), removing_replicas=(), adding_replicas=()
)


def after_fence(ours: PartitionRegistration, theirs: PartitionRegistration) -> Difference:
    return Difference(
        event=Event(EXPIRY, 2),
        subject=Key("t", 0),
        before=MOVING,
        image_before=MetadataImage.EMPTY,
        image=MetadataImage.EMPTY,
        ours=outcomes.of_partition(ours),
        theirs=outcomes.of_partition(theirs),
    )


def test_the_manual_describes_every_rule():
    assert {rule.row for rule in RULES} - CASES.keys() == set()


def test_every_rare_case_of_the_manual_has_a_rule():
    assert cases_in(RARE_PAGE).keys() - {rule.row for rule in RULES} == set()


def test_a_rare_case_in_which_only_kafka_has_a_leader_stands_under_that_heading():
    section = RARE_PAGE.partition("\n## A partition can stay offline under Quorate\n")[2].partition("\n## ")[
        0
    ]
    rows = {rule.row for rule in RULES if Effect.ONLY_KAFKA_LEADS in rule.effects} & cases_in(
        RARE_PAGE
    ).keys()

    assert rows
    assert rows - cases_in(section).keys() == set()


def test_bookkeeping_excuses_no_other_leader_replica_set_or_response():
    effects = {effect for rule in RULES if rule.row in BOOKKEEPING for effect in rule.effects}

    assert effects
    assert effects <= {Effect.EPOCHS, Effect.DIRECTORIES, *LISTS}


def test_every_effect_in_which_kafka_does_better_has_its_own_sentence_in_its_row():
    quoted = [(rule.row, sentence) for rule in RULES for sentence in rule.sentences.values()]

    assert [(row, sentence) for row, sentence in quoted if sentence not in CASES[row]] == []
    assert len({sentence for _, sentence in quoted}) == len(quoted) > 0


@pytest.mark.parametrize("effect", [Effect.ONLY_KAFKA_LEADS, Effect.ONLY_KAFKA_KEEPS])
def test_a_rule_cannot_excuse_such_an_effect_without_a_sentence(effect):
    with pytest.raises(ValueError, match="needs a sentence"):
        Rules().add("controlled shutdown", effect)


def test_a_listed_situation_does_not_excuse_an_unlisted_effect():
    offline = {"leader": NO_LEADER}
    listed = after_fence(attrs.evolve(MOVING, **offline), attrs.evolve(MOVED, **offline))
    harmful = after_fence(attrs.evolve(MOVED, **offline), attrs.evolve(MOVING, leader=1, isr=(1,)))

    assert rows_of(listed) == ["An election has completed a reassignment"]
    assert effects_of(harmful) == {Effect.ONLY_KAFKA_LEADS, Effect.ONLY_KAFKA_KEEPS}
    assert rows_of(harmful) == []
