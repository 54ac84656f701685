"""The table of transitions, exhaustively."""

import itertools

import pytest

from quorate.metadata.errors import InvariantViolated
from quorate.raft.core.roles import Candidate, Unattached
from quorate.raft.core.transitions import TRANSITIONS, RoleName, Why, next_role
from tests.paper.rig import CoreRig

ALL = list(itertools.product(RoleName, Why))


@pytest.mark.parametrize(("role", "why"), ALL, ids=lambda part: part.name)
def test_next_role_follows_the_table_and_raises_for_other_pairs(role: RoleName, why: Why) -> None:
    if (role, why) in TRANSITIONS:
        assert next_role(role, why) is TRANSITIONS[role, why]
    else:
        with pytest.raises(InvariantViolated, match=f"a {role.value} replica cannot move on"):
            next_role(role, why)


def test_an_illegal_transition_changes_nothing() -> None:
    rig = CoreRig()
    role, election = rig.core.role, rig.core.election

    with pytest.raises(InvariantViolated):
        rig.core.become(Why.VOTES_WON, Candidate(5_000, {rig.core.id}), election, 2_000)

    assert (rig.core.role, rig.core.election) == (role, election)


def test_a_reason_leads_to_one_role_only() -> None:
    rig = CoreRig()
    role = rig.core.role

    with pytest.raises(InvariantViolated, match="does not make"):
        rig.core.become(Why.LEADER_FOUND, Unattached(None), rig.core.election, 2_000)

    assert rig.core.role is role


def test_every_reason_appears_in_the_transition_table() -> None:
    assert {why for _, why in TRANSITIONS} == set(Why)


def test_only_a_majority_of_pre_votes_or_a_resigning_leader_makes_candidates() -> None:
    into = {why for (_, why), target in TRANSITIONS.items() if target is RoleName.CANDIDATE}
    assert into == {Why.PRE_VOTES_WON, Why.SUCCESSOR, Why.MOVE_REQUESTED}
