"""Runs the same load on each system in alternating rounds.

A write sets one small key to a value that it never had, or is a request of `mixed_load`. All clients connect to the
leader. Only one cluster runs at a time: the others are suspended with SIGSTOP. Each round starts with another system.

The run fails if a write fails, a node ends, the leader changes, or the leader has committed fewer changes than it
acknowledged.

Unmeasured rounds warm a cluster up. The output has the JIT compilers' share of the CPU time in the measured rounds.
CPU times advance in clock ticks of 10 ms, so the leader's time for a write is rough if a load has few writes.
"""

import contextlib
import functools
import itertools
import pathlib
import statistics
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

import trio

from benchmarks import load, machine
from benchmarks.load import WITHIN_S
from benchmarks.peers.generator import Sample, generate
from benchmarks.peers.report import summarize
from benchmarks.peers.sessions import FIRST_VALUE
from benchmarks.peers.systems import System
from benchmarks.peers.warm_up import (
    COLD_JIT_SHARE,
    CpuMeter,
    CpuTime,
    jit_share,
    warm_up,
    warm_up_in_turns,
    warmth,
)
from quorate.metadata.command_errors import Refused, TimedOut

CLIENTS: Final = (1, 16, 64, 256)
_RESUME_S: Final = 0.7
"""An unmeasured load after a suspension, while overdue timers fire and peers reconnect."""


async def run(
    directory: pathlib.Path,
    *,
    systems: Mapping[str, Callable[[pathlib.Path], System]],
    clients: Sequence[int],
    seconds: float,
    times: int,
    warm_up_s: float,
) -> dict[str, Any]:
    described = machine.describe(directory)
    clusters: list[Cluster] = []
    missing = {}
    try:
        for name, make in systems.items():
            try:
                clusters.append(Cluster(name, make(directory / name), clients=clients))
            except (Refused, TimedOut) as error:
                missing[name] = str(error)
                continue
            print(f"{name}: starting and warming up", file=sys.stderr)
            await clusters[-1].start(warm_up_s)
        turns = {cluster.name: functools.partial(cluster.take_turn, seconds) for cluster in clusters}
        if any(cluster.system.is_jvm for cluster in clusters):
            await warm_up_in_turns(turns, limit_s=warm_up_s)
        for number in range(times if clusters else 0):
            print(f"round {number + 1} of {times}", file=sys.stderr)
            first = number % len(clusters)
            for cluster in clusters[first:] + clusters[:first]:
                await cluster.measure(seconds)
    finally:
        with trio.CancelScope(shield=True):
            for cluster in clusters:
                await cluster.kill()
    return {
        "machine": described,
        "method": {"rounds": times, "seconds": seconds, "warm_up_limit_s": warm_up_s},
        **describe(clusters),
        "rows": summarize({cluster.name: cluster.rounds for cluster in clusters}),
        "missing": missing,
    }


def describe(clusters: Sequence[Cluster]) -> dict[str, Any]:
    """Their versions, and how warm the JVMs were."""
    jit = {
        cluster.name: statistics.median(cluster.jit_shares) for cluster in clusters if cluster.system.is_jvm
    }
    return {
        "versions": {cluster.name: cluster.system.version for cluster in clusters},
        "jit_share_of_cpu": jit,
        "jvms": {name: warmth(share) for name, share in jit.items()},
        "warnings": {
            name: "its JVMs still compile, so its figures are too low: raise --warm-up"
            for name, share in jit.items()
            if share > COLD_JIT_SHARE
        },
    }


class Cluster:
    """A system and its samples. `suspends`: between the calls."""

    def __init__(
        self, name: str, system: System, *, clients: Sequence[int] = CLIENTS, suspends: bool = True
    ) -> None:
        self._clients, self._suspends = clients, suspends
        self.name = name
        self.system = system
        self.rounds: list[dict[int, Sample]] = []
        self.jit_shares: list[float] = []
        self._nodes = system.nodes.values()
        self._values = itertools.count(FIRST_VALUE + 1)
        self._leader = 0
        # A JVM ends idle compiler threads, whose time stays in that of the process. So it is kept here too.
        self._meter = CpuMeter()

    async def start(self, warm_up_s: float) -> None:
        with self.running():
            for node in self._nodes:
                await node.start()
            await self.find_leader()
            await self.system.prepare(self._leader)
            await self.find_leader()  # the first one may have lost an election while the others started
            seconds = min(1.0, warm_up_s / len(self._clients))
            await warm_up(functools.partial(self._round, seconds), self.cpu_time, limit_s=warm_up_s)

    async def measure(self, seconds: float) -> None:
        samples, share = await self.take_turn(seconds)
        self.rounds.append(samples)
        self.jit_shares.append(share)

    async def take_turn(self, seconds: float) -> tuple[dict[int, Sample], float]:
        """Resumes the cluster for one round. Returns the samples, and the compilers' share of the CPU time."""
        with self.running():
            await self.load(16, _RESUME_S)
            before = self.cpu_time()
            samples = await self._round(seconds)
            return samples, jit_share([self.cpu_time() - before])

    async def kill(self) -> None:
        for node in self._nodes:
            node.kill()
            await node.wait()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        for node in self._nodes:
            node.resume()
        try:
            yield
        except (load.LoadFailed, OSError, trio.TooSlowError) as error:
            logs = "".join(f"\n{node.name}: {line}" for node in self._nodes for line in node.lines()[-5:])
            raise SystemExit(f"{self.name} cannot be measured: {str(error) or 'timeout'}{logs}") from error
        for node in self._nodes if self._suspends else ():
            node.suspend()

    async def find_leader(self) -> int:
        """Its client port. Later loads go there."""
        with trio.move_on_after(WITHIN_S):
            for port in itertools.cycle(self.system.nodes):
                self._check_alive()
                with contextlib.suppress(OSError):
                    if await self.system.position(port) is not None:
                        self._leader = port
                        return port
                await trio.sleep(0.1)
        raise load.LoadFailed(f"no leader was elected within {WITHIN_S:g} s")

    async def _round(self, seconds: float) -> dict[int, Sample]:
        return {clients: await self.load(clients, seconds) for clients in self._clients}

    async def load(self, clients: int, seconds: float) -> Sample:
        before = await self.system.position(self._leader)
        sample = await trio.to_thread.run_sync(
            functools.partial(generate, clients=clients, seconds=seconds, leader_cpu_s=self._leader_cpu_s),
            self._leader,
            self.system.session,
            self._values,
        )
        after = await self.system.position(self._leader)
        self._check_alive()
        if before is None or after is None:
            raise load.LoadFailed("the leader has changed")
        if after - before < sample.writes:
            raise load.LoadFailed(f"{sample.writes} writes were acknowledged, but {after - before} committed")
        return sample

    def _check_alive(self) -> None:
        for node in self._nodes:
            if not node.running:
                raise load.LoadFailed(f"{node.name} has ended")

    def cpu_time(self) -> CpuTime:
        """Returns what the nodes have used since their start."""
        times = [self._node_cpu_time(port) for port in self.system.nodes]
        return CpuTime(
            total_s=sum(time.total_s for time in times), compiling_s=sum(time.compiling_s for time in times)
        )

    def _leader_cpu_s(self) -> float:
        time = self._node_cpu_time(self._leader)
        return time.total_s - time.compiling_s

    def _node_cpu_time(self, port: int) -> CpuTime:
        pid = self.system.nodes[port].pid
        if pid is None:
            raise load.LoadFailed(f"{self.system.nodes[port].name} has ended")
        return self._meter.read(pid)
