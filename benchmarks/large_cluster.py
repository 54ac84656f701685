"""Helpers for a cluster with many partitions: topics in bulk, restarts, waiting."""

import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, TypeAlias

import trio

from benchmarks import load
from benchmarks.clusters import leader_of
from quorate.admin.clusters.cluster import Cluster, NodeProcess
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.addresses import Address
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.table import APIS, decode_response, encode_request
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest

Processes: TypeAlias = Cluster[NodeProcess]

PARTITIONS_PER_TOPIC: Final = 20
WITHIN_S: Final = 600
_TOPICS_PER_REQUEST: Final = 25
_WITHOUT_CONFIGS: Final = 4
"""The last version of CreateTopics whose response does not list each topic's configs."""


def address_of(node: NodeProcess) -> Address:
    return Address("127.0.0.1", node.files.port)


async def ask(address: Address, request: Any, version: int | None = None) -> Any:
    """One request on a connection of its own."""
    async with await trio.open_tcp_stream(address.host, address.port) as stream:
        return await _ask_on(stream, request, version)


async def _ask_on(stream: trio.SocketStream, request: Any, version: int | None = None) -> Any:
    version = APIS[request.api_key].last if version is None else version
    frames = FrameBuffer()
    await stream.send_all(encode_request(request, version, 1, "benchmark"))
    async for data in stream:
        frames.feed(data)
        if (frame := frames.next_frame()) is not None:
            return decode_response(request.api_key, version, frame)
    raise load.LoadFailed("the node closed the connection")


async def create_topics(cluster: Processes, numbers: range) -> None:
    leader = await leader_of(cluster)
    for at in range(0, len(numbers), _TOPICS_PER_REQUEST):
        topics = tuple(
            CreatableTopic(name=f"t{number}", num_partitions=PARTITIONS_PER_TOPIC, replication_factor=3)
            for number in numbers[at : at + _TOPICS_PER_REQUEST]
        )
        _check((await ask(leader, CreateTopicsRequest(topics=topics), _WITHOUT_CONFIGS)).topics)


def _check(results: Sequence[Any]) -> None:
    for result in results:
        if result.error_code is not ErrorCode.none:
            raise load.LoadFailed(str(result))


async def roles(cluster: Processes) -> tuple[NodeProcess, list[NodeProcess]]:
    """(the leader, the standbys)"""
    port = (await leader_of(cluster)).port
    *standbys, leader = sorted(cluster.controllers, key=lambda one: one.files.port == port)
    return leader, standbys


async def restart(nodes: Sequence[NodeProcess]) -> None:
    """SIGKILL for all of them, then new processes."""
    for node in nodes:
        node.kill()
    for node in nodes:
        await node.wait()
        await node.start()


async def until_write(cluster: Processes) -> float:
    """Seconds until a new write is acknowledged.

    The client shares the processors with the cluster. So it keeps a connection to each controller, and retries after
    10 ms and a fiftieth of the time so far.
    """
    began, request = time.perf_counter(), load.write(time.monotonic_ns() % 10**9)

    async def pause() -> None:
        await trio.sleep(0.01 + (time.perf_counter() - began) / 50)

    async def write_at(address: Address) -> None:
        while True:
            with suppress(OSError, trio.BrokenResourceError, load.LoadFailed):
                async with await trio.open_tcp_stream(address.host, address.port) as stream:
                    while not load.acknowledged(await _ask_on(stream, request)):
                        await pause()
                    nursery.cancel_scope.cancel()
            await pause()

    with trio.fail_after(WITHIN_S):
        async with trio.open_nursery() as nursery:
            for node in cluster.controllers:
                nursery.start_soon(write_at, address_of(node))
    return time.perf_counter() - began


async def until_caught_up(cluster: Processes, nodes: Sequence[NodeProcess]) -> float:
    """Seconds until these nodes show a new write."""
    began, write = time.perf_counter(), load.write(time.monotonic_ns() % 10**9)
    wanted = write.resources[0].configs[0].value
    with trio.fail_after(WITHIN_S):
        _check((await ask(await leader_of(cluster), write)).responses)
        for node in nodes:
            while wanted not in await _values_at(node):  # noqa: ASYNC110  another process
                await trio.sleep(0.02)
    return time.perf_counter() - began


async def _values_at(node: NodeProcess) -> list[str]:
    try:
        return [one.value for one in (await ask(address_of(node), load.read())).results[0].configs]
    except (OSError, trio.BrokenResourceError, load.LoadFailed):
        return []
