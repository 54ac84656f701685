"""Chooses each simulated ZooKeeper client's workload for overload tests: ordinary requests, write bursts, long
reads, a slow link, or idling with rare pings.
"""

import random
from collections.abc import Callable, Sequence
from typing import Final

import attrs

from quorate.sim.ensemble.requests import Op, burst, long_read, many_reads, watch
from quorate.sim.options import WorldOptions

_USUAL_PACE: Final = 1 / 3


@attrs.frozen(kw_only=True)
class Workload:
    generate_ops: Callable[[random.Random], Sequence[Op]] | None = None
    """Generates the next requests. None selects a few requests of any kind."""
    think_time_factor: float = 1.0
    """A multiplier for `think_ms`, the delay between requests."""
    pace: float = _USUAL_PACE
    """The ping interval, as a fraction of the session timeout."""
    bytes_per_s: int = 0
    is_light: bool = True
    """Whether the client asks for little, so that the latency bounds apply to it."""

    @property
    def has_usual_pace(self) -> bool:
        return self.pace <= _USUAL_PACE


def generate_workloads(options: WorldOptions, rng: random.Random) -> list[Workload]:
    """Generates a workload for each client. The first two clients get the ordinary one."""
    if not options.work_ms:
        return [Workload()] * options.zookeeper_clients
    bursts = Workload(generate_ops=burst, think_time_factor=0, is_light=False)
    lists = Workload(generate_ops=lambda rng: [long_read(rng)] * 2, think_time_factor=0, is_light=False)
    slow_link = Workload(generate_ops=many_reads, bytes_per_s=rng.choice([1000, 3000]), is_light=False)
    idle = Workload(
        generate_ops=lambda rng: [watch(rng)],
        think_time_factor=10_000 / options.think_ms,
        pace=rng.uniform(0.5, 0.95),
    )
    others = rng.sample([bursts, lists, slow_link, idle], rng.randint(1, 3))
    return [Workload() if number < 2 else rng.choice(others) for number in range(options.zookeeper_clients)]
