"""Fresh histories in lock-step with Kafka's controller classes, and the bugs that such histories must find."""

import pytest

from tests.e2e.conftest import needs
from tests.e2e.differential.lockstep.history import LEVELS, run_history
from tests.e2e.differential.lockstep.oracle import running_oracle
from tests.e2e.differential.lockstep.planted import BUGS
from tests.e2e.differential.lockstep.tally import Tally, add_up
from tests.e2e.differential.plan import fresh_seed

pytestmark = pytest.mark.e2e

HISTORIES = 19
"""So many consecutive seeds have every level."""
HISTORIES_FOR_A_BUG = 200


@pytest.fixture(scope="module")
def oracle():
    for program in ("javac", "mvn"):
        needs(program)
    with running_oracle() as running:
        yield running


def run_histories(oracle, first_seed: int) -> Tally:
    total = Tally()
    for seed in range(first_seed, first_seed + HISTORIES):
        total.add(run_history(seed, oracle))
    return total


@pytest.mark.slow
def test_fresh_histories_at_every_level_differ_only_as_documented(oracle):
    first_seed = fresh_seed()
    print(f"first seed: {first_seed}")

    tally = run_histories(oracle, first_seed)

    assert not tally.unexplained, str(tally)
    assert sorted(map(int, tally.levels)) == [*LEVELS]


@pytest.mark.full
def test_histories_reach_every_kind_of_change_of_controller_and_of_deciding_sooner(oracle):
    tally = run_histories(oracle, 0)

    assert not tally.unexplained, str(tally)
    assert set(+tally.counts) >= {
        "failovers",
        "snapshots",
        "histories in a mixed quorum",
        "steps that continued from Kafka's records",
        "early fences",
        "requests that were queued together",
        "registrations within a session",
        "decisions that a mark may have changed",
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "effect"),
    [
        ("fenced-follower-joins", "the ISR"),
        ("stale-epoch-counts", "the response"),
        ("crash-counts-as-clean", "the eligible replicas"),
        pytest.param("fence-ends-reassignment", "only Kafka keeps a replica", marks=pytest.mark.full),
        pytest.param("kafka-gets-successors", "only Quorate has a leader", marks=pytest.mark.full),
    ],
)
def test_histories_find_a_planted_bug(oracle, name, effect):
    bug = BUGS[name]

    def shows_effect(seed: int) -> bool:
        return any(effect in kind for kind in run_history(seed, oracle).unexplained)

    with bug.planted():
        seed = next(filter(shows_effect, range(bug.seed, bug.seed + HISTORIES_FOR_A_BUG)), None)

    assert seed is not None
    assert not shows_effect(seed)


def test_runs_add_up_and_a_repeated_seed_counts_once(tmp_path):
    histories = [
        Tally(seeds=[1], counts={"steps": 10}, unexplained={"a failover: the ISR": 1}),
        Tally(seeds=[2], counts={"steps": 20}, unexplained={"a failover: the epochs": 2}),
        Tally(seeds=[1], counts={"steps": 11}),
    ]
    (tmp_path / "results").write_text("".join(history.as_line() for history in histories))

    total = add_up(tmp_path / "results")

    assert (total.seeds, total.counts["steps"], total.unexplained) == (
        [1, 2],
        31,
        {"a failover: the epochs": 2},
    )
