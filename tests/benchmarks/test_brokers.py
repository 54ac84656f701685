"""`benchmarks brokers`: its loads run on real controllers, a failed load is noticed, and its tables are right."""

import socket

import pytest
import trio

from benchmarks.__main__ import BENCHMARKS, parse
from benchmarks.brokers import loads, options, report, rounds
from benchmarks.brokers.loads import LOADS
from benchmarks.brokers.swarm import Swarm
from benchmarks.controllers.brokers import Broker
from benchmarks.controllers.channel import Channel, Controllers
from benchmarks.controllers.fetcher import Batch, Fetcher
from benchmarks.load import LoadFailed
from benchmarks.options import InvalidOptions
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.metadata.protocol.raft import FetchRequest
from quorate.network.ports import LOOPBACK

SMALL = "--sides quorate --brokers 6 --partitions 100 --restarts 2 --seconds 0.5 --times 1"


def _arguments(words):
    return parse(["brokers", *words.split()])


@pytest.mark.full
async def test_every_load_completes_on_real_controllers(tmp_path):
    results = await BENCHMARKS["brokers"].run(tmp_path, _arguments(SMALL))

    figures = {load: by_side["quorate"][0] for load, by_side in results["loads"].items()}
    timed = {load: figures.pop(load) for load in ("config-in-storm", "delivery")}
    assert {load: one["units"] for load, one in figures.items()} == {
        "first-storm": 200,
        "large-storm": 200,
        "small-storm": 200,
        "config": 5,
        "producer-ids": 5,
        "rolling-restart": 2,
        "idle": 0.5,
        "cold-start": 1,
    }
    assert all(one["fetches"] >= 6 for load, one in figures.items() if load != "idle")
    assert all(one["cpu_s"] > 0 for one in figures.values())
    assert figures["large-storm"]["follower_s"] > 0
    assert 0 < figures["small-storm"]["median_ms"] < figures["small-storm"]["p99_ms"]
    assert [len(waits) for waits in timed.values()] == [2, 6]
    assert all(f"`{load}`" in BENCHMARKS["brokers"].text(results) for load in LOADS)


@pytest.mark.slow
async def test_brokers_that_listen_before_they_register_are_not_probed_and_fail_the_run(
    tmp_path, monkeypatch
):
    register = Broker.register

    async def register_behind_a_proxy(broker):
        with socket.create_server((LOOPBACK, broker._listener.port)):
            await register(broker)

    monkeypatch.setattr(Broker, "register", register_behind_a_proxy)
    monkeypatch.setattr("benchmarks.brokers.swarm._PROBED_WITHIN_S", 2)

    with pytest.RaisesGroup(pytest.RaisesExc(LoadFailed, match="first probe"), flatten_subgroups=True):
        await rounds.run(tmp_path, options.plan(_arguments(f"{SMALL} --loads idle")))


async def test_a_delivery_ends_at_the_batch_with_the_marker_and_ignores_earlier_ones():
    fetcher = Fetcher(Controllers({}, 1), [1], "cluster", 101)
    fetcher._commit([Batch(3, 1, b"marker")])
    fetcher._commit([Batch(5, 1, b"other")])
    fetcher._commit([Batch(7, 1, b"other"), Batch(9, 1, b"a marker"), Batch(12, 1, b"other")])

    assert await fetcher.offset_of(b"marker", start=1) == 8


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
        conditions = {"units": 100_000, "fetches": 4_000, "probes": 20, "compiling_s": compiling_s}
        return [
            {"cpu_s": cpu_s, "follower_s": 1.0, "seconds": 2.0, "p99_ms": 10 * cpu_s, **conditions}
            for cpu_s in cpu_times
        ]

    measured = {"new": side(3.0, 9.0, 4.0), "kafka": side(8.0, compiling_s=2.0)}
    lines = report.tables({"first-storm": measured, "large-storm": measured}).splitlines()

    assert lines[2] == (
        "| `first-storm` | µs for an ISR change, with JIT compilers | 40.0 (30.0 to 90.0) | 100 | 0.40 |"
    )
    assert [line for line in lines if "large-storm" in line] == [
        "| `large-storm` | µs for an ISR change | 40.0 (30.0 to 90.0) | 80.0 | 0.50 |",
        "| `large-storm` | µs for an ISR change | 10.0 (10.0 to 10.0) | 10.0 | 1.00 |",
        "| `large-storm` | the whole load, s | 2.0 (2.0 to 2.0) | 2.0 | 1.00 |",
        "| `large-storm` | AlterPartition, 99th percentile, ms | 40.0 (30.0 to 90.0) | 80.0 | 0.50 |",
        "| `large-storm` | Fetch requests | 4,000 (4,000 to 4,000) | 4,000 | 1.00 |",
        "| `large-storm` | probes | 20 (20 to 20) | 20 | 1.00 |",
        "| `large-storm` | JIT compilers beside the leader's time, % | 0 (0 to 0) | 25 |  |",
    ]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--brokers 2", "at least 3"),
        ("--brokers 3", "--restarts must be less"),
        ("--kafka 3.9.2", "4.0 or later"),
        ("--seconds 0", "must be positive"),
        ("--set key", "KEY=VALUE"),
    ],
)
def test_invalid_options_are_rejected(words, message):
    with pytest.raises(InvalidOptions, match=message):
        options.plan(_arguments(words))
