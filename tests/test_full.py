"""`python -m tests.full`: its steps and its exit code."""

import subprocess
import sys

import pytest

from tests import full

ONLY_TWO_STEPS = ("--fuzz-seconds", "0", "--fault-minutes", "0", "--clusters", "0")
ONLY_TWO_STEPS += ("--no-kafka-suites", "--no-zookeeper-suite", "--no-kubernetes", "--no-machine")


def test_the_matrix_runs_pytest_at_full_size_without_skips_and_then_the_fuzzer_and_the_faults() -> None:
    tests, _, _, _, failover, mixed, drift, static, *later = full.matrix(first_seed=3, seeds=2_000)
    bootstrap, first_start, damage, model, fuzzer, faults, overload, *with_kafka = later
    contest, on_apache, one_of_ours, two_of_ours, swaps, *later = with_kafka
    brokers, old_brokers, moves, operator, operator_with_kafka, sweep, own_sweep, *later = later
    differential, old_differential, lockstep, *later = later
    offline, disasters, *suites, zookeeper, kubernetes, machine = later

    assert tests.words == (sys.executable, "-m", "pytest", "--ignore=tests/machine")
    assert tests.environment == {"TESTS_FULL": "1", "TESTS_NO_SKIP": "1"}
    assert mixed.words[2:] == ("tests.sim", "--seed", "3", "--count", "400", "--kind", "mixed")
    assert drift.words == (*mixed.words[:-1], "drift")
    assert static.words == (*mixed.words[:-1], "static")
    assert bootstrap.words == (*mixed.words[:-1], "bootstrap")
    assert first_start.words == (*mixed.words[:-1], "first-start")
    assert damage.words == (*mixed.words[:-1], "damage")
    assert failover.words == (*mixed.words[:-1], "failover")
    assert model.words[2:] == ("tests.controller.model", "--seed", "3", "--count", "1000")
    assert fuzzer.words == ("env", "python3.14", "-m", "tests.fuzz", "--seconds", "300")
    assert faults.words[2:] == ("tests.e2e.ensemble_faults", "--minutes", "10", "--seed", "3")
    assert overload.words == (*faults.words, "--overload")
    assert contest.words[2:4] == ("tests.e2e.contest", "--heavy")
    assert contest.words[4:] == ("--minutes", "10", "--seed", "3", "--server", "quorate")
    assert on_apache.words == (*contest.words[:-1], "apache")
    assert one_of_ours.words[2:] == ("tests.e2e.mixed", "--minutes", "10", "--seed", "3", "--ours", "1")
    assert two_of_ours.words == (*one_of_ours.words[:-1], "2")
    assert swaps.words == (*one_of_ours.words[:-2], "--static")
    assert brokers.words[2:] == ("tests.e2e.broker_faults", "--minutes", "10", "--seed", "3")
    assert old_brokers.words == (*brokers.words, "--kafka", "3.9.2")
    assert moves.words == (*brokers.words, "--controllers", "mixed", "--extra-moves", "2")
    assert operator.words[2:] == ("tests.e2e.operator_steps", "--seed", "3", "--count", "200")
    assert operator_with_kafka.words == (*operator.words[:-1], "10", "--kafka", "4.4.0")
    assert sweep.words[2:] == ("tests.e2e.sweep", "--others", "kafka")
    assert own_sweep.words == (*sweep.words[:-1], "quorate")
    assert differential.words[2:] == ("tests.e2e.differential", "--count", "40", "--seed", "3")
    assert old_differential.words[3:] == ("--count", "10", "--kafka", "3.9.2", "--seed", "3")
    assert lockstep.words[2:] == ("tests.e2e.differential.lockstep", "--steps", "1000000", "--seed", "3")
    assert offline.words[2:] == ("tests.e2e.offline", "--seed", "0", "--count", "12")
    assert disasters.words[2:] == ("tests.e2e.disasters", "--seed", "0", "--count", "30")
    assert [run.words[2:4] for run in suites] == [
        ("tests.e2e.kafka_suites", part) for part in ("whole", "kills")
    ]
    assert zookeeper.words[2:] == ("tests.e2e.zookeeper_suite", "--tries", "3")
    assert kubernetes.words[2:] == ("tests.deploy.kubernetes",)
    assert machine.words[2:] == ("tests.machine",)


@pytest.mark.full
def test_the_matrix_passes_its_seeds_to_the_simulator(capfd: pytest.CaptureFixture[str]) -> None:
    """The real simulator, with few seeds; pytest is only asked for its version."""
    code = full.main(["--first-seed", "11", "--seeds", "2", *ONLY_TWO_STEPS, "--", "--version"])

    said = capfd.readouterr()
    assert code == 0, said
    assert "seed 11:" in said.out
    assert "seed 12:" in said.out
    assert said.out.count("          ok  ") == 12


@pytest.mark.slow
@pytest.mark.parametrize(("steps", "passing"), [(2, 1), pytest.param(None, 11, marks=pytest.mark.full)])
def test_the_matrix_continues_after_a_failure_and_exits_with_the_highest_code(
    capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, steps: int | None, passing: int
) -> None:
    matrix = full.matrix
    monkeypatch.setattr(full, "matrix", lambda *args, **options: matrix(*args, **options)[:steps])

    code = full.main(["--first-seed", "11", "--seeds", "1", *ONLY_TWO_STEPS, "--", "--no-such-option"])

    said = capfd.readouterr()
    assert code == 4  # pytest's "usage"
    assert "exit code 4" in said.out
    assert "seed 11:" in said.out
    assert said.out.count("          ok  ") == passing


def test_a_step_that_a_signal_ended_counts_as_a_failure() -> None:
    assert full.worst([0, -9]) == 1
    assert full.worst([0, 0]) == 0


def test_the_shards_together_run_each_step_once(monkeypatch) -> None:
    commands = []

    def run(command, **_):
        commands.append(command)
        return subprocess.CompletedProcess(command, 0)

    monkeypatch.setattr(full.subprocess, "run", run)
    for number in range(1, 13):
        full.main(["--first-seed", "3", "--shard", f"{number}/12"])

    assert sorted(commands) == sorted(step.words for step in full.matrix(3, full.SEEDS))


@pytest.mark.parametrize("shard", ["0/3", "4/3", "3", "a/b"])
def test_an_invalid_shard_is_a_usage_error(shard) -> None:
    with pytest.raises(SystemExit, match="2"):
        full.main(["--shard", shard])
