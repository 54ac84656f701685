"""Histories beside Kafka's controller: a fresh one in CI, and fixed ones for coverage and planted bugs."""

import pathlib
import subprocess
import sys

import pytest

from tests.e2e.conftest import needs
from tests.e2e.differential.comparison import KAFKA_FAILED
from tests.e2e.differential.controllers import kafka_jvm
from tests.e2e.differential.history import WEIGHTS, run_history
from tests.e2e.differential.plan import draw_plan, fresh_seed
from tests.e2e.differential.planted import BUGS, planted
from tests.e2e.differential.steps import lifecycle, placement
from tests.e2e.differential.world import World
from tests.e2e.java.artifacts import VERSIONS

pytestmark = pytest.mark.e2e

ROOT = pathlib.Path(__file__).parents[3]
AT_LEVEL_21, WITH_ELIGIBLE_REPLICAS = draw_plan(0), draw_plan(1)
"""Both have three brokers."""


@pytest.fixture(scope="module")
def java():
    for program in ("java", "mvn"):
        needs(program)


@pytest.fixture(scope="module")
def jvm(java, tmp_path_factory):
    with kafka_jvm(VERSIONS[-1], tmp_path_factory.mktemp("differential") / "kafka.log") as running:
        yield running


@pytest.mark.slow
def test_a_fresh_history_with_every_step_differs_only_as_documented(jvm, tmp_path):
    plan = draw_plan(fresh_seed())
    print(f"seed {plan.seed}")
    steps = [one for step in WEIGHTS for one in (step, lifecycle.start_stopped)]

    report = run_history(plan, steps, jvm, tmp_path)

    assert report.failures == [], report
    assert report.early_end is None or report.early_end.startswith(KAFKA_FAILED), report


async def restart_last_of_all_to_crash(world: World) -> None:
    for broker in world.brokers.values():
        await lifecycle.kill(world, broker)
    await lifecycle.start(world, broker)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "plan", "steps", "finding"),
    [
        (
            "retired-disk",
            WITH_ELIGIBLE_REPLICAS,
            [lifecycle.retire_empty_disk],
            "eligible_leader_replicas: ours set()",
        ),
        (
            "overtaking-restart",
            AT_LEVEL_21,
            [restart_last_of_all_to_crash],
            "only Kafka has a complete leader",
        ),
        (
            "stopped-broker",
            AT_LEVEL_21,
            [lifecycle.shut_down, *[placement.place_topic] * 3],
            "invalid_replication_factor",
        ),
    ],
)
@pytest.mark.full
def test_a_short_history_finds_a_planted_bug(jvm, tmp_path, bug, plan, steps, finding):
    with planted(bug):
        report = run_history(plan, steps, jvm, tmp_path)

    assert finding in "\n".join(report.failures)


def command(*options: object) -> subprocess.CompletedProcess[str]:
    words = [sys.executable, "-m", "tests.e2e.differential", *map(str, options)]
    return subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.full
def test_forty_histories_differ_only_as_documented_and_reach_every_method_without_a_reason(java, tmp_path):
    done = command("--seed", 0, "--count", 40, "--coverage", tmp_path)

    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.full
@pytest.mark.parametrize("bug", BUGS)
def test_drawn_histories_find_a_planted_bug(java, bug):
    done = command("--seed", 0, "--count", 6, "--plant", bug)

    assert done.returncode == 1
    assert "6 histories beside Kafka" in done.stdout, done.stderr
