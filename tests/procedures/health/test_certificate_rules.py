"""What the leader's conditions about certificates mean for the stop of a voter."""

import attrs
import pytest

from quorate.admin.client.voter_fitness import unreported_certificate_notes
from quorate.procedures.health.certificate_rules import certificate_obstacles
from quorate.server.conditions import Condition, ConditionKind
from tests.admin.client.quorum_views import DOWN, view_of

REJECTS, UNTRIED = ConditionKind.REJECTS_BROKERS, ConditionKind.UNTRIED
KEEPS, UNCHECKED = ConditionKind.KEEPS_NEEDED_CERTIFICATE, ConditionKind.CERTIFICATES_UNCHECKED


def view_with(conditions, kinds="QQQ", **changes):
    reported = frozenset(Condition(kind, id) for kind, ids in conditions.items() for id in ids)
    return attrs.evolve(view_of(kinds, **changes), conditions=reported)


def answer(view, stopping):
    heard = {voter.id for voter in view.voters if voter.error is None} - {stopping}
    match [*certificate_obstacles(view, {stopping}, heard, view.conditions)]:
        case [obstacle]:
            assert "--ignore-certificates" in obstacle.remedy
            return ("no" if obstacle.is_certain else "unknown") + ("" if obstacle.is_lasting else " for now")
        case obstacles:
            assert not obstacles
            return "yes"


@pytest.mark.parametrize(
    ("conditions", "for_leader", "for_follower"),
    [
        ({}, "yes", "yes"),
        ({KEEPS: [1, 2]}, "no", "no"),
        ({KEEPS: [1, 3]}, "no", "yes"),
        ({ConditionKind.REFUSED_STORES: [1, 3]}, "no for now", "yes"),
        ({ConditionKind.REFUSED_STORES: [2, 3]}, "yes", "no for now"),
        ({UNTRIED: [2]}, "yes", "yes"),
        ({UNTRIED: [2, 3]}, "unknown", "yes"),
        ({REJECTS: [1, 2]}, "yes", "yes"),
        ({REJECTS: [2, 3], UNTRIED: [2]}, "no", "yes"),
        ({REJECTS: [2], UNTRIED: [3]}, "unknown", "yes"),
        ({REJECTS: [2], ConditionKind.LOCKS_OUT: [3]}, "no", "yes"),
        ({REJECTS: [2], ConditionKind.FITNESS_UNKNOWN: [3]}, "unknown for now", "yes"),
        ({UNCHECKED: [3]}, "yes", "yes"),
        ({UNCHECKED: [3], UNTRIED: [2]}, "unknown for now", "yes"),
        ({UNCHECKED: [1, 2, 3]}, "unknown for now", "unknown for now"),
        ({ConditionKind.NO_CERTIFICATE_REPORT: [2, 3]}, "yes", "yes"),
    ],
)
def test_the_leader_needs_one_successor_and_no_voter_may_lose_a_needed_certificate(
    conditions, for_leader, for_follower
):
    view = view_with(conditions)

    assert (answer(view, 1), answer(view, 2)) == (for_leader, for_follower)


def test_a_voter_that_is_down_may_stop_and_may_become_a_successor():
    assert answer(view_with({KEEPS: [1, 2]}, v2=DOWN), 2) == "yes"
    assert answer(view_with({REJECTS: [3, 4, 5]}, "QQQQQ", v2=DOWN), 1) == "no for now"


@pytest.mark.parametrize(("unreported", "named"), [([], None), ([3], "voter 3 "), ([1], "voters 2")])
def test_a_note_names_the_successors_whose_certificates_were_not_compared(unreported, named):
    notes = unreported_certificate_notes(view_with({ConditionKind.NO_CERTIFICATE_REPORT: unreported}), {2, 3})

    assert [named in note for note in notes] == ([True] if named else [])
