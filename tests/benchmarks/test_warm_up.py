"""When `benchmarks peers` takes a cluster for warm."""

import itertools

import pytest
import trio

from benchmarks.peers.warm_up import CpuTime, warm_up


@pytest.mark.parametrize(
    ("compiling_s", "limit_s", "ends_at_s"),
    [
        pytest.param([], 600, 10, id="no compilers"),
        pytest.param([5], 600, 70, id="a quiet minute"),
        pytest.param([5, 0, 0, 5], 600, 100, id="a pause between two tiers"),
        pytest.param([5] * 100, 200, 200, id="never quiet"),
        pytest.param([5], 0, 0, id="no warm-up"),
    ],
)
async def test_warm_up_ends_after_a_quiet_minute(autojump_clock, compiling_s, limit_s, ends_at_s):
    rounds, compiled = itertools.chain(compiling_s, itertools.repeat(0)), []

    async def run_round():
        await trio.sleep(10)
        compiled.append(next(rounds))

    await warm_up(
        run_round, lambda: CpuTime(total_s=trio.current_time(), compiling_s=sum(compiled)), limit_s=limit_s
    )

    assert trio.current_time() == ends_at_s
