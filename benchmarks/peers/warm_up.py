"""Decides when the JVMs of a cluster are warm.

The JVMs warm up alone and then in turns. Their compilers are not quite idle afterwards.
"""

import collections
import contextlib
import pathlib
import sys
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final

import attrs
import trio

from benchmarks.machine import cpu_seconds

_WARM_JIT_SHARE: Final = 0.03
COLD_JIT_SHARE: Final = 0.10
_QUIET_S: Final = 60.0
"""One quiet round proves little: the compilers pause until methods have run often enough for the next tier."""


@attrs.frozen(kw_only=True)
class CpuTime:
    """The user and system time of a cluster's processes."""

    total_s: float
    compiling_s: float
    """The part that the JIT compilers of JVMs have taken."""

    def __sub__(self, earlier: CpuTime) -> CpuTime:
        return CpuTime(
            total_s=self.total_s - earlier.total_s, compiling_s=self.compiling_s - earlier.compiling_s
        )


class CpuMeter:
    """Reads the CPU time of processes. It remembers the compiler threads, because a JVM ends idle ones."""

    def __init__(self) -> None:
        self._compilers_s: dict[int, dict[str, float]] = collections.defaultdict(dict)

    def read(self, pid: int) -> CpuTime:
        compilers_s = self._compilers_s[pid]
        for thread in pathlib.Path(f"/proc/{pid}/task").glob("*"):
            with contextlib.suppress(OSError):  # the thread has ended
                if "CompilerThre" in (thread / "comm").read_text():
                    compilers_s[thread.name] = cpu_seconds(pid, int(thread.name))
        return CpuTime(total_s=cpu_seconds(pid), compiling_s=sum(compilers_s.values()))


def jit_share(times: Collection[CpuTime]) -> float:
    total_s = sum(time.total_s for time in times)
    return sum(time.compiling_s for time in times) / total_s if total_s else 0.0


def warmth(share: float) -> str:
    """Describes JVMs whose compilers take this share of the CPU time."""
    if share < _WARM_JIT_SHARE:
        return "warm"
    return "cold" if share > COLD_JIT_SHARE else "nearly warm"


async def warm_up(
    run_round: Callable[[], Awaitable[object]], cpu_time: Callable[[], CpuTime], *, limit_s: float
) -> None:
    """Repeats a round until the compilers have been quiet for a minute. Without compilers, one round is enough."""
    deadline = trio.current_time() + limit_s
    readings: collections.deque[tuple[float, CpuTime]] = collections.deque()
    while trio.current_time() < deadline:
        readings.append((trio.current_time(), cpu_time()))
        await run_round()
        latest = cpu_time()
        if not latest.compiling_s:
            return
        while readings and trio.current_time() - readings[0][0] >= _QUIET_S:
            _, earlier = readings.popleft()
            if jit_share([latest - earlier]) < _WARM_JIT_SHARE:
                return


async def warm_up_in_turns(
    turns: Mapping[str, Callable[[], Awaitable[tuple[object, float]]]], *, limit_s: float
) -> None:
    """Lets suspended clusters take turns until all have been quiet for a minute. A turn also returns its JIT share.

    A JVM that was warm compiles much of its code again after its first suspensions.
    """
    quiet_since = trio.current_time()
    deadline = quiet_since + limit_s
    while trio.current_time() < min(deadline, quiet_since + _QUIET_S):
        for name, take_turn in turns.items():
            _, share = await take_turn()
            if share >= _WARM_JIT_SHARE:
                print(f"{name}: warming up in turns; compiling took {share:.0%}", file=sys.stderr)
                quiet_since = trio.current_time()
