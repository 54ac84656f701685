"""Runs servers under load, restarts some of them in turn, and samples their resources."""

import itertools
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.local.cluster import QuorateProcess
from tests.soak.judgement import Bound, Verdict, judge, profile
from tests.soak.load import Load
from tests.soak.sampling import DIRECTORY, FILES, MEMORY, MIB, THREADS, Samples

RETENTION_BYTES: Final = 16 * MIB
SEGMENT_BYTES: Final = 8 * MIB
SNAPSHOT_BYTES: Final = 1 * MIB
"""These three are small, so that minutes give as many snapshots and deleted segments as hours would."""
FETCH_TIMEOUT_MS: Final = 10_000
"""Long, so that a leader stays on a busy machine. Some leaks last only as long as its leadership."""
WARM_UP_WRITES: Final = 40_000
"""Until then nodes grow by design, because their caches fill and the log has not reached its retention limit."""
BOUNDS: Final = (
    Bound(quantity=MEMORY, unit="MiB", per_hour=4, noise=3),
    Bound(quantity=FILES, unit="files", per_hour=6, noise=6),
    Bound(quantity=THREADS, unit="threads", per_hour=2, noise=3),
    # Beside what retention counts: 8 MiB of reserve, 16 MiB preallocated, a snapshot interval, what is being written.
    Bound(quantity=DIRECTORY, unit="MiB", per_hour=math.inf, noise=0, at_most=RETENTION_BYTES / MIB + 40),
)
_SAMPLE_S: Final = 5.0
_RESTARTS: Final = 10
_READY_S: Final = 300.0


@attrs.frozen(kw_only=True)
class Target:
    """Running servers and their workload. Only the nodes that are never restarted are judged."""

    nodes: Sequence[QuorateProcess[Any]]
    restarted: Sequence[QuorateProcess[Any]]
    ready: Callable[..., Awaitable[object]]
    load: Load


@attrs.define(eq=False)
class Result:
    load: Load
    warm_up_s: float = math.inf
    verdicts: list[Verdict] = attrs.Factory(list)
    memory: dict[str, list[float]] = attrs.Factory(dict)
    """Each node's MiB in each twelfth of the run."""

    @property
    def problems(self) -> list[str]:
        if not self.verdicts:
            return [f"the run is too short to judge: its warm-up takes {WARM_UP_WRITES} writes"]
        return [
            f"{verdict.who}: {verdict.bound.quantity}: {verdict.problem}"
            for verdict in self.verdicts
            if verdict.problem is not None
        ]


async def soak(target: Target, minutes: float) -> Result:
    """Raises Refused if a node exits by itself."""
    result, samples = Result(target.load), Samples()
    await target.ready(within_s=_READY_S)
    with trio.move_on_after(minutes * 60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(target.load.run)
            nursery.start_soon(_restart, target, max(20.0, minutes * 60 / _RESTARTS))
            nursery.start_soon(_sample, target, samples, result)
    await target.ready(within_s=_READY_S)
    for name, series in samples.series.items():
        result.memory[name] = profile(series[MEMORY], 12)
        verdicts = (judge(name, bound, series[bound.quantity], result.warm_up_s) for bound in BOUNDS)
        result.verdicts += filter(None, verdicts)
    return result


async def _sample(target: Target, samples: Samples, result: Result) -> None:
    began_s = trio.current_time()
    while True:
        elapsed_s = trio.current_time() - began_s
        if target.load.counts["writes"] >= WARM_UP_WRITES:
            result.warm_up_s = min(result.warm_up_s, elapsed_s)
        for node in target.nodes:
            if node not in target.restarted:
                samples.take(node, elapsed_s)
        await trio.sleep(_SAMPLE_S)


async def _restart(target: Target, every_s: float) -> None:
    """Restarts each of `target.restarted`, by SIGTERM and SIGKILL in turn."""
    for is_killed, node in itertools.cycle(itertools.product((False, True), target.restarted)):
        await trio.sleep(every_s)
        await target.ready(within_s=_READY_S)
        with trio.CancelScope(shield=True):
            if is_killed:
                node.kill()
                await node.wait()
            else:
                await node.stop()
            await node.start()
        target.load.counts["restarts"] += 1
