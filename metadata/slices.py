"""Runs long work on the event loop in time slices, with pauses between them (shell).

Slices and pauses are measured in the CPU time of the loop's thread. A process that was frozen, or a write that blocked,
therefore does not lengthen the next pause.
"""

import time
from collections.abc import Iterable
from typing import Final

import trio

SLICE_S: Final = 0.002
MAX_PAUSE_S: Final = 0.25
"""The longest pause. One step, such as a large batch or a garbage collection, may take much longer than a slice."""
MAX_FAIR_SLICE_S: Final = 0.05


class Slices:
    """Counts the CPU time of one task between its pauses."""

    def __init__(self) -> None:
        self._began = time.thread_time()

    async def pause_if_due(self, rest: float) -> None:
        """Ends the slice if it is used up. The pause is `rest` times as long as the slice, up to `MAX_PAUSE_S`."""
        spent = time.thread_time() - self._began
        if spent >= SLICE_S:
            await trio.sleep(min(spent * rest, MAX_PAUSE_S))
            self.restart()

    def restart(self) -> None:
        """Begins a slice. The task calls it after any other wait, during which other tasks have used the CPU."""
        self._began = time.thread_time()


async def in_slices(steps: Iterable[object], rest: float) -> None:
    """Runs all steps, pausing between time slices as `Slices.pause_if_due` does."""
    slices = Slices()
    for _ in steps:
        await slices.pause_if_due(rest)


async def in_fair_slices(steps: Iterable[object]) -> None:
    """Takes all steps. A slice is as long as the other tasks ran before it, from `SLICE_S` to `MAX_FAIR_SLICE_S`.

    It is for work that must keep pace with other tasks, whose turns may be much longer than `SLICE_S`.
    """
    end = time.thread_time() + SLICE_S
    for _ in steps:
        if (paused := time.thread_time()) >= end:
            await trio.lowlevel.checkpoint()
            resumed = time.thread_time()
            end = resumed + min(max(resumed - paused, SLICE_S), MAX_FAIR_SLICE_S)
