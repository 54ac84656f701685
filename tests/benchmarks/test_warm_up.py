"""When `benchmarks peers` takes a cluster for warm."""

import itertools

import pytest
import trio

from benchmarks.peers.warm_up import CpuTime, warm_up, warm_up_in_turns, warmth


def test_the_compilers_share_says_how_warm_the_jvms_were():
    assert [warmth(share) for share in (0.02, 0.03, 0.10, 0.11)] == [
        "warm",
        "nearly warm",
        "nearly warm",
        "cold",
    ]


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


@pytest.mark.parametrize(
    ("shares", "limit_s", "ends_at_s"),
    [([], 600, 60), ([0.3, 0, 0.05], 600, 120), ([0.3] * 100, 200, 200), ([0.3], 0, 0)],
)
async def test_turns_go_on_until_every_cluster_is_quiet(autojump_clock, shares, limit_s, ends_at_s):
    async def take_turn(remaining):
        await trio.sleep(10)
        return None, next(remaining, 0)

    cold, warm = iter(shares), iter(())
    turns = {"cold": lambda: take_turn(cold), "warm": lambda: take_turn(warm)}
    await warm_up_in_turns(turns, limit_s=limit_s)

    assert trio.current_time() == ends_at_s
