"""The benchmark `stall`: its measure, its check for lost messages, its table, and a short real run."""

import re
from collections import Counter

import pytest

from benchmarks import move_leader
from benchmarks.__main__ import parse
from benchmarks.load import LoadFailed
from benchmarks.options import InvalidOptions
from benchmarks.stall import options
from benchmarks.stall.producers import Message, check_stored_once, longest_gap, written_partitions
from benchmarks.stall.rounds import NO_FAULT
from tests.e2e.conftest import needs

FIRST, SECOND = Message("java", 0, 0), Message("java", 0, 1)


def test_a_stall_begins_no_earlier_than_the_fault():
    assert longest_gap([0, 50, 59, 60], since=51) == 8


def test_an_acknowledgement_just_after_the_fault_does_not_end_the_stall():
    assert longest_gap([52, 61, 62], since=51) == 9


@pytest.mark.parametrize("partitions", [6, 12, 18, 3000])
def test_the_written_partitions_cover_all_replica_orders_and_the_whole_topic(partitions):
    written = set(written_partitions(partitions))

    assert Counter(index % 6 for index in written) == dict.fromkeys(range(6), min(2, partitions // 6))
    assert 0.8 * partitions < max(written) < partitions


@pytest.mark.parametrize(
    ("stored", "message"),
    [
        ([FIRST, SECOND._replace(client="librdkafka")], "1 lost, 0 duplicated"),
        ([FIRST, SECOND, SECOND], "0 lost, 1 duplicated"),
    ],
)
def test_a_lost_or_duplicated_message_fails_the_run(stored, message):
    with pytest.raises(LoadFailed, match=message):
        check_stored_once([FIRST, SECOND], stored)


def test_a_stored_message_may_still_await_its_acknowledgement():
    check_stored_once([FIRST], [FIRST, SECOND])


def test_the_table_has_medians_ranges_counts_of_short_stalls_and_the_ratio():
    stalls = {"quorate": [0.2, 1.5, 0.1], "kafka": [10.0]}
    rounds = {side: [{"java": stall, NO_FAULT: 0.05} for stall in stalls[side]] for side in stalls}

    table = options.table([{"fault": "crash", "partitions": 3000, "rounds": rounds}])

    assert table.splitlines()[2:] == [
        "| crash | 3,000 | java | 0.20 (0.10 to 1.5) | 10.0 | 2 of 3 | 0 of 1 | 0.02 |"
    ]


async def test_a_size_that_lacks_some_replica_orders_is_rejected(tmp_path):
    with pytest.raises(InvalidOptions, match="multiples of 6"):
        await options.run(tmp_path, parse(["stall", "--partitions", "4"]))


@pytest.mark.parametrize("option", ["--set", "--broker-set"])
async def test_a_setting_without_a_value_is_rejected(tmp_path, option):
    with pytest.raises(InvalidOptions, match=f"^{option}: give each setting as KEY=VALUE"):
        await options.run(tmp_path, parse(["stall", option, "replica.fetch.backoff.ms"]))


@pytest.mark.full
async def test_both_producers_recover_from_a_crash_on_both_sides(tmp_path):
    needs("java")
    needs("mvn")
    setting = "replica.fetch.backoff.ms=50"
    arguments = parse(["stall", "--partitions", "6", "--faults", "crash=1", "--broker-set", setting])

    results = await options.run(tmp_path, arguments)

    (case,) = results["cases"]
    for side in ("quorate", "kafka"):
        assert [set(figures) for figures in case["rounds"][side]] == [{"java", "librdkafka", NO_FAULT}]
        assert setting in (tmp_path / f"6/{side}/broker-101/server.properties").read_text().splitlines()
    logs = "".join(log.read_text() for log in tmp_path.glob("6/quorate/controller-*/server.log"))
    assert "fence broker 103 early" in logs


@pytest.mark.full
async def test_a_broker_is_fenced_early_during_a_storm(tmp_path, capsys):
    needs("java")
    needs("mvn")
    arguments = parse(["stall", "--sides", "quorate", "--partitions", "6", "--faults", "crash-in-storm=1"])

    await options.run(tmp_path, arguments)

    assert re.search(r"the storm had [1-9][\d,]* ISR changes", capsys.readouterr().err)
    logs = "".join(log.read_text() for log in tmp_path.glob("6/quorate/controller-*/server.log"))
    assert logs.count("fence broker 103 early") == 2  # the first crash is the warm-up


@pytest.mark.full
async def test_the_leadership_moves_among_five_voters_of_kafka_3_9(tmp_path):
    needs("java")
    needs("mvn")
    arguments = parse(["move-leader", "--times", "1", "--voters", "5", "--kafka", "3.9.2"])

    results = await move_leader.run(tmp_path, arguments)

    assert results["quota changes, none lost"] > 0


@pytest.mark.full
async def test_the_leadership_moves_and_kafka_continues_after_the_quorate_leader_is_killed(tmp_path):
    needs("java")
    needs("mvn")

    results = await move_leader.run(tmp_path, parse(["move-leader", "--times", "5", "--crashes", "1"]))

    assert results["moves"]["to Quorate"]["attempts"] == 5
    assert results["moves"]["to Quorate"]["moved"] > 0
    assert results["the Quorate leader is killed"]["leader"] in (1, 2)
    assert "fence broker 103 early" in (tmp_path / "quorate" / "server.log").read_text()
