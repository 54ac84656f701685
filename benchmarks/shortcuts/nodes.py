"""Loads on real nodes. Each returns a cost, so less is better."""

import pathlib
import sys
import tempfile
import time
import uuid
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, Literal, NamedTuple, TypeAlias
from unittest.mock import patch

import attrs
import trio

from benchmarks import large_cluster, load, observers
from benchmarks.clusters import fresh_cluster, leader_of, resident_mb
from benchmarks.large_cluster import Processes, ask
from quorate.admin.clusters.cluster_files import NodeFiles
from quorate.metadata.network.addresses import Address
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.table import encode_request
from tests.controller.stepped_controller import create, registration
from tests.secured import secured

Setup: TypeAlias = Literal["controllers", "crowd", "tls", "observers", "changing", "brokers", "single"]


@asynccontextmanager
async def started(parent: pathlib.Path, variant: str, setup: Setup) -> AsyncIterator[Processes]:
    """The shipped code also runs in the wrapper command, so that only the patches differ."""

    def command(files: NodeFiles) -> list[str]:
        return [
            sys.executable,
            "-m",
            "benchmarks.shortcuts.command",
            variant,
            files.role,
            "start",
            str(files.config),
        ]

    has_topics = setup in ("changing", "brokers")
    async with AsyncExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
        with patch("quorate.admin.clusters.cluster.command", command):
            cluster = await stack.enter_async_context(
                fresh_cluster(
                    directory,
                    controllers=1 if has_topics or setup == "single" else 3,
                    brokers=3 if has_topics else 0,
                    security=secured("sasl_ssl", directory / "keys") if setup == "tls" else None,
                    settings={"broker.session.timeout.ms": "600000"} if setup == "single" else None,
                )
            )
        if setup == "observers":
            await stack.enter_async_context(
                observers._fetching(await leader_of(cluster), cluster.files.cluster_id, 30)
            )
        if has_topics:
            await large_cluster.create_topics(cluster, range(500))
            await large_cluster.until_caught_up(cluster, cluster.brokers)
        yield cluster


async def write_s(cluster: Processes, seconds: float, *, clients: int, logs_in: bool = False) -> float:
    login = cluster.files.login() if logs_in else None
    return (
        1
        / (
            await load.closed_loop(await leader_of(cluster), clients=clients, seconds=seconds, login=login)
        ).per_s
    )


async def fresh_metadata_s(cluster: Processes, _seconds: float) -> float:
    """Until the response begins to arrive. The new topic has outdated the cached one."""
    leader = await leader_of(cluster)
    large_cluster._check((await ask(leader, create(uuid.uuid4().hex, factor=3))).topics)
    async with await trio.open_tcp_stream(leader.host, leader.port) as stream:
        began = time.perf_counter()
        await stream.send_all(encode_request(MetadataRequest(topics=None), 12, 1, "benchmark"))
        if not await stream.receive_some():
            raise load.LoadFailed("the controller closed the connection")
        return time.perf_counter() - began


class _TopicLister(load.Client):
    def __init__(self, stream: trio.abc.Stream, client: int) -> None:
        super().__init__(stream, MetadataRequest(topics=None))

    def is_success(self, response: Any) -> bool:
        return bool(response.topics)


async def metadata_s(cluster: Processes, seconds: float) -> float:
    broker = large_cluster.address_of(cluster.brokers[0])
    return 1 / (await load.closed_loop(broker, clients=1, seconds=seconds, make=_TopicLister)).per_s


class Life(NamedTuple):
    """The costs of one controller that starts, gets many topics, and sees a broker leave and return."""

    start_s: float
    work_s: float
    longest_write_s: float
    peak_mb: float


async def life(directory: pathlib.Path, variant: str, partitions: int) -> Life:
    waits = [0.0]

    async def write(writer: load.Writer) -> None:
        while True:
            sent = time.perf_counter()
            await writer.ask()
            waits.append(time.perf_counter() - sent)
            await trio.sleep(0.01)

    began = time.perf_counter()
    async with started(directory, variant, "single") as cluster:
        leader, ready = await leader_of(cluster), time.perf_counter()
        async with (
            await trio.open_tcp_stream(leader.host, leader.port) as stream,
            trio.open_nursery() as nursery,
        ):
            nursery.start_soon(write, load.Writer(stream, 0))
            await _grow(leader, cluster.files.cluster_id, partitions)
            nursery.cancel_scope.cancel()
        peak_mb = resident_mb(cluster.controllers[0].pid or 0, "VmHWM")
        return Life(ready - began, time.perf_counter() - ready, max(waits), peak_mb)


async def _grow(leader: Address, cluster_id: str, partitions: int) -> None:
    epochs: dict[int, int] = {}

    async def heartbeat(broker: int, *, fenced: bool) -> None:
        request = BrokerHeartbeatRequest(
            broker_id=broker,
            broker_epoch=epochs[broker],
            current_metadata_offset=epochs[broker],
            want_fence=fenced,
        )
        with trio.fail_after(60):
            while (await ask(leader, request)).is_fenced != fenced:  # noqa: ASYNC110  another process
                await trio.sleep(0.02)

    for broker in range(101, 107):
        request = attrs.evolve(registration(broker), cluster_id=cluster_id)
        epochs[broker] = (await ask(leader, request)).broker_epoch
        await heartbeat(broker, fenced=False)
    for first in range(0, partitions // 5, 1000):
        topics = create(*[f"t{first + number}" for number in range(1000)], partitions=5, factor=3)
        large_cluster._check((await ask(leader, topics, large_cluster._WITHOUT_CONFIGS)).topics)
    await heartbeat(101, fenced=True)
    await heartbeat(101, fenced=False)
