"""The 1,000 further locks of the heavy contender, its busy threads, and its rivals.

Each other contender waits for one of these locks. Threads hold those five, and write to the journal.
Tasks hold the rest.
"""

import asyncio
import contextlib
import time
from functools import partial
from typing import Final

import quorate
from tests.e2e.contest.contender import HEAVY, KINDS, Contender, in_background

SHARDS: Final = tuple(f"/contest/shards/{number}" for number in range(1000))
_CONTESTED: Final = dict(zip(KINDS, SHARDS, strict=False))
_CHECKED: Final = SHARDS[:2]
"""A check reads the clock, and would hide a late event. So the other holders only wait."""
_BUSY_THREADS: Final = 8
_PAUSE_S: Final = 0.5


def start_threads(kind: str, contender: Contender, coordinator: quorate.Coordinator) -> None:
    if kind == HEAVY:
        _Owner(contender, coordinator).start_threads()
    else:
        in_background(partial(_take_whenever_free, contender, coordinator, _CONTESTED[kind]))


def _take_whenever_free(contender: Contender, coordinator: quorate.Coordinator, path: str) -> None:
    with contextlib.suppress(quorate.Closed):
        while True:
            with contextlib.suppress(quorate.LockLost), coordinator.lock(path) as tenure:
                contender.note("acquired", tenure.token, shard=path)
                contender.note("told", tenure.token)  # it leaves by itself
                contender.check(tenure)
            time.sleep(_PAUSE_S)


class _Owner:
    """A holder queues again only when it is told of its loss. So whoever has all locks was told of all losses."""

    def __init__(self, contender: Contender, coordinator: quorate.Coordinator) -> None:
        self._contender = contender
        self._coordinator = coordinator
        self._tenures: dict[str, quorate.Tenure] = {}

    def start_threads(self) -> None:
        for path in _CONTESTED.values():
            in_background(partial(self._hold, path))
        for _ in range(_BUSY_THREADS):
            in_background(self._compute_on_order)
        in_background(lambda: asyncio.run(self._hold_the_rest()))
        in_background(self._count_on_order)
        in_background(self._keep_checking)

    def _hold(self, path: str) -> None:
        for tenure in self._coordinator.election(path):
            self._contender.note("acquired", tenure.token, shard=path)
            self._tenures[path] = tenure
            tenure.lost.wait()
            self._contender.note("told", tenure.token)

    async def _hold_the_rest(self) -> None:
        await asyncio.gather(*map(self._hold_async, SHARDS[len(_CONTESTED) :]))

    async def _hold_async(self, path: str) -> None:
        with contextlib.suppress(quorate.Closed):
            while True:
                with contextlib.suppress(quorate.LockLost):
                    async with self._coordinator.lock(path) as tenure:
                        self._tenures[path] = tenure
                        await asyncio.Event().wait()

    def _keep_checking(self) -> None:
        while True:
            time.sleep(_PAUSE_S)
            for tenure in filter(None, map(self._tenures.get, _CHECKED)):
                with contextlib.suppress(quorate.LockLost):
                    self._contender.check(tenure)

    def _compute_on_order(self) -> None:
        while self._contender.shall_compute.wait():
            sum(number * number for number in range(100_000))

    def _count_on_order(self) -> None:
        while self._contender.shall_count.acquire():
            most = 0
            while (held := sum(map(self._holds, SHARDS))) < len(SHARDS):
                if held > most:
                    most = held
                    self._contender.note("has more shards")
                time.sleep(_PAUSE_S)
            self._contender.note("has all shards")

    def _holds(self, path: str) -> bool:
        return path in self._tenures and not self._tenures[path].lost.is_set()
