"""The program of one contender. It uses only the public names of `quorate`, unless it is told to plant a bug.

It reads orders from its standard input, and appends what happens to a journal that all contenders share.
"""

import argparse
import asyncio
import contextlib
import json
import os
import random
import sys
import threading
import time
import traceback
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

import trio

import quorate

LOCK: Final = "/contest/lock"
OTHER_LOCKS: Final = tuple(f"/contest/other-{number}" for number in range(4))
KINDS: Final = ("blocking-lock", "blocking-election", "asyncio-lock", "asyncio-election", "trio-election")

_STEP_S: Final = 0.01
_LONGEST_WORK_S: Final = 0.4
_RECHECK_S: Final = 0.1
_BURST_EVERY_S: Final = 0.05

Sleep = Callable[[float], Awaitable[None]]


def now() -> float:
    """Reads the clock that all processes of the machine share."""
    return time.clock_gettime(time.CLOCK_MONOTONIC)


class Contender:
    """The work under the lock, which is the same for all five ways to get it.

    | order | effect |
    |---|---|
    | `check` | a holder stays, and calls `check()` at every step |
    | `wait` | a holder stays and never checks, so only the event or the cancellation can stop it |
    | `go` | a holder releases the lock after a moment |
    | `burst`, `calm` | it begins, or ceases, to take other locks on the same `Coordinator` |
    | `finish`, `close` | it contends no more but keeps its session; it closes the `Coordinator` |
    """

    def __init__(self, journal: str, seed: str) -> None:
        self._journal = os.open(journal, os.O_WRONLY | os.O_APPEND)
        self._rng = random.Random(seed)
        self._order = "go"
        self._is_bursting = threading.Event()
        self._former: quorate.Tenure | None = None
        self.may_close = threading.Event()

    @property
    def is_finished(self) -> bool:
        return self._order == "finish"

    def note(self, what: str, token: int = 0, at: float | None = None) -> None:
        event = {"what": what, "pid": os.getpid(), "token": token, "at": now() if at is None else at}
        os.write(self._journal, f"{json.dumps(event)}\n".encode())

    def start_threads(self, coordinator: quorate.Coordinator) -> None:
        _in_background(self._check_former_tenure)
        _in_background(lambda: self._burst_on_order(coordinator))
        self.note("connected")

    def follow_orders(self) -> None:
        for line in sys.stdin:
            match line.strip():
                case "burst":
                    self._is_bursting.set()
                case "calm":
                    self._is_bursting.clear()
                case "close":
                    self.may_close.set()
                    return
                case order:
                    self._order = order
        os._exit(1)  # the run has died

    def work(self, tenure: quorate.Tenure) -> None:
        with self._holding(tenure) as is_told:
            for _ in self._steps(tenure):
                if is_told.wait(_STEP_S):
                    return

    async def work_async(self, tenure: quorate.Tenure, sleep: Sleep) -> None:
        with self._holding(tenure):
            try:
                for _ in self._steps(tenure):
                    await sleep(_STEP_S)
                    self.note("stepped", tenure.token)
            except (asyncio.CancelledError, trio.Cancelled):
                self.note("cancelled", tenure.token)
                raise

    @contextlib.contextmanager
    def _holding(self, tenure: quorate.Tenure) -> Iterator[threading.Event]:
        """Yields a plain copy of `tenure.lost`. Polling the original would read the clock, and hide a late event."""
        self.note("acquired", tenure.token)
        is_told = threading.Event()

        def wait_for_end() -> None:
            tenure.lost.wait()
            self.note("told", tenure.token)
            is_told.set()

        _in_background(wait_for_end)
        try:
            yield is_told
        finally:
            self._former = tenure

    def _steps(self, tenure: quorate.Tenure) -> Iterator[None]:
        """Yields between two steps of the work."""
        ends_at = now() + self._rng.uniform(0, _LONGEST_WORK_S)
        while now() < ends_at:
            self._check(tenure)
            yield
        order = self._order
        if order in ("check", "wait"):
            self.note("stays", tenure.token)
            while self._order == order:
                if order == "check":
                    self._check(tenure)
                yield

    def _check(self, tenure: quorate.Tenure) -> None:
        began = now()
        try:
            tenure.check()
        except quorate.LockLost:
            self.note("refused", tenure.token, began)
            raise
        self.note("passed", tenure.token, began)

    def _check_former_tenure(self) -> None:
        """Goes on checking after the block, as a forgotten thread would."""
        while True:
            time.sleep(_RECHECK_S)
            if self._former is not None:
                with contextlib.suppress(quorate.LockLost):
                    self._check(self._former)

    def _burst_on_order(self, coordinator: quorate.Coordinator) -> None:
        while self._is_bursting.wait():
            trio.run(self._burst, coordinator)

    async def _burst(self, coordinator: quorate.Coordinator) -> None:
        """Starts attempts whether or not earlier ones were answered, and cancels them at any stage."""

        async def attempt() -> None:
            with trio.move_on_after(self._rng.expovariate(5)), contextlib.suppress(quorate.LockLost):
                async with coordinator.lock(self._rng.choice(OTHER_LOCKS)):
                    self.note("took another lock")

        async with trio.open_nursery() as nursery:
            while self._is_bursting.is_set():
                nursery.start_soon(attempt)
                await trio.sleep(_BURST_EVERY_S)


def _in_background(function: Callable[[], None]) -> None:
    threading.Thread(target=function, daemon=True).start()


def _exit_with_traceback(failure: threading.ExceptHookArgs) -> None:
    """An error in any thread, also in the library's, ends the process, so that the run notices it."""
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def _blocking_lock(contender: Contender, coordinator: quorate.Coordinator) -> None:
    while not contender.is_finished:
        with contextlib.suppress(quorate.LockLost), coordinator.lock(LOCK) as tenure:
            contender.work(tenure)


def _blocking_election(contender: Contender, coordinator: quorate.Coordinator) -> None:
    for tenure in coordinator.election(LOCK):
        with tenure:
            contender.work(tenure)
        if contender.is_finished:
            break


async def _async_lock(contender: Contender, coordinator: quorate.Coordinator, sleep: Sleep) -> None:
    while not contender.is_finished:
        with contextlib.suppress(quorate.LockLost):
            async with coordinator.lock(LOCK) as tenure:
                await contender.work_async(tenure, sleep)


async def _async_election(contender: Contender, coordinator: quorate.Coordinator, sleep: Sleep) -> None:
    async for tenure in coordinator.election(LOCK):
        async with tenure:
            await contender.work_async(tenure, sleep)
        if contender.is_finished:
            break


def _run_blocking(kind: str, contender: Contender, coordinator: quorate.Coordinator) -> None:
    contend = _blocking_lock if kind.endswith("lock") else _blocking_election
    with coordinator:
        contender.start_threads(coordinator)
        contend(contender, coordinator)
        contender.note("finished")
        contender.may_close.wait()


async def _run_async(kind: str, contender: Contender, coordinator: quorate.Coordinator, sleep: Sleep) -> None:
    contend = _async_lock if kind.endswith("lock") else _async_election
    async with coordinator:
        contender.start_threads(coordinator)
        await contend(contender, coordinator, sleep)
        contender.note("finished")
        while not contender.may_close.is_set():
            await sleep(_RECHECK_S)


def _plant(bug: str) -> None:
    from quorate.library.coordination import deadline, ticket

    if bug == "late-deadline":
        deadline.SHARE = 3
    elif bug == "no-cancellation":
        ticket.cancelled_at = lambda ending: contextlib.nullcontext()


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("kind", choices=KINDS)
    parser.add_argument("hosts")
    parser.add_argument("journal")
    parser.add_argument("--session", type=float, required=True)
    parser.add_argument("--seed", required=True)
    parser.add_argument("--plant")
    arguments = parser.parse_args()
    threading.excepthook = _exit_with_traceback
    if arguments.plant:
        _plant(arguments.plant)
    contender = Contender(arguments.journal, arguments.seed)
    _in_background(contender.follow_orders)
    coordinator = quorate.Coordinator(arguments.hosts, session_timeout=arguments.session, timeout=120)
    if arguments.kind.startswith("blocking"):
        _run_blocking(arguments.kind, contender, coordinator)
    elif arguments.kind.startswith("asyncio"):
        asyncio.run(_run_async(arguments.kind, contender, coordinator, asyncio.sleep))
    else:
        trio.run(_run_async, arguments.kind, contender, coordinator, trio.sleep)


if __name__ == "__main__":
    main()
