"""The benchmark `handoff` counts only acquisitions that follow another process's, and runs with both libraries."""

import pytest

from benchmarks import handoff
from benchmarks.__main__ import parse


def test_a_process_that_follows_itself_makes_no_handoff():
    reports = [{"cpu_s": 0.25, "acquired": [10, 11, 14]}, {"cpu_s": 0.75, "acquired": [12]}]

    assert handoff.figures(reports) == handoff.Turn(handoffs_per_s=0.5, cpu_ms_per_handoff=500)


@pytest.mark.full
async def test_both_libraries_hand_the_lock_over(tmp_path):
    results = await handoff.run(
        tmp_path, parse(["handoff", "--processes", "2", "--times", "1", "--seconds", "2"])
    )

    sides = results["2 processes"]
    ratio = sides["quorate"]["handoffs_per_s"] / sides["kazoo"]["handoffs_per_s"]
    assert sides["quorate / kazoo"]["median"] == ratio
