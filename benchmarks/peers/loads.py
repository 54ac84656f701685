"""The loads that applications put on an ensemble: reads, listings, watches, writes, multis and a lock.

The Go program in `load_generator/` sends the requests, and fails at the first wrong response. Its sessions are spread
evenly over the members. The sides take turns for each load, and each figure is the median of the rounds.

The members' CPU time is the sum of all three. It leaves out a JVM's compilers, which would fall idle in a long run.
Unmeasured rounds come first, until those are quiet or `--warm-up` has passed.
"""

import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

import attrs
import trio

from benchmarks.load import LoadFailed
from benchmarks.peers.rounds import Cluster
from benchmarks.peers.warm_up import CpuTime, jit_share, warm_up
from quorate.network.ports import LOOPBACK

LOADS: Final = {
    "reads": "reads, 48 clients",
    "children": "getChildren of 1,000",
    "mix-pipelined": "90 % reads and 10 % writes, pipelined",
    "mix": "90 % reads and 10 % writes, 48 clients",
    "watchers": "an event for 1,000 watchers",
    "sets-pipelined": "pipelined writes",
    "creates-deletes": "creates and deletes, 48 clients",
    "multi": "multi of ten",
    "lock": "lock handoff",
}
"""The title of each load, by the name that `--loads` and the generator know."""
MOST_SESSIONS: Final = 1001
_SOURCE: Final = pathlib.Path(__file__).with_name("load_generator")
_WARM_UP_LOAD_S: Final = 1.0


@attrs.frozen(kw_only=True)
class Measurement:
    """The result of one load on one side."""

    operations: int
    seconds: float
    generator_cpu_s: float
    members: CpuTime

    @property
    def operations_per_s(self) -> float:
        return self.operations / self.seconds

    @property
    def members_cpu_us(self) -> float:
        """The members' CPU time for each operation, without the compilers."""
        return (self.members.total_s - self.members.compiling_s) / self.operations * 1e6

    @property
    def generator_percent(self) -> float:
        """The generator's share of the CPU time that it and the members have used."""
        return 100 * self.generator_cpu_s / (self.generator_cpu_s + self.members.total_s)


Rounds = Mapping[str, Sequence[Measurement]]
"""The measurements of one side, by the name of the load."""


def build_generator(directory: pathlib.Path) -> pathlib.Path:
    """Returns the program, which it builds in the directory."""
    if shutil.which("go") is None:
        raise SystemExit("The loads need Go 1.27 or newer: install it.")
    program = directory.absolute() / "load-generator"
    command = ["go", "build", "-buildvcs=false", "-o", str(program), "."]
    subprocess.run(command, cwd=_SOURCE, env=os.environ | {"CGO_ENABLED": "0"}, check=True)
    return program


def generate(
    program: pathlib.Path, name: str, *, ports: Iterable[int], seconds: float, cpu_time: Callable[[], CpuTime]
) -> Measurement:
    """Runs one load. Opening and closing its sessions is not measured. `cpu_time` reads the members' clocks.

    Raises:
        LoadFailed: a response was wrong or missing, or no operation was completed.
    """
    servers = ",".join(f"{LOOPBACK}:{port}" for port in ports)
    command = [str(program), f"-servers={servers}", f"-load={name}", f"-duration={seconds:f}s"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        is_ready = bool(process.stdout.readline())
        before = cpu_time()
        if is_ready:
            print(file=process.stdin, flush=True)
        result = process.stdout.readline()
        spent = cpu_time() - before
        _, complaint = process.communicate()
    if process.returncode:
        raise LoadFailed(f"the load {name} has failed: {complaint.strip()}")
    measurement = Measurement(**json.loads(result), members=spent)
    if not measurement.operations:
        raise LoadFailed(f"the load {name} has completed no operation in {seconds:g} s")
    return measurement


async def compare(
    program: pathlib.Path,
    clusters: Sequence[Cluster],
    *,
    names: Sequence[str],
    seconds: float,
    times: int,
    warm_up_s: float,
) -> list[Rounds]:
    """Returns the measurements of each cluster, and adds each round's share of compiling to its `jit_shares`."""
    for cluster in clusters:
        print(f"{cluster.name}: warming up for the loads", file=sys.stderr)
        await warm_up(
            partial(_unmeasured_round, program, cluster, names), cluster.cpu_time, limit_s=warm_up_s
        )
    measured: dict[Cluster, dict[str, list[Measurement]]] = {
        cluster: {name: [] for name in names} for cluster in clusters
    }
    for number in range(times):
        print(f"the loads: round {number + 1} of {times}", file=sys.stderr)
        first = number % len(clusters)
        for name in names:
            for cluster in (*clusters[first:], *clusters[:first]):
                measured[cluster][name].append(await _measure(program, cluster, name, seconds))
        for cluster in clusters:
            cluster.jit_shares.append(jit_share([measured[cluster][name][-1].members for name in names]))
    return list(measured.values())


def figures(rounds: Rounds) -> dict[str, float]:
    """Returns one side's medians by the titles of their rows: all rates, all costs, and the generator's shares."""
    units: dict[str, Callable[[Measurement], float]] = {
        "operations/s": lambda measurement: measurement.operations_per_s,
        "members' CPU µs/operation": lambda measurement: measurement.members_cpu_us,
        "generator's % of the CPU time": lambda measurement: measurement.generator_percent,
    }
    return {
        f"{LOADS[name]}: {unit}": statistics.median(map(figure, measurements))
        for unit, figure in units.items()
        for name, measurements in rounds.items()
    }


async def _measure(program: pathlib.Path, cluster: Cluster, name: str, seconds: float) -> Measurement:
    with cluster.running():
        leader = await cluster.find_leader()
        # The leader comes first on every side, because the first member gets the writer of the watched znode.
        ports = sorted(cluster.system.nodes, key=lambda port: port != leader)
        measurement = await trio.to_thread.run_sync(
            partial(generate, program, name, ports=ports, seconds=seconds, cpu_time=cluster.cpu_time)
        )
        if await cluster.find_leader() != leader:
            raise LoadFailed("the leader has changed")
    return measurement


async def _unmeasured_round(program: pathlib.Path, cluster: Cluster, names: Sequence[str]) -> None:
    for name in names:
        await _measure(program, cluster, name, _WARM_UP_LOAD_S)
