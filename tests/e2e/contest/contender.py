"""What one contender does with its lock. `program.py` gets the lock, and ends.

It reads orders from its standard input, and appends what happens to a journal that all contenders share.
"""

import asyncio
import contextlib
import io
import json
import os
import queue
import random
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final

import anyio
import trio

import quorate

LOCK: Final = "/contest/lock"
OTHER_LOCKS: Final = tuple(f"/contest/other-{number}" for number in range(4))
KINDS: Final = ("blocking-lock", "blocking-election", "asyncio-lock", "asyncio-election", "trio-election")
HEAVY: Final = "blocking-heavy"
"""The optional sixth contender, which also holds the locks of `shards.py`."""
RUNTIMES: Final = ("blocking", "asyncio", "trio")
FORMS: Final = ("await", "gather", "wait_for")
"""How a holder awaits its shielded steps. Only asyncio has the last two."""

_PROGRESS_EVERY_S: Final = 0.25
_STEP_S: Final = 0.01
_LONGEST_WORK_S: Final = 0.4
_RECHECK_S: Final = 0.1
_BURST_EVERY_S: Final = 0.05
_CLEANUP_S: Final = 0.3
_NOTED_STALL_S: Final = 0.5


def runtime_of(kind: str) -> str:
    return kind.partition("-")[0]


def session_of(kind: str, usual_s: float) -> float:
    """Busy threads delay each response, so the heavy contender has a session of nearly the default length."""
    return 4 * usual_s if kind == HEAVY else usual_s


def now() -> float:
    """Reads the clock that all processes of the machine share."""
    return time.clock_gettime(time.CLOCK_MONOTONIC)


class Contender:
    """The work under the lock, which is the same for all five ways to get it.

    | order | effect |
    |---|---|
    | `check` | a holder stays, and calls `check()` at every step |
    | `wait` | a holder stays and never checks, so only the event or the cancellation can stop it |
    | `toil SECONDS FORM` | a holder stays, and checks before each step of that length, which no loss interrupts |
    | `go` | a holder releases the lock after a moment |
    | `burst`, `calm` | it begins, or ceases, to take other locks on the same `Coordinator` |
    | `compute`, `count` | the heavy one keeps threads busy until `calm`; it reports when it has all its locks |
    | `finish`, `end` | it contends no more but keeps its session; its program ends |
    """

    def __init__(self, journal: str, seed: str) -> None:
        self._journal = os.open(journal, os.O_WRONLY | os.O_APPEND)
        self._rng = random.Random(seed)
        self._order = "go"
        self._is_bursting = threading.Event()
        self._former: quorate.Tenure | None = None
        self._watched: queue.SimpleQueue[tuple[quorate.Tenure, threading.Event]] = queue.SimpleQueue()
        self._toil_s = 0.0
        self._form = "await"
        self.shall_end = threading.Event()
        self.shall_compute = threading.Event()
        self.shall_count = threading.Semaphore(0)

    @property
    def is_finished(self) -> bool:
        return self._order == "finish"

    def note(self, what: str, token: int = 0, at: float | None = None, **details: object) -> None:
        event = {"what": what, "pid": os.getpid(), "token": token, "at": now() if at is None else at}
        os.write(self._journal, f"{json.dumps(event | details)}\n".encode())

    def start_threads(self, coordinator: quorate.Coordinator) -> None:
        in_background(self._check_former_tenure)
        in_background(self._wait_for_losses)
        in_background(lambda: self._burst_on_order(coordinator))
        self.note("connected")

    def follow_orders(self) -> None:
        """Reads without a buffer, whose lock a daemon thread would keep at the interpreter's exit."""
        for line in io.FileIO(sys.stdin.fileno(), closefd=False):
            match line.decode().split():
                case ["burst"]:
                    self._is_bursting.set()
                case ["compute"]:
                    self.shall_compute.set()
                case ["calm"]:
                    self._is_bursting.clear()
                    self.shall_compute.clear()
                case ["count"]:
                    self.shall_count.release()
                case ["end"]:
                    self.shall_end.set()
                case ["toil", seconds, form]:
                    self._form = form
                    self._toil_s = float(seconds)
                case [order]:
                    self._order = order
        os._exit(1)  # the run has died

    def work(self, tenure: quorate.Tenure) -> None:
        with self._holding(tenure) as is_told:
            if self._toil_s:
                self._toil(tenure)
            for _ in self._steps(tenure):
                time.sleep(_STEP_S)
                if is_told.is_set():
                    return

    async def work_async(self, tenure: quorate.Tenure) -> None:
        with self._holding(tenure):
            try:
                if self._toil_s:
                    await self._toil_async(tenure)
                for _ in self._steps(tenure):
                    await anyio.sleep(_STEP_S)
                    self.note("stepped", tenure.token)
            except asyncio.CancelledError, trio.Cancelled:
                self.note("cancelled", tenure.token)
                raise

    def _toil(self, tenure: quorate.Tenure) -> None:
        def step(seconds: float) -> None:
            with self._step(tenure):
                for pause_s in self._pauses(tenure, seconds):
                    time.sleep(pause_s)

        self.note("stays", tenure.token)
        try:
            while True:
                self.check(tenure)
                step(self._toil_s)
        finally:
            step(_CLEANUP_S)

    async def _toil_async(self, tenure: quorate.Tenure) -> None:
        async def step(seconds: float) -> None:
            with self._step(tenure):
                for pause_s in self._pauses(tenure, seconds):
                    await anyio.sleep(pause_s)

        async def shielded_step(seconds: float) -> None:
            await tenure.shield(step(seconds))

        self.note("stays", tenure.token)
        try:
            while True:
                self.check(tenure)
                match self._form:
                    case "gather":  # it returns with its first cancelled child
                        await asyncio.gather(shielded_step(self._toil_s / 2), shielded_step(self._toil_s))
                    case "wait_for":
                        await asyncio.wait_for(shielded_step(self._toil_s), 3600)
                    case _:
                        await shielded_step(self._toil_s)
        finally:
            await shielded_step(_CLEANUP_S)

    def _pauses(self, tenure: quorate.Tenure, seconds: float) -> Iterator[float]:
        """Splits a step, and reports its progress, so that the judge also sees a step that the exit cuts short."""
        began = now()
        while (remaining_s := began + seconds - now()) > 0:
            yield min(remaining_s, _PROGRESS_EVERY_S)
            self.note("progressed", tenure.token, since=began)

    @contextlib.contextmanager
    def _step(self, tenure: quorate.Tenure) -> Iterator[None]:
        began = now()
        try:
            self.note("works", tenure.token)
            yield
        finally:
            self.note("worked", tenure.token, since=began)

    def _wait_for_losses(self) -> None:
        """One thread serves all tenures, because none can be started while the interpreter exits."""
        while True:
            tenure, is_told = self._watched.get()
            tenure.lost.wait()
            self.note("told", tenure.token)
            is_told.set()

    @contextlib.contextmanager
    def _holding(self, tenure: quorate.Tenure) -> Iterator[threading.Event]:
        """Yields a plain copy of `tenure.lost`. Polling the original would read the clock, and hide a late event."""
        self.note("acquired", tenure.token)
        is_told = threading.Event()
        self._watched.put((tenure, is_told))
        try:
            with contextlib.nullcontext() if self._toil_s else self._step(tenure):
                yield is_told
        finally:
            self._former = tenure

    def _steps(self, tenure: quorate.Tenure) -> Iterator[None]:
        """Yields between two steps of the work."""
        ends_at = now() + self._rng.uniform(0, _LONGEST_WORK_S)
        while now() < ends_at:
            self.check(tenure)
            yield
        order = self._order
        if order in ("check", "wait"):
            self.note("stays", tenure.token)
            while self._order == order:
                if order == "check":
                    self.check(tenure)
                yield

    def check(self, tenure: quorate.Tenure) -> None:
        began = now()
        try:
            tenure.check()
        except quorate.LockLost:
            self.note("refused", tenure.token, began)
            raise
        self.note("passed", tenure.token, began)

    def _check_former_tenure(self) -> None:
        """Goes on checking after the block, as a forgotten thread would. It also notes when the process stalls."""
        woke = now()
        while True:
            time.sleep(_RECHECK_S)
            before, woke = woke, now()
            if woke - before > _NOTED_STALL_S:
                self.note("stalled", since=before)
            if self._former is not None:
                with contextlib.suppress(quorate.LockLost):
                    self.check(self._former)

    def _burst_on_order(self, coordinator: quorate.Coordinator) -> None:
        while self._is_bursting.wait():
            trio.run(self._burst, coordinator)

    async def _burst(self, coordinator: quorate.Coordinator) -> None:
        """Starts attempts whether or not earlier ones were answered, and cancels them at any stage."""

        async def attempt() -> None:
            with (
                trio.move_on_after(self._rng.expovariate(5)),
                contextlib.suppress(quorate.LockLost, quorate.Closed),
            ):
                async with coordinator.lock(self._rng.choice(OTHER_LOCKS)):
                    self.note("took another lock")

        async with trio.open_nursery() as nursery:
            while self._is_bursting.is_set():
                nursery.start_soon(attempt)
                await trio.sleep(_BURST_EVERY_S)


def in_background(function: Callable[[], None]) -> None:
    threading.Thread(target=function, daemon=True).start()
