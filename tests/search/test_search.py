"""The real core passes the search, and the search merges only states that behave alike."""

import attrs
import pytest

from quorate.raft.core import role_parts, roles, state
from tests.search import objects
from tests.search.__main__ import main
from tests.search.models import IN_CI, MODELS, STATES_IN_CI, Model
from tests.search.process import BACKOFFS, TIMEOUTS, Disk, Process
from tests.search.search import search
from tests.search.voters import Voter, Voters

TINY = Model(last_epoch=1, writes=1)


@pytest.mark.slow
@pytest.mark.parametrize("name", IN_CI)
def test_no_short_history_violates_an_invariant(name):
    result = search(MODELS[name], max_states=STATES_IN_CI)
    assert result.violated is None, str(result)
    assert result.states > 10_000, "the voters no longer get far"


@pytest.mark.full
@pytest.mark.parametrize("name", MODELS)
def test_no_state_violates_an_invariant(name):
    result = search(MODELS[name])
    assert result.is_complete, str(result)


@pytest.mark.slow
def test_requests_move_the_leadership_in_both_ways_and_violate_no_invariant(monkeypatch):
    step, notes = Process._step, set()

    def step_and_note(process, event):
        step(process, event)
        notes.update(note.rpartition(": ")[2] for note in process.core.effects.notes)

    monkeypatch.setattr(Process, "_step", step_and_note)
    result = search(MODELS["move-leader"], max_states=20_000)

    assert result.violated is None, str(result)
    assert {"an operator asked it to lead", "an operator asked for controller 2"} <= notes


def test_command_searches_a_write_in_one_epoch(capsys):
    assert main(["elections", "--last-epoch", "1", "--writes", "1"]) == 0
    assert "no violation in all" in capsys.readouterr().out


def test_command_fails_if_the_search_is_incomplete(capsys):
    assert main(["elections", "--max-states", "10"]) == 1
    assert "INCOMPLETE" in capsys.readouterr().out


def test_every_named_field_exists():
    classes = [
        kind for module in (role_parts, roles, state) for kind in vars(module).values() if attrs.has(kind)
    ]
    names = {field.name for kind in classes for field in attrs.fields(kind)}
    names |= {name for _, name, _ in objects.fields(Process(0, Disk()).core)}
    assert (objects.IGNORED | TIMEOUTS | BACKOFFS) - names == set()


def test_form_includes_new_fields_and_those_that_equality_skips():
    original, forms = Process(0, Disk()), objects.Forms()
    extended, lost = original.fork(), original.fork()
    assert lost.form(forms) == original.form(forms)
    extended.core.new_field = 1
    lost.core.election = attrs.evolve(lost.core.election, has_lost_log=True)
    assert len({process.form(forms) for process in (original, extended, lost)}) == 3


def wrongly_merged(model: Model, monkeypatch) -> list[str]:
    """Repeats each step of a search on the last process that was merged into its state, and lists the differences."""
    state_of, step, last_merged, steps = Voters._state_of, Voters._step, {}, []

    def record_state(voters, process):
        voter = state_of(voters, process)
        last_merged[voter] = process
        return voter

    def record_step(voters, voter, event, source=None, message=None):
        result = step(voters, voter, event, source, message)
        steps.append((voters, voter, event, source, message, result))
        return result

    with monkeypatch.context() as patch:
        patch.setattr(Voters, "_state_of", record_state)
        patch.setattr(Voters, "_step", record_step)
        search(model)
    differences = []
    for voters, voter, event, source, message, result in steps:
        merged = Voter(last_merged[voter], voter.form, voters._number)
        pairs = zip(sorted(voter.requests), sorted(merged.requests), strict=False)
        correlations = {own[-1]: other[-1] for own, other in pairs}
        if step(voters, merged, event, correlations.get(source, source), message) != result:
            differences.append(f"{event.__name__} of {voter}")
    return differences


@pytest.mark.parametrize(
    "model",
    [
        pytest.param(TINY, id="tiny", marks=pytest.mark.slow),
        *[pytest.param(MODELS[name], id=name, marks=pytest.mark.full) for name in ("reformat", "revert")],
    ],
)
def test_ignored_fields_change_no_step(model, monkeypatch):
    assert wrongly_merged(model, monkeypatch) == []


@pytest.mark.slow
def test_ignoring_a_field_that_matters_changes_a_step(monkeypatch):
    monkeypatch.setattr(objects, "IGNORED", objects.IGNORED | {"has_fetched"})
    assert wrongly_merged(TINY, monkeypatch)
