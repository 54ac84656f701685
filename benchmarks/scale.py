"""The life of a cluster with many partitions: three controllers, four lightweight brokers, topics of 20 partitions with
three replicas.

The fourth broker joins late, so it has a quarter of the partitions; it is killed and returns. Before each failover both
standbys are killed and restarted, one after the other, and the leader is killed as soon as the second has caught up.
All the while another process asks a broker for the metadata of one topic, every 10 ms.
"""

import gc
import os
import pathlib
import socket
import statistics
import sys
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Any, TextIO

import attrs
import trio

from benchmarks import load, machine
from benchmarks.clusters import fresh_cluster, resident_mb
from benchmarks.large_cluster import (
    PARTITIONS_PER_TOPIC,
    WITHIN_S,
    Processes,
    address_of,
    ask,
    create_topics,
    delete_topics,
    restart,
    roles,
    until_caught_up,
    until_write,
)
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic


async def run(directory: pathlib.Path, *, partitions: int, times: int) -> dict[str, Any]:
    found: dict[str, Any] = {"machine": attrs.asdict(await machine.measure(directory))}
    topics = range(1, partitions // PARTITIONS_PER_TOPIC + 1)
    early = len(topics) * 2 // 3
    async with fresh_cluster(directory, controllers=3, brokers=4) as cluster, AsyncExitStack() as stack:
        fourth = cluster.brokers[-1]
        await fourth.stop(30)
        await create_topics(cluster, range(1))
        await until_caught_up(cluster, cluster.brokers[:1])
        latencies = await stack.enter_async_context(_metadata_times(cluster, directory / "metadata-ms"))
        phase = partial(_phase, found, cluster, latencies)
        async with phase("create two thirds"):
            await create_topics(cluster, topics[:early])
        async with phase("the fourth broker joins"):
            await fourth.start()
            await cluster.ready(within_s=WITHIN_S)
        async with phase("create the rest"):
            await create_topics(cluster, topics[early:])
        async with phase("the fourth broker is killed, until it is in no ISR"):
            fourth.kill()
            await fourth.wait()
            await _until_isr(cluster, topics[-1], full=False)
        async with phase("it is started, until it is in all"):
            await fourth.start()
            await _until_isr(cluster, topics[-1], full=True)
        async with phase("failovers") as row:
            row["to_next_write_s"] = [round(await _failover(cluster), 3) for _ in range(times)]
        async with phase("all controllers killed and started, until a write"):
            await restart(cluster.controllers)
            await until_write(cluster)
        async with phase("delete the topics"):
            await delete_topics(cluster, topics)
        fences = sum("fence broker" in line for node in cluster.controllers for line in node.lines())
        found["sessions expired (one broker was killed)"] = fences
        await stack.aclose()
        cluster.kill_all()
    return found


async def _failover(cluster: Processes) -> float:
    leader, standbys = await roles(cluster)
    for standby in sorted(standbys, key=lambda one: one.running):
        await restart([standby])
        await until_caught_up(cluster, [standby])
    leader.kill()
    seconds = await until_write(cluster)
    await leader.wait()
    return seconds


def _metadata_of(topic: int) -> MetadataRequest:
    return MetadataRequest(topics=(MetadataRequestTopic(name=f"t{topic}"),), allow_auto_topic_creation=False)


async def _until_isr(cluster: Processes, topic: int, *, full: bool) -> None:
    """The controller changes topics by age, so the youngest one shows the end."""
    with trio.fail_after(WITHIN_S):
        while True:
            shown = (await ask(address_of(cluster.brokers[0]), _metadata_of(topic))).topics[0].partitions
            if shown and all(len(one.isr_nodes) == len(one.replica_nodes) for one in shown) == full:
                return
            await trio.sleep(0.25)


class _MetadataReader(load.Client):
    def is_success(self, response: Any) -> bool:
        return len(response.topics[0].partitions) == PARTITIONS_PER_TOPIC


async def _read_metadata(port: int) -> None:
    """Prints the time of each response. It has a process of its own, so that it does not wait for the other clients."""
    stream = await trio.open_tcp_stream("127.0.0.1", port)
    reader = _MetadataReader(stream, _metadata_of(0))
    await reader.ask()  # builds the codecs
    gc.freeze()
    with socket.socket(fileno=os.dup(stream.socket.fileno())) as plain:
        plain.setblocking(True)
        while True:
            asked = time.perf_counter()
            reader.call_blocking(plain)
            os.write(sys.stdout.fileno(), b"%f\n" % ((time.perf_counter() - asked) * 1000))
            time.sleep(0.01)  # noqa: ASYNC251  it is the only task


@asynccontextmanager
async def _metadata_times(cluster: Processes, path: pathlib.Path) -> AsyncIterator[TextIO]:
    """A file that grows by a line for each response."""
    command = [sys.executable, "-m", "benchmarks.scale", str(cluster.brokers[0].files.port)]
    with path.open("w") as output, path.open() as times:
        async with trio.open_nursery() as nursery:
            await nursery.start(partial(trio.run_process, command, stdout=output))
            while not times.read():  # noqa: ASYNC110  another process
                await trio.sleep(0.1)
            yield times
            nursery.cancel_scope.cancel()


@asynccontextmanager
async def _phase(
    found: dict[str, Any], cluster: Processes, times: TextIO, name: str
) -> AsyncIterator[dict[str, Any]]:
    row = found[name] = {}
    began = time.perf_counter()
    yield row
    times_ms = sorted(map(float, times.read().split()))
    row |= {
        "seconds": time.perf_counter() - began,
        "metadata_p50_ms": statistics.median(times_ms),
        "metadata_p99_ms": times_ms[len(times_ms) * 99 // 100],
        "metadata_longest_ms": times_ms[-1],
        "controller_peak_mb": max(resident_mb(one.pid, "VmHWM") for one in cluster.controllers if one.pid),
    }
    print(f"{name}: {row}", file=sys.stderr)


if __name__ == "__main__":
    trio.run(_read_metadata, int(sys.argv[1]))
