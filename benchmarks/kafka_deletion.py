"""Topics of 12 partitions deleted by one request, until both of Kafka's brokers show none of them.

Both sides run at once and take turns. Each round creates the topics, with one replica, and deletes them.

A broker shows a change first, then creates or removes its logs, and reads the next change only after that. A deletion
straight after the creation therefore waits for the broker's disk. The phases are timed separately: a broker has
finished with a change when it shows a topic that was created after it.
"""

import contextlib
import pathlib
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

import trio

from benchmarks.kafka_sides import SIDES, Side
from benchmarks.kafka_topics import (
    APPLIED_WITHIN_S,
    OPTIONS,
    create,
    delete,
    has_leaders,
    is_unknown,
    wait_until,
)
from quorate.admin.client.node_client import connected_node
from quorate.admin.ports import LOOPBACK
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import Connection

_PARTITIONS: Final = 12
_WARM_UP_TOPICS: Final = 20
_BROKER_SETTINGS: Final = {"log.segment.delete.delay.ms": "500", "log.initial.task.delay.ms": "500"}
"""By default a broker removes the files a minute later, during a round of the other side."""


async def measure(
    directory: pathlib.Path, class_path: str, *, topics: int, times: int
) -> dict[str, dict[str, float]]:
    """The medians of each side."""
    rounds: dict[str, list[dict[str, float]]] = {name: [] for name in SIDES}
    async with contextlib.AsyncExitStack() as stack:
        sides = []
        for name, make in SIDES.items():
            side, start = await stack.enter_async_context(
                make(directory / name, class_path, _BROKER_SETTINGS)
            )
            await start()
            await side.active()
            await side.brokers_serve()
            await _round(side, "warm-up", min(topics, _WARM_UP_TOPICS))
            sides.append((name, side))
        for number in range(times):
            for name, side in sides:
                rounds[name].append(await _round(side, f"round-{number}", topics))
                seconds = " ".join(f"{value:.2f}" for value in rounds[name][-1].values())
                print(f"round {number + 1} of {times}, {name}: {seconds}", file=sys.stderr)
            sides.reverse()
    return {
        name: {key: statistics.median(one[key] for one in found) for key in found[0]}
        for name, found in rounds.items()
    }


async def _round(side: Side, prefix: str, topics: int) -> dict[str, float]:
    names = [f"{prefix}-{number}" for number in range(topics)]
    async with contextlib.AsyncExitStack() as stack:
        brokers = [
            await stack.enter_async_context(connected_node(Address(LOOPBACK, one.files.port), OPTIONS))
            for one in side.brokers
        ]
        await create(brokers[0], names, partitions=_PARTITIONS, replicas=1)
        created = time.perf_counter()
        await _shown(has_leaders, brokers, names)
        began = await _finished(brokers, f"{prefix}-created")
        await delete(brokers[0], names)
        acknowledged = time.perf_counter()
        shown = await _shown(is_unknown, brokers, names)
        finished = await _finished(brokers, f"{prefix}-deleted")
    with trio.fail_after(APPLIED_WITHIN_S):
        while any(any(one.files.directory.glob("data-*/*-delete")) for one in side.brokers):  # noqa: ASYNC110
            await trio.sleep(0.2)
    what = f"{topics:,} topics of {_PARTITIONS} partitions deleted"
    return {
        f"{what}, acknowledged, s": acknowledged - began,
        f"{what}, none visible, s": shown - began,
        f"{what}, none visible, counted from their creation, s": shown - created,
        f"{what}, brokers finished, s": finished - began,
    }


async def _shown(
    condition: Callable[[Any], bool], brokers: Sequence[Connection], names: Sequence[str]
) -> float:
    for broker in brokers:
        await wait_until(condition, broker, names)
    return time.perf_counter()


async def _finished(brokers: Sequence[Connection], marker: str) -> float:
    """The time at which the brokers have finished with all that they show."""
    await create(brokers[0], [marker], replicas=1)
    return await _shown(has_leaders, brokers, [marker])
