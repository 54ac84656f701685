"""The loads of each shortcut, and the alternating turns.

A gain is the cost of the plain variant over that of the shipped code. Each half of the turns gives its own median.
Rows go to stderr as soon as they are measured.
"""

import gc
import pathlib
import statistics
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final, TypeAlias

from benchmarks.large_cluster import Processes
from benchmarks.shortcuts import nodes, operations
from benchmarks.shortcuts.variants import SHIPPED, applied

_Loads: TypeAlias = dict[str, Callable[[Processes, float], Awaitable[float]]]

IN_PROCESS: Final[dict[str, list[Callable[[int], operations.Timed]]]] = {
    "record-codecs": [operations.replay_configs],
    "kafka-cache": [operations.fence],
    "run-expressions": [operations.replay_partitions],
    "run-templates": [operations.create_topics],
    "decisions": [operations.fence],
    "kafka-runs": [operations.fence],
    "recent-batches": [operations.create_topics],
    "memos": [operations.create_topics, operations.authorize],
    "snapshot-pages": [operations.write_and_load_snapshot],
    "broker-counts": [operations.delete_topics],
    "arrays": [operations.load_snapshot],
    "repeated": [operations.create_small_topics],
}
_WRITES: Final[_Loads] = {
    "writes of 1 client": partial(nodes.write_s, clients=1),
    "writes of 64 clients": partial(nodes.write_s, clients=64),
}
_WRITE_PATH: Final = ("values", "direct-writes", "fetch-codec", "idle-turn", "flush-wait", "log-tail")
ON_CLUSTERS: Final[dict[nodes.Setup, tuple[Sequence[str], _Loads]]] = {
    "controllers": (_WRITE_PATH, _WRITES),
    "crowd": (["poller"], {"writes of 256 clients": partial(nodes.write_s, clients=256)}),
    "tls": (
        ["tls-stream"],
        {
            "writes of 1 client": partial(nodes.write_s, clients=1, logs_in=True),
            "writes of 16 clients": partial(nodes.write_s, clients=16, logs_in=True),
        },
    ),
    "observers": (["pacing"], {"writes beside 30 observers": partial(nodes.write_s, clients=16)}),
    "changing": (["message-codecs"], {"Metadata after a new topic": nodes.fresh_metadata_s}),
    "brokers": (["read-cache"], {"Metadata of 10,000 partitions": nodes.metadata_s}),
}
OVER_A_LIFE: Final = {
    "malloc-arena": ["peak_mb"],
    "old-objects": ["longest_write_s", "work_s"],
    "gc-thresholds": ["start_s", "work_s"],
}
"""Fields of `nodes.Life`. Each half is one life, because a peak cannot be measured twice in one process."""


async def run(
    directory: pathlib.Path, *, only: Sequence[str], seconds: float, times: int, partitions: int
) -> dict[str, Any]:
    """`times`: the turns of each half. An operation gets a hundredth of `partitions`, and a life a third."""
    rows = []

    def report(name: str, load: str, gains: Sequence[float]) -> None:
        first, second = (
            statistics.median(gains[: len(gains) // 2]),
            statistics.median(gains[len(gains) // 2 :]),
        )
        rows.append({"shortcut": name, "load": load, "first_half": first, "second_half": second})
        print(f"{name:16} {load:30} {first:7.2f} {second:7.2f}", file=sys.stderr, flush=True)

    for name in only:
        for operation in IN_PROCESS.get(name, ()):
            cost = partial(_cpu_s, partial(operation, max(100, partitions // 100)))
            report(
                name, operation.__name__, await gains_of(partial(cost, SHIPPED), partial(cost, name), times)
            )
    for setup, (names, loads) in ON_CLUSTERS.items():
        if not (wanted := [name for name in names if name in only]):
            continue
        async with nodes.started(directory, SHIPPED, setup) as shipped:
            for name in wanted:
                async with nodes.started(directory, name, setup) as plain:
                    for title, load in loads.items():
                        report(
                            name,
                            title,
                            await gains_of(
                                partial(load, shipped, seconds), partial(load, plain, seconds), times
                            ),
                        )
    if wanted := [name for name in only if name in OVER_A_LIFE]:
        halves = [
            {name: await nodes.life(directory, name, partitions // 3) for name in [SHIPPED, *wanted][::step]}
            for step in (1, -1)
        ]
        for name in wanted:
            for field in OVER_A_LIFE[name]:
                report(
                    name,
                    field,
                    [getattr(half[name], field) / getattr(half[SHIPPED], field) for half in halves],
                )
    return {"gains": rows}


async def gains_of(
    shipped: Callable[[], Awaitable[float]], plain: Callable[[], Awaitable[float]], times: int
) -> list[float]:
    """The gain in each turn of both halves, after a turn to warm up. The side that begins alternates."""
    gains = []
    for turn in range(1 + 2 * times):
        costs = {side: await side() for side in ((shipped, plain) if turn % 2 else (plain, shipped))}
        gains.append(costs[plain] / costs[shipped])
    return gains[1:]


async def _cpu_s(prepare: Callable[[], operations.Timed], variant: str) -> float:
    timed = prepare()
    with applied(variant):
        gc.disable()  # a collection would hit one side by chance
        try:
            began = time.process_time()
            timed()
            return time.process_time() - began
        finally:
            gc.enable()
