"""ZooKeeper ensembles side by side, from the same zoo.cfg: writes, memory, `loads`, failover and capacity.

A side is Apache's server, or any installation of Quorate.

Writes are measured as in `rounds`, but the other ensembles idle instead of being suspended. Memory is the resident size
of the largest member. A failover lasts from SIGKILL of the leader until a client of another member has a write
acknowledged; if it is disconnected, it resumes its session at once. The member is then restarted, and warmed again.
"""

import contextlib
import itertools
import pathlib
import re
import statistics
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import trio

from benchmarks import machine
from benchmarks.load import WITHIN_S, LoadFailed
from benchmarks.peers import capacity, loads
from benchmarks.peers.rounds import Cluster, describe
from benchmarks.peers.sessions import KEY
from benchmarks.peers.systems import Ensemble, FromZooCfg, System, ZooKeeper
from benchmarks.peers.znode_client import connected, set_data

_CLIENTS: Final = (1, 64)
_RETRY_S: Final = 0.005

Figures = dict[str, float]


async def run(
    directory: pathlib.Path,
    *,
    sides: Mapping[str, Sequence[str] | None],
    seconds: float,
    times: int,
    warm_up_s: float,
    sessions: int,
    znodes: int,
    only_loads: Sequence[str] | None,
) -> dict[str, Any]:
    """Measures each side. `sides` has the `quorate` command of each, or None for Apache's server.

    With `only_loads`, it measures these loads and nothing else.
    """
    machine.allow_sockets(loads.MOST_SESSIONS if only_loads else max(sessions, loads.MOST_SESSIONS))
    generator = loads.build_generator(directory)
    described = machine.describe(directory)
    systems: dict[str, FromZooCfg] = {}
    for number, (name, command) in enumerate(sides.items()):
        home = directory / f"side-{number}"
        systems[name] = ZooKeeper(home) if command is None else Ensemble(home, command)
    clusters = [Cluster(name, system, clients=_CLIENTS, suspends=False) for name, system in systems.items()]
    columns: list[Figures] = [{} for _ in clusters]
    try:
        for cluster, system in zip(clusters, systems.values(), strict=True):
            print(f"{cluster.name}: starting", file=sys.stderr)
            await cluster.start(0 if only_loads else warm_up_s)
            with cluster.running():
                await _await_members(system)
        if not only_loads:
            columns = await _writes_and_memory(clusters, times, seconds)
        names = only_loads or list(loads.LOADS)
        measured = await loads.compare(
            generator, clusters, names=names, seconds=seconds, times=times, warm_up_s=warm_up_s
        )
        for column, rounds in zip(columns, measured, strict=True):
            column.update(loads.figures(rounds))
        if not only_loads:
            for cluster, system, column in zip(clusters, systems.values(), columns, strict=True):
                with cluster.running():
                    column.update(await _failovers(cluster, system, times, seconds))
                    print(f"{cluster.name}: {column}; now its capacity", file=sys.stderr)
                    column.update(await _capacity(cluster, system, sessions, znodes))
                await cluster.kill()
    finally:
        with trio.CancelScope(shield=True):
            for cluster in clusters:
                await cluster.kill()
    return {
        "machine": described,
        "method": {"rounds": times, "seconds": seconds, "warm_up_limit_s": warm_up_s},
        **describe(clusters),
        "sides": list(sides),
        "rows": {title: [column[title] for column in columns] for title in columns[0]},
    }


async def _await_members(system: FromZooCfg) -> None:
    with trio.fail_after(WITHIN_S):
        while not all([await system.serves(port) for port in system.nodes]):  # noqa: ASYNC110
            await trio.sleep(0.1)


async def _writes_and_memory(clusters: Sequence[Cluster], times: int, seconds: float) -> list[Figures]:
    for number in range(times):
        for cluster in clusters[:: -1 if number % 2 else 1]:
            await cluster.measure(seconds)
    return [
        _writes(cluster) | {"memory of a member, MB": _resident_mb(cluster.system)} for cluster in clusters
    ]


def _writes(cluster: Cluster) -> Figures:
    return {
        f"writes/s, {count} client{'s' * (count > 1)}": statistics.median(
            by_clients[count].writes_per_s for by_clients in cluster.rounds
        )
        for count in _CLIENTS
    }


def _resident_mb(system: System) -> float:
    status = "".join(pathlib.Path(f"/proc/{node.pid}/status").read_text() for node in system.nodes.values())
    return max(map(int, re.findall(r"VmRSS:\s*(\d+)", status))) / 1024


async def _failovers(cluster: Cluster, system: FromZooCfg, times: int, seconds: float) -> Figures:
    failovers = []
    for number in range(times):
        leader = await cluster.find_leader()
        await cluster.load(max(_CLIENTS), seconds)
        others = [port for port in system.nodes if port != leader][:: -1 if number % 2 else 1]
        failovers.append(await trio.to_thread.run_sync(_fail_over, system.nodes[leader].kill, others))
        await system.nodes[leader].wait()
        await system.nodes[leader].start()
        await _await_members(system)
    return {
        "killed leader to next write, median, ms": statistics.median(ms for ms, _ in failovers),
        "killed leader to next write, longest, ms": max(ms for ms, _ in failovers),
        f"of {times} kills, those that disconnected a follower's client": sum(lost for _, lost in failovers),
    }


def _fail_over(kill: Callable[[], None], ports: Sequence[int]) -> tuple[float, bool]:
    """Milliseconds, and whether the client was disconnected."""
    client, write = connected(ports[0]), set_data(KEY.decode())
    epoch = client.call(write) >> 32
    began = time.perf_counter()
    kill()
    for attempt, port in enumerate(itertools.cycle(ports)):
        with contextlib.suppress(OSError):
            if attempt:
                client.connect(port)
                client.await_session()
            while client.call(write) >> 32 == epoch:
                pass  # the signal has not arrived yet
            elapsed_s = time.perf_counter() - began
            client.close()
            return elapsed_s * 1e3, attempt > 0
        client.disconnect()
        if time.perf_counter() - began > WITHIN_S:
            break
        time.sleep(_RETRY_S)
    raise LoadFailed(f"no write succeeded within {WITHIN_S:g} s of the kill")


async def _capacity(cluster: Cluster, system: FromZooCfg, sessions: int, znodes: int) -> Figures:
    leader = await cluster.find_leader()
    ports = sorted(system.nodes, key=lambda port: port != leader)
    filled = await trio.to_thread.run_sync(partial(capacity.fill, ports, sessions=sessions, znodes=znodes))
    await cluster.find_leader()  # fails if a member has ended
    return {
        f"opening {sessions:,} sessions, s": filled.opening_s,
        f"creating {znodes:,} znodes beside them, s": filled.creating_s,
        "znodes acknowledged": filled.znodes,
        "elections meanwhile": filled.elections,
        "sessions disconnected": filled.disconnected,
        "memory of a member then, MB": _resident_mb(system),
    }
