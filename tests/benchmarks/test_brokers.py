"""`benchmarks brokers`: its loads run on real controllers, a failed load is noticed, and its tables are right."""

import pytest

from benchmarks.__main__ import BENCHMARKS, parse
from benchmarks.brokers import options, report, rounds
from benchmarks.brokers.loads import LOADS
from benchmarks.brokers.swarm import Swarm
from benchmarks.load import LoadFailed
from benchmarks.options import InvalidOptions

SMALL = "--sides quorate --brokers 4 --partitions 100 --restarts 2 --seconds 1 --times 1"


def _arguments(words):
    return parse(["brokers", *words.split()])


@pytest.mark.slow
async def test_every_load_completes_on_real_controllers(tmp_path):
    results = await BENCHMARKS["brokers"].run(tmp_path, _arguments(SMALL))

    figures = {load: by_side["quorate"][0] for load, by_side in results["loads"].items()}
    assert {load: one["units"] for load, one in figures.items()} == {
        "large-storm": 200,
        "small-storm": 200,
        "config": 10,
        "producer-ids": 10,
        "rolling-restart": 2,
        "idle": 1,
        "cold-start": 1,
    }
    assert all(one["fetches"] >= 4 for load, one in figures.items() if load != "idle")
    assert figures["cold-start"]["cpu_s"] > 0
    assert all(f"`{load}`" in BENCHMARKS["brokers"].text(results) for load in LOADS)


@pytest.mark.slow
async def test_a_storm_whose_changes_are_rejected_fails(tmp_path, monkeypatch):
    epochs = Swarm.epochs
    monkeypatch.setattr(Swarm, "epochs", lambda swarm: epochs(swarm) | {102: 0})

    with pytest.RaisesGroup(
        pytest.RaisesExc(LoadFailed, match="ISR changes were rejected: ineligible_replica"),
        flatten_subgroups=True,
    ):
        await rounds.run(tmp_path, options.plan(_arguments(f"{SMALL} --loads small-storm")))


def test_the_tables_have_medians_ranges_and_ratios():
    def side(*cpu_times, compiling_s=0.0):
        return [
            {"cpu_s": cpu_s, "compiling_s": compiling_s, "units": 100_000, "fetches": 4_000}
            for cpu_s in cpu_times
        ]

    text = report.tables({"large-storm": {"new": side(3.0, 9.0, 4.0), "kafka": side(8.0, compiling_s=2.0)}})

    assert [line for line in text.splitlines() if "large-storm" in line] == [
        "| `large-storm`, µs for an ISR change | 40.0 (30.0 to 90.0) | 80.0 | 0.50 |",
        "| `large-storm` | 4,000 (4,000 to 4,000) | 4,000 | 1.00 |",
        "| `large-storm` | 0 (0 to 0) | 25 |  |",
    ]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--brokers 2", "at least 3"),
        ("--brokers 3", "--restarts must be less"),
        ("--partitions 70", "a multiple of 50"),
        ("--set key", "KEY=VALUE"),
    ],
)
def test_invalid_options_are_rejected(words, message):
    with pytest.raises(InvalidOptions, match=message):
        options.plan(_arguments(words))
