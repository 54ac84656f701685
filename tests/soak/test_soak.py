"""The judgement alone, always; a short soak in the full matrix."""

import os
import pathlib
import random

import pytest

from tests.soak.controllers import controllers
from tests.soak.ensemble import ensemble
from tests.soak.judgement import Bound, Verdict, judge, profile, table
from tests.soak.running import soak
from tests.soak.sampling import FILES, MEMORY, THREADS, measure

MEMORY_BOUND = Bound(quantity=MEMORY, unit="MiB", per_hour=16, noise=8)


def series(
    per_hour: float, minutes: float = 60, start: float = 100, jitter: float = 2.0
) -> list[tuple[float, float]]:
    rng = random.Random(4)
    count = int(minutes * 30)
    return [(2.0 * n, start + per_hour * 2.0 * n / 3600 + rng.uniform(-jitter, jitter)) for n in range(count)]


def judged(
    samples: list[tuple[float, float]], bound: Bound = MEMORY_BOUND, warm_up_s: float = 600
) -> Verdict:
    verdict = judge("one", bound, samples, warm_up_s)
    assert verdict is not None
    return verdict


@pytest.mark.parametrize("per_hour", [20, 60, 1000])
def test_a_soak_fails_on_steady_growth(per_hour: float) -> None:
    verdict = judged(series(per_hour))
    assert verdict.problem is not None
    assert "grows" in verdict.problem
    assert abs(verdict.per_hour - per_hour) < 2


@pytest.mark.parametrize("per_hour", [-50, 0, 5, 14])
def test_a_soak_passes_on_growth_within_the_bound(per_hour: float) -> None:
    assert judged(series(per_hour)).problem is None


def test_a_short_soak_fails_on_a_leak_and_not_on_noise() -> None:
    assert judged(series(60, minutes=4), warm_up_s=60).problem is None
    assert judged(series(600, minutes=4), warm_up_s=60).problem is not None


def test_growth_during_the_warm_up_is_ignored() -> None:
    samples = [(at, value - (60 if at < 300 else 0)) for at, value in series(0)]
    assert judged(samples, warm_up_s=600).problem is None
    assert judged(samples, warm_up_s=0).problem is not None


def test_a_sample_above_the_absolute_limit_fails_the_soak() -> None:
    bound = Bound(quantity="directory", unit="MiB", per_hour=float("inf"), noise=0, at_most=101)
    assert judged(series(0, jitter=0.5), bound).problem is None
    assert judged(series(0, jitter=2.0), bound).problem == "above 101 MiB"


def test_too_few_samples_give_no_verdict() -> None:
    assert judge("one", MEMORY_BOUND, series(1000)[:9], 0) is None


def test_the_soak_table_has_a_line_for_each_verdict() -> None:
    lines = table([judged(series(0)).row(), judged(series(100)).row()]).splitlines()
    assert [line.split()[-1] for line in lines[:2]] == ["VERDICT", "ok"]
    assert "grows" in lines[2]


def test_sampling_measures_memory_threads_files_and_directory_size(tmp_path: pathlib.Path) -> None:
    (tmp_path / "file").write_bytes(b"x" * 100_000)
    taken = measure(os.getpid(), tmp_path)
    assert taken[MEMORY] > 5
    assert taken[THREADS] >= 1
    with (tmp_path / "file").open():
        assert measure(os.getpid(), tmp_path)[FILES] == taken[FILES] + 1
    assert 0.09 < taken["directory"] < 0.2


def test_the_profile_shows_a_step_and_ignores_a_spike() -> None:
    assert profile(list(enumerate([1, 9, 1, 1, 1, 1, 4, 4, 4])), 3) == [1, 1, 4]


@pytest.mark.e2e
@pytest.mark.full
@pytest.mark.parametrize("launch", [controllers, ensemble])
async def test_fifteen_minutes_of_load_leave_nothing_behind(tmp_path: pathlib.Path, launch) -> None:
    async with launch(tmp_path, rate=100) as target:
        result = await soak(target, minutes=15)

    assert result.load.counts["restarts"] >= 2
    assert result.load.counts["reset connections"] >= 1000
    assert result.verdicts
    for verdict in result.verdicts:
        if verdict.bound.quantity == MEMORY:  # minutes are too short for the hourly bound
            assert verdict.growth <= MEMORY_BOUND.noise, verdict
        else:
            assert verdict.problem is None, verdict
