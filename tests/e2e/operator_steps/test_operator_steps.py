"""A sample of the histories, and the planted bugs. `python -m tests.full` runs 200 histories, and 10 with Kafka."""

import collections
import sys

import pytest

from quorate.controller.mixed.peer_settings import PeerSettings
from tests.e2e.operator_steps.checks import CRASH_IS_HARMLESS, NO_EXIT, RESTART_IS_HARMLESS
from tests.e2e.operator_steps.generator import generate
from tests.e2e.operator_steps.planted_bugs import BUGS
from tests.e2e.operator_steps.run import run_history
from tests.e2e.operator_steps.steps import (
    FIRST_BROKER,
    VOTERS,
    Damage,
    Edit,
    Health,
    History,
    Manner,
    MoveLeader,
    Part,
    Reload,
    Restart,
    Role,
)

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(sys.platform != "linux", reason="the nodes need their own loopback addresses"),
]

_FOLLOWERS = (Role.FIRST_FOLLOWER, Role.SECOND_FOLLOWER)
_BOTH_CAS = tuple(Reload(id, Edit(trusts="AB")) for id in VOTERS)
_NEW_CERTIFICATES = (*_BOTH_CAS, *(Reload(id, Edit(issuer="B")) for id in VOTERS))
_MOVED_VOTERS = (
    *(Restart(id, Edit(moves=True)) for id in (1, 2)),
    MoveLeader(1),
    Restart(3, Edit(moves=True)),
)
_MISTAKES = {
    "no-fallback": (*_NEW_CERTIFICATES, Health()),
    "new-ca-is-trusted": (*_BOTH_CAS, *(Restart(role, Edit(issuer="B")) for role in _FOLLOWERS), Health()),
    "dropped-ca-is-overlooked": (
        *_BOTH_CAS,
        Restart(FIRST_BROKER, Edit(issuer="B")),
        *(Reload(id, Edit(trusts="A")) for id in VOTERS),
        Health(),
    ),
    "any-list-passes": (*_MOVED_VOTERS, Health()),
    "old-damage-is-fatal": (Damage(1, Part.SEGMENT, 0.1), Restart(1), Health(must_pass=True)),
}
"""For each bug, the shortest steps that show it, whoever wins the elections."""


def run_steps(steps, directory, bug=None):
    history = History(
        seed=0,
        brokers=(FIRST_BROKER,),
        shares_address=False,
        sequences=(),
        steps=steps,
        correct_steps=len(steps),
    )
    directory.mkdir(exist_ok=True)
    return run_history(history, directory, bug=bug)


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug", [bug if bug == "no-fallback" else pytest.param(bug, marks=pytest.mark.full) for bug in BUGS]
)
def test_the_checks_fail_with_a_planted_bug_and_pass_without_it(bug, tmp_path):
    planted = run_steps(_MISTAKES[bug], tmp_path / "planted", bug)
    assert planted.rule == (NO_EXIT if bug == "old-damage-is-fatal" else CRASH_IS_HARMLESS), planted.failure

    assert run_steps(_MISTAKES[bug], tmp_path / "shipped").failure is None


@pytest.mark.slow
def test_the_leader_may_stop_only_when_the_brokers_lists_lead_to_a_voter_again(tmp_path):
    stop = Restart(Role.LEADER, manner=Manner.OBEYS)
    repair = Restart(FIRST_BROKER, Edit(lists=VOTERS))

    result = run_steps((*_MOVED_VOTERS, stop, repair, Restart(Role.LEADER)), tmp_path)

    assert result.failure is None
    assert result.counts["ok-to-stop of a controller: no"] == 1
    assert result.counts["ok-to-stop of a controller: yes"] == 4


@pytest.mark.slow
@pytest.mark.parametrize("role", [Role.LEADER, pytest.param(Role.FIRST_FOLLOWER, marks=pytest.mark.full)])
def test_a_controller_that_has_refused_its_files_may_stop_only_when_they_fit_again(role, tmp_path):
    mistake = (Reload(role, Edit(issuer="B")), Restart(role, manner=Manner.OBEYS))
    repair = (Reload(role, Edit(issuer="A")), Restart(role, manner=Manner.OBEYS))

    result = run_steps((*mistake, Restart(Role.SECOND_FOLLOWER), *repair), tmp_path)

    assert result.failure is None
    assert result.counts["ok-to-stop of a controller: no"] == 1
    assert result.counts["ok-to-stop of a controller: yes"] == 2


@pytest.mark.slow
def test_a_follower_gets_no_yes_while_the_leader_cannot_ask_it_for_its_changed_files(tmp_path):
    follower = Role.FIRST_FOLLOWER
    adopted, refused = Reload(follower, Edit(trusts="B", issuer="B")), Reload(follower, Edit(issuer="A"))

    result = run_steps((adopted, refused, Restart(follower, manner=Manner.OBEYS)), tmp_path)

    assert result.failure is None
    assert result.counts["ok-to-stop of a controller: cannot tell"] == 1


@pytest.mark.slow
@pytest.mark.parametrize("role", [Role.LEADER, Role.FIRST_FOLLOWER])
def test_health_fails_as_soon_as_a_restarted_voter_cannot_fetch(role, tmp_path, monkeypatch):
    """A follower has always fetched from the leader just before its stop, and a former leader sometimes has.

    The leader's own connection to the voter would reveal the fault too, but its next attempt may be seconds away.
    """
    monkeypatch.setattr(PeerSettings, "refusals", lambda _: {})

    result = run_steps((Restart(role, Edit(trusts="B")), Health()), tmp_path)

    assert result.failure is None
    assert result.counts["health in a wrong sequence: failed"] == 1


@pytest.mark.slow
def test_health_passes_after_a_generated_change_of_ca(tmp_path):
    history = next(h for h in map(generate, range(12)) if h.sequences == ("correct change of CA by reloads",))

    result = run_history(history, tmp_path)

    assert result.failure is None
    assert (
        result.counts["health after a correct sequence: passed"] == result.counts["kill of the leader"] == 1
    )


def test_200_histories_have_every_kind_of_step():
    histories = [generate(seed) for seed in range(200)]
    steps = [step for history in histories for step in history.steps]
    edits = [step.edit for step in steps if isinstance(step, Reload | Restart)]
    kinds = collections.Counter(type(step) for step in steps)

    assert histories == [generate(seed) for seed in range(200)]
    assert min(kinds[kind] for kind in (Reload, Restart, MoveLeader, Damage, Health)) >= 30
    assert {step.part for step in steps if isinstance(step, Damage)} == {*Part}
    assert {step.manner for step in steps if isinstance(step, Restart)} == {*Manner}
    assert {len(edit.lists) for edit in edits if edit.lists} == {1, 2, 3}
    assert not any(isinstance(step, Reload) and step.node not in (*VOTERS, *Role) for step in steps)


@pytest.mark.full
@pytest.mark.parametrize("bug", [bug for bug in BUGS if bug != "dropped-ca-is-overlooked"])
def test_generated_histories_find_a_planted_bug(bug, tmp_path_factory):
    """The fifth bug needs a rare order of steps, which `_MISTAKES` has."""
    results = (run_history(generate(seed), tmp_path_factory.mktemp("seed"), bug=bug) for seed in range(200))

    assert any(result.rule in (CRASH_IS_HARMLESS, RESTART_IS_HARMLESS, NO_EXIT) for result in results)
