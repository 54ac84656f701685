"""Three readers of all partitions: a client that lists the topics, a new Kafka broker, and a feed.

For each listing and each broker, Quorate's leader starts anew, so nothing comes from a cache. What was read is checked
after the clock has stopped.
"""

import contextlib
import functools
import json
import pathlib
import subprocess
from collections.abc import AsyncIterator
from typing import Final

import trio

from benchmarks.controllers import requests
from benchmarks.controllers.channel import Controllers
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.fetcher import Fetcher
from benchmarks.controllers.quorums import NEW_CONTROLLER, Quorate, Side
from benchmarks.load import LoadFailed
from benchmarks.mixed.catching_up import start_newcomer
from benchmarks.mixed.checks import check_listing, check_sizes, check_snapshot
from benchmarks.mixed.leaders import LEADER, Leader, ProcessClock, Setup, Turn
from quorate.network.ports import LOOPBACK

_WARM_UP_LISTINGS: Final = 8
_NEW_BROKER: Final = 1_000
_FEED_READER: Final = pathlib.Path(__file__).with_name("feed_reader.py")


@contextlib.asynccontextmanager
async def listing(setup: Setup, side: Side) -> AsyncIterator[Turn]:
    """A client receives the Metadata of all topics. CPU time and memory are those of the server.

    Kafka controllers do not serve Metadata, so the Kafka side is a warm broker without replicas.
    """

    async def turn() -> Figures:
        async with setup.quorate_leader(side) as leader:
            return await _list_topics(setup, leader.controllers, LEADER, leader.pid)

    if isinstance(side, Quorate):
        yield turn
    else:
        async with _warm_kafka_broker(setup, side) as pid:
            yield functools.partial(_list_topics, setup, setup.kafka.controllers, NEW_CONTROLLER, pid)


@contextlib.asynccontextmanager
async def _warm_kafka_broker(setup: Setup, side: Side) -> AsyncIterator[int]:
    """Yields the pid of a broker that has the id and the port of the new controller."""
    port = setup.kafka.quorum.ports[NEW_CONTROLLER]
    settings = {
        "process.roles": "broker",
        "listeners": f"PLAINTEXT://{LOOPBACK}:{port}",
        # A broker cannot register with a static quorum that it knows only by bootstrap servers.
        "controller.quorum.voters": f"{LEADER}@{setup.kafka.quorum.bootstrap_servers}",
    }
    async with setup.beside_kafka(side, settings) as quorum:
        await quorum.format([NEW_CONTROLLER])
        await start_newcomer(setup, quorum)
        with contextlib.closing(setup.kafka.controllers.channel()) as channel:
            for _ in range(_WARM_UP_LISTINGS):
                await channel.send(requests.metadata(None), NEW_CONTROLLER)
        yield quorum.pids()[NEW_CONTROLLER]


async def _list_topics(setup: Setup, controllers: Controllers, node: int, pid: int) -> Figures:
    request = requests.metadata(None)
    with contextlib.closing(controllers.channel()) as channel:
        clock = ProcessClock(pid)
        response = await channel.send(request, node)
        figures = clock.read()
    check_listing(response, setup.topics)
    return figures | {"received_mb": len(response) / 1e6}


@contextlib.asynccontextmanager
async def new_broker(setup: Setup, side: Side) -> AsyncIterator[Turn]:
    """A simulated Kafka broker fetches the converted snapshot. CPU time and memory are the leader's."""

    async def turn() -> Figures:
        async with setup.quorate_leader(side) as leader, trio.open_nursery() as nursery:
            fetcher = Fetcher(leader.controllers, [LEADER], leader.quorum.cluster_id, _NEW_BROKER)
            clock = ProcessClock(leader.pid)
            nursery.start_soon(fetcher.run)
            await fetcher.until(lambda: bool(fetcher.received))
            figures = clock.read()
            nursery.cancel_scope.cancel()
        first = fetcher.received[0]
        if not first.is_snapshot:
            raise LoadFailed("the leader has sent its log in place of its snapshot")
        check_snapshot(first.records, setup.topics)
        return figures | {"received_mb": len(first.records) / 1e6}

    yield turn


@contextlib.asynccontextmanager
async def feed(setup: Setup, side: Side) -> AsyncIterator[Turn]:
    """A program starts, and gets the first update from Quorate's leader. CPU time and memory are the program's."""
    async with setup.quorate_leader(side) as leader:
        yield functools.partial(_first_update, setup, side, leader)


@contextlib.asynccontextmanager
async def feed_of_kafka(setup: Setup, side: Side) -> AsyncIterator[Turn]:
    """The program of `feed` reads from Kafka's leader."""
    yield functools.partial(_first_update, setup, side, setup.kafka)


async def _first_update(setup: Setup, side: Side, leader: Leader) -> Figures:
    assert isinstance(side, Quorate)
    python = pathlib.Path(side.command[0]).with_name("python3")
    command = [str(python), "-P", str(_FEED_READER), leader.quorum.bootstrap_servers]
    run = functools.partial(trio.run_process, command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    async with trio.open_nursery() as nursery:
        process = await nursery.start(run)
        clock = ProcessClock(process.pid)
        if not await process.stdout.receive_some(1):
            raise LoadFailed("the feed's program has ended without an update")
        figures = clock.read()
        await process.stdin.aclose()
        async with process.stdout:
            sizes = json.loads(b"".join([data async for data in process.stdout]))
    check_sizes("the first update", sizes, setup.topics)
    return figures
