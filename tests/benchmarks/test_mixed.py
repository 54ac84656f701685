"""The benchmark of a mixed quorum: its turns, its tables, its checks, and all parts on real controllers."""

import struct

import pytest

from benchmarks.__main__ import BENCHMARKS, parse
from benchmarks.controllers.clusters import Topic
from benchmarks.load import LoadFailed
from benchmarks.mixed import checks, commits, leaders, report
from tests.e2e.conftest import needs


def test_the_sides_change_their_order_in_every_round():
    assert [*report.turns(3)] == ["quorate", "kafka", "kafka", "quorate", "quorate", "kafka"]


def test_a_table_has_the_medians_of_a_part_and_their_ratio():
    rounds = {
        "quorate": [{"seconds": seconds} for seconds in (9.0, 1.0, 2.0)],
        "kafka": [{"seconds": 8.0}],
        "old": [{"seconds": 4.0}],
    }

    assert report.tables({"parts": {"catch-up, mixed": rounds, "feed, mixed": {}}}).splitlines() == [
        "| catch-up, mixed | quorate | kafka | old | quorate / kafka | quorate / old |",
        "|---|---|---|---|---|---|",
        "| seconds | 2.0 | 8.0 | 4.0 | 0.25 | 0.50 |",
    ]


def _listed_partition(error=0, leader=101, isr=(101, 102, 103)):
    return struct.pack(">hiiib3ib3ibb", error, 0, leader, 0, 4, 101, 102, 103, 4, *isr, 1, 0)


@pytest.mark.parametrize(
    "wrong",
    [b"", _listed_partition(error=5), _listed_partition(leader=-1), _listed_partition(isr=(101, 102, 104))],
    ids=["missing", "error", "leader", "isr"],
)
def test_the_check_of_a_listing_rejects_a_wrong_partition(wrong):
    topics = [Topic("benchmark-a.", 1), Topic("benchmark-b.", 1)]
    second = b"benchmark-b." + _listed_partition()
    checks.check_listing(b"benchmark-a." + _listed_partition() + second, topics)

    with pytest.raises(LoadFailed, match="has 0 of the 1 partitions of benchmark-a"):
        checks.check_listing(b"benchmark-a." + wrong + second, topics)


def test_the_check_of_a_snapshot_rejects_a_topic_without_its_partitions():
    topic_record = b"\x01\x02\x00\x0dbenchmark-a." + bytes(17)

    with pytest.raises(LoadFailed, match="the snapshot has 0 of the 2 partitions"):
        checks.check_snapshot(topic_record, [Topic("benchmark-a.", 2)])


@pytest.mark.full
async def test_all_parts_complete_and_a_second_run_reuses_the_directories(tmp_path, monkeypatch):
    needs("java")
    needs("mvn")
    for name in ("_WRITES", "_WRITES_PER_CLIENT", "_WARM_UP_WRITES_PER_CLIENT"):
        monkeypatch.setattr(commits, name, 5)

    async def run(name, options):
        (tmp_path / name).mkdir()
        arguments = parse(
            f"mixed --clusters uniform --partitions 500 --directory {tmp_path} {options}".split()
        )
        return await BENCHMARKS["mixed"].run(tmp_path / name, arguments)

    first = await run("first", "--times 2")
    monkeypatch.delattr(leaders, "fill")
    second = await run("second", "--times 1 --parts catch-up")

    for part in ("catch-up, uniform", "listing, uniform", "commits"):
        assert {side: len(rounds) for side, rounds in first["parts"][part].items()} == {
            "quorate": 2,
            "kafka": 2,
        }
    assert report.tables(first).count("| CPU seconds |") == 7
    assert list(second["parts"]) == ["catch-up, uniform"]
