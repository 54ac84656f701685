"""A standby of Quorate, or a new controller of Kafka, joins one Kafka controller.

The leader's snapshot has all partitions. A newcomer is measured from the start of its process until it shows the last
write before that start. CPU time and peak memory are those of the newcomer alone.
"""

import contextlib
from collections.abc import AsyncIterator
from typing import Final

from benchmarks.controllers import requests
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.quorums import NEW_CONTROLLER, Quorate, Quorum, Side
from benchmarks.kafka_controllers import DATA
from benchmarks.mixed.checks import check_listing
from benchmarks.mixed.leaders import SNAPSHOT_AT_ONCE, ProcessClock, Setup, Turn, until_next_snapshot

_CHECKED_TOPICS: Final = 50


@contextlib.asynccontextmanager
async def from_empty_disk(setup: Setup, side: Side) -> AsyncIterator[Turn]:
    """In each turn, a newcomer fetches and loads Kafka's snapshot."""

    async def turn() -> Figures:
        async with setup.beside_kafka(side, {}) as quorum:
            await quorum.format([NEW_CONTROLLER])
            figures = await start_newcomer(setup, quorum)
            if isinstance(side, Quorate):  # Kafka controllers do not serve Metadata.
                await _check_some_topics(setup)
        return figures

    yield turn


@contextlib.asynccontextmanager
async def from_own_snapshot(setup: Setup, side: Side) -> AsyncIterator[Turn]:
    """In each turn, a standby restarts from a snapshot that it has written, and then writes one after another.

    The cost of writing is its CPU time from the end of one snapshot to the end of the next.
    """

    async def turn() -> Figures:
        restart = await start_newcomer(setup, quorum)
        await _check_some_topics(setup)
        await until_next_snapshot(data)
        clock = ProcessClock(quorum.pids()[NEW_CONTROLLER])
        await until_next_snapshot(data)
        writing = clock.read()
        await quorum.kill([NEW_CONTROLLER])
        return restart | {"writing_cpu_s": writing["cpu_s"], "peak_mb": writing["peak_mb"]}

    async with setup.beside_kafka(side, SNAPSHOT_AT_ONCE) as quorum:
        data = quorum.node_directory(NEW_CONTROLLER) / DATA
        await quorum.format([NEW_CONTROLLER])
        await start_newcomer(setup, quorum)
        await until_next_snapshot(data)
        await quorum.kill([NEW_CONTROLLER])
        yield turn


async def start_newcomer(setup: Setup, quorum: Quorum) -> Figures:
    """Starts the formatted node, and returns what it has needed to catch up."""
    value = await setup.kafka.writer.write()
    await quorum.start([NEW_CONTROLLER])
    clock = ProcessClock(quorum.pids()[NEW_CONTROLLER])
    await setup.kafka.writer.until_shown(NEW_CONTROLLER, value)
    return clock.read()


async def _check_some_topics(setup: Setup) -> None:
    step = 1 + len(setup.topics) // _CHECKED_TOPICS
    with contextlib.closing(setup.kafka.controllers.channel()) as channel:
        for topic in setup.topics[::-step]:
            check_listing(await channel.send(requests.metadata(topic), NEW_CONTROLLER), [topic])
