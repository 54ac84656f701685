"""Pauses between slices come from CPU time, and have a cap."""

import pytest
import trio

from quorate.metadata.slices import MAX_PAUSE_S, in_slices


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
