"""Pauses between slices come from CPU time, and have a cap."""

import pytest
import trio

from quorate.metadata.slices import MAX_FAIR_SLICE_S, MAX_PAUSE_S, SLICE_S, in_fair_slices, in_slices


@pytest.mark.parametrize(
    ("cpu_s", "frozen_s", "pause_s"),
    [(0.001, 0, 0), (0.004, 0, 0.096), (0.004, 60, 0.096), (5, 0, MAX_PAUSE_S)],
    ids=["a short step", "a slice", "a frozen process", "a long step"],
)
async def test_the_pause_after_a_slice_follows_its_cpu_time_up_to_a_cap(
    autojump_clock, monkeypatch, cpu_s, frozen_s, pause_s
) -> None:
    cpu = [0.0]
    monkeypatch.setattr("time.thread_time", lambda: cpu[0])

    def steps():
        cpu[0] += cpu_s
        autojump_clock.jump(frozen_s)
        yield

    await in_slices(steps(), rest=24)

    assert trio.current_time() - frozen_s == pytest.approx(pause_s)


@pytest.mark.parametrize(("others_s", "slice_s"), [(0, SLICE_S), (0.02, 0.02), (5, MAX_FAIR_SLICE_S)])
async def test_a_fair_slice_is_as_long_as_the_other_tasks_ran_up_to_a_cap(monkeypatch, others_s, slice_s):
    slices_s = [0.0]

    async def run_others():
        slices_s.append(0.0)

    def steps():
        while len(slices_s) < 4:
            slices_s[-1] += 0.0001
            yield

    monkeypatch.setattr("time.thread_time", lambda: sum(slices_s) + others_s * len(slices_s))
    monkeypatch.setattr("trio.lowlevel.checkpoint", run_others)
    await in_fair_slices(steps())

    assert slices_s[:3] == pytest.approx([SLICE_S, slice_s, slice_s], abs=0.0002)
