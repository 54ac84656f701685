"""Three of Kafka's controllers beside three of Quorate's in one run, each with two of Kafka's brokers.

Both use the same Kafka release and metadata.version 25. Kafka's controllers have the JVM options of Kafka's scripts: 1
GiB of heap, G1. A topic is visible when the queried broker shows its leader. After a kill, the next write is sent to a
broker at once. Needs Java and Maven.
"""

import pathlib
import statistics
import time
from collections.abc import Sequence
from typing import Any, Final

import attrs
import trio

from benchmarks import kafka_deletion, load, machine
from benchmarks.kafka_sides import SIDES, MakeSide, Side
from benchmarks.kafka_topics import OPTIONS, create, delete, has_leaders, is_unknown, wait_until
from quorate.admin.client.node_client import connected_node
from quorate.admin.clusters.kafka_distribution import from_maven

CLIENTS: Final = (1, 16)
_TOPICS: Final = 100
_AT_ONCE: Final = 1_000
PARTS: Final = ("operations", "deletion")
"""The first is in this file, the second in `kafka_deletion`."""


async def run(
    directory: pathlib.Path, *, version: str, parts: Sequence[str], seconds: float, times: int, topics: int
) -> dict[str, Any]:
    """Each figure of both sides, and Quorate's over Kafka's."""
    found = {"machine": attrs.asdict(await machine.measure(directory)), "brokers": version}
    class_path = await trio.to_thread.run_sync(from_maven, version)
    if "operations" in parts:
        found |= _compare(
            {
                name: await _measure(make, directory / name, class_path, seconds, times)
                for name, make in SIDES.items()
            }
        )
    if "deletion" in parts:
        found |= _compare(
            await kafka_deletion.measure(directory / "deletion", class_path, topics=topics, times=times)
        )
    return found


def _compare(sides: dict[str, dict[str, float]]) -> dict[str, dict[str, float]]:
    ours = sides["quorate"]
    return {
        key: {"kafka": value, "quorate": ours[key], "ratio": ours[key] / value if value else 0.0}
        for key, value in sides["kafka"].items()
    }


async def _measure(
    make: MakeSide, directory: pathlib.Path, class_path: str, seconds: float, times: int
) -> dict[str, float]:
    async with make(directory, class_path, {}) as (side, start):
        began = time.perf_counter()
        await start()
        active = await side.active()
        found = {"start-up to the first write, s": time.perf_counter() - began}
        await side.brokers_serve()
        for clients in CLIENTS:
            result = await load.closed_loop(active, clients=clients, seconds=seconds)
            found[f"admin writes/s, direct, {clients} clients"] = result.per_s
            found[f"admin write p50, direct, {clients} clients, ms"] = result.p50_ms
        for clients in CLIENTS:
            result = await load.closed_loop(side.broker, clients=clients, seconds=seconds)
            found[f"admin writes/s, through a broker, {clients} clients"] = result.per_s
            found[f"admin write p50, through a broker, {clients} clients, ms"] = result.p50_ms
        found |= await _topics(side)
        found["controller memory after that, MB"] = statistics.median(side.controllers_mb())
        gaps = [await _failover(side) for _ in range(times)]
        found["SIGKILL of the active controller to the next write, median s"] = statistics.median(gaps)
        found["SIGKILL of the active controller to the next write, max s"] = max(gaps)
    return found


async def _topics(side: Side) -> dict[str, float]:
    """CreateTopics through a broker: acknowledged, and its leader visible at that broker."""
    acknowledged, visible = [], []
    async with connected_node(side.broker, OPTIONS) as connection:
        await create(connection, ["warm-up"])
        await wait_until(has_leaders, connection, ["warm-up"])
        for number in range(_TOPICS):
            began = time.perf_counter()
            await create(connection, [f"one-{number}"])
            acknowledged.append((time.perf_counter() - began) * 1000)
            await wait_until(has_leaders, connection, [f"one-{number}"])
            visible.append((time.perf_counter() - began) * 1000)
        names = [f"many-{number}" for number in range(_AT_ONCE)]
        began = time.perf_counter()
        await create(connection, names)
        many_acknowledged = time.perf_counter() - began
        await wait_until(has_leaders, connection, names)
        many_visible = time.perf_counter() - began
        began = time.perf_counter()
        await delete(connection, names)
        await wait_until(is_unknown, connection, names)
        many_gone = time.perf_counter() - began
    return {
        "CreateTopics acknowledged, p50 ms": statistics.median(acknowledged),
        "CreateTopics to leader visible, p50 ms": statistics.median(visible),
        "CreateTopics to leader visible, p99 ms": _p99(visible),
        "1,000 topics in one request, acknowledged, s": many_acknowledged,
        "1,000 topics in one request, all leaders visible, s": many_visible,
        "1,000 topics deleted by one request, none visible, s": many_gone,
    }


def _p99(values: Sequence[float]) -> float:
    return sorted(values)[int(len(values) * 0.99) - 1]


async def _failover(side: Side) -> float:
    """The time from the kill until a broker acknowledges a write that was sent at that moment."""
    active = await side.active()
    await trio.sleep(3)  # the others fetch again: the ordinary case, not a double failure
    node = side.controllers[active]
    async with connected_node(side.broker, OPTIONS) as connection:
        began = time.perf_counter()
        node.kill()
        while not load.acknowledged(await connection.call(load.write(0), OPTIONS.timeout_ms)):
            pass
        gap = time.perf_counter() - began
    await node.wait()
    await node.start()
    await side.active()
    return gap
