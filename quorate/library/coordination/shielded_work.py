"""Tracks the work that a lock holder has protected from cancellation with `Tenure.shield`, so that the ZooKeeper
lock is not released before that work finishes (shell). Each such call is a step, and may run in any task or thread.

It has no mutex (`pending.py`). A step is counted before it reads `accepts_steps`, and a holder that leaves clears that
flag before it reads the count. So either the step is refused, or the lock is kept for it.
"""

import asyncio
import contextlib
import contextvars
from collections.abc import Callable, Iterator
from typing import Any, Final

from quorate.library.callers import checkpoint, current_caller, until_done
from quorate.library.pending import Pending

_UNWINDING_TURNS: Final = 16
"""An exception needs two turns of the event loop for each `gather` or `wait_for` between a step and its cleanup."""

_enclosing_steps: Final[contextvars.ContextVar[tuple[Pending[None], ...]]] = contextvars.ContextVar(
    "steps", default=()
)


class ShieldedWork:
    """The running `Tenure.shield` calls, called steps, that keep a lock from being released."""

    def __init__(self) -> None:
        self._steps: Final[set[Pending[None]]] = set()
        self.accepts_steps = True
        """Whether new steps may start. It is cleared when the holder reaches the end of its block."""

    @property
    def is_running(self) -> bool:
        return bool(self._steps)

    @property
    def encloses_caller(self) -> bool:
        """Whether the caller is part of a running step."""
        return any(step in self._steps for step in _enclosing_steps.get())

    @contextlib.contextmanager
    def step(self, on_end: Callable[[], None]) -> Iterator[None]:
        """Counts the block as a step. If its event loop is destroyed it stays counted, as its thread may still run."""
        step: Pending[None] = Pending()
        outer_steps = tuple(outer for outer in _enclosing_steps.get() if not outer.done())
        caller = current_caller()
        try:
            self._steps.add(step)
            _enclosing_steps.set((*outer_steps, step))
            yield
        finally:
            if current_caller() == caller:  # otherwise the garbage collector is closing the coroutine
                self._steps.discard(step)
                _enclosing_steps.set(outer_steps)
                step.set_result(None)
                on_end()

    def count_until_done(self, future: asyncio.Future[Any], on_end: Callable[[], None]) -> None:
        """Counts a future as a step, even if nobody awaits it."""
        step: Pending[None] = Pending()

        def finish(_future: object) -> None:
            self._steps.discard(step)
            step.set_result(None)
            on_end()

        self._steps.add(step)
        future.add_done_callback(finish)

    async def drain(self, *, expects_cleanup: bool) -> None:
        """Stops accepting steps, and waits for the running ones, except those that the caller is part of."""
        self.accepts_steps = False
        if expects_cleanup:
            await _let_cleanups_start()
        while steps := self._steps.copy().difference(_enclosing_steps.get()):
            for step in steps:
                if not step.done():
                    await until_done(step)
            await _let_cleanups_start()


async def _let_cleanups_start() -> None:
    for _ in range(_UNWINDING_TURNS):
        await checkpoint()
