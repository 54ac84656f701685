"""The benchmark of a mixed quorum: its turns, its tables, and both parts on real controllers."""

import pytest

from benchmarks.__main__ import BENCHMARKS, parse
from benchmarks.mixed import catching_up, commits, report
from tests.e2e.conftest import needs


def test_the_sides_change_their_order_in_every_round():
    assert [*report.turns(3)] == ["quorate", "kafka", "kafka", "quorate", "quorate", "kafka"]


def test_a_table_has_the_medians_of_a_part_and_their_ratio():
    rounds = {"kafka": [{"seconds": 8.0}], "quorate": [{"seconds": seconds} for seconds in (9.0, 1.0, 2.0)]}

    assert report.tables({"machine": {}, "catch-up": rounds}).splitlines() == [
        "| catching up | Quorate's standby | Kafka's new controller | ratio |",
        "|---|---|---|---|",
        "| seconds | 2.0 | 8.0 | 0.25 |",
    ]


@pytest.mark.full
async def test_both_parts_complete_and_a_second_run_reuses_kafkas_directory(tmp_path, monkeypatch):
    needs("java")
    needs("mvn")
    for name in ("_WRITES", "_WRITES_PER_CLIENT", "_WARM_UP_WRITES_PER_CLIENT"):
        monkeypatch.setattr(commits, name, 5)

    async def run(name, options):
        (tmp_path / name).mkdir()
        arguments = parse(f"mixed --partitions 500 --directory {tmp_path} {options}".split())
        return await BENCHMARKS["mixed"].run(tmp_path / name, arguments)

    first = await run("first", "--times 2")
    monkeypatch.delattr(catching_up, "fill")
    second = await run("second", "--times 1 --parts catch-up")

    for part in ("catch-up", "commits"):
        assert {side: len(rounds) for side, rounds in first[part].items()} == {"quorate": 2, "kafka": 2}
    assert report.tables(first).count("| CPU seconds |") == 2
    assert second.keys() == {"machine", "partitions", "catch-up"}
