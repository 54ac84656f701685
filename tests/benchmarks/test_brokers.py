"""`benchmarks brokers`: its loads run on real controllers, a failed load is noticed, and its tables are right."""

import pytest
import trio

from benchmarks.__main__ import BENCHMARKS, parse
from benchmarks.brokers import loads, options, report, rounds
from benchmarks.brokers.loads import LOADS
from benchmarks.brokers.swarm import Swarm
from benchmarks.controllers.channel import Channel
from benchmarks.load import LoadFailed
from benchmarks.options import InvalidOptions
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.metadata.protocol.raft import FetchRequest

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


@pytest.mark.slow
@pytest.mark.parametrize(
    ("late", "message"),
    [
        (None, "broker 102 was fenced"),
        pytest.param(FetchRequest, "a Fetch request took more than 2 s", marks=pytest.mark.full),
        (BrokerHeartbeatRequest, "a BrokerHeartbeat request took more than 2 s"),
    ],
)
async def test_a_cold_start_fails_at_a_timeout_or_a_fence(tmp_path, monkeypatch, late, message):
    start_brokers, exchange = Swarm.start_brokers, Channel._exchange

    async def unanswered(channel, frame, node):
        if int.from_bytes(frame[4:6]) == late.api_key:
            await trio.sleep_forever()
        return await exchange(channel, frame, node)

    async def disturbed(swarm):
        if late is not None:
            monkeypatch.setattr(Channel, "_exchange", unanswered)
        await start_brokers(swarm)
        swarm.serving.clear()  # so that no heartbeat sees the fence
        await swarm.brokers[102].fence()
        await swarm.brokers[102].unfence()

    async def cold_start(swarm, sizes):
        monkeypatch.setattr(Swarm, "start_brokers", disturbed)
        return await loads.cold_start(swarm, sizes)

    monkeypatch.setitem(LOADS, "cold-start", LOADS["cold-start"]._replace(run=cold_start))
    with pytest.raises(ExceptionGroup) as caught:
        await rounds.run(tmp_path, options.plan(_arguments(f"{SMALL} --loads cold-start")))
    assert caught.group_contains(LoadFailed, match=message)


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
