"""A failing world is made smaller, and the printed command is that very world."""

import shlex
from unittest.mock import patch

import pytest

from quorate.metadata.errors import check
from quorate.raft.log import memory
from quorate.sim.kinds import KINDS
from quorate.sim.options import (
    WITHOUT,
    WorldOptions,
    difference,
    generate_plain,
    with_value,
    without,
)
from quorate.sim.world import Outcome, World
from tests.sim import planted_bugs, planted_in_membership
from tests.sim.__main__ import options_of, parse, replay_command
from tests.sim.shrink import law_of, shrink


def failing(worlds: planted_bugs.Worlds) -> tuple[Outcome, WorldOptions]:
    for seed in range(1, 200):
        outcome = World(seed, worlds(seed)).run()
        if outcome.violation is not None:
            return outcome, worlds(seed)
    raise AssertionError("the planted bug stays undetected")


def replayed(command: str) -> Outcome:
    words = shlex.split(command)
    assert words[:3] == ["python", "-m", "tests.sim"]
    arguments = parse([word for word in words[3:] if word != "--trace"])
    world = World(arguments.seed, options_of(arguments.seed, arguments))
    return world.run(arguments.steps)


@pytest.mark.full
def test_a_failing_run_shrinks_to_fewer_faults_and_its_command_replays_it() -> None:
    with planted_bugs.truncation_below_the_high_watermark():
        outcome, options = failing(generate_plain)

        shrunk = shrink(outcome, options, events=50_000)
        again = replayed(replay_command(shrunk.outcome, shrunk.options, "any"))

        assert shrunk.tries > 5
        assert law_of(shrunk.outcome.violation or "") == law_of(outcome.violation or "")
        assert shrunk.outcome.steps < outcome.steps
        faults = [name for name in WITHOUT if without(options, name) != options]
        left = [name for name in WITHOUT if without(shrunk.options, name) != shrunk.options]
        assert len(left) < len(faults)
        assert again.violation == shrunk.outcome.violation
        assert again.events == shrunk.outcome.events


@pytest.mark.full
def test_a_run_that_fails_after_healing_shrinks_to_fewer_steps() -> None:
    with planted_in_membership.removed_too_early():
        options = planted_in_membership.undone_changes
        outcome, drawn = failing(options)
        assert (outcome.violation or "").startswith("after healing")

        shrunk = shrink(outcome, drawn, events=50_000)

    assert shrunk.outcome.steps <= outcome.steps * 3 // 4


def test_a_violation_between_two_events_is_replayed() -> None:
    """No step of a node completes a snapshot."""
    with patch.object(memory._MemorySnapshotWriter, "finish", lambda writer: check(False, "it breaks")):
        options = WorldOptions(snapshot_every_ms=500)
        outcome = World(1, options).run()

        shrunk = shrink(outcome, options, events=0)

        assert shrunk.outcome.steps < outcome.steps
        assert World(1, options).run(shrunk.outcome.steps).violation == outcome.violation == "it breaks"


def test_shrinking_stops_when_its_event_budget_is_spent() -> None:
    with planted_bugs.majority_off_by_one():
        outcome, options = failing(generate_plain)

        shrunk = shrink(outcome, options, events=0)

    assert shrunk.tries == 0
    assert shrunk.options == options


@pytest.mark.parametrize("seed", range(30))
def test_the_command_line_can_express_the_options_of_any_seed(seed: int) -> None:
    """From what one seed means to what another one means: nearly everything differs."""
    drawn, wanted = KINDS["any"](seed), KINDS["any"](seed + 1000)

    arguments = parse(["--seed", str(seed), *shlex.split(difference(drawn, wanted))])

    assert options_of(seed, arguments) == wanted


def test_each_named_fault_is_off_by_default() -> None:
    plain = WorldOptions()

    assert [name for name in WITHOUT if without(plain, name) != plain] == []


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--without", "pauses"], "no fault is called 'pauses'"),
        (["--set", "voter=3"], "no option 'voter'"),
        (["--set", "voters='three'"], "voters takes a value like 3, not 'three'"),
        (["--set", "voters"], "sets nothing"),
        (["--html", "x.html", "--count", "2"], "--html shows one world"),
    ],
)
def test_invalid_arguments_are_refused_with_the_valid_choices(
    words: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        parse(words)

    assert said in capsys.readouterr().err


def test_the_old_shrink_s_flag_maps_to_the_event_budget() -> None:
    assert parse(["--shrink-s", "30"]).shrink_events == parse([]).shrink_events


def test_with_value_sets_an_option_by_name() -> None:
    assert with_value(WorldOptions(), "delay_ms", (1, 5)).delay_ms == (1, 5)
    assert with_value(WorldOptions(), "crash_every_ms", 10).crash_every_ms == 10


def test_a_violation_is_identified_regardless_of_node_and_epoch() -> None:
    assert law_of("n1 leads epoch 3 and is not a voter") == law_of("n20 leads epoch 4 and is not a voter")
    assert law_of("n1 leads epoch 3 and is not a voter") != law_of("n1 leads epoch 3 without records")
