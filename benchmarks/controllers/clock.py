"""The figures of one phase: time, CPU time, peak memory and the longest wait of another client."""

import pathlib
import time

from benchmarks.controllers.quorums import Quorum
from benchmarks.controllers.writer import Writer
from benchmarks.machine import cpu_seconds, resident_mb

Figures = dict[str, float]


class Clock:
    """Starts when it is created. CPU time and memory come from Linux's /proc."""

    def __init__(self, quorum: Quorum, writer: Writer) -> None:
        self._quorum = quorum
        self._writer = writer
        self._cpu_before = {pid: cpu_seconds(pid) for pid in quorum.pids().values()}
        for pid in self._cpu_before:
            pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
        writer.longest_wait_s = 0.0
        self._driver_before = time.process_time()
        self.began = time.perf_counter()

    async def read(self) -> Figures:
        """The figures so far. The other client finishes its write and pauses."""
        seconds = time.perf_counter() - self.began
        pids = self._quorum.pids().values()
        cpu = [cpu_seconds(pid) - self._cpu_before.get(pid, 0.0) for pid in pids]
        figures = {
            "seconds": seconds,
            "cpu_s": sum(cpu),
            "busiest_cpu_s": max(cpu),
            "driver_cpu_s": time.process_time() - self._driver_before,
            "peak_mb": max(resident_mb(pid, "VmHWM") for pid in pids),
        }
        await self._writer.pause()
        return figures | {"longest_wait_s": self._writer.longest_wait_s}
